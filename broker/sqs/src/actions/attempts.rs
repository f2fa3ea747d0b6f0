//! Caches recent receives by `ReceiveRequestAttemptId`, so that a client can retry after losing the
//! response.
//!
//! The cache is in memory only. Losing an entry loses no messages: they are redelivered after their
//! visibility timeout.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use qwerq_broker::front_end::Received;

/// How long SQS remembers a receive.
const TTL: Duration = Duration::from_secs(300);

/// The most receives, and the most bytes of their messages. Beyond that the oldest ones are
/// forgotten.
const COUNT_MAX: usize = 1_000;
const BYTES_MAX: usize = 16 << 20;

/// What a receive has got, and when.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) received: Vec<Received>,
    pub(super) at_ms: u64,
}

struct Cached {
    key: String,
    attempt: Attempt,
    bytes: usize,
    since: Instant,
}

/// The receives whose messages nobody has deleted or changed, the oldest first.
#[derive(Default)]
pub(crate) struct Attempts(Mutex<VecDeque<Cached>>);

impl Attempts {
    pub(super) fn find(&self, key: &str) -> Option<Attempt> {
        self.lock().iter().find(|cached| cached.key == key).map(|cached| cached.attempt.clone())
    }

    pub(super) fn keep(&self, key: String, attempt: &Attempt) {
        let mut all = self.lock();
        all.retain(|cached| cached.key != key);
        if attempt.received.is_empty() {
            return;
        }
        let bytes = attempt
            .received
            .iter()
            .map(|received| received.message.encoded_len() + received.attachment.len())
            .sum();
        all.push_back(Cached { key, attempt: attempt.clone(), bytes, since: Instant::now() });
        let mut total: usize = all.iter().map(|cached| cached.bytes).sum();
        while total > BYTES_MAX || all.len() > COUNT_MAX {
            total -= all.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }

    /// Forgets the receives that have given one of these receipts.
    pub(super) fn forget<'a>(&self, receipts: impl Iterator<Item = &'a Bytes> + Clone) {
        let is_used =
            |received: &Received| receipts.clone().any(|receipt| *receipt == received.receipt);
        self.lock().retain(|cached| !cached.attempt.received.iter().any(is_used));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Cached>> {
        // A panic cannot leave the data inconsistent.
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while all.front().is_some_and(|oldest| oldest.since.elapsed() > TTL) {
            all.pop_front();
        }
        all
    }
}
