//! Converts a schedule's message between its stored form and the item of a publish.

use std::sync::Arc;

use bytes::Bytes;
use qwerq_core::Priority;
use qwerq_core::schedule::Template;
use qwerq_proto::wire::{self, PublishItem};
use qwerq_proto::{ErrorCode, size};

use crate::dead_letter::is_redrive_mark;
use crate::limits::{HEADERS_MAX, SCHEDULE_MESSAGE_BYTES_MAX};
use crate::session::Item;
use crate::session::item::{check_item, message_size, priority_of};

/// The header with the time of the run.
pub(crate) const SCHEDULED_FOR: &str = "qwerq-scheduled-for";

/// The header with the number of earlier runs that were missed. It is omitted if there are none.
pub(crate) const MISSED: &str = "qwerq-missed";

/// The headers that a run adds. A dead letter and its redrive keep them.
pub(crate) const SCHEDULE_HEADERS: [&str; 2] = [SCHEDULED_FOR, MISSED];

/// The maximum total size of their names and values.
const SCHEDULE_HEADER_BYTES: u64 = (SCHEDULED_FOR.len() + 24 + MISSED.len() + 20) as u64;

/// Converts a schedule's message to the item that a client would publish.
pub(crate) fn item_of(message: &Template) -> PublishItem {
    PublishItem {
        payload: Bytes::from_owner(Arc::clone(&message.payload)),
        headers: message
            .headers
            .iter()
            .map(|(name, value)| wire::Header { name: name.clone(), value: value.clone() })
            .collect(),
        ordering_key: message.ordering_key.clone(),
        lane: message.lane.clone(),
        priority: (message.priority != Priority::DEFAULT).then(|| message.priority.number().into()),
        ttl_ms: message.ttl_ms,
        ..PublishItem::default()
    }
}

/// The reverse of [`item_of`]. It checks the rules that do not depend on the queue.
pub(crate) fn template_of(mut item: PublishItem) -> Result<Template, wire::Error> {
    item.headers.retain(|header| !is_redrive_mark(&header.name));
    check_item(&item)?;
    let headers_max = HEADERS_MAX - SCHEDULE_HEADERS.len();
    if item.headers.len() > headers_max {
        return Err(ErrorCode::InvalidHeader.with(format!(
            "{} headers; a schedule may have at most {headers_max}",
            item.headers.len()
        )));
    }

    let bytes = message_size(Item::from(&item));
    if bytes > SCHEDULE_MESSAGE_BYTES_MAX as u64 {
        let text = format!(
            "the message has {bytes} bytes of payload and headers, and a schedule takes at most \
             {}; send a reference to the data instead",
            size::format(SCHEDULE_MESSAGE_BYTES_MAX as u64)
        );
        return Err(ErrorCode::MessageTooLarge
            .with(text)
            .detail("bytes", bytes)
            .detail("limit", SCHEDULE_MESSAGE_BYTES_MAX));
    }

    Ok(Template {
        payload: item.payload[..].into(),
        headers: item.headers.into_iter().map(|header| (header.name, header.value)).collect(),
        ordering_key: item.ordering_key,
        lane: item.lane,
        priority: priority_of(item.priority),
        ttl_ms: item.ttl_ms,
    })
}

/// Returns the maximum size of a schedule's message when it is published.
pub(crate) fn size_of_run(item: &PublishItem) -> u64 {
    message_size(item.into()) + SCHEDULE_HEADER_BYTES
}
