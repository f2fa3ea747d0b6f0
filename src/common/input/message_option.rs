//! The lane, the priority and the delay key of a message, as flags take them. A wrong value is refused before anything is read or sent.

use qwerq_proto::{DELAY_KEY_BYTES_MAX, LANE_BYTES_MAX, PRIORITY_MAX};

/// A parser for the name of a lane.
pub fn parse_lane(text: &str) -> Result<String, String> {
    at_most("lane", text, LANE_BYTES_MAX)
}

/// A parser for a delay key.
pub fn parse_delay_key(text: &str) -> Result<String, String> {
    at_most("delay key", text, DELAY_KEY_BYTES_MAX)
}

/// A parser for a priority.
pub fn parse_priority(text: &str) -> Result<u8, String> {
    let priority = text.parse().ok().filter(|priority| *priority <= PRIORITY_MAX);
    priority.ok_or_else(|| format!("use a whole number from 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first"))
}

fn at_most(what: &str, text: &str, bytes_max: usize) -> Result<String, String> {
    match text.len() {
        bytes if bytes > bytes_max => Err(format!("the {what} has {bytes} bytes; use at most {bytes_max}")),
        _ => Ok(text.to_owned()),
    }
}
