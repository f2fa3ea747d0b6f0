//! Builds the timeline of a message in one group, as timestamped sentences. The CLI and the
//! dashboard share it.

use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::wire;
use qwerq_text::quantity::counted;

use crate::Progress;

/// One line of a timeline.
#[derive(Debug)]
pub struct Event {
    /// When the event happened or will happen. `None` for the current state.
    pub at_ms: Option<u64>,
    /// The description. It may contain client-supplied text.
    pub text: String,
    /// Whether an attempt failed, or the message ended without an ack.
    pub is_failure: bool,
}

impl Event {
    /// Returns a message's failed attempts, followed by its current state. The result of its ack is
    /// not included.
    #[must_use]
    pub fn all(tracked: &wire::Tracked) -> Vec<Event> {
        let failure = |failed: &wire::FailedAttempt| Event {
            at_ms: Some(failed.at_ms),
            text: format!(
                "attempt {} failed{}: {}",
                failed.attempt,
                part(" in ", &failed.consumer, ""),
                cause_of(failed)
            ),
            is_failure: true,
        };
        tracked.failures.iter().map(failure).chain([Event::last(tracked)]).collect()
    }

    /// Returns a message's current state or final outcome.
    #[must_use]
    pub fn last(tracked: &wire::Tracked) -> Event {
        let wire::Tracked { attempt, consumer, .. } = tracked;
        let (at_ms, text) = match tracked.state.as_str() {
            state::FINISHED | state::DEAD_LETTER => return ending(tracked),
            state::DELAYED if tracked.percent.is_some() => (
                tracked.due_at_ms,
                format!("delayed until this time at most: {}", tracked.progress_text),
            ),
            state::DELAYED => (tracked.due_at_ms, "delayed until this time".to_owned()),
            state::IN_FLIGHT => {
                let progress = Progress::new(tracked.percent, tracked.progress_text.clone());
                let progress = progress
                    .map(|progress| format!(", at {}", progress.words()))
                    .unwrap_or_default();
                (
                    tracked.delivered_at_ms,
                    format!(
                        "in flight: attempt {attempt} runs{}{progress}",
                        part(" in ", consumer, "")
                    ),
                )
            }
            state::RETRYING | state::SNOOZED => (
                tracked.due_at_ms,
                format!("{}: attempt {attempt} is due at this time", tracked.state),
            ),
            state::WAITING if *attempt > 1 => (None, format!("waiting for attempt {attempt}")),
            other => (None, other.to_owned()),
        };
        Event { at_ms, text, is_failure: false }
    }
}

/// Returns the reason that the consumer reported, or else a description of how the attempt ended.
#[must_use]
pub fn cause_of(failed: &wire::FailedAttempt) -> &str {
    match failed.how.as_str() {
        _ if !failed.error.is_empty() => &failed.error,
        "nack" => "(the consumer gave no reason)",
        "timeout" => "(the lease ran out)",
        "disconnect" => "(the consumer's connection ended)",
        "operator" => "(an operator ended the attempt)",
        other => other,
    }
}

fn ending(tracked: &wire::Tracked) -> Event {
    let wire::Tracked { attempt, consumer, reason, error, .. } = tracked;
    let attempts = if *attempt == 0 {
        String::new()
    } else {
        format!(" after {}", counted((*attempt).into(), "attempt", "attempts"))
    };
    let cause = format!("{attempts}{}{}", part(" (", reason, ")"), part(": ", error, ""));
    let (text, is_failure) = match tracked.outcome.as_str() {
        _ if tracked.state == state::DEAD_LETTER => {
            (format!("dead letter{}{cause}", part(" in ", &tracked.dead_letter_queue, "")), true)
        }
        outcome::ACKNOWLEDGED => {
            (format!("acknowledged{} in attempt {attempt}", part(" by ", consumer, "")), false)
        }
        "" => ("finished; no record says how".to_owned(), false),
        other => (format!("{other}{cause}"), true),
    };
    Event { at_ms: tracked.ended_at_ms, text, is_failure }
}

/// Wraps `text` in `before` and `after`. Returns an empty string if `text` is empty.
fn part(before: &str, text: &str, after: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{before}{text}{after}") }
}
