//! The value of `--where`. Only the broker reads the expression, because it has the contract.

use qwerq_proto::controls::NO_FILTER;

/// Refuses an empty expression. It mostly is a variable of the shell that is not set, and must not
/// stand for all messages.
pub fn parse(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("it is empty; write an expression such as 'total_cents > 100'".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

/// The new filter of a group, as CONTROL has it: empty removes the filter.
pub fn parse_change(text: &str) -> Result<String, String> {
    match text {
        NO_FILTER | "" => Ok(String::new()),
        _ => parse(text),
    }
}
