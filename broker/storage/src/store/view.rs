//! [`View`]: a read transaction that stays open until the next commit, and the blocks that were found in it.
//!
//! A search of LMDB's tree costs more than the rest of a delivery, and with many lanes each
//! delivery is in another block than the one before. The view always shows the last commit, so it
//! keeps no page from being used again. `message_reader.rs` reads through it.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;

use super::block::Block;
use super::environment::Environment;
use super::readers::Reading;
use super::{MessageKey, StoreError};

/// The number of consecutive messages that share an entry in the block cache.
const NEIGHBOURS: u64 = 64;

/// The maximum number of cache entries, which take 2.4 MB. The cache is cleared when it is full.
const REMEMBERED_MAX: usize = 28_000;

/// The size of a CPU cache line.
const LINE_BYTES: usize = 64;

/// After this many cache lines of a message, the CPU prefetches the rest by itself.
const TOUCHED_LINES: usize = 6;

/// The view of a store. The first read opens it.
#[derive(Default)]
pub(super) struct View(Mutex<Option<Open>>);

/// The blocks borrow from the transaction, so they must not leave this module with their lifetime.
struct Open {
    last: Option<Block<'static>>,
    blocks: FxHashMap<MessageKey, Block<'static>>,
    txn: Reading<'static>,
}

impl View {
    /// Ends the transaction. No other one begins while `then` runs.
    pub(super) fn close<T>(&self, then: impl FnOnce() -> T) -> T {
        let mut open = self.lock();
        *open = None;
        then()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Open>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Environment {
    /// Calls `each` with the block that covers `key`, or returns `None` if there is none. The next
    /// commit waits for `each`.
    #[inline]
    pub(super) fn with_block<T>(
        &self,
        key: MessageKey,
        each: impl FnOnce(&Block<'_>) -> T,
    ) -> Result<Option<T>, StoreError> {
        let mut view = self.view.lock();
        let open = match &mut *view {
            Some(open) => open,
            closed => closed.insert(Open {
                last: None,
                blocks: FxHashMap::default(),
                txn: self.read_owned()?,
            }),
        };
        if open.last.as_ref().is_none_or(|block| !block.covers(key)) {
            open.last = open.find(self, key)?;
        }
        Ok(open.last.as_ref().map(each))
    }

    /// Brings small messages of remembered blocks into the processor's cache. Each loop has many
    /// loads that do not depend on each other, so the processor waits for the memory once, and not
    /// once for each message.
    pub(super) fn touch_together(&self, keys: impl Iterator<Item = MessageKey>) {
        let view = self.view.lock();
        let Some(open) = &*view else { return };
        let blocks: Vec<_> = keys
            .filter_map(|key| {
                Some((open.blocks.get(&key.at(key.number / NEIGHBOURS))?, key.number))
            })
            .collect();
        let messages: Vec<_> =
            blocks.into_iter().filter_map(|(block, number)| block.remains(number)).collect();
        for line in 0..TOUCHED_LINES {
            std::hint::black_box(
                messages
                    .iter()
                    .fold(0, |all, message| all ^ message.get(line * LINE_BYTES).unwrap_or(&0)),
            );
        }
    }
}

impl Open {
    /// Returns the block that covers `key`, from the cache or from LMDB.
    fn find(
        &mut self,
        environment: &Environment,
        key: MessageKey,
    ) -> Result<Option<Block<'static>>, StoreError> {
        let entry = key.at(key.number / NEIGHBOURS);
        if let Some(block) = self.blocks.get(&entry).filter(|block| block.covers(key)) {
            return Ok(Some(*block));
        }
        let Some(block) = environment.block_from(&self.txn, key)?.filter(|block| block.covers(key))
        else {
            return Ok(None);
        };

        #[expect(
            unsafe_code,
            reason = "the bytes are in LMDB's map and stay while `txn` is open; the block is \
                dropped before it"
        )]
        let block = unsafe { std::mem::transmute::<Block<'_>, Block<'static>>(block) };

        // A sequential reader does not need a block again.
        if self.last.is_none_or(|last| last.first().at(last.end()) != key) {
            if self.blocks.len() >= REMEMBERED_MAX {
                self.blocks.clear();
            }
            self.blocks.insert(entry, block);
        }
        Ok(Some(block))
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").finish_non_exhaustive()
    }
}
