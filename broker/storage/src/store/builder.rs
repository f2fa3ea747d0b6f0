//! [`Builder`] writes a complete new store. It is used for snapshots from other nodes, restores,
//! repairs and compaction.
//!
//! It takes [`Piece`]s from any source. The new store pins no journal segment, so only the rows
//! determine its format. `replacement.rs` swaps it in for an existing store.

use std::path::Path;

use super::block::BlockBuilder;
use super::checkpoint::put_block;
use super::environment::{Environment, put_sealed};
use super::{Applied, MessageKey, Piece, Store, StoreError, StoreOptions};

/// Bytes that are collected in memory before they are written.
const PENDING_BYTES: usize = 4 << 20;

/// A store that is being built. It must be discarded after an error.
#[derive(Debug)]
pub struct Builder {
    environment: Environment,
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// The full blocks. `open` takes the next message.
    blocks: Vec<BlockBuilder>,
    open: BlockBuilder,
    pending_bytes: usize,
    last: Option<MessageKey>,
}

impl Builder {
    /// Begins a store with a new id in an empty directory, which is created if there is none.
    ///
    /// # Errors
    /// When the directory cannot be written, or LMDB fails.
    pub fn begin(dir: &Path) -> Result<Builder, StoreError> {
        let environment = Environment::open(dir, StoreOptions::default())?;
        Ok(Builder {
            environment,
            rows: Vec::new(),
            blocks: Vec::new(),
            open: BlockBuilder::new(),
            pending_bytes: 0,
            last: None,
        })
    }

    /// Gives the store the id of an existing journal, so that it can go on with that journal.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn for_journal(mut self, store_id: [u8; 16]) -> Result<Builder, StoreError> {
        self.environment.adopt_journal(store_id)?;
        Ok(self)
    }

    /// Whether a message with this key may come next: keys must rise.
    #[must_use]
    pub fn takes(&self, key: MessageKey) -> bool {
        self.last.is_none_or(|last| last < key) && key.number < u64::MAX
    }

    /// Adds a piece. Rows may come at any time and in any order, and the last value of a key
    /// counts. A damaged message stays damaged.
    ///
    /// # Errors
    /// When a message is [out of order](Self::takes), when space runs out, or when LMDB fails.
    pub fn add(&mut self, piece: Piece<'_>) -> Result<(), StoreError> {
        match piece {
            Piece::Row(key, value) => {
                self.pending_bytes += key.len() + value.len();
                self.rows.push((key.to_vec(), value.to_vec()));
            }
            Piece::Message(key, payload) => self.block_for(key, payload.len())?.push(key, payload),
            Piece::Damaged(key, rest) => {
                // An empty entry would be read as a gap, so store one byte.
                let rest = if rest.is_empty() { &[0] } else { rest };
                self.block_for(key, rest.len())?.push_damaged(key, rest);
            }
        }
        if self.pending_bytes >= PENDING_BYTES { self.write(None) } else { Ok(()) }
    }

    /// Completes the store, which includes all entries up to `applied`. It is durable on return.
    ///
    /// # Errors
    /// When space runs out, or LMDB fails.
    pub fn finish(mut self, applied: Applied) -> Result<Store, StoreError> {
        self.close_block();
        self.write(Some(applied))?;
        self.environment.env.force_sync().map_err(|error| self.environment.fail(error))?;
        Ok(Store::on(self.environment, StoreOptions::default()))
    }

    /// Returns the block that takes the message `key`, closing the open one if it is full.
    fn block_for(
        &mut self,
        key: MessageKey,
        payload_bytes: usize,
    ) -> Result<&mut BlockBuilder, StoreError> {
        if !self.takes(key) {
            return Err(StoreError::OutOfOrder(key));
        }
        self.last = Some(key);
        // Without `wants_more`, messages of 16 KiB would each leave a fifth of their pages unused,
        // and might not fit on the disk whose journal held them.
        if !self.open.fits(key, payload_bytes) && !self.open.wants_more(key) {
            self.close_block();
        }
        Ok(&mut self.open)
    }

    /// Queues the open block for writing, and starts a new one.
    fn close_block(&mut self) {
        if !self.open.is_empty() {
            // Even a block with one short message allocates the memory of a full one.
            self.pending_bytes += self.open.value_bytes().max(super::block::BLOCK_BYTES);
            self.blocks.push(std::mem::replace(&mut self.open, BlockBuilder::new()));
        }
    }

    /// Commits the pending rows and blocks. `applied` is given for the last transaction.
    fn write(&mut self, applied: Option<Applied>) -> Result<(), StoreError> {
        let environment = &self.environment;
        let mut txn = environment.write()?;
        for (key, value) in self.rows.drain(..) {
            put_sealed(environment.rows, &mut txn, &key, &value)
                .map_err(|error| environment.fail(error))?;
        }
        for block in self.blocks.drain(..) {
            put_block(environment, &mut txn, &block)?;
        }
        if let Some(applied) = applied {
            environment.put_applied(&mut txn, applied)?;
            environment.follow_format_row(&mut txn)?;
        }
        self.pending_bytes = 0;
        environment.commit(txn)
    }
}
