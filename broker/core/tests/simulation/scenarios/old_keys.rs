//! Idempotency keys that outlast their window: their eviction, changes of the window, key limits
//! and purges, in overlapping batches with checkpoints and crashes.
//!
//! The model stores when each key is gone, where the core derives that from one cutoff.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::entry::{ItemHead, ItemKey, ItemWriter, PUBLISH_KIND};
use qwerq_core::options::DedupWindow;
use qwerq_core::{
    Admission, Body, Entry, MessageId, Millis, NewMessage, Pending, Properties, Queue, QueueId,
    QueueOptions, Rejection, State,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 60;
const STEPS: u64 = 150;
const QUEUES: [QueueId; 3] = [QueueId(0), QueueId(1), QueueId(2)];
const MINUTE: Millis = 60_000;
const HOUR: Millis = 60 * MINUTE;
const DAY: Millis = 24 * HOUR;

/// A key of the model.
struct Key {
    id: MessageId,
    is_delayed: bool,
    /// The end of the time that it is guaranteed.
    old_at: Millis,
    gone_at: Millis,
}

struct Model {
    window: DedupWindow,
    /// When the last key from the time of `auto` is gone.
    changeover: Millis,
    keys: BTreeMap<String, Key>,
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    log: Log<Record>,
    models: BTreeMap<QueueId, Model>,
    /// The number of different keys that the first queue uses. The others use fewer.
    key_count: u64,
    published: u128,
    happened: BTreeSet<&'static str>,
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..30 => world.publish(),
                30..50 => world.pass_time(),
                50..58 => world.propose_eviction(),
                58..63 => world.evict_fully(),
                63..68 => world.change_options(),
                68..70 => world.purge(),
                70..78 => world.seal_batch(),
                78..86 => world.arrive(),
                86..90 => world.commit(),
                90..95 => world.checkpoint(),
                _ => world.crash(),
            }
        }
        world.commit();
        // A change to `auto` adds up to a day to the longest fixed window.
        world.pass(3 * DAY);
        assert_eq!((world.state.key_bytes(), world.state.old_key_bytes()), (0, 0));
        world.happened
    }

    fn new(seed: u64) -> World {
        let mut world = World {
            dice: Random::new(seed),
            now: 10 * DAY,
            state: State::default(),
            log: Log::default(),
            models: BTreeMap::new(),
            // A few seeds fill several blocks.
            key_count: if seed.is_multiple_of(20) { 3_000 } else { 40 },
            published: 0,
            happened: BTreeSet::new(),
        };
        for name in ["payments", "clicks", "payouts"] {
            world.enter(world.state.create_queue(name, QueueOptions::for_new_queues()));
            world.commit();
        }
        world
    }

    fn queue(&self, id: QueueId) -> &Queue {
        self.state.queue(id).expect("it was created")
    }

    fn any<T: Copy>(&mut self, of: &[T]) -> T {
        *self.dice.pick(of).expect("it is not empty")
    }

    fn enter(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
    }

    fn keys_of(&self, id: QueueId) -> u64 {
        self.key_count >> (2 * id.0)
    }

    fn publish(&mut self) {
        let id = self.any(&QUEUES);
        let due = if self.dice.one_in(5) { Millis::MAX / 2 } else { 0 };
        for _ in 0..self.dice.within(1, self.keys_of(id) / 2) {
            let key = self.dice.below(self.keys_of(id)).to_string();
            let message = NewMessage { size: 1, lane: "", idempotency_key: &key };
            if self.queue(id).admit(&self.log.pending, self.now, &message) != Ok(Admission::New) {
                continue;
            }

            self.published += 1;
            let message_id = MessageId(self.published.to_be_bytes());
            let queue = self.state.queue(id).expect("it was created");
            self.log.pending.add(queue, &message, message_id);
            let mut payload = Vec::new();
            let dedup = Some((key, message_id));
            let head: ItemHead = ItemHead { size: 1, properties: Properties::PLAIN, due, dedup };
            let mut writer = ItemWriter::begin_publish(&mut payload, self.now, id, 1);
            writer.item(&mut payload, head, |out| out.push(0));
            self.log.batch.push((PUBLISH_KIND, payload));
            self.now += self.dice.below(3);
        }
    }

    fn pass_time(&mut self) {
        self.commit();
        let most = self.any(&[MINUTE, 5 * MINUTE, 10 * MINUTE, HOUR, DAY]);
        self.now += self.dice.below(most);
        if self.dice.one_in(2) {
            self.pass(0);
        }
        self.check();
    }

    /// Lets time pass, and frees the keys that are gone, as the leader does without an entry.
    fn pass(&mut self, ms: Millis) {
        self.now += ms;
        while self.state.evict_keys(self.now) {}
    }

    /// Plans an eviction that other entries may precede.
    fn propose_eviction(&mut self) {
        let bytes = self.dice.below(self.state.old_key_bytes() + 1);
        for body in self.state.plan_key_eviction(bytes) {
            self.enter(body);
        }
    }

    /// Evicts until a budget is met. A queue with less than an equal share loses nothing.
    fn evict_fully(&mut self) {
        self.commit();
        self.pass(0);
        let budget = self.dice.below(self.state.old_key_bytes() + 1);
        let before = QUEUES.map(|id| self.queue(id).old_key_bytes());
        while self.state.old_key_bytes() > budget {
            let (keys, bytes) = (self.known_keys(), self.state.old_key_bytes());
            for body in self.state.plan_key_eviction(budget) {
                self.enter(body);
            }
            self.commit();
            self.pass(0);
            // The memory of a block is freed only with its last key.
            assert!(self.known_keys() < keys, "an eviction gives up keys");
            assert!(self.state.old_key_bytes() <= bytes, "an eviction takes no memory");
        }

        for (id, bytes) in QUEUES.into_iter().zip(before) {
            if bytes <= budget / QUEUES.len() as u64 {
                assert_eq!(self.queue(id).old_key_bytes(), bytes, "{id:?} has few old keys");
                if bytes > 0 && before.iter().sum::<u64>() > budget {
                    self.happened.insert("a small queue is spared");
                }
            }
        }
        self.check();
    }

    fn known_keys(&self) -> usize {
        let keys = self.models.values().flat_map(|model| model.keys.values());
        keys.filter(|key| self.now < key.gone_at).count()
    }

    fn change_options(&mut self) {
        let queue = self.any(&QUEUES);
        let fixed = DedupWindow::Fixed(self.any(&[0, MINUTE, 5 * MINUTE, HOUR, DAY + HOUR]));
        let options = QueueOptions {
            dedup_window: self.any(&[DedupWindow::Auto, fixed]),
            dedup_max_keys: self.any(&[1_000_000, 1 + self.keys_of(queue) / 4]),
            ..QueueOptions::for_new_queues()
        };
        self.commit();
        self.enter(Body::QueueUpdated { queue, options });
        self.commit();
    }

    fn purge(&mut self) {
        self.commit();
        let queue = self.any(&QUEUES);
        let keys = self.models[&queue].keys.values().filter(|key| key.is_delayed);
        let ids = keys.step_by(2).map(|key| key.id).collect();
        self.enter(Body::DelayedKeysForgotten { queue, ids });
        self.commit();
    }

    /// Applies a durable entry to the model.
    fn follow(&mut self, Entry { now, body }: &Entry) {
        match body {
            Body::QueueCreated { queue, options, .. } => {
                let model =
                    Model { window: options.dedup_window, changeover: 0, keys: BTreeMap::new() };
                self.models.insert(*queue, model);
            }
            Body::Publish(publish) => {
                let Model { window, keys, .. } =
                    self.models.get_mut(&publish.queue).expect("a queue");
                for item in &publish.items {
                    let (key, id) = item.dedup.as_ref().and_then(ItemKey::own).expect("a key");
                    let old_at = now + window.min_ms();
                    let gone_at = now + window.max_ms();
                    let is_delayed = item.due != 0;
                    keys.insert(key.to_owned(), Key { id, is_delayed, old_at, gone_at });
                }
            }
            Body::KeysEvicted { queue, through } => {
                assert!(through <= now, "only old keys are evicted");
                let keys = &mut self.models.get_mut(queue).expect("a queue").keys;
                keys.retain(|_, key| key.old_at > *through);
            }
            Body::QueueUpdated { queue, options } => {
                self.models.get_mut(queue).expect("a queue").change(options.dedup_window, *now);
            }
            Body::DelayedKeysForgotten { queue, ids } => {
                let keys = &mut self.models.get_mut(queue).expect("a queue").keys;
                keys.retain(|_, key| !ids.contains(&key.id));
            }
            other => unreachable!("{other:?}"),
        }
    }

    /// Checks the answer to each key, as if no batch were pending.
    fn check(&mut self) {
        self.state.check_invariants();
        let now = self.now;
        for (id, model) in &self.models {
            let queue = self.state.queue(*id).expect("it was created");
            let recent = model.keys.values().filter(|key| now < key.old_at).count() as u64;
            for text in (0..self.keys_of(*id)).map(|key| key.to_string()) {
                let message = NewMessage { size: 1, lane: "", idempotency_key: &text };
                let admitted = queue.admit(&Pending::default(), now, &message);
                let key = model.keys.get(&text).filter(|key| now < key.gone_at);
                let max = queue.options.dedup_max_keys;
                self.happened.extend(match (key, admitted) {
                    (Some(key), Ok(Admission::Duplicate { id, .. })) if id == key.id => {
                        (key.old_at <= now).then_some(match model.window {
                            DedupWindow::Auto => "an old key finds a duplicate",
                            DedupWindow::Fixed(_) => "an old key outlasts a change of the window",
                        })
                    }
                    (None, Ok(Admission::New)) if recent < max => {
                        let known = model.keys.values().filter(|key| now < key.gone_at);
                        (max < 1_000 && known.count() as u64 >= max)
                            .then_some("old keys exceed the limit")
                    }
                    (None, Err(Rejection::DedupFull { .. })) if recent >= max => {
                        Some("recent keys reach the limit")
                    }
                    (key, other) => {
                        let times = key.map(|key| (key.old_at, key.gone_at));
                        panic!("key {text} of {id:?} has {times:?} at {now}, and gets {other:?}")
                    }
                });
            }
        }
    }
}

impl Model {
    /// Keys from the time of `auto` last for the new window, and none that is gone comes back.
    fn change(&mut self, window: DedupWindow, now: Millis) {
        self.keys.retain(|_, key| now < key.gone_at);
        let was_auto = self.window == DedupWindow::Auto;
        if window == self.window {
            return;
        }
        self.window = window;
        self.changeover = match window {
            DedupWindow::Auto => Millis::MAX,
            DedupWindow::Fixed(ms) if was_auto => now + ms,
            DedupWindow::Fixed(ms) => self.changeover.min(now + ms),
        };
        for key in self.keys.values_mut() {
            let extended = key.old_at + window.max_ms().saturating_sub(5 * MINUTE);
            key.gone_at = extended.min(self.changeover).max(key.old_at);
        }
    }
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, _: Record) {
        self.follow(&entry);
        self.state.apply(entry);
    }

    fn before_crash(&mut self) {
        for record in self.log.take_survivors(&mut self.dice) {
            let entry = self.log.disk.append(record);
            self.follow(&entry);
        }
    }

    fn check_recovered(&mut self) {
        self.check();
    }

    fn restart(&mut self) {}
}

#[test]
fn old_keys_find_duplicates_until_they_are_evicted_and_never_cause_a_refusal() {
    seeds::run("old idempotency keys", SEEDS, 5, World::run);
}
