//! Proves that the fixtures hold every kind of entry and row, in each form that releases wrote. The
//! decoders decide which kinds exist, so a new kind fails this test until it is in a fixture or in
//! [`UNRELEASED`].

use std::collections::BTreeSet;
use std::path::Path;

use qwerq_core::entry::EntryKind;
use qwerq_core::{Body, DecodeError, Entry, QueueOptions, State};
use qwerq_storage::files::DiskFiles;
use qwerq_storage::journal::{self, Journal, Record};
use qwerq_storage::store::{Store, StoreOptions};

use super::fixture::Fixture;
use crate::support::tool;

/// The kinds that no release has written yet. The next release's fixtures empty this list.
const UNRELEASED: &[Kind] =
    &[Kind::Entry(EntryKind::KeysEvicted.byte()), Kind::QueueRow(17), Kind::QueueRow(18)];

/// The kinds of a cluster's journal records: the start of a term, a membership, and a turn.
const RAFT_RECORDS: [u8; 3] = [64, 65, TURN];

/// The record that holds the entries of one turn of a cluster's leader.
const TURN: u8 = 66;

/// The row in which a cluster's node keeps its Raft state. The core does not read it.
const RAFT_ROW: Kind = Kind::Row('C');

/// The byte after the zeros in the key of a row that is stored as a descriptor file: the wall
/// clock, a client, an audited change and refusal, handled messages, and the broker id.
const PSEUDO_FILES: [u8; 6] = [0, 1, 2, 3, 4, 9];

/// The entries that are stored under the kind of another one.
const PSEUDO_ENTRIES: [&str; 5] =
    ["KeysForgotten", "WallClock", "ClientSeen", "ClientsWatched", "Audited"];

/// The values that begin with the number of their form, and the forms that releases have written.
const FORMS: [(&str, &[u8]); 7] = [
    ("queue", &[1, 11]),
    ("options in a row", OPTIONS_FORMS),
    ("options in an entry", OPTIONS_FORMS),
    ("contract", &[2, 3]),
    ("group", &[1, 5, 9, 10, 13]),
    ("controls", &[4, 9, 12, 13]),
    ("token", &[2, 6, 11, 13]),
];

const OPTIONS_FORMS: &[u8] = &[1, 4, 5, 6, 8, 9, 12, 13, 14];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Entry(u8),
    PseudoEntry(&'static str),
    RaftRecord(u8),
    Row(char),
    QueueRow(u8),
    PseudoFile(u8),
    Form(&'static str, u8),
}

#[test]
fn every_kind_of_entry_and_row_is_in_a_fixture() {
    if !tool::are_installed(&["tar", "xz"]) {
        return;
    }
    let mut found = BTreeSet::new();
    for fixture in Fixture::releases().iter().flat_map(|release| Fixture::all_of(release)) {
        collect(fixture.unpack().path(), &mut found);
    }

    let known = known_kinds();
    let unknown: Vec<_> = found.difference(&known).collect();
    assert!(unknown.is_empty(), "releases have stored these kinds: {unknown:?}");

    let missing: BTreeSet<_> = known.difference(&found).collect();
    assert_eq!(missing, UNRELEASED.iter().collect(), "these kinds are in no fixture");
}

/// Returns the kinds that this version reads.
fn known_kinds() -> BTreeSet<Kind> {
    let mut known = BTreeSet::from([RAFT_ROW]);
    for byte in 0..=u8::MAX {
        known.extend(EntryKind::from_byte(byte).map(|_| Kind::Entry(byte)));
        known.extend(is_read(&[byte]).then_some(Kind::Row(byte.into())));
        known.extend(is_read(&[b'Q', 0, 0, 0, 0, byte]).then_some(Kind::QueueRow(byte)));
    }
    known.extend(PSEUDO_ENTRIES.map(Kind::PseudoEntry));
    known.extend(RAFT_RECORDS.map(Kind::RaftRecord));
    known.extend(PSEUDO_FILES.map(Kind::PseudoFile));
    for (value, forms) in FORMS {
        known.extend(forms.iter().map(|form| Kind::Form(value, *form)));
    }
    known
}

/// Returns whether a row with this key has a decoder, which fails on an empty value. Other rows are
/// refused as newer, or skipped as optional.
fn is_read(key: &[u8]) -> bool {
    let mut state = State::default();
    state.apply(Entry { now: 1, body: state.create_queue("any", QueueOptions::frozen()) });

    // A token's row takes any value, but only a name in UTF-8.
    let key = [key, &[0xff]].concat();
    !matches!(state.load(&key, &[]), Ok(()) | Err(DecodeError::Newer { .. }))
}

/// Adds the kinds that a broker reads when it opens the directory.
fn collect(data: &Path, found: &mut BTreeSet<Kind>) {
    let store = Store::open(&data.join("store"), StoreOptions::default()).expect("a store");
    let each_row = |key: &[u8], value: &[u8]| {
        found.extend(kinds_of_row(key, value));
        Ok::<(), DecodeError>(())
    };
    store.load(each_row).expect("the store is sound");

    let files = DiskFiles::open(&data.join("journal")).expect("a journal");
    let options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    let applied = store.applied().expect("the store is sound");
    let mut each_record = |record: Record<'_>| {
        if RAFT_RECORDS.contains(&record.kind) {
            found.insert(Kind::RaftRecord(record.kind));
        }
        for (kind, payload) in entries(&record) {
            found.extend(kinds_of_entry(kind, payload));
        }
        Ok(())
    };
    Journal::open(files, options, applied, &mut each_record).expect("the journal is sound");
}

/// Returns the kind and the payload of each entry in a record.
fn entries<'a>(record: &Record<'a>) -> Vec<(u8, &'a [u8])> {
    if !RAFT_RECORDS.contains(&record.kind) {
        return vec![(record.kind, record.payload)];
    }

    // A turn has 16 bytes of header, then the kind, the length and the payload of each entry.
    let mut rest = if record.kind == TURN { &record.payload[16..] } else { &[] };
    let mut entries = Vec::new();
    while let [kind, after_kind @ ..] = rest {
        let (length, after_length) = after_kind.split_first_chunk().expect("a length");
        let (payload, next) = after_length.split_at(u32::from_le_bytes(*length) as usize);
        entries.push((*kind, payload));
        rest = next;
    }
    entries
}

fn kinds_of_entry(kind: u8, payload: &[u8]) -> Vec<Kind> {
    // The version, the time and the queue's id come first.
    let after_queue = || skip_varints(payload, 3);
    let with_options = |form| vec![Kind::Entry(kind), Kind::Form("options in an entry", form)];

    match Entry::decode(kind, payload).expect("this version reads the entry").body {
        Body::KeysForgotten { .. } => vec![Kind::PseudoEntry("KeysForgotten")],
        Body::WallClock { .. } => vec![Kind::PseudoEntry("WallClock")],
        Body::ClientSeen { .. } => vec![Kind::PseudoEntry("ClientSeen")],
        Body::ClientsWatched => vec![Kind::PseudoEntry("ClientsWatched")],
        Body::Audited { .. } => vec![Kind::PseudoEntry("Audited")],
        Body::QueueCreated { .. } => with_options(skip_text(after_queue())[0]),
        Body::QueueUpdated { .. } => with_options(after_queue()[0]),
        _ => vec![Kind::Entry(kind)],
    }
}

fn kinds_of_row(key: &[u8], value: &[u8]) -> Vec<Kind> {
    let mut kinds = vec![Kind::Row(key[0].into())];
    match key {
        [b'Q', _, _, _, _, part, ..] => {
            kinds.push(Kind::QueueRow(*part));
            match part {
                0 => {
                    // The name, the creation time, two counters and the active version come first.
                    let options = skip_varints(skip_text(&value[1..]), 4);
                    kinds.push(Kind::Form("queue", value[0]));
                    kinds.push(Kind::Form("options in a row", options[0]));
                }
                1 => kinds.push(Kind::Form("contract", value[0])),
                2 => kinds.push(Kind::Form("group", value[0])),
                7 => kinds.push(Kind::Form("controls", value[0])),
                _ => {}
            }
        }
        [b'F', hash @ ..] if hash[..11] == [0; 11] => kinds.push(Kind::PseudoFile(hash[11])),
        // The first form has no prefix. Later ones begin with a 0 and their number.
        [b'T', ..] => kinds.push(Kind::Form("token", if value[0] == 0 { value[1] } else { 2 })),
        _ => {}
    }
    kinds
}

fn skip_varints(mut bytes: &[u8], count: usize) -> &[u8] {
    for _ in 0..count {
        prost::encoding::decode_varint(&mut bytes).expect("a varint");
    }
    bytes
}

fn skip_text(mut bytes: &[u8]) -> &[u8] {
    let length = prost::decode_length_delimiter(&mut bytes).expect("a length");
    &bytes[length..]
}
