//! Refuses a request whose reserved field asks for a behaviour that no longer exists. The decoder
//! skips such a field, so the client would take the request for granted.

use qwerq_proto::queue_option::{REDRIVE_SCOPE, check_redrive_scope};
use qwerq_proto::{ErrorCode, Opcode, wire};

use super::lists::each_entry;

/// The field number of `options` in QUEUE_CREATE and QUEUE_UPDATE.
const OPTIONS_FIELD: u32 = 2;

/// The reserved field number of `redrive_scope` in `QueueOptions`.
const REDRIVE_SCOPE_FIELD: u32 = 37;

/// Checks the reserved fields of an encoded request.
///
/// # Errors
/// `invalid-argument`, with the remedy.
#[inline]
pub(crate) fn check(opcode: Opcode, request: &[u8]) -> Result<(), wire::Error> {
    if !matches!(opcode, Opcode::QueueCreate | Opcode::QueueUpdate) {
        return Ok(());
    }
    let mut checked = Ok(());
    each_entry(request, OPTIONS_FIELD, |options| {
        each_entry(options, REDRIVE_SCOPE_FIELD, |scope| {
            checked = check_redrive_scope(str::from_utf8(scope).unwrap_or_default());
        });
    });
    checked.map_err(|text| ErrorCode::InvalidArgument.with(text).detail("field", REDRIVE_SCOPE))
}
