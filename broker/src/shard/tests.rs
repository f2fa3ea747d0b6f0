//! Tests of the shard through commands and outboxes, without sockets. Most use requests at their
//! size limits.

use std::path::Path;
use std::sync::mpsc::{Sender, channel};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use prost::Message;
use qwerq_contracts::registry::Registry;
use qwerq_core::SessionId;
use qwerq_core::options::SchemaMode;
use qwerq_proto::{ErrorCode, FrameDecoder, MAX_FRAME_BYTES, Opcode, wire};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::*;
use crate::calls::Calls;
use crate::clock::wall_clock;
use crate::config::{Config, Durability};
use crate::limits::{MESSAGE_BYTES_MAX, PUBLISH_ITEMS_MAX};
use crate::metrics::{GroupsOf, Metrics, Stats};
use crate::policies::Policies;
use crate::session::{Caller, Operation, Outbox, Requester};
use crate::token::Tokens;

pub(super) const CLIENT: Requester = Requester::in_tests(SessionId(1), None);

/// A shard on its own thread, and one client.
struct ThreadedShard {
    commands: Sender<Command>,
    outbox: Arc<Outbox>,
    received: BytesMut,
    ended: oneshot::Receiver<Result<(), Fault>>,
    _data: TempDir,
}

/// Returns a shard that is not running yet, and its command channel.
fn shard_in(data: &Path) -> (Shard, Sender<Command>) {
    shard_with(Config { durability: Durability::None, ..Config::in_tests(data) })
}

fn shard_with(config: Config) -> (Shard, Sender<Command>) {
    let metrics = Arc::new(Metrics::new());
    let registry = Arc::new(Registry::new());
    let policies = Arc::new(Policies::new(SchemaMode::Permissive, 1 << 20));
    let (commands, inbox) = channel();
    let deps = ShardDeps {
        broker_id: Arc::default(),
        config: Arc::new(config),
        calls: Arc::new(Calls::new(
            Arc::clone(&registry),
            Arc::clone(&policies),
            Arc::clone(&metrics),
        )),
        metrics,
        registry,
        policies,
        tokens: Tokens::in_tests(None),
        tracer: None,
        to_shard: commands.clone(),
        reserve: Arc::default(),
        node: None,
        cluster: None,
    };
    (Shard::start(deps, inbox).expect("a data directory"), commands)
}

/// A shard whose turns the test runs itself, and one client.
pub(super) struct Stepped {
    pub(super) shard: Shard,
    commands: Sender<Command>,
    outbox: Arc<Outbox>,
}

impl Stepped {
    pub(super) fn start(data: &Path) -> Stepped {
        Stepped::over(shard_in(data))
    }

    /// Starts a shard that syncs its commits.
    pub(super) fn start_durable(data: &Path) -> Stepped {
        Stepped::over(shard_with(Config::in_tests(data)))
    }

    fn over((shard, commands): (Shard, Sender<Command>)) -> Stepped {
        let stepped = Stepped { shard, commands, outbox: Arc::default() };
        let session = CLIENT.session;
        let outbox = Arc::clone(&stepped.outbox);
        stepped.send(Command::Opened {
            session,
            outbox,
            caller: Caller::in_tests(),
            client: "a test".into(),
            client_version: "".into(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        });
        stepped
    }

    pub(super) fn send(&self, command: Command) {
        self.commands.send(command).expect("the shard is there");
    }

    /// Publishes one payload as request `number`.
    pub(super) fn publish(&self, number: u32, queue: &str, item: wire::PublishItem) {
        let publish = wire::Publish {
            queue: queue.to_owned(),
            items: vec![item],
            ..wire::Publish::default()
        };
        self.send(Command::Publish(PublishCommand::new(
            Requester::in_tests(CLIENT.session, Some(number)),
            publish,
            None,
            Instant::now(),
        )));
    }

    /// Runs one turn without waiting. Returns whether more work is pending.
    pub(super) fn turn(&mut self) -> bool {
        self.shard.turn(false).expect("no fault");
        self.shard.next_timeout() == Timeout::Busy
    }

    /// Returns the frames received since the last call. There must be at least one.
    pub(super) async fn frames(&self) -> Vec<qwerq_proto::Frame> {
        let taken = self.outbox.take(Vec::new()).await.expect("an open connection");
        self.outbox.wrote(taken.len());
        let mut bytes = BytesMut::from(&taken[..]);
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        std::iter::from_fn(|| decoder.decode(&mut bytes).expect("a frame that clients take"))
            .collect()
    }

    /// Whether nothing was sent to the client.
    pub(super) fn is_silent(&self) -> bool {
        self.outbox.waiting_bytes() == 0
    }
}

impl ThreadedShard {
    fn start() -> ThreadedShard {
        let data = tempfile::tempdir().expect("a folder");
        let (shard, commands) = shard_in(data.path());
        let (end, ended) = oneshot::channel();
        std::thread::spawn(move || drop(end.send(shard.run().map(drop))));
        let scene = ThreadedShard {
            commands,
            outbox: Arc::default(),
            received: BytesMut::new(),
            ended,
            _data: data,
        };
        scene.send(Command::Opened {
            session: CLIENT.session,
            outbox: Arc::clone(&scene.outbox),
            caller: Caller::in_tests(),
            client: "a test".into(),
            client_version: "".into(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        });
        scene
    }

    fn send(&self, command: Command) {
        self.commands.send(command).expect("the shard runs");
    }

    /// Decodes the next frame. Deliveries can arrive at any time, and are skipped unless `opcode`
    /// asks for one.
    async fn answer<Answer: Message + Default>(&mut self, opcode: Opcode) -> Answer {
        loop {
            let frame = FrameDecoder::new(MAX_FRAME_BYTES)
                .decode(&mut self.received)
                .expect("a frame that clients take");
            if let Some(frame) = frame {
                if frame.opcode == Opcode::Message as u8 && opcode != Opcode::Message {
                    continue;
                }
                assert_eq!(
                    frame.opcode,
                    opcode as u8,
                    "{:?}",
                    wire::Error::decode(frame.payload.clone())
                );
                return Answer::decode(frame.payload).expect("the answer that was asked for");
            }
            tokio::select! {
                frames = self.outbox.take(Vec::new()) => {
                    let frames = frames.expect("an open connection");
                    self.received.extend_from_slice(&frames);
                    // As a connection's writer does.
                    if self.outbox.wrote(frames.len()) {
                        self.send(Command::Heartbeat(CLIENT.session));
                    }
                }
                ended = &mut self.ended => panic!("the shard has ended: {ended:?}"),
            }
        }
    }

    async fn stats(&self) -> Stats {
        let (query, stats) = Query::of(|shard| Ok(shard.stats(GroupsOf::None, "")));
        self.send(query);
        stats.await.expect("the shard runs")
    }

    async fn create(&mut self, queue: &str, options: wire::QueueOptions) {
        self.send(Command::operation(
            CLIENT,
            Operation::QueueCreate(wire::QueueCreate {
                name: queue.to_owned(),
                options: Some(options),
                sets_up: false,
            }),
        ));
        let _: wire::QueueInfo = self.answer(Opcode::QueueInfoResponse).await;
    }

    async fn publish(
        &mut self,
        publish: wire::Publish,
        violations: Vec<(usize, wire::Error)>,
    ) -> Vec<wire::PublishResult> {
        assert!(
            publish.encoded_len() <= MAX_FRAME_BYTES as usize,
            "a client cannot send {} bytes",
            publish.encoded_len()
        );
        let unchecked = *PublishCommand::new(CLIENT, publish, None, Instant::now());
        let command = PublishCommand {
            schema_version: u32::from(!violations.is_empty()),
            violations,
            ..unchecked
        };
        self.send(Command::Publish(Box::new(command)));
        self.answer::<wire::PublishAck>(Opcode::PublishAck).await.results
    }

    async fn publish_payloads(&mut self, queue: &str, sizes: &[usize]) {
        for size in sizes {
            let item = wire::PublishItem {
                payload: vec![7; *size].into(),
                ..wire::PublishItem::default()
            };
            let results = self.publish(
                wire::Publish {
                    queue: queue.to_owned(),
                    items: vec![item],
                    ..wire::Publish::default()
                },
                Vec::new(),
            );
            assert_eq!(results.await[0].error, None);
        }
    }
}

/// Returns the options of a queue that accepts the largest possible messages.
fn largest_message_options() -> wire::QueueOptions {
    wire::QueueOptions {
        max_message_bytes: Some(u64::from(MESSAGE_BYTES_MAX)),
        ..wire::QueueOptions::default()
    }
}

/// Returns a PUBLISH with the maximum number of items, each with the fields that take more space in
/// the journal than in the frame.
fn many(atomic: bool) -> wire::Publish {
    let item = |number: usize| wire::PublishItem {
        payload: vec![7; 239].into(),
        ordering_key: "k".to_owned(),
        idempotency_key: format!("{number}"),
        ..wire::PublishItem::default()
    };
    wire::Publish {
        queue: "orders".to_owned(),
        items: (0..PUBLISH_ITEMS_MAX).map(item).collect(),
        atomic,
        ..wire::Publish::default()
    }
}

#[tokio::test]
async fn maximum_size_publish_is_stored_unless_it_is_atomic() {
    let mut scene = ThreadedShard::start();
    let late = wire::QueueOptions {
        delay_ms: Some(60_000),
        message_ttl_ms: Some(1 << 60),
        ..wire::QueueOptions::default()
    };
    scene.create("orders", late).await;

    // An atomic publish must fit into one batch, and this one does not.
    let results = scene.publish(many(true), Vec::new()).await;
    let refused = |result: &wire::PublishResult| {
        result.error.as_ref().is_some_and(|error| error.message.contains("not as atomic"))
    };
    assert!(results.iter().take(1_000).all(refused), "{:?}", results[0]);

    let results = scene.publish(many(false), Vec::new()).await;
    assert_eq!(
        results.iter().filter(|result| result.error.is_none() && !result.duplicate).count(),
        PUBLISH_ITEMS_MAX
    );
    let results = scene.publish(many(false), Vec::new()).await;
    assert_eq!(results.iter().filter(|result| result.duplicate).count(), PUBLISH_ITEMS_MAX);
}

#[tokio::test]
async fn messages_of_a_publish_that_takes_several_batches_have_their_own_positions() {
    let mut scene = ThreadedShard::start();
    scene
        .create(
            "orders",
            wire::QueueOptions { message_ttl_ms: Some(1 << 60), ..wire::QueueOptions::default() },
        )
        .await;
    let results = scene.publish(many(false), Vec::new()).await;
    assert!(
        results.iter().zip(0..).all(|(result, seq)| result.seq == Some(seq)),
        "{:?}",
        results[0]
    );
}

#[tokio::test]
async fn maximum_size_publish_of_invalid_messages_is_dead_lettered() {
    let mut scene = ThreadedShard::start();
    scene
        .create(
            "orders",
            wire::QueueOptions {
                on_invalid: Some("dlq".to_owned()),
                ..wire::QueueOptions::default()
            },
        )
        .await;
    let text = "field `lines[0].total_cents` (int64) has wire type 2 (length-delimited) instead \
        of 0 (varint), at byte 5 of a shop.v1.Order";
    let error = ErrorCode::SchemaViolation
        .with(text)
        .detail("path", "lines[0].total_cents")
        .detail("type", "shop.v1.Order");
    let violations = (0..PUBLISH_ITEMS_MAX).map(|at| (at, error.clone())).collect();
    let results = scene.publish(many(false), violations).await;
    assert_eq!(results.iter().filter(|result| result.dead_lettered).count(), PUBLISH_ITEMS_MAX);
}

#[tokio::test]
async fn large_messages_are_delivered_peeked_and_redriven_within_the_frame_limit() {
    let mut scene = ThreadedShard::start();
    scene.create("orders", largest_message_options()).await;
    let sizes = [200 << 10, MESSAGE_BYTES_MAX as usize, 7 << 20, MESSAGE_BYTES_MAX as usize];
    scene.publish_payloads("orders", &sizes).await;

    scene.send(Command::operation(
        CLIENT,
        Operation::Peek(wire::Peek {
            queue: "orders".to_owned(),
            max: 10,
            ..wire::Peek::default()
        }),
    ));
    let peeked: wire::Fetched = scene.answer(Opcode::Fetched).await;
    assert!(!peeked.messages.is_empty());

    let consume = wire::Consume {
        queue: "orders".to_owned(),
        subscription: 1,
        prefetch: 10,
        prefetch_bytes: 1 << 30,
        ..wire::Consume::default()
    };
    scene.send(Command::Consume(CLIENT, Box::new(consume)));
    let _: wire::ConsumeAck = scene.answer(Opcode::ConsumeAck).await;
    let mut leases: Vec<Bytes> = Vec::new();
    while leases.len() < sizes.len() {
        let delivered: wire::Deliver = scene.answer(Opcode::Message).await;
        leases.extend(delivered.messages.into_iter().map(|message| message.lease_id));
    }

    scene.send(Command::Settle(
        CLIENT,
        Opcode::Reject,
        wire::Settle { lease_ids: leases, confirm: true, ..wire::Settle::default() },
    ));
    let settled: wire::Settled = scene.answer(Opcode::Settled).await;
    assert_eq!(settled.settled as usize, sizes.len());

    let mut dead_letters =
        wire::DeadLetters { queue: "orders".to_owned(), ..wire::DeadLetters::default() };
    let mut listed = 0;
    loop {
        scene.send(Command::operation(CLIENT, Operation::DeadLetters(dead_letters.clone())));
        let page: wire::Fetched = scene.answer(Opcode::Fetched).await;
        listed += page.messages.len();
        let Some(next) = page.next_seq else { break };
        dead_letters.from_seq = next;
    }
    assert_eq!(listed, sizes.len());

    let mut redriven = 0;
    dead_letters.from_seq = 0;
    loop {
        scene.send(Command::operation(
            CLIENT,
            Operation::Redrive(wire::Redrive {
                letters: Some(dead_letters.clone()),
                ..wire::Redrive::default()
            }),
        ));
        let page: wire::Redriven = scene.answer(Opcode::Redriven).await;
        redriven += page.redriven;
        let Some(next) = page.next_seq else { break };
        dead_letters.from_seq = next;
    }
    assert_eq!(redriven, sizes.len() as u64);
}

#[tokio::test]
async fn the_next_large_answer_waits_until_the_last_one_is_read() {
    const MESSAGE: usize = 6 << 20;
    let mut scene = ThreadedShard::start();
    scene.create("orders", largest_message_options()).await;
    scene.publish_payloads("orders", &[MESSAGE]).await;
    let mut made = Vec::new();
    for _ in 0..4 {
        let (taken, is_made) = oneshot::channel();
        let peek =
            Operation::Peek(wire::Peek { queue: "orders".to_owned(), ..wire::Peek::default() });
        scene.send(Command::LargeReply(CLIENT, Box::new(peek), taken));
        made.push(is_made);
    }

    // Another client still gets a reply in each turn.
    let other = Requester::in_tests(SessionId(2), None);
    let outbox: Arc<Outbox> = Arc::default();
    let client = "another".to_owned();
    scene.send(Command::Opened {
        session: other.session,
        outbox: Arc::clone(&outbox),
        caller: Caller::in_tests(),
        client: client.into(),
        client_version: "".into(),
        application: "".into(),
        schema_events: false,
        any_node: false,
    });
    for _ in 0..10 {
        scene.send(Command::operation(
            other,
            Operation::QueueInfo(wire::QueueName { name: "orders".to_owned() }),
        ));
        outbox.take(Vec::new()).await.expect("an open connection");
    }

    let unread = scene.outbox.waiting_bytes();
    assert!(unread < 3 * MESSAGE as u64, "{unread} bytes wait for a client that does not read");
    for is_made in made {
        let peeked: wire::Fetched = scene.answer(Opcode::Fetched).await;
        assert_eq!(peeked.messages[0].payload.len(), MESSAGE);
        assert!(is_made.await.is_err(), "the connection is read from again");
    }
}

#[tokio::test]
async fn unread_deliveries_stay_bounded_when_leases_keep_expiring() {
    const MESSAGE: usize = 1 << 20;
    let mut scene = ThreadedShard::start();
    let retries = wire::QueueOptions {
        visibility_timeout_ms: Some(1),
        on_failure: Some("retry-forever".to_owned()),
        retry_backoff_first_ms: Some(0),
        retry_backoff_max_ms: Some(0),
        ..largest_message_options()
    };
    scene.create("orders", retries).await;
    scene.publish_payloads("orders", &[MESSAGE; 2]).await;
    let consume = wire::Consume {
        queue: "orders".to_owned(),
        subscription: 1,
        prefetch: 2,
        ..wire::Consume::default()
    };
    scene.send(Command::Consume(CLIENT, Box::new(consume)));
    let _: wire::ConsumeAck = scene.answer(Opcode::ConsumeAck).await;

    // The consumer sends heartbeats until its leases have expired, and for ten more rounds.
    let mut after = 0;
    while after < 10 {
        scene.send(Command::Heartbeat(CLIENT.session));
        let held = scene.stats().await.in_flight;
        after += usize::from(held == 0 || after > 0);
    }

    let unread = scene.outbox.waiting_bytes();
    assert!(unread < 3 * MESSAGE as u64, "{unread} bytes wait for a client that does not read");
    // Once it reads, the messages are redelivered.
    let mut attempts = 0;
    while attempts < 2 {
        let delivered: wire::Deliver = scene.answer(Opcode::Message).await;
        attempts =
            delivered.messages.iter().map(|message| message.attempt).max().unwrap_or_default();
    }
}

#[tokio::test]
async fn bytes_delivered_per_turn_are_bounded_with_many_consumers() {
    const MESSAGE: usize = 1 << 20;
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = Stepped::start(data.path());
    for number in 0..4 {
        stepped.publish(
            number,
            "orders",
            wire::PublishItem { payload: vec![7; MESSAGE].into(), ..wire::PublishItem::default() },
        );
    }

    while stepped.turn() {}
    stepped.frames().await;
    for subscription in 0..10 {
        let group = format!("group-{subscription}");
        let consume = wire::Consume {
            subscription,
            queue: "orders".to_owned(),
            group,
            ..wire::Consume::default()
        };
        stepped.send(Command::Consume(CLIENT, Box::new(consume)));
    }

    let mut messages = 0;
    while messages < 40 {
        let goes_on = stepped.turn();
        let delivered: Vec<_> = stepped
            .frames()
            .await
            .into_iter()
            .filter(|frame| frame.opcode == Opcode::Message as u8)
            .collect();
        assert!(delivered.len() <= 5, "{} messages of 1 MiB in one turn", delivered.len());
        messages += delivered.len();
        assert!(goes_on || messages == 40, "the next turn comes at once");
    }
}

#[tokio::test]
async fn a_wall_clock_that_is_set_back_ends_no_lease_and_changes_no_delay() {
    const HOUR: u64 = 3_600_000;
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = Stepped::start(data.path());
    // Simulate a wall clock that was an hour ahead until now.
    stepped.shard.clock.set_offset(HOUR.cast_signed());
    let message = |delay_ms| wire::PublishItem { delay_ms, ..wire::PublishItem::default() };
    stepped.publish(1, "orders", message(None));
    stepped.publish(2, "orders", message(Some(HOUR)));
    let consume = wire::Consume { queue: "orders".to_owned(), ..wire::Consume::default() };
    stepped.send(Command::Consume(CLIENT, Box::new(consume)));
    let steps = stepped.shard.state.wall_clock().len();
    while stepped.turn() {}
    assert_eq!(stepped.shard.state.wall_clock().len(), steps + 1, "it was set once");

    stepped.publish(3, "orders", message(None));
    while stepped.turn() {}
    let frames =
        stepped.frames().await.into_iter().filter(|frame| frame.opcode == Opcode::Message as u8);
    let delivered: Vec<_> = frames
        .flat_map(|frame| wire::Deliver::decode(frame.payload).expect("a MESSAGE").messages)
        .collect();
    assert!(
        delivered.iter().map(|message| (message.seq, message.attempt)).eq([(0, 1), (1, 1)]),
        "{delivered:?}"
    );

    let wall = wall_clock();
    assert!(
        delivered.iter().all(|message| wall.abs_diff(message.published_at_ms) < HOUR / 2),
        "{delivered:?}"
    );

    let now = stepped.shard.clock.now();
    let due = stepped.shard.state.next_due().expect("one is delayed");
    assert!(due > now + HOUR / 2 && due <= now + HOUR, "due in {} ms", due - now);
    drop(stepped);
    // The clock continues from there after a restart.
    let shard = Stepped::start(data.path()).shard;
    assert!(
        shard.clock.now() > now
            && shard.state.next_due() == Some(due)
            && shard.clock.wall().abs_diff(wall) < HOUR / 2
    );
}
