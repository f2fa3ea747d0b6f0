//! The broker id: a random identifier of the stored data, which clients receive in HELLO_ACK.
//!
//! It is part of the replicated state, so all nodes share it, and snapshots and backups include it.
//! It is stored as a descriptor file under a pseudo hash. Every release preserves such a file and
//! keeps the first content for a hash, so the id needs no new format and never changes.

use qwerq_core::{Body, Millis};

use super::Shard;
use crate::runtime;

/// See the table of rows in the core's `row.rs`.
const PSEUDO_HASH: [u8; 32] = {
    let mut hash = [0; 32];
    hash[11] = 9;
    hash
};

impl Shard {
    /// Adds a new id to the batch, unless the state has one.
    pub(super) fn propose_broker_id(&mut self, now: Millis) {
        if self.state.schema_file(&PSEUDO_HASH).is_none() {
            let id = format!("{:016x}", runtime::random());
            self.log.push(now, Body::SchemaFile { hash: PSEUDO_HASH, bytes: id.into_bytes() });
        }
    }

    /// Makes the committed id available to new connections.
    pub(super) fn announce_broker_id(&self) {
        if let Some(file) = self.state.schema_file(&PSEUDO_HASH) {
            self.deps.broker_id.get_or_init(|| String::from_utf8_lossy(&file.bytes).into_owned());
        }
    }
}
