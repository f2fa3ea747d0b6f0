//! Claims, which let a running job keep its lease across a restart or a change of leader.
//!
//! The leader stores the leases of long jobs. The next leader restores them as *unclaimed*, and
//! waits for their clients to present the lease ids on new connections. A detached lease has no
//! connection to lose, so it needs no claim, and simply runs for its full length again.
//!
//! The end of a stored lease is always committed before its message is redelivered. So a lease
//! that can still be claimed is the latest delivery of its message.

use std::collections::BTreeMap;

use crate::admit::rejection::Rejection;
use crate::dispatch::consumers::subscription::{Bounds, Subscribe, Subscription};
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::table::claims::STORE_AFTER_MS;
use crate::dispatch::table::record::{Claiming, Holder, Lease, Stage};
use crate::dispatch::verdict::Place;
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::Claimable;
use crate::ids::{Millis, Seq, SubscriptionKey};

/// The time between two scans for long jobs.
const SCAN_INTERVAL_MS: Millis = 100;

/// The maximum number of leases that one turn stores, and that it releases.
const LEASES_PER_TURN: usize = 10_000;

impl Dispatch {
    /// Makes the leases of a new subscription or pull claimable, and attaches those that its
    /// connection has already claimed for it. Call it after [`Dispatch::count_slots`].
    ///
    /// A detached pull needs [`Format::DETACHED_LEASES`](crate::Format::DETACHED_LEASES).
    pub fn allow_claims(&mut self, now: Millis, key: SubscriptionKey) {
        let Some(subscription) = self.subscriptions.get_mut(&key) else { return };
        subscription.claims = true;
        let group = subscription.group;

        let Some(serial) = self.placeholder(key, group) else { return };
        let held = self.leases.of(self.closed[&(key, serial)].leases);
        for counter in held.filter(|counter| self.is_running(*counter)).collect::<Vec<_>>() {
            let deadline = self.leases[counter].deadline;
            self.move_lease(now, counter, key);
            self.leases.restart(now, counter, deadline.saturating_sub(now));
        }
    }

    /// Moves a lease of an earlier connection to the subscription `to`, which need not be open, and
    /// renews it. For a fetched message, `to` is the connection's pull 0. A detached lease stays as
    /// it is. `may_consume` returns whether the connection may consume for a group.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] if the lease cannot be claimed, and changes nothing.
    pub fn claim(
        &mut self,
        now: Millis,
        to: SubscriptionKey,
        id: LeaseId,
        may_consume: impl FnOnce(GroupKey) -> bool,
    ) -> Result<(), Rejection> {
        let (counter, lease) = self.leases.running(id)?;
        if lease.holder == Holder::Anybody {
            return Ok(());
        }
        // The broker may not have noticed yet that the client's previous connection is dead.
        let is_from_earlier_connection = lease.subscription.session <= to.session;
        if lease.claiming == Claiming::Never
            || !is_from_earlier_connection
            || !may_consume(lease.group)
        {
            return Err(Rejection::StaleLease { why: "belongs to another connection" });
        }

        if lease.holder == Holder::Unclaimed {
            let group = lease.group;
            self.groups[&group].returns.claimed.entry(to.session).or_default().add(id);
        }
        self.move_lease(now, counter, to);
        Ok(())
    }

    /// Moves a lease to the subscription `to`, or to its placeholder, and renews it.
    fn move_lease(&mut self, now: Millis, counter: u64, to: SubscriptionKey) {
        let lease = self.detach(counter);
        let group = lease.group;
        let is_open =
            self.subscriptions.get(&to).is_some_and(|open| open.claims && open.group == group);
        let subscription = if is_open {
            self.subscriptions.get_mut(&to)
        } else {
            let serial =
                self.placeholder(to, group).unwrap_or_else(|| self.add_placeholder(to, group));
            self.closed.get_mut(&(to, serial))
        };
        let subscription = subscription.expect("just found or added");

        let since = lease.progress.since().unwrap_or(now);
        let claimed = Lease {
            holder: Holder::Connection,
            subscription: to,
            serial: subscription.serial,
            follows_controls: true,
            deadline: now.saturating_add(lease.visibility_timeout_ms),
            progress: subscription.resume(counter, since),
            ..lease
        };
        let live = &mut self.groups[&group];
        // A client claims its prefetched messages only to release them.
        live.set_place(lease.seq, Place::Kept);
        if is_open {
            live.withdraw(to, subscription);
        }
        self.leases.attach(subscription, counter, claimed);
        live.offer(to, subscription);
    }

    /// Removes a lease from its subscription. The caller must insert it again.
    fn detach(&mut self, counter: u64) -> Lease {
        let group = self.leases[counter].group;
        self.make_runnable(group);
        let live = &mut self.groups[&group];
        self.leases.detach(live, &mut self.subscriptions, &mut self.closed, counter)
    }

    /// Returns the serial of the closed subscription that holds the leases claimed for `key`.
    fn placeholder(&self, key: SubscriptionKey, group: GroupKey) -> Option<u64> {
        let mut closed = self.closed.range((key, 0)..=(key, u64::MAX)).map(|(_, closed)| closed);
        closed
            .find(|closed| closed.is_placeholder && closed.group == group)
            .map(|found| found.serial)
    }

    /// Creates a closed subscription that holds claimed leases, and returns its serial.
    fn add_placeholder(&mut self, key: SubscriptionKey, group: GroupKey) -> u64 {
        // It has no credit. Its leases count as started, but fetched ones are handled in order.
        let mut placeholder = Subscription::new(&Subscribe {
            group,
            bounds: Bounds { messages: 0, bytes: 0 },
            concurrency: if key.is_pull() { 1 } else { u32::MAX },
            visibility_timeout_ms: 0,
        });
        self.opened += 1;
        placeholder.serial = self.opened;
        placeholder.claims = true;
        placeholder.is_placeholder = true;
        self.closed.insert((key, self.opened), placeholder);
        self.opened
    }

    /// Keeps a lease for its client, whose connection has ended. With `keeps_order`, a sole
    /// consumer receives no later message meanwhile.
    pub(crate) fn await_claim(&mut self, now: Millis, counter: u64, keeps_order: bool) {
        let lease = self.detach(counter);
        if keeps_order {
            self.groups[&lease.group].returns.pending.insert(lease.seq);
        }
        self.leases.insert_unclaimed(now, counter, lease);
    }

    /// Begins to release a stored lease. Its consumer gets the credit back at once, and its message
    /// waits for the commit.
    pub(super) fn release_stored(&mut self, counter: u64) {
        self.await_claim(self.leases.applied_at, counter, true);
        self.leases.mark_settling(counter, Stage::Ending(Place::Alternating));
        self.leases.claims.releasing.push(counter);
    }

    /// Makes messages ready after the release of their stored leases is committed.
    pub(crate) fn released(&mut self, key: GroupKey, seqs: &[Seq]) {
        for seq in seqs {
            let counter = self.groups.get(&key).and_then(|live| live.leased.get(seq)).copied();
            if let Some(counter) = counter.filter(|counter| !self.is_running(*counter)) {
                self.make_ready(counter);
            }
        }
    }

    /// Stores a detached lease again if its duration changes. A renewal for the same duration costs
    /// no write, because a restored lease runs for its full length anyway.
    pub(super) fn note_extension(&mut self, counter: u64, length_ms: u64) {
        let Lease { holder, claiming, .. } = self.leases[counter];
        if holder == Holder::Anybody
            && claiming == Claiming::Stored
            && self.leases.length_ms(counter) != length_ms
        {
            self.leases.claims.extended.push(counter);
        }
    }

    /// Returns the next time at which [`Dispatch::take_claimable`] may have entries.
    #[must_use]
    #[inline]
    pub fn claimable_due(&self) -> Option<Millis> {
        let claims = &self.leases.claims;
        let is_idle = claims.releasing.is_empty() && claims.extended.is_empty();
        if is_idle { claims.next_scan } else { Some(0) }
    }

    /// Returns the entries that release stored leases and those that store the leases of long jobs.
    /// The caller must add them to the log before any later proposal.
    pub fn take_claimable(&mut self, now: Millis) -> Vec<Claimable> {
        let mut entries = BTreeMap::new();
        let empty = |&GroupKey { queue, group }: &GroupKey| Claimable {
            queue,
            group,
            stored: Vec::new(),
            released: Vec::new(),
        };

        let releasing = &mut self.leases.claims.releasing;
        for counter in releasing.split_off(releasing.len().saturating_sub(LEASES_PER_TURN)) {
            // A purge or a seek may have ended the lease meanwhile.
            if let Some(lease) = self.leases.get(counter) {
                entries.entry(lease.group).or_insert_with_key(empty).released.push(lease.seq);
            }
        }

        // All extensions are stored now, because their replies follow this batch.
        let mut due = std::mem::take(&mut self.leases.claims.extended);
        due.retain(|counter| self.is_running(*counter));
        if self.leases.claims.next_scan.is_some_and(|at| at <= now) {
            let (mut long, has_others) = self.scan(now);
            let has_more = long.len() > LEASES_PER_TURN;
            long.truncate(LEASES_PER_TURN);
            due.extend(long);
            self.take_long_detached(now, &mut due);
            let scans_again = has_others || has_more || !self.leases.claims.detached.is_empty();
            self.leases.claims.next_scan = scans_again.then_some(now + SCAN_INTERVAL_MS);
        }
        for counter in due {
            let (group, record) = self.leases.store(counter);
            entries.entry(group).or_insert_with_key(empty).stored.push(record);
        }
        entries.into_values().collect()
    }

    /// Moves the detached leases that must be stored now to `due`.
    fn take_long_detached(&mut self, now: Millis, due: &mut Vec<u64>) {
        let old = now.saturating_sub(STORE_AFTER_MS);
        let count_max = due.len() + LEASES_PER_TURN;
        while let Some(&counter) = self.leases.claims.detached.front() {
            if self.is_running(counter) {
                let is_long = self.is_draining || self.leases[counter].granted_at <= old;
                if !is_long || due.len() == count_max {
                    return;
                }
                due.push(counter);
            }
            self.leases.claims.detached.pop_front();
        }
    }

    /// Returns the leases of connections to store now, and whether others may have to be stored
    /// later.
    ///
    /// The broker cannot know exactly which handlers have started. So once the oldest job of a
    /// subscription is long, all of its old leases are stored. A program has all the messages of a
    /// fetch from the start.
    fn scan(&self, now: Millis) -> (Vec<u64>, bool) {
        let old = now.saturating_sub(STORE_AFTER_MS);
        let mut due = Vec::new();
        let mut has_others = false;
        let subscriptions = self.subscriptions.values().chain(self.closed.values());
        for subscription in subscriptions.filter(|it| it.claims && !it.is_detached()) {
            let mut has_long_job = false;
            for counter in self.leases.of(subscription.leases) {
                let Some(lease) = self.leases.get(counter).filter(|lease| !lease.is_settling())
                else {
                    continue;
                };
                has_long_job |=
                    lease.subscription.is_pull() || lease.progress.may_have_begun_by(old);
                if lease.claiming == Claiming::Stored {
                    continue;
                }
                // A restart takes a stored lease for the holder of its ordering key.
                if self.has_runs && self.groups[&lease.group].follows_in_run(lease.seq) {
                    has_others = true;
                    continue;
                }
                if self.is_draining || (has_long_job && lease.granted_at <= old) {
                    due.push(counter);
                } else {
                    has_others = true;
                    break;
                }
            }
        }
        (due, has_others)
    }
}
