//! Tracks leases, renews them and cleans up those left unsettled. A `delivery` is a message
//! with its lease, which ends in a `settlement`.
//!
//! Settlements are queued here as notes, and `session` encodes each note as one frame. A lease ends
//! with its connection, unless `carry` keeps it for the next one.

pub(crate) mod ack_result;
pub(crate) mod carry;
pub(crate) mod delivery;
pub(crate) mod progress;
pub(crate) mod recent;
pub(crate) mod settlement;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::codec::delivery_decoder::{Arrival, Fetched};
use crate::codec::wire_time::millis;
use crate::error::Error;
use crate::id::LeaseId;
use crate::lease::delivery::Delivery;
use crate::lease::progress::{Progress, Reports};
use crate::lease::settlement::{LeaseAction, NOTE_LEASES_MAX, Note, Settlement};
use crate::sync::outcome::Outcome;
use crate::sync::unpoisoned::Unpoisoned;
use crate::sync::wake_up::WakeUp;

/// A lease is due for renewal after a sixth of its length. Sweeps run at that interval, so it is
/// renewed within a third of its length.
const RENEW_PART: u32 = 6;

/// The longest lease that a broker grants, in milliseconds: 12 hours.
const LENGTH_MS_MAX: u64 = 12 * 60 * 60 * 1000;

/// A handler is cancelled this long before its last lease ends, or a tenth of the lease if that is
/// less. Then its nack still counts, and the dead letter has the reason.
const NACK_LEAD: Duration = Duration::from_millis(100);

/// The failure reason for a message that the program received but never settled.
const UNSETTLED: &str = "the consumer closed before it settled the message";

/// How the client manages a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keep {
    /// Renewed automatically and returned when the client closes.
    Renewed,
    /// Never renewed. It outlives the connection until it expires.
    Detached,
}

/// How the program received a message. Of an unsettled batch, only the oldest message is assumed to
/// be in progress and uses up an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Taken {
    /// Received individually.
    Alone,
    /// Received in the batch with this id.
    Together(u32),
}

/// Why a lease ran out while the client held it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RanOut {
    AfterMaxLease,
    BeforeRenewal,
}

#[derive(Debug)]
pub(crate) struct Leases {
    wake_up: Arc<WakeUp>,
    max_lease: Duration,
    /// The number of messages that the program holds, across all connections.
    messages_held: Arc<AtomicUsize>,
    state: Unpoisoned<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The connection is gone.
    closed: bool,
    /// The client is closing: a delivery that is dropped unsettled is given back at once.
    leaving: bool,
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// An index from lease id to slot, built lazily because few programs settle by id.
    by_id: Option<HashMap<LeaseId, u32>>,
    notes: Vec<Note>,
    reports: Reports,
    /// The number of renewed leases whose deliveries still exist.
    held: usize,
    /// Leases ever granted.
    granted: u64,
    /// The ids of batches that were already charged an attempt.
    counted: Vec<u32>,
    sweep_due: Option<Instant>,
}

#[derive(Debug)]
enum Slot {
    Free,
    Held(Held),
    /// The lease was revoked or settled by id, but its guard still exists.
    Lost,
    /// The lease was revoked, and the broker asked to cancel its handler for this reason.
    Cancelled(Arc<str>),
}

#[derive(Debug)]
struct Held {
    lease: LeaseId,
    /// The subscription number, or `None` for FETCH.
    subscription: Option<u32>,
    /// The grant order, lowest first.
    order: u64,
    granted_at: Instant,
    renewed_at: Instant,
    /// The original lease length. `length_ms` is the length used for renewals.
    granted_ms: u64,
    length_ms: u64,
    keep: Keep,
    /// Whether sweeps renew this lease and detect its expiry.
    renew: bool,
    /// Whether an earlier attempt of the message has failed.
    is_retry: bool,
    stage: Stage,
}

/// Where a leased message is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Prefetched and not yet handed to the program.
    Waiting,
    /// Held by the program.
    Taken(Taken),
    /// Dropped unsettled. It uses up an attempt when the lease expires or the consumer closes.
    Dropped(Taken),
}

/// The slot of a lease that has been settled.
const SETTLED: u32 = u32::MAX;

/// A delivery's lease guard. If dropped unsettled, the lease stops being renewed and expires.
#[derive(Debug)]
pub(crate) struct Lease {
    leases: Arc<Leases>,
    slot: u32,
    lease: LeaseId,
    /// The program has the message, and the client waits for it when it closes.
    in_hand: bool,
    /// Whether the broker asked to be notified when processing starts.
    must_report: bool,
}

/// The pending reply to a confirmed settlement.
#[derive(Debug)]
pub(crate) struct Confirmation {
    outcome: Arc<Outcome<()>>,
    index: u32,
}

impl Confirmation {
    pub(crate) async fn wait(self) -> Result<(), Error> {
        std::future::poll_fn(|cx| self.outcome.poll(self.index, cx)).await
    }
}

impl Lease {
    pub(crate) fn id(&self) -> &LeaseId {
        &self.lease
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.leases.state.lock().is_lost(self.slot)
    }

    /// Why the broker wants the message's handler cancelled, if it does.
    pub(crate) fn cancellation(&self) -> Option<Arc<str>> {
        let state = self.leases.state.lock();
        if let Slot::Cancelled(why) = &state.slots[self.slot as usize] {
            Some(Arc::clone(why))
        } else {
            None
        }
    }

    /// See [`Lease::report_begun`].
    pub(crate) fn must_report(&self) -> bool {
        self.must_report
    }

    /// Notifies the broker that processing has started, if it asked for that. Returns whether a
    /// frame was queued.
    pub(crate) fn report_begun(&mut self) -> bool {
        if !std::mem::take(&mut self.must_report) {
            return false;
        }
        let mut state = self.leases.state.lock();
        let Slot::Held(held) = &mut state.slots[self.slot as usize] else {
            return false;
        };
        held.renewed_at = Instant::now();
        let renewal = LeaseAction::Extend { length_ms: held.length_ms, waiting: false };
        state.write(renewal, self.lease, false);
        drop(state);
        self.leases.wake_up.wake();
        true
    }

    /// Marks the message as handed to the program. Returns `false` if its lease has already ended.
    pub(crate) fn take(&mut self, taken: Taken) -> bool {
        self.report_begun();
        let mut state = self.leases.state.lock();
        let Slot::Held(held) = &mut state.slots[self.slot as usize] else {
            return false;
        };
        held.stage = Stage::Taken(taken);
        if held.keep == Keep::Renewed && !std::mem::replace(&mut self.in_hand, true) {
            self.leases.messages_held.fetch_add(1, Ordering::AcqRel);
        }
        true
    }

    /// Stops counting the message as held by the program.
    fn put_down(&mut self) {
        if std::mem::take(&mut self.in_hand) {
            self.leases.messages_held.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Returns when renewals stop, or now if the lease has ended.
    pub(crate) fn renewed_until(&self) -> Instant {
        match self.leases.state.lock().slots[self.slot as usize] {
            Slot::Held(ref held) => held.granted_at + self.leases.max_lease,
            Slot::Lost | Slot::Cancelled(_) | Slot::Free => Instant::now(),
        }
    }

    /// The last moment to settle it, unless it is renewed before; `None` when it has ended already.
    pub(crate) fn settle_by(&self) -> Option<Instant> {
        let Slot::Held(held) = &self.leases.state.lock().slots[self.slot as usize] else {
            return None;
        };
        Some(held.ends_at() - NACK_LEAD.min(Duration::from_millis(held.length_ms / 10)))
    }

    /// Settles without waiting. Returns whether the lease was still valid.
    pub(crate) fn settle(self, settlement: Settlement) -> bool {
        self.settle_with(LeaseAction::Settle(settlement))
    }

    /// Like `settle`, with an optional stack trace or result.
    pub(crate) fn settle_with(self, action: LeaseAction) -> bool {
        // The client logs the refusal of a result, so it asks for the answer.
        let confirm = matches!(action, LeaseAction::Result(_));
        self.end(action, confirm).is_ok()
    }

    /// Settles and returns a confirmation that resolves once that is durable.
    pub(crate) fn settle_confirmed(self, settlement: Settlement) -> Result<Confirmation, Error> {
        self.end_confirmed(LeaseAction::Settle(settlement))
    }

    /// Like `settle_confirmed`, with an optional result.
    pub(crate) fn end_confirmed(self, action: LeaseAction) -> Result<Confirmation, Error> {
        self.end(action, true)
            .map(|confirmation| confirmation.expect("a confirmation was requested"))
    }

    /// Reports progress, unless the lease has ended.
    pub(crate) fn progress(&self, progress: Progress) {
        let mut state = self.leases.state.lock();
        if !state.is_lost(self.slot) && state.reports.set(self.lease, progress) {
            drop(state);
            self.leases.wake_up.wake();
        }
    }

    /// Sets the lease to expire `length` from now and uses that length for renewals. Zero restores
    /// the original length.
    pub(crate) fn extend(&self, length: Duration) -> Result<Confirmation, Error> {
        let length_ms = millis(length).min(LENGTH_MS_MAX);
        let now = Instant::now();
        let mut state = self.leases.state.lock();
        let state = &mut *state;
        let Slot::Held(held) = &mut state.slots[self.slot as usize] else {
            return Err(Error::stale_lease());
        };
        held.length_ms = if length_ms == 0 { held.granted_ms } else { length_ms };
        held.renewed_at = now;
        if held.renew {
            state.sweep_due = earlier(state.sweep_due, now + renew_part(held.length_ms));
        }
        let confirmation =
            state.write(LeaseAction::Extend { length_ms, waiting: false }, self.lease, true);
        self.leases.wake_up.wake();
        Ok(confirmation.expect("a confirmation was requested"))
    }

    /// Frees the slot and writes the note under one lock.
    fn end(mut self, action: LeaseAction, confirm: bool) -> Result<Option<Confirmation>, Error> {
        self.put_down();
        let slot = std::mem::replace(&mut self.slot, SETTLED);
        let mut state = self.leases.state.lock();
        let lost = state.is_lost(slot);
        state.free(slot);
        if lost {
            drop(state);
            // A closing client may be waiting for this message.
            self.leases.wake_up.wake();
            return Err(Error::stale_lease());
        }
        let confirmation = state.write(action, self.lease, confirm);
        drop(state);
        self.leases.wake_up.wake();
        Ok(confirmation)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.put_down();
        if self.slot != SETTLED && self.leases.state.lock().let_go(self.slot) {
            self.leases.wake_up.wake();
        }
    }
}

impl Leases {
    pub(crate) fn new(
        wake_up: Arc<WakeUp>,
        max_lease: Duration,
        messages_held: Arc<AtomicUsize>,
    ) -> Leases {
        Leases { wake_up, max_lease, messages_held, state: Unpoisoned::default() }
    }

    /// Registers the leases of arriving messages and wraps them as deliveries. Tailed messages have
    /// no lease.
    pub(crate) fn deliveries(
        self: &Arc<Leases>,
        queue: &Arc<str>,
        arrivals: Vec<Arrival>,
        subscription: Option<u32>,
        keep: Keep,
        now: Instant,
    ) -> Vec<Delivery> {
        let mut state = self.state.lock();
        let deliver = |arrival: Arrival| {
            let length_ms = arrival.lease_ms.min(LENGTH_MS_MAX);
            let lease = arrival.lease.map(|lease| {
                let renew = keep == Keep::Renewed && length_ms > 0;
                if renew {
                    state.sweep_due = earlier(state.sweep_due, now + renew_part(length_ms));
                }
                state.granted += 1;
                let order = state.granted;
                let stage = Stage::Waiting;
                let held = Held {
                    lease,
                    subscription,
                    order,
                    granted_at: now,
                    renewed_at: now,
                    granted_ms: length_ms,
                    length_ms,
                    keep,
                    renew,
                    is_retry: arrival.attempt > 1,
                    stage,
                };
                Lease {
                    leases: Arc::clone(self),
                    slot: state.hold(held),
                    lease,
                    in_hand: false,
                    must_report: arrival.report_begun,
                }
            });
            Delivery::new(Arc::clone(queue), arrival, lease)
        };
        arrivals.into_iter().map(deliver).collect()
    }

    /// Releases the messages of a FETCHED frame that nobody waits for any more.
    pub(crate) fn release_fetched(
        self: &Arc<Leases>,
        frame: &bytes::Bytes,
        now: Instant,
    ) -> Result<(), Error> {
        for delivery in self.deliveries(
            &Arc::from(""),
            Fetched::decode(frame)?.arrivals,
            None,
            Keep::Detached,
            now,
        ) {
            delivery.release()?;
        }
        Ok(())
    }

    /// Returns whether a settlement was queued since the last [`Leases::take_notes`].
    pub(crate) fn has_settlements(&self) -> bool {
        self.state.lock().notes.iter().any(|note| note.action.settlement().is_some())
    }

    /// Takes the queued notes and any progress reports that are due.
    pub(crate) fn take_notes(&self) -> Vec<Note> {
        let mut state = self.state.lock();
        let mut notes = std::mem::take(&mut state.notes);
        state.reports.write_due(&mut notes);
        notes
    }

    /// Returns the number of leases in use, excluding detached ones.
    pub(crate) fn held(&self) -> usize {
        self.state.lock().held
    }

    /// When the next sweep or the next progress is due; `None` without leases to look after.
    pub(crate) fn due(&self) -> Option<Instant> {
        let state = self.state.lock();
        state.reports.due().map_or(state.sweep_due, |report| earlier(state.sweep_due, report))
    }

    /// Queues the renewals due at `now` and removes dropped leases that have expired. Returns the
    /// subscription and cause for other expired leases. Prefetched messages with expired leases
    /// never reach the program.
    pub(crate) fn sweep(&self, now: Instant) -> Vec<(Option<u32>, RanOut)> {
        let mut state = self.state.lock();
        let mut ran_out = Vec::new();
        if state.sweep_due.is_none_or(|due| now < due) {
            return ran_out;
        }

        let mut due: Vec<(u64, LeaseAction, LeaseId)> = Vec::new();
        let mut over: Vec<u32> = Vec::new();
        let mut next: Option<Instant> = None;
        for (slot, held) in (0..).zip(&mut state.slots) {
            let Slot::Held(held) = held else { continue };
            if let Stage::Dropped(_) = held.stage {
                match held.ends_at() {
                    end if end <= now => over.push(slot),
                    end => next = earlier(next, end),
                }
                continue;
            }

            if !held.renew {
                continue;
            }
            let is_last = now.duration_since(held.granted_at) >= self.max_lease;
            if held.ends_at() <= now {
                let loss = (
                    held.subscription,
                    if is_last { RanOut::AfterMaxLease } else { RanOut::BeforeRenewal },
                );
                if !ran_out.contains(&loss) {
                    ran_out.push(loss);
                }
                if held.is_waiting() {
                    // The broker's clock may not have ended it yet.
                    due.push((held.order, LeaseAction::Settle(Settlement::Release), held.lease));
                    over.push(slot);
                    continue;
                }
                held.renew = !is_last;
            }

            if is_last {
                next = if held.renew { earlier(next, held.ends_at()) } else { next };
                continue;
            }
            let part = renew_part(held.length_ms);
            if now.duration_since(held.renewed_at) >= part {
                held.renewed_at = now;
                due.push((
                    held.order,
                    LeaseAction::Extend { length_ms: held.length_ms, waiting: held.is_waiting() },
                    held.lease,
                ));
            }
            next = earlier(next, now + part);
        }

        state.sweep_due = next;
        for slot in over {
            state.lose_slot(slot);
        }
        due.sort_unstable_by_key(|(order, ..)| *order);
        for (_, action, lease) in due {
            state.write(action, lease, false);
        }
        ran_out
    }

    /// Stops tracking leases that were settled by id, even if their deliveries still exist.
    pub(crate) fn settled_by_id(&self, leases: &[LeaseId]) {
        let mut state = self.state.lock();
        let State { by_id, slots, .. } = &mut *state;
        let held = |(number, slot): (u32, &Slot)| {
            if let Slot::Held(held) = slot { Some((held.lease, number)) } else { None }
        };
        let by_id = by_id.get_or_insert_with(|| (0..).zip(&*slots).filter_map(held).collect());
        let settled: Vec<u32> = leases.iter().filter_map(|lease| by_id.remove(lease)).collect();
        for slot in settled {
            state.lose_slot(slot);
        }
    }

    /// Releases the recalled messages that the program has not received yet.
    pub(crate) fn recall(&self, leases: &[bytes::Bytes]) {
        let leases: HashSet<&[u8]> = leases.iter().map(|lease| &lease[..]).collect();
        self.state.lock().end_all(
            |held| held.is_waiting() && leases.contains(&held.lease[..]),
            |_| Settlement::Release,
        );
    }

    /// Stops tracking leases that the broker revoked. If `cancel` is set, their handlers are
    /// cancelled with that reason.
    pub(crate) fn ended(&self, leases: &[bytes::Bytes], cancel: Option<&str>) {
        let leases: HashSet<&[u8]> = leases.iter().map(|lease| &lease[..]).collect();
        let mut state = self.state.lock();
        for slot in 0..u32::try_from(state.slots.len()).expect("slot indexes fit in u32") {
            let is_begun = match &state.slots[slot as usize] {
                Slot::Held(held) if leases.contains(&held.lease[..]) => {
                    matches!(held.stage, Stage::Taken(_))
                }
                _ => continue,
            };
            state.lose_slot(slot);
            if let Some(why) = cancel.filter(|_| is_begun) {
                state.slots[slot as usize] = Slot::Cancelled(why.into());
            }
        }
    }

    /// Starts shutdown. Releases prefetched messages and, from now on, nacks those dropped
    /// unsettled. Messages in progress keep their leases.
    pub(crate) fn begin_leaving(&self) {
        let mut state = self.state.lock();
        state.leaving = true;
        state.give_back(|held| !matches!(held.stage, Stage::Taken(_)));
    }

    /// Returns all remaining messages at the end of shutdown.
    pub(crate) fn leave(&self) {
        self.state.lock().give_back(|_| true);
    }

    /// Releases messages in progress when the broker shuts down, since their handlers did not fail.
    /// Those that can be claimed keep their leases.
    pub(crate) fn release_all(&self) {
        let mut state = self.state.lock();
        state.give_back(|held| matches!(held.stage, Stage::Dropped(_)));
        state.end_all(|held| !held.is_claimable(), |_| Settlement::Release);
    }

    /// Releases a closing subscription's prefetched messages and nacks those dropped unsettled.
    /// Unless `keep` is set, also nacks those in progress.
    pub(crate) fn leave_subscription(&self, subscription: u32, keep: bool) {
        let ends = |held: &Held| !keep || !matches!(held.stage, Stage::Taken(_));
        self.state.lock().give_back(|held| held.subscription == Some(subscription) && ends(held));
    }

    /// The broker has taken back the leases of a subscription.
    pub(crate) fn lose_subscription(&self, subscription: u32) {
        self.state.lock().lose(|held| held.subscription == Some(subscription));
    }

    /// Invalidates all leases after a disconnect. Returns the unsent notes, so that their waiters
    /// can be failed.
    pub(crate) fn close(&self) -> Vec<Note> {
        let mut state = self.state.lock();
        state.closed = true;
        state.lose(|_| true);
        std::mem::take(&mut state.notes)
    }
}

/// The age at which a lease of that length is renewed, and the longest time between two sweeps.
fn renew_part(length_ms: u64) -> Duration {
    (Duration::from_millis(length_ms) / RENEW_PART).max(Duration::from_millis(1))
}

fn earlier(a: Option<Instant>, b: Instant) -> Option<Instant> {
    Some(a.map_or(b, |a| a.min(b)))
}

impl Held {
    fn ends_at(&self) -> Instant {
        self.renewed_at + Duration::from_millis(self.length_ms)
    }

    /// Returns whether the message is in a subscription's prefetch buffer.
    fn is_waiting(&self) -> bool {
        self.stage == Stage::Waiting && self.subscription.is_some()
    }

    /// Returns whether the delivery still exists and the lease is not detached.
    fn is_in_use(&self) -> bool {
        self.keep == Keep::Renewed && !matches!(self.stage, Stage::Dropped(_))
    }

    fn together(&self) -> Option<u32> {
        match self.stage {
            Stage::Taken(Taken::Together(number)) | Stage::Dropped(Taken::Together(number)) => {
                Some(number)
            }
            _ => None,
        }
    }
}

impl State {
    fn hold(&mut self, held: Held) -> u32 {
        let slot = self.free_slot();
        if self.closed {
            return slot;
        }
        self.held += usize::from(held.is_in_use());
        if let Some(by_id) = &mut self.by_id {
            by_id.insert(held.lease, slot);
        }
        self.slots[slot as usize] = Slot::Held(held);
        slot
    }

    /// A slot that reads as lost until something is held in it.
    fn free_slot(&mut self) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Slot::Lost;
            return slot;
        }
        self.slots.push(Slot::Lost);
        u32::try_from(self.slots.len() - 1).expect("prefetch bounds the leases far below 4 G")
    }

    fn free(&mut self, slot: u32) {
        self.let_end(slot);
        self.slots[slot as usize] = Slot::Free;
        self.free.push(slot);
    }

    /// Removes the slot's lease from the counters and indexes.
    fn let_end(&mut self, slot: u32) {
        let Slot::Held(held) = &self.slots[slot as usize] else { return };
        self.held -= usize::from(held.is_in_use());
        self.reports.forget(&held.lease);
        if let Some(by_id) = &mut self.by_id {
            by_id.remove(&held.lease);
        }
    }

    fn is_lost(&self, slot: u32) -> bool {
        !matches!(self.slots[slot as usize], Slot::Held(_))
    }

    /// A delivery was dropped unsettled. Returns whether the connection has something to do.
    fn let_go(&mut self, slot: u32) -> bool {
        let leaving = self.leaving;
        let Slot::Held(held) = &mut self.slots[slot as usize] else {
            self.free(slot);
            // A closing client may be waiting for this message.
            return true;
        };

        let lease = held.lease;
        let order = held.order;
        match held.stage {
            _ if held.keep == Keep::Detached => {
                self.free(slot);
                false
            }
            Stage::Taken(taken) => {
                held.stage = Stage::Dropped(taken);
                let end = held.ends_at();
                self.held -= 1;
                self.sweep_due = earlier(self.sweep_due, end);
                if leaving {
                    self.give_back(|held| held.order == order);
                }
                leaving
            }
            // The program never received this message.
            Stage::Waiting | Stage::Dropped(_) => {
                self.free(slot);
                self.write(LeaseAction::Settle(Settlement::Release), lease, false);
                true
            }
        }
    }

    /// Returns the selected messages to the broker. Those that the program received are nacked, but
    /// only the oldest of each batch. The rest are released.
    fn give_back(&mut self, which: impl Fn(&Held) -> bool) {
        let mut eldest: Vec<(u32, u64)> = Vec::new();
        for slot in &self.slots {
            let Slot::Held(held) = slot else { continue };
            let Some(number) = held.together() else { continue };
            match eldest.iter_mut().find(|(known, _)| *known == number) {
                Some((_, order)) => *order = held.order.min(*order),
                None => eldest.push((number, held.order)),
            }
        }

        let mut counted = std::mem::take(&mut self.counted);
        counted.retain(|number| eldest.iter().any(|(known, _)| known == number));
        let leaving = self.leaving;
        self.end_all(which, |held| {
            let counts = match (held.stage, held.together()) {
                (Stage::Waiting, _) => false,
                (_, None) => true,
                (_, Some(number)) => {
                    eldest.contains(&(number, held.order)) && !counted.contains(&number)
                }
            };
            if !counts {
                return Settlement::Release;
            }
            counted.extend(held.together());
            // A message that the shutdown interrupts skips its first backoff, so that later ones do
            // not overtake it. A loop that ended by itself may have failed, so its message waits.
            let is_interrupted = leaving && matches!(held.stage, Stage::Taken(_));
            let skips_backoff = is_interrupted && held.subscription.is_some() && !held.is_retry;
            let delay = skips_backoff.then_some(Duration::ZERO);
            Settlement::Nack { delay, reason: UNSETTLED.to_owned() }
        });
        self.counted = counted;
    }

    /// Settles the selected leases, except detached ones.
    fn end_all(
        &mut self,
        which: impl Fn(&Held) -> bool,
        mut settlement: impl FnMut(&Held) -> Settlement,
    ) {
        let mut ending: Vec<(u64, Settlement, LeaseId)> = Vec::new();
        self.lose(|held| {
            let ends = held.keep == Keep::Renewed && which(held);
            if ends {
                ending.push((held.order, settlement(held), held.lease));
            }
            ends
        });
        ending.sort_by_key(|(order, ..)| *order);
        for (_, settlement, lease) in ending {
            self.write(LeaseAction::Settle(settlement), lease, false);
        }
    }

    fn lose(&mut self, mut which: impl FnMut(&Held) -> bool) {
        for slot in 0..u32::try_from(self.slots.len()).expect("slot indexes fit in u32") {
            if let Slot::Held(held) = &self.slots[slot as usize]
                && which(held)
            {
                self.lose_slot(slot);
            }
        }
    }

    /// The lease in the slot has ended. Its delivery, if it lives, frees the slot.
    fn lose_slot(&mut self, slot: u32) {
        match &self.slots[slot as usize] {
            Slot::Held(Held { stage: Stage::Dropped(_), .. }) => self.free(slot),
            Slot::Held(_) => {
                self.let_end(slot);
                self.slots[slot as usize] = Slot::Lost;
            }
            Slot::Lost | Slot::Cancelled(_) | Slot::Free => {}
        }
    }

    fn write(
        &mut self,
        action: LeaseAction,
        lease: LeaseId,
        confirm: bool,
    ) -> Option<Confirmation> {
        let leases_max = if matches!(action, LeaseAction::Result(_)) { 1 } else { NOTE_LEASES_MAX };
        let fits = |note: &Note| {
            note.leases.len() < leases_max
                && note.action == action
                && note.outcome.is_some() == confirm
        };
        // A confirmation also covers all earlier settlements, so it can only join the last note.
        let position = match confirm {
            true => self.notes.len().checked_sub(1).filter(|last| fits(&self.notes[*last])),
            false => self.notes.iter().position(fits),
        };
        let position = position.unwrap_or_else(|| {
            let outcome = confirm.then(|| Arc::new(Outcome::new()));
            self.notes.push(Note { action, leases: Vec::new(), outcome });
            self.notes.len() - 1
        });
        let note = &mut self.notes[position];
        let index = u32::try_from(note.leases.len()).expect("at most NOTE_LEASES_MAX");
        note.leases.push(lease);
        note.outcome.as_ref().map(|outcome| Confirmation { outcome: Arc::clone(outcome), index })
    }
}
