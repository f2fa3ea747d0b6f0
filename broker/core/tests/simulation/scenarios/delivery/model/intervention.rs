//! The rules of an operator's retry, reject and drop: each concerns one message of one group,
//! whatever the queue does with failures.

use qwerq_core::dispatch::{
    DeadLetter, Dispatch, Ending, GroupKey, Inapplicable, Intervention, Reason,
};
use qwerq_core::entry::{Cause, Ended};
use qwerq_core::{Millis, Proposal, Seq};

use super::{Expected, Model};

impl Model {
    pub(crate) fn intervene(
        &mut self,
        now: Millis,
        key: GroupKey,
        seq: Seq,
        asked: Intervention<'_>,
    ) -> Result<Expected, Inapplicable> {
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let lease = self.leases.iter().position(|lease| lease.group == key && lease.seq == seq);
        let running = lease.map(|at| self.leases[at].attempt);
        let earlier = group.attempts.get(&seq).copied();
        let retry = |attempts, not_before| Proposal::AttemptEnded {
            group: key,
            ended: Ended { seq, attempts, cause: Cause::Nack, not_before, began_at: 0 },
        };
        let proposal = match (asked, running, earlier) {
            _ if seq >= queue.next_seq => return Err(Inapplicable::NotFound),
            _ if group.settled.contains(&seq) => return Err(Inapplicable::Settled),
            _ if lease.is_some_and(|at| self.leases[at].settling) => {
                return Err(Inapplicable::Settling);
            }
            (Intervention::Retry, Some(running), _) => retry(running, now),
            (Intervention::Retry, None, Some(earlier)) => {
                retry(earlier.ended, earlier.not_before.min(now))
            }
            (Intervention::Retry, None, None) => return Err(Inapplicable::NotTried),
            (Intervention::Reject(_), ..) if queue.is_dlq() => {
                return Err(Inapplicable::DeadLetter);
            }
            (Intervention::Reject(error), ..) => Proposal::DeadLetter(Box::new(DeadLetter {
                queue: key.queue,
                group: Some(key.group),
                seq,
                reason: Reason::Rejected,
                error: error.to_owned(),
                stack: String::new(),
                attempts: running.unwrap_or_else(|| earlier.map_or(0, |earlier| earlier.ended)),
                first_at: earlier.map_or(now, |earlier| earlier.first_at),
            })),
            (Intervention::Drop, ..) => {
                Proposal::Settle { group: key, seq, ending: Ending::Dropped }
            }
        };
        if let Some(at) = lease {
            self.leases[at].settling = true;
        }

        Ok(match proposal {
            Proposal::AttemptEnded { group, ended } => {
                Expected::retry(group, ended, ended.not_before..=ended.not_before)
            }
            other => Expected::exactly(other),
        })
    }

    /// A consumer that has lost a lease to an operator receives nothing until it shows activity, if
    /// another consumer has credit. One other consumer may be reserved for a suspect, and then
    /// dispatch may choose. Returns whether the consumer is silent now.
    pub(crate) fn pass_over_holder(
        &mut self,
        dispatch: &Dispatch,
        now: Millis,
        key: GroupKey,
        seq: Seq,
    ) -> bool {
        let serial = self
            .leases
            .iter()
            .find(|lease| lease.group == key && lease.seq == seq)
            .map(|lease| lease.serial);
        let Some(at) = self
            .subscriptions
            .iter()
            .position(|holder| holder.open && Some(holder.serial) == serial)
        else {
            return false;
        };

        let holder = &self.subscriptions[at];
        let is_silent = dispatch
            .consumers()
            .any(|consumer| consumer.subscription == holder.key && consumer.silent);
        let must = self.willing(key, now).filter(|other| other.serial != holder.serial).count() > 1;
        let may = self.subscriptions.iter().any(|other| {
            other.group == key && other.serial != holder.serial && self.may_take(other)
        });
        assert!(
            if is_silent { holder.silent || may } else { !holder.silent && !must },
            "whether {:?} is passed over",
            holder.key
        );
        self.subscriptions[at].silent = is_silent;
        is_silent
    }

    /// Checks the list of who holds each message, and since when.
    pub(crate) fn check_holdings(&self, dispatch: &Dispatch, key: GroupKey) {
        let mut given: Vec<_> = dispatch
            .holdings(key)
            .map(|holding| (holding.seq, holding.attempt, holding.since))
            .collect();
        let leases = self.leases.iter().filter(|lease| lease.group == key);
        let mut expected: Vec<_> =
            leases.map(|lease| (lease.seq, lease.attempt, lease.granted_at)).collect();
        given.sort_unstable();
        expected.sort_unstable();
        assert_eq!(given, expected, "what the consumers of {key:?} hold");
    }
}
