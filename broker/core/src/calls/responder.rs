//! The state of a responder (a subscription that serves calls): its limits and its active calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::dispatch::Bounds;
use crate::ids::{SessionId, SubscriptionKey};

/// Identifies a responder for as long as it has calls, even if the client reuses its subscription
/// number.
pub(super) type ResponderNumber = u64;

/// The order in which responders receive calls: fewest calls first, then least recently used.
pub(super) type Rank = (u64, u64, ResponderNumber);

/// The approximate overhead of a call's frame.
pub const FRAME_BYTES: u64 = 64;

/// The parameters of a new responder.
#[derive(Debug, Clone, Copy)]
pub struct Serve<'a> {
    /// The queue that it serves.
    pub queue: &'a str,
    /// The number and total size of the calls that it accepts at once.
    pub bounds: Bounds,
    /// The fingerprint of the contract that it was generated from, if it declared one.
    pub contract: Option<[u8; 32]>,
    /// Whether it starts no more handlers than `bounds` allows, even if their callers have gone.
    pub limits_handlers: bool,
}

/// The contract of a caller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallerContract {
    /// The fingerprint of the version that encoded the request, if there is one.
    pub fingerprint: Option<[u8; 32]>,
    /// Whether the caller has declared that version, and so decodes the reply with it.
    pub is_declared: bool,
}

/// The queue of a call, and the contracts of its responder and its caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Serving<'a> {
    /// The subscription.
    pub subscription: SubscriptionKey,
    /// The queue that it serves.
    pub queue: &'a Arc<str>,
    /// The contract that it declared.
    pub contract: Option<[u8; 32]>,
    /// The caller's connection.
    pub caller: SessionId,
    /// The caller's contract.
    pub caller_contract: CallerContract,
}

#[derive(Debug)]
pub(super) struct Responder {
    pub(super) number: ResponderNumber,
    pub(super) key: SubscriptionKey,
    pub(super) queue: Arc<str>,
    pub(super) bounds: Bounds,
    contract: Option<[u8; 32]>,
    pub(super) limits_handlers: bool,
    pub(super) open: bool,
    /// The calls that it is handling.
    pub(super) calls: BTreeSet<u64>,
    /// The total size of their requests.
    pub(super) bytes: u64,
    /// Calls that timed out since its last reply. They take no credit, but count
    /// in its rank: a stuck responder would otherwise look idle and attract all calls.
    late: u32,
    /// The bytes of those requests. They may still be in its socket, so they count against its
    /// bound.
    late_bytes: u64,
    /// The number of the last call that was assigned to it.
    last_call: u64,
}

impl Responder {
    pub(super) fn new(
        number: ResponderNumber,
        key: SubscriptionKey,
        queue: Arc<str>,
        serve: &Serve<'_>,
    ) -> Responder {
        Responder {
            number,
            key,
            queue,
            bounds: serve.bounds,
            contract: serve.contract,
            limits_handlers: serve.limits_handlers,
            open: true,
            calls: BTreeSet::new(),
            bytes: 0,
            late: 0,
            late_bytes: 0,
            last_call: 0,
        }
    }

    /// Whether it can take a call. That call may exceed its byte limit.
    pub(super) fn is_free(&self) -> bool {
        self.open
            && self.calls.len() < self.bounds.messages as usize
            && self.bytes + self.late_bytes < self.bounds.bytes
    }

    pub(super) fn rank(&self) -> Rank {
        (self.calls.len() as u64 + u64::from(self.late), self.last_call, self.number)
    }

    pub(super) fn take(&mut self, counter: u64, bytes: u64) {
        self.calls.insert(counter);
        self.bytes += bytes;
        self.last_call = counter;
    }

    pub(super) fn release(&mut self, counter: u64, bytes: u64) {
        if self.calls.remove(&counter) {
            self.bytes -= bytes;
        }
    }

    /// Records that one of its calls ended without a reply.
    pub(super) fn miss(&mut self, bytes: u64) {
        self.late = self.late.saturating_add(1);
        self.late_bytes = self.late_bytes.saturating_add(bytes + FRAME_BYTES);
    }

    pub(super) fn is_late(&self) -> bool {
        self.late > 0
    }

    /// Clears its late calls, because it has sent a reply or credit.
    pub(super) fn clear_late_calls(&mut self) {
        self.late = 0;
        self.late_bytes = 0;
    }

    pub(super) fn serving(
        &self,
        caller: SessionId,
        caller_contract: CallerContract,
    ) -> Serving<'_> {
        Serving {
            subscription: self.key,
            queue: &self.queue,
            contract: self.contract,
            caller,
            caller_contract,
        }
    }
}
