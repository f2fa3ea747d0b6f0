//! The error of a field's conversion.

use std::fmt;

use qwerq_proto::ErrorCode;

use crate::error::Error;

/// A value that does not convert to or from its field in the contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    path: String,
    reason: String,
}

impl FieldError {
    /// Creates an error from its reason, or from another error. The client adds the field's path.
    ///
    /// The reason appears in logs and dead letters, so it should not quote a secret.
    pub fn new(reason: impl fmt::Display) -> FieldError {
        FieldError { path: String::new(), reason: reason.to_string() }
    }

    /// Returns the field's path in the contract's names, such as `lines[2].id`.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Prepends a field name or an index such as `[2]` to the path.
    pub(crate) fn within(self, outer: impl fmt::Display) -> FieldError {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        FieldError { path: format!("{outer}{dot}{}", self.path), ..self }
    }

    /// Explains why a message with this error is not sent.
    pub(crate) fn unsent(&self) -> String {
        format!("cannot encode the message: {self}")
    }

    /// Returns the error for the sender of a message that does not encode.
    pub(crate) fn refusal(self) -> Error {
        Error::local(ErrorCode::InvalidArgument, self.unsent())
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "field `{}`: ", self.path)?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for FieldError {}
