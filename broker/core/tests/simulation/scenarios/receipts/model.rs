//! The rules of receipts, runs and named dead letter queues for one group, as a list of its
//! messages.
//!
//! The durable half changes only through entries. `mod.rs` drives it.

use std::collections::BTreeMap;

use qwerq_core::dispatch::{Receipt, Redeemed};
use qwerq_core::entry::Ended;
use qwerq_core::{Millis, Properties, QueueId, Seq, SubscriptionKey};

/// A message that the group has not settled.
#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) properties: Properties,
    pub(super) ended: u32,
    pub(super) not_before: Millis,
    /// The start of its first ended delivery, if that had a receipt.
    pub(super) first_at: Option<Millis>,
    pub(super) lease: Option<Lease>,
    /// Its lease as it is stored.
    pub(super) stored: Option<Lease>,
    /// The holder of its last receipt was promised that the message stays hidden until then.
    pub(super) hidden_until: Millis,
    /// Its last delivery, unless a seek has followed.
    pub(super) last: Option<Receipt>,
    /// Its settlement or its expiry is being written.
    pub(super) is_leaving: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    pub(super) pull: Pull,
    pub(super) began_at: Millis,
    pub(super) deadline: Millis,
    pub(super) is_ending: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pull {
    pub(super) key: SubscriptionKey,
    pub(super) has_receipts: bool,
    pub(super) takes_runs: bool,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) messages: BTreeMap<Seq, Message>,
    pub(super) max_deliveries: u32,
    /// The receipts whose stored leases have ended in dead letters, and where those are.
    pub(super) dead_lettered: Vec<(Receipt, QueueId, Seq)>,
    /// Receipts from before a seek of this epoch.
    pub(super) void: Vec<Receipt>,
    /// The queue names a dead letter queue, and that exists.
    pub(super) names_target: bool,
    pub(super) has_target: bool,
}

impl Message {
    pub(super) fn new(properties: Properties) -> Message {
        Message {
            properties,
            ended: 0,
            not_before: 0,
            first_at: None,
            lease: None,
            stored: None,
            hidden_until: 0,
            last: None,
            is_leaving: false,
        }
    }

    fn is_expired(&self, now: Millis) -> bool {
        (1..=now).contains(&self.properties.expires_at)
    }

    fn is_free(&self, now: Millis) -> bool {
        self.lease.is_none() && self.not_before <= now && !self.is_expired(now)
    }

    pub(super) fn attempt_ended(&mut self, ended: &Ended) {
        if let Some(lease) =
            self.lease.take().filter(|lease| self.ended == 0 && lease.pull.has_receipts)
        {
            self.first_at = Some(lease.began_at);
        }
        self.ended = ended.attempts;
        self.not_before = ended.not_before;
        self.stored = None;
    }
}

impl Model {
    /// The other messages of a message's ordering key.
    fn others_of_key(&self, seq: Seq) -> impl Iterator<Item = (Seq, &Message)> {
        let key = self.messages[&seq].properties.key;
        let all = self.messages.iter().map(|(seq, message)| (*seq, message));
        all.filter(move |(other, message)| {
            key != 0 && *other != seq && message.properties.key == key
        })
    }

    /// Checks that a delivered message is free, and that the same pull holds all earlier messages
    /// of its key.
    pub(super) fn check_delivery(&self, now: Millis, pull: Pull, receipt: &Receipt) {
        let seq = receipt.seq;
        let message = &self.messages[&receipt.seq];
        assert!(
            message.hidden_until <= now,
            "{seq} is delivered at {now}, before its deadline: {message:?}"
        );
        assert!(message.is_free(now), "{seq} is delivered, and is {message:?}");
        assert_eq!(
            receipt.attempt,
            message.ended + 1,
            "each delivery of {seq} that has ended counts"
        );
        for (other, message) in self.others_of_key(seq) {
            match message.lease {
                Some(_) if other > seq => assert!(
                    self.messages[&seq].last.is_some(),
                    "{seq} is new, and {other} is leased"
                ),
                Some(lease) => assert!(
                    lease.pull == pull && pull.takes_runs && other < seq,
                    "{seq} goes while {other} is leased"
                ),
                None => assert!(other > seq || message.is_expired(now), "{seq} passes {other}"),
            }
        }
    }

    /// Whether the leased message would become a dead letter now, before an earlier one of its run.
    /// With `ending`, leases whose end is being written count too.
    pub(super) fn would_overtake(&self, seq: Seq, ending: bool) -> bool {
        let is_ahead = |(other, message): (Seq, &Message)| {
            other < seq && message.lease.is_some_and(|lease| ending || !lease.is_ending)
        };
        self.messages[&seq].ended + 1 >= self.max_deliveries
            && self.others_of_key(seq).any(is_ahead)
    }

    /// Checks that a pull with receipts and spare capacity has left no deliverable message,
    /// including suspects.
    pub(super) fn check_nothing_is_withheld(&self, now: Millis, pull: Pull) {
        for (&seq, _) in self.messages.iter().filter(|(_, message)| message.is_free(now)) {
            let is_own = |message: &Message| {
                pull.takes_runs && message.lease.is_some_and(|lease| lease.pull == pull)
            };
            let waits =
                self.others_of_key(seq).any(|(other, message)| other < seq && !is_own(message));
            assert!(waits, "{seq} is withheld from {pull:?}: {:?}", self.messages);
        }
    }

    /// Returns the outcome of redeeming a receipt, or `None` if a crash has made either outcome
    /// valid.
    pub(super) fn outcome(
        &self,
        now: Millis,
        receipt: &Receipt,
        refuse_late: bool,
    ) -> Option<Redeemed> {
        let Some(message) = self.messages.get(&receipt.seq) else { return Some(Redeemed::Gone) };
        // While the ack of a later delivery is being written, that delivery still exists.
        if message.is_leaving && (message.lease.is_none() || message.last == Some(*receipt)) {
            return Some(Redeemed::Gone);
        }
        if message.last == Some(*receipt) {
            let is_late = message.lease.is_none()
                && message.ended == receipt.attempt
                && message.not_before <= now;
            return Some(if is_late && refuse_late { Redeemed::Late } else { Redeemed::Done });
        }
        (message.lease.is_some() || message.ended > receipt.attempt || self.void.contains(receipt))
            .then_some(Redeemed::Superseded)
    }

    /// The queue that takes the next dead letter.
    pub(super) fn dead_letter_queue(&self) -> &'static str {
        if self.names_target && self.has_target { "failed" } else { "q.dlq" }
    }

    /// Only stored leases survive a restart.
    pub(super) fn restart(&mut self, now: Millis) {
        self.void.clear();
        for message in self.messages.values_mut() {
            message.lease = message.stored.map(|stored| Lease {
                deadline: stored.deadline.max(now + 1),
                is_ending: false,
                ..stored
            });
            message.is_leaving = false;
        }
    }
}
