//! Validates and measures a message to publish, as far as that does not depend on its queue.

use bytes::Bytes;
use qwerq_core::Priority;
use qwerq_proto::wire::{self, PublishItem};
use qwerq_proto::{
    DELAY_KEY_BYTES_MAX, ErrorCode, LANE_BYTES_MAX, MESSAGE_ID_BYTES, PRIORITY_MAX,
    UNIQUE_KEY_BYTES_MAX,
};

use super::{Item, check_headers};
use crate::limits::{ATTACHMENT_BYTES_MAX, KEY_BYTES_MAX};

/// Checks the rules for an item that do not depend on its queue.
#[inline(always)]
pub(crate) fn check_item(item: &PublishItem) -> Result<(), wire::Error> {
    if !item.headers.is_empty() {
        check_headers(&item.headers)?;
    }
    check_length("ordering_key", &item.ordering_key, KEY_BYTES_MAX)?;
    check_length("idempotency_key", &item.idempotency_key, KEY_BYTES_MAX)?;
    check_length("lane", &item.lane, LANE_BYTES_MAX)?;
    check_length("delay_key", &item.delay_key, DELAY_KEY_BYTES_MAX)?;
    check_length("unique_key", &item.unique_key, UNIQUE_KEY_BYTES_MAX)?;

    if item.attachment.len() > ATTACHMENT_BYTES_MAX {
        let text = format!(
            "the attachment has {} bytes, at most {ATTACHMENT_BYTES_MAX} are allowed",
            item.attachment.len()
        );
        return Err(ErrorCode::MessageTooLarge.with(text));
    }

    if let Some(number) = item.priority.filter(|number| Priority::new(*number).is_none()) {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "the priority is {number}; use 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first"
        )));
    }

    if item.delay_ms.is_some() && item.deliver_at_ms.is_some() {
        return Err(
            ErrorCode::InvalidArgument.with("a message has a delay or a deliver_at, not both")
        );
    }
    check_id(&item.id)
}

/// Checks that the option `name` has at most `max` bytes.
#[inline(always)]
fn check_length(name: &str, text: &str, max: usize) -> Result<(), wire::Error> {
    if text.len() > max { Err(too_long(name, text.len(), max)) } else { Ok(()) }
}

#[cold]
fn too_long(name: &str, bytes: usize, max: usize) -> wire::Error {
    ErrorCode::InvalidArgument.with(format!("{name} has {bytes} bytes, at most {max} are allowed"))
}

/// Checks that an optional message id has the right length.
#[inline(always)]
pub(crate) fn check_id(id: &Bytes) -> Result<(), wire::Error> {
    if id.is_empty() || id.len() == MESSAGE_ID_BYTES {
        return Ok(());
    }
    Err(ErrorCode::InvalidArgument
        .with(format!("a message id has {MESSAGE_ID_BYTES} bytes, this one {}", id.len())))
}

/// Converts a validated priority.
#[inline]
pub(crate) fn priority_of(number: Option<u32>) -> Priority {
    number.and_then(Priority::new).unwrap_or(Priority::DEFAULT)
}

/// Returns the size that counts against limits: the payload and the headers.
#[inline]
pub(crate) fn message_size(item: Item<'_>) -> u64 {
    let headers: usize =
        item.headers.iter().map(|header| header.name.len() + header.value.len()).sum();
    (item.payload.len() + headers) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_sixteen_bytes() {
        let item = |id: &'static [u8]| PublishItem {
            id: Bytes::from_static(id),
            ..PublishItem::default()
        };
        assert!(check_item(&item(&[])).is_ok());
        assert!(check_item(&item(&[0; 16])).is_ok());
        assert!(check_item(&item(&[0; 15])).is_err());
    }
}
