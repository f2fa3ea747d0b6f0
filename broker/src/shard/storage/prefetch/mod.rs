//! [`Prefetch`]: a thread that loads stored messages into the page cache, so that the shard does
//! not block on the disk when it reads them.
//!
//! The thread returns no bytes and detects no damage: the shard reads and verifies each message
//! itself (`payloads.rs`). A prefetch that fails, or whose pages are evicted again, therefore costs
//! only time.
//!
//! After a jump it reads one block. Each part that is then read sequentially is followed by a
//! larger one (docs/adr/storage/0036). This file decides what to read, and `worker.rs` reads it.

mod worker;

use std::ops::Range;
use std::sync::mpsc::Sender;

use qwerq_core::{Millis, QueueId, Seq};
use qwerq_storage::store::StoreReader;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::shard::command::Command;
use worker::Worker;

/// Bytes that are read after a jump. A block is read whole, so this is mostly one block.
const FIRST_BYTES: usize = 16 << 10;

/// The factor by which each sequential part grows.
const GROWTH: usize = 4;

/// The maximum size of one part.
const BYTES_MAX: usize = 2 << 20;

/// The maximum bytes of messages that a request waits for.
const AWAITED_BYTES_MAX: usize = 16 << 20;

/// The approximate size of a stored message, excluding its payload and headers.
const STORED_BYTES: usize = 64;

/// After this time no message counts as cached any more.
const CACHED_FOR_MS: Millis = 30_000;

/// The number of sequence numbers in a [`Word`].
const WORD: u64 = 64;

/// The maximum number of remembered words, which take 4 MB.
const WORDS_MAX: usize = 100_000;

/// Tracks which stored messages are cached, and requests the others.
pub(super) struct Prefetch {
    store: StoreReader,
    /// Receives [`Command::Prefetched`].
    to_shard: Sender<Command>,
    /// The thread, which starts on first use.
    worker: Option<Worker>,
    known: CachedMessages,
    /// The requests of this turn.
    wanted: Vec<Request>,
    /// The number of unanswered requests, including those in `wanted`.
    open: usize,
}

/// The messages prefetched since the time `since`.
#[derive(Default)]
struct CachedMessages {
    since: Millis,
    /// Keyed by queue and by sequence number divided by [`WORD`].
    words: FxHashMap<(QueueId, u64), Word>,
    /// The request to make when a marked message, or a later one of its word, is read.
    marks: FxHashMap<(QueueId, Seq), Request>,
    asked: FxHashSet<(QueueId, Seq)>,
}

/// A bit for each of [`WORD`] sequences.
#[derive(Default)]
struct Word {
    cached: u64,
    marked: u64,
}

/// A part that the thread is to read.
#[derive(Debug, Clone, Copy)]
struct Request {
    queue: QueueId,
    from: Seq,
    bytes: usize,
    /// Whether it is a read-ahead that nobody waits for yet.
    is_ahead: bool,
}

/// The parts of one queue that the thread has read.
#[derive(Debug, Default)]
pub struct Prefetched {
    /// The number of requests that this answers.
    requests: usize,
    parts: Vec<Part>,
}

#[derive(Debug)]
struct Part {
    seqs: Range<Seq>,
    bytes: usize,
    is_ahead: bool,
}

impl Prefetch {
    pub(super) fn new(store: StoreReader, to_shard: Sender<Command>) -> Prefetch {
        Prefetch {
            store,
            to_shard,
            worker: None,
            known: CachedMessages::default(),
            wanted: Vec::new(),
            open: 0,
        }
    }

    /// Whether the shard should read a stored message now. If not, it receives a
    /// [`Command::Prefetched`] for the queue, and asks again.
    pub(super) fn is_ready(&mut self, queue: QueueId, seq: Seq) -> bool {
        let is_cached = self.known.is_cached(queue, seq);
        if !is_cached {
            self.request(Request { queue, from: seq, bytes: FIRST_BYTES, is_ahead: false });
        }
        is_cached
    }

    /// Like [`Self::is_ready`], for several messages with their sizes. Neighbouring messages are
    /// requested as one part.
    pub(super) fn are_ready(
        &mut self,
        queue: QueueId,
        messages: impl Iterator<Item = (Seq, usize)>,
    ) -> bool {
        let mut parts = Vec::<Request>::new();
        let mut last = 0;
        let mut all_bytes = 0;
        for (seq, size) in messages {
            if !self.known.is_cached(queue, seq) {
                match parts
                    .last_mut()
                    .filter(|part| (last..last + WORD).contains(&seq) && part.bytes < BYTES_MAX)
                {
                    Some(part) => part.bytes += size + STORED_BYTES,
                    None => parts.push(Request {
                        queue,
                        from: seq,
                        bytes: size + STORED_BYTES,
                        is_ahead: false,
                    }),
                }
                last = seq;
            }
            all_bytes += size;
            if all_bytes >= AWAITED_BYTES_MAX {
                break;
            }
        }
        for part in &parts {
            self.request(*part);
        }
        parts.is_empty()
    }

    /// Prefetches one part ahead of the reader that has just read `seq`. `is_in_order` is set if
    /// the previous read was of the preceding message.
    pub(super) fn stay_ahead(&mut self, queue: QueueId, seq: Seq, is_in_order: bool) {
        let Some(word) = self
            .known
            .words
            .get_mut(&(queue, seq / WORD))
            .filter(|word| word.cached & bit(seq) != 0)
        else {
            // The shard has read a message that was not prefetched.
            if self.open == 0 {
                let bytes = if is_in_order { BYTES_MAX } else { FIRST_BYTES };
                self.request(Request { queue, from: seq, bytes, is_ahead: false });
            }
            return;
        };
        let passed = word.marked & (bit(seq) | (bit(seq) - 1));
        if passed != 0 {
            let mark = seq - seq % WORD + u64::from(passed.trailing_zeros());
            word.marked &= !bit(mark);
            if let Some(next) = self
                .known
                .marks
                .remove(&(queue, mark))
                .filter(|next| !self.known.is_cached(queue, next.from))
            {
                self.request(next);
            }
        }
    }

    /// Sends the thread all requests of this turn together.
    pub(super) fn begin(&mut self, now: Millis) {
        if now.saturating_sub(self.known.since) >= CACHED_FOR_MS {
            self.known = CachedMessages { since: now, ..CachedMessages::default() };
        }
        if self.wanted.is_empty() {
            return;
        }

        if self.worker.is_none() {
            self.worker = Worker::start(self.store.clone(), self.to_shard.clone()).ok();
        }
        let wanted = std::mem::take(&mut self.wanted);
        let refused = match &self.worker {
            Some(worker) => worker.ask(wanted).err(),
            None => Some(wanted),
        };

        // If no thread can be started, the shard reads by itself.
        for Request { queue, from, .. } in refused.into_iter().flatten() {
            let parts = vec![Part { seqs: from..from + WORD, bytes: 0, is_ahead: false }];
            drop(self.to_shard.send(Command::Prefetched(queue, Prefetched { requests: 1, parts })));
        }
    }

    /// Redirects the thread's results. Call it before the thread starts.
    #[cfg(test)]
    pub(super) fn answer_to(&mut self, to_shard: Sender<Command>) {
        self.to_shard = to_shard;
    }

    /// Records what the thread has read.
    pub(super) fn done(&mut self, queue: QueueId, Prefetched { requests, parts }: Prefetched) {
        self.open = self.open.saturating_sub(requests);
        if self.known.words.len().max(self.known.marks.len()).max(self.known.asked.len())
            >= WORDS_MAX + self.open
        {
            self.known = CachedMessages { since: self.known.since, ..CachedMessages::default() };
        }
        for part in parts {
            self.known.add(queue, part);
        }
    }

    fn request(&mut self, request: Request) {
        if self.known.asked.insert((request.queue, request.from)) {
            self.wanted.push(request);
            self.open += 1;
        }
    }
}

impl CachedMessages {
    fn is_cached(&self, queue: QueueId, seq: Seq) -> bool {
        self.words.get(&(queue, seq / WORD)).is_some_and(|word| word.cached & bit(seq) != 0)
    }

    fn add(&mut self, queue: QueueId, Part { seqs, bytes, is_ahead }: Part) {
        let last = seqs.end - 1;
        for number in seqs.start / WORD..=last / WORD {
            let low = bit(seqs.start.max(number * WORD));
            let high = bit(last.min(number * WORD + WORD - 1));
            self.words.entry((queue, number)).or_default().cached |= high | (high - low);
        }
        // After a jump the reader may not continue, so it must read half of the part before the
        // next is prefetched.
        let mark = if is_ahead { seqs.start } else { seqs.start.midpoint(seqs.end) };
        self.words.entry((queue, mark / WORD)).or_default().marked |= bit(mark);
        let bytes = (bytes * GROWTH).clamp(FIRST_BYTES, BYTES_MAX);
        self.marks.insert((queue, mark), Request { queue, from: seqs.end, bytes, is_ahead: true });
    }
}

/// The bit of a sequence in its word.
fn bit(seq: Seq) -> u64 {
    1 << (seq % WORD)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use prost::Message;
    use qwerq_proto::{Opcode, wire};

    use super::*;
    use crate::session::Operation;
    use crate::shard::tests::{CLIENT, Stepped};

    fn message(bytes: usize) -> wire::PublishItem {
        wire::PublishItem { payload: vec![7; bytes].into(), ..wire::PublishItem::default() }
    }

    /// Subscription and position of each delivery since the last call.
    async fn delivered(stepped: &Stepped) -> Vec<(u32, Seq)> {
        let frames = if stepped.is_silent() { Vec::new() } else { stepped.frames().await };
        let frames = frames.into_iter().filter(|frame| frame.opcode == Opcode::Message as u8);
        let frames = frames.map(|frame| wire::Deliver::decode(frame.payload).expect("a MESSAGE"));
        frames
            .flat_map(|frame| {
                frame.messages.into_iter().map(move |message| (frame.subscription, message.seq))
            })
            .collect()
    }

    /// Handles all pending commands, however long they take, and runs one turn.
    fn handle_all(stepped: &mut Stepped) {
        while let Ok(command) = stepped.shard.commands.try_recv() {
            stepped.shard.handle(command).expect("no fault");
        }
        stepped.turn();
    }

    /// Handles the thread's next result, and runs one turn.
    fn await_prefetch(stepped: &mut Stepped) {
        let command = stepped.shard.commands.recv().expect("the shard has a sender");
        assert!(matches!(command, Command::Prefetched(..)));
        stepped.shard.handle(command).expect("no fault");
        stepped.turn();
    }

    #[tokio::test]
    async fn consumers_and_readers_of_stored_messages_wait_for_the_disk_and_others_do_not() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let options =
            wire::QueueOptions { mode: Some("stream".to_owned()), ..wire::QueueOptions::default() };
        stepped.send(Command::operation(
            CLIENT,
            Operation::QueueCreate(wire::QueueCreate {
                name: "old".to_owned(),
                options: Some(options),
                sets_up: false,
            }),
        ));
        let credit = |stepped: &Stepped, prefetch| {
            for subscription in 1..=3 {
                stepped.send(Command::Credit(
                    CLIENT.session,
                    wire::Credit { subscription, prefetch, prefetch_bytes: 0 },
                ));
            }
        };
        for (subscription, queue, group) in [(1, "old", "billing"), (2, "old", ""), (3, "new", "")]
        {
            let consume = wire::Consume {
                subscription,
                queue: queue.to_owned(),
                group: group.to_owned(),
                ..wire::Consume::default()
            };
            stepped.send(Command::Consume(CLIENT, Box::new(consume)));
        }

        credit(&stepped, 0);
        (0..2).for_each(|number| stepped.publish(number, "old", message(10)));
        handle_all(&mut stepped);
        stepped.checkpoint();

        stepped.publish(2, "new", message(10));
        credit(&stepped, 10);
        handle_all(&mut stepped);
        assert_eq!(delivered(&stepped).await, [(3, 0)]);
        assert_eq!(
            stepped.shard.leader.dispatch.in_flight(),
            1,
            "no lease runs while the disk is read"
        );

        stepped.shard.leader.dispatch.check_invariants(&stepped.shard.state);
        await_prefetch(&mut stepped);
        assert_eq!(delivered(&stepped).await, [(1, 0), (1, 1), (2, 0), (2, 1)]);
    }

    #[tokio::test]
    async fn cold_read_blocks_only_its_connection_and_returns_all_messages() {
        let queue = || "old".to_owned();
        let peek =
            Operation::Peek(wire::Peek { queue: queue(), max: 200, ..wire::Peek::default() });
        let (taken, _reader) = tokio::sync::oneshot::channel();
        for request in [
            Command::Consume(
                CLIENT,
                Box::new(wire::Consume {
                    queue: queue(),
                    prefetch: 200,
                    ..wire::Consume::default()
                }),
            ),
            Command::Fetch(
                CLIENT,
                Box::new(wire::Fetch { queue: queue(), max: 200, ..wire::Fetch::default() }),
            ),
            Command::LargeReply(CLIENT, Box::new(peek), taken),
        ] {
            let data = tempfile::tempdir().expect("a folder");
            let mut stepped = Stepped::start(data.path());
            (0..250).for_each(|number| stepped.publish(number, "old", message(900)));
            handle_all(&mut stepped);
            stepped.checkpoint();
            stepped.frames().await;

            // Intercept the thread's results, so that the test decides when they are handled.
            let (to_shard, answers) = channel();
            stepped.shard.payloads.answer_prefetches_to(to_shard);
            stepped.send(request);
            stepped.send(Command::operation(
                CLIENT,
                Operation::QueueInfo(wire::QueueName { name: queue() }),
            ));
            let (query, mut found) = crate::shard::Query::of(|shard| {
                Ok(shard.state.queue_named("old").map(|queue| queue.id))
            });
            stepped.send(query);
            handle_all(&mut stepped);
            let id =
                found.try_recv().expect("only the connection waits").expect("the queue exists");
            assert!(stepped.is_silent());
            while stepped.shard.leader.waiting.has(crate::shard::Reason::Disk(id)) {
                stepped
                    .shard
                    .handle(answers.recv().expect("the thread answers"))
                    .expect("no fault");
            }
            stepped.turn();

            let frames = stepped.frames().await;
            assert_eq!(
                frames[1].opcode,
                Opcode::QueueInfoResponse as u8,
                "the replies keep their order"
            );

            let messages = if frames[0].opcode == Opcode::ConsumeAck as u8 {
                assert!(
                    !wire::ConsumeAck::decode(frames[0].payload.clone())
                        .expect("a CONSUME_ACK")
                        .group_existed
                );
                wire::Deliver::decode(frames[2].payload.clone()).expect("a MESSAGE").messages
            } else {
                wire::Fetched::decode(frames[0].payload.clone()).expect("a FETCHED").messages
            };
            assert!(messages.iter().map(|message| message.seq).eq(0..200));
        }
    }

    #[test]
    fn neighbours_are_asked_for_as_one_part_and_distant_messages_as_several() {
        let mut backlog = Backlog::of(3_000, 900);
        let messages = || (0..500).chain([1_500, 2_900]).map(|seq| (seq, 900));
        assert!(!backlog.prefetch.are_ready(backlog.queue, messages()));
        assert_eq!(backlog.prefetch.open, 3);
        assert!(backlog.finish() <= 600 << 10);
        assert!(backlog.prefetch.are_ready(backlog.queue, messages()));
    }

    /// A standalone [`Prefetch`] over a stored backlog.
    struct Backlog {
        queue: QueueId,
        prefetch: Prefetch,
        outcomes: Receiver<Command>,
        _shard: Stepped,
        _data: tempfile::TempDir,
    }

    impl Backlog {
        fn of(count: u32, bytes: usize) -> Backlog {
            let data = tempfile::tempdir().expect("a folder");
            let mut stepped = Stepped::start(data.path());
            (0..count).for_each(|number| stepped.publish(number, "old", message(bytes)));
            let stored = |stepped: &Stepped| {
                stepped.shard.state.queue_named("old").map(|queue| queue.messages().count())
            };
            while stored(&stepped) != Some(count.into()) {
                stepped.turn();
            }

            stepped.checkpoint();
            let queue = stepped.shard.state.queue_named("old").expect("it was made").id;
            let (to_shard, outcomes) = channel();
            let prefetch = Prefetch::new(
                stepped.shard.store.reader().with_journal(stepped.shard.payloads.journal()),
                to_shard,
            );
            Backlog { queue, prefetch, outcomes, _shard: stepped, _data: data }
        }

        /// Ends a turn and waits for the thread. Returns the bytes that it has read.
        fn finish(&mut self) -> usize {
            self.prefetch.begin(0);
            let mut bytes = 0;
            while self.prefetch.open > 0 {
                let Ok(Command::Prefetched(queue, done)) = self.outcomes.recv() else {
                    panic!("the thread says nothing else")
                };
                bytes += done.parts.iter().map(|part| part.bytes).sum::<usize>();
                self.prefetch.done(queue, done);
            }
            bytes
        }

        fn is_ready(&mut self, seq: Seq) -> bool {
            self.prefetch.is_ready(self.queue, seq)
        }
    }

    #[test]
    fn sequential_reader_waits_once_and_read_ahead_stays_bounded() {
        // Small messages are in the store, and large ones stay in the journal.
        for (bytes, count) in [(900, 12_000), (512 << 10, 60)] {
            let mut backlog = Backlog::of(count, bytes);
            assert!(!backlog.is_ready(1));
            let mut read = backlog.finish();
            for seq in 1..u64::from(count) {
                assert!(backlog.is_ready(seq), "{seq} of {bytes} bytes");
                backlog.prefetch.stay_ahead(backlog.queue, seq, true);
                read += backlog.finish();
                assert!(
                    read <= usize::try_from(seq).expect("few") * (bytes + 64) + 3 * BYTES_MAX,
                    "{read} bytes at {seq}"
                );
            }

            assert!(!backlog.is_ready(1_000_000));
            backlog.finish();
            assert!(
                backlog.is_ready(1_000_000),
                "nobody waits for ever for a message that is missing"
            );
        }
    }

    #[test]
    fn random_reads_of_a_turn_are_batched_and_cost_about_a_block_each() {
        let mut backlog = Backlog::of(8_000, 900);
        let heads = || (0..20).map(|lane| lane * 400);
        for _ in 0..2 {
            assert!(heads().all(|seq| !backlog.is_ready(seq)));
        }
        assert_eq!(backlog.prefetch.open, 20, "each is asked for once");
        assert!(backlog.finish() <= 20 * (48 << 10));
        assert!(heads().all(|seq| backlog.is_ready(seq)));
        backlog.prefetch.begin(CACHED_FOR_MS);
        assert!(!backlog.is_ready(0), "the system may have dropped the pages");
    }
}
