//! Reads the values in a payload lazily from its wire bytes.
//!
//! `reader` finds a field and merges its occurrences as protobuf does. `value` defines the values
//! of expressions, and `convert` builds them from fields. `declarations` holds the type information
//! that the validator's tables lack. `difference` compares how two versions read a field. All work
//! is counted in `steps`. This module does not depend on expressions or rules.

pub(crate) mod convert;
pub(crate) mod declarations;
pub(crate) mod difference;
pub(crate) mod reader;
mod sorted;
pub(crate) mod steps;
pub(crate) mod value;

/// An error from evaluating an expression for a payload. It never quotes the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EvaluationError {
    /// The step budget for a payload of this size is exhausted.
    #[error("it takes more steps than are allowed for a message of this size")]
    TooManySteps,
    /// The bytes are not a message of the contract's type.
    #[error("the payload is not a message of the contract's type")]
    Malformed,
    /// An operation has no result, such as a division by zero.
    #[error("{0}")]
    Failed(&'static str),
}

pub(crate) type Evaluated<T> = Result<T, EvaluationError>;
