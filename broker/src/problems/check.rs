//! Detects queue problems from statistics, including the group symptoms that the core reports. It
//! sends no requests and does not determine causes.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use qwerq_core::dispatch::LATE_MS;
use qwerq_proto::name;

use super::{Problem, Surroundings};
use crate::metrics::QueueStats;

/// Dead letters count as growing if one arrived within this time.
pub(crate) const LATELY_MS: u64 = 10_000;

/// A queue is nearly full from this percentage of a limit on.
pub(crate) const NEAR_FULL_PERCENT: u64 = 80;

/// The result of checking one queue.
#[derive(Debug, Clone, Default)]
pub struct Checked {
    /// It holds the dead letters of another queue, and is checked as a part of that one.
    pub is_part: bool,
    /// The messages in its dead letter queue.
    pub dead_letters: u64,
    /// Its problems, worst first.
    pub problems: Vec<Problem>,
    /// The number of responders, or `None` if the queue does not take calls.
    pub responders: Option<u64>,
}

impl Checked {
    /// Returns the worst problem of each kind, worst first. Several groups may have the same kind.
    pub fn kinds(&self) -> impl Iterator<Item = Problem> {
        let mut seen = HashSet::new();
        self.problems.iter().copied().filter(move |problem| seen.insert(problem.kind()))
    }
}

/// Checks all queues, and keeps their order.
#[must_use]
pub fn check(queues: &[QueueStats], surroundings: &Surroundings) -> Vec<Checked> {
    let dlq_of: HashMap<&str, &QueueStats> = queues
        .iter()
        .filter_map(|queue| Some((queue.name.strip_suffix(name::DLQ_SUFFIX)?, queue)))
        .collect();
    // Only the queues that have dead letters are looked up by name. They are few.
    let owners: HashSet<&str> =
        queues.iter().map(|queue| &*queue.name).filter(|name| dlq_of.contains_key(name)).collect();
    let check = |queue: &QueueStats| match queue.name.strip_suffix(name::DLQ_SUFFIX) {
        Some(owner) if owners.contains(owner) => Checked { is_part: true, ..Checked::default() },
        _ => check_queue(queue, dlq_of.get(&*queue.name).copied(), surroundings),
    };
    queues.iter().map(check).collect()
}

/// Checks one queue with its dead letter queue.
pub(crate) fn check_queue(
    queue: &QueueStats,
    dlq: Option<&QueueStats>,
    surroundings: &Surroundings,
) -> Checked {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share in percent, rounded before it is cut"
    )]
    let fill_percent = ((queue.fill * 10_000.0).round() / 100.0) as u64;
    let responders = surroundings.responders(queue);

    // The messages of a named dead letter queue wait for an operator, unless it has a group.
    let dlq = dlq
        .filter(|dlq| dlq.depth > 0)
        .or((queue.takes_dead_letters && queue.group_count == 0).then_some(queue));
    let found = [
        dlq.filter(|dlq| dlq.depth > 0)
            .map(|dlq| Problem::DeadLetters { recent: dlq.arrived_lately, stored: dlq.depth }),
        (responders == Some(0) && needs_responder(queue)).then_some(Problem::NoResponder),
        (queue.is_paused || queue.paused_groups > 0)
            .then_some(Problem::Paused((!queue.is_paused).then_some(queue.paused_groups))),
        (queue.unmatched_lately > 0).then_some(Problem::Unmatched(queue.unmatched_lately)),
        (queue.held_back > 0).then_some(Problem::HeldBack(queue.held_back)),
        (queue.unevaluated_lately > 0).then_some(Problem::Unevaluated(queue.unevaluated_lately)),
        // Messages that expire while they fail are part of that problem.
        (queue.mostly_expired > 0 && queue.failing_groups.is_empty())
            .then_some(Problem::Expiring(queue.mostly_expired)),
        // A stream that drops its oldest is meant to be full.
        (queue.refuses && fill_percent >= NEAR_FULL_PERCENT)
            .then_some(Problem::NearFull(fill_percent)),
        // A dead letter queue without its source queue waits for an operator, not for consumers.
        (queue.unclaimed > 0 && !queue.holds_dead_letters())
            .then_some(Problem::NeverConsumed(queue.unclaimed)),
        (queue.stuck_sets > 0).then_some(Problem::StuckSets(queue.stuck_sets)),
        (queue.schedule_overdue_ms >= LATE_MS)
            .then_some(Problem::ScheduleWaits(queue.schedule_overdue_ms)),
        (queue.schedule_ahead_ms >= LATE_MS)
            .then_some(Problem::ClockSetBack(queue.schedule_ahead_ms)),
    ];
    let of_groups = queue.symptoms.iter().map(|(group, symptom)| Problem::Group(*group, *symptom));
    let losses = queue.gaps.iter().filter(|gap| gap.is_recent_loss);
    let misreads = queue.misreads.iter().enumerate().filter(|(_, misread)| misread.is_recent);
    let mut problems: Vec<Problem> = found
        .into_iter()
        .flatten()
        .chain(of_groups)
        .chain(queue.starved_groups.iter().map(|(group, count)| Problem::Starved(*group, *count)))
        .chain(queue.failing_groups.iter().copied().map(Problem::AllFailing))
        .chain(queue.long_backoffs.iter().copied().map(Problem::LongBackoff))
        .chain(losses.map(|gap| Problem::Skipped(gap.id, gap.skipped)))
        .chain(misreads.map(|(at, misread)| Problem::Misread(at, misread.deliveries)))
        .chain(queue.handler_backlogs.iter().copied().map(Problem::Handler))
        .chain(surroundings.publisher_problems(queue))
        .collect();
    problems.sort_by_key(|problem| Reverse(problem.weight()));
    Checked { is_part: false, dead_letters: dlq.map_or(0, |dlq| dlq.depth), problems, responders }
}

/// Whether a queue with a reply type must have a responder. It need not if it is used as a plain
/// queue, belongs to a replica, or is the template of replicas. Failed calls are reported anyway.
fn needs_responder(queue: &QueueStats) -> bool {
    queue.has_no_messages() && !queue.awaits_responder && !queue.is_copy && !queue.is_template
}

#[cfg(test)]
mod tests {
    use qwerq_core::GroupId;
    use qwerq_core::dispatch::{Symptom, SymptomKind};

    use super::*;
    use crate::metrics::Activity;
    use crate::problems::worse_first;

    fn queue() -> QueueStats {
        QueueStats { depth: 50, refuses: true, consumers: 1, fill: 0.5, ..QueueStats::default() }
    }

    fn found(queue: &QueueStats) -> Vec<Problem> {
        check_queue(queue, None, &Surroundings::default()).problems
    }

    fn group_problem(kind: SymptomKind, age_ms: u64) -> Problem {
        Problem::Group(GroupId(0), Symptom { kind, since: 0, age_ms })
    }

    #[test]
    fn a_healthy_queue_has_no_problems() {
        let calm = [
            queue(),
            QueueStats::default(),
            QueueStats { schedule_overdue_ms: LATE_MS - 1, ..queue() },
            QueueStats { fill: 0.79, ..queue() },
            QueueStats { fill: 1.0, refuses: false, ..queue() },
            QueueStats { name: "gone.dlq".into(), unclaimed: 3, ..QueueStats::default() },
        ];
        for queue in &calm {
            assert_eq!(found(queue), [], "{queue:?}");
        }
    }

    #[test]
    fn each_condition_in_the_statistics_yields_its_problem() {
        let late = Symptom { kind: SymptomKind::Late, since: 0, age_ms: LATE_MS };
        for (queue, problem) in [
            (
                QueueStats { symptoms: vec![(GroupId(0), late)], ..queue() },
                group_problem(SymptomKind::Late, LATE_MS),
            ),
            (QueueStats { is_paused: true, paused_groups: 2, ..queue() }, Problem::Paused(None)),
            (QueueStats { paused_groups: 2, ..queue() }, Problem::Paused(Some(2))),
            (QueueStats { fill: 0.8, ..queue() }, Problem::NearFull(80)),
            (QueueStats { unclaimed: 50, ..queue() }, Problem::NeverConsumed(50)),
            (
                QueueStats { schedule_overdue_ms: LATE_MS, ..queue() },
                Problem::ScheduleWaits(LATE_MS),
            ),
            (QueueStats { schedule_ahead_ms: LATE_MS, ..queue() }, Problem::ClockSetBack(LATE_MS)),
        ] {
            assert_eq!(found(&queue), [problem]);
        }
    }

    #[test]
    fn only_a_queue_that_is_used_for_calls_needs_a_responder() {
        let with = |responders| {
            Surroundings::with_responders(HashMap::from([(String::new(), responders)]))
        };
        let used = QueueStats {
            activity: Activity { published: 1, ..Activity::default() },
            ..QueueStats::default()
        };
        let restarting = QueueStats { awaits_responder: true, ..QueueStats::default() };
        assert_eq!(
            check_queue(&QueueStats::default(), None, &with(0)).problems,
            [Problem::NoResponder]
        );
        for (queue, responders) in [(QueueStats::default(), 1), (used, 0), (restarting, 0)] {
            assert_eq!(check_queue(&queue, None, &with(responders)).problems, []);
        }
    }

    #[test]
    fn problems_are_ranked_worst_first_with_warnings_last() {
        let stuck = group_problem(SymptomKind::BlockedKeys { seq: 0, behind: 1, keys: 2 }, 0);
        let unattended = group_problem(SymptomKind::NoConsumer { waiting: 900 }, 0);
        let worst_first = [
            Problem::DeadLetters { recent: 1, stored: 1 },
            Problem::Refused(1),
            stuck,
            unattended,
            Problem::NoResponder,
            group_problem(SymptomKind::Late, 10 * LATE_MS),
            Problem::NearFull(100),
            Problem::Paused(None),
            group_problem(SymptomKind::Late, LATE_MS),
            Problem::NearFull(99),
            Problem::NeverConsumed(900),
            Problem::DeadLetters { recent: 0, stored: 900 },
        ];
        assert!(worst_first.is_sorted_by_key(|problem| Reverse(problem.weight())));
        assert!(
            worst_first.is_sorted_by_key(|problem| problem.severity()),
            "bad stands before warn"
        );
        assert!(
            [vec![stuck, unattended], vec![stuck], vec![unattended], vec![]]
                .is_sorted_by(|one, other| worse_first(one, other).is_lt())
        );
    }

    #[test]
    fn a_dead_letter_queue_is_checked_with_its_queue_or_alone() {
        let queue = |name: &str, depth| QueueStats {
            name: name.into(),
            depth,
            arrived_lately: 2,
            ..QueueStats::default()
        };
        let checked = check(
            &[queue("gone.dlq", 2), queue("orders", 1), queue("orders.dlq", 3)],
            &Surroundings::default(),
        );
        let seen: Vec<_> =
            checked.iter().map(|checked| (checked.is_part, checked.dead_letters)).collect();
        assert_eq!(seen, [(false, 0), (false, 3), (true, 0)]);
        assert_eq!(checked[1].problems, [Problem::DeadLetters { recent: 2, stored: 3 }]);
    }
}
