//! Where the shard keeps stored messages, and when they move from the journal to the store.
//!
//! It does not know who gets a message. `payloads.rs` finds a message in the cache (`tail.rs`), the
//! journal or the store, and `prefetch/` reads ahead, also for the requests that wait in
//! `cold_reads.rs`. `checkpoint.rs` moves messages to the store, and `free_space.rs` says whether
//! they fit. `backup.rs` sends all of them to a client.

pub(super) mod backup;
pub(super) mod checkpoint;
mod cold_reads;
pub(super) mod free_space;
pub(super) mod payloads;
pub(super) mod prefetch;
mod tail;
