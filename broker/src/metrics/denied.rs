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

/// How long refusals of one kind are aggregated, in milliseconds.
const SUMMED_MS: u64 = 60_000;

/// The maximum number of distinct kinds per token, or for all clients without one. Further refusals
/// are aggregated without their address and queue.
const KINDS_OF_TOKEN_MAX: usize = 100;

/// The maximum number of distinct kinds in total. Further refusals lose their token as well.
const KINDS_MAX: usize = 1_000;

/// The placeholder for addresses that are not tracked individually.
const OTHERS: &str = "others";

/// The caller and the action of a refused request.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Denied {
    /// The name of the presented token, or empty if it is unknown.
    pub who: Excerpt,
    /// The peer's address, without its port.
    pub from: Excerpt,
    /// The protocol that it used.
    pub by: Excerpt,
    /// The requested action, such as `queue.delete`.
    pub action: Excerpt,
    /// The queue, or empty if the action has none.
    pub queue: Excerpt,
}

/// The aggregation key: the refused request and the name of the error.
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
        // A panic cannot leave the map inconsistent.
        self.sums.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers `wake`, which is called when the first refusal of a period arrives, so that an
    /// idle shard sets its timer.
    pub(crate) fn wake_by(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.wake.get_or_init(|| Box::new(wake));
    }

    /// Keeps the admin's token out of all refusals.
    pub(crate) fn hide(&self, auth_token: Secret) {
        self.auth_token.get_or_init(|| auth_token);
    }

    /// Counts a refusal at the time `at`, in milliseconds since 1970.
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

    /// Adds sums that [`Denials::take`] returned, on this node or another one.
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

    /// Returns the milliseconds until the sums must be written, or `None` if there are none.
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

    /// Returns a copy of the current sums, newest first, without resetting them.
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

/// Returns whether `error` rejects the request, as opposed to a temporary error or a broker
/// failure. The harms of a change are the answer to a question, which precedes a confirmed change too.
#[must_use]
pub fn is_denial(error: &wire::Error) -> bool {
    error.known_code().is_some_and(|code| {
        matches!(code.class(), Class::Rejection | Class::Protocol)
            && code != qwerq_proto::ErrorCode::HarmfulChange
    })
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
