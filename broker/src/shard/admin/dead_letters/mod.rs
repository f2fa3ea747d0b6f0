//! Dead letters: list, redrive and purge them, and move messages between queues.

pub(super) mod moves;
pub(super) mod redrive;
pub(in crate::shard) mod redrive_cursors;
mod stream_copies;
mod unique_keys;
mod versions;
