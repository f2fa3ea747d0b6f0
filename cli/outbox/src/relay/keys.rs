//! The numbered keys by which the broker deduplicates a resent row (docs/reference/protocol.md,
//! "Retried publishes").
//!
//! A row gets its key once and keeps it in `sent_as`, so every relay sends it under the same one.
//! Ordinary idempotency keys would fill the queue's table of keys.

use qwerq_proto::RETRY_NUMBERS_MAX;

/// The deduplication window that the relay requests. It is the maximum, because a database crash
/// can bring deleted rows back.
pub(super) const LOOK_BACK: u64 = RETRY_NUMBERS_MAX - 1;

/// Numbers the rows of one queue. Each queue has its own numbers, so that a busy queue does not
/// push out those of a held one.
#[derive(Debug)]
pub(super) struct Keys {
    /// Eight random characters.
    pub(super) name: String,
    next: i64,
}

impl Keys {
    pub(super) fn new() -> Keys {
        const ALPHABET: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let name = rand::random::<[u8; 8]>()
            .map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]))
            .iter()
            .collect();
        // Start at the look-back, because the broker treats a key with a lower number as an
        // ordinary key.
        Keys { name, next: LOOK_BACK.cast_signed() }
    }

    /// Reserves `count` unique numbers and returns the first.
    pub(super) fn take(&mut self, count: usize) -> i64 {
        let first = self.next;
        self.next += i64::try_from(count).expect("a batch is small");
        first
    }
}

/// Returns the idempotency key for a row's `sent_as`.
pub(super) fn idempotency_key(sent_as: &str) -> String {
    format!("\u{1}{sent_as}")
}
