//! /metrics: its format according to promtool, the Grafana dashboard and alert rules that use it,
//! and its size.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};
use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::report::skipped;

fn docs(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn scrape(broker: &Broker) -> String {
    let (status, body) = broker.get("/metrics");
    assert_eq!(status, 200, "{body}");
    body
}

/// Returns the value of a sample, which must be on the page.
fn sample(page: &str, name: &str) -> f64 {
    let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("{name} is in {page}")).parse().expect("a number")
}

/// Starts a single-node cluster.
fn node() -> Broker {
    Broker::start(&[
        "--cluster-node-id",
        "1",
        "--cluster-bind",
        "127.0.0.1:0",
        "--cluster-bootstrap",
    ])
}

/// Returns a broker that has handled every kind of event.
fn used_broker() -> Broker {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("shop.proto");
    fs::write(&file, "syntax = \"proto3\"; message Order { string id = 1; }").expect("writable");
    let done = broker.run(&[
        "schema",
        "register",
        "-q",
        "orders",
        "-p",
        file.to_str().expect("UTF-8"),
        "-m",
        "Order",
    ]);
    assert!(done.status.success(), "{done:?}");

    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"", b"", b"\x08\x01"]);
    let item = |key: &str| wire::PublishItem {
        idempotency_key: key.to_owned(),
        ..wire::PublishItem::default()
    };
    raw.publish(&wire::Publish {
        queue: "orders".to_owned(),
        items: vec![item("a"), item("a"), item("b")],
        ..wire::Publish::default()
    });
    raw.publish(&wire::Publish {
        queue: "orders".to_owned(),
        items: vec![item("b")],
        ..wire::Publish::default()
    });
    raw.consume("orders", "billing", 10);
    let messages = raw.take(4);
    raw.ack(&messages[0]);
    raw.settle(
        Opcode::Reject,
        &messages[1],
        wire::Settle { reason: "hopeless".to_owned(), ..wire::Settle::default() },
    );

    // An unknown lease.
    let settle = wire::Settle {
        lease_ids: vec![Bytes::from_static(&[7; 24])],
        confirm: true,
        ..wire::Settle::default()
    };
    raw.send(Opcode::Ack, None, &settle);
    let settled: wire::Settled = raw.expect(Opcode::Settled);
    assert_eq!(settled.refused.len(), 1);

    raw.send(Opcode::QueueInfo, None, &wire::QueueName { name: "nothing".to_owned() });
    raw.expect_error("queue-not-found");
    broker
}

#[test]
fn metrics_count_publishes_settlements_and_refusals() {
    let broker = used_broker();
    // The client has disconnected, so its leases may or may not have ended. These values do not
    // depend on that.
    let page = scrape(&broker);
    for (name, value) in [
        ("qwerq_messages_published_total", 4.0),
        ("qwerq_messages_duplicate_total", 2.0),
        ("qwerq_messages_acked_total", 1.0),
        ("qwerq_messages_dead_lettered_total", 1.0),
        ("qwerq_dead_letters", 1.0),
        ("qwerq_validation_failures_total{queue=\"orders\",code=\"schema-violation\"}", 1.0),
        ("qwerq_refusals_total{code=\"schema-violation\"}", 1.0),
        ("qwerq_refusals_total{code=\"stale-lease\"}", 1.0),
        ("qwerq_refusals_total{code=\"queue-not-found\"}", 1.0),
        ("qwerq_group_lag{queue=\"orders\",group=\"billing\"}", 2.0),
        ("qwerq_queue_depth{queue=\"orders.dlq\"}", 1.0),
        ("qwerq_publish_seconds_count", 3.0),
        ("qwerq_queues", 2.0),
        ("qwerq_groups", 1.0),
    ] {
        assert_eq!(sample(&page, name), value, "{name}");
    }

    assert!(sample(&page, "qwerq_deliver_seconds_count") >= 4.0);
    for positive in [
        "qwerq_memory_resident_bytes",
        "qwerq_journal_bytes",
        "qwerq_store_bytes",
        "qwerq_disk_free_bytes",
    ] {
        assert!(sample(&page, positive) > 0.0, "{positive}");
    }
}

/// Runs promtool with `input` on its stdin. Returns its success and output, or skips the test and
/// returns `None` if it is not installed.
fn promtool(arguments: &[&str], input: &str) -> Option<(bool, String)> {
    let started = Command::new("promtool")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = match started {
        Ok(child) => child,
        Err(error) => {
            skipped(&format!("promtool does not start ({error}): install the package prometheus"));
            return None;
        }
    };
    child
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(input.as_bytes())
        .expect("promtool reads");
    let done = child.wait_with_output().expect("promtool ends");
    Some((
        done.status.success(),
        String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned(),
    ))
}

#[test]
fn every_alert_has_a_test_that_fires_it() {
    let tests = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/alerts.test.yml"),
    )
    .expect("it is there");
    for name in docs("alerts.yml").lines().filter_map(|line| line.trim().strip_prefix("- alert: "))
    {
        assert!(
            tests.contains(&format!("alertname: {name}\n        exp_alerts:\n")),
            "tests/data/alerts.test.yml never sees {name} fire"
        );
    }
}

/// Returns the type of each metric family, by name.
fn families(page: &str) -> BTreeMap<String, String> {
    let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
}

/// Returns the names of the broker's metrics that a text mentions.
fn names_in(text: &str) -> BTreeSet<String> {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.split(|c| !word(c)).filter(|name| name.starts_with("qwerq_")).map(str::to_owned).collect()
}

/// Returns the family of a metric. The series of a histogram or summary share one family.
fn family_of(name: &str, families: &BTreeMap<String, String>) -> Option<String> {
    if families.contains_key(name) {
        return Some(name.to_owned());
    }
    let family =
        ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix))?;
    matches!(families.get(family).map(String::as_str), Some("histogram" | "summary"))
        .then(|| family.to_owned())
}

#[test]
fn the_dashboard_alerts_and_docs_name_only_existing_metrics() {
    // A cluster node exports every metric of a standalone broker.
    let page = scrape(&node());
    let families = families(&page);
    assert!(
        self::families(&scrape(&used_broker())).keys().all(|family| families.contains_key(family))
    );

    let dashboard: serde_json::Value =
        serde_json::from_str(&docs("grafana-dashboard.json")).expect("the dashboard is JSON");
    let mut expressions = Vec::new();
    for panel in dashboard["panels"].as_array().expect("panels") {
        if panel["type"] == "row" {
            continue;
        }
        let targets = panel["targets"].as_array().filter(|targets| !targets.is_empty());
        let targets =
            targets.unwrap_or_else(|| panic!("the panel {} shows nothing", panel["title"]));
        expressions.extend(
            targets.iter().map(|target| target["expr"].as_str().expect("an expression").to_owned()),
        );
    }

    for expression in &expressions {
        assert!(!names_in(expression).is_empty(), "{expression} asks for nothing of the broker");
    }
    let dashboard_names = names_in(&expressions.join("\n"));
    for (what, names) in [
        ("the dashboard", dashboard_names),
        // The outbox tests check the relay's metrics.
        ("alerts.yml", names_in(&docs("alerts.yml").replace("qwerq_relay_", ""))),
        ("monitoring.md", names_in(&docs("operations/monitoring.md"))),
    ] {
        for name in names {
            assert!(
                family_of(&name, &families).is_some(),
                "{what} speaks of {name}, which is not there"
            );
        }
    }

    // The manual leaves the description of each metric to its HELP line.
    for family in families.keys() {
        let prefix = format!("# HELP {family} ");
        let help = page.lines().find_map(|line| line.strip_prefix(&prefix));
        assert!(help.is_some_and(|text| text.ends_with('.')), "{family} has the help {help:?}");
    }
}

#[test]
fn a_deleted_queue_leaves_no_series() {
    const CONTRACT: &str = r#"syntax = "proto3"; package shop; import "buf/validate/validate.proto";
        message Order { string id = 1 [(buf.validate.field).string.min_len = 1]; }"#;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("order.proto");
    fs::write(&file, CONTRACT).expect("it is writable");

    for queue in ["trial", "orders"] {
        run_ok(&broker, &["queue", "create", queue, "--rules", "warn"]);
        run_ok(
            &broker,
            &["contract", "register", queue, "-p", &file.to_string_lossy(), "-m", "shop.Order"],
        );
        let items = [&b"\xff\xff"[..], b""].map(|payload| wire::PublishItem {
            payload: payload.into(),
            ..wire::PublishItem::default()
        });
        let contract = vec![7; 32].into();
        raw.publish(&wire::Publish {
            queue: queue.to_owned(),
            items: items.into(),
            contract,
            ..wire::Publish::default()
        });
    }

    let series = |queue: &str| {
        scrape(&broker)
            .lines()
            .filter(|line| line.contains(&format!("queue=\"{queue}\"")))
            .collect::<String>()
    };
    let families = ["qwerq_validation_failures_total", "rule_warnings", "unknown_contract"];
    contains_all(&series("trial"), &families);

    run_ok(&broker, &["queue", "delete", "trial", "--yes"]);
    until("its series are gone", || series("trial").is_empty());
    contains_all(&series("orders"), &families);
    assert_eq!(series("_deleted"), "");
}

mod slow {
    use super::*;

    #[test]
    fn promtool_accepts_the_page() {
        for page in [
            scrape(&used_broker()),
            scrape(&node()),
            scrape(&Broker::start(&["--metrics-per-queue", "false"])),
        ] {
            let Some((_, said)) = promtool(&["check", "metrics"], &page) else { return };
            let complaints: Vec<_> = said.lines().filter(|line| !line.trim().is_empty()).collect();
            // This one name was chosen before the naming rules were checked.
            let known = "qwerq_in_flight_count non-histogram and non-summary metrics should not have \
                \"_count\" suffix";
            assert_eq!(complaints, [known]);
        }
    }

    #[test]
    fn promtool_accepts_the_alert_rules() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/alerts.yml");
        let Some((passed, said)) = promtool(&["check", "rules", path.to_str().expect("UTF-8")], "")
        else {
            return;
        };
        assert!(passed, "{said}");
    }

    #[test]
    fn alerts_fire_only_for_real_problems() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/alerts.test.yml");
        let Some((passed, said)) = promtool(&["test", "rules", path.to_str().expect("UTF-8")], "")
        else {
            return;
        };
        assert!(passed, "{said}");
    }

    #[test]
    fn panels_show_only_the_queue_metrics_of_the_leader() {
        // Every node reports these metrics, but only the leader's are complete.
        let is_of_queues = |name: &String| {
            ["qwerq_queue", "qwerq_group", "qwerq_dead", "qwerq_in_flight"]
                .iter()
                .any(|it| name.starts_with(it))
        };
        let dashboard: serde_json::Value =
            serde_json::from_str(&docs("grafana-dashboard.json")).expect("the dashboard is JSON");
        let targets = dashboard["panels"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|panel| panel["targets"].as_array())
            .flatten();
        let expressions = targets
            .filter_map(|target| target["expr"].as_str())
            .filter(|text| names_in(text).iter().any(is_of_queues));
        let mut names = BTreeSet::new();
        let mut checks = Vec::new();
        for expression in expressions {
            names.extend(names_in(expression).into_iter().filter(is_of_queues));
            let of = |instances: &str| {
                expression.replace("$instance", instances).replace("$queue", ".*")
            };
            let differs = format!("absent(({}) == ({}))", of("leader|follower"), of("alone"));
            checks.push(json!({"expr": differs, "eval_time": "0m", "exp_samples": []}));
        }

        assert!(checks.len() > 10, "{checks:?}");
        let mut series = Vec::new();
        for (instance, leads, value) in
            [("alone", None, 7), ("leader", Some(1), 7), ("follower", Some(0), 9)]
        {
            let mut add = |name: &str, labels: &str, value: u32| {
                series.push(json!({"series": format!("{name}{{instance=\"{instance}\"{labels}}}"), "values": value.to_string()}));
            };
            if let Some(leads) = leads {
                add("qwerq_cluster_is_leader", "", leads);
            }
            for name in &names {
                add(
                    name,
                    ",queue=\"q\",group=\"g\"",
                    if name == "qwerq_group_consumers" { 0 } else { value },
                );
            }
        }

        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let tests = json!({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": checks}]});
        fs::write(&file, tests.to_string()).expect("writable");
        let Some((passed, said)) =
            promtool(&["test", "rules", file.path().to_str().expect("UTF-8")], "")
        else {
            return;
        };
        assert!(passed, "{said}");
    }

    #[test]
    fn the_metrics_page_stays_small_with_many_queues() {
        // Enough queues to expose quadratic behaviour. This is not a benchmark.
        const QUEUES: usize = 20_000;
        let broker = Broker::start(&["--durability", "none"]);
        let mut raw = Raw::hello(broker.address);
        for number in 0..QUEUES {
            let create = wire::QueueCreate {
                name: format!("a-queue-with-a-name-of-some-length.{number}"),
                options: None,
                sets_up: false,
            };
            raw.send(Opcode::QueueCreate, None, &create);
            // Answers are read as they come, so that neither side's buffers fill.
            let _: wire::QueueInfo = raw.expect(Opcode::QueueInfoResponse);
        }

        let page = scrape(&broker);
        assert!(page.len() < 1_000_000, "{} bytes", page.len());
        assert_eq!(sample(&page, "qwerq_queues"), 20_000.0);
        assert_eq!(sample(&page, "qwerq_queue_depth{queue=\"_all\"}"), 0.0);
    }

    #[test]
    fn prometheus_takes_the_configuration() {
        if !crate::support::tool::are_installed(&["promtool"]) {
            return;
        }
        let file = crate::support::root().join("docs/monitoring/prometheus.yml");
        let checked = Command::new("promtool")
            .args(["check", "config", "--syntax-only"])
            .arg(file)
            .output()
            .expect("it is installed");
        assert!(checked.status.success(), "{checked:?}");
    }
}
