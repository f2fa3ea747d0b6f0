//! Formats a dead letter's metadata as a table row or JSON object.

use qwerq::Peeked;
use qwerq_json::{Letter, Message};
use qwerq_proto::PRIORITY_DEFAULT;
use serde_json::{Value, json};

use crate::output::message_json::on_wire;
use crate::output::table::{Overflow, Table};

/// Maximum characters of an error in a table row.
const ERROR_CHARS: usize = 60;

/// A dead letter, and the queue that stores it.
pub(crate) struct DeadLetter {
    pub(crate) queue: String,
    pub(crate) message: Peeked,
}

impl DeadLetter {
    /// Returns the dead letter's JSON object, without the payload.
    pub(crate) fn letter(&self) -> Letter {
        Message::head(&self.queue, &on_wire(&self.message)).into()
    }
}

/// Builds a table of these rows. It has QUEUE, LANE and PRIORITY columns only if some row has a
/// non-default value.
pub(crate) fn table(rows: Vec<Vec<String>>) -> Table {
    let columns = [
        "QUEUE",
        ">POSITION",
        "ID",
        "REASON",
        "GROUP",
        "LANE",
        ">PRIORITY",
        ">ATTEMPTS",
        "FAILED AT",
        "ERROR",
    ];
    let defaults = [
        ("QUEUE", "-".to_owned()),
        ("LANE", "-".to_owned()),
        (">PRIORITY", PRIORITY_DEFAULT.to_string()),
    ];
    let is_unused = |at: usize| {
        defaults.iter().any(|(name, default)| {
            *name == columns[at] && rows.iter().all(|row| row[at] == *default)
        })
    };
    let shown: Vec<usize> = (0..columns.len()).filter(|at| !is_unused(*at)).collect();
    let head: Vec<&str> = shown.iter().map(|at| columns[*at]).collect();

    // Never truncate the id, because users copy it into `--id`.
    let mut overflow = vec![
        ("ERROR", Overflow::KeepStart(20)),
        ("FAILED AT", Overflow::Hide),
        ("ATTEMPTS", Overflow::Hide),
        ("PRIORITY", Overflow::Hide),
        ("GROUP", Overflow::KeepStart(12)),
        ("LANE", Overflow::KeepStart(12)),
        ("POSITION", Overflow::Hide),
        ("ERROR", Overflow::KeepStart(8)),
    ];
    overflow.retain(|(name, _)| head.iter().any(|column| column.trim_start_matches('>') == *name));
    let mut table = Table::new(&head).with_overflow(&overflow);
    for row in rows {
        table.row(shown.iter().map(|at| row[*at].clone()).collect());
    }
    table
}

/// Formats a dead letter as a table row. A missing value is a dash. `queue` is set in a table
/// that covers several queues.
pub(crate) fn row(letter: Letter, queue: Option<&str>) -> Vec<String> {
    let cell = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    vec![
        cell(queue.map(str::to_owned)),
        letter.message.seq.to_string(),
        letter.message.id,
        cell(letter.reason),
        cell(letter.group),
        cell(letter.message.lane),
        letter.message.priority.unwrap_or(PRIORITY_DEFAULT.into()).to_string(),
        cell(letter.attempts.map(|attempts| attempts.to_string())),
        cell(letter.failed_at),
        shortened(&cell(letter.error)),
    ]
}

/// Returns a dead letter as JSON. Unlike in REST, it always has `lane`, `priority` and `delay_key`.
pub(crate) fn json(letter: &Letter) -> Value {
    let mut object = json!(letter);
    object["lane"] = json!(letter.message.lane);
    object["priority"] = json!(letter.message.priority.unwrap_or(PRIORITY_DEFAULT.into()));
    object["delay_key"] = json!(letter.message.delay_key);
    object
}

/// Truncates an error to one short line. `--json` has the full text.
fn shortened(text: &str) -> String {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let mut chars = text.chars().map(printable);
    let short: String = chars.by_ref().take(ERROR_CHARS).collect();
    if chars.next().is_some() { format!("{}...", short.trim_end()) } else { short }
}

#[cfg(test)]
mod tests {
    use super::shortened;

    #[test]
    fn an_error_becomes_one_short_line_without_control_characters() {
        assert_eq!(shortened("a\nb\u{1b}[31mc"), "a b [31mc");
        assert_eq!(shortened(&"x".repeat(60)), "x".repeat(60));
        assert_eq!(shortened(&"ä".repeat(61)), format!("{}...", "ä".repeat(60)));
    }
}
