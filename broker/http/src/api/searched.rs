//! The parameter `where` of a search.

use qwerq_proto::ErrorCode;

use crate::problem::Problem;

/// The filter of a request on the wire. An empty `where` is refused, because there it would choose
/// all messages.
pub(super) fn filter(given: Option<String>) -> Result<String, Problem> {
    match given.as_deref() {
        Some("") => Err(Problem::new(
            ErrorCode::InvalidExpression,
            "`where` is empty; write an expression, or leave it out",
        )),
        _ => Ok(given.unwrap_or_default()),
    }
}
