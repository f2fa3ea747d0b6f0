//! Delay keys: replacing publishes, cancels and messages that become due, in overlapping batches,
//! with crashes, checkpoints and clock steps.
//!
//! The model is a list that every request changes at once, as clients see it. The core must return
//! the same replies before its entries are applied, and hold the same messages afterwards. A new
//! leader also starts from the log, so crashes cover failovers too.

use std::collections::BTreeSet;

use qwerq_core::entry::{Cancelled, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND};
use qwerq_core::{
    Admission, Applied, Body, DelayedMessage, Entry, MessageId, Millis, NewMessage, Properties,
    Queue, QueueId, QueueOptions, State,
};

use crate::harness::{Batched, Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 1_000;
const STEPS: u64 = 200;
const QUEUE: QueueId = QueueId(0);
const MESSAGES_MAX: u64 = 6;
const BYTES_MAX: u64 = 150;

/// A message. Its `name` serves as the hash of its ordering key, which identifies it in the state.
#[derive(Debug, Clone, Copy)]
struct Message {
    name: u64,
    size: u32,
    due: Millis,
    delay_key: &'static str,
}

/// The contents of the queue after an entry.
#[derive(Debug, Clone, Default)]
struct Model {
    delayed: Vec<Message>,
    ready: Vec<Message>,
    idempotency_keys: BTreeSet<&'static str>,
}

impl Model {
    fn holder(&self, delay_key: &str, now: Millis) -> Option<Message> {
        self.delayed.iter().copied().find(|message| {
            !delay_key.is_empty() && message.delay_key == delay_key && message.due > now
        })
    }

    fn remove(&mut self, name: u64) -> Option<Message> {
        self.delayed
            .iter()
            .position(|message| message.name == name)
            .map(|at| self.delayed.remove(at))
    }

    fn check(&self, state: &State) {
        state.check_invariants();
        let queue = state.queue(QUEUE).expect("it was created");
        let mut delayed = self.delayed.clone();
        delayed.sort_by_key(|message| (message.due, message.name));
        let stored: Vec<_> = queue
            .delayed()
            .iter()
            .map(|(key, message)| (key.due, message.properties.key))
            .collect();
        assert_eq!(
            stored,
            delayed.iter().map(|message| (message.due, message.name)).collect::<Vec<_>>(),
            "delayed messages"
        );
        assert_eq!(
            ready(queue),
            self.ready.iter().map(|message| message.name).collect::<Vec<_>>(),
            "messages that consumers get"
        );
    }
}

fn ready(queue: &Queue) -> Vec<u64> {
    (queue.first_seq()..queue.next_seq())
        .filter_map(|seq| Some(queue.messages().get(seq)?.properties.key))
        .collect()
}

/// An entry that is not durable yet.
struct Written {
    kind: u8,
    payload: Vec<u8>,
    after: Model,
    /// The messages that its reply reports as `removed` or `replaced`.
    promised: Vec<u64>,
}

impl Batched for Written {
    fn record(&self) -> Record {
        (self.kind, self.payload.clone())
    }
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    /// The model including all pending entries.
    model: Model,
    durable: Model,
    log: Log<Written>,
    promised: BTreeSet<u64>,
    names: u64,
    happened: BTreeSet<&'static str>,
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            state: State::default(),
            model: Model::default(),
            durable: Model::default(),
            log: Log::default(),
            promised: BTreeSet::new(),
            names: 0,
            happened: BTreeSet::new(),
        };
        let options = QueueOptions {
            max_messages: MESSAGES_MAX,
            max_bytes: BYTES_MAX,
            dedup_window: qwerq_core::options::DedupWindow::Fixed(1 << 40),
            ..QueueOptions::for_new_queues()
        };
        world.enter(world.state.create_queue("reminders", options), Vec::new());
        world.commit();
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..30 => world.publish(),
                30..42 => world.cancel(),
                42..45 => world.cancel_by_id(),
                45..60 => world.now += world.dice.below(12),
                60..66 => world.fall_due(),
                66..76 => world.seal_batch(),
                76..84 => world.arrive(),
                84..89 => world.consume(),
                89..94 => world.checkpoint(),
                94..96 => world.enter(Body::WallClock { ahead_ms: -3_600_000 }, Vec::new()),
                _ => world.crash(),
            }
        }

        world.commit();
        world.now += 1_000;
        world.fall_due();
        assert_eq!(world.queue().delayed().count(), 0, "all others fall due");
        world.happened
    }

    fn queue(&self) -> &Queue {
        self.state.queue(QUEUE).expect("it was created")
    }

    fn note(&mut self, what: &'static str, has_happened: bool) {
        self.happened.extend(has_happened.then_some(what));
    }

    fn any_delay_key(&mut self) -> &'static str {
        self.dice.pick(&["", "a", "a", "b", "c"]).copied().expect("five")
    }

    fn enter(&mut self, body: Body, promised: Vec<u64>) {
        let (kind, payload) = encode(self.now, body);
        self.log.batch.push(Written { kind, payload, after: self.model.clone(), promised });
    }

    fn publish(&mut self) {
        let now = self.now;
        let mut payload = Vec::new();
        let mut promised = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, now, QUEUE, 3);
        for _ in 0..self.dice.within(1, 3) {
            self.names += 1;
            let due = if self.dice.one_in(6) { 0 } else { now + self.dice.within(1, 40) };
            let new = Message {
                name: self.names,
                size: self.dice.within_u32(0, 50),
                due,
                delay_key: self.any_delay_key(),
            };
            let idempotency_key =
                *self.dice.pick(&["", "", "", "", "", "", "1", "2"]).expect("eight");
            let message = NewMessage { size: new.size.into(), idempotency_key, lane: "" };
            let replaced = self.queue().holder_of(&self.log.pending, now, new.delay_key);
            let expected = self.model.holder(new.delay_key, now);
            assert_eq!(
                replaced.map(|old| old.properties.key),
                expected.map(|old| old.name),
                "who holds `{}`",
                new.delay_key
            );

            let all = || self.model.delayed.iter().chain(&self.model.ready);
            let is_full = all().count() as u64 >= MESSAGES_MAX;
            let bytes = all().map(|other| u64::from(other.size)).sum::<u64>();
            let fits = (expected.is_some() || !is_full)
                && bytes + message.size - expected.map_or(0, |old| old.size.into()) <= BYTES_MAX;
            let is_duplicate = self.model.idempotency_keys.contains(idempotency_key);
            let admission =
                self.queue().admit_in_place_of(&self.log.pending, now, &message, replaced);
            assert_eq!(
                (admission == Ok(Admission::New), admission.is_err()),
                (fits && !is_duplicate, !fits && !is_duplicate),
                "{new:?}"
            );

            self.note("a duplicate replaces nothing", is_duplicate && expected.is_some());
            if admission != Ok(Admission::New) {
                continue;
            }
            self.note("a replacement in a full queue", is_full);
            self.note("a replacement without a delay", expected.is_some() && due == 0);
            self.note(
                "the key of a due message is free",
                expected.is_none() && self.model.holder(new.delay_key, 0).is_some(),
            );

            let id = MessageId(u128::from(new.name).to_be_bytes());
            let properties = Properties { key: new.name, ..Properties::PLAIN };
            self.log.pending.add(self.state.queue(QUEUE).expect("it was created"), &message, id);
            if !new.delay_key.is_empty() {
                let next =
                    (due != 0).then_some((due, DelayedMessage { size: new.size, properties }));
                self.log.pending.pass_delay_key(QUEUE, new.delay_key, replaced, next);
            }

            let dedup = (!idempotency_key.is_empty()).then(|| (idempotency_key.to_owned(), id));
            self.model.idempotency_keys.extend(dedup.is_some().then_some(idempotency_key));
            writer.item_with_delay_key(
                &mut payload,
                ItemHead { size: new.size, properties, due, dedup },
                new.delay_key,
                |out| out.push(0),
            );
            promised
                .extend(expected.and_then(|old| self.model.remove(old.name)).map(|old| old.name));
            if due == 0 { self.model.ready.push(new) } else { self.model.delayed.push(new) }
        }

        self.log.batch.push(Written {
            kind: PUBLISH_KIND,
            payload,
            after: self.model.clone(),
            promised,
        });
    }

    fn cancel(&mut self) {
        let delay_key = self.any_delay_key();
        let gone = self.queue().holder_of(&self.log.pending, self.now, delay_key);
        let expected = self.model.holder(delay_key, self.now);
        assert_eq!(
            gone.map(|gone| gone.properties.key),
            expected.map(|gone| gone.name),
            "what a cancel of `{delay_key}` removes"
        );

        let Some(Message { name, .. }) = expected else { return };
        self.note(
            "a cancel of a pending message",
            self.durable.delayed.iter().all(|message| message.name != name),
        );
        self.log.pending.pass_delay_key(QUEUE, delay_key, gone, None);
        self.model.remove(name);
        self.enter(
            Body::Cancelled { queue: QUEUE, which: Cancelled::ByDelayKey(delay_key.to_owned()) },
            vec![name],
        );
    }

    fn cancel_by_id(&mut self) {
        self.commit();
        let waiting: Vec<_> =
            self.queue().delayed().iter().filter(|(key, _)| key.due > self.now).collect();
        let Some((key, message)) = self.dice.pick(&waiting).copied() else { return };
        self.model.remove(message.properties.key);
        self.enter(
            Body::Cancelled { queue: QUEUE, which: Cancelled::At(key) },
            vec![message.properties.key],
        );
        self.commit();
    }

    /// Moves the due messages of the state, as the shard does, although a pending entry may remove
    /// them.
    fn fall_due(&mut self) {
        let due: Vec<_> = self.queue().delayed().due(self.now).collect();
        let mut payload = Vec::new();
        let origin = Origin::Due { queue: QUEUE, keys: due.iter().map(|(key, _)| *key).collect() };
        let mut writer = ItemWriter::begin_moved(&mut payload, self.now, &origin);
        for (_, DelayedMessage { size, properties }) in due {
            writer.item(&mut payload, ItemHead { size, properties, due: 0, dedup: None }, |out| {
                out.push(0)
            });
            let moved = self.model.remove(properties.key);
            self.note("a message falls due behind the entry that removes it", moved.is_none());
            self.model.ready.extend(moved);
        }

        self.log.batch.push(Written {
            kind: MOVED_KIND,
            payload,
            after: self.model.clone(),
            promised: Vec::new(),
        });
        if !self.dice.one_in(5) || self.queue().delayed().iter().all(|(key, _)| key.due <= self.now)
        {
            self.commit();
        }
    }

    fn consume(&mut self) {
        self.commit();
        self.model.ready.clear();
        self.enter(Body::Floor { queue: QUEUE, to: self.queue().next_seq() }, Vec::new());
        self.commit();
    }

    fn check(&self) {
        let delivered = ready(self.queue()).into_iter().find(|name| self.promised.contains(name));
        assert_eq!(
            delivered, None,
            "a cancel that answers removed is never followed by a delivery of that message"
        );
        self.durable.check(&self.state);
    }
}

impl Scenario for World {
    type Written = Written;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Written>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, written: Written) {
        let removed = match self.state.apply(entry) {
            Applied::Published { replaced, .. } => replaced.len(),
            Applied::Cancelled { .. } => 1,
            _ => 0,
        };
        assert_eq!(removed, written.promised.len(), "the reply matches the entry's effect");

        self.promised.extend(written.promised);
        self.durable = written.after;
        self.check();
    }

    /// Some entries have become durable, but no client received their replies.
    fn before_crash(&mut self) {
        for written in self.log.take_survivors(&mut self.dice) {
            self.log.disk.append(written.record());
            self.durable = written.after;
        }
    }

    fn check_recovered(&mut self) {
        self.check();
    }

    /// The clock of the next leader may be behind or ahead.
    fn restart(&mut self) {
        self.model = self.durable.clone();
        self.now = self.state.clock().max(self.now + self.dice.below(80) - 50);
    }
}

#[test]
fn a_cancel_that_answers_removed_is_never_followed_by_a_delivery() {
    seeds::run("delay keys", SEEDS, 6, World::run);
}
