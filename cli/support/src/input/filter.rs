//! The value of `--where`. Only the broker reads the expression, because it has the contract.

use qwerq_proto::controls::NO_FILTER;

/// Parses a filter expression. An empty one is rejected: it usually comes from an unset shell
/// variable, and must not match all messages.
pub fn parse(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("it is empty; write an expression such as 'total_cents > 100'".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

/// Parses a group's new filter for a CONTROL request, in which an empty string removes the filter.
pub fn parse_change(text: &str) -> Result<String, String> {
    match text {
        NO_FILTER | "" => Ok(String::new()),
        _ => parse(text),
    }
}
