//! What a dead letter tells about itself, in the headers that the broker gave it: a row for people, an object for programs.

use qwerq::Peeked;
use qwerq_proto::PRIORITY_DEFAULT;
use serde_json::{Value, json};

use crate::input::time;
use crate::output::table::{Table, Way};

/// Characters of an error that a row shows.
const ERROR_CHARS: usize = 60;

/// The headers of a dead letter.
mod header {
    pub(super) const REASON: &str = "qwerq-reason";
    pub(super) const ERROR: &str = "qwerq-error";
    pub(super) const STACK: &str = "qwerq-stack";
    pub(super) const SOURCE_QUEUE: &str = "qwerq-source-queue";
    pub(super) const SOURCE_SEQ: &str = "qwerq-source-seq";
    pub(super) const GROUP: &str = "qwerq-group";
    pub(super) const ATTEMPTS: &str = "qwerq-attempts";
    pub(super) const FIRST_FAILED_AT: &str = "qwerq-first-failed-at";
    pub(super) const FAILED_AT: &str = "qwerq-failed-at";
}

/// A table of these rows. It has the columns LANE and PRIORITY only if a row has something other than the default there.
pub(super) fn table(rows: Vec<Vec<String>>) -> Table {
    let columns = [">SEQ", "ID", "REASON", "GROUP", "LANE", ">PRIORITY", ">ATTEMPTS", "FAILED AT", "ERROR"];
    let defaults = [("LANE", "-".to_owned()), (">PRIORITY", PRIORITY_DEFAULT.to_string())];
    let is_unused = |at: usize| defaults.iter().any(|(name, default)| *name == columns[at] && rows.iter().all(|row| row[at] == *default));
    let shown: Vec<usize> = (0..columns.len()).filter(|at| !is_unused(*at)).collect();
    let head: Vec<&str> = shown.iter().map(|at| columns[*at]).collect();
    // The id is what `--id` takes.
    let mut ways = vec![
        ("ERROR", Way::KeepStart(20)),
        ("FAILED AT", Way::Out),
        ("ATTEMPTS", Way::Out),
        ("PRIORITY", Way::Out),
        ("GROUP", Way::KeepStart(12)),
        ("LANE", Way::KeepStart(12)),
        ("SEQ", Way::Out),
        ("ERROR", Way::KeepStart(8)),
    ];
    ways.retain(|(name, _)| head.iter().any(|column| column.trim_start_matches('>') == *name));
    let mut table = Table::new(&head).giving_way(&ways);
    rows.into_iter().for_each(|row| table.row(shown.iter().map(|at| row[*at].clone()).collect()));
    table
}

/// A dead letter for people; what it does not tell is a dash.
pub(super) fn row(dead_letter: &Peeked) -> Vec<String> {
    let told = |name| dead_letter.headers.get(name).filter(|value| !value.is_empty()).unwrap_or("-").to_owned();
    vec![
        dead_letter.seq.to_string(),
        dead_letter.id.to_string(),
        told(header::REASON),
        told(header::GROUP),
        dead_letter.lane.clone().unwrap_or_else(|| "-".to_owned()),
        dead_letter.priority.to_string(),
        told(header::ATTEMPTS),
        told(header::FAILED_AT),
        shortened(&told(header::ERROR)),
    ]
}

/// A dead letter for programs; what it does not tell is null.
pub(super) fn json(dead_letter: &Peeked) -> Value {
    let told = |name| dead_letter.headers.get(name).filter(|value| !value.is_empty());
    let number = |name| told(name).and_then(|value| value.parse::<u64>().ok());
    json!({
        "id": dead_letter.id.to_string(),
        "seq": dead_letter.seq,
        "reason": told(header::REASON),
        "error": told(header::ERROR),
        "stack": told(header::STACK),
        "source_queue": told(header::SOURCE_QUEUE),
        "source_seq": number(header::SOURCE_SEQ),
        "group": told(header::GROUP),
        "attempts": number(header::ATTEMPTS),
        "first_failed_at": told(header::FIRST_FAILED_AT),
        "failed_at": told(header::FAILED_AT),
        "published_at": time::format(dead_letter.published_at),
        "lane": dead_letter.lane,
        "priority": dead_letter.priority,
        "delay_key": dead_letter.delay_key,
    })
}

/// One line that fits a terminal; `--json` has the rest.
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
