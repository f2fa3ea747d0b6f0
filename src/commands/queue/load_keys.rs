//! The idempotency keys with which `queue load` recognizes messages that it has already stored.
//!
//! A key depends on none of the line number, body and user headers, because filters change them.
//! Changing how keys are derived makes a load that another version began store duplicates.

use std::collections::HashMap;

use qwerq::MessageId;
use sha2::{Digest, Sha256};

/// A hash of a dumped message's source queue, id, publish time and broker headers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Identity([u8; 16]);

impl Identity {
    /// Only the broker's own `headers` count. They distinguish two failures of one message.
    pub(super) fn new(
        queue: &str,
        id: MessageId,
        published_at: &str,
        headers: &[(String, String)],
    ) -> Identity {
        let mut hash = Sha256::new();
        hash.update(id.as_bytes());
        let mut add = |text: &str| {
            hash.update((text.len() as u64).to_le_bytes());
            hash.update(text);
        };
        add(queue);
        add(published_at);
        for (name, value) in headers.iter().filter(|(name, _)| name.starts_with("qwerq-")) {
            add(name);
            add(value);
        }
        Identity(hash.finalize()[..16].try_into().expect("the slice has 16 bytes"))
    }

    /// Returns a shorter hash for counting. If two identities share it, their keys still differ.
    fn prefix(self) -> u64 {
        u64::from_le_bytes(self.0[..8].try_into().expect("the slice has 8 bytes"))
    }
}

/// Numbers the messages that have the same identity, as publishers may reuse an id.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The prefixes of skipped messages. There can be millions, and a list is smaller than a map.
    skipped: Vec<u64>,
    /// The number of keys handed out, by prefix.
    issued: HashMap<u64, usize>,
}

impl Keys {
    /// Counts a message that `--skip` leaves out. It must precede all messages that get a key.
    pub(super) fn skip(&mut self, identity: Identity) {
        debug_assert!(self.issued.is_empty());
        self.skipped.push(identity.prefix());
    }

    /// Counts a message, and returns its key.
    pub(super) fn issue(&mut self, identity: Identity) -> String {
        if self.issued.is_empty() {
            self.skipped.sort_unstable();
        }
        let prefix = identity.prefix();
        let skipped = self.skipped.partition_point(|other| *other <= prefix)
            - self.skipped.partition_point(|other| *other < prefix);

        let issued = self.issued.entry(prefix).or_default();
        *issued += 1;
        format!("load:{}:{}", hex::encode(identity.0), skipped + *issued)
    }
}
