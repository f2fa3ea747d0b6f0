//! Text output for message states.

use qwerq::{FailedAttempt, MessageState, StoredMessage};
use qwerq_json::{DelayedMessage, Event, Letter, Progress, cause_of, id_text};
use qwerq_proto::wire::Tracked;
use qwerq_text::quantity;

use crate::failure::Failure;
use crate::input::time;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// Maximum characters of an error in a table row.
const ERROR_CHARS: usize = 60;

fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn cell(text: &str) -> String {
    given(text).unwrap_or("-").to_owned()
}

/// Truncates `text` to `chars` characters, and appends an ellipsis if it was longer.
pub(in crate::commands) fn cut(text: &str, chars: usize) -> String {
    text.char_indices()
        .nth(chars)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", text[..end].trim_end()))
}

fn progress(state: &MessageState) -> Option<Progress> {
    Progress::new(state.percent, state.progress_text.clone())
}

/// Formats a time with its age, such as `15:53:10 (9 min)`.
fn with_age(ms: u64) -> String {
    format!("{} ({})", time::to_the_second(ms), quantity::age(time::ms_since(ms)))
}

/// Builds a table with a row for each message. It has a GROUP column only if `with_groups` is set.
pub(super) fn table(states: &[MessageState], with_groups: bool) -> Table {
    let columns = [
        "GROUP",
        ">POSITION",
        "KEY",
        "STATE",
        ">ATTEMPT",
        "CONSUMER",
        "HELD SINCE",
        "NEXT ATTEMPT",
        "LAST ERROR",
    ];
    let overflow = [
        ("LAST ERROR", Overflow::KeepStart(24)),
        ("STATE", Overflow::Hide),
        ("KEY", Overflow::KeepStart(12)),
        ("CONSUMER", Overflow::KeepStart(10)),
        ("ATTEMPT", Overflow::Hide),
        ("LAST ERROR", Overflow::KeepStart(10)),
        ("KEY", Overflow::Hide),
    ];
    let first = usize::from(!with_groups);
    let mut table = Table::new(&columns[first..]).with_overflow(&overflow);
    for state in states {
        let row = [
            state.group.clone(),
            state.seq.to_string(),
            cell(&state.ordering_key),
            state.percent.map_or_else(
                || state.state.clone(),
                |percent| format!("{} {percent}%", state.state),
            ),
            state.attempt.to_string(),
            cell(&state.consumer),
            state.held_since_ms.map_or_else(|| "-".to_owned(), with_age),
            state.next_try_ms.map_or_else(|| "-".to_owned(), time::to_the_second),
            cut(state.failures.last().map_or("-", cause_of), ERROR_CHARS),
        ];
        table.row(row[first..].to_vec());
    }
    table
}

pub(super) fn waiting_table(states: &[MessageState]) -> Table {
    let mut table = Table::new(&["GROUP", ">POSITION", "ID", "KEY"])
        .with_overflow(&[("KEY", Overflow::KeepStart(12))]);
    for state in states {
        table.row(vec![
            cell(&state.group),
            state.seq.to_string(),
            id_text(&state.id),
            cell(&state.ordering_key),
        ]);
    }
    table
}

pub(super) fn delayed_table(messages: Vec<DelayedMessage>) -> Table {
    let overflow = [("KEY", Overflow::KeepStart(12)), ("DELAY KEY", Overflow::KeepStart(12))];
    let has_parts = messages.iter().any(|message| message.parts.is_some());
    let heads: &[_] = if has_parts {
        &["ID", "DUE AT", "DELAY KEY", "KEY", "PARTS ENDED"]
    } else {
        &["ID", "DUE AT", "DELAY KEY", "KEY"]
    };
    let mut table = Table::new(heads).with_overflow(&overflow);
    for DelayedMessage { id, due_at, delay_key, ordering_key, parts, .. } in messages {
        let mut row = vec![
            id,
            due_at,
            cell(&delay_key.unwrap_or_default()),
            cell(&ordering_key.unwrap_or_default()),
        ];
        let ended =
            parts.map(|parts| format!("{} of {}", parts.count - parts.missing, parts.count));
        row.extend(has_parts.then(|| cell(&ended.unwrap_or_default())));
        table.row(row);
    }
    table
}

pub(super) fn finished_table(records: &[Tracked]) -> Table {
    let columns =
        ["ENDED", "GROUP", ">POSITION", "ID", "KEY", "OUTCOME", ">ATTEMPTS", "CONSUMER", "ERROR"];
    let overflow = [
        ("ERROR", Overflow::KeepStart(24)),
        ("KEY", Overflow::Hide),
        ("CONSUMER", Overflow::Hide),
        ("POSITION", Overflow::Hide),
        ("ERROR", Overflow::Hide),
    ];
    let mut table = Table::new(&columns).with_overflow(&overflow);
    for record in records {
        let Some(message) = &record.message else { continue };
        table.row(vec![
            time::to_the_second(record.ended_at_ms()),
            cell(&record.group),
            message.seq.to_string(),
            id_text(&message.id),
            cell(&message.ordering_key),
            record.outcome.clone(),
            record.attempt.to_string(),
            cell(&record.consumer),
            cut(&cell(&record.error), ERROR_CHARS),
        ]);
    }
    table
}

/// Formats a record as `group billing: finished at TIME: acknowledged by billing-0 in attempt 3`.
pub(super) fn finished_sentence(record: &Tracked) -> String {
    let group = given(&record.group).map(|group| format!("group {group}: ")).unwrap_or_default();
    format!(
        "{group}finished at {} UTC: {}",
        time::to_the_second(record.ended_at_ms()),
        Event::last(record).text
    )
}

/// Describes when a delayed message becomes due.
pub(super) fn delayed_sentence(delayed: &StoredMessage) -> Option<String> {
    let due_at = time::format(delayed.due_at?);
    Some(match (&delayed.parts, delayed.latest_due_at) {
        (Some(parts), _) => {
            format!("delayed: {}; due when all have ended, or at {due_at}", parts.summary())
        }
        (None, Some(latest)) => format!(
            "delayed, due at {due_at}; a replacement is due at {} at the latest",
            time::format(latest)
        ),
        (None, None) => format!("delayed, due at {due_at}"),
    })
}

/// Formats a dead letter as `group billing: dead since TIME (rejected): no such customer`.
pub(super) fn dead_sentence(letter: &Letter) -> String {
    let part = |before: &str, text: &Option<String>, after: &str| {
        text.as_ref().map(|text| format!("{before}{text}{after}")).unwrap_or_default()
    };
    let group = part("group ", &letter.group, ": ");
    let since = part(" since ", &letter.failed_at, "");
    format!(
        "{group}dead{since}{}{}",
        part(" (", &letter.reason, ")"),
        part(": ", &letter.error, "")
    )
}

pub(super) fn sentence(state: &MessageState) -> String {
    let MessageState { group, attempt, .. } = state;
    match (state.held_since_ms, state.next_try_ms) {
        (Some(since), _) => {
            let consumer = given(&state.consumer).unwrap_or("a consumer without a name");
            let address = given(&state.consumer_address)
                .map(|address| format!(", at {address}"))
                .unwrap_or_default();
            let waits = if state.waits_in_client {
                "; it is prefetched, and its handler has not started"
            } else {
                ""
            };
            let progress = progress(state)
                .map(|progress| format!("; it is at {}", progress.words()))
                .unwrap_or_default();
            format!(
                "group {group}: in-flight, attempt {attempt} is held by {consumer} since {} \
                 UTC{address}{waits}{progress}",
                time::to_the_second(since)
            )
        }
        (None, Some(next)) => format!(
            "group {group}: {}, attempt {attempt} is due at {} UTC",
            state.state,
            time::to_the_second(next)
        ),
        (None, None) => format!("group {group}: {}", state.state),
    }
}

/// Prints a stack trace behind a margin, so that none of its lines passes for our own output.
pub(super) fn print_stack(output: &mut Output, stack: &str) -> Result<(), Failure> {
    stack.lines().try_for_each(|line| output.line(format!("  | {}", line.replace('\t', "    "))))
}

pub(super) fn failures(failures: &[FailedAttempt]) -> Table {
    let mut table = Table::new(&[">ATTEMPT", "FAILED AT", "CONSUMER", "HOW", "ERROR"]);
    for failed in failures {
        let at = time::to_the_second(failed.at_ms);
        table.row(vec![
            failed.attempt.to_string(),
            at,
            cell(&failed.consumer),
            failed.how.clone(),
            cell(&failed.error),
        ]);
    }
    table
}
