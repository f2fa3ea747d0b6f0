//! `qwer-q bench` on brokers that it starts itself.

use std::process::Command;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use serde_json::Value;

/// Runs `bench`, and returns a function that looks up a metric by name.
fn run_bench(args: &[&str]) -> impl Fn(&str) -> f64 + use<> {
    // `bench` prints nothing until it has finished, so this wait has no timeout.
    let output = Command::new(binary())
        .args(["bench", "--json"])
        .args(args)
        .output()
        .expect("the binary starts");
    assert!(output.status.success(), "{}", stderr(&output));

    let figures: Vec<Value> =
        stdout(&output).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    move |name| {
        let figure = figures
            .iter()
            .find(|figure| figure["name"] == name)
            .unwrap_or_else(|| panic!("{name} is measured"));
        figure["value"].as_f64().expect("a number")
    }
}

#[test]
fn the_stalls_scenario_reports_latency_during_each_operation() {
    // Each scenario starts its own broker, on different ports.
    let value = run_bench(&[
        "--scenario",
        "publish",
        "--scenario",
        "stalls",
        "--messages",
        "2000",
        "--durability",
        "none",
    ]);
    for during in [
        "nothing",
        "expiry",
        "disconnect",
        "commit_offset",
        "reads",
        "list",
        "explain",
        "count_versions",
        "new_queues",
        "checkpoint",
        "deletion",
        "low_rate",
        "backup",
    ] {
        let worst = value(&format!("stalls.{during}.worst_ms"));
        let p99 = value(&format!("stalls.{during}.p99_ms"));
        assert!(worst >= p99 && p99 > 0.0, "{during}: {worst} ms at worst, {p99} ms at p99");
    }
}

#[test]
fn json_publishes_and_rest_reads_are_compared_with_another_binary() {
    let flags = "--scenario json --scenario rest-reads --messages 64 --durability none --pairs 1";
    let value = run_bench(&flags.split(' ').chain(["--compare", binary()]).collect::<Vec<_>>());
    for name in ["json.rest", "json.rest_batch", "json.sqs", "json.sqs_batch", "rest_reads.queue"] {
        assert!(value(&format!("compare.{name}.per_s_over_old")) > 0.0, "{name}");
    }
}

#[test]
fn the_requests_scenario_compares_rest_and_sqs_with_the_protocol() {
    let value = run_bench(&["--scenario", "requests", "--messages", "200", "--durability", "none"]);
    for name in ["requests.rest.cpu_over_protocol", "requests.sqs.cpu_over_protocol"] {
        assert!(value(name) > 0.0, "{name}");
    }
}

#[test]
fn the_grpc_scenario_compares_single_publishes_and_batches_with_the_protocol() {
    let value = run_bench(&["--scenario", "grpc", "--messages", "200", "--durability", "none"]);
    for name in ["grpc.single.cpu_over_protocol", "grpc.batch.cpu_over_protocol"] {
        assert!(value(name) > 0.0, "{name}");
    }
}

#[test]
fn draining_a_backlog_is_compared_with_another_binary() {
    let flags = "--scenario drain --messages 500 --payload-bytes 4096 --durability none --pairs 1";
    let value = run_bench(&flags.split(' ').chain(["--compare", binary()]).collect::<Vec<_>>());
    assert!(value("compare.drain.contract.per_s_over_old") > 0.0);
}

#[test]
fn the_outage_scenario_reports_its_drain_rate() {
    let output = Command::new(binary())
        .args(["bench", "--scenario", "outage", "--durability", "none", "--json"])
        .finish();
    assert!(output.status.success(), "{}", stderr(&output));
    assert!(stdout(&output).contains(r#""name":"outage.drain.per_s""#), "{}", stdout(&output));
}

#[test]
fn the_batches_scenario_compares_a_keyed_backlog_with_a_plain_one() {
    let value = run_bench(&["--scenario", "batches", "--messages", "700", "--durability", "none"]);
    assert!(value("batches.keyed_over_plain") > 0.0);
}

#[test]
fn the_lane_scenarios_drain_their_backlogs_and_serve_the_small_lane() {
    let value = run_bench(&[
        "--scenario",
        "fairness",
        "--scenario",
        "lanes",
        "--messages",
        "20000",
        "--durability",
        "none",
    ]);
    assert_eq!(value("fairness.wait.messages"), 1.0);
    for name in [
        "fairness.wait.p99_ms",
        "lanes.mixed_over_plain",
        "lanes.sorted_over_plain",
        "lanes.first_delivery_after_kill_ms",
    ] {
        assert!(value(name) > 0.0, "{name}");
    }
}

#[test]
fn the_records_scenarios_keep_every_record_and_time_lookups() {
    let value = run_bench(&[
        "--scenario",
        "records",
        "--scenario",
        "find",
        "--messages",
        "200",
        "--durability",
        "none",
    ]);
    assert_eq!(value("find.records"), 201.0);
    for name in
        ["records.round_trip_over_none", "find.by_id_ms", "find.by_value_ms", "find.nothing_ms"]
    {
        assert!(value(name) > 0.0, "{name}");
    }
}

#[test]
fn the_rules_scenario_publishes_messages_that_pass_its_value_rules() {
    assert!(
        run_bench(&["--scenario", "rules", "--messages", "200", "--durability", "none"])(
            "rules.enforced_over_none"
        ) > 0.0
    );
}

#[test]
fn under_load_on_a_slow_disk_every_message_waits_for_its_sync() {
    let load = ["--rate", "300", "--messages", "60", "--payload-bytes", "16", "--no-contract"];
    let disk = ["--scenario", "publish", "--scenario", "bare-log", "--disk-delay", "20ms"];
    let value = run_bench(&[&load[..], &disk[..]].concat());
    let latency = ["p50_us", "p99_us", "p999_us", "max_us"]
        .map(|name| value(&format!("publish.plain.{name}")));
    assert!(latency.is_sorted() && latency[0] >= 20_000.0, "{latency:?}");
    assert_eq!(value("publish.plain.messages"), 60.0, "each counts");
    assert!(
        value("machine.append_1.p50_us") >= 20_000.0,
        "the machine's own figures are of the same disk"
    );
    assert!(value("bare_log.per_s") <= 1_024.0 / 0.02, "no more than a window a sync");
    assert_eq!(
        value("machine.append_at_rate.messages"),
        60.0,
        "the machine appends the same messages"
    );
    assert!(
        value("machine.append_at_rate.p99_us")
            >= value("machine.append_at_rate.p50_us").max(20_000.0)
    );
}

#[test]
fn a_comparison_has_the_rates_of_both_binaries_and_their_ratio() {
    let scenarios = [
        "--scenario",
        "round-trip",
        "--scenario",
        "cluster",
        "--scenario",
        "rules",
        "--scenario",
        "dedup",
        "--scenario",
        "commands",
        "--messages",
        "200",
        "--window",
        "16",
    ];
    let value = run_bench(&[&scenarios[..], &["--pairs", "1", "--compare", binary()]].concat());
    for name in [
        "compare.round_trip.contract.per_s",
        "compare.cluster.publish.contract.per_s",
        "compare.rules.enforced.per_s",
        "compare.dedup.publish.contract.per_s",
        "compare.commands.consume.contract.per_s",
        "compare.commands.load.contract.per_s",
    ] {
        let ratio = value(name) / value(&format!("{name}_of_old"));
        assert!(
            ratio > 0.0 && (value(&format!("{name}_over_old")) / ratio - 1.0).abs() < 1e-9,
            "{name}"
        );
    }
}

#[test]
fn the_sizes_scenario_reports_a_rate_for_each_payload_size() {
    let value = run_bench(&["--scenario", "sizes", "--messages", "200", "--durability", "none"]);
    for bytes in [16.0, 256.0, 1_024.0, 4_096.0, 16_384.0, 65_536.0] {
        let messages = value(&format!("sizes.{bytes}.per_s"));
        let written = value(&format!("sizes.{bytes}.bytes_per_s"));
        assert!(messages > 0.0 && (written / messages - bytes).abs() < 1e-6, "{bytes} B");
    }
}

#[test]
fn the_tls_scenario_measures_publishes_alone_and_during_handshakes() {
    let value = run_bench(&[
        "--scenario",
        "tls",
        "--messages",
        "200",
        "--durability",
        "none",
        "--no-contract",
    ]);
    for name in [
        "publish_over_plain",
        "handshakes.per_s",
        "publish_alone.p99_us",
        "publish_beside_handshakes.p99_us",
    ] {
        assert!(value(&format!("tls.{name}")) > 0.0, "{name}");
    }
    // The added latency may be zero or negative.
    assert!(value("tls.latency.p50_more_us").is_finite());
}

#[test]
fn the_sqs_scenario_compares_the_sqs_port_with_rest() {
    // The last batch of each connection is not full.
    let value = run_bench(&[
        "--scenario",
        "sqs",
        "--messages",
        "105",
        "--connections",
        "3",
        "--durability",
        "none",
    ]);
    for name in ["sqs.per_s", "sqs.rest.per_s", "sqs.over_rest"] {
        assert!(value(name) > 0.0, "{name}");
    }
}

#[test]
fn the_memory_scenario_refuses_disk_delay() {
    let output = Command::new(binary())
        .args(["bench", "--scenario", "memory", "--disk-delay", "4ms"])
        .finish();
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(
        stderr(&output).contains("--disk-delay cannot be used with memory"),
        "{}",
        stderr(&output)
    );
}

#[test]
fn the_dedup_writes_status_and_checkpoint_scenarios_report_their_metrics() {
    let scenarios = ["dedup", "writes", "status", "checkpoint"].map(|name| ["--scenario", name]);
    let load = ["--messages", "200", "--durability", "none"];
    let value = run_bench(&[scenarios.as_flattened(), &load].concat());
    for name in [
        "dedup.publish_over_plain",
        "dedup.ready_after_kill_ms",
        "dedup.unique.publish_over_plain",
        "writes.keys.random_over_ordered",
        "writes.delays.random_over_ordered",
        "status.delayed_ms",
        "status.backlog_ms",
        "checkpoint.worst_ms",
    ] {
        assert!(value(name) > 0.0, "{name}");
    }
}
