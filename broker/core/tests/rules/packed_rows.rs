//! Thousands of idempotency keys and delays in packed rows and in the single rows of older formats, compared with plain maps.

use std::collections::BTreeMap;

use qwerq_core::entry::{Cancelled, Item, ItemKey, Moved, Origin, Publish};
use qwerq_core::options::DedupWindow;
use qwerq_core::{
    Admission, Body, DelayedKey, Entry, KeyMemory, MessageId, Millis, NewMessage, Pending,
    Properties, Queue, QueueId, QueueOptions, Rejection, RowChange, Seq, State,
};

use crate::random::Random;

const QUEUE: QueueId = QueueId(0);

/// The number of different keys in the random test.
const KEYS: u64 = 3_000;

#[derive(Default)]
struct World {
    state: State,
    now: Millis,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    journal: Vec<Entry>,
    published: u128,
    /// The id, position and expiry of each key.
    keys: BTreeMap<String, (MessageId, Option<Seq>, Millis)>,
    delayed: BTreeMap<DelayedKey, (String, MessageId)>,
}

fn item(due: Millis, key: Option<(String, MessageId)>) -> Item {
    Item {
        size: 1,
        properties: Properties::PLAIN,
        due,
        stored: 0..1,
        dedup: key.map(|(key, id)| ItemKey::Own(key.as_str().into(), id)),
        delay_key: None,
        relation: None,
        uniqueness: None,
    }
}

fn with_window(ms: u64) -> QueueOptions {
    QueueOptions { dedup_window: DedupWindow::Fixed(ms), ..QueueOptions::for_new_queues() }
}

fn encode_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

impl World {
    fn new() -> World {
        let mut world = World { now: 1_800_000_000_000, ..World::default() };
        world.apply(world.state.create_queue("payments", with_window(300_000)));
        world
    }

    fn queue(&self) -> &Queue {
        self.state.queue(QUEUE).expect("it was created")
    }

    fn apply(&mut self, body: Body) {
        let entry = Entry { now: self.now, body };
        self.journal.push(entry.clone());
        self.state.apply(entry);
    }

    fn admit(&self, key: &str, memory: KeyMemory) -> Result<Admission, Rejection> {
        let mut pending = Pending::default();
        pending.key_memory = memory;
        self.queue().admit(
            &pending,
            self.now,
            &NewMessage { size: 1, lane: "", idempotency_key: key },
        )
    }

    fn expected(&self, key: &str) -> Admission {
        match self.keys.get(key) {
            Some(&(id, seq, until)) if until > self.now => Admission::Duplicate { id, seq },
            _ => Admission::New,
        }
    }

    fn publish(&mut self, key: u64, delay: Option<u64>) {
        let key = key.to_string();
        if self.expected(&key) != Admission::New {
            return;
        }
        self.published += 1;
        let id = MessageId(self.published.to_be_bytes());
        let due = delay.map_or(0, |delay| self.now + delay);

        let seq = delay.is_none().then(|| self.queue().next_seq());
        let until = self.now.saturating_add(self.queue().options.dedup_window.min_ms());
        self.keys.insert(key.clone(), (id, seq, until));
        if delay.is_some() {
            let number = self.queue().next_delayed();
            self.delayed.insert(DelayedKey { due, number }, (key.clone(), id));
        }

        self.apply(Body::Publish(Publish {
            queue: QUEUE,
            items: vec![item(due, Some((key, id)))],
        }));
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        while let Some(first) = self.delayed.first_entry().filter(|at| at.key().due <= self.now) {
            let (at, (key, id)) = first.remove_entry();
            let seq = self.queue().next_seq();
            if let Some(known) = self.keys.get_mut(&key).filter(|known| known.0 == id) {
                known.1 = Some(seq);
            }
            let key = self.queue().key_of_delayed(id).map(|key| (key.to_owned(), id));
            let origin = Origin::Due { queue: QUEUE, keys: vec![at] };
            self.apply(Body::Moved(Moved { origin, items: vec![item(0, key)] }));
        }
    }

    fn cancel(&mut self, mut is_chosen: impl FnMut(DelayedKey) -> bool) {
        let chosen: Vec<_> = self.delayed.extract_if(.., |at, _| is_chosen(*at)).collect();
        for (at, _) in chosen {
            self.apply(Body::Cancelled { queue: QUEUE, which: Cancelled::At(at) });
        }
    }

    fn forget(&mut self, dice: &mut Random) {
        let chosen = self.keys.extract_if(.., |_, known| known.1.is_some() && dice.one_in(2));
        let seqs = chosen.filter_map(|(_, known)| known.1).collect();
        self.apply(Body::KeysForgotten { queue: QUEUE, seqs });
    }

    /// Returns the number of rows that the checkpoint has put.
    fn checkpoint(&mut self) -> usize {
        let changes = self.state.take_changes().rows;
        let puts = changes.iter().filter(|row| matches!(row, RowChange::Put { .. })).count();
        crate::rows::write(&mut self.rows, changes);
        self.journal.clear();
        puts
    }

    fn restart(&mut self) {
        self.state = State::with_secret(self.published.to_le_bytes());
        for (key, value) in &self.rows {
            self.state.load(key, value).expect("it was written");
        }
        self.state.loaded();
        for entry in self.journal.clone() {
            self.state.apply(entry);
        }
    }

    /// Replaces the packed rows with the single rows that formats before 10 have.
    fn unpack(&mut self) {
        self.checkpoint();
        self.rows.retain(|key, _| !(key[0] == b'Q' && [4, 5, 14, 15].contains(&key[5])));
        for (text, (id, seq, until)) in self.keys.iter().filter(|(_, known)| known.2 > self.now) {
            let mut value = [&[1][..], &id.0].concat();
            encode_varint(seq.map_or(0, |seq| seq + 1), &mut value);
            encode_varint(*until, &mut value);
            value.extend(text.bytes());
            self.rows.insert([b"Q\0\0\0\0\x04", text.as_bytes()].concat(), value);
        }
        for at in self.delayed.keys() {
            let key = [&b"Q\0\0\0\0\x05"[..], &at.due.to_be_bytes(), &at.number.to_be_bytes()];
            // The version and the size are 1. There is no ordering key and no expiry.
            self.rows.insert(key.concat(), [&[1, 1][..], &[0; 9]].concat());
        }
        self.restart();
    }

    fn check(&self, context: &str) {
        self.state.check_invariants();
        for key in (0..KEYS).map(|key| key.to_string()) {
            assert_eq!(self.admit(&key, KeyMemory::Ample), Ok(self.expected(&key)), "{context}");
        }
        let delayed = self.queue().delayed();
        assert!(delayed.iter().map(|(at, _)| at).eq(self.delayed.keys().copied()), "{context}");
        assert!(self.delayed.keys().all(|at| delayed.key_of(at.number) == Some(*at)), "{context}");
    }

    /// Returns the size of the queue's rows of these kinds.
    fn stored_bytes(&self, kinds: &[u8]) -> usize {
        let rows = self.rows.iter().filter(|(key, _)| key[0] == b'Q' && kinds.contains(&key[5]));
        rows.map(|(_, value)| value.len()).sum()
    }
}

#[test]
fn keys_and_delays_survive_restarts_and_migrations() {
    for seed in 0..6 {
        let mut dice = Random::new(seed);
        let mut world = World::new();
        for step in 0..80 {
            match dice.below(20) {
                0..5 => (0..dice.below(1_500)).for_each(|_| {
                    let delay = dice.one_in(2).then(|| dice.within(1, 600_000));
                    world.publish(dice.below(KEYS), delay);
                }),
                5..7 => world.pass(dice.below(200_000)),
                7 => world.cancel(|_| !dice.one_in(5)),
                8 => world.forget(&mut dice),
                9 => {
                    let options = with_window(*dice.pick(&[1_000, 300_000, u64::MAX]).unwrap());
                    world.apply(Body::QueueUpdated { queue: QUEUE, options });
                }
                10..16 => {
                    world.state.limit_packing(if step % 3 == 0 { u64::MAX } else { 0 });
                    world.checkpoint();
                }
                16..18 => world.unpack(),
                _ => {
                    world.check(&format!("seed {seed}, before the restart in step {step}"));
                    world.restart();
                }
            }
        }

        world.checkpoint();
        world.restart();
        world.check(&format!("seed {seed}"));
    }
}

#[test]
fn a_checkpoint_appends_a_few_rows_and_expiry_deletes_all_of_them() {
    let mut dice = Random::new(1);
    let mut world = World::new();
    let mut publish = |world: &mut World| {
        (0..2_000).for_each(|_| world.publish(dice.next(), Some(dice.within(1, 100_000))));
    };
    publish(&mut world);
    world.unpack();

    for _ in 0..2 {
        publish(&mut world);
        assert!(world.checkpoint() < 12);
        assert_eq!(world.stored_bytes(&[4, 5]), 0, "single rows are left");
    }

    let before = world.stored_bytes(&[15]);
    world.cancel(|at| at.number % 100 != 0);
    world.checkpoint();
    assert!(world.stored_bytes(&[15]) < before / 4, "sparse blocks are rewritten");

    world.pass(300_000);
    while world.state.evict_keys(world.now) {}
    world.checkpoint();
    assert_eq!((world.stored_bytes(&[14, 15]), world.state.key_bytes()), (0, 0));
}

#[test]
fn delayed_messages_keep_single_rows_until_there_is_memory_to_pack_them() {
    let mut world = World::new();
    for key in 0..100 {
        world.publish(key, Some(1_000 + key));
    }
    world.unpack();

    for (key, bytes, is_packed) in [(100, 1_000, false), (101, 100_000, true), (102, 0, true)] {
        world.state.limit_packing(bytes);
        world.publish(key, Some(5_000));
        world.cancel(|at| at.number == key - 50);
        world.checkpoint();
        assert_eq!(world.stored_bytes(&[15]) > 0, is_packed);
        assert_eq!(world.stored_bytes(&[4, 5]) == 0, is_packed);

        world.restart();
        world.check(&format!("with {bytes} bytes"));
    }
}

#[test]
fn the_key_budget_refuses_no_queue_below_its_dedup_max_keys() {
    let mut world = World::new();
    (0..100).for_each(|key| world.publish(key, None));
    let used = world.state.key_bytes();
    let levels = [used + 1, used].map(|budget| world.state.key_memory(budget));
    assert_eq!(levels, [KeyMemory::Ample, KeyMemory::Low]);

    assert_eq!(world.admit("new", KeyMemory::Low), Ok(Admission::New));
    assert_eq!(world.admit("7", KeyMemory::Low), Ok(world.expected("7")));

    let options = QueueOptions { dedup_max_keys: 101, ..QueueOptions::for_new_queues() };
    world.apply(Body::QueueUpdated { queue: QUEUE, options });
    assert_eq!(world.admit("new", KeyMemory::Low), Ok(Admission::New));
    world.publish(100, None);
    assert!(matches!(world.admit("new", KeyMemory::Ample), Err(Rejection::DedupFull { .. })));

    world.apply(Body::QueueDeleted { queue: QUEUE });
    assert_eq!(world.state.key_bytes(), 0);
}
