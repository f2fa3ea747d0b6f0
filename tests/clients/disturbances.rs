//! The failures that a worker in any language must survive: broker kills and restarts, lost
//! connections, and its own redeployment.
//!
//! The worker is a program that handles `orders` until SIGTERM. It prints `ready`, then for each
//! order `works ID TIME`, and `acked ID TIME` once the broker has confirmed the ack. Its handler
//! fails for the order `poison`.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};

use rustix::process::Signal;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{broker_with_contract, with_contract};
use crate::support::link::Link;
use crate::support::patience::{next, until_count};
use crate::support::signal::signal;

const ORDERS: usize = 50_000;
const DISTURBANCES: usize = 20;

/// A running worker, whose lines are sent to a channel.
struct Worker(Child);

impl Worker {
    /// Starts a worker and waits until it is ready.
    fn start(mut command: Command, link: &Link, said: &Sender<String>) -> Worker {
        command
            .env("QWERQ_BROKER", link.address.to_string())
            .env("QWERQ_GRPC", link.address.to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let mut lines = BufReader::new(child.stdout.take().expect("stdout is piped"))
            .lines()
            .map_while(Result::ok);
        assert!(lines.any(|line| line == "ready"), "{command:?} ended before it was ready");
        let said = said.clone();
        std::thread::spawn(move || {
            lines.for_each(|line| said.send(line).expect("somebody counts"))
        });
        Worker(child)
    }

    /// Sends SIGTERM, and asserts that the worker exits successfully.
    fn stop(mut self) {
        signal(&self.0, Signal::TERM);
        assert!(self.0.finish().status.success());
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// When each order was last handled and acknowledged, according to the workers' output.
#[derive(Default)]
struct Orders {
    acked: HashMap<String, u64>,
    worked: HashMap<String, u64>,
}

impl Orders {
    /// Reads lines until `count` orders have been acknowledged.
    fn until_acked(&mut self, count: usize, said: &Receiver<String>) {
        while self.acked.len() < count {
            self.record(&next("another order is handled", said).expect("a worker runs"));
        }
    }

    fn record(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let [what, order, time] = words[..] else { panic!("the worker said {line:?}") };
        let times = if what == "acked" { &mut self.acked } else { &mut self.worked };
        let time = time.parse().expect("microseconds");
        let last = times.entry(order.to_owned()).or_insert(time);
        *last = time.max(*last);
    }
}

fn publish(broker: &Broker) {
    let mut lines = String::from("{\"id\": \"poison\"}\n");
    (0..ORDERS).for_each(|number| writeln!(lines, "{{\"id\": \"o-{number}\"}}").expect("memory"));
    let mut publisher = broker
        .command(&["publish", "-q", "orders"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("it starts");
    publisher.stdin.take().expect("it is piped").write_all(lines.as_bytes()).expect("it reads");
    assert!(publisher.wait().expect("it was ours").success());
}

/// Asserts that each order is handled, that none is redelivered after a confirmed ack, that no
/// worker exits by itself, and that only `poison` becomes a dead letter.
pub(crate) fn survives(worker: impl Fn() -> Command) {
    survives_on(broker_with_contract(), |broker| broker.address, worker);
}

/// The same for a worker that connects to the address in `QWERQ_GRPC`.
pub(crate) fn survives_over_grpc(worker: impl Fn() -> Command) {
    let broker = with_contract(|_| Broker::start(&["--grpc-port", "0"]));
    survives_on(broker, |broker| broker.grpc.expect("the port is on"), worker);
}

fn survives_on(mut broker: Broker, port: fn(&Broker) -> SocketAddr, worker: impl Fn() -> Command) {
    assert!(
        broker
            .run(&["queue", "update", "orders", "--retry-backoff", "10ms..10ms"])
            .status
            .success()
    );

    publish(&broker);
    let link = Link::new();
    link.forward_to(port(&broker));
    let (say, said) = mpsc::channel();
    let mut orders = Orders::default();
    let mut current = Worker::start(worker(), &link, &say);
    for number in 0..DISTURBANCES {
        orders.until_acked((number + 1) * ORDERS / (DISTURBANCES + 2), &said);
        match number % 4 {
            // Healing the link closes its open connections.
            0 => link.heal(),
            1 => {
                let newer = Worker::start(worker(), &link, &say);
                std::mem::replace(&mut current, newer).stop();
            }
            kind => {
                if kind == 2 {
                    broker.kill()
                } else {
                    assert!(broker.terminate().success())
                }
                broker.restart();
                link.forward_to(port(&broker));
            }
        }
    }

    // The confirmation of an ack can be lost with its connection, so check the broker's backlog.
    until_count("every order is settled", u64::MAX, || {
        for line in said.try_iter() {
            orders.record(&line);
        }
        if broker.metric("qwerq_queue_depth{queue=\"orders\"}") == 0.0 {
            u64::MAX
        } else {
            orders.acked.len() as u64
        }
    });
    current.stop();
    drop(say);
    for line in &said {
        orders.record(&line);
    }
    assert_eq!(orders.worked.len(), ORDERS + 1, "each order was handled, and the poison tried");
    for (order, acked) in &orders.acked {
        assert!(
            orders.worked[order] <= *acked,
            "{order} came again after it had been acknowledged"
        );
    }

    let letters = broker.run(&["dlq", "list", "-q", "orders", "--json"]);
    let letters = String::from_utf8_lossy(&letters.stdout).into_owned();
    assert_eq!(
        (letters.lines().count(), letters.contains("no such customer")),
        (1, true),
        "{letters}"
    );
}
