//! The kinds of queue problems, with their names, ranking and short descriptions. `check.rs`
//! detects them.

use std::cmp::Ordering;

use qwerq_core::GroupId;
use qwerq_core::dispatch::{Symptom, SymptomKind};

use crate::metrics::{FailingGroup, HandlerBacklog, LongBackoff};
use crate::quantity::{age, count, counted};

/// The age at which a group's backlog becomes `bad` instead of a warning.
const LONG_WAIT_MS: u64 = 10 * 60_000;

/// Problems of this level and above are `bad`.
const BAD_LEVEL: u8 = 10;

/// A problem of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// One of its groups fails many messages, and most of its recent ones, or has had only failures.
    AllFailing(FailingGroup),
    /// Many failed messages of one of its groups have a long wait for their next attempt.
    LongBackoff(LongBackoff),
    /// Its retention has deleted this many messages that a group had not handled.
    Skipped(GroupId, u64),
    /// The entry at this index of its misreads is recent, and has this many payloads.
    Misread(usize, u64),
    /// It has dead letters.
    DeadLetters {
        /// The number that arrived in the last ten seconds.
        recent: u64,
        /// The total number.
        stored: u64,
    },
    /// It has refused this many messages in the last ten minutes.
    Refused(u64),
    /// It has accepted this many messages from a client whose contract it does not have.
    UnregisteredContract(u64),
    /// This many messages were accepted despite breaking a value rule, or dead-lettered for
    /// breaking the contract.
    InvalidMessages(u64),
    /// It has dropped this many messages that match no group.
    Unmatched(u64),
    /// It keeps this many unmatched messages, because they have no room as dead letters.
    HeldBack(u64),
    /// The filters of its groups could not evaluate this many messages.
    Unevaluated(u64),
    /// The changed filter of a group has rejected this many messages, and matched none.
    Starved(GroupId, u64),
    /// This many messages have expired lately, and fewer were acknowledged.
    Expiring(u64),
    /// Something is wrong with one of its groups.
    Group(GroupId, Symptom),
    /// The dead letter handler of one of its groups fails or is behind.
    Handler(HandlerBacklog),
    /// It is used for calls, and has no responder.
    NoResponder,
    /// An operator has paused this many groups, or the whole queue if `None`.
    Paused(Option<u64>),
    /// It has reached this percentage of a limit at which it refuses publishes.
    NearFull(u64),
    /// It has no group, and this many messages are waiting.
    NeverConsumed(u64),
    /// This many messages wait for a set of parts that cannot complete.
    StuckSets(u64),
    /// A schedule is overdue by this many milliseconds.
    ScheduleWaits(u64),
    /// Schedules are suspended, because the wall clock is this many milliseconds behind their last
    /// run.
    ClockSetBack(u64),
}

impl Problem {
    /// The stable name of its kind.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Problem::AllFailing(_) => "all-failing",
            Problem::LongBackoff(_) => "long-backoff",
            Problem::Skipped(..) => "skipped",
            Problem::Misread(..) => "misread",
            Problem::DeadLetters { .. } => "dead-letters",
            Problem::Refused(_) => "refused",
            Problem::UnregisteredContract(_) => "unregistered-contract",
            Problem::InvalidMessages(_) => "invalid-messages",
            Problem::Unmatched(_) => "unmatched",
            Problem::HeldBack(_) => "held-back",
            Problem::Unevaluated(_) => "unevaluated",
            Problem::Starved(..) => "filter-matches-nothing",
            Problem::Expiring(_) => "expiring",
            Problem::Group(_, symptom) => match symptom.kind {
                SymptomKind::NoConsumer { .. } => "no-consumer",
                SymptomKind::Hanging { .. } => "handler-hangs",
                SymptomKind::BlockedKeys { .. } => "stuck-keys",
                SymptomKind::Failing { .. } => "keeps-failing",
                SymptomKind::Poison { .. } => "poison-message",
                SymptomKind::Late => "behind",
                SymptomKind::AtLimit => "at-limit",
            },
            Problem::Handler(_) => "dead-letter-handler",
            Problem::NoResponder => "no-responder",
            Problem::Paused(_) => "paused",
            Problem::NearFull(_) => "near-full",
            Problem::NeverConsumed(_) => "never-consumed",
            Problem::StuckSets(_) => "stuck-sets",
            Problem::ScheduleWaits(_) => "schedule-waits",
            Problem::ClockSetBack(_) => "clock-set-back",
        }
    }

    /// `bad` or `warn`.
    #[must_use]
    pub fn severity(self) -> &'static str {
        if self.weight().0 >= BAD_LEVEL { "bad" } else { "warn" }
    }

    /// Returns a short label for a table row.
    #[must_use]
    pub fn text(self) -> String {
        match self {
            Problem::AllFailing(failing) if !failing.is_outage => {
                format!("only failures for {}", age(failing.age_ms))
            }
            Problem::AllFailing(failing) => format!("most failing for {}", age(failing.age_ms)),
            Problem::LongBackoff(backoff) => format!("{} in backoff", count(backoff.waiting)),
            Problem::Skipped(_, messages) => format!("{} missed", count(messages)),
            Problem::Misread(_, payloads) => format!("{} misread", count(payloads)),
            Problem::DeadLetters { recent: 0, stored } => {
                counted(stored, "dead letter", "dead letters")
            }
            Problem::DeadLetters { recent, stored } => {
                format!(
                    "{}, {} in 10 s",
                    counted(stored, "dead letter", "dead letters"),
                    count(recent)
                )
            }
            Problem::Refused(messages) => format!("{} refused in 10 min", count(messages)),
            Problem::UnregisteredContract(_) => "unregistered contract".to_owned(),
            Problem::InvalidMessages(messages) => {
                counted(messages, "invalid message", "invalid messages")
            }
            Problem::Unmatched(messages) => format!("{} unmatched and dropped", count(messages)),
            Problem::HeldBack(messages) => format!("{} unmatched and held back", count(messages)),
            Problem::Unevaluated(messages) => format!("{} not evaluated", count(messages)),
            Problem::Starved(_, messages) => format!("filter matched 0 of {}", count(messages)),
            Problem::Expiring(messages) => format!("{} expired", count(messages)),
            Problem::Group(_, Symptom { kind, age_ms, .. }) => match kind {
                SymptomKind::NoConsumer { waiting } => {
                    format!("no consumer, {} waiting", count(waiting))
                }
                SymptomKind::Hanging { .. } => format!("handler hanging for {}", age(age_ms)),
                SymptomKind::BlockedKeys { keys, .. } => {
                    counted(keys, "blocked ordering key", "blocked ordering keys")
                }
                SymptomKind::Failing { .. } => format!("retrying for {}", age(age_ms)),
                SymptomKind::Poison { .. } => format!("poison message for {}", age(age_ms)),
                SymptomKind::Late => format!("backlog of {}", age(age_ms)),
                SymptomKind::AtLimit => format!("at its limit, backlog of {}", age(age_ms)),
            },
            Problem::Handler(HandlerBacklog { waiting, is_failing, .. }) => {
                let condition = if is_failing { "failing" } else { "behind" };
                format!("dead letter handler {condition}, {} waiting", count(waiting))
            }
            Problem::NoResponder => "no responder".to_owned(),
            Problem::Paused(None) => "paused".to_owned(),
            Problem::Paused(Some(groups)) => counted(groups, "group paused", "groups paused"),
            Problem::NearFull(percent) => format!("{percent}% full"),
            Problem::NeverConsumed(waiting) => {
                format!("no group, {} waiting", count(waiting))
            }
            Problem::StuckSets(sets) => counted(sets, "stuck fan-in set", "stuck fan-in sets"),
            Problem::ScheduleWaits(ms) => format!("schedule overdue by {}", age(ms)),
            Problem::ClockSetBack(ms) => format!("schedule suspended for {}", age(ms)),
        }
    }

    /// Returns the sort key: the level, then the magnitude. A larger weight is a worse problem.
    pub(crate) fn weight(self) -> (u8, u64) {
        match self {
            Problem::AllFailing(failing) if failing.is_outage => (18, failing.age_ms),
            Problem::AllFailing(failing) => (7, failing.age_ms),
            Problem::DeadLetters { recent, .. } if recent > 0 => (17, recent),
            Problem::Refused(messages) => (16, messages),
            Problem::Group(_, Symptom { kind, age_ms, .. }) => match kind {
                SymptomKind::BlockedKeys { keys, .. } => (15, keys),
                SymptomKind::Hanging { .. } => (14, age_ms),
                SymptomKind::NoConsumer { waiting } => (13, waiting),
                SymptomKind::Late if age_ms >= LONG_WAIT_MS => (11, age_ms),
                SymptomKind::Late | SymptomKind::AtLimit => (7, age_ms),
                SymptomKind::Poison { .. } => (7, age_ms),
                SymptomKind::Failing { .. } => (6, age_ms),
            },
            Problem::NoResponder => (12, 0),
            Problem::NearFull(percent) if percent >= 100 => (BAD_LEVEL, percent),
            Problem::ClockSetBack(ms) if ms >= LONG_WAIT_MS => (BAD_LEVEL, ms),
            // The first of the warnings, because it may be the cause of the others.
            Problem::Paused(_) => (8, 0),
            Problem::Skipped(_, messages)
            | Problem::Misread(_, messages)
            | Problem::Starved(_, messages)
            | Problem::HeldBack(messages)
            | Problem::Expiring(messages) => (7, messages),
            Problem::LongBackoff(backoff) => (6, backoff.waiting),
            Problem::Handler(backlog) => (6, backlog.waiting),
            Problem::StuckSets(sets) => (6, sets),
            Problem::NearFull(percent) => (5, percent),
            Problem::InvalidMessages(messages)
            | Problem::Unmatched(messages)
            | Problem::Unevaluated(messages) => (4, messages),
            Problem::UnregisteredContract(messages) => (3, messages),
            Problem::ScheduleWaits(ms) | Problem::ClockSetBack(ms) => (2, ms),
            Problem::NeverConsumed(waiting) => (1, waiting),
            Problem::DeadLetters { stored, .. } => (0, stored),
        }
    }
}

/// Orders two queues by their problems. Each list must be sorted worst first.
#[must_use]
pub fn worse_first(one: &[Problem], other: &[Problem]) -> Ordering {
    other.iter().map(|problem| problem.weight()).cmp(one.iter().map(|problem| problem.weight()))
}
