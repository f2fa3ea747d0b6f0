//! Deliveries in transit. Their leases are renewed as long as the connection makes progress towards
//! them.
//!
//! There are two signs of progress. The peer's TCP stack acknowledges more bytes, which covers the
//! outbox and the send buffer. Or the client refers to a lease of a frame for the first time, which
//! also covers the buffers of proxies. Without progress a lease expires as usual. The reasons are
//! in docs/adr/delivery/0037-leases-of-prefetched-messages.md.

use std::collections::VecDeque;

use bytes::Bytes;
use qwerq_core::{Dispatch, LeaseId, Millis, SessionId};

use super::Deliveries;
use crate::shard::Shard;

/// How often the shard checks the progress of a connection that has deliveries in transit.
const CHECK_MS: Millis = 100;

/// The bytes of deliveries that a connection receives before the shard tracks them. Any link
/// carries this much in time.
const UNTRACKED_BYTES_MAX: usize = 16 << 10;

/// The connections whose progress is to be checked.
#[derive(Default)]
pub(in crate::shard) struct Transits {
    sessions: Vec<SessionId>,
    /// The time of the next check, or `None` if there is no connection to check.
    pub(in crate::shard) next_check: Option<Millis>,
}

/// The deliveries of one connection that its client may not have yet.
#[derive(Default)]
pub(in crate::shard) struct Transit {
    /// In the order in which they were sent.
    frames: VecDeque<Frame>,
    untracked_bytes: usize,
    /// The bytes that the peer had received at the last check, counted like [`Frame::end`].
    received: u64,
    /// Whether the client has referred to a lease of a later frame since the last check.
    has_advanced: bool,
    /// Whether the connection is listed in [`Transits`].
    is_listed: bool,
}

/// A MESSAGE or FETCHED frame.
struct Frame {
    /// The offset of its end in the outbox's byte stream.
    end: u64,
    /// The counters of its leases, ascending. A check removes those that have ended.
    leases: Vec<u64>,
    /// The highest lease counter that the frame originally contained.
    last: u64,
    /// When its leases began or were last renewed.
    begun: Millis,
}

impl Transits {
    /// Schedules progress checks for a connection, unless it already has them.
    fn list(&mut self, now: Millis, session: SessionId, transit: &mut Transit) {
        if !std::mem::replace(&mut transit.is_listed, true) {
            self.sessions.push(session);
            self.next_check.get_or_insert(now + CHECK_MS);
        }
    }
}

impl Transit {
    /// Renews the leases of the frames in transit if the connection has made progress. Returns
    /// whether it must be checked again.
    fn check(&mut self, dispatch: &mut Dispatch, now: Millis, received: u64) -> bool {
        let before = self.received;
        let has_advanced = std::mem::take(&mut self.has_advanced);
        self.received = before.max(received);
        self.frames.retain_mut(|frame| {
            frame.leases.retain(|counter| dispatch.is_running(*counter));
            if has_advanced || (received > before && frame.end > before) {
                frame.renew(dispatch, now);
            }
            !frame.leases.is_empty()
        });
        self.is_listed = self.frames.back().is_some_and(|frame| frame.end > self.received);
        self.is_listed
    }

    /// Records that the client has received the lease with this counter, and therefore all earlier
    /// frames.
    fn arrived(&mut self, dispatch: &mut Dispatch, now: Millis, counter: u64) {
        while let Some(mut frame) = self.frames.pop_front_if(|frame| {
            frame.last <= counter || frame.leases.binary_search(&counter).is_ok()
        }) {
            self.has_advanced = true;
            // On a fast link this is never true, so a message costs no renewal.
            if now >= frame.begun + CHECK_MS {
                frame.renew(dispatch, now);
            }
        }
        self.has_advanced &= !self.frames.is_empty();
    }
}

impl Frame {
    /// Restarts the leases in the frame.
    fn renew(&mut self, dispatch: &mut Dispatch, now: Millis) {
        for counter in &self.leases {
            dispatch.renew(now, *counter);
        }
        self.begun = now;
    }
}

impl Shard {
    /// Records a frame that was just appended to an outbox.
    pub(super) fn track_transit(&mut self, now: Millis, id: SessionId, deliveries: &Deliveries) {
        let bytes = deliveries.bytes.len();
        let leases = &deliveries.leases;
        let (Some(&last), Some(session)) = (leases.last(), self.sessions.get_mut(id)) else {
            return;
        };

        // A front end reads at once, and its session may serve many workers.
        if session.caller.interface.converts_replies() {
            return;
        }

        let transit = &mut session.transit;
        if transit.frames.is_empty() && transit.untracked_bytes + bytes <= UNTRACKED_BYTES_MAX {
            transit.untracked_bytes += bytes;
            return;
        }

        transit.untracked_bytes = 0;
        transit.frames.push_back(Frame {
            end: session.outbox.appended(),
            leases: leases.clone(),
            last,
            begun: now,
        });
        self.leader.transits.list(now, id, transit);
    }

    /// Records that a client has referred to these leases. Call it before extending them, so that
    /// the duration which the client asked for prevails.
    pub(super) fn note_leases_received(&mut self, now: Millis, id: SessionId, lease_ids: &[Bytes]) {
        let Some(transit) = self
            .sessions
            .get_mut(id)
            .map(|session| &mut session.transit)
            .filter(|transit| !transit.frames.is_empty())
        else {
            return;
        };

        let Some(newest) = lease_ids
            .iter()
            .filter_map(|bytes| LeaseId::from_bytes(bytes))
            .max_by_key(|id| id.counter)
        else {
            return;
        };

        // A lease from before a restart shows no progress of this connection.
        if self.leader.dispatch.has_granted(newest) {
            transit.arrived(&mut self.leader.dispatch, now, newest.counter);
        }
        if transit.has_advanced {
            self.leader.transits.list(now, id, transit);
        }
    }

    /// Checks the progress of the connections, if that is due.
    pub(in crate::shard) fn check_transits(&mut self, now: Millis) {
        if self.leader.transits.next_check.is_none_or(|at| now < at) {
            return;
        }
        self.leader.transits.sessions.retain(|id| {
            self.sessions.get_mut(*id).is_some_and(|session| {
                session.transit.check(&mut self.leader.dispatch, now, session.outbox.received())
            })
        });
        self.leader.transits.next_check =
            (!self.leader.transits.sessions.is_empty()).then_some(now + CHECK_MS);
    }
}
