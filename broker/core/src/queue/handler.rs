//! [`Handler`]: the durable state of a group's dead letter handler, apart from its reports.
//!
//! It is stored in the row of the hidden queue that holds the reports. `state/handlers.rs` applies
//! the entries.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{GroupId, QueueId, Seq};

/// The dead letter handler of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handler {
    /// The queue whose dead letters it handles.
    pub source: QueueId,
    /// The group of that queue.
    pub group: GroupId,
    /// The positions that may hold unreported dead letters. No range is empty.
    unread: BTreeMap<Letters, Range<Seq>>,
}

/// The new or the old dead letters in one queue. New ones sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Letters {
    /// Whether they existed before the handler was registered.
    pub are_old: bool,
    /// The dead letter queue. It may have been deleted.
    pub queue: QueueId,
}

impl Letters {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.push(u8::from(self.are_old));
        put_varint(out, u64::from(self.queue.0));
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Letters, DecodeError> {
        Ok(Letters { are_old: from.byte()? != 0, queue: QueueId(from.u32("queue id")?) })
    }
}

impl Handler {
    pub(crate) fn new(source: QueueId, group: GroupId) -> Handler {
        Handler { source, group, unread: BTreeMap::new() }
    }

    /// Returns the next positions to examine for dead letters. They may also hold the letters of
    /// other queues and groups, or nothing.
    #[must_use]
    pub fn next_unread(&self) -> Option<(Letters, Range<Seq>)> {
        self.unread.first_key_value().map(|(letters, seqs)| (*letters, seqs.clone()))
    }

    /// Adds positions, which must follow all earlier ones in their queue.
    pub(crate) fn add_unread(&mut self, letters: Letters, seqs: Range<Seq>) {
        if !seqs.is_empty() {
            self.unread.entry(letters).and_modify(|unread| unread.end = seqs.end).or_insert(seqs);
        }
    }

    /// Marks the positions below `below` as read, and returns those that were unread.
    pub(crate) fn read_below(&mut self, letters: Letters, below: Seq) -> Range<Seq> {
        let Some(unread) = self.unread.remove(&letters) else { return 0..0 };
        self.add_unread(letters, unread.start.max(below)..unread.end);
        unread.start..unread.end.min(below)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.source.0));
        put_varint(out, u64::from(self.group.0));
        put_varint(out, self.unread.len() as u64);
        for (letters, seqs) in &self.unread {
            letters.encode(out);
            put_varint(out, seqs.start);
            put_varint(out, seqs.end);
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Handler, DecodeError> {
        let source = QueueId(from.u32("queue id")?);
        let mut handler = Handler::new(source, GroupId(from.u32("group id")?));
        for _ in 0..from.count("unread dead letters")? {
            let letters = Letters::decode(from)?;
            handler.add_unread(letters, from.varint()?..from.varint()?);
        }
        Ok(handler)
    }
}
