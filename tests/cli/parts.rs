//! The flags for fan-in, unique keys and maximum delays: their output, their permissions, and how a
//! dump preserves them.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, with_stdin};
use crate::support::patience::until;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &words(line))
}

/// Runs a command with `input` on stdin, asserts that it succeeds, and returns its stderr.
fn feed(broker: &Broker, line: &str, input: &str) -> String {
    let output = with_stdin(broker, &words(line), input);
    assert!(output.status.success(), "{line}: {}", stderr(&output));
    stderr(&output)
}

#[test]
fn stdin_lines_become_numbered_parts_and_show_reports_their_progress() {
    let broker = Broker::start(&[]);
    let open = "publish reports may --delay 1d --delay-key 2026/05 --parts 4";
    run(&broker, open);
    contains_all(&run(&broker, open), &["was published before", "the set of parts is known"]);
    feed(&broker, "publish pages --part-of reports/2026/05", "a\n\nb\n");
    feed(&broker, "publish pages --part-of reports/2026/05 --part 2 --atomic", "c\nd\n");
    run(&broker, "consume pages -n 2");
    run(&broker, "consume pages -n 1 --reject broken");
    contains_all(
        &run(&broker, "message show reports --delay-key 2026/05"),
        &["3 of 4 parts have ended, 1 of them failed"],
    );
    let id = json_lines(&broker, &words("peek reports --delayed"))[0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    contains_all(
        &run(&broker, &format!("find {id}")),
        &["at most: 3 of 4 parts have ended, 1 of them failed"],
    );
    let status = broker.get(&format!("/api/v1/queues/reports/messages/{id}/status")).1;
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert_eq!(
        status["progress"],
        serde_json::json!({"percent": 75, "text": "3 of 4 parts have ended, 1 of them failed"})
    );

    contains_all(&run(&broker, "message list reports --state delayed"), &["PARTS ENDED", "3 of 4"]);
    let listed = json_lines(&broker, &words("peek reports --delayed"));
    assert_eq!(
        listed[0]["parts"],
        serde_json::json!({"count": 4, "acknowledged": 2, "failed": 1, "missing": 1, "require_success": true})
    );

    contains_all(
        &fails(&broker, 2, &words("publish pages e --part-of reports/2026/05")),
        &["--part N"],
    );
    contains_all(
        &fails(&broker, 2, &words("publish pages e --part-of reports --part 0")),
        &["its queue and its delay key"],
    );
    contains_all(
        &fails(&broker, 1, &words("publish pages e --part-of reports/june --part 0")),
        &["publish that message first"],
    );
    run(&broker, "publish jobs a --unique-key 7");
    contains_all(
        &run(&broker, "publish jobs b --unique-key 7"),
        &["(position 0, ", "the unique key is known"],
    );
}

#[test]
fn a_failed_part_stops_the_final_step_unless_the_set_accepts_failures() {
    let broker = Broker::start(&[]);
    let open = |queue: &str, flag: &str| {
        format!("publish {queue} sum --delay 1d --delay-key may --parts 3{flag}")
    };
    for (queue, flag) in [("strict", ""), ("lenient", " --accept-failures")] {
        run(&broker, &open(queue, flag));
        feed(&broker, &format!("publish pages --part-of {queue}/may"), "a\nb\nc\n");
    }

    // A retry must make the same choice.
    run(&broker, &open("strict", " --require-success"));
    let changed = |queue, flag| fails(&broker, 1, &words(&open(queue, flag)));
    contains_all(&changed("strict", " --accept-failures"), &["open with success required"]);
    contains_all(&changed("lenient", ""), &["open with failures accepted"]);
    fails(&broker, 2, &words(&open("other", " --accept-failures --require-success")));

    for _ in 0..2 {
        run(&broker, "consume pages -n 2");
        run(&broker, "consume pages -n 1 --reject broken");
    }
    contains_all(&run(&broker, "consume lenient -n 1"), &["\"qwerq-parts-failed\":\"1\""]);
    until("the final step is a dead letter", || {
        run(&broker, "dlq list strict").contains("only 2 of 3")
    });
    assert_eq!(run(&broker, "peek strict"), "");
}

#[test]
fn a_part_needs_the_publish_permission_for_both_queues() {
    let broker = Broker::protected(&[]);
    run(&broker, "publish reports may --delay 1d --delay-key may --parts 1");
    run(&broker, "queue create pages");
    let part = "publish pages a --part-of reports/may --part 0";
    broker.limit(&["--publish", "pages"]);
    contains_all(
        &stderr(&broker.run(&words(part))),
        &["forbidden", "`publish` for the queue `reports`"],
    );
    broker.limit(&["--publish", "pages,reports"]);
    run(&broker, part);
}

#[test]
fn a_dump_keeps_open_sets_their_parts_and_latest_times() {
    let old = Broker::start(&[]);
    let new = Broker::start(&[]);
    let last = Broker::start(&[]);
    run(&old, "publish jobs report --delay 1d --delay-key may --parts 4 --accept-failures");
    run(&old, "publish jobs save --delay 1h --delay-key doc --max-delay 2h");
    feed(&old, "publish jobs --part-of jobs/may", "a\nb\nc\n");
    run(&old, "publish pages d --part-of jobs/may --part 3");
    run(&old, "consume jobs -n 1 --reject broken");
    let jobs = run(&old, "queue dump jobs");
    let pages = run(&old, "queue dump pages");
    assert_eq!(jobs.lines().count(), 2 + 4, "each message is there once: {jobs}");

    contains_all(
        &feed(&last, "queue load pages", &pages),
        &["no message waits for the parts", "load the queue of the waiting message first"],
    );
    assert_eq!(feed(&new, "queue load jobs", &jobs) + &feed(&new, "queue load pages", &pages), "");

    run(&new, "publish jobs save --delay 9d --delay-key doc");
    let saved = &json_lines(&new, &words("peek jobs --delay-key doc"))[0];
    assert_eq!(saved["due_at"], saved["latest_due_at"]);
    run(&new, "consume jobs -n 2");
    run(&new, "consume pages -n 1");
    until("the report has come", || !run(&new, "peek jobs").is_empty());
    let headers = serde_json::json!({"qwerq-parts": "4", "qwerq-parts-acknowledged": "3", "qwerq-parts-failed": "1", "qwerq-parts-missing": "0"});
    assert_eq!(feed(&last, "queue load renamed", &run(&new, "queue dump jobs")), "");
    assert_eq!(json_lines(&last, &words("peek renamed"))[0]["headers"], headers);
}

#[test]
fn a_failed_part_stays_failed_when_its_named_dead_letter_queue_is_loaded() {
    let old = Broker::start(&[]);
    let new = Broker::start(&[]);
    run(&old, "queue create failed");
    run(&old, "queue create pages --dead-letter-queue failed");
    run(&old, "publish reports may --delay 1d --delay-key may --parts 2");
    run(&old, "publish pages a --part-of reports/may --part 0");
    run(&old, "consume pages -n 1 --reject broken");
    for queue in ["reports", "failed"] {
        feed(&new, &format!("queue load {queue}"), &run(&old, &format!("queue dump {queue}")));
    }
    run(&new, "consume failed -n 1");
    contains_all(
        &run(&new, "message show reports --delay-key may"),
        &["1 of 2 parts have ended, 1 of them failed"],
    );
}

#[test]
fn a_due_message_of_a_dump_does_not_replace_the_message_that_waits_under_its_delay_key() {
    let old = Broker::start(&[]);
    let new = Broker::start(&[]);
    run(&old, "queue create jobs");
    run(&old, "queue create reminders --dead-letter-queue jobs");
    run(&old, "publish jobs report --delay 1d --delay-key may --parts 1");
    run(&old, "publish jobs page --part-of jobs/may --part 0");
    // The dead letter keeps its delay key and is stored after the part. The dump lists the waiting
    // message before both.
    run(&old, "publish reminders pay --delay 1ms --delay-key may");
    run(&old, "consume reminders -n 1 --reject broken");
    feed(&new, "queue load jobs", &run(&old, "queue dump jobs"));
    contains_all(&run(&new, "message show jobs --delay-key may"), &["0 of 1 part"]);
}
