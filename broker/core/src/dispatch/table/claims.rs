//! [`Claims`]: the table's bookkeeping for claimable leases. `lease/claims.rs` has the rules.

use std::collections::{BTreeMap, VecDeque};

use crate::dispatch::GroupKey;
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::table::record::{Claiming, Holder, Lease};
use crate::dispatch::table::{Leases, List};
use crate::group::stored_leases::{Claim, StoredLease};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};

/// A lease is stored once its job has run this long. Shorter jobs cost no write.
pub(crate) const STORE_AFTER_MS: Millis = 1_000;

/// How long an unclaimed lease waits for its client.
const CLAIM_WINDOW_MS: Millis = 10_000;

/// The leader's bookkeeping for claimable leases.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// The current number of each restored lease, by the epoch and number in its id.
    numbers: BTreeMap<(u64, u64), u64>,
    /// The reverse of `numbers`.
    ids: BTreeMap<u64, (u64, u64)>,
    /// Stored leases whose release is not proposed yet.
    pub(crate) releasing: Vec<u64>,
    /// The detached leases that are not stored, oldest first. Some may have ended.
    pub(crate) detached: VecDeque<u64>,
    /// The stored detached leases whose new duration is not proposed yet.
    pub(crate) extended: Vec<u64>,
    /// When to look for long jobs next. `None` if all claimable leases are stored.
    pub(crate) next_scan: Option<Millis>,
}

impl Claims {
    /// Schedules a scan that will find a lease which has just been granted.
    #[inline]
    pub(crate) fn granted(&mut self, now: Millis, counter: u64, holder: Holder) {
        if holder == Holder::Anybody {
            self.detached.push_back(counter);
        }
        self.next_scan.get_or_insert(now + STORE_AFTER_MS);
    }

    /// Lets a restored lease keep its original id.
    pub(crate) fn add_alias(&mut self, id: (u64, u64), counter: u64) {
        self.numbers.insert(id, counter);
        self.ids.insert(counter, id);
    }
}

impl Leases {
    /// Returns the number that an id refers to, or `None` if its lease ended with an earlier epoch.
    #[inline]
    pub(crate) fn number_of(&self, id: LeaseId) -> Option<u64> {
        if id.epoch == self.ids.epoch {
            return Some(id.counter);
        }
        self.claims.numbers.get(&(id.epoch, id.counter)).copied()
    }

    /// Returns the id by which the client knows a lease.
    pub(crate) fn id_of(&self, counter: u64, lease: &Lease) -> LeaseId {
        let original = self.claims.ids.get(&counter).copied();
        let (epoch, counter) = original.unwrap_or((self.ids.epoch, counter));
        LeaseId { epoch, counter, secret: lease.secret }
    }

    /// Adds a lease that belongs to no subscription, and starts its claim window.
    pub(crate) fn insert_unclaimed(&mut self, now: Millis, counter: u64, lease: Lease) {
        let unclaimed = Lease {
            holder: Holder::Unclaimed,
            subscription: SubscriptionKey::pull(SessionId(0), 0),
            serial: u64::MAX,
            follows_controls: false,
            deadline: now.saturating_add(lease.visibility_timeout_ms),
            ..lease
        };
        self.insert(counter, unclaimed, &mut List::default());
        self.restart(now, counter, CLAIM_WINDOW_MS);
    }

    /// Adds a restored lease that anybody may settle, and lets it run for `length_ms`.
    pub(crate) fn insert_detached(
        &mut self,
        now: Millis,
        counter: u64,
        lease: Lease,
        length_ms: u64,
    ) {
        let deadline = now.saturating_add(lease.visibility_timeout_ms);
        self.insert(
            counter,
            Lease { holder: Holder::Anybody, deadline, ..lease },
            &mut List::default(),
        );
        self.restart(now, counter, length_ms);
    }

    /// Marks a lease as stored, and returns its group and its record.
    pub(crate) fn store(&mut self, counter: u64) -> (GroupKey, (Seq, StoredLease)) {
        let LeaseId { epoch, counter: number, secret } = self.id_of(counter, &self[counter]);
        let current_ms = self.length_ms(counter);
        let (lease, _) = self.get_mut_and_next(counter).expect("the scan has found it");
        lease.claiming = Claiming::Stored;

        let Lease { group, seq, attempt, granted_at, deadline, .. } = *lease;
        let detached_ms = (lease.holder == Holder::Anybody).then_some(current_ms);
        let claim = Some(Claim { secret, length_ms: lease.visibility_timeout_ms, detached_ms });
        (group, (seq, StoredLease { id: (epoch, number), attempt, granted_at, deadline, claim }))
    }
}
