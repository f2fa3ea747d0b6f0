//! Flow control for subscriptions without leases. They settle nothing, so they send CREDIT to
//! request more messages.
//!
//! This module tracks consumption and decides when credit is due. `client` sends it.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::lease::delivery::Delivery;

/// The broker's default byte limit.
const BYTES_DEFAULT: u64 = 16 * 1024 * 1024;

/// The credit of one subscription, and how much of it has been used without a lease.
#[derive(Debug)]
pub(crate) struct Credit {
    messages: AtomicU32,
    bytes: AtomicU64,
    taken: u32,
    taken_bytes: u64,
    /// The number of counted deliveries that will be consumed again.
    repeats: u32,
}

impl Credit {
    /// Starts with the credit sent in CONSUME.
    pub(crate) fn new(messages: u32, bytes: u64) -> Credit {
        Credit {
            messages: messages.into(),
            bytes: bytes_or_default(bytes).into(),
            taken: 0,
            taken_bytes: 0,
            repeats: 0,
        }
    }

    /// Changes the limits. Zero messages pauses the subscription.
    pub(crate) fn set(&self, messages: u32, bytes: u64) {
        self.messages.store(messages, Ordering::Relaxed);
        self.bytes.store(bytes_or_default(bytes), Ordering::Relaxed);
    }

    /// Counts a consumed delivery. Leased deliveries return credit when they are settled instead.
    pub(crate) fn take(&mut self, delivery: &Delivery) {
        if self.repeats > 0 {
            self.repeats -= 1;
        } else if delivery.lease_id().is_none() {
            self.taken += 1;
            self.taken_bytes +=
                u64::try_from(delivery.payload.len()).expect("a payload fits a frame");
        }
    }

    /// Notes that a consumed delivery is the next one again. It earns no second credit.
    pub(crate) fn put_back(&mut self, delivery: &Delivery) {
        self.repeats += u32::from(delivery.lease_id().is_none());
    }

    /// Returns new credit once half of the last grant is used. If the consumer is about to wait,
    /// any use is enough, because the broker may be holding a message that did not fit.
    pub(crate) fn due(&mut self, about_to_wait: bool) -> Option<(u32, u64)> {
        let messages = self.messages.load(Ordering::Relaxed);
        let bytes = self.bytes.load(Ordering::Relaxed);
        let half = self.taken >= messages.div_ceil(2) || self.taken_bytes >= bytes / 2;
        if self.taken == 0 || messages == 0 || !(half || about_to_wait) {
            return None;
        }
        (self.taken, self.taken_bytes) = (0, 0);
        Some((messages, bytes))
    }
}

fn bytes_or_default(bytes: u64) -> u64 {
    if bytes == 0 { BYTES_DEFAULT } else { bytes }
}
