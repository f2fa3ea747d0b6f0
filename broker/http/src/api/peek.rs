//! Browses stored messages page by page, filtered by id, key, header or time. The shard applies
//! `where`, and this module applies the other filters. One request scans a limited number of
//! messages.

use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::timestamp;
use qwerq_json::Searched;
use qwerq_proto::{ErrorCode, op, wire};

use crate::extract;
use crate::problem::Problem;

use super::message::parse_id;

/// The default number of messages in a response.
const PAGE: usize = 20;

/// Maximum number of messages in a response.
const PAGE_MAX: usize = 1_000;

/// Maximum number of messages that one request scans before it returns a cursor.
const SCANNED_MAX: usize = 20_000;

/// Maximum number of steps of a `where` search in one request. Each takes a few milliseconds on the
/// shard.
pub(super) const STEPS_MAX: usize = 100;

/// A response ends after this many payload bytes, or earlier near the memory limit.
const PAGE_BYTES: usize = 8 << 20;

/// Messages that one PEEK asks for when there is a filter.
const SEARCH_PAGE: u32 = 500;

/// The criteria that messages must match.
#[derive(Debug, Default)]
pub(crate) struct PeekFilter {
    id: Option<Bytes>,
    ordering_key: Option<String>,
    /// A header name, and optionally its required value.
    header: Option<(String, Option<String>)>,
    since_ms: Option<u64>,
    until_ms: Option<u64>,
}

/// Messages that were found.
#[derive(Debug)]
pub(crate) struct PeekResult {
    pub(crate) messages: Vec<wire::Delivered>,
    /// The position at which to continue, or `None` at the end.
    pub(crate) next: Option<u64>,
    pub(crate) searched: Option<Searched>,
}

impl PeekFilter {
    pub(crate) fn new(
        id: Option<String>,
        ordering_key: Option<String>,
        header: Option<String>,
        since: Option<String>,
        until: Option<String>,
    ) -> Result<PeekFilter, Problem> {
        let header = header.map(|text| match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text, None),
        });
        Ok(PeekFilter {
            id: id.as_deref().map(parse_id).transpose()?,
            ordering_key,
            header,
            since_ms: time("since", since)?,
            until_ms: time("until", until)?,
        })
    }

    fn is_empty(&self) -> bool {
        let PeekFilter { id, ordering_key, header, since_ms, until_ms } = self;
        id.is_none()
            && ordering_key.is_none()
            && header.is_none()
            && since_ms.is_none()
            && until_ms.is_none()
    }

    fn matches(&self, message: &wire::Delivered) -> bool {
        let has_header = |(name, value): &(String, Option<String>)| {
            message.headers.iter().any(|header| {
                header.name == *name && value.as_ref().is_none_or(|value| header.value == *value)
            })
        };
        self.id.as_ref().is_none_or(|id| message.id == *id)
            && self.ordering_key.as_ref().is_none_or(|key| message.ordering_key == *key)
            && self.header.as_ref().is_none_or(has_header)
            && self.since_ms.is_none_or(|since| message.published_at_ms >= since)
            && self.until_ms.is_none_or(|until| message.published_at_ms < until)
    }
}

/// Parses a time in the query.
pub(crate) fn time(name: &str, text: Option<String>) -> Result<Option<u64>, Problem> {
    let time = text.map(|text| timestamp::parse_ms(&text)).transpose();
    time.map_err(|why| Problem::new(ErrorCode::InvalidArgument, format!("{name}: {why}")))
}

/// Finds messages, beginning at `from`.
pub(crate) async fn peek(
    session: &mut LocalSession,
    mut from: wire::Peek,
    limit: Option<usize>,
    filter: &PeekFilter,
) -> Result<PeekResult, Problem> {
    let limit = extract::limit(limit, PAGE, PAGE_MAX)?;
    let mut messages = Vec::new();
    let mut scanned = 0;
    let mut bytes = 0;
    let mut steps = 0;
    let mut searched = None;
    loop {
        let missing = u32::try_from(limit - messages.len()).expect("1,000 at most");
        from.max = if filter.is_empty() { missing } else { SEARCH_PAGE };
        let bytes_max = session.broker().budget().page_bytes().min(PAGE_BYTES);
        let page = session.ask(op::Peek, &from).await?;
        let next = if page.searched.is_some() {
            page.next_seq
        } else {
            page.messages.last().map(|last| last.seq + 1)
        };
        steps += usize::from(page.searched.is_some());
        Searched::add(&mut searched, page.searched);
        for message in page.messages {
            scanned += 1;
            let seq = message.seq;
            if filter.matches(&message) {
                bytes += message.payload.len();
                messages.push(if filter.is_empty() { message } else { detached(message) });
            }
            if messages.len() == limit || bytes >= bytes_max {
                return Ok(PeekResult { messages, next: Some(seq + 1), searched });
            }
        }

        match next {
            Some(next) if scanned < SCANNED_MAX && steps < STEPS_MAX => {
                from.from_seq = next;
                from.start_at = None;
            }
            next => return Ok(PeekResult { messages, next, searched }),
        }
    }
}

/// Copies a message out of its page, so that a rare match does not keep the whole page in memory.
fn detached(message: wire::Delivered) -> wire::Delivered {
    wire::Delivered {
        id: Bytes::copy_from_slice(&message.id),
        payload: Bytes::copy_from_slice(&message.payload),
        ..message
    }
}
