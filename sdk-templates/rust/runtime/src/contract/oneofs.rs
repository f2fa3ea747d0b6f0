//! Warns about oneof members that are newer than the program's contract.
//!
//! prost decodes such a oneof as `None` and drops the field, so a handler might acknowledge the
//! message without noticing. Only the top-level message is inspected.

use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::contract::ContractInfo;
use crate::id::MessageId;
use crate::log::Log;

/// The number, name and oneof of each of a message's fields, or no fields if it has no oneof. The
/// oneof is empty for an ordinary field. Generated code depends on this format.
pub type Oneofs = &'static [(u32, &'static str, &'static str)];

/// Logs the payload's unknown fields if a oneof that the consumer reads has no known member.
pub(crate) fn check(
    log: &Log,
    contract: &ContractInfo,
    fields: Oneofs,
    id: MessageId,
    payload: &[u8],
) {
    if fields.is_empty() {
        return;
    }
    let oneof_of = |number: u32| fields.iter().find(|field| field.0 == number).map(|field| field.2);
    let mut unknown = numbers(payload).filter(|number| oneof_of(*number).is_none()).peekable();
    if unknown.peek().is_none() {
        return;
    }

    let mut unset: Vec<&str> = fields
        .iter()
        .filter(|(_, name, oneof)| !oneof.is_empty() && is_read(contract, name))
        .map(|(_, _, oneof)| *oneof)
        .collect();
    for set in numbers(payload).filter_map(oneof_of) {
        unset.retain(|oneof| *oneof != set);
    }

    if let Some(oneof) = unset.first() {
        for number in unknown {
            log.unknown_member(contract.queue, contract.message_type, id, number, oneof);
        }
    }
}

/// Returns whether the consumer reads the field `name`, or a part of it.
fn is_read(contract: &ContractInfo, name: &str) -> bool {
    let starts_at_name = |path: &&str| path.split('.').next() == Some(name);
    contract.reads.is_none_or(|paths| paths.iter().any(starts_at_name))
}

/// Iterates over the field numbers of an encoded message, up to the first malformed field.
fn numbers(mut payload: &[u8]) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        if payload.is_empty() {
            return None;
        }
        let (number, wire_type) = decode_key(&mut payload).ok()?;
        skip_field(wire_type, number, &mut payload, DecodeContext::default()).ok()?;
        Some(number)
    })
}
