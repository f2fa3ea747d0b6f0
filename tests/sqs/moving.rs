//! Moving a queue and its messages to another broker preserves everything that SQS clients see.

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::project::Project;
use crate::support::sqs::{Queue, start, text};

fn empty_project() -> Project {
    Project { folder: tempfile::tempdir().expect("a temporary directory") }
}

/// Runs a command in the project, which must exit with the code `exit`. Returns its stdout and
/// stderr.
#[track_caller]
fn exits_with(exit: i32, broker: &Broker, project: &Project, args: &[&str]) -> String {
    let output = broker.command(args).current_dir(project.folder.path()).finish();
    assert_eq!(output.status.code(), Some(exit), "{args:?}: {output:?}");
    stdout(&output) + &stderr(&output)
}

/// The attributes and tags of a queue, without its times.
fn settings(queue: &Queue<'_>) -> (Value, Value) {
    let mut attributes = queue.attributes();
    attributes.as_object_mut().expect("an object").retain(|name, _| !name.ends_with("Timestamp"));
    (attributes, queue.ok("ListQueueTags", json!({})))
}

#[test]
fn export_and_apply_carry_attributes_and_tags() {
    let (old, from) = start(&[]);
    let (new, to) = start(&[]);
    let project = empty_project();
    let failed = from.create_fifo("failed.fifo", json!({}));
    let orders = from.create_fifo("orders.fifo", failed.as_target(3));
    orders.ok("TagQueue", json!({"Tags": {"team": "a \"shop\"\n", "cost center": ""}}));
    from.create("plain", json!({"VisibilityTimeout": "0", "ReceiveMessageWaitTimeSeconds": "5", "DelaySeconds": "2"}));
    exits_with(0, &old, &project, &["export"]);
    exits_with(0, &new, &project, &["apply"]);
    for name in ["failed.fifo", "orders.fifo", "plain"] {
        assert_eq!(
            settings(&to.queue(name)),
            settings(&from.queue(name)),
            "{}",
            project.read("qwerq.toml")
        );
    }

    to.queue("orders.fifo").send_with("one", json!({"MessageGroupId": "g"}));
    exits_with(0, &old, &project, &["apply", "--dry-run"]);
    exits_with(0, &new, &project, &["apply", "--dry-run", "--prune"]);
}

#[test]
fn a_file_declares_and_removes_attributes_and_tags() {
    let (broker, sqs) = start(&[]);
    let project = empty_project();
    let bare = "[[queue]]\nname = \"jobs\"\n";
    let wait = || sqs.queue("jobs").attributes()["ReceiveMessageWaitTimeSeconds"].take();
    project.write("qwerq.toml", &format!("{bare}sqs_attributes = {{ DelaySeconds = 5 }}\n"));
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["set `delay` instead"]);
    project.write(
        "qwerq.toml",
        &format!(
            "{bare}sqs_attributes = {{ ReceiveMessageWaitTimeSeconds = 5 }}\nsqs_tags = {{ \
            team = \"shop\" }}\n"
        ),
    );
    exits_with(0, &broker, &project, &["apply"]);
    assert_eq!(
        (wait(), &settings(&sqs.queue("jobs")).1["Tags"]["team"]),
        (json!("5"), &json!("shop"))
    );

    // A table with nothing but a name would refer to a queue that is declared elsewhere.
    project.write("qwerq.toml", &format!("{bare}mode = \"queue\"\n"));
    contains_all(
        &exits_with(0, &broker, &project, &["apply"]),
        &["ReceiveMessageWaitTimeSeconds", "team"],
    );
    assert_eq!(
        (wait(), &settings(&sqs.queue("jobs")).1["Tags"]["team"]),
        (json!("0"), &Value::Null)
    );
}

#[test]
fn dump_and_load_carry_the_attributes_of_a_message() {
    let (old, from) = start(&[]);
    let (new, to) = start(&[]);
    let project = empty_project();
    let attributes = json!({"count": text("Number", "7"), "logo": {"DataType": "Binary.png", "BinaryValue": "AAEC/w=="}});
    from.create("jobs", json!({})).send_with("one", json!({"MessageAttributes": attributes}));
    let copy = to.create("jobs", json!({}));
    project.write("jobs.jsonl", &stdout(&old.run(&["queue", "dump", "jobs"])));
    let file = std::fs::File::open(project.path("jobs.jsonl")).expect("it was just written");
    assert!(
        new.command(&["queue", "load", "jobs"])
            .stdin(file)
            .status()
            .expect("the binary starts")
            .success()
    );
    let message = copy.one_with(json!({"MessageAttributeNames": ["All"]}));
    assert_eq!((&message["Body"], &message["MessageAttributes"]), (&json!("one"), &attributes));
}
