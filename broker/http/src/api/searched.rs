//! Handles the `where` parameter, which filters a search.

use qwerq_proto::ErrorCode;

use crate::problem::Problem;

/// The filter of a request on the wire. An empty `where` is refused, because there it would choose
/// all messages.
pub(super) fn filter(given: Option<String>) -> Result<String, Problem> {
    match given.as_deref() {
        Some("") => Err(Problem::new(
            ErrorCode::InvalidExpression,
            "`where` is empty; provide an expression or omit the parameter",
        )),
        _ => Ok(given.unwrap_or_default()),
    }
}
