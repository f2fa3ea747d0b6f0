//! Schedules over many days. A preloaded library sets the broker's wall clock, always to a time far
//! from the next run.

use std::fs;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_broker::timestamp::parse_ms;
use serde_json::json;
use tempfile::TempDir;

use super::{info, stored, tick};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

/// The wall clock of one broker.
struct Clock(TempDir);

impl Clock {
    /// Sets the clock to noon UTC on `day`.
    fn set(&self, day: &str) {
        let now =
            SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_secs().cast_signed();
        let noon = (parse_ms(&format!("{day}T12:00:00Z")).expect("a day") / 1_000).cast_signed();
        let next = self.0.path().join("next");
        let ahead = self.0.path().join("ahead");
        fs::write(&next, (noon - now).to_string())
            .and_then(|()| fs::rename(&next, ahead))
            .expect("writable");
    }
}

/// Starts a broker at noon on `day`, with a queue that has these options and a schedule for 02:30
/// in Berlin.
fn nightly(day: &str, options: &[&str], flags: &[&str]) -> (Broker, Clock) {
    let clock = Clock(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory"));
    let [library, ahead] =
        ["clock.so", "ahead"].map(|name| clock.0.path().join(name).display().to_string());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/wall_clock.c");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", source, "-o", &library]).finish();
    assert!(compiled.status.success(), "{compiled:?}");

    clock.set(day);
    let broker = Broker::start_with(&[], &[("LD_PRELOAD", &library), ("WALL_CLOCK_AHEAD", &ahead)]);
    run_ok(&broker, &[&["queue", "create", "jobs"], options].concat());
    run_ok(
        &broker,
        &tick(
            "create",
            &[&["--cron", "30 2 * * *", "--tz", "Europe/Berlin", "--body", "{}"], flags].concat(),
        ),
    );
    (broker, clock)
}

/// Waits until the schedule has published `count` messages. Returns the scheduled time and the
/// missed count of each stored one.
fn runs(broker: &Broker, count: u64) -> Vec<String> {
    until("the schedule has run", || info(broker)["runs"].as_u64() >= Some(count));
    let told = |message| {
        format!(
            "{} {}",
            &header(message, "qwerq-scheduled-for").expect("a time")[..16],
            header(message, "qwerq-missed").unwrap_or("-")
        )
    };
    stored(broker).iter().map(told).collect()
}

fn until_cause(broker: &Broker, cause: &str) {
    until("the schedule says why it waits", || info(broker)["cause"] == cause);
}

#[test]
fn a_fixed_time_runs_once_at_both_daylight_saving_changes() {
    let (broker, clock) = nightly("2027-03-27", &[], &["--missed", "all"]);
    let next = ["2027-03-28T03:00:00+02:00", "2027-03-29T02:30:00+02:00"];
    assert_eq!(info(&broker)["next"].as_array().expect("times")[..2], next);
    clock.set("2027-11-01");
    let times = runs(&broker, 219);
    assert_eq!((times.len(), &*times[0]), (219, "2027-03-28T01:00 -"));
    assert_eq!(times[216..], ["2027-10-30T00:30 -", "2027-10-31T00:30 -", "2027-11-01T01:30 -"]);
}

#[test]
fn an_idle_broker_follows_the_wall_clock_without_any_client() {
    let (broker, clock) = nightly("2027-01-01", &[], &[]);
    // After subscribing, this consumer sends no request that could wake the broker.
    let mut worker = Raw::hello(broker.address);
    worker.consume("jobs", "", 1);
    clock.set("2027-01-02");
    assert_eq!(header(&worker.take_one(), "qwerq-scheduled-for"), Some("2027-01-02T01:30:00.000Z"));
}

#[test]
fn after_an_outage_only_the_newest_run_is_published_and_the_rest_are_counted() {
    let (mut broker, clock) = nightly("2027-01-01", &[], &[]);
    broker.kill();
    clock.set("2028-01-01");
    broker.restart();
    assert_eq!(runs(&broker, 1), ["2028-01-01T01:30 364"]);
    assert_eq!(broker.metric("qwerq_schedule_missed_total{queue=\"jobs\"}").to_string(), "364");

    broker.kill();
    broker.restart();
    assert_eq!(
        info(&broker)["missed_times"],
        json!({"total": 364, "down": 364, "refused": 0, "unsettled": 0})
    );

    contains_all(
        &run_ok(&broker, &tick("info", &[])),
        &["364 because the broker was down", "2028-01-01T02:30:00+01:00, published at"],
    );
    assert_eq!(runs(&broker, 1).len(), 1);
}

#[test]
fn missed_all_publishes_the_newest_thousand() {
    let (broker, clock) = nightly("2027-01-01", &[], &["--missed", "all"]);
    clock.set("2030-01-01");
    assert_eq!(runs(&broker, 1_000)[..2], ["2027-04-08T00:30 96", "2027-04-09T00:30 -"]);
    let info = info(&broker);
    assert_eq!(
        json!([info["runs"], info["waiting"], info["last_run"]["scheduled_for"]]),
        json!([1_000, 0, "2030-01-01T02:30:00+01:00"])
    );
}

#[test]
fn runs_wait_until_a_group_settles_the_previous_one_except_in_a_stream() {
    let (broker, clock) = nightly("2027-01-01", &[], &[]);
    run_ok(&broker, &["group", "create", "asleep", "-q", "jobs"]);
    clock.set("2027-01-02");
    runs(&broker, 1);
    clock.set("2027-01-05");
    until_cause(&broker, "unsettled");
    assert_eq!((info(&broker)["waiting"].as_u64(), runs(&broker, 1).len()), (Some(3), 1));
    assert_eq!(broker.metric("qwerq_schedules_waiting{queue=\"jobs\"}").to_string(), "1");
    assert!(broker.run(&["consume", "jobs", "-g", "awake", "-n", "1"]).status.success());
    assert_eq!(runs(&broker, 2), ["2027-01-02T01:30 -", "2027-01-05T01:30 2"]);
    assert_eq!(
        json!([info(&broker)["missed_times"]["unsettled"], info(&broker)["cause"]]),
        json!([2, null])
    );

    let (broker, clock) = nightly("2027-01-01", &["--mode", "stream"], &[]);
    for (count, day) in [(1, "2027-01-02"), (2, "2027-01-03")] {
        clock.set(day);
        assert_eq!(runs(&broker, count).pop(), Some(format!("{day}T01:30 -")));
    }
}

#[test]
fn runs_wait_while_the_queue_is_full() {
    let (broker, clock) = nightly("2027-01-01", &["--max-messages", "1"], &[]);
    Raw::hello(broker.address).publish_payloads("jobs", &[b"in the way"]);
    clock.set("2027-01-04");
    until_cause(&broker, "refused");
    contains_all(&run_ok(&broker, &tick("info", &[])), &["is full", "3 due"]);
    assert_eq!(broker.run(&tick("run", &[])).status.code(), Some(1));
    run_ok(&broker, &["queue", "purge", "jobs", "--yes"]);
    assert_eq!(runs(&broker, 1), ["2027-01-04T01:30 2"]);
    assert_eq!(info(&broker)["missed_times"]["refused"], 2);
}

#[test]
fn runs_that_fall_in_a_pause_are_dropped() {
    let (mut broker, clock) = nightly("2027-01-01", &[], &["--missed", "all"]);
    run_ok(&broker, &tick("pause", &[]));
    broker.kill();
    clock.set("2027-01-04");
    broker.restart();
    contains_all(&run_ok(&broker, &tick("resume", &[])), &["2027-01-05T02:30:00+01:00"]);
    clock.set("2027-01-05");
    assert_eq!(runs(&broker, 1), ["2027-01-05T01:30 -"]);
    assert_eq!(
        json!([info(&broker)["dropped"], info(&broker)["missed_times"]["total"]]),
        json!([3, 0])
    );
}

#[test]
fn a_schedule_waits_for_a_clock_that_was_set_back_until_an_update() {
    let (broker, clock) = nightly("2027-01-01", &["--mode", "stream"], &[]);
    clock.set("2027-01-09");
    runs(&broker, 1);
    for day in ["2027-01-02", "2027-01-03"] {
        clock.set(day);
        until_cause(&broker, "clock-set-back");
    }
    contains_all(
        &run_ok(&broker, &tick("info", &[])),
        &["the clock was set back", "qwer-q schedule update tick -q jobs", "2027-01-10T02:30"],
    );
    contains_all(&run_ok(&broker, &tick("update", &[])), &["2027-01-04T02:30"]);
    clock.set("2027-01-04");
    assert_eq!(runs(&broker, 2), ["2027-01-09T01:30 7", "2027-01-04T01:30 -"]);
}

#[test]
fn a_clock_set_back_is_reported_and_update_all_fixes_every_schedule() {
    let (broker, clock) = nightly("2027-01-01", &["--mode", "stream"], &[]);
    let waiting =
        |queue| broker.metric(&format!("qwerq_schedules_waiting{{queue=\"{queue}\"}}")).to_string();
    clock.set("2027-01-25");
    runs(&broker, 1);
    for name in ["new", "paused"] {
        run_ok(
            &broker,
            &["schedule", "create", name, "-q", "other", "--every", "7d", "--body", "{}"],
        );
    }

    run_ok(&broker, &["schedule", "pause", "paused", "-q", "other"]);
    clock.set("2027-01-01");
    until_cause(&broker, "clock-set-back");
    run_ok(
        &broker,
        &["schedule", "create", "sound", "-q", "other", "--every", "7d", "--body", "{}"],
    );
    until("the metrics show it", || [waiting("jobs"), waiting("other")] == ["1", "1"]);
    let status = || stdout(&broker.run(&["status", "--json"]));
    contains_all(&status(), &["clock-set-back", "tick", "qwer-q schedule update --all"]);

    contains_all(
        &fails(&broker, 2, &["schedule", "update", "--all", "--every", "1h"]),
        &["--all", "--every"],
    );
    contains_all(&fails(&broker, 2, &["schedule", "update", "tick"]), &["--queue"]);
    let mended = json_lines(&broker, &["schedule", "update", "--all", "--json"]);
    let mended: Vec<_> =
        mended.iter().map(|info| json!([info["name"], info["paused"], info["cause"]])).collect();
    assert_eq!(
        json!(mended),
        json!([["tick", false, null], ["new", false, null], ["paused", true, null]])
    );

    until("all is mended", || {
        [waiting("jobs"), waiting("other")] == ["0", "0"] && !status().contains("clock-set-back")
    });
    contains_all(&stderr(&broker.run(&["schedule", "update", "--all"])), &["nothing is changed"]);
    clock.set("2027-01-02");
    assert_eq!(runs(&broker, 2)[1], "2027-01-02T01:30 -");
}

#[test]
fn a_run_that_is_filtered_out_does_not_count_as_settled() {
    let (mut broker, clock) = nightly("2027-01-01", &[], &[]);
    let proto = clock.0.path().join("job.proto");
    fs::write(&proto, "syntax = \"proto3\"; message Job { string region = 1; }").expect("writable");
    run_ok(&broker, &tick("update", &["--hex", ""]));
    assert!(
        broker
            .run(&["schema", "register", "jobs", "-p", &proto.display().to_string(), "-m", "Job"])
            .status
            .success()
    );

    run_ok(&broker, &tick("update", &["--body", r#"{"region": "EU"}"#]));
    for group in [
        &["asleep"][..],
        &["eu", "--where", "region == 'EU'"],
        &["us", "--where", "region == 'US'"],
    ] {
        assert!(broker.run(&[&["group", "create", "-q", "jobs"], group].concat()).status.success());
    }

    clock.set("2027-01-02");
    runs(&broker, 1);
    until("the filter has judged", || {
        json_lines(&broker, &["group", "info", "us", "-q", "jobs", "--json"])[0]["filtered"] == 1
    });
    clock.set("2027-01-04");
    until_cause(&broker, "unsettled");
    assert!(broker.run(&["consume", "jobs", "-g", "eu", "-n", "1"]).status.success());
    assert_eq!(runs(&broker, 2), ["2027-01-02T01:30 -", "2027-01-04T01:30 1"]);

    // After a restart, the broker still distinguishes an ack from a filtered message.
    assert!(broker.run(&["consume", "jobs", "-g", "eu", "-n", "1"]).status.success());
    for day in ["2027-01-05", "2027-01-06"] {
        broker.kill();
        clock.set(day);
        broker.restart();
        runs(&broker, 3);
        until("the filter has judged", || {
            json_lines(&broker, &["group", "info", "us", "-q", "jobs", "--json"])[0]["filtered"]
                == 3
        });
    }
    until_cause(&broker, "unsettled");
    assert_eq!(info(&broker)["runs"], 3);
}

#[test]
fn a_time_to_live_counts_from_the_scheduled_time() {
    let (broker, clock) = nightly("2027-01-01", &[], &["--missed", "all", "--ttl", "2d"]);
    clock.set("2027-01-05");
    until("the two oldest have expired", || runs(&broker, 4).len() == 2);
    assert_eq!(runs(&broker, 4), ["2027-01-04T01:30 -", "2027-01-05T01:30 -"]);
}
