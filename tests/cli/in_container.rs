//! Commands in the broker's container: as process 1, and with the token in a Docker secret.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, words};
use crate::support::patience::until;
use crate::support::{report, tool};

const TOKEN: &str = "correct-horse-battery-staple";

/// Runs the rest of its command line as process 1.
const UNSHARE: &str = "--user --map-root-user --pid --fork --kill-child";

fn can_run_process_one() -> bool {
    tool::are_installed(&["unshare"])
        && (Command::new("unshare").args(words(UNSHARE)).arg("true").finish().status.success()
            || report::skipped("this machine does not allow a PID namespace"))
}

fn start_as_process_one(broker: &Broker, command: &str) -> Child {
    let mut unshare = Command::new("unshare");
    unshare.args(words(UNSHARE)).arg(binary()).args(words(command));
    broker.configure_client(&mut unshare);
    unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("unshare starts")
}

/// Signals the command that `unshare` runs.
fn send(signal: Signal, unshare: &Child) {
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", unshare.id()));
    let child = children.expect("unshare is running").trim().parse().expect("it has one child");
    kill_process(Pid::from_raw(child).expect("a process id"), signal).expect("the child is ours");
}

/// Like [`send`], and returns the command's exit code. Its stdin stays open.
fn exit_code_after(signal: Signal, mut unshare: Child) -> Option<i32> {
    let _stdin = unshare.stdin.take();
    send(signal, &unshare);
    unshare.finish().status.code()
}

#[test]
fn as_process_one_a_command_ends_on_a_signal_other_than_sighup() {
    if !can_run_process_one() {
        return;
    }
    let broker = Broker::start(&[]);
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130), (Signal::QUIT, 131)] {
        let queue = format!("orders-{code}");
        let mut publish = start_as_process_one(&broker, &format!("publish {queue}"));
        writeln!(publish.stdin.as_ref().expect("stdin is piped"), "{{}}").expect("it reads");
        until("the command is running", || {
            assert!(matches!(publish.try_wait(), Ok(None)), "the command has ended by itself");
            run_ok(&broker, &["queue", "list"]).contains(&queue)
        });

        send(Signal::HUP, &publish);
        writeln!(publish.stdin.as_ref().expect("stdin is piped"), "{{}}").expect("it reads");
        until("the command continues", || {
            assert!(matches!(publish.try_wait(), Ok(None)), "SIGHUP has ended the command");
            run_ok(&broker, &["peek", &queue, "--json"]).lines().count() == 2
        });
        assert_eq!(exit_code_after(signal, publish), Some(code));
    }
}

#[test]
fn as_process_one_a_command_keeps_its_graceful_shutdown() {
    if !can_run_process_one() {
        return;
    }
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "orders", "{}"]);
    let data = tempfile::tempdir().expect("a temporary directory");
    let serve = format!("serve --port 0 --metrics-port 0 --data-dir {}", data.path().display());

    for command in ["consume orders --ack", &serve] {
        let mut running = start_as_process_one(&broker, command);
        let stdout = running.stdout.as_mut().expect("stdout is piped");
        BufReader::new(stdout).read_line(&mut String::new()).expect("it prints a line");
        assert_eq!(exit_code_after(Signal::TERM, running), Some(0), "{command}");
    }
}

fn list_queues(broker: &Broker, token_file: &Path, token: &str) -> Output {
    let mut list = broker.command(&["queue", "list"]);
    list.env("QWERQ_AUTH_TOKEN_FILE", token_file).env("QWERQ_AUTH_TOKEN", token).finish()
}

#[test]
fn a_command_without_a_token_reads_the_token_file() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("token");
    let broker = Broker::start(&["--auth-token", TOKEN]);

    for text in [TOKEN.to_owned(), format!("{TOKEN}\n"), format!("\u{feff}{TOKEN}\r\n")] {
        fs::write(&file, &text).expect("the folder is ours");
        let listed = list_queues(&broker, &file, "");
        assert!(listed.status.success(), "{text:?}: {listed:?}");
    }

    let refused = stderr(&list_queues(&broker, &file, "a-given-token"));
    assert!(refused.contains("unauthorized") && !refused.contains("_FILE"), "{refused}");

    fs::write(&file, "another-token").expect("the folder is ours");
    let refused = stderr(&list_queues(&broker, &file, ""));
    contains_all(&refused, &["unauthorized", "from the file in QWERQ_AUTH_TOKEN_FILE"]);
}

#[test]
fn an_unusable_token_file_matters_only_if_the_broker_asks_for_a_token() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| folder.path().join(name);
    fs::write(path("empty"), "\n").expect("the folder is ours");
    fs::write(path("long"), "x".repeat(10_000)).expect("the folder is ours");
    let open = Broker::start(&[]);
    let protected = Broker::start(&["--auth-token", TOKEN]);

    for (file, cause) in [
        (path("missing"), "cannot read the token file"),
        (path("empty"), "the token is empty"),
        (path("long"), "too long"),
        ("/dev/stdin".into(), "not a regular file"),
    ] {
        let listed = list_queues(&open, &file, "");
        assert!(listed.status.success() && !stderr(&listed).contains("token"), "{listed:?}");

        let refused = list_queues(&protected, &file, "");
        assert_eq!(refused.status.code(), Some(1));
        contains_all(&stderr(&refused), &["unauthorized", "QWERQ_AUTH_TOKEN_FILE", cause]);
    }
}
