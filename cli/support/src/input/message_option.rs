//! Flag parsers for a message's lane, priority and keys. They reject an invalid value before
//! anything is read or sent.

use qwerq_proto::{DELAY_KEY_BYTES_MAX, LANE_BYTES_MAX, PRIORITY_MAX, UNIQUE_KEY_BYTES_MAX, name};

/// A parser for the name of a lane.
pub fn parse_lane(text: &str) -> Result<String, String> {
    at_most("lane", text, LANE_BYTES_MAX)
}

/// A parser for a delay key.
pub fn parse_delay_key(text: &str) -> Result<String, String> {
    at_most("delay key", text, DELAY_KEY_BYTES_MAX)
}

/// A parser for a unique key.
pub fn parse_unique_key(text: &str) -> Result<String, String> {
    at_most("unique key", text, UNIQUE_KEY_BYTES_MAX)
}

/// A parser for `QUEUE/KEY`: the queue and the delay key of a message that waits for parts.
pub fn parse_part_of(text: &str) -> Result<(String, String), String> {
    match text.split_once('/') {
        Some((queue, key)) if name::is_valid(queue) && !key.is_empty() => {
            Ok((queue.to_owned(), parse_delay_key(key)?))
        }
        _ => {
            Err("name the waiting message by its queue and its delay key, such as reports/2026-11"
                .to_owned())
        }
    }
}

/// A parser for a priority.
pub fn parse_priority(text: &str) -> Result<u8, String> {
    let priority = text.parse().ok().filter(|priority| *priority <= PRIORITY_MAX);
    priority.ok_or_else(|| {
        format!(
            "use a whole number from 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} is the highest \
            priority"
        )
    })
}

fn at_most(what: &str, text: &str, bytes_max: usize) -> Result<String, String> {
    match text.len() {
        bytes if bytes > bytes_max => {
            Err(format!("the {what} has {bytes} bytes; use at most {bytes_max}"))
        }
        _ => Ok(text.to_owned()),
    }
}
