//! Handles the `where` parameter, which filters a search.

use qwerq_proto::ErrorCode;

use crate::problem::Problem;

/// Converts `where` to a protocol filter. An empty `where` is refused, because on the wire it would
/// select all messages.
pub(super) fn filter(given: Option<String>) -> Result<String, Problem> {
    match given.as_deref() {
        Some("") => Err(Problem::new(
            ErrorCode::InvalidExpression,
            "`where` is empty; provide an expression or omit the parameter",
        )),
        _ => Ok(given.unwrap_or_default()),
    }
}
