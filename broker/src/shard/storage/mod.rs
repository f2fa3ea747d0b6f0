//! Where the shard keeps stored messages, and when they move from the journal to the store.
//!
//! `payloads.rs` finds a message in the cache (`tail.rs`), the journal or the store. `prefetch/`
//! reads ahead, including for the requests that wait in `cold_reads.rs`. `checkpoint.rs` moves
//! messages to the store, `free_space.rs` checks that they fit, `reclaim.rs` and
//! `history_eviction.rs` make room, and `backup.rs` sends all of them to a client. Nothing here
//! decides who gets a message.

pub(super) mod backup;
pub(super) mod checkpoint;
mod cold_reads;
pub(super) mod free_space;
pub(super) mod history_eviction;
pub(super) mod payloads;
pub(super) mod prefetch;
mod reclaim;
mod tail;
