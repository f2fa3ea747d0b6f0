//! [`MessageReader`] reads individual messages, in any order.
//!
//! It verifies only the requested message, and does not copy it. Each message pinned in the journal
//! costs a system call, so the reader reads ahead there, by as many messages as it has just read in
//! order. It does not check whether a message has been removed.

use super::block::Block;
use super::payloads::{Span, SpanReader};
use super::{Location, MessageKey, StoreError, StoreReader};

/// A read counts as sequential if its number is at most this much higher than the last. The
/// messages in between are usually settled.
const STEP_MAX: u64 = 16;

/// The maximum number of messages to read ahead in the journal.
const AHEAD_MAX: usize = 256;

/// Reads messages for one thread.
pub struct MessageReader {
    store: StoreReader,
    /// The bytes last read from the journal.
    span: Span,
    last: Option<MessageKey>,
    /// Reads in order since the last jump.
    in_order: usize,
}

impl MessageReader {
    /// Creates a reader for `store` and its journal.
    #[must_use]
    pub fn new(store: StoreReader) -> MessageReader {
        MessageReader { store, span: Span::default(), last: None, in_order: 0 }
    }

    /// The store that it reads from.
    #[must_use]
    pub fn store(&self) -> &StoreReader {
        &self.store
    }

    /// Returns whether the last read was sequential.
    #[must_use]
    pub fn is_in_order(&self) -> bool {
        self.in_order > 0
    }

    /// Prefetches these scattered messages into the CPU cache.
    pub fn prepare(&self, keys: impl Iterator<Item = MessageKey>) {
        self.store.environment.touch_together(keys);
    }

    /// Calls `each` with a message, or returns `None` if the store does not have it. A removed
    /// message may still be found. `each` must be quick and must not use the store.
    ///
    /// # Errors
    /// Fails if the message or its block is corrupt, or if the journal or LMDB fails.
    pub fn with<T>(
        &mut self,
        key: MessageKey,
        each: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreError> {
        let step = self
            .last
            .replace(key)
            .filter(|last| last.is_same_space(key))
            .and_then(|last| key.number.checked_sub(last.number));
        self.in_order = match step {
            Some(0) => self.in_order,
            Some(1..=STEP_MAX) => AHEAD_MAX.min(self.in_order + 1),
            _ => 0,
        };
        let span = &mut self.span;
        let ahead = self.in_order;
        let journal = &*self.store.journal;
        let read = |block: &Block<'_>| -> Result<Option<T>, StoreError> {
            let Some(entry) = block.get(key.number)? else { return Ok(None) };
            let Some(place) = Location::from_bytes(&entry).filter(|_| block.has_locations()) else {
                return Ok(Some(each(&entry)));
            };
            if let Some(payload) = span.get(place).filter(|payload| place.is_of(payload)) {
                return Ok(Some(each(payload)));
            }
            let upcoming: Vec<_> = [place]
                .into_iter()
                .chain(block.locations_from(key.number + 1).take(ahead))
                .collect();
            let mut reader = SpanReader::resume(journal, std::mem::take(span));
            let read = each(&reader.read_verified(key, &upcoming)?);
            *span = reader.into_span();
            Ok(Some(read))
        };
        self.store.environment.with_block(key, read)?.unwrap_or(Ok(None))
    }
}
