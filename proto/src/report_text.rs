//! Formats what a broker reports, for the CLI, REST and the dashboard: a problem, and the retained
//! prefix of a refused payload.

use crate::wire;

/// Returns the description of a problem as plain text.
#[must_use]
pub fn sentence(problem: &wire::Trouble) -> String {
    problem.phrases.iter().map(|phrase| phrase.text.as_str()).collect()
}

/// Returns the retained prefix as text, if it is UTF-8 without control characters other than
/// whitespace. A truncated last character is omitted.
#[must_use]
pub fn text_of_payload(refusal: &wire::Refusal) -> Option<&str> {
    let bytes = &refusal.payload[..];
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if is_cut(refusal) && error.error_len().is_none() => {
            std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    (!text.contains(|c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t'))).then_some(text)
}

/// Returns the retained prefix as text, or else with escapes such as `\x08` for bytes that are not
/// printable ASCII. A trailing `...` marks a truncated payload.
#[must_use]
pub fn readable_payload(refusal: &wire::Refusal) -> String {
    let shown = text_of_payload(refusal)
        .map_or_else(|| refusal.payload.escape_ascii().to_string(), str::to_owned);
    if is_cut(refusal) { shown + "..." } else { shown }
}

fn is_cut(refusal: &wire::Refusal) -> bool {
    refusal.payload_bytes > refusal.payload.len() as u64
}

/// The kind of the note about a queue whose calls fail.
pub const FAILING_CALLS: &str = "failing-calls";

/// Counts the queues that have neither a problem nor failing calls.
#[must_use]
pub fn healthy_queues(status: &wire::StatusResponse) -> u64 {
    let has_problem = |queue: &String| {
        status.troubles.iter().any(|it| it.queue == *queue || it.queues.contains(queue))
    };
    let failing = status.notes.iter().filter(|note| {
        note.kind == FAILING_CALLS
            && !note.details.contains_key("exists")
            && !has_problem(&note.queue)
    });
    status.queues.saturating_sub(status.troubled_queues + failing.count() as u64)
}
