//! Stores the audit trail of changes and refused requests. The shard creates the records. This
//! module reads only their principal and action, to share the capacity fairly.
//!
//! Refusals have a list of their own, so that a flood of refused requests cannot evict changes.
//! Records are numbered in the order of their arrival. If a list is full, the principal with the
//! most records loses the oldest ones (docs/adr/security/0038).
//!
//! The entries and rows are stored as descriptor files under pseudo hashes, like those of
//! `seen_clients.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::encoding::codec::Decoder;
use crate::ids::Millis;

/// The kind of an audit record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audited {
    /// A change was made.
    Change,
    /// A request was refused.
    Refusal,
}

const DAY_MS: Millis = 24 * 60 * 60 * 1_000;

/// Returns the limits of a list: its bytes including overhead, and the age of its records.
const fn bounds(list: Audited) -> (usize, Millis) {
    match list {
        Audited::Change => (8 << 20, 400 * DAY_MS),
        Audited::Refusal => (1 << 20, 30 * DAY_MS),
    }
}

/// The approximate overhead of a record.
const RECORD_BYTES: usize = 64;

/// The fields of `AuditRecord` in wire.proto by which records share a full list: `who`, then
/// `action`, then `client`.
const SHARED_BY: [u64; 3] = [3, 7, 6];

/// A full list frees this fraction of its space at once, because an eviction reads all records.
const FREED_PART: usize = 32;

/// The prefix of a record's pseudo hash. The list's byte, the time and the number follow.
const MARK: [u8; 11] = [0; 11];

/// The key of a record. It is stored where a descriptor file has its hash.
type PseudoHash = [u8; 32];

/// All records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Audit {
    changes: List,
    refusals: List,
    /// The number of the next record.
    next: u64,
    /// The keys of the rows that the next checkpoint writes or deletes.
    dirty: Vec<PseudoHash>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct List {
    records: BTreeMap<u64, (Millis, Arc<[u8]>)>,
    /// Their total size, including overhead.
    bytes: usize,
}

/// Returns the pseudo hash of a record.
pub(crate) fn pseudo_hash(list: Audited, at: Millis, number: u64) -> PseudoHash {
    let mut pseudo_hash = [0; 32];
    pseudo_hash[11] = match list {
        Audited::Change => 2,
        Audited::Refusal => 3,
    };
    pseudo_hash[12..20].copy_from_slice(&at.to_be_bytes());
    pseudo_hash[20..28].copy_from_slice(&number.to_be_bytes());
    pseudo_hash
}

/// Parses the list, time and number from a pseudo hash. Returns `None` if it does not belong to an
/// audit record.
pub(crate) fn parse_pseudo_hash(pseudo_hash: &PseudoHash) -> Option<(Audited, Millis, u64)> {
    let list = match pseudo_hash.strip_prefix(&MARK)?.first()? {
        2 => Audited::Change,
        3 => Audited::Refusal,
        _ => return None,
    };
    let number =
        |at: usize| u64::from_be_bytes(pseudo_hash[at..at + 8].try_into().expect("8 bytes"));
    (pseudo_hash[28..] == [0; 4]).then(|| (list, number(12), number(20)))
}

impl Audit {
    /// Returns the number of the next record.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// Returns the records before a number, newest first.
    pub(crate) fn before(&self, number: u64) -> impl Iterator<Item = (u64, Audited, &[u8])> {
        let mut changes = self.changes.before(number).peekable();
        let mut refusals = self.refusals.before(number).peekable();
        std::iter::from_fn(move || {
            let change = changes.peek().map(|(number, _)| *number);
            match change > refusals.peek().map(|(number, _)| *number) {
                true => changes.next().map(|(number, record)| (number, Audited::Change, record)),
                false => refusals.next().map(|(number, record)| (number, Audited::Refusal, record)),
            }
        })
    }

    /// Adds a record, and evicts old or surplus ones. If its number is taken, it gets the next free
    /// number.
    pub(crate) fn add(&mut self, now: Millis, what: Audited, number: u64, record: Vec<u8>) {
        let number = number.max(self.next);
        self.next = number + 1;
        self.dirty.push(pseudo_hash(what, now, number));
        let list = self.list(what);
        list.insert(number, now, record.into());
        let (bytes_max, age_max) = bounds(what);
        let is_old = |(_, (at, _)): &(&u64, &(Millis, Arc<[u8]>))| at.saturating_add(age_max) < now;
        let old: Vec<u64> =
            list.records.iter().take_while(is_old).map(|(number, _)| *number).collect();
        self.remove(what, old);
        let list = self.list(what);
        if list.bytes > bytes_max {
            let mut surplus = Vec::new();
            let records =
                list.records.iter().map(|(number, (_, record))| (*number, &**record)).collect();
            share(records, &SHARED_BY, bytes_max - bytes_max / FREED_PART, &mut surplus);
            self.remove(what, surplus);
        }
    }

    fn remove(&mut self, what: Audited, numbers: Vec<u64>) {
        for number in numbers {
            let list = self.list(what);
            let (at, record) =
                list.records.remove(&number).expect("the caller has found it in the list");
            list.bytes -= record.len() + RECORD_BYTES;
            self.dirty.push(pseudo_hash(what, at, number));
        }
    }

    fn list(&mut self, what: Audited) -> &mut List {
        match what {
            Audited::Change => &mut self.changes,
            Audited::Refusal => &mut self.refusals,
        }
    }

    /// Takes the rows that have changed since the last call. A value of `None` deletes the row.
    pub(crate) fn take_rows(&mut self) -> BTreeMap<PseudoHash, Option<Vec<u8>>> {
        let dirty = std::mem::take(&mut self.dirty);
        let row = |pseudo_hash: &PseudoHash| {
            let (what, _, number) =
                parse_pseudo_hash(pseudo_hash).expect("only such places are noted");
            let list = if what == Audited::Change { &self.changes } else { &self.refusals };
            list.records.get(&number).map(|(_, record)| record.to_vec())
        };
        dirty.into_iter().map(|pseudo_hash| (pseudo_hash, row(&pseudo_hash))).collect()
    }

    /// Loads a row at startup.
    pub(crate) fn load(&mut self, what: Audited, at: Millis, number: u64, record: &[u8]) {
        self.next = self.next.max(number.saturating_add(1));
        self.list(what).insert(number, at, record.into());
    }
}

impl List {
    fn before(&self, number: u64) -> impl Iterator<Item = (u64, &[u8])> {
        self.records.range(..number).rev().map(|(number, (_, record))| (*number, &**record))
    }

    fn insert(&mut self, number: u64, at: Millis, record: Arc<[u8]>) {
        self.bytes += record.len() + RECORD_BYTES;
        if let Some((_, former)) = self.records.insert(number, (at, record)) {
            self.bytes -= former.len() + RECORD_BYTES;
        }
    }
}

/// Divides `room` bytes among records, which are sorted oldest first, and returns the bytes that
/// they use. The numbers of the records that do not fit are added to `surplus`.
///
/// Each value of the first of `fields` gets an equal share, which is subdivided by the next field.
/// The unused part of a small share goes to the larger ones.
fn share(records: Vec<(u64, &[u8])>, fields: &[u64], room: usize, surplus: &mut Vec<u64>) -> usize {
    let bytes = |records: &[(u64, &[u8])]| {
        records.iter().map(|(_, record)| record.len() + RECORD_BYTES).sum::<usize>()
    };
    let mut used = bytes(&records);
    let Some((field, further)) = fields.split_first().filter(|_| used > room) else {
        for (number, record) in records {
            if used <= room {
                break;
            }
            used -= record.len() + RECORD_BYTES;
            surplus.push(number);
        }
        return used;
    };

    let mut by_value: BTreeMap<&[u8], Vec<(u64, &[u8])>> = BTreeMap::new();
    for (number, record) in records {
        by_value
            .entry(text_field(record, *field).unwrap_or_default())
            .or_default()
            .push((number, record));
    }

    let mut parts: Vec<_> = by_value.into_values().collect();
    parts.sort_by_cached_key(|part| (bytes(part), part.last().map(|(number, _)| *number)));
    let mut left = room;
    for (waiting, part) in (1..=parts.len()).rev().zip(parts) {
        left -= share(part, further, left / waiting, surplus);
    }
    room - left
}

/// Returns a length-delimited field of a protobuf message that has only varint and length-delimited
/// fields.
fn text_field(message: &[u8], field: u64) -> Option<&[u8]> {
    let mut from = Decoder::new(message);
    loop {
        let tag = from.varint().ok()?;
        if tag & 7 != 2 {
            from.varint().ok()?;
            continue;
        }
        let text = from.bytes().ok()?;
        if tag >> 3 == field {
            return Some(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(audit: &Audit) -> Vec<(u64, &[u8])> {
        audit.before(u64::MAX).map(|(number, _, record)| (number, record)).collect()
    }

    #[test]
    fn changes_and_refusals_share_one_order_and_round_trip() {
        let mut audit = Audit::default();
        for (what, record) in
            [(Audited::Change, b"a"), (Audited::Refusal, b"b"), (Audited::Change, b"c")]
        {
            // Two entries of a batch may have been given the same number.
            audit.add(5, what, 0, record.to_vec());
        }
        assert_eq!(told(&audit), [(2, &b"c"[..]), (1, b"b"), (0, b"a")]);
        let mut loaded = Audit::default();
        for (pseudo_hash, row) in audit.take_rows() {
            let (what, at, number) =
                parse_pseudo_hash(&pseudo_hash).expect("it is the key of a record");
            loaded.load(what, at, number, &row.expect("it is new"));
        }
        assert_eq!(loaded, audit);
    }

    #[test]
    fn refusals_evict_only_other_refusals() {
        let mut audit = Audit::default();
        audit.add(1, Audited::Change, 0, b"kept".to_vec());
        for _ in 0..3 {
            audit.add(2, Audited::Refusal, 0, vec![7; 450 << 10]);
        }
        let left: Vec<_> = audit.before(3).map(|(number, what, _)| (number, what)).collect();
        assert_eq!(left, [(2, Audited::Refusal), (0, Audited::Change)]);
        let gone = audit.take_rows().into_values().filter(Option::is_none).count();
        assert_eq!(gone, 1);
    }

    #[test]
    fn flooding_client_evicts_only_its_own_oldest_records() {
        let record = |texts: [&str; 3]| {
            let mut record = Vec::new();
            SHARED_BY.iter().zip(texts).for_each(|(field, text)| {
                record.push(u8::try_from(field << 3 | 2).expect("a small number"));
                crate::encoding::codec::put_bytes(&mut record, text.as_bytes());
            });
            record.resize(4 << 10, 0);
            record
        };
        let flood = ["shop", "queue.create", "app"];
        let mut audit = Audit::default();
        for other in [
            ["admin", "queue.create", "app"],
            ["shop", "queue.delete", "app"],
            ["shop", "queue.create", "qwer-q"],
        ] {
            audit.add(1, Audited::Change, 0, record(other));
        }

        (0..3_000).for_each(|_| audit.add(1, Audited::Change, 0, record(flood)));
        let left: Vec<u64> = audit.changes.records.keys().copied().collect();
        assert!(audit.changes.bytes <= bounds(Audited::Change).0 && left.len() > 1_900);
        assert_eq!(left, (0..3).chain(left[3]..3_003).collect::<Vec<_>>());
    }

    #[test]
    fn change_record_is_deleted_after_400_days() {
        let mut audit = Audit::default();
        audit.add(DAY_MS, Audited::Change, 0, b"a".to_vec());
        audit.add(401 * DAY_MS, Audited::Change, 0, b"b".to_vec());
        assert_eq!(told(&audit).len(), 2);
        audit.add(401 * DAY_MS + 1, Audited::Change, 0, b"c".to_vec());
        assert_eq!(told(&audit), [(2, &b"c"[..]), (1, b"b")]);
    }
}
