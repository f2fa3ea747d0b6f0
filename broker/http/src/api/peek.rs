//! Browses stored messages page by page, filtered by id, key, header or time. The shard applies
//! `where`, and this module applies the other filters. One request scans a limited number of
//! messages.

use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::timestamp;
use qwerq_json::Searched;
use qwerq_proto::wire::start_at::At;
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

/// A response ends after this many payload bytes.
const PAGE_BYTES: usize = 8 << 20;

/// Messages that one PEEK asks for when there is a filter.
const SEARCH_PAGE: u32 = 500;

/// The criteria that messages must match.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeekFilter {
    id: Option<Bytes>,
    ordering_key: Option<String>,
    /// A header name, and optionally its required value.
    header: Option<(String, Option<String>)>,
    since_ms: Option<u64>,
    until_ms: Option<u64>,
}

/// Finds the messages of one page.
#[derive(Debug)]
pub(crate) struct Scan {
    request: wire::Peek,
    filter: PeekFilter,
    /// The number of messages that would fill the page.
    missing: usize,
    /// The payload bytes of the messages that were found.
    bytes: usize,
    scanned: usize,
    steps: usize,
    /// Whether the page has ended.
    pub(crate) is_complete: bool,
    /// The position of the last message that was found.
    pub(crate) last_found: Option<u64>,
    /// The number of messages that a stream deleted ahead of the scan, after its first step.
    pub(crate) skipped: u64,
    /// The position at which to continue, or `None` at the end of the queue.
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

impl Scan {
    /// Begins a page at the position of `request`.
    pub(crate) fn new(
        request: wire::Peek,
        limit: Option<usize>,
        filter: PeekFilter,
    ) -> Result<Scan, Problem> {
        Ok(Scan {
            request,
            filter,
            missing: extract::limit(limit, PAGE, PAGE_MAX)?,
            bytes: 0,
            scanned: 0,
            steps: 0,
            is_complete: false,
            last_found: None,
            skipped: 0,
            next: None,
            searched: None,
        })
    }

    /// Returns the rest of the page, or as much of it as the memory limit allows at a time.
    pub(crate) async fn next_part(
        &mut self,
        session: &LocalSession,
    ) -> Result<Vec<wire::Delivered>, wire::Error> {
        // A reply that the limit has shortened is a little below `page_bytes`, and ends the part.
        let enough_bytes = self.bytes + session.broker().budget().page_bytes() / 2;
        let mut found = Vec::new();
        while !self.is_complete && self.bytes < enough_bytes {
            let missing = u32::try_from(self.missing).expect("1,000 at most");
            self.request.max = if self.filter.is_empty() { missing } else { SEARCH_PAGE };
            let reply = session.ask(op::Peek, &self.request).await?;
            self.advance(reply, &mut found);
        }
        Ok(found)
    }

    /// Adds the matching messages of a reply to `found`, and moves past them.
    fn advance(&mut self, reply: wire::Fetched, found: &mut Vec<wire::Delivered>) {
        // A page without a filter continues after its last message, so the next page reports a gap
        // that follows it.
        let is_passed = reply.searched.is_some() || self.last_found.is_none();
        let last_gap = if is_passed { reply.skipped } else { 0 };

        self.next = if reply.searched.is_some() {
            reply.next_seq
        } else {
            reply.messages.last().map(|last| last.seq + 1)
        };
        self.steps += usize::from(reply.searched.is_some());
        Searched::add(&mut self.searched, reply.searched);

        for message in reply.messages {
            self.scanned += 1;
            self.skipped += message.skipped;
            let seq = message.seq;
            if self.filter.matches(&message) {
                self.missing -= 1;
                self.bytes += message.payload.len();
                self.last_found = Some(seq);
                found.push(if self.filter.is_empty() { message } else { detached(message) });
            }
            if self.missing == 0 || self.bytes >= PAGE_BYTES {
                self.next = Some(seq + 1);
                self.is_complete = true;
                return;
            }
        }

        self.skipped += last_gap;
        match self.next {
            Some(next) if self.scanned < SCANNED_MAX && self.steps < STEPS_MAX => {
                self.request.from_seq = next;
                // Retention can overtake a slow client, and the shard reports a gap only for an
                // offset in `start_at`.
                if let Some(start) = &mut self.request.start_at {
                    start.at = Some(At::Offset(next));
                }
            }
            _ => self.is_complete = true,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_scan_continues_by_offset_and_counts_later_gaps() {
        let at = |offset| Some(wire::StartAt { at: Some(At::Offset(offset)) });
        let request = wire::Peek { start_at: at(0), ..wire::Peek::default() };
        let Ok(mut scan) = Scan::new(request, None, PeekFilter::default()) else {
            panic!("the default limit is valid");
        };

        for (seq, skipped) in [(3, 3), (10, 6)] {
            let messages = vec![wire::Delivered { seq, skipped, ..wire::Delivered::default() }];
            scan.advance(wire::Fetched { messages, ..wire::Fetched::default() }, &mut Vec::new());
            assert_eq!(scan.request.start_at, at(seq + 1));
        }
        assert_eq!(scan.skipped, 9);
    }
}
