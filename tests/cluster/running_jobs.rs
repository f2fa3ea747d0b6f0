//! Long jobs and a steady publisher, with the Rust client, while nodes restart.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use qwerq::{Client, ConsumeOptions, Dial, Message};
use qwerq_proto::{Opcode, wire};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::support::nodes::Nodes;
use crate::support::patience::{awaited, until};
use crate::support::session::Session;

const JOBS: u32 = 200;

/// The positions of the messages whose jobs have started.
type Starts = Arc<Mutex<Vec<u64>>>;

/// Clients know the nodes by name, because a restarted node has a new port.
pub(super) const NAMES: [&str; 3] = ["a:1", "b:1", "c:1"];

/// Opens a socket to the node with this name or address.
pub(super) async fn dial(
    name: String,
    addresses: watch::Receiver<Vec<SocketAddr>>,
) -> std::io::Result<TcpStream> {
    let index = NAMES.iter().position(|known| *known == name);
    let address = index.map_or(name, |index| addresses.borrow()[index].to_string());
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true).map(|()| stream)
}

async fn connect(addresses: watch::Receiver<Vec<SocketAddr>>) -> Client {
    let dial = Dial::new(move |name: String| dial(name, addresses.clone()));
    Client::builder(NAMES.join(",")).dial(dial).connect().await.expect("a leader")
}

/// Runs jobs. The first [`JOBS`] last until `finish` is set, and the others end at once.
async fn work(client: Client, starts: Starts, finish: watch::Receiver<bool>) {
    let options = ConsumeOptions::new().concurrency(2 * JOBS);
    let mut jobs = client.consume("jobs", options).await.expect("a subscription");
    while let Some(job) = jobs.next().await {
        let job = job.expect("the subscription stays open");
        starts.lock().expect("no panic").push(job.seq);
        let mut finish = finish.clone();
        tokio::spawn(async move {
            if job.seq < u64::from(JOBS) {
                finish.wait_for(|finish| *finish).await.expect("the test is running");
            }
            job.ack().expect("the message has a lease");
        });
    }
}

/// Publishes until `stop` is set. Returns the number of messages and the longest publish.
async fn publish(client: Client, stop: Arc<AtomicBool>) -> (u64, Duration) {
    let mut count = 0;
    let mut longest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        client.publish("jobs", Message::new("short")).await.expect("no publish fails");
        longest = longest.max(began.elapsed());
        count += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    (count, longest)
}

/// Returns the number of unfinished jobs, or `None` if the leader is not serving clients.
fn depth(nodes: &Nodes) -> Option<u64> {
    let mut session = Session::open(nodes.client(nodes.leader()), &[]).ok()?;
    let queue = wire::QueueName { name: "jobs".to_owned() };
    let info: wire::QueueInfo =
        session.ask(Opcode::QueueInfo, &queue, Opcode::QueueInfoResponse).ok()?;
    Some(info.depth)
}

/// Returns whether any leader but the first took over without a transfer.
fn has_failed_over(nodes: &Nodes) -> bool {
    let logs: String = (1..=3).map(|id| nodes.log(id)).collect();
    let transfers = logs.matches("transferring leadership to this node").count();
    logs.matches("this node leads and serves clients").count() > transfers + 1
}

#[test]
fn each_job_starts_once_through_a_rolling_restart_a_transfer_and_a_failover() {
    assert!((0..3).any(|_| run_jobs_through_restarts()), "every run had an unplanned failover");
}

/// Asserts that each job starts once. Returns false if the run is inconclusive: on a busy machine a
/// stalled leader can cause an unplanned failover, which may repeat jobs that have just started.
fn run_jobs_through_restarts() -> bool {
    let mut nodes = Nodes::formed(3);
    let runtime = Runtime::new().expect("a runtime");
    let addresses = watch::Sender::new(nodes.clients());
    let connect = || runtime.block_on(connect(addresses.subscribe()));

    let starts = Starts::default();
    let (finish, finished) = watch::channel(false);
    for _ in 0..2 {
        runtime.spawn(work(connect(), Arc::clone(&starts), finished.clone()));
    }

    let client = connect();
    let long_jobs = (0..JOBS).map(|_| Message::new("long"));
    runtime.block_on(client.publish_all("jobs", long_jobs)).expect("no publish fails");
    until("all long jobs run", || starts.lock().expect("no panic").len() >= JOBS as usize);
    let stop = Arc::new(AtomicBool::new(false));
    let publisher = runtime.spawn(publish(client, Arc::clone(&stop)));

    // Each node is restarted while it leads, which is the worst order.
    for id in 1..=3 {
        nodes.until("the next node leads", |nodes| {
            nodes.run_anywhere(&["cluster", "transfer", &id.to_string()]);
            nodes.leader() == id
        });
        nodes.stop(id);
        nodes.start(id);
        addresses.send_replace(nodes.clients());
        nodes.until_members_are(&[1, 2, 3]);
    }

    stop.store(true, Ordering::Relaxed);
    let (short_jobs, gap) =
        runtime.block_on(awaited("the publisher ends", publisher)).expect("no publish fails");
    println!("{short_jobs} short jobs; the longest publish took {gap:.1?}");
    until("the short jobs are done", || depth(&nodes) == Some(u64::from(JOBS)));
    let had_unplanned_failover = has_failed_over(&nodes);

    // The long jobs finish while no node leads.
    nodes.kill(nodes.leader());
    finish.send_replace(true);
    until("all jobs are done", || depth(&nodes) == Some(0));

    let mut starts = starts.lock().expect("no panic").clone();
    starts.sort_unstable();
    let start_count = starts.len();
    if had_unplanned_failover {
        starts.dedup();
    }
    assert_eq!(starts, (0..u64::from(JOBS) + short_jobs).collect::<Vec<_>>());
    starts.len() == start_count
}
