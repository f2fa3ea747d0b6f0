//! `consume --exec` acknowledges only the messages that its command has handled.

use std::process::Stdio;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{
    closed_pipe, contains_all, fails, json_lines, payload, run_ok, stderr, stdout, with_stdin,
    words,
};
use crate::support::patience::until;
use crate::support::signal::signal;

fn broker(options: &str, lines: &str) -> Broker {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words(&format!("queue create jobs {options}")));
    assert!(with_stdin(&broker, &words("publish jobs"), lines).status.success());
    broker
}

fn payloads(messages: &[Value]) -> Vec<String> {
    messages.iter().map(|it| String::from_utf8(payload(it)).expect("it is text")).collect()
}

fn backlog(broker: &Broker) -> Vec<String> {
    payloads(&json_lines(broker, &words("peek jobs")))
}

#[test]
fn a_count_runs_that_many_commands_and_leaves_the_other_messages_untried() {
    let broker = broker("--max-deliveries 1", "a\nb\nc\nd\n");
    let handled = json_lines(&broker, &words("consume jobs -n 2 --exec cat"));
    assert_eq!(payloads(&handled), ["a", "b"]);

    let rest = json_lines(&broker, &words("consume jobs -n 2 --exec cat"));
    assert_eq!(payloads(&rest), ["c", "d"]);
    assert!(rest.iter().all(|message| message["attempt"] == 1), "{rest:?}");
    assert_eq!(run_ok(&broker, &words("consume jobs --wait 1ms --exec cat")), "");
    assert_eq!(backlog(&broker), [""; 0]);
}

#[test]
fn a_failed_command_fails_its_attempt_and_the_run() {
    let broker = broker("--retry-backoff 1h", "a\nb\nc\n");
    // The line of `b` has its payload in base64.
    let ended = broker.run(&["consume", "jobs", "-n", "3", "--exec", "! grep -q Yg== || exit 7"]);

    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
    contains_all(&stderr(&ended), &["position 1 failed", "failed 1 of 3 times"]);
    assert_eq!(backlog(&broker), ["b"]);
    contains_all(&run_ok(&broker, &words("message show jobs --seq 1")), &["exit status: 7"]);
}

#[test]
fn a_command_need_not_read_a_large_message() {
    let broker = broker("--max-deliveries 1", &"x".repeat(500_000));
    run_ok(&broker, &words("consume jobs -n 1 --exec true"));
    assert_eq!(backlog(&broker), [""; 0]);
}

#[test]
fn a_signal_lets_the_running_command_finish() {
    let broker = broker("--max-deliveries 1", "a\nb\n");
    let folder = tempfile::tempdir().expect("a folder");
    let script = "touch begun; until [ -e go ]; do sleep 0.05; done; cat";
    let mut command = broker.command(&["consume", "jobs", "--exec", script]);
    let command = command.current_dir(&folder).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut consumer = command.spawn().expect("the binary starts");

    until("the command runs", || folder.path().join("begun").exists());
    signal(&consumer, Signal::TERM);
    std::fs::write(folder.path().join("go"), "").expect("it is writable");
    let ended = consumer.finish();

    assert!(ended.status.success(), "{ended:?}");
    let handled = stdout(&ended).lines().count();
    assert!(handled >= 1, "{ended:?}");
    assert_eq!(backlog(&broker), ["a", "b"][handled..]);
}

/// A command whose children hold the consumer's stdout open for ever, unless it has run before.
const ENDLESS_CHILD: &str = "[ -e begun ] || (touch begun; while :; do sleep 0.05; done) | cat";

#[test]
fn no_process_of_a_command_outlives_its_lease_or_its_consumer() {
    let broker = broker("--max-deliveries 9", "a\nb\nc\n");
    let begin = |flags: &[&str]| {
        let folder = tempfile::tempdir().expect("a folder");
        let args = [&["consume", "jobs", "--exec", ENDLESS_CHILD], flags].concat();
        let mut command = broker.command(&args);
        let command = command.current_dir(&folder).stdout(Stdio::piped()).stderr(Stdio::piped());
        let consumer = command.spawn().expect("the binary starts");
        until("the command runs", || folder.path().join("begun").exists());
        (consumer, folder)
    };

    // `finish` reads the output to its end, so it returns only when every process has gone.
    let (mut consumer, _folder) = begin(&["-n", "1"]);
    run_ok(&broker, &words("message retry jobs --seq 0"));
    assert_eq!(consumer.finish().status.code(), Some(1));

    let (mut consumer, _folder) = begin(&[]);
    signal(&consumer, Signal::KILL);
    assert_eq!(consumer.finish().status.code(), None);
}

#[test]
fn a_closed_stdout_fails_one_message_at_most() {
    let broker = broker("--max-deliveries 1", "a\nb\nc\n");
    let mut command = broker.command(&words("consume jobs --exec cat"));
    command.stdout(closed_pipe()).stderr(Stdio::piped()).spawn().expect("it starts").finish();
    assert_eq!(backlog(&broker), ["b", "c"]);
}

#[test]
fn a_stream_needs_a_group() {
    let broker = broker("--mode stream", "a\n");
    contains_all(&fails(&broker, 2, &words("consume jobs --exec cat")), &["--group"]);
    let handled = run_ok(&broker, &words("consume jobs -g audit -n 1 --exec cat"));
    assert_eq!(handled.lines().count(), 1);
}
