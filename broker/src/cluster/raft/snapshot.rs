//! The transfer of a snapshot. The sender cuts all rows and messages of its store into chunks. The
//! receiver builds a store from them.
//!
//! This module knows neither sockets nor the bytes of a chunk (`store/chunk.rs`). `network/peer.rs`
//! sends the chunks, and `network/server.rs` receives them.

use std::path::Path;

use qwerq_storage::store::{Applied, BrokenChunk, Builder, Chunk, Piece, StoreError};
use tokio::sync::mpsc;

use super::types::SnapshotData;

/// Chunks that are read ahead.
const READ_AHEAD_CHUNKS: usize = 2;

/// Reads a snapshot in chunks, on a thread of its own, until it has read everything or the receiver
/// is dropped.
pub(crate) fn read(snapshot: SnapshotData) -> mpsc::Receiver<Result<Vec<u8>, StoreError>> {
    let (chunks, receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
    tokio::task::spawn_blocking(move || {
        each_chunk(&snapshot, |chunk| chunks.blocking_send(chunk).is_ok());
    });
    receiver
}

/// Passes the chunks of a snapshot to `take`, until `take` returns false or a chunk cannot be read.
pub(crate) fn each_chunk(
    snapshot: &SnapshotData,
    mut take: impl FnMut(Result<Vec<u8>, StoreError>) -> bool,
) {
    let mut chunk = Chunk::default();
    // An error of `None` means that `take` has returned false.
    let read = snapshot.0.read(|piece| match piece {
        // The damage must not spread: another node may have a sound copy for the receiver.
        Piece::Damaged(key, _) => Err(Some(StoreError::CorruptMessage(key))),
        piece => chunk.put(piece).is_none_or(|full| take(Ok(full))).then_some(()).ok_or(None),
    });
    let last = match read {
        Ok(()) => chunk.rest().map(Ok),
        Err(error) => error.map(Err),
    };
    if let Some(last) = last {
        take(last);
    }
}

/// A store that is being built from the chunks of a snapshot.
pub(crate) struct Incoming(Builder);

/// Why a chunk cannot be added.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IncomingError {
    /// The new store cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The bytes are not a valid chunk.
    #[error(transparent)]
    Broken(#[from] BrokenChunk),
}

impl Incoming {
    /// Begins a store in an empty directory.
    pub(crate) fn begin(directory: &Path) -> Result<Incoming, IncomingError> {
        Ok(Incoming(Builder::begin(directory)?))
    }

    /// Adds a chunk.
    pub(crate) fn add(&mut self, chunk: &[u8]) -> Result<(), IncomingError> {
        Chunk::pieces(chunk).try_for_each(|piece| Ok(self.0.add(piece?)?))
    }

    /// Completes the store, which includes all entries up to `applied`. It is durable on return.
    pub(crate) fn finish(self, applied: Applied) -> Result<(), IncomingError> {
        self.0.finish(applied)?;
        Ok(())
    }
}
