//! Tests large messages that stay in the journal, with a journal that reuses segments as early as
//! possible.

use std::io;
use std::sync::{Arc, Mutex};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::{Applied, MessageRange, RemovedRange, Store, StoreOptions};
use super::*;

const SEGMENT_BYTES: usize = 64 << 10;

const OPTIONS: StoreOptions = StoreOptions {
    map_bytes: 1 << 30,
    chunk_bytes: 32 << 10,
    sync_delay: std::time::Duration::ZERO,
    segment_bytes: 64 << 10,
};

/// Segments by number; the last one is written to.
#[derive(Clone, Default)]
struct Journal(Arc<Mutex<BTreeMap<u32, Vec<u8>>>>);

impl Journal {
    fn append(&self, payload: &[u8]) -> Location {
        let mut segments = self.0.lock().unwrap();
        let last = segments
            .last_key_value()
            .map_or((0, SEGMENT_BYTES), |(number, segment)| (*number, segment.len()));
        let number = if last.1 + payload.len() > SEGMENT_BYTES { last.0 + 1 } else { last.0 };
        let segment = segments.entry(number).or_default();
        let offset = u32::try_from(segment.len()).unwrap();
        segment.extend_from_slice(payload);
        Location {
            segment: number,
            offset,
            len: u32::try_from(payload.len()).unwrap(),
            crc: crc32c::crc32c(payload),
        }
    }

    fn open_segment(&self) -> Option<u32> {
        self.0.lock().unwrap().last_key_value().map(|(number, _)| *number)
    }

    /// Deletes the segments that are neither pinned nor open.
    fn recycle(&self, kept: &BTreeSet<u32>) {
        let open = self.open_segment();
        self.0.lock().unwrap().retain(|number, _| Some(*number) == open || kept.contains(number));
    }

    fn flip(&self, location: Location) {
        self.0.lock().unwrap().get_mut(&location.segment).unwrap()[location.offset as usize] ^= 3;
    }
}

impl Payloads for Journal {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        let segments = self.0.lock().unwrap();
        let segment = segments
            .get(&location.segment)
            .ok_or_else(|| io::Error::other("the segment was reused"))?;
        let start = location.offset as usize;
        out.clear();
        out.extend_from_slice(&segment[start..start + location.len as usize]);
        Ok(())
    }
}

fn key(queue: u32, number: u64) -> MessageKey {
    MessageKey { queue, space: MessageKey::LIVE, number }
}

fn payload(key: MessageKey, bytes: usize) -> Vec<u8> {
    let mut text = format!("{key};").into_bytes();
    text.resize(bytes.max(text.len()), b'.');
    text
}

/// Writes messages of a queue to the journal.
fn run(journal: &Journal, first: MessageKey, sizes: &[usize]) -> MessageRange {
    let append =
        |(number, bytes): (u64, &usize)| journal.append(&payload(first.at(number), *bytes));
    MessageRange { first, locations: (first.number..).zip(sizes).map(append).collect() }
}

/// Reads all messages of a queue.
fn read(store: &Store, journal: &Journal, queue: u32) -> BTreeMap<MessageKey, Vec<u8>> {
    let reader = store.reader().with_journal(journal.clone());
    let mut found = BTreeMap::new();
    let mut in_order = crate::store::MessageReader::new(reader.clone());
    let read = store.snapshot().unwrap().with_journal(journal.clone()).read(|piece| {
        if let crate::store::Piece::Message(key, bytes) = piece
            && key.queue == queue
        {
            assert_eq!(in_order.with(key, <[u8]>::to_vec)?.as_deref(), Some(bytes));
            assert!(found.insert(key, bytes.to_vec()).is_none(), "{key} is given once");
        }
        Ok::<_, StoreError>(())
    });
    read.unwrap();
    for (key, bytes) in found.iter().step_by(7) {
        assert_eq!(reader.read(*key).unwrap().as_ref(), Some(bytes));
    }
    found
}

#[test]
fn pinned_messages_stay_readable_and_sparse_segments_are_unpinned() {
    let mut stayed = 0;
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::default();
        let mut store = Store::open(dir.path(), OPTIONS).unwrap();
        let mut model: BTreeMap<MessageKey, (Vec<u8>, Location)> = BTreeMap::new();
        let mut next = [0; 3];
        for round in 1..25 {
            let mut checkpoint = Checkpoint {
                applied: Applied { term: 1, index: round, crc: 0 },
                ..Checkpoint::default()
            };
            for (queue, next) in (0..).zip(&mut next) {
                if random.random_ratio(1, 3) {
                    continue;
                }
                let large = if random.random_ratio(3, 4) { 2_000..9_000 } else { 30..600 };
                let sizes: Vec<usize> = (0..random.random_range(1..40))
                    .map(|_| random.random_range(large.clone()))
                    .collect();
                let run = run(&journal, key(queue, *next), &sizes);
                for (number, (bytes, location)) in (*next..).zip(sizes.iter().zip(&run.locations)) {
                    model.insert(
                        key(queue, number),
                        (payload(key(queue, number), *bytes), *location),
                    );
                }
                *next += sizes.len() as u64;
                checkpoint.messages.push(run);
            }

            for _ in 0..random.random_range(0..4) {
                let queue = random.random_range(0..3);
                let end = next[queue as usize];
                let start = random.random_range(0..=end);
                let numbers = start..start + random.random_range(0..100);
                model.retain(|key, _| key.queue != queue || !numbers.contains(&key.number));
                checkpoint.removed.push(RemovedRange { queue, space: MessageKey::LIVE, numbers });
            }

            if random.random_ratio(1, 12) {
                model.retain(|key, _| key.queue != 1);
                checkpoint.dropped_queues.push(1);
            }
            checkpoint.open_segment = journal.open_segment();
            let done = store.checkpoint(checkpoint, &journal).unwrap();
            journal.recycle(&done.kept);
            if random.random_ratio(1, 5) {
                drop(store);
                store = Store::open(dir.path(), OPTIONS).unwrap();
            }

            assert_eq!(store.pinned_segments().unwrap(), done.kept);
            for queue in 0..3 {
                let expected = model
                    .iter()
                    .filter(|(key, _)| key.queue == queue)
                    .map(|(key, (payload, _))| (*key, payload.clone()));
                assert!(
                    read(&store, &journal, queue) == expected.collect(),
                    "seed {seed}, round {round}, queue {queue}"
                );
            }

            for segment in
                done.kept.iter().filter(|segment| Some(**segment) != journal.open_segment())
            {
                let left = model
                    .values()
                    .filter(|(_, location)| location.segment == *segment)
                    .map(|(payload, _)| payload.len());
                assert!(
                    left.sum::<usize>() * 4 >= SEGMENT_BYTES,
                    "seed {seed}, round {round}: hardly anything is left in {segment}"
                );
            }
            stayed += done.kept.len();
        }

        store.copy_pinned(&journal).unwrap();
        assert!(store.pinned_segments().unwrap().is_empty());
        journal.recycle(&BTreeSet::new());
        for queue in 0..3 {
            let expected = model
                .iter()
                .filter(|(key, _)| key.queue == queue)
                .map(|(key, (payload, _))| (*key, payload.clone()));
            assert!(
                read(&store, &journal, queue) == expected.collect(),
                "seed {seed}: all is in the store"
            );
        }
    }
    assert!(stayed > 1_000, "{stayed}");
}

#[test]
fn a_damaged_message_in_the_journal_is_named_and_the_others_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::default();
    let store = Store::open(dir.path(), OPTIONS).unwrap();
    let run = run(&journal, key(1, 0), &[5_000; 12]);
    let damaged = run.locations[4];
    let checkpoint = Checkpoint {
        messages: vec![run],
        open_segment: journal.open_segment(),
        ..Checkpoint::default()
    };
    assert_eq!(store.checkpoint(checkpoint, &journal).unwrap().kept.len(), 1);

    journal.flip(damaged);
    let reader = store.reader().with_journal(journal.clone());
    for number in 0..12 {
        match reader.read(key(1, number)) {
            Err(StoreError::CorruptMessage(found)) => assert_eq!((number, found), (4, key(1, 4))),
            found => assert_eq!(found.unwrap(), Some(payload(key(1, number), 5_000))),
        }
    }

    assert_eq!(reader.remains(key(1, 4)).unwrap().len(), 5_000);
    store.copy_pinned(&journal).unwrap();
    assert!(
        matches!(reader.read(key(1, 4)), Err(StoreError::CorruptMessage(_))),
        "it does not get a checksum that matches"
    );
    assert_eq!(reader.read(key(1, 5)).unwrap(), Some(payload(key(1, 5), 5_000)));
}
