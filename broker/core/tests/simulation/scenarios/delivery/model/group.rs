//! The model of a consumer group: its settled messages, its attempts, and its history since
//! startup.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::{Millis, Seq, SessionId};

use super::controls::Controls;
use super::limits::Rates;

#[derive(Default)]
pub(crate) struct Group {
    pub(crate) name: String,
    /// Every settled position, including those from before the group existed.
    pub(crate) settled: BTreeSet<Seq>,
    pub(crate) attempts: BTreeMap<Seq, Attempt>,
    /// The connection on which each message last failed.
    pub(crate) failed_on: BTreeMap<Seq, SessionId>,
    /// The copies that it has acknowledged, and must not receive again unless an operator asks for
    /// that.
    pub(crate) acked: BTreeSet<u64>,
    /// Delivered in this epoch.
    pub(crate) delivered: BTreeSet<Seq>,
    /// The messages whose last delivery ended with its subscription.
    pub(crate) interrupted: BTreeSet<Seq>,
    /// The messages that a subscription has released or let time out since their last delivery.
    pub(crate) released: BTreeSet<Seq>,
    /// The messages of a crashed consumer that could handle several at once.
    pub(crate) displaced: BTreeSet<Seq>,
    /// The messages whose consumer has stopped, each with the serial of that consumer.
    pub(crate) cut_off: BTreeMap<Seq, u64>,
    /// How many attempts in a row each message has lost to a timeout or a crash.
    pub(crate) lost: BTreeMap<Seq, u32>,
    /// The most attempts that an acknowledged suspect had lost, since a suspect last lost one.
    pub(crate) cleared: u32,
    /// The suspects from this position on go before the older ones.
    pub(crate) suspects_from: Seq,
    /// The oldest message that subscriptions have released, and how often, until it is handled.
    pub(crate) oldest_released: Option<(Seq, u32)>,
    /// The gaps that deliveries have reported, until a handler has seen them.
    pub(crate) reported_gaps: BTreeMap<Seq, u64>,
    /// The messages that are backing off, for which dispatch needs a timer.
    pub(crate) waiting: BTreeSet<Seq>,
    /// By lane: the number of its last delivery.
    pub(crate) served: BTreeMap<u64, u64>,
    /// By lane: the class of its last delivery, ignoring suspects.
    pub(crate) last: BTreeMap<u64, Class>,
    pub(crate) controls: Controls,
    pub(crate) rates: Rates,
    /// Expired messages whose end is proposed.
    pub(crate) leaving: BTreeSet<Seq>,
    /// The messages that a stream has removed before the group settled them, since its last
    /// delivery.
    pub(crate) skipped: u64,
    /// The positions of such messages, until the group settles something behind them.
    pub(crate) missed: BTreeSet<Seq>,
    pub(crate) idle: Idle,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) ended: u32,
    pub(crate) not_before: Millis,
    pub(crate) first_at: Millis,
    pub(crate) suspect: bool,
}

/// Whether a delivery is a first one or a redelivery. The two classes alternate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Fresh,
    Again,
}

/// Whether anybody uses a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Idle {
    /// Not checked since it last changed.
    #[default]
    Unknown,
    Since(Millis),
    /// Its end is proposed.
    Ending,
}

impl Group {
    /// Drops the volatile state. All attempts of a suspect then count as lost, and a retry that is
    /// due may be a job that was cut off.
    pub(crate) fn crash(&mut self, now: Millis) {
        self.delivered.clear();
        let suspects = self.attempts.iter().filter(|(_, attempt)| attempt.suspect);
        self.lost = suspects.map(|(seq, attempt)| (*seq, attempt.ended)).collect();
        self.cleared = 0;
        self.suspects_from = 0;
        let due = self.attempts.iter().filter(|(_, it)| it.ended > 0 && it.not_before <= now);
        self.interrupted = due.map(|(seq, _)| seq).chain(self.lost.keys()).copied().collect();
        self.released.clear();
        self.displaced.clear();
        self.cut_off.clear();
        self.oldest_released = None;
        self.reported_gaps.clear();
        self.waiting = self.attempts.keys().copied().collect();
        self.served.clear();
        self.last.clear();
        self.leaving.clear();
        self.skipped = u64::try_from(self.missed.len()).unwrap();
        self.idle = Idle::Unknown;
    }

    /// Returns how many attempts in a row a message has lost.
    pub(crate) fn lost_attempts(&self, seq: Seq) -> u32 {
        self.lost.get(&seq).copied().unwrap_or(0)
    }

    /// Whether a message has lost four attempts in a row, and no ack has cleared it.
    pub(crate) fn keeps_crashing(&self, seq: Seq) -> bool {
        self.lost_attempts(seq) > self.cleared.max(3)
    }

    pub(crate) fn settle(&mut self, seq: Seq) -> bool {
        self.attempts.remove(&seq);
        self.lost.remove(&seq);
        self.waiting.remove(&seq);
        self.oldest_released.take_if(|(oldest, _)| *oldest == seq);
        self.settled.insert(seq)
    }

    /// A consumer that settles `seq` knows what was skipped before it.
    pub(crate) fn clear_missed_before(&mut self, seq: Seq) {
        self.missed.retain(|missed| *missed > seq);
    }

    pub(crate) fn settle_below(&mut self, to: Seq) {
        self.settled.extend(0..to);
        self.oldest_released.take_if(|(oldest, _)| *oldest < to);
        self.attempts.retain(|seq, _| *seq >= to);
        self.lost.retain(|seq, _| *seq >= to);
        self.waiting.retain(|seq| *seq >= to);
    }

    /// Resets the group to the positions `settled`. It keeps only its name, idle time, controls and
    /// rates.
    pub(crate) fn reset(&mut self, settled: BTreeSet<Seq>) {
        let Group { name, idle, controls, rates, .. } = std::mem::take(self);
        *self = Group { name, settled, idle, controls, rates, ..Group::default() };
    }
}
