//! Redrive policies and move tasks.

use serde_json::{Value, json};

use crate::support::cli::run_ok;
use crate::support::patience::until;
use crate::support::sqs::{Queue, Sqs, bodies, start, text};

/// Sends messages to a queue that allows one receive, and fails them until they are in `dead`.
fn make_dead_letters(source: &Queue<'_>, dead: &Queue<'_>, bodies: &[&str]) {
    let [before, ..] = dead.counts();
    for body in bodies {
        source.send(body);
        source.hide(&source.one(), 0);
    }
    until("they are dead letters", || dead.counts()[0] == before + bodies.len() as u64);
}

/// Waits until the newest task of a queue has this status.
fn task(sqs: &Sqs<'_>, dead: &Queue<'_>, status: &str) -> Value {
    let newest =
        || sqs.ok("ListMessageMoveTasks", json!({"SourceArn": dead.arn}))["Results"][0].take();
    until(status, || newest()["Status"] == status);
    newest()
}

#[test]
fn a_dead_letter_keeps_its_id_attributes_group_and_count_along_a_chain() {
    let (_broker, sqs) = start(&[]);
    let last = sqs.create("last", json!({}));
    let dead = sqs.create("dead", last.as_target(1));
    let queue = sqs.create("orders", dead.as_target(2));
    assert_eq!(queue.attributes()["RedrivePolicy"], dead.as_target(2)["RedrivePolicy"]);
    assert_eq!(dead.ok("ListDeadLetterSourceQueues", json!({})), json!({"queueUrls": [queue.url]}));

    let attributes = json!({"n": text("Number", "1")});
    let sent =
        queue.send_with("poison", json!({"MessageAttributes": attributes, "MessageGroupId": "g"}));
    for (at, source, count) in [
        (&queue, None, "1"),
        (&queue, None, "2"),
        (&dead, Some(&queue.arn), "3"),
        (&last, Some(&dead.arn), "4"),
    ] {
        let got = at.one();
        assert_eq!(
            (&got["MessageId"], &got["Body"], &got["MessageAttributes"]),
            (&sent["MessageId"], &json!("poison"), &attributes)
        );
        let system = ["MessageGroupId", "ApproximateReceiveCount", "DeadLetterQueueSourceArn"]
            .map(|name| got["Attributes"][name].clone());
        assert_eq!(system, [json!("g"), json!(count), json!(source)]);
        at.hide(&got, 0);
    }

    queue.set(json!({"RedrivePolicy": ""}));
    assert_eq!(
        (&queue.attributes()["RedrivePolicy"], dead.ok("ListDeadLetterSourceQueues", json!({}))),
        (&Value::Null, json!({"queueUrls": []}))
    );
}

#[test]
fn messages_on_their_last_attempt_are_received_in_one_batch() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", sqs.create("dead", json!({})).as_target(2));
    queue.send("a");
    queue.send("b");
    assert_eq!(bodies(&queue.receive_with(json!({"VisibilityTimeout": 1}))), ["a", "b"]);
    until("the timeout has passed", || queue.counts() == [2, 0, 0]);
    queue.send("new");
    assert_eq!(bodies(&queue.receive()), ["a", "b", "new"]);
}

#[test]
fn a_policy_with_a_wrong_target_is_refused() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let circle = sqs.create("circle", queue.as_target(1));
    let allows = |arn: &str| json!({"RedriveAllowPolicy": json!({"redrivePermission": "byQueue", "sourceQueueArns": [arn]}).to_string()});
    let closed = sqs.create("closed", allows(&circle.arn));
    let fifo = sqs.create_fifo("dead.fifo", json!({}));
    let targets =
        [&queue, &circle, &closed, &fifo, &sqs.queue("missing")].map(|target| target.as_target(1));
    for attributes in
        targets.into_iter().chain([circle.as_target(0), json!({"RedrivePolicy": "{"})])
    {
        assert_eq!(
            queue.refused("SetQueueAttributes", json!({"Attributes": attributes})),
            "InvalidParameterValue",
            "{attributes}"
        );
    }
    closed.set(allows(&queue.arn));
    queue.set(closed.as_target(1));
}

#[test]
fn a_task_moves_dead_letters_to_their_sources_or_to_another_queue() {
    let (_broker, sqs) = start(&[]);
    let [dead, other] = ["dead", "other"].map(|name| sqs.create(name, json!({})));
    let [first, second] = ["first", "second"].map(|name| sqs.create(name, dead.as_target(1)));
    make_dead_letters(&first, &dead, &["a", "b"]);
    make_dead_letters(&second, &dead, &["c"]);
    assert_eq!(
        sqs.refused("StartMessageMoveTask", json!({"SourceArn": other.arn})),
        "InvalidParameterValue"
    );

    let nowhere = json!({"SourceArn": dead.arn, "DestinationArn": sqs.queue("missing").arn});
    assert_eq!(sqs.refused("StartMessageMoveTask", nowhere), "ResourceNotFoundException");
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn}));
    let done = task(&sqs, &dead, "COMPLETED");
    assert_eq!(
        (&done["ApproximateNumberOfMessagesMoved"], &done["ApproximateNumberOfMessagesToMove"]),
        (&json!(3), &json!(3))
    );

    let back = first.receive();
    assert_eq!((bodies(&back), bodies(&second.receive())), (vec!["a", "b"], vec!["c"]));
    assert_eq!(
        (
            &back[0]["Attributes"]["ApproximateReceiveCount"],
            &back[0]["Attributes"]["DeadLetterQueueSourceArn"]
        ),
        (&json!("1"), &Value::Null)
    );

    dead.send("without a source");
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn}));
    assert!(task(&sqs, &dead, "FAILED")["FailureReason"].is_string());
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn, "DestinationArn": other.arn}));
    assert_eq!(other.one()["Body"], "without a source");

    let tasks = sqs.ok("ListMessageMoveTasks", json!({"SourceArn": dead.arn, "MaxResults": 10}));
    assert_eq!(
        (&tasks["Results"][0]["DestinationArn"], &tasks["Results"][2]),
        (&json!(other.arn), &done)
    );
}

#[test]
fn a_schedule_resumes_when_a_task_moves_its_previous_message() {
    let (broker, sqs) = start(&[]);
    let [dead, other] = ["dead", "other"].map(|name| sqs.create(name, json!({})));
    sqs.create("orders", dead.as_target(1));
    run_ok(
        &broker,
        &["schedule", "create", "tick", "-q", "dead", "--every", "1s", "--body", "tick"],
    );
    until("the schedule waits", || {
        run_ok(&broker, &["schedule", "info", "tick", "-q", "dead"])
            .contains("no group has settled")
    });
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn, "DestinationArn": other.arn}));
    assert_eq!(other.one()["Body"], "tick");
    until("it has run again", || dead.counts()[0] == 1);
}

#[test]
fn a_rate_limited_task_blocks_other_tasks_until_it_is_cancelled() {
    let (_broker, sqs) = start(&[]);
    let dead = sqs.create("dead", json!({}));
    let queue = sqs.create("orders", dead.as_target(1));
    make_dead_letters(&queue, &dead, &["x"; 30]);
    let slowly = json!({"SourceArn": dead.arn, "MaxNumberOfMessagesPerSecond": 1});
    let started = sqs.ok("StartMessageMoveTask", slowly.clone());
    assert_eq!(sqs.refused("StartMessageMoveTask", slowly), "InvalidParameterValue");
    assert_eq!(task(&sqs, &dead, "RUNNING")["TaskHandle"], started["TaskHandle"]);

    sqs.ok("CancelMessageMoveTask", started.clone());
    let moved = task(&sqs, &dead, "CANCELLED")["ApproximateNumberOfMessagesMoved"]
        .as_u64()
        .expect("a count");
    assert!(moved < 30, "{moved}");
    assert_eq!((queue.counts()[0], dead.counts()[0]), (moved, 30 - moved));
    assert_eq!(sqs.refused("CancelMessageMoveTask", started), "ResourceNotFoundException");
    assert_eq!(
        sqs.refused("CancelMessageMoveTask", json!({"TaskHandle": "nonsense"})),
        "InvalidParameterValue"
    );
}

#[test]
fn a_task_moves_dead_letters_to_a_source_that_was_created_again() {
    let (_broker, sqs) = start(&[]);
    let dead = sqs.create("dead", json!({}));
    let queue = sqs.create("orders", dead.as_target(1));
    make_dead_letters(&queue, &dead, &["a"]);
    queue.ok("DeleteQueue", json!({}));
    let queue = sqs.create("orders", dead.as_target(1));
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn}));
    task(&sqs, &dead, "COMPLETED");
    assert_eq!(bodies(&queue.receive()), ["a"]);
}

#[test]
fn a_late_delete_removes_the_dead_letter_unless_it_is_in_flight() {
    let (mut broker, sqs) = start(&[]);
    let dead = sqs.create("dead", json!({"VisibilityTimeout": "3600"}));
    let queue = sqs.create("orders", dead.as_target(1));
    queue.send("held");
    queue.send("done");
    let got = queue.receive_with(json!({"VisibilityTimeout": 1}));
    until("they are dead letters", || dead.counts() == [2, 0, 0]);
    assert_eq!(dead.one()["Body"], "held");
    broker.kill();
    broker.restart();
    let [queue, dead] = ["orders", "dead"].map(|name| Sqs::of(&broker).queue(name));
    for message in &got {
        queue.delete(message);
    }
    assert_eq!((queue.counts(), dead.counts()), ([0, 0, 0], [0, 1, 0]));
}

#[test]
fn a_task_does_not_move_a_secret_to_a_queue_that_would_show_it() {
    let (broker, sqs) = start(&[]);
    let [dead, other] = ["dead", "other"].map(|name| sqs.create(name, json!({})));
    sqs.create("logins", dead.as_target(1));
    let folder = tempfile::tempdir().expect("a folder");
    let proto = folder.path().join("login.proto");
    let source = "syntax = 'proto3'; message Login { string code = 1 [debug_redact = true]; }";
    std::fs::write(&proto, source).expect("the folder is writable");
    let proto = proto.to_str().expect("the path is text");
    for queue in ["logins", "dead"] {
        run_ok(&broker, &["contract", "register", queue, "-p", proto, "-m", "Login"]);
    }
    dead.send(r#"{"code": "4711"}"#);

    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn, "DestinationArn": other.arn}));
    let failed = task(&sqs, &dead, "FAILED");
    assert!(failed["FailureReason"].to_string().contains("does not mask"), "{failed}");
    assert_eq!((dead.counts()[0], other.counts()[0]), (1, 0));
}
