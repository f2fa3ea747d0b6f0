//! The errors for enum values and oneof members that a Rust type lacks.

use prost::DecodeError;

use crate::field::FieldError;

const UNKNOWN_MEMBER: &str = "no known member is set";
const UNKNOWN_VALUE: &str = "has no variant for the value";

/// Returns the error for a number that the enum `E` lacks.
#[must_use]
pub fn unknown_value<E>(number: i32) -> FieldError {
    let name = std::any::type_name::<E>();
    if number == 0 {
        FieldError::new(format_args!("the value is 0 or unset, for which `{name}` has no variant"))
    } else {
        FieldError::new(format_args!("`{name}` {UNKNOWN_VALUE} {number}"))
    }
}

pub(crate) fn unknown_member() -> FieldError {
    FieldError::new(UNKNOWN_MEMBER)
}

/// Returns whether a program with a newer contract might decode the message. A `DecodeError` keeps
/// only the text of its cause.
pub(crate) fn may_be_newer(error: &DecodeError) -> bool {
    let text = error.to_string();
    text.contains(UNKNOWN_MEMBER) || text.contains(UNKNOWN_VALUE)
}
