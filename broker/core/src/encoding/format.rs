//! The data format version, which is shared by entries, rows and the store.
//!
//! Every format up to [`Format::NEWEST`] is read. Data is written in [`Format::PREVIOUS`] until the
//! entry [`Body::FormatRaised`](crate::Body::FormatRaised) is applied, which a cluster's leader
//! proposes once all members can read it. So a writer may use what only the newest format has if
//! [`State::format`](crate::State::format) is that format. docs/adr/storage/0027 explains the
//! design.
//!
//! # Optional kinds
//!
//! A reader refuses an entry or a row of a kind that it does not know, unless the kind is in one of
//! the ranges below. It skips those.
//!
//! Use an optional kind only for data that may be lost or stale, such as a history. Data that
//! changes a delivery, such as a priority or a schedule, needs a required kind and a new format: a
//! node that skipped it would deliver differently.
//!
//! # Data in older fields
//!
//! This data is stored in fields that were made for something else. **The list is closed.** New
//! data gets a field or a kind of its own.
//!
//! | data | stored as | defined in |
//! |---|---|---|
//! | audit records | descriptor files that no contract uses | `history/audit.rs` |
//! | known clients | the same | `history/seen_clients.rs` |
//! | messages that a group has handled | the same | `queue/handled.rs` |
//! | the broker id | the same | the broker's `shard/broker_id.rs` |
//! | steps of the wall clock, in the store | the same | `encoding/row.rs` |
//! | steps of the wall clock, in the journal | settlements of a group that does not exist | `entry/pseudo_settlements.rs` |
//! | forgotten idempotency keys | the same | `entry/pseudo_settlements.rs` |
//! | ranges that a group has missed | intervals of length 0 | `group/mod.rs` |
//! | a snooze | a nack that keeps the count; the group's row lists the attempt twice | `group/mod.rs` |
//! | `rules = "warn"` | a redundant byte in the varint of the queue's mode | `queue/stored_options.rs` |
//! | a front end's attachment | a field of the stored message that clients ignore | `encoding/stored.rs` |
//! | owners | the labels `owner` and `owner.groups` | the broker's `shard/inspect/owners.rs` |
//! | a queue's router | the labels `router` and `router.former` | `qwerq_proto::router` |

use std::ops::RangeInclusive;

use crate::encoding::codec::{DecodeError, Decoder};

/// The optional kinds of entries. Kinds from 64 on are the records of a cluster.
pub(crate) const OPTIONAL_ENTRIES: RangeInclusive<u8> = 48..=63;

/// The optional kinds of rows, by the first byte of the key.
pub(crate) const OPTIONAL_ROWS: RangeInclusive<u8> = b'a'..=b'z';

/// The optional kinds of a queue's rows, by the byte after the queue's id. Such a row is deleted
/// with its queue.
pub(crate) const OPTIONAL_QUEUE_ROWS: RangeInclusive<u8> = 128..=255;

/// A data format version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Format(pub u8);

impl Format {
    /// The first format.
    pub const FIRST: Format = Format(1);

    /// Adds lanes, priorities, limits, pauses, delay keys and schedules.
    pub(crate) const FLOW_CONTROL: Format = Format(4);

    /// Adds enforced value rules, and the filters of groups.
    pub(crate) const VALUES: Format = Format(5);

    /// Adds declared groups.
    pub(crate) const GROUPS: Format = Format(6);

    /// Adds named dead letter queues, labels and receipts.
    pub(crate) const RECEIPTS: Format = Format(8);

    /// Adds records, fan-in, bursts, and stored leases with receipts.
    pub(crate) const RECORDS: Format = Format(9);

    /// Adds stored leases that a client can claim, and packed rows.
    pub(crate) const CLAIMS: Format = Format(10);

    /// Adds dead letter handlers.
    pub(crate) const HANDLERS: Format = Format(11);

    /// Adds the options `redrive_scope` and `on_incompatible`.
    pub(crate) const MISREADS: Format = Format(12);

    /// Adds the records of `apply`, and the permission `check`.
    pub(crate) const DECLARATIONS: Format = Format(14);

    /// Adds the origin of a queue that is a copy.
    pub(crate) const COPIES: Format = Format(14);

    /// Adds stored unique keys, the option `unique_until`, and `on_full = "drop-settled"`.
    pub(crate) const UNIQUE_KEYS: Format = Format(14);

    /// Adds the file that marks a directory whose broker has required a token.
    pub const PROTECTION_MARKER: Format = Format(14);

    /// Adds `max_bytes = "auto"`.
    pub const AUTO_SIZE: Format = Format(15);

    /// Adds the unmatched messages that are held back in their queue.
    pub(crate) const HELD_BACK: Format = Format(15);

    /// Adds placeholder queues, and the undone groups of a record of `apply`. From here on, every
    /// node that may lead a cluster serves DEFINE.
    pub const DEFINITIONS: Format = Format(15);

    /// Adds `dedup_window = "auto"`, and the entry and the row for the eviction of old keys.
    pub const OLD_KEYS: Format = Format(15);

    /// Adds no entry. From here on, no node takes the end of an extra try for a snooze.
    pub const EXTRA_TRIES: Format = Format(15);

    /// Adds stored leases that are detached, as those of REST are.
    pub const DETACHED_LEASES: Format = Format(15);

    /// Adds no entry. From here on, a seek that moves a group back resets its count of filtered
    /// messages.
    pub(crate) const FILTERED_RESET: Format = Format(15);

    /// The newest format that the last release reads. A cluster writes it during a rolling upgrade.
    pub const PREVIOUS: Format = Format(14);

    /// The format of this version. A node announces it to the other nodes.
    pub const NEWEST: Format = Format(15);

    /// Returns the oldest release that reads this format. The first three are named by their
    /// commits.
    #[must_use]
    pub fn oldest_release(self) -> &'static str {
        match self.0 {
            ..=1 => "a5a4c78",
            2..=3 => "ab5d279",
            4..=8 => "e62baadc",
            9 => "0.1.1",
            10 => "0.1.2",
            11 => "0.1.3",
            12 => "0.1.4",
            13 => "0.1.5",
            14 => "0.2.0",
            15.. => "0.3.0",
        }
    }
}

impl Default for Format {
    fn default() -> Format {
        Format::FIRST
    }
}

/// Declares an enum of stored kinds from a table. Each line has a kind and its byte.
macro_rules! stored_kinds {
    ($(#[$doc:meta])* $vis:vis enum $name:ident { $($kind:ident = $byte:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        $vis enum $name {
            $(#[doc = concat!("Stored as `", stringify!($byte), "`.")] $kind = $byte,)+
        }

        impl $name {
            /// Returns the stored byte.
            #[must_use]
            $vis const fn byte(self) -> u8 {
                self as u8
            }

            /// Returns the kind with this byte, if this version knows it.
            #[must_use]
            $vis fn from_byte(byte: u8) -> Option<$name> {
                match byte {
                    $($byte => Some($name::$kind),)+
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use stored_kinds;

/// Reads a format byte. Fails if the format is newer than this version.
pub(crate) fn format(from: &mut Decoder<'_>, what: &'static str) -> Result<Format, DecodeError> {
    from.version(what, Format::NEWEST.0).map(Format)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Applied, Body, Entry, QueueOptions, RowChange, State};

    /// Returns a state with queue 0 and no unsaved changes.
    fn with_a_queue() -> State {
        let mut state = State::default();
        state.apply(Entry { now: 5, body: state.create_queue("orders", QueueOptions::frozen()) });
        state.take_changes();
        state
    }

    #[test]
    fn an_entry_of_an_optional_kind_is_skipped_and_only_moves_the_clock() {
        for kind in [48, 63] {
            let mut state = with_a_queue();
            let mut expected = with_a_queue();
            // The version, the time, and content of a later format.
            let entry = Entry::decode(kind, &[1, 9, 0xff, 0xff]).unwrap();
            assert_eq!(entry, Entry { now: 9, body: Body::Skipped { kind } });
            assert_eq!(state.apply(entry), Applied::Nothing);
            expected.clock = 9;
            assert_eq!(state.take_changes().rows, expected.take_changes().rows);
        }
    }

    #[test]
    fn a_row_of_an_optional_kind_is_skipped_and_no_checkpoint_changes_it() {
        for key in [
            b"a".to_vec(),
            b"z and more".to_vec(),
            b"Q\0\0\0\0\x80".to_vec(),
            b"Q\0\0\0\0\xffmore".to_vec(),
        ] {
            let mut state = with_a_queue();
            assert_eq!(state.load(&key, b"content of a later format"), Ok(()), "{key:?}");
            assert_eq!(state.take_changes().rows, with_a_queue().take_changes().rows, "{key:?}");
        }
    }

    #[test]
    fn an_unknown_kind_that_is_not_optional_is_refused_with_its_number() {
        let newer = |what, number: u8| DecodeError::Newer { what, number: u64::from(number) };
        for kind in [41, 64] {
            assert_eq!(Entry::decode(kind, &[1, 9]), Err(newer("entry type", kind)));
        }
        for kind in [b'Z', b'a' - 1, b'z' + 1] {
            assert_eq!(with_a_queue().load(&[kind], b""), Err(newer("row type", kind)));
        }
        assert_eq!(with_a_queue().load(b"Q\0\0\0\0\x7f", b""), Err(newer("queue row", 127)));
    }

    #[test]
    fn a_checkpoint_has_the_previous_format_until_it_is_raised() {
        let stored_format = |state: &mut State| {
            let mut loaded = State::default();
            for row in state.take_changes().rows {
                if let RowChange::Put { key, value } = row {
                    loaded.load(&key, &value).unwrap();
                }
            }
            loaded.format()
        };
        let mut state = State::default();
        assert_eq!(stored_format(&mut state), Format::PREVIOUS);

        state.apply(Entry { now: 1, body: Body::FormatRaised { format: Format::NEWEST } });
        assert_eq!(stored_format(&mut state), Format::NEWEST);
    }

    #[test]
    fn newer_format_is_refused_with_its_number() {
        let newer = [Format::NEWEST.0 + 1, 0];
        let refused = format(&mut Decoder::new(&newer), "queue options version").unwrap_err();
        assert_eq!(
            refused,
            DecodeError::Newer { what: "queue options version", number: u64::from(newer[0]) }
        );
    }
}
