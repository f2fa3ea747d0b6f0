//! Reports on a contract's value rules: their number, invalid rules, and violations by a payload.

use std::time::{SystemTime, UNIX_EPOCH};

use qwerq::Schema;

use crate::failure::Failure;
use crate::output::Output;

/// Prints the warnings about a version's rules, how many rules it has, and whether they are enforced.
pub(super) fn print(schema: &Schema, output: &mut Output) -> Result<(), Failure> {
    for warning in &schema.rule_warnings {
        output.line(format!("warning: {warning}"))?;
    }
    let queue = &schema.version.queue;
    let count = match schema.value_rules {
        0 => return Ok(()),
        1 => "1 value rule".to_owned(),
        count => format!("{count} value rules"),
    };
    output.line(match schema.rules.as_str() {
        "enforce" => format!("{queue}: {count}, enforced"),
        "warn" => format!(
            "{queue}: {count}; violations are accepted, and `qwer-q queue refusals \
            {queue}` shows them"
        ),
        _ => format!("{queue}: {count}, which the queue does not check"),
    })
}

/// Returns the value of `now` in rules for a message that arrives at this time. It is rounded up,
/// as in the broker.
pub(crate) fn now_ms(arrival: SystemTime) -> u64 {
    u64::try_from(arrival.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() + 1)
        .unwrap_or(u64::MAX)
}
