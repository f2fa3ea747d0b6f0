//! The outcome of a handler, or of one message in its batch.

use crate::handler::failure::Failure;

/// The outcome of a handler invocation.
#[derive(Debug)]
#[doc(hidden)]
pub enum Outcome {
    /// The handler returned `Ok`.
    Done,
    /// The handler returned `Err`.
    Failed(Failure),
    /// The payload failed to decode, so the handler was not called.
    Undecodable(prost::DecodeError),
}
