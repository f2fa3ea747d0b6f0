//! Refuses to send a `subset` struct, whose omitted fields would arrive empty.

use qwerq_proto::ErrorCode;

use crate::error::Error;
use crate::field::FieldError;
use crate::payload::Encode;
use crate::rpc::error::CallError;

/// A function that returns the path of a field that a message's Rust type omits, at any depth.
pub type OmittedField<M> = fn(&M) -> Option<String>;

/// Prepends the field `name` to the path of a field that its value omits.
#[must_use]
pub fn omitted_below(name: &str, omitted: Option<String>) -> Option<String> {
    omitted.map(|path| format!("{name}.{path}"))
}

/// Encodes an outgoing message.
///
/// # Errors
/// Fails with `invalid-argument` if it is or contains a subset, or a field does not convert.
pub(crate) fn encode_whole<M: Encode>(
    message: &M,
    omitted: OmittedField<M>,
) -> Result<Vec<u8>, Error> {
    require_whole(omitted(message))?;
    message.encode_payload().map_err(FieldError::refusal)
}

/// Checks the result of an [`OmittedField`] function.
///
/// # Errors
/// Fails with `invalid-argument` if a field is omitted.
pub fn require_whole(omitted: Option<String>) -> Result<(), Error> {
    omitted.map_or(Ok(()), |path| Err(Error::local(ErrorCode::InvalidArgument, reason(&path))))
}

/// Checks the reply of a call handler.
///
/// # Errors
/// Returns the handler's error, or `internal` if the reply omits a field.
pub fn whole_reply<M>(
    reply: Result<M, impl Into<CallError>>,
    omitted: OmittedField<M>,
) -> Result<M, CallError> {
    let reply = reply.map_err(Into::<CallError>::into)?;
    match omitted(&reply) {
        Some(path) => Err(CallError::new(ErrorCode::Internal.name(), reason(&path))),
        None => Ok(reply),
    }
}

/// Explains why a value without the field `path` is not sent.
pub(crate) fn reason(path: &str) -> String {
    format!(
        "cannot send a subset, because field `{path}` would be lost; use a type with all fields, \
         or forward the original payload"
    )
}
