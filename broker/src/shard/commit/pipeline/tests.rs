//! Tests of the pipelined commit, with syncs that the test completes and with simulated power loss.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use qwerq_core::Space;
use qwerq_proto::wire;

use super::*;
use crate::files::DiskFiles;
use crate::files::rng::Rng;
use crate::files::sim::{Failure, SimFiles};
use crate::session::Operation;
use crate::shard::tests::{CLIENT, Stepped};

/// Longer than a test takes.
const LONG: Duration = Duration::from_secs(60 * 60 * 24);

/// Replaces the sync threads of a shard.
struct Syncs {
    jobs: Receiver<(u64, PendingSync)>,
    done: Sender<(u64, Result<PipelinedSyncDone, JournalError>)>,
    waiting: Vec<(u64, PendingSync)>,
}

impl Syncs {
    fn of(shard: &mut Shard) -> Syncs {
        let (threads, inbox) = SyncThreads::manual();
        let (done, outcomes) = channel();
        shard.leader.pipeline.syncers = Some(Syncers { threads, outcomes });
        shard.checkpoints.hurry(LONG);
        slow_down(shard);
        Syncs { jobs: inbox, done, waiting: Vec::new() }
    }

    /// Runs the pending sync at index `at`.
    fn run(&mut self, at: usize) {
        self.waiting.extend(self.jobs.try_iter());
        let (number, sync) = self.waiting.remove(at);
        self.done.send((number, sync.run())).expect("the shard is there");
    }
}

/// Makes a shard treat its disk as slow.
fn slow_down(shard: &mut Shard) {
    shard.leader.pipeline.mean_commit = LONG;
    shard.leader.pipeline.is_slow = true;
}

fn item(payload: &str) -> wire::PublishItem {
    wire::PublishItem {
        payload: Bytes::copy_from_slice(payload.as_bytes()),
        ..wire::PublishItem::default()
    }
}

fn consume() -> Command {
    let consume = wire::Consume {
        queue: "orders".to_owned(),
        subscription: 1,
        prefetch: 10_000,
        ..wire::Consume::default()
    };
    Command::Consume(CLIENT, Box::new(consume))
}

fn ack(leases: Vec<Bytes>) -> Command {
    Command::Settle(
        CLIENT,
        Opcode::Ack,
        wire::Settle { lease_ids: leases, confirm: true, ..wire::Settle::default() },
    )
}

/// Starts a shard with the queue `orders` and a disk that counts as fast.
async fn start(data: &Path) -> Stepped {
    let mut stepped = Stepped::start_durable(data);
    // The real disk may be slow, which must not affect the shard's estimate.
    stepped.shard.leader.pipeline = Pipeline::new(Commits::Inline);
    stepped.publish(0, "orders", item("first"));
    stepped.send(consume());
    while stepped.turn() {}
    stepped.shard.leader.pipeline = Pipeline::new(Commits::Automatic);
    stepped.frames().await;
    stepped
}

/// Returns the frames that the client has received, if any.
async fn received_frames(stepped: &Stepped) -> Vec<qwerq_proto::Frame> {
    if stepped.is_silent() { Vec::new() } else { stepped.frames().await }
}

fn requests(frames: &[qwerq_proto::Frame]) -> Vec<Option<u32>> {
    frames
        .iter()
        .filter(|frame| frame.opcode == Opcode::PublishAck as u8)
        .map(|frame| frame.request_id)
        .collect()
}

#[test]
fn fast_disk_splits_a_publish_window_into_two_batches() {
    let mut pipeline = Pipeline::new(Commits::Automatic);
    (0..100).for_each(|_| pipeline.record_commit_time(FAST / 2));
    assert!(pipeline.ends_batch(FAST / 4, HALF_WINDOW, Duration::ZERO));
    assert!(!pipeline.ends_batch(FAST / 4, HALF_WINDOW - 1, Duration::ZERO));
    assert!(
        !pipeline.ends_batch(FAST / 100, HALF_WINDOW, Duration::ZERO),
        "another commit would take much longer than the work"
    );
    assert!(
        !pipeline.ends_batch(FAST / 4, HALF_WINDOW, FAST),
        "a batch interval keeps the batch whole"
    );

    pipeline.was_cut_short = true;
    assert!(
        !pipeline.ends_batch(FAST, 100 * HALF_WINDOW, Duration::ZERO),
        "the second part has all the rest"
    );
}

#[tokio::test]
async fn publishes_are_answered_and_delivered_in_order_once_everything_before_them_is_on_the_disk()
{
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let mut syncs = Syncs::of(&mut stepped.shard);
    for number in 1..4 {
        stepped.publish(number, "orders", item("x"));
        stepped.turn();
    }

    assert!(stepped.is_silent(), "nothing is on the disk");
    syncs.run(1);
    stepped.turn();
    assert!(stepped.is_silent(), "the first is not on the disk, so a start could find neither");
    syncs.run(0);
    stepped.turn();
    let frames = received_frames(&stepped).await;
    assert_eq!(requests(&frames), [Some(1), Some(2)]);

    let delivered = frames.iter().filter(|frame| frame.opcode == Opcode::Message as u8);
    let messages = delivered.flat_map(|frame| {
        wire::Deliver::decode(frame.payload.clone()).expect("a MESSAGE").messages
    });
    assert_eq!(messages.map(|message| message.seq).collect::<Vec<_>>(), [1, 2]);

    syncs.run(0);
    stepped.turn();
    assert_eq!(requests(&received_frames(&stepped).await), [Some(3)]);
}

#[tokio::test]
async fn a_read_waits_for_the_publishes_of_its_own_connection_only() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let other = crate::session::Requester::in_tests(SessionId(2), Some(7));
    let outbox: Arc<crate::session::Outbox> = Arc::default();
    stepped.send(Command::Opened {
        session: other.session,
        caller: crate::session::Caller::in_tests(),
        outbox: Arc::clone(&outbox),
        client: "another".into(),
        client_version: "".into(),
        application: "".into(),
        schema_events: false,
        any_node: false,
    });
    let mut syncs = Syncs::of(&mut stepped.shard);
    stepped.publish(1, "orders", item("x"));
    stepped.send(Command::operation(
        CLIENT,
        Operation::QueueInfo(wire::QueueName { name: "orders".to_owned() }),
    ));
    stepped.send(Command::operation(
        other,
        Operation::QueueInfo(wire::QueueName { name: "orders".to_owned() }),
    ));
    stepped.turn();
    assert!(stepped.is_silent() && outbox.waiting_bytes() > 0);

    stepped.send(Command::operation(
        CLIENT,
        Operation::QueueInfo(wire::QueueName { name: "orders".to_owned() }),
    ));
    stepped.turn();
    assert!(stepped.is_silent(), "its publish was asked for before that");

    syncs.run(0);
    stepped.turn();
    let opcodes: Vec<_> =
        received_frames(&stepped).await.into_iter().map(|frame| frame.opcode).collect();
    let info = Opcode::QueueInfoResponse as u8;
    assert_eq!(opcodes, [Opcode::PublishAck as u8, info, info, Opcode::Message as u8]);
}

#[tokio::test]
async fn a_subscription_ends_when_its_unconfirmed_acks_are_on_the_disk() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    stepped.publish(1, "orders", item("x"));
    stepped.turn();
    let delivered = stepped
        .frames()
        .await
        .into_iter()
        .find(|frame| frame.opcode == Opcode::Message as u8)
        .expect("a MESSAGE");
    let messages = wire::Deliver::decode(delivered.payload).expect("a MESSAGE").messages;
    let lease_ids = messages.into_iter().map(|message| message.lease_id).collect();
    let mut syncs = Syncs::of(&mut stepped.shard);
    stepped.send(Command::Settle(
        CLIENT,
        Opcode::Ack,
        wire::Settle { lease_ids, ..wire::Settle::default() },
    ));
    stepped.turn();
    stepped.send(Command::Unsubscribe(
        CLIENT,
        wire::Unsubscribe { subscription: 1, keep_leases: true },
    ));
    stepped.turn();
    assert!(stepped.is_silent(), "the ack is not on the disk");

    syncs.run(0);
    stepped.turn();
    assert_eq!(
        received_frames(&stepped).await.iter().map(|frame| frame.opcode).collect::<Vec<_>>(),
        [Opcode::SubscriptionEnded as u8]
    );
}

#[tokio::test]
async fn duplicate_of_an_uncommitted_message_gets_the_original_position() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let mut syncs = Syncs::of(&mut stepped.shard);
    let once = wire::PublishItem { idempotency_key: "once".to_owned(), ..item("x") };
    for number in 1..4 {
        stepped.publish(number, "orders", once.clone());
        stepped.turn();
    }

    assert!(stepped.is_silent());
    syncs.run(0);
    stepped.turn();
    let answers = received_frames(&stepped)
        .await
        .into_iter()
        .filter(|frame| frame.opcode == Opcode::PublishAck as u8);
    let results = answers.map(|frame| {
        wire::PublishAck::decode(frame.payload).expect("a PUBLISH_ACK").results.remove(0)
    });
    let results: Vec<_> = results.map(|result| (result.seq, result.duplicate)).collect();
    assert_eq!(results, [(Some(1), false), (Some(1), true), (Some(1), true)]);
}

/// Returns the deliveries in `frames`.
fn deliveries(frames: &[qwerq_proto::Frame]) -> Vec<wire::Delivered> {
    let frames = frames.iter().filter(|frame| frame.opcode == Opcode::Message as u8);
    frames
        .flat_map(|frame| wire::Deliver::decode(frame.payload.clone()).expect("a MESSAGE").messages)
        .collect()
}

#[tokio::test]
async fn fast_disk_syncs_small_batches_inline_and_large_ones_in_the_background() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let mut syncs = Syncs::of(&mut stepped.shard);
    let turn = |stepped: &mut Stepped, number, payload: &str| {
        stepped.shard.leader.pipeline.mean_commit = Duration::ZERO;
        stepped.shard.leader.pipeline.is_slow = false;
        stepped.publish(number, "orders", item(payload));
        stepped.turn();
    };
    turn(&mut stepped, 1, "small");
    assert_eq!(requests(&received_frames(&stepped).await), [Some(1)]);

    turn(&mut stepped, 2, &"large".repeat(100_000));
    turn(&mut stepped, 3, "small");
    assert!(stepped.is_silent() && stepped.shard.leader.pipeline.in_flight.len() == 2);
    syncs.run(0);
    syncs.run(0);
    stepped.turn();
    assert_eq!(requests(&received_frames(&stepped).await), [Some(2), Some(3)]);
}

#[test]
fn lockstep_client_raises_the_threshold_for_a_sync_thread() {
    let mut pipeline = Pipeline::new(Commits::Automatic);
    for _ in 0..LOCKSTEP_TURNS {
        assert!(pipeline.justifies_overlap(WORK_MIN));
        pipeline.note_request(true);
    }
    assert!(
        !pipeline.justifies_overlap(WORK_MIN) && pipeline.justifies_overlap(WORK_MIN_IN_LOCKSTEP)
    );
    pipeline.note_request(false);
    assert!(pipeline.justifies_overlap(WORK_MIN), "a request has arrived during a commit");
}

#[tokio::test]
async fn an_ack_returns_credit_at_once_and_frees_its_ordering_key_when_it_is_on_the_disk() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let credit = |prefetch| {
        Command::Credit(
            CLIENT.session,
            wire::Credit { subscription: 1, prefetch, prefetch_bytes: 0 },
        )
    };

    // The consumer holds the first message already.
    stepped.send(credit(2));
    for (number, key) in (1..).zip(["k", "k", "l", "m"]) {
        stepped.publish(
            number,
            "orders",
            wire::PublishItem { ordering_key: key.to_owned(), ..item("x") },
        );
    }

    stepped.turn();
    stepped.shard.await_all().expect("no fault");
    stepped.turn();
    let [first] = &deliveries(&received_frames(&stepped).await)[..] else {
        panic!("it has credit for one")
    };
    let mut syncs = Syncs::of(&mut stepped.shard);

    // The second ack is stale, and returns nothing.
    stepped.send(ack(vec![first.lease_id.clone(), first.lease_id.clone()]));
    stepped.turn();
    let frames = received_frames(&stepped).await;
    assert!(
        frames.len() == 1 && deliveries(&frames).iter().map(|message| message.seq).eq([3]),
        "{frames:?}"
    );

    syncs.run(0);
    stepped.turn();
    assert_eq!(
        received_frames(&stepped).await.iter().map(|frame| frame.opcode).collect::<Vec<_>>(),
        [Opcode::Settled as u8]
    );

    stepped.send(credit(3));
    stepped.turn();
    assert!(deliveries(&received_frames(&stepped).await).iter().map(|message| message.seq).eq([2]));
}

#[tokio::test]
async fn acks_with_records_overlap_while_old_records_are_evicted() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    let options = wire::QueueOptions {
        keep_finished_ms: Some(1 << 40),
        keep_finished_bytes: Some(1),
        ..wire::QueueOptions::default()
    };
    let update = wire::QueueUpdate {
        name: "orders".to_owned(),
        options: Some(options),
        ..wire::QueueUpdate::default()
    };
    stepped.send(Command::operation(CLIENT, Operation::QueueUpdate(update)));
    (1..=4).for_each(|number| stepped.publish(number, "orders", item("x")));
    while stepped.turn() {}
    stepped.shard.await_all().expect("no fault");
    stepped.turn();
    let delivered = deliveries(&received_frames(&stepped).await);
    let mut syncs = Syncs::of(&mut stepped.shard);
    let acknowledge = |stepped: &mut Stepped, at: usize| {
        stepped.send(ack(vec![delivered[at].lease_id.clone()]));
        stepped.turn();
    };
    let records = |shard: &Shard| {
        shard
            .state
            .queue_named("orders")
            .and_then(|queue| shard.view().records_info(queue))
            .map(|info| info.count)
    };
    (0..3).for_each(|at| acknowledge(&mut stepped, at));
    assert!(stepped.is_silent());
    assert_eq!(
        (stepped.shard.leader.pipeline.in_flight.len(), records(&stepped.shard)),
        (3, Some(0))
    );

    (0..2).for_each(|_| syncs.run(0));
    // Two records exceed the limit, so this batch also removes one.
    acknowledge(&mut stepped, 3);
    assert_eq!(
        (stepped.shard.leader.pipeline.in_flight.len(), records(&stepped.shard)),
        (2, Some(2))
    );

    (0..2).for_each(|_| syncs.run(0));
    stepped.turn();
    assert_eq!(records(&stepped.shard), Some(3));
}

#[tokio::test]
async fn nacks_and_due_messages_overlap_other_batches_and_apply_once() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(data.path()).await;
    stepped.publish(1, "orders", item("nacked"));
    stepped.publish(2, "orders", wire::PublishItem { delay_ms: Some(20_000), ..item("due") });
    stepped.turn();
    stepped.shard.await_all().expect("no fault");
    stepped.turn();
    let lease_ids = deliveries(&received_frames(&stepped).await)
        .into_iter()
        .map(|message| message.lease_id)
        .collect();
    let mut syncs = Syncs::of(&mut stepped.shard);
    let nack =
        wire::Settle { lease_ids, delay_ms: Some(0), confirm: true, ..wire::Settle::default() };
    stepped.send(Command::Settle(CLIENT, Opcode::Nack, nack));
    stepped.turn();
    stepped.shard.clock.skip(20_000);
    for _ in 0..3 {
        stepped.turn();
    }

    assert!(stepped.is_silent() && stepped.shard.leader.pipeline.in_flight.len() == 2);
    assert_ne!(
        stepped.shard.next_timeout(),
        crate::shard::Timeout::Idle(Some(Duration::ZERO)),
        "the shard rests meanwhile"
    );

    syncs.run(0);
    syncs.run(0);
    stepped.turn();
    let mut got: Vec<_> = deliveries(&received_frames(&stepped).await)
        .into_iter()
        .map(|message| (message.payload, message.attempt))
        .collect();
    got.sort();
    assert_eq!(got, [("due".into(), 1), ("nacked".into(), 2)]);
}

#[tokio::test]
async fn failed_sync_stops_the_shard_without_any_reply() {
    let data = tempfile::tempdir().expect("a folder");
    let disk = SimFiles::new(1);
    DiskFiles::simulate(&data.path().join("journal"), disk.clone());
    let mut stepped = start(data.path()).await;
    let mut syncs = Syncs::of(&mut stepped.shard);
    for number in 1..3 {
        stepped.publish(number, "orders", item("x"));
        stepped.turn();
    }
    disk.arm(0, Failure::Sync);
    syncs.run(1);
    assert!(matches!(stepped.shard.turn(true), Err(Fault::Journal(_))));
    assert!(stepped.is_silent());
}

/// A client's knowledge of its messages, which are identified by payload.
#[derive(Default)]
struct Known {
    published: BTreeSet<String>,
    delivered: BTreeSet<String>,
    /// The messages whose acks it has sent.
    acked: BTreeSet<String>,
    /// The messages whose acks were confirmed.
    settled: BTreeSet<String>,
}

#[tokio::test]
async fn confirmed_publishes_and_acks_survive_a_crash_at_any_moment() {
    let mut in_flight = 0;
    for seed in 0..10 {
        let data = tempfile::tempdir().expect("a folder");
        let mut rng = Rng::new(seed);
        let disk = SimFiles::new(seed);
        DiskFiles::simulate(&data.path().join("journal"), disk.clone());
        let mut known = Known::default();
        for life in 0..3 {
            let mut stepped = start(data.path()).await;
            check(&mut stepped.shard, &known, seed);
            let how = if rng.percent(20) { Failure::Sync } else { Failure::Crash };
            disk.arm(rng.next() % 60, how);
            work(&mut stepped, &mut rng, &mut known, life).await;
            in_flight += stepped.shard.leader.pipeline.in_flight.len();
            drop(stepped);
            disk.power_loss();
        }
    }
    assert!(in_flight > 0, "no crash came while batches were under way");
}

/// Publishes and consumes until the disk fails.
async fn work(stepped: &mut Stepped, rng: &mut Rng, known: &mut Known, life: u32) {
    let mut asked: Vec<Vec<String>> = Vec::new();
    let mut acking = std::collections::VecDeque::new();
    let mut leases = Vec::new();
    loop {
        // The simulated syncs are fast, so force the batches to overlap.
        stepped.shard.leader.pipeline.is_slow = true;
        for _ in 0..rng.below(4) {
            let payload = format!("{life}/{}", asked.len());
            // The first request of `start` is number 0.
            asked.push(vec![payload.clone()]);
            let delay_ms = rng.percent(20).then_some(1);
            stepped.publish(
                u32::try_from(asked.len()).expect("few"),
                "orders",
                wire::PublishItem { delay_ms, ..item(&payload) },
            );
        }

        if rng.percent(10)
            && let Some((lease, _)) = leases.pop()
        {
            let nack = wire::Settle {
                lease_ids: vec![lease],
                delay_ms: Some(0),
                ..wire::Settle::default()
            };
            stepped.send(Command::Settle(CLIENT, Opcode::Nack, nack));
        }

        if rng.percent(30) && !leases.is_empty() {
            let (ids, payloads): (Vec<Bytes>, Vec<String>) =
                std::mem::take(&mut leases).into_iter().unzip();
            known.acked.extend(payloads.iter().cloned());
            acking.push_back(payloads);
            stepped.send(ack(ids));
        }

        let ended = stepped.shard.turn(true).is_err();
        for frame in received_frames(stepped).await {
            if frame.opcode == Opcode::PublishAck as u8 {
                let number = frame.request_id.expect("a request's answer") as usize;
                known.published.extend(asked[number - 1].iter().cloned());
            } else if frame.opcode == Opcode::Settled as u8 {
                known.settled.extend(acking.pop_front().expect("there was an ack"));
            } else if frame.opcode == Opcode::Message as u8 {
                for message in wire::Deliver::decode(frame.payload).expect("a MESSAGE").messages {
                    let payload = String::from_utf8(message.payload.to_vec()).expect("text");
                    known.delivered.insert(payload.clone());
                    leases.push((message.lease_id, payload));
                }
            }
        }

        if ended {
            return;
        }
    }
}

/// Checks the state after a restart against the replies that the client received before it.
fn check(shard: &mut Shard, known: &Known, seed: u64) {
    let queue = shard.state.queue_named("orders").expect("it was made");
    let id = queue.id;
    let seqs =
        std::iter::successors(queue.messages().next_at(0), |seq| queue.messages().next_at(seq + 1));
    let delayed = queue.delayed().behind(None).map(|(key, _)| (Space::Delayed, key.number));
    let mut stored = BTreeSet::new();
    for (space, number) in seqs.map(|seq| (Space::Live, seq)).chain(delayed).collect::<Vec<_>>() {
        let payload = |stored: &[u8]| {
            String::from_utf8(wire::Delivered::decode(stored).expect("a message").payload.to_vec())
                .expect("text")
        };
        let payload = shard
            .payloads
            .with_in((id, space), number, payload)
            .expect("no fault")
            .expect("no damage");
        assert!(
            payload == "first" || stored.insert(payload),
            "seed {seed}: a message is there twice"
        );
    }

    for payload in
        known.published.union(&known.delivered).filter(|payload| !known.acked.contains(*payload))
    {
        assert!(
            stored.contains(payload),
            "seed {seed}: {payload} was acknowledged or delivered, and is lost"
        );
    }

    for payload in &known.settled {
        assert!(
            !stored.contains(payload),
            "seed {seed}: {payload} comes again after its ack was confirmed"
        );
    }
}
