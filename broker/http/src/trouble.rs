//! Finds the problems of a queue, worst first, and orders queues by them.
//!
//! It checks the figures of a queue and the facts from `surroundings.rs`. It gives no advice: `explain` does. The dashboard's overview and
//! its live events both use this module, so they agree.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use qwerq_broker::metrics::QueueStats;
use qwerq_proto::name;
use serde::Serialize;

use super::quantity::{age, count, counted};
use super::surroundings::Beside;

/// A queue is nearly full from this percentage of a limit on.
const NEAR_FULL_PERCENT: u64 = 80;

/// A group is behind when its oldest message has waited for so long.
const BEHIND_MS: u64 = 60_000;

/// From this wait on, the problem is `bad` instead of a warning.
const FAR_BEHIND_MS: u64 = 10 * 60_000;

/// What is wrong with a queue, worst first.
pub(crate) fn troubles(queue: &QueueStats, dead_letters: u64, beside: &Beside) -> Vec<Trouble> {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share in percent, rounded before it is cut")]
    let fill_percent = ((queue.fill * 10_000.0).round() / 100.0) as u64;
    // A queue with a reply type may also be used as a plain queue, and then it needs no responder.
    let is_called = queue.depth == 0 && queue.activity.published == 0 && queue.consumers == 0;
    let found = [
        (dead_letters > 0).then_some(Trouble::DeadLetters { recent: beside.dead_lettered_lately, stored: dead_letters }),
        (beside.refused_lately > 0).then_some(Trouble::Refused(beside.refused_lately)),
        (queue.stuck_keys > 0).then_some(Trouble::StuckKeys(queue.stuck_keys)),
        (queue.unattended > 0).then_some(Trouble::NoConsumer(queue.unattended)),
        (beside.responders == Some(0) && is_called).then_some(Trouble::NoResponder),
        (queue.behind_ms >= BEHIND_MS).then_some(Trouble::Behind(queue.behind_ms)),
        (queue.is_paused || queue.paused_groups > 0).then_some(Trouble::Paused((!queue.is_paused).then_some(queue.paused_groups))),
        (queue.limited_ms >= BEHIND_MS).then_some(Trouble::AtLimit(queue.limited_ms)),
        // A stream that drops its oldest is meant to be full.
        (queue.refuses && fill_percent >= NEAR_FULL_PERCENT).then_some(Trouble::NearFull(fill_percent)),
        // A dead letter queue without its source queue waits for an operator, not for consumers.
        (queue.unclaimed > 0 && !queue.is_dlq()).then_some(Trouble::NeverConsumed(queue.unclaimed)),
    ];
    let mut troubles: Vec<Trouble> = found.into_iter().flatten().collect();
    troubles.sort_by_key(|trouble| Reverse(trouble.weight()));
    troubles
}

/// A queue as it is checked.
#[derive(Debug, Clone, Default)]
pub(crate) struct Checked {
    /// It holds the dead letters of another queue, and is checked as a part of that one.
    pub(crate) is_part: bool,
    /// In its dead letter queue.
    pub(crate) dead_letters: u64,
    /// Worst first.
    pub(crate) troubles: Vec<Trouble>,
    /// Who answers calls; `None`: nobody can call it.
    pub(crate) responders: Option<u64>,
}

/// Checks all queues, in their order. `beside` gives the other facts about each queue.
pub(crate) fn check(queues: &[QueueStats], beside: impl Fn(usize) -> Beside) -> Vec<Checked> {
    let dead_letters_of: HashMap<&str, u64> =
        queues.iter().filter_map(|queue| Some((queue.name.strip_suffix(name::DLQ_SUFFIX)?, queue.depth))).collect();
    // Only the queues that have dead letters are looked up by name. They are few.
    let owners: HashSet<&str> = queues.iter().map(|queue| &*queue.name).filter(|name| dead_letters_of.contains_key(name)).collect();
    let check = |(at, queue): (usize, &QueueStats)| {
        if queue.name.strip_suffix(name::DLQ_SUFFIX).is_some_and(|owner| owners.contains(owner)) {
            return Checked { is_part: true, ..Checked::default() };
        }
        let dead_letters = dead_letters_of.get(&*queue.name).copied().unwrap_or(0);
        let beside = beside(at);
        Checked { is_part: false, dead_letters, troubles: troubles(queue, dead_letters, &beside), responders: beside.responders }
    };
    queues.iter().enumerate().map(check).collect()
}

/// One thing that is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// There are dead letters, and how many came lately.
    DeadLetters { recent: u64, stored: u64 },
    /// Messages that were refused in the last ten minutes.
    Refused(u64),
    /// Ordering keys wait behind a message that fails, or that nobody takes.
    StuckKeys(u64),
    /// Messages wait for a group that nobody consumes for.
    NoConsumer(u64),
    /// The queue is used for calls, and has no responder.
    NoResponder,
    /// A group has consumers, and its oldest message waits for so many milliseconds.
    Behind(u64),
    /// An operator has paused so many groups. `None`: the whole queue.
    Paused(Option<u64>),
    /// A group is at a limit, and its oldest message waits for so many milliseconds.
    AtLimit(u64),
    /// The queue is about to refuse, or to drop its oldest.
    NearFull(u64),
    /// Messages wait, and nobody has ever consumed the queue.
    NeverConsumed(u64),
}

impl Trouble {
    /// The severity, then the amount. Any `bad` problem weighs more than any warning.
    fn weight(self) -> (u8, u64) {
        match self {
            Trouble::DeadLetters { recent, .. } if recent > 0 => (10, recent),
            Trouble::Refused(messages) => (9, messages),
            Trouble::StuckKeys(keys) => (8, keys),
            Trouble::NoConsumer(waiting) => (7, waiting),
            Trouble::NoResponder => (6, 0),
            Trouble::Behind(ms) if ms >= FAR_BEHIND_MS => (5, ms),
            Trouble::NearFull(percent) if percent >= 100 => (4, percent),
            // The first of the warnings, because it may be the cause of the others.
            Trouble::Paused(_) => (3, u64::MAX),
            Trouble::Behind(ms) | Trouble::AtLimit(ms) => (3, ms),
            Trouble::NearFull(percent) => (2, percent),
            Trouble::NeverConsumed(waiting) => (1, waiting),
            Trouble::DeadLetters { stored, .. } => (0, stored),
        }
    }

    fn is_bad(self) -> bool {
        self.weight().0 >= 4
    }
}

/// A trouble as it is shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct TroubleView {
    /// What kind it is, for programs.
    kind: &'static str,
    /// `bad` or `warn`; a class of the style sheet too.
    pub(crate) severity: &'static str,
    /// In words.
    pub(crate) text: String,
}

impl From<Trouble> for TroubleView {
    fn from(trouble: Trouble) -> TroubleView {
        let (kind, text) = match trouble {
            Trouble::DeadLetters { recent: 0, stored } => ("dead-letters", counted(stored, "dead letter", "dead letters")),
            Trouble::DeadLetters { recent, stored } => {
                ("dead-letters", format!("{}, {} in 10 s", counted(stored, "dead letter", "dead letters"), count(recent)))
            }
            Trouble::Refused(messages) => ("refused", format!("{} refused in 10 min", count(messages))),
            Trouble::StuckKeys(keys) => ("stuck-keys", counted(keys, "key stuck", "keys stuck")),
            Trouble::NoConsumer(waiting) => ("no-consumer", format!("no consumer, {} waiting", count(waiting))),
            Trouble::NoResponder => ("no-responder", "no responder".to_owned()),
            Trouble::Behind(ms) => ("behind", format!("{} behind", age(ms))),
            Trouble::Paused(None) => ("paused", "paused".to_owned()),
            Trouble::Paused(Some(groups)) => ("paused", counted(groups, "group paused", "groups paused")),
            Trouble::AtLimit(ms) => ("at-limit", format!("at its limit, {} behind", age(ms))),
            Trouble::NearFull(percent) => ("near-full", format!("{percent}% full")),
            Trouble::NeverConsumed(waiting) => ("never-consumed", format!("never consumed, {} waiting", count(waiting))),
        };
        TroubleView { kind, severity: if trouble.is_bad() { "bad" } else { "warn" }, text }
    }
}

/// Where queues with these troubles stand: smaller is further up.
pub(crate) fn rank(troubles: &[Trouble]) -> Reverse<Vec<(u8, u64)>> {
    Reverse(troubles.iter().map(|trouble| trouble.weight()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_broker::metrics::Activity;

    fn queue() -> QueueStats {
        QueueStats { depth: 50, refuses: true, consumers: 1, fill: 0.5, ..QueueStats::default() }
    }

    fn found(queue: &QueueStats, dead_letters: u64, beside: Beside) -> Vec<Trouble> {
        troubles(queue, dead_letters, &beside)
    }

    #[test]
    fn a_queue_that_works_has_no_trouble() {
        let calm = [
            queue(),
            QueueStats::default(),
            QueueStats { behind_ms: BEHIND_MS - 1, ..queue() },
            QueueStats { fill: 0.79, ..queue() },
            QueueStats { fill: 1.0, refuses: false, ..queue() },
            QueueStats { name: "gone.dlq".into(), unclaimed: 3, ..QueueStats::default() },
        ];
        for queue in &calm {
            assert_eq!(found(queue, 0, Beside::default()), [], "{queue:?}");
        }
        let served = Beside { responders: Some(1), ..Beside::default() };
        assert_eq!(found(&QueueStats::default(), 0, served), []);
    }

    #[test]
    fn each_trouble_is_seen() {
        let none = Beside::default;
        for (queue, dead_letters, beside, trouble) in [
            (queue(), 7, none(), Trouble::DeadLetters { recent: 0, stored: 7 }),
            (queue(), 0, Beside { refused_lately: 4, ..none() }, Trouble::Refused(4)),
            (QueueStats { stuck_keys: 3, ..queue() }, 0, none(), Trouble::StuckKeys(3)),
            (QueueStats { unattended: 50, ..queue() }, 0, none(), Trouble::NoConsumer(50)),
            (QueueStats::default(), 0, Beside { responders: Some(0), ..none() }, Trouble::NoResponder),
            (QueueStats { behind_ms: BEHIND_MS, ..queue() }, 0, none(), Trouble::Behind(BEHIND_MS)),
            (QueueStats { is_paused: true, paused_groups: 2, ..queue() }, 0, none(), Trouble::Paused(None)),
            (QueueStats { paused_groups: 2, ..queue() }, 0, none(), Trouble::Paused(Some(2))),
            (QueueStats { limited_ms: BEHIND_MS, ..queue() }, 0, none(), Trouble::AtLimit(BEHIND_MS)),
            (QueueStats { fill: 0.8, ..queue() }, 0, none(), Trouble::NearFull(80)),
            (QueueStats { unclaimed: 50, ..queue() }, 0, none(), Trouble::NeverConsumed(50)),
        ] {
            assert_eq!(found(&queue, dead_letters, beside), [trouble]);
        }
    }

    #[test]
    fn a_queue_that_can_be_called_and_is_published_to_needs_no_responder() {
        let used = QueueStats { activity: Activity { published: 1, ..Activity::default() }, ..QueueStats::default() };
        assert_eq!(found(&used, 0, Beside { responders: Some(0), ..Beside::default() }), []);
    }

    #[test]
    fn worse_troubles_come_first_and_no_warning_before_what_is_bad() {
        let worst_first = [
            Trouble::DeadLetters { recent: 1, stored: 1 },
            Trouble::Refused(1),
            Trouble::StuckKeys(2),
            Trouble::NoConsumer(900),
            Trouble::NoResponder,
            Trouble::Behind(FAR_BEHIND_MS),
            Trouble::NearFull(100),
            Trouble::Behind(BEHIND_MS),
            Trouble::NearFull(99),
            Trouble::NeverConsumed(900),
            Trouble::DeadLetters { recent: 0, stored: 900 },
        ];
        assert!(worst_first.is_sorted_by_key(|trouble| Reverse(trouble.weight())));
        assert!(worst_first.is_sorted_by_key(|trouble| TroubleView::from(*trouble).severity), "bad stands before warn");
        let queues =
            [vec![Trouble::StuckKeys(2), Trouble::NoConsumer(9)], vec![Trouble::StuckKeys(2)], vec![Trouble::NoConsumer(9)], vec![]];
        assert!(queues.is_sorted_by_key(|troubles| rank(troubles)));
    }

    #[test]
    fn a_dead_letter_queue_is_checked_with_its_queue_or_alone() {
        let queue = |name: &str, depth| QueueStats { name: name.into(), depth, ..QueueStats::default() };
        let queues = [queue("gone.dlq", 2), queue("orders", 1), queue("orders.dlq", 3)];
        let checked = check(&queues, |at| Beside { dead_lettered_lately: if at == 1 { 2 } else { 0 }, ..Beside::default() });
        let seen: Vec<_> = checked.iter().map(|checked| (checked.is_part, checked.dead_letters)).collect();
        assert_eq!(seen, [(false, 0), (false, 3), (true, 0)]);
        assert_eq!(checked[1].troubles, [Trouble::DeadLetters { recent: 2, stored: 3 }]);
    }
}
