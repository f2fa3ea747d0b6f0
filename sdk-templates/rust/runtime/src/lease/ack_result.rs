//! A handler's result, encoded for the ack that carries it.

use bytes::Bytes;
use qwerq_proto::RESULT_BYTES_MAX;

use crate::contract::subset::{self, OmittedField};
use crate::payload::Encode;

/// A result on its way to the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AckResult {
    pub(crate) payload: Bytes,
    /// The fingerprint of the handler's contract.
    pub(crate) contract: Option<[u8; 32]>,
    /// Why the result is left out. The broker then makes a dead letter, whereas a REJECT would
    /// follow the queue's `on_failure`.
    pub(crate) reason: Option<String>,
}

impl AckResult {
    pub(crate) fn new(payload: Bytes) -> AckResult {
        let reason = too_large(&payload);
        AckResult {
            payload: if reason.is_none() { payload } else { Bytes::new() },
            contract: None,
            reason,
        }
    }

    /// Encodes a typed result, or records why it cannot be sent.
    pub(crate) fn encode<R: Encode>(result: &R, omitted: OmittedField<R>) -> AckResult {
        AckResult::try_encode(result, omitted).unwrap_or_else(AckResult::unsent)
    }

    /// Encodes a typed result, or returns why it cannot be sent.
    pub(crate) fn try_encode<R: Encode>(
        result: &R,
        omitted: OmittedField<R>,
    ) -> Result<AckResult, String> {
        if let Some(path) = omitted(result) {
            return Err(subset::reason(&path));
        }

        let payload = result.encode_payload().map_err(|error| error.unsent())?;
        Ok(AckResult::new(payload.into()))
    }

    pub(crate) fn unsent(reason: String) -> AckResult {
        AckResult { payload: Bytes::new(), contract: None, reason: Some(reason) }
    }
}

/// Why a result is too large, if it is. Its message becomes a dead letter at once, because a retry
/// would do the work again.
fn too_large(result: &[u8]) -> Option<String> {
    let bytes = result.len();
    (bytes > RESULT_BYTES_MAX).then(|| {
        format!(
            "the result has {bytes} bytes, and the limit is {RESULT_BYTES_MAX}; store it \
             elsewhere, and return a reference to it"
        )
    })
}
