//! Compares two definitions of a schedule for the audit trail.

use qwerq_core::schedule::Definition;
use qwerq_proto::{duration, wire};

use crate::schedule::definition::written;
use crate::shard::audit::value;

/// Returns the differences between two definitions for the audit trail. Payload and headers may
/// contain secrets, so only their sizes are recorded.
pub(in crate::shard) fn audited(
    before: Option<&Definition>,
    after: Option<&Definition>,
) -> Vec<wire::AuditValue> {
    let mut values = Vec::new();
    let mut compare = |name: &str,
                       is_same: fn(&Definition, &Definition) -> bool,
                       show: fn(&Definition) -> String| {
        let [shown_before, shown_after] =
            [before, after].map(|definition| definition.map(show).unwrap_or_default());
        if !before
            .zip(after)
            .map_or(shown_before == shown_after, |(before, after)| is_same(before, after))
        {
            values.push(value(name, shown_before, shown_after));
        }
    };
    compare(
        "times",
        |a, b| written(&a.timing).eq_ignore_ascii_case(&written(&b.timing)),
        |it| written(&it.timing),
    );
    compare("tz", |a, b| a.zone == b.zone, |it| it.zone.clone());
    compare("missed", |a, b| a.missed == b.missed, |it| it.missed.word().to_owned());
    compare(
        "jitter",
        |a, b| a.jitter == b.jitter,
        |it| {
            if it.jitter.max_ms == 0 {
                String::new()
            } else {
                duration::format_ms(it.jitter.max_ms)
            }
        },
    );
    compare(
        "payload",
        |a, b| a.message.payload == b.message.payload,
        |it| format!("{} bytes", it.message.payload.len()),
    );
    compare(
        "headers",
        |a, b| sorted_headers(a) == sorted_headers(b),
        |it| unless(it.message.headers.len(), 0),
    );
    compare(
        "ordering_key",
        |a, b| a.message.ordering_key == b.message.ordering_key,
        |it| it.message.ordering_key.clone(),
    );
    compare("lane", |a, b| a.message.lane == b.message.lane, |it| it.message.lane.clone());
    compare(
        "priority",
        |a, b| a.message.priority == b.message.priority,
        |it| it.message.priority.number().to_string(),
    );
    compare(
        "ttl",
        |a, b| a.message.ttl_ms == b.message.ttl_ms,
        |it| it.message.ttl_ms.map(duration::format_ms).unwrap_or_default(),
    );
    values
}

fn sorted_headers(definition: &Definition) -> Vec<&(String, String)> {
    let mut headers: Vec<_> = definition.message.headers.iter().collect();
    headers.sort();
    headers
}

/// Formats a number, or returns an empty string if it equals `usual`.
fn unless(number: usize, usual: usize) -> String {
    if number == usual { String::new() } else { number.to_string() }
}
