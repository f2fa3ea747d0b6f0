//! Keeps the meaning of a schedule's body across contract versions.
//!
//! A schedule stores no version: its body is always read with the active one. So the body is
//! re-encoded by field name wherever it passes from one version to another that would misread it.

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::Conversion;
use qwerq_contracts::registry::Registry;
use qwerq_core::schedule::Template;

use crate::limits::SCHEDULE_MESSAGE_BYTES_MAX;

/// Returns what it takes for `reader` to read the body of `message`, which `writer` has encoded.
pub(crate) fn convert(
    registry: &Registry,
    reader: &Contract,
    writer: &Contract,
    message: &Template,
) -> Conversion {
    let reading = registry.reading(reader, writer, None);
    let conversion = reader.convert(writer, &reading, &message.payload);
    if let Conversion::Converted(body) = &conversion
        && body.len() > message.payload.len()
        && message.bytes() - message.payload.len() + body.len() > SCHEDULE_MESSAGE_BYTES_MAX
        && let Some(misread) = reading.misread(&message.payload)
    {
        return Conversion::Lossy(misread.clone());
    }
    conversion
}
