//! Detects and describes publisher problems, based on a queue's recent refusals.
//!
//! The broker cannot see that a publisher was fixed. So a refusal counts for ten minutes, unless
//! something shows that its cause has ended.

use qwerq_proto::{ErrorCode, wire};

use super::{LATELY_MS, Problem, Report, remedy};
use crate::metrics::{Outcome, QueueStats};
use crate::quantity::{age, counted};

/// The longest time for which a refusal counts as a problem.
pub(super) const COUNTS_MS: u64 = 10 * 60_000;

/// A publisher that was refused at a steady rate counts as stopped after this many of its usual
/// intervals without a refusal, and at least a minute.
const TURNS_MISSED: u64 = 10;

/// Refusals and contracts get their times from two clocks, which round differently.
const ROUNDING_MS: u64 = 2;

/// Returns the problems that a queue's recent refusals indicate. `refused` is the number of refused
/// messages in the last ten minutes.
pub(super) fn publisher_problems(
    queue: &QueueStats,
    refusals: &[wire::Refusal],
    refused: u64,
    now: u64,
) -> Vec<Problem> {
    let count = |kind: Problem| rows(kind, queue, refusals, now).map(|row| row.count).sum::<u64>();
    let found = [
        (refused > 0 && count(Problem::Refused(0)) > 0).then_some(Problem::Refused(refused)),
        Some(count(Problem::InvalidMessages(0)))
            .filter(|count| *count > 0)
            .map(Problem::InvalidMessages),
        Some(count(Problem::UnregisteredContract(0)))
            .filter(|count| *count > 0)
            .map(Problem::UnregisteredContract),
    ];
    found.into_iter().flatten().collect()
}

/// Returns the refusals that belong to a kind of problem, and still count.
fn rows<'a>(
    kind: Problem,
    queue: &'a QueueStats,
    refusals: &'a [wire::Refusal],
    now: u64,
) -> impl Iterator<Item = &'a wire::Refusal> {
    let kind_of = |row: &wire::Refusal| match row {
        _ if row.outcome == Outcome::Refused.word() => Problem::Refused(0),
        _ if row.outcome == Outcome::Accepted.word()
            && row.code == ErrorCode::ContractUnknown.name() =>
        {
            Problem::UnregisteredContract(0)
        }
        _ => Problem::InvalidMessages(0),
    };
    refusals
        .iter()
        .filter(move |row| kind_of(row).kind() == kind.kind() && still_counts(row, queue, now))
}

fn still_counts(row: &wire::Refusal, queue: &QueueStats, now: u64) -> bool {
    let quiet_ms = now.saturating_sub(row.last_ms);
    let span_ms = row.last_ms.saturating_sub(row.first_ms);
    let is_steady = row.count > TURNS_MISSED && span_ms >= 60_000;
    if quiet_ms >= COUNTS_MS
        || (is_steady && quiet_ms >= (span_ms * TURNS_MISSED / row.count).max(60_000))
    {
        return false;
    }

    match &row.code {
        // Replicas come and go. The note `failing-calls` reports the calls that come too late.
        code if code == ErrorCode::NoResponders.name() && queue.is_copy => false,
        code if code == ErrorCode::QueueFull.name() => queue.fill >= 1.0 || quiet_ms < LATELY_MS,
        code if code == ErrorCode::StorageFull.name() || code == ErrorCode::Overloaded.name() => {
            quiet_ms < LATELY_MS
        }
        // A refusal stops counting once the queue or its contract is newer. If the change has not
        // helped, the next refusal shows it.
        _ => row.last_ms + ROUNDING_MS >= queue.contract_since_ms,
    }
}

/// Describes a problem that [`publisher_problems`] found, using its most frequent refusal. `raise`
/// is the remedy for a full queue.
pub(crate) fn describe_publishers(
    report: &mut Report,
    problem: Problem,
    (queue, refusals): (&QueueStats, &[wire::Refusal]),
    raise: Option<wire::Remedy>,
    now: u64,
) {
    let show = remedy::of_queue("queue-refusals", "Show refusals", &queue.name);
    let Some(row) = rows(problem, queue, refusals, now).max_by_key(|row| row.count) else {
        report.text(" had refusals a moment ago.").remedy(show);
        return;
    };

    let verb = match problem {
        Problem::Refused(_) => " has refused ",
        _ if row.outcome == Outcome::DeadLettered.word() => " has dead-lettered ",
        _ => " has accepted ",
    };
    report
        .text(verb)
        .highlight(counted(row.count, "message", "messages"))
        .text(" from ")
        .client(&row.client);
    report
        .text(format!(" in {}", age(now.saturating_sub(row.first_ms))))
        .since(row.first_ms)
        .end_title(": ");
    report
        .detail("code", &row.code)
        .detail("outcome", &row.outcome)
        .detail("count", row.count)
        .detail("last_ms", row.last_ms);
    if let Problem::UnregisteredContract(_) = problem {
        report.text(
            "its contract is not registered, so consumers may misread them. Register it, \
            or regenerate the client.",
        );
    } else {
        if !row.message.contains(&row.field) {
            report.text("in the field ").name(&row.field).text(", ");
        }
        report.error(&row.message).text(".");
        if !row.field.is_empty() {
            report.detail("field", &row.field);
        }
    }

    if !row.from.is_empty() {
        report.text(format!(" The client is at {}.", row.from)).detail("from", &row.from);
    }
    if now.saturating_sub(row.last_ms) >= 60_000 {
        report.text(format!(" Last seen {} ago.", age(now - row.last_ms)));
    }

    if !row.rule.is_empty() {
        report.detail("rule", &row.rule);
    }
    let others: u64 =
        rows(problem, queue, refusals, now).map(|row| row.count).sum::<u64>() - row.count;
    if others > 0 {
        report.text(format!(
            " Other clients or errors account for another {}.",
            counted(others, "message", "messages")
        ));
    }

    if let Some(raise) =
        raise.filter(|_| row.code == ErrorCode::QueueFull.name() && queue.fill >= 0.8)
    {
        report.remedy(raise);
    }

    report.remedy(show);
    if row.needs_contract {
        // A bare queue would lack the contract and the groups that the program expects.
        report.remedy(remedy::plain("apply", "Apply qwerq.toml"));
    } else if row.code == ErrorCode::QueueNotFound.name() {
        report.remedy(remedy::of_queue("queue-create", "Create the queue", &queue.name));
    } else if queue.schema_version != 0 && row.code != ErrorCode::QueueFull.name() {
        report.remedy(remedy::of_queue("schema-get", "Show the contract", &queue.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    fn row(
        code: ErrorCode,
        outcome: Outcome,
        count: u64,
        (first_ms, last_ms): (u64, u64),
    ) -> wire::Refusal {
        wire::Refusal {
            code: code.name().to_owned(),
            outcome: outcome.word().to_owned(),
            count,
            first_ms,
            last_ms,
            ..Default::default()
        }
    }

    #[test]
    fn a_refusal_counts_until_its_cause_has_ended() {
        let wrong = |count, times| row(ErrorCode::SchemaViolation, Outcome::Refused, count, times);
        let full = row(ErrorCode::QueueFull, Outcome::Refused, 5, (0, 0));
        let plain = QueueStats::default;
        for (row, queue, counts_at, has_ended_at) in [
            (wrong(1, (0, 0)), plain(), 9 * MINUTE, 10 * MINUTE),
            (wrong(47, (0, 900)), plain(), 9 * MINUTE, 11 * MINUTE),
            (wrong(600, (0, 10 * MINUTE)), plain(), 11 * MINUTE - 1, 11 * MINUTE),
            (wrong(20, (0, 10 * MINUTE)), plain(), 14 * MINUTE, 15 * MINUTE),
            (full.clone(), QueueStats { fill: 1.0, ..plain() }, 9 * MINUTE, 10 * MINUTE),
            (full, QueueStats { fill: 0.5, ..plain() }, LATELY_MS - 1, LATELY_MS),
        ] {
            assert!(
                still_counts(&row, &queue, counts_at) && !still_counts(&row, &queue, has_ended_at),
                "{row:?}"
            );
        }

        assert!(!still_counts(
            &wrong(1, (0, 0)),
            &QueueStats { contract_since_ms: 50, ..plain() },
            60
        ));
    }

    #[test]
    fn the_outcome_of_a_refusal_determines_the_kind_of_problem() {
        for (code, outcome, problem) in [
            (ErrorCode::ContractUnknown, Outcome::Refused, Problem::Refused(3)),
            (ErrorCode::ContractUnknown, Outcome::Accepted, Problem::UnregisteredContract(7)),
            (ErrorCode::SchemaViolation, Outcome::Accepted, Problem::InvalidMessages(7)),
            (ErrorCode::SchemaViolation, Outcome::DeadLettered, Problem::InvalidMessages(7)),
        ] {
            assert_eq!(
                publisher_problems(&QueueStats::default(), &[row(code, outcome, 7, (0, 0))], 3, 0),
                [problem]
            );
        }
    }
}
