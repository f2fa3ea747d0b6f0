//! Warns about `peek | publish` and `queue dump | publish`. Those lines describe messages, but
//! `publish` treats each as a payload.
//!
//! It is only a warning, because a user may really want to store such lines.

use std::sync::Once;

use serde_json::{Map, Value};

use crate::output;

/// Warns if the first line of the input is such a line.
pub(super) fn warn_once(line: &str) {
    static FIRST_LINE: Once = Once::new();
    FIRST_LINE.call_once(|| {
        if is_envelope(line) {
            output::note(
                "warning: the input looks like the output of `peek`, `consume` or `queue dump`, \
                 and each whole line becomes a payload. To move messages, use `qwer-q queue dump \
                 QUEUE | qwer-q queue load QUEUE`",
            );
        }
    });
}

fn is_envelope(line: &str) -> bool {
    if !line.contains("\"queue\"") {
        return false;
    }
    let object: Map<String, Value> = serde_json::from_str(line).unwrap_or_default();
    object.contains_key("qwerq_dump")
        || ["id", "queue", "headers", "published_at"].iter().all(|key| object.contains_key(*key))
}
