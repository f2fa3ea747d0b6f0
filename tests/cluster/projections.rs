//! Builds projections of a stream with the Rust client, with and without a group, through seeded
//! disturbances. Apart from repeats, each must see exactly the published sequence.
//!
//! `QWERQ_SOAK_SEED` chooses the disturbances, and `QWERQ_PROJECTION_ROUNDS` how often each occurs.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use qwerq::{Client, ConsumeOptions, Dial, Message, StartAt};
use tokio::io::{copy_bidirectional, duplex};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use crate::release::soak::variable;
use crate::running_jobs::{NAMES, dial};
use crate::support::nodes::Nodes;
use crate::support::patience::{awaited, until, until_count};
use crate::support::rng::Rng;

const STREAM: &str = "events";

/// The number of events that are published before each disturbance. It exceeds every prefetch, so
/// that returned events compete with new ones.
const BATCH: usize = 20;

#[derive(Debug, Clone, Copy)]
enum Disturbance {
    Deploy,
    KillWorkers,
    RestartLeader,
    Failover,
    KillAllNodes,
    Redrive,
}

/// The state of a service, which outlives its workers.
struct Projection {
    /// Empty for a reader that stores its own offset.
    group: &'static str,
    /// The offset and the number of each handled event, without the repeats.
    events: Mutex<Vec<(u64, usize)>>,
    /// One permit for each new event, so that every disturbance interrupts a handler.
    permits: Semaphore,
}

impl Projection {
    fn new(group: &'static str) -> Arc<Projection> {
        Arc::new(Projection { group, events: Mutex::default(), permits: Semaphore::new(0) })
    }

    fn events(&self) -> Vec<(u64, usize)> {
        self.events.lock().expect("no panic").clone()
    }

    /// Lets it handle events until it has `count`, and checks them.
    fn advance_to(&self, count: usize) {
        self.permits.add_permits(count - self.events().len());
        until_count("events are handled", count as u64, || self.events().len() as u64);
        let numbers: Vec<_> = self.events().into_iter().map(|(_, number)| number).collect();
        assert_eq!(numbers, Vec::from_iter(0..count), "in group {:?}", self.group);
    }

    async fn consume(self: Arc<Self>, client: Client, prefetch: u32) {
        let start = self.events().last().map_or(0, |(offset, _)| offset + 1);
        let options = ConsumeOptions::new().group(self.group).start_at(StartAt::Offset(start));
        let mut events =
            client.consume(STREAM, options.prefetch(prefetch)).await.expect("a subscription");
        while let Some(Ok(event)) = events.next().await {
            let number = String::from_utf8_lossy(&event.payload).parse().expect("a number");
            if !self.events().contains(&(event.seq, number)) {
                self.permits.acquire().await.expect("it is never closed").forget();
                self.events.lock().expect("no panic").push((event.seq, number));
            }
            // A reader has no lease, and a disturbance may have ended that of a group.
            _ = event.ack();
        }
    }
}

/// Connects through a task of the current runtime. A client settles its messages when its runtime
/// ends, which a killed process cannot do, and this task no longer forwards that.
async fn connect(addresses: watch::Receiver<Vec<SocketAddr>>) -> Client {
    let dial = Dial::new(move |name: String| {
        let socket = dial(name, addresses.clone());
        async move {
            let mut socket = socket.await?;
            let (near, mut far) = duplex(1 << 16);
            tokio::spawn(async move { copy_bidirectional(&mut far, &mut socket).await });
            std::io::Result::Ok(near)
        }
    });
    Client::builder(NAMES.join(",")).dial(dial).connect().await.expect("a leader")
}

/// A worker with a runtime of its own. Dropping it closes its socket without a goodbye, like a kill.
struct Worker {
    runtime: Runtime,
    client: Client,
    task: JoinHandle<()>,
}

impl Worker {
    /// Stops it gracefully, with a grace period that its handler does not meet.
    fn stop(self) {
        let closed = self.client.close_within(std::time::Duration::ZERO);
        self.runtime.block_on(awaited("the client closes", closed)).expect("it is connected");
        self.task.abort();
    }
}

struct Scene {
    nodes: Nodes,
    addresses: watch::Sender<Vec<SocketAddr>>,
    rng: Rng,
    runtime: Runtime,
    client: Client,
    projections: Vec<Arc<Projection>>,
    workers: Vec<Worker>,
    published: usize,
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime")
}

impl Scene {
    fn new(seed: u64) -> Scene {
        let nodes = Nodes::formed(3);
        let addresses = watch::Sender::new(nodes.clients());
        let runtime = runtime();
        let client = runtime.block_on(connect(addresses.subscribe()));
        let mut scene = Scene {
            nodes,
            addresses,
            rng: Rng::new(seed),
            runtime,
            client,
            projections: vec![Projection::new("view"), Projection::new("")],
            workers: Vec::new(),
            published: 0,
        };
        scene.run("queue create events --mode stream");
        scene.run("group create mail -q events");
        scene.start_workers();
        scene
    }

    fn run(&self, command: &str) {
        let output = self.nodes.run_anywhere(&Vec::from_iter(command.split(' ')));
        assert!(output.status.success(), "{command}: {output:?}");
    }

    /// Starts a worker for each projection, once the broker has seen their predecessors leave.
    fn start_workers(&mut self) {
        until("the groups have no consumer", || {
            let info = self.runtime.block_on(self.client.queue_info(STREAM));
            info.is_ok_and(|info| info.groups.iter().all(|group| group.consumers == 0))
        });
        for projection in &self.projections {
            let runtime = runtime();
            let client = runtime.block_on(connect(self.addresses.subscribe()));
            let prefetch = self.rng.pick(&[3, 5, 8]);
            let task = runtime.spawn(Arc::clone(projection).consume(client.clone(), prefetch));
            self.workers.push(Worker { runtime, client, task });
        }
    }

    /// Publishes a batch, and lets the projections handle its first few events.
    fn publish(&mut self) {
        let numbers = self.published..self.published + BATCH;
        let batch = numbers.map(|number| Message::new(number.to_string()));
        self.runtime.block_on(self.client.publish_all(STREAM, batch)).expect("no publish fails");
        for projection in &self.projections {
            projection.advance_to(self.published + 1 + self.rng.below(5));
        }
        self.published += BATCH;
    }

    fn disturb(&mut self, disturbance: Disturbance) {
        let leader = self.nodes.leader();
        match disturbance {
            Disturbance::Deploy => {
                for worker in self.workers.drain(..) {
                    worker.stop();
                }
                self.start_workers();
            }
            Disturbance::KillWorkers => {
                self.workers.clear();
                self.start_workers();
            }
            Disturbance::RestartLeader => {
                self.nodes.stop(leader);
                self.nodes.start(leader);
            }
            Disturbance::Failover => {
                self.nodes.kill(leader);
                self.nodes.leader_except(&[leader]);
                self.nodes.start(leader);
            }
            Disturbance::KillAllNodes => {
                for id in 1..=3 {
                    self.nodes.kill(id);
                }
                self.nodes.start_members();
            }
            Disturbance::Redrive => {
                let (offset, _) = self.projections[0].events().pop().expect("some are handled");
                self.run(&format!("message reject events -g mail --seq {offset}"));
                self.run("dlq redrive events");
            }
        }
        self.addresses.send_replace(self.nodes.clients());
        self.nodes.until_members_are(&[1, 2, 3]);
    }
}

#[test]
fn every_projection_sees_the_published_sequence() {
    use Disturbance::{Deploy, Failover, KillAllNodes, KillWorkers, Redrive, RestartLeader};

    let mut scene = Scene::new(variable("QWERQ_SOAK_SEED").unwrap_or(1));
    for _ in 0..variable("QWERQ_PROJECTION_ROUNDS").unwrap_or(1) {
        let mut round = [Deploy, KillWorkers, Redrive].repeat(2);
        round.extend([RestartLeader, Failover, KillAllNodes]);
        scene.rng.shuffle(&mut round);
        for disturbance in round {
            scene.publish();
            println!("{disturbance:?} after {} events", scene.published);
            scene.disturb(disturbance);
        }
    }

    // Services that are added later replay the same history.
    scene.publish();
    scene.projections.extend([Projection::new("late"), Projection::new("")]);
    scene.disturb(Deploy);
    for projection in &scene.projections {
        projection.advance_to(scene.published);
    }
}
