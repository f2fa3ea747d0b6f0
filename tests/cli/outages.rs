//! When their broker goes away, long-running commands either reconnect or exit with an error.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};

use rustix::process::Signal;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, stderr};
use crate::support::patience::{TimeoutReader, next, until};
use crate::support::raw::Raw;
use crate::support::signal::signal;

/// A publisher that is fed by a pipe.
struct Publisher {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<TimeoutReader<ChildStdout>>,
}

impl Publisher {
    fn start(broker: SocketAddr, args: &[&str]) -> Publisher {
        let mut command = Command::new(binary());
        command
            .args(["publish", "-q", "q", "--json"])
            .args(args)
            .env("QWERQ_BROKER", broker.to_string())
            .env_remove("QWERQ_AUTH_TOKEN");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let stdin = child.stdin.take().expect("stdin is piped");
        let stdout = child.stdout.take().expect("stdout is piped");
        Publisher {
            child,
            stdin,
            stdout: BufReader::new(TimeoutReader::new("the publisher has a receipt", stdout)),
        }
    }

    fn write_line(&mut self, line: &str) {
        self.stdin.write_all(line.as_bytes()).expect("it reads");
    }

    fn receipt(&mut self) {
        let mut line = String::new();
        self.stdout.read_line(&mut line).expect("stdout is text");
        assert!(line.contains("\"id\""), "{line:?} is a receipt");
    }

    /// Keeps writing lines until the publisher exits. Returns its exit code and stderr.
    fn feed_until_exit(mut self) -> (Option<i32>, String) {
        std::thread::spawn(move || while self.stdin.write_all(b"one more\n").is_ok() {});
        // Drain stdout, so that the publisher does not block on a full pipe.
        std::thread::spawn(move || std::io::copy(&mut self.stdout, &mut std::io::sink()));
        wait_for_exit(self.child)
    }

    /// Closes stdin and waits. Returns the exit code and stderr.
    fn close_and_wait(self) -> (Option<i32>, String) {
        drop(self.stdin);
        wait_for_exit(self.child)
    }
}

fn wait_for_exit(mut child: Child) -> (Option<i32>, String) {
    let output = child.finish();
    (output.status.code(), stderr(&output))
}

/// A TCP proxy to the broker, whose connections the test can cut.
struct Proxy {
    address: SocketAddr,
    /// Receives both sockets of each new connection.
    made: Receiver<[TcpStream; 2]>,
}

impl Proxy {
    fn to(broker: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let (sender, made) = mpsc::channel();
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let Ok(server) = TcpStream::connect(broker) else { return };
                forward(&client, &server);
                forward(&server, &client);
                if sender.send([client, server]).is_err() {
                    return;
                }
            }
        });
        Proxy { address, made }
    }

    /// Waits for the next connection.
    fn next(&self) -> [TcpStream; 2] {
        next("the publisher connects", &self.made)
            .expect("connections are accepted for as long as the test runs")
    }
}

fn cut(connection: [TcpStream; 2]) {
    for end in connection {
        // The other side may have closed it already.
        let _ = end.shutdown(Shutdown::Both);
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let mut from = from.try_clone().expect("a descriptor is free");
    let mut to = to.try_clone().expect("a descriptor is free");
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

#[test]
fn a_publisher_exits_with_one_error_after_its_last_reconnect_attempt() {
    let mut broker = Broker::start(&[]);
    let mut publisher = Publisher::start(broker.address, &["--reconnect-attempts", "2"]);
    publisher.write_line("first\n");
    publisher.receipt();
    broker.kill();
    let (exit, said) = publisher.feed_until_exit();
    assert_eq!(exit, Some(3), "{said}");
    assert_eq!(said.lines().filter(|line| line.starts_with("error: ")).count(), 1, "{said}");
    contains_all(&said, &[&broker.broker(), "after 1 messages", "next: "]);
}

#[test]
fn a_publisher_without_reconnect_attempts_exits_when_the_broker_dies() {
    let mut broker = Broker::start(&[]);
    let mut publisher = Publisher::start(broker.address, &["--reconnect-attempts", "0"]);
    publisher.write_line("first\n");
    publisher.receipt();
    broker.kill();
    let (exit, said) = publisher.feed_until_exit();
    assert_eq!((exit, said.matches("error: ").count()), (Some(3), 1), "{said}");
}

#[test]
fn a_publisher_reconnects_and_publishes_later_lines() {
    let broker = Broker::start(&[]);
    let proxy = Proxy::to(broker.address);
    let mut publisher = Publisher::start(proxy.address, &[]);
    let mut connection = proxy.next();
    for line in ["first\n", "second\n"] {
        publisher.write_line(line);
        publisher.receipt();
        cut(connection);
        // Wait for the reconnect. A line written before the publisher notices the disconnect may be
        // lost.
        connection = proxy.next();
    }
    publisher.write_line("third\n");
    publisher.receipt();
    assert_eq!(publisher.close_and_wait(), (Some(0), String::new()));
    assert_eq!(json_lines(&broker, &["peek", "-q", "q"]).len(), 3);
}

/// Returns a frozen broker, and a consumer that has printed one of its messages.
fn consumer_of_a_broker_that_hangs() -> (Broker, Child) {
    let broker = Broker::start(&[]);
    let mut consumer = broker
        .command(&["consume", "-q", "q", "--ack"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut stdout = BufReader::new(TimeoutReader::new(
        "a message is shown",
        consumer.stdout.take().expect("stdout is piped"),
    ));
    Raw::hello(broker.address).publish_payloads("q", &[b"hello"]);
    stdout.read_line(&mut String::new()).expect("stdout is text");
    broker.signal(Signal::STOP);
    (broker, consumer)
}

fn interrupt(child: &Child) {
    signal(child, Signal::INT);
}

#[test]
fn a_consumer_ends_soon_after_ctrl_c_although_its_broker_hangs() {
    let (_broker, consumer) = consumer_of_a_broker_that_hangs();
    interrupt(&consumer);
    let (exit, said) = wait_for_exit(consumer);
    // Without the interrupt, it would exit after two missed heartbeats, with a different error.
    assert!(
        exit == Some(1)
            && said.contains(
                "interrupted; the messages that were printed last may be delivered again"
            ),
        "{exit:?}: {said}"
    );
}

#[test]
fn a_second_ctrl_c_ends_a_consumer_at_once() {
    let (_broker, consumer) = consumer_of_a_broker_that_hangs();
    interrupt(&consumer);
    // Two pending signals of the same kind are merged into one.
    until("the first one was taken", || !is_pending(&consumer));
    interrupt(&consumer);
    let (exit, said) = wait_for_exit(consumer);
    assert!(exit == Some(1) && said.contains("interrupted"), "{exit:?}: {said}");
}

/// Returns whether the process has a pending signal.
fn is_pending(child: &Child) -> bool {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
    let pending = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"));
    pending.is_some_and(|mask| mask.trim().bytes().any(|digit| digit != b'0'))
}
