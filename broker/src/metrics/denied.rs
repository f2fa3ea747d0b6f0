//! Aggregates refused requests by minute, caller, action and reason, until the shard writes the
//! sums into the audit trail. A node that does not lead passes its sums to the leader
//! (`cluster/network/refusals.rs`).
//!
//! A client can cause refusals as fast as the network allows. So the memory for the sums is
//! bounded, and so is what is written.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use qwerq_proto::secret::{self, Secret};
use qwerq_proto::{Class, Excerpt, wire};

/// How long refusals of a kind are summed up, in milliseconds.
const SUMMED_MS: u64 = 60_000;

/// So many kinds of one token, or of clients without one, are told apart at a time. Further ones
/// lose their address and their queue.
const KINDS_OF_TOKEN_MAX: usize = 100;

/// So many kinds are told apart at a time. Further ones keep only their action and their outcome.
const KINDS_MAX: usize = 1_000;

/// Stands for the addresses that are not told apart.
const OTHERS: &str = "others";

/// Who was refused what.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Denied {
    /// Whose token was presented; empty: none that is known.
    pub who: Excerpt,
    /// Address of the other side, without its port.
    pub from: Excerpt,
    /// The protocol that it used.
    pub by: Excerpt,
    /// What was asked for, such as `queue.delete`.
    pub action: Excerpt,
    /// Of which queue; empty: of none.
    pub queue: Excerpt,
}

/// Who was refused what, and the name of the error.
type Kind = (Denied, Excerpt);

/// Refusals that are not in the audit trail yet.
#[derive(Default)]
pub struct Denials {
    sums: Mutex<BTreeMap<Kind, Sum>>,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// The admin's token, which no pattern recognises as a secret.
    auth_token: OnceLock<Secret>,
}

impl fmt::Debug for Denials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Denials").field("sums", &self.sums).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone)]
struct Sum {
    reason: Excerpt<512>,
    count: u64,
    first: u64,
    last: u64,
}

impl Denials {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Kind, Sum>> {
        // Nothing in here can be half done.
        self.sums.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the first refusal of each minute call `wake`, so that an idle shard begins to watch the
    /// time.
    pub(crate) fn wake_by(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.wake.get_or_init(|| Box::new(wake));
    }

    /// Keeps the admin's token out of all refusals.
    pub(crate) fn hide(&self, auth_token: Secret) {
        self.auth_token.get_or_init(|| auth_token);
    }

    /// Counts a refusal at that time, in milliseconds since 1970.
    pub fn note(&self, at: u64, denied: Denied, error: &wire::Error) {
        // A refusal quotes what the client has sent, and that may be a secret in the wrong place.
        let hidden = |text: &str| {
            let text = secret::hidden(text);
            self.auth_token.get().map_or_else(|| text.to_string(), |token| token.hidden_in(&text))
        };
        let denied = Denied { queue: hidden(&denied.queue).into(), ..denied };
        let reason = hidden(&error.message).replace(char::is_control, "").into();
        self.add(
            (denied, error.name.as_str().into()),
            Sum { reason, count: 1, first: at, last: at },
        );
    }

    /// Counts sums that [`Denials::take`] has given, here or on another node.
    pub(crate) fn merge(&self, sums: Vec<wire::AuditRecord>) {
        for wire::AuditRecord {
            who,
            from,
            by,
            action,
            queue,
            outcome,
            reason,
            count,
            at_ms,
            until_ms,
            ..
        } in sums
        {
            let denied = Denied {
                who: who.into(),
                from: from.into(),
                by: by.into(),
                action: action.into(),
                queue: queue.into(),
            };
            self.add(
                (denied, outcome.into()),
                Sum { reason: reason.into(), count, first: at_ms, last: until_ms },
            );
        }
    }

    fn add(&self, mut kind: Kind, new: Sum) {
        let mut sums = self.lock();
        let is_first = sums.is_empty();
        if !sums.contains_key(&kind) {
            let Denied { who, action, by, .. } = kind.0.clone();
            let first_of_token =
                (Denied { who: who.clone(), ..Denied::default() }, Excerpt::default());
            let of_token = sums
                .range(first_of_token..)
                .take_while(|((denied, _), _)| denied.who == who)
                .count();
            let others = Denied { from: OTHERS.into(), by, action, ..Denied::default() };
            if sums.len() >= KINDS_MAX {
                kind.0 = others;
            } else if of_token >= KINDS_OF_TOKEN_MAX {
                kind.0 = Denied { who, ..others };
            }
        }

        let sum = sums.entry(kind).or_insert_with(|| Sum { count: 0, ..new.clone() });
        sum.count = sum.count.saturating_add(new.count);
        sum.first = sum.first.min(new.first);
        sum.last = sum.last.max(new.last);
        drop(sums);
        if is_first && let Some(wake) = self.wake.get() {
            wake();
        }
    }

    /// Whether there are no sums.
    pub(crate) fn are_none(&self) -> bool {
        self.lock().is_empty()
    }

    /// How long until sums are to be written, if there are any.
    #[must_use]
    pub fn until_due(&self, now: u64) -> Option<u64> {
        let first = self.lock().values().map(|sum| sum.first).min()?;
        // The clock of a refusal may be slightly ahead of `now`. A clock that was set back is no
        // reason to wait.
        let is_set_back = first > now + SUMMED_MS;
        Some(if is_set_back { 0 } else { (first + SUMMED_MS).saturating_sub(now) })
    }

    /// Takes the sums.
    pub fn take(&self) -> Vec<wire::AuditRecord> {
        std::mem::take(&mut *self.lock()).into_iter().map(record).collect()
    }

    /// The sums as they are now, the newest first; they go on.
    #[must_use]
    pub fn so_far(&self) -> Vec<wire::AuditRecord> {
        let mut sums: Vec<_> = self.lock().clone().into_iter().map(record).collect();
        sums.sort_by_key(|sum| Reverse(sum.until_ms));
        sums
    }
}

fn record(((denied, outcome), sum): (Kind, Sum)) -> wire::AuditRecord {
    wire::AuditRecord {
        who: denied.who.into(),
        from: denied.from.into(),
        by: denied.by.into(),
        action: denied.action.into(),
        queue: denied.queue.into(),
        outcome: outcome.into(),
        reason: sum.reason.into(),
        count: sum.count,
        at_ms: sum.first,
        until_ms: sum.last,
        ..wire::AuditRecord::default()
    }
}

/// Whether somebody was denied something; other errors say that it has to be asked again, or that
/// the broker failed.
#[must_use]
pub fn is_denial(error: &wire::Error) -> bool {
    error
        .known_code()
        .is_some_and(|code| matches!(code.class(), Class::Rejection | Class::Protocol))
}

#[cfg(test)]
mod tests {
    use qwerq_proto::ErrorCode;

    use super::*;

    #[test]
    fn refusals_are_summed_up_and_bounded() {
        let denials = Denials::default();
        let error = ErrorCode::Unauthorized.with("the token is wrong");
        let from = |from: String| Denied {
            from: from.into(),
            action: "connect".into(),
            ..Denied::default()
        };
        assert_eq!(denials.until_due(0), None);

        denials.note(500_000, from("a".to_owned()), &error);
        denials.note(501_000, from("a".to_owned()), &error);
        let until_due = [502_000, 570_000, 499_990, 0].map(|now| denials.until_due(now));
        assert_eq!(
            until_due,
            [Some(58_000), Some(0), Some(60_010), Some(0)],
            "a clock that is a little behind is none that was set back"
        );
        for number in 0..2 * KINDS_MAX {
            denials.note(502_000, from(number.to_string()), &error);
        }

        let sums = denials.take();
        assert_eq!(
            (sums.len(), sums.iter().map(|sum| sum.count).sum::<u64>()),
            (KINDS_OF_TOKEN_MAX + 1, 2 + 2 * KINDS_MAX as u64)
        );

        let first = sums.iter().find(|sum| sum.from == "a").expect("it came first");
        assert_eq!(
            (first.count, first.at_ms, first.until_ms, first.outcome.as_str()),
            (2, 500_000, 501_000, "unauthorized")
        );
        assert!(denials.take().is_empty());
    }

    #[test]
    fn a_token_that_is_refused_for_many_queues_does_not_hide_another() {
        let denials = Denials::default();
        let error = ErrorCode::Forbidden.with("no right");
        let denied = |who: &str, queue: String| Denied {
            who: who.into(),
            queue: queue.into(),
            ..Denied::default()
        };
        (0..2 * KINDS_MAX)
            .for_each(|number| denials.note(1, denied("shop", number.to_string()), &error));
        denials.note(1, denied("billing", "orders".to_owned()), &error);
        let sums = denials.take();
        assert!(
            sums.iter().all(|sum| !sum.who.is_empty())
                && sums.iter().any(|sum| sum.who == "billing" && sum.queue == "orders")
        );

        (0..2 * KINDS_MAX)
            .for_each(|number| denials.note(1, denied(&number.to_string(), String::new()), &error));
        assert_eq!(denials.take().len(), KINDS_MAX + 1);
    }
}
