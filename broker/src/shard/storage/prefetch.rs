//! [`Prefetch`]: a thread that brings stored messages into the system's file cache, so that the shard does not wait for the disk to read them.
//!
//! It hands over no bytes and finds no damage: the shard reads and checks each message itself (`payloads.rs`). So a prefetch that fails, or
//! whose pages the system has dropped again, costs time and nothing else (docs/adr/0036).

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use qwerq_core::{QueueId, Seq};
use rustc_hash::FxHashSet;

use crate::store::{MessageKey, StoreReader};

use crate::shard::command::Command;

/// Bytes of messages that one prefetch reads.
const BYTES: usize = 2 << 20;

/// How long prefetched messages count as cached.
const CACHED_FOR: Duration = Duration::from_secs(30);

/// Prefetches that are remembered at most.
const REMEMBERED_MAX: usize = 16_384;

/// Knows which stored messages are cached, and asks for others.
pub(super) struct Prefetch {
    store: StoreReader,
    /// Gets [`Command::Prefetched`].
    back: Sender<Command>,
    /// It starts when it is needed.
    worker: Option<Worker>,
    /// By queue and first position: the end, and when they were read.
    cached: BTreeMap<(QueueId, Seq), (Seq, Instant)>,
    /// A queue has one prefetch at a time.
    running: FxHashSet<QueueId>,
}

struct Worker {
    jobs: Sender<(QueueId, Seq)>,
    stopped: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Prefetch {
    pub(super) fn new(store: StoreReader, back: Sender<Command>) -> Prefetch {
        Prefetch { store, back, worker: None, cached: BTreeMap::new(), running: FxHashSet::default() }
    }

    /// Whether the shard should read a stored message now. If not, it gets a [`Command::Prefetched`] for the queue, and asks again.
    pub(super) fn is_ready(&mut self, queue: QueueId, seq: Seq) -> bool {
        self.cached_until(queue, seq).is_some() || !self.request(queue, seq)
    }

    /// Stays one prefetch ahead of a consumer that will read `next`.
    pub(super) fn stay_ahead(&mut self, queue: QueueId, next: Seq) {
        let from = self.cached_until(queue, next).unwrap_or(next);
        if self.cached_until(queue, from).is_none() {
            self.request(queue, from);
        }
    }

    /// Takes note of a prefetch that has ended.
    pub(super) fn done(&mut self, queue: QueueId, seqs: Range<Seq>) {
        self.running.remove(&queue);
        if self.cached.len() >= REMEMBERED_MAX {
            self.cached.clear();
        }
        self.cached.insert((queue, seqs.start), (seqs.end, Instant::now()));
    }

    /// The end of the prefetch that has read a message.
    fn cached_until(&self, queue: QueueId, seq: Seq) -> Option<Seq> {
        let (_, (end, read)) = self.cached.range((queue, 0)..=(queue, seq)).next_back()?;
        (seq < *end && read.elapsed() < CACHED_FOR).then_some(*end)
    }

    /// Begins a prefetch unless the queue has one; says whether one runs now. None does if the system has no thread to give.
    fn request(&mut self, queue: QueueId, from: Seq) -> bool {
        if self.running.contains(&queue) {
            return true;
        }
        if self.worker.is_none() {
            self.worker = Worker::start(self.store.clone(), self.back.clone()).ok();
        }
        self.worker.as_ref().is_some_and(|worker| worker.jobs.send((queue, from)).is_ok()) && self.running.insert(queue)
    }
}

impl Worker {
    fn start(store: StoreReader, back: Sender<Command>) -> io::Result<Worker> {
        let (jobs, inbox) = channel::<(QueueId, Seq)>();
        let stopped = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stopped);
        let work = move || {
            for (queue, from) in inbox.iter().take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                let first = MessageKey { queue: queue.0, space: MessageKey::LIVE, number: from };
                // A damaged or missing message counts as prefetched, so that the shard reads it and finds the damage itself.
                let end = store.prefetch(first, BYTES).unwrap_or(from).max(from + 1);
                drop(back.send(Command::Prefetched(queue, from..end)));
            }
        };
        let thread = thread::Builder::new().name("prefetch".to_owned()).spawn(work)?;
        Ok(Worker { jobs, stopped, thread })
    }
}

impl Drop for Prefetch {
    /// The thread holds the store open, and the next shard opens it again.
    fn drop(&mut self) {
        if let Some(Worker { jobs, stopped, thread }) = self.worker.take() {
            stopped.store(true, Ordering::Relaxed);
            drop(jobs);
            // A thread that panicked has said so.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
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
        frames.flat_map(|frame| frame.messages.into_iter().map(move |message| (frame.subscription, message.seq))).collect()
    }

    /// Takes one turn with all commands that were sent, however long they take.
    fn handle_all(stepped: &mut Stepped) {
        while let Ok(command) = stepped.shard.commands.try_recv() {
            stepped.shard.handle(command).expect("no fault");
        }
        stepped.turn();
    }

    /// Handles what the thread says next, and takes a turn.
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
        let options = wire::QueueOptions { mode: Some("stream".to_owned()), ..wire::QueueOptions::default() };
        stepped
            .send(Command::operation(CLIENT, Operation::QueueCreate(wire::QueueCreate { name: "old".to_owned(), options: Some(options) })));
        let credit = |stepped: &Stepped, prefetch| {
            for subscription in 1..=3 {
                stepped.send(Command::Credit(CLIENT.session, wire::Credit { subscription, prefetch, prefetch_bytes: 0 }));
            }
        };
        for (subscription, queue, group) in [(1, "old", "billing"), (2, "old", ""), (3, "new", "")] {
            let consume = wire::Consume { subscription, queue: queue.to_owned(), group: group.to_owned(), ..wire::Consume::default() };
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
        assert_eq!(stepped.shard.dispatch.in_flight(), 1, "no lease runs while the disk is read");
        stepped.shard.dispatch.check_invariants(&stepped.shard.state);
        await_prefetch(&mut stepped);
        assert_eq!(delivered(&stepped).await, [(1, 0), (1, 1), (2, 0), (2, 1)]);
    }

    #[tokio::test]
    async fn a_new_subscription_gets_stored_messages_in_its_first_turn() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(0, "old", message(10));
        handle_all(&mut stepped);
        stepped.checkpoint();
        stepped.send(Command::Consume(CLIENT, Box::new(wire::Consume { queue: "old".to_owned(), ..wire::Consume::default() })));
        handle_all(&mut stepped);
        assert_eq!(delivered(&stepped).await, [(0, 0)]);
    }

    #[test]
    fn a_prefetch_reads_a_bounded_part_and_the_next_one_begins_at_its_end() {
        // Small messages are in the store, and large ones stay in the journal.
        for (bytes, count) in [(900, 8_000), (512 << 10, 60)] {
            let data = tempfile::tempdir().expect("a folder");
            let mut stepped = Stepped::start(data.path());
            (0..count).for_each(|number| stepped.publish(number, "old", message(bytes)));
            let stored = |stepped: &Stepped| stepped.shard.state.queue_named("old").map(|queue| queue.messages().count());
            while stored(&stepped) != Some(count.into()) {
                stepped.turn();
            }
            stepped.checkpoint();
            let queue = stepped.shard.state.queue_named("old").expect("it was made").id;
            let (back, outcomes) = channel();
            let journal = stepped.shard.log.journal().expect("it runs alone").reader();
            let mut prefetch =
                Prefetch::new(stepped.shard.store.reader().beside(crate::shard::storage::checkpoint::JournalPayloads(journal)), back);
            let finish = |prefetch: &mut Prefetch| {
                let Ok(Command::Prefetched(queue, seqs)) = outcomes.recv() else { panic!("the thread says nothing else") };
                prefetch.done(queue, seqs.clone());
                seqs
            };

            assert!(!prefetch.is_ready(queue, 1));
            let first = finish(&mut prefetch);
            assert!((BYTES * 3 / 4..BYTES * 5 / 4).contains(&(first.clone().count() * bytes)), "{first:?}");
            assert!(first.clone().all(|seq| prefetch.is_ready(queue, seq)));
            prefetch.stay_ahead(queue, 2);
            assert_eq!(finish(&mut prefetch).start, first.end);
            prefetch.stay_ahead(queue, 3);
            assert!(prefetch.running.is_empty(), "one prefetch ahead is enough");

            assert!(!prefetch.is_ready(queue, 1_000_000));
            finish(&mut prefetch);
            assert!(prefetch.is_ready(queue, 1_000_000), "nobody waits for ever for a message that is missing");
        }
    }
}
