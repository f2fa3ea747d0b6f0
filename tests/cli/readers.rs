//! The reader of `consume`'s output may exit early, start late or read slowly. A message counts as
//! consumed once its line has been read.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Output, Stdio};
use std::time::{Duration, Instant};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, with_stdin, words};
use crate::support::patience::{TimeoutReader, until};
use crate::support::signal::signal;
use rustix::io::ioctl_fionread;
use rustix::process::Signal;
use serde_json::Value;

const MESSAGES: u64 = 100;

/// The number of lines that `consume` prints one at a time.
const SINGLE_LINES: usize = 1_000;

/// A reader that takes longer than this for a line counts as late.
const READER_TIMEOUT: Duration = Duration::from_secs(1);

fn broker() -> Broker {
    let broker = Broker::start(&[]);
    let lines: String = (0..MESSAGES).map(|number| format!("{number}\n")).collect();
    let published = with_stdin(&broker, &["publish", "jobs"], &lines);
    assert!(published.status.success(), "{published:?}");
    broker
}

/// Publishes `messages` messages of `bytes` bytes each.
fn publish(broker: &Broker, messages: usize, bytes: usize) {
    let line = format!("{}\n", "x".repeat(bytes));
    assert!(with_stdin(broker, &["publish", "jobs"], &line.repeat(messages)).status.success());
}

/// Counts the complete JSON lines in a consumer's output.
fn readable(text: &str) -> u64 {
    text.lines().filter(|line| serde_json::from_str::<Value>(line).is_ok()).count() as u64
}

/// Returns the queue's backlog, and how many of those messages are leased.
fn depth_and_in_flight(broker: &Broker) -> (u64, u64) {
    let queue = json_lines(broker, &["queue", "info", "jobs", "--json"]).remove(0);
    let number = |name: &str| queue[name].as_u64().expect("a number");
    (number("depth"), number("in_flight"))
}

fn consumer(broker: &Broker, args: &[&str]) -> Child {
    let ack: &[&str] = if args.contains(&"--leave") { &[] } else { &["--ack"] };
    let mut command = broker.command(&[&["consume", "jobs"], args, ack].concat());
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts")
}

/// Starts a consumer, reads `lines` lines and closes the pipe, like `head`. Returns the consumer's
/// output and the number of lines read.
///
/// That number can exceed `lines` if the machine delayed the reader for so long that the consumer
/// treated it as late.
fn head(broker: &Broker, args: &[&str], lines: usize) -> (Output, u64) {
    let mut last = Instant::now();
    let mut consumer = consumer(broker, args);
    let mut stdout =
        TimeoutReader::new("the consumer prints", consumer.stdout.take().expect("stdout is piped"));
    let mut taken = 0;
    let mut buffer = [0; 8192];
    let mut slowest = Duration::ZERO;
    while taken < lines {
        let length = stdout.read(&mut buffer).expect("the pipe can be read");
        assert!(length > 0, "the consumer goes on");
        taken += buffer[..length].iter().filter(|byte| **byte == b'\n').count();
        slowest = slowest.max(last.elapsed());
        last = Instant::now();
    }

    assert!(
        taken == lines || lines > SINGLE_LINES || slowest >= READER_TIMEOUT,
        "{taken} lines were there for one who wanted {lines}"
    );
    drop(stdout);
    (consumer.finish(), taken as u64)
}

#[test]
fn messages_that_head_does_not_read_stay_in_the_queue() {
    let broker = broker();
    let mut consumed = 0;
    for (args, lines) in [(&[][..], 1), (&[], 7), (&["-n", "50"], 3), (&["--wait", "1h"], 1)] {
        let (ended, taken) = head(&broker, args, lines);
        assert_eq!((ended.status.code(), stderr(&ended).as_str()), (Some(0), ""), "{args:?}");
        consumed += taken;
        assert_eq!(depth_and_in_flight(&broker), (MESSAGES - consumed, 0), "{args:?}");
    }
}

#[test]
fn closing_the_pipe_after_thousands_of_lines_loses_no_message() {
    const MANY: u64 = 5_000;
    let broker = Broker::start(&[]);
    let lines: String = (0..MANY).map(|number| format!("{number}\n")).collect();
    assert!(with_stdin(&broker, &["publish", "jobs"], &lines).status.success());
    let (first, taken) = head(&broker, &[], 2_000);
    assert_eq!(first.status.code(), Some(0));
    let (depth, in_flight) = depth_and_in_flight(&broker);
    assert_eq!((depth, in_flight), (MANY - taken, 0));
    assert_eq!(
        run_ok(&broker, &["consume", "jobs", "-n", &depth.to_string()]).lines().count() as u64,
        depth
    );
    assert_eq!(depth_and_in_flight(&broker), (0, 0));
}

#[test]
fn a_reader_gets_all_messages_of_one_ordering_key_in_order() {
    let broker = Broker::start(&["--durability", "none"]);
    let numbers: Vec<String> = (0..3 * SINGLE_LINES).map(|number| number.to_string()).collect();
    assert!(
        with_stdin(&broker, &["publish", "jobs", "--key", "one"], &numbers.join("\n"))
            .status
            .success()
    );
    let printed = json_lines(&broker, &["consume", "jobs", "-n", &numbers.len().to_string()]);
    assert!(
        printed
            .iter()
            .map(|line| line["payload_text"].as_str())
            .eq(numbers.iter().map(|number| Some(number.as_str())))
    );
    assert_eq!(depth_and_in_flight(&broker), (0, 0));
}

#[test]
fn consume_leave_releases_messages_that_head_does_not_read() {
    let broker = broker();
    let (ended, taken) = head(&broker, &["--leave"], 2);
    assert_eq!(ended.status.code(), Some(0));
    assert_eq!(depth_and_in_flight(&broker), (MESSAGES, taken));
}

/// Starts a consumer, and waits until many unread lines have built up in its pipe.
fn consumer_with_unread_output(broker: &Broker, args: &[&str]) -> Child {
    let consumer = consumer(broker, args);
    let stdout = consumer.stdout.as_ref().expect("stdout is piped");
    until("more lines are in the pipe than the first ones", || {
        ioctl_fionread(stdout).expect("it is a pipe") > 8192
    });
    consumer
}

#[test]
fn unread_lines_are_released_when_consumer_and_reader_are_both_interrupted() {
    loop {
        let broker = broker();
        let mut consumer = consumer_with_unread_output(&broker, &[]);
        let interrupted = Instant::now();
        signal(&consumer, Signal::INT);
        // A real reader takes a moment to exit.
        std::thread::sleep(Duration::from_millis(50));
        drop(consumer.stdout.take());
        let is_together = interrupted.elapsed() < Duration::from_millis(200);
        assert_eq!(consumer.finish().status.code(), Some(0));
        // If the reader exits later, the consumer must assume that it has read everything. Try
        // again in that case.
        if is_together {
            return assert_eq!(depth_and_in_flight(&broker), (MESSAGES, 0));
        }
    }
}

#[test]
fn a_consumer_with_a_slow_reader_takes_no_more_than_its_count() {
    let broker = Broker::start(&[]);
    assert!(with_stdin(&broker, &["publish", "jobs"], &"x\n".repeat(2_000)).status.success());
    let mut consumer = consumer_with_unread_output(&broker, &["-n", "500"]);
    let mut stdout = consumer.stdout.take().expect("stdout is piped");
    // The pipe cannot hold all lines, so the last ones are printed only once the reader starts.
    until("the pipe is nearly full", || ioctl_fionread(&stdout).expect("it is a pipe") > 50_000);
    let mut text = String::new();
    stdout.read_to_string(&mut text).expect("text");
    assert_eq!(
        (consumer.finish().status.code(), text.lines().count(), depth_and_in_flight(&broker)),
        (Some(0), 500, (1_500, 0))
    );
    assert_eq!(broker.metric("qwerq_messages_consumed_total"), 500.0, "others may want the rest");
}

#[test]
fn a_reader_that_starts_after_the_consumer_exits_gets_all_lines() {
    let broker = broker();
    let mut consumer = consumer(&broker, &["-n", "90"]);
    let mut stdout = consumer.stdout.take().expect("stdout is piped");
    until("the consumer ends although nobody reads", || {
        consumer.try_wait().expect("it is ours").is_some()
    });
    let mut text = String::new();
    stdout.read_to_string(&mut text).expect("text");
    assert_eq!((text.lines().count(), depth_and_in_flight(&broker)), (90, (MESSAGES - 90, 0)));
}

#[test]
fn a_reader_that_starts_after_the_consumer_exits_gets_long_lines_whole() {
    let broker = Broker::start(&[]);
    publish(&broker, 3, 10_000);
    let mut consumer = consumer(&broker, &["-n", "2"]);
    let mut stdout = consumer.stdout.take().expect("stdout is piped");
    until("the consumer ends although nobody reads", || {
        consumer.try_wait().expect("it is ours").is_some()
    });
    let mut text = String::new();
    stdout.read_to_string(&mut text).expect("text");
    assert_eq!((readable(&text), depth_and_in_flight(&broker)), (2, (1, 0)));
}

#[test]
fn an_interrupted_consumer_prints_its_received_messages_for_a_late_reader() {
    let broker = Broker::start(&[]);
    let mut consumer = consumer(&broker, &[]);
    // Scripts often start a consumer, publish, stop it, and only then read its output.
    for number in 1..=3 {
        run_ok(&broker, &["publish", "jobs", "x"]);
        until("the message is with the consumer", || depth_and_in_flight(&broker).1 == number);
    }
    signal(&consumer, Signal::TERM);
    let ended = consumer.finish();
    assert_eq!(
        (ended.status.code(), ended.stdout.iter().filter(|byte| **byte == b'\n').count()),
        (Some(0), 3)
    );
    assert_eq!(depth_and_in_flight(&broker), (0, 0));
}

#[test]
fn nothing_is_printed_after_a_line_truncated_by_an_interrupt() {
    // The line of such a message is larger than the pipe's buffer.
    const BYTES: usize = 40_000;
    let broker = Broker::start(&[]);
    publish(&broker, 1, BYTES);
    let mut consumer = consumer(&broker, &[]);
    let mut stdout = consumer.stdout.take().expect("stdout is piped");
    until("the first line has begun", || ioctl_fionread(&stdout).expect("it is a pipe") > 0);
    publish(&broker, 1, BYTES);
    until("the second message is with the consumer", || depth_and_in_flight(&broker).1 == 2);
    signal(&consumer, Signal::TERM);

    // Start reading after the consumer has abandoned the line, while it could still print. The
    // assertions also hold for an earlier or later reader.
    std::thread::sleep(Duration::from_millis(750));
    let mut text = String::new();
    stdout.read_to_string(&mut text).expect("text");
    assert_eq!(consumer.finish().status.code(), Some(0));
    assert_eq!(
        depth_and_in_flight(&broker),
        (2 - readable(&text), 0),
        "what nobody could read comes again"
    );
}

#[test]
fn an_interrupt_in_the_middle_loses_nothing() {
    let broker = broker();
    let mut consumer = consumer(&broker, &[]);
    let mut stdout = BufReader::new(TimeoutReader::new(
        "the consumer prints",
        consumer.stdout.take().expect("stdout is piped"),
    ));
    stdout.read_line(&mut String::new()).expect("text");
    signal(&consumer, Signal::INT);
    let printed = 1 + stdout.lines().count() as u64;
    let ended = consumer.finish();
    assert_eq!((ended.status.code(), stderr(&ended).as_str()), (Some(0), ""));
    assert_eq!(depth_and_in_flight(&broker), (MESSAGES - printed, 0));
}

#[test]
fn messages_stay_in_the_queue_when_stdout_is_a_full_disk() {
    let broker = broker();
    let full = std::fs::File::options().write(true).open("/dev/full").expect("Linux has one");
    let ended = broker
        .command(&["consume", "jobs"])
        .stdout(full)
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts")
        .finish();
    assert_eq!(ended.status.code(), Some(1));
    contains_all(&stderr(&ended), &["error: cannot write to stdout: No space left on device"]);
    assert_eq!(depth_and_in_flight(&broker), (MESSAGES, 0));
    assert_eq!(run_ok(&broker, &["consume", "jobs", "-n", "100"]).lines().count(), 100);
}

#[test]
fn a_group_is_not_consumed_into_a_pipe_without_a_count_or_a_flag() {
    let broker = broker();
    for line in ["consume jobs", "consume jobs --wait 1ms", "consume jobs -g work", "consume new"] {
        contains_all(&fails(&broker, 2, &words(line)), &["--exec COMMAND", "-n N", "--ack"]);
    }
    let queue = json_lines(&broker, &words("queue info jobs --json")).remove(0);
    assert_eq!(queue["groups"], serde_json::json!([]));
    assert_eq!(depth_and_in_flight(&broker), (MESSAGES, 0));

    run_ok(&broker, &words("queue create events --mode stream"));
    run_ok(&broker, &words("publish events x"));
    for line in ["consume events --wait 1ms", "consume jobs --tail --wait 1ms"] {
        assert_eq!(run_ok(&broker, &words(line)), "", "{line}");
    }
}
