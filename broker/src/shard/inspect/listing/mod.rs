//! PEEK_DELAYED and DUMP: stored messages with their times, page by page. Reading takes no leases.
//!
//! This file builds pages, and lists delayed messages. `dump.rs` selects the messages of a dump.

pub(in crate::shard) mod dump;

use std::fmt;

use bytes::Bytes;
use prost::Message;
use qwerq_core::stored::split_attachment;
use qwerq_core::{DelayedKey, DelayedMessage, Millis, QueueId, Relation, Seq, Space};
use qwerq_proto::mask::MASK;
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::{Reader, View};
use crate::limits::LISTED_MAX;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::shard::publish::relations::wire_parts;
use crate::shard::screen::Screen;

/// The maximum payload and header bytes of a page with more than one message.
const PAGE_BYTES: u64 = 2 << 20;

/// A message's position in a listing. Clients receive it as text, and send it back for the next
/// page.
#[derive(Debug, Clone, Copy)]
enum Cursor {
    Live(Seq),
    Delayed(DelayedKey),
}

impl Cursor {
    /// Parses a cursor. Returns `None` for an empty text.
    fn parse(text: &str) -> Result<Option<Cursor>, wire::Error> {
        let cursor = match text.split_once('-') {
            None if text.is_empty() => return Ok(None),
            None => text.parse().ok().map(Cursor::Live),
            Some((due, number)) => due
                .parse()
                .ok()
                .zip(number.parse().ok())
                .map(|(due, number)| Cursor::Delayed(DelayedKey { due, number })),
        };
        cursor.map(Some).ok_or_else(|| no_cursor(text))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cursor::Live(seq) => write!(f, "{seq}"),
            Cursor::Delayed(DelayedKey { due, number }) => write!(f, "{due}-{number}"),
        }
    }
}

fn no_cursor(text: &str) -> wire::Error {
    ErrorCode::InvalidArgument.with(format!(
        "`after` is {:?}; use the `next` cursor of the previous page, or omit it for the first \
         page",
        &*excerpt(text)
    ))
}

/// A message that a page shows.
struct Listed {
    /// Where its payload is.
    stored: (Space, u64),
    size: u32,
    expires_at: Millis,
    omits_unique_key: bool,
}

impl Listed {
    fn delayed(key: DelayedKey, message: DelayedMessage) -> Listed {
        Listed {
            stored: (Space::Delayed, key.number),
            size: message.size,
            expires_at: message.properties.expires_at,
            omits_unique_key: false,
        }
    }
}

/// The messages of a page, before they are read.
struct Page {
    queue: QueueId,
    messages: Vec<(Cursor, Listed)>,
    next: Option<Cursor>,
    /// See [`wire::StoredPage::later`].
    later: u64,
}

impl Page {
    /// Takes the first `max` positions of a list, as far as their messages fit. A position without
    /// a message counts too, so the work is bounded.
    fn of(
        queue: QueueId,
        places: impl Iterator<Item = (Cursor, Option<Listed>)>,
        max: usize,
        bytes_max: u64,
    ) -> Page {
        let mut messages = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        for (count, (cursor, listed)) in places.enumerate() {
            bytes += listed.as_ref().map_or(0, |listed| u64::from(listed.size));
            if count == max || (bytes > bytes_max && !messages.is_empty()) {
                return Page { queue, messages, next: last, later: 0 };
            }
            messages.extend(listed.map(|listed| (cursor, listed)));
            last = Some(cursor);
        }
        Page { queue, messages, next: None, later: 0 }
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn peek_delayed(
        &mut self,
        screen: &Screen,
        peek: &wire::PeekDelayed,
    ) -> Handled<wire::StoredPage> {
        let page = self.view.delayed_page(peek)?;
        let mut page = self.read_page(page)?;
        for stored in &mut page.messages {
            mask(screen, &peek.queue, stored);
        }

        // Finding a message by a masked key would confirm a guess.
        if !peek.delay_key.is_empty() {
            let has_key = |message: &wire::Delivered| message.delay_key == peek.delay_key;
            page.messages.retain(|stored| stored.message.as_ref().is_some_and(has_key));
        }
        Ok(page)
    }

    /// Reads the messages of a page. A damaged message is left out; it becomes a dead letter.
    fn read_page(&mut self, page: Page) -> Handled<wire::StoredPage> {
        let mut messages = Vec::with_capacity(page.messages.len());
        for (cursor, listed) in page.messages {
            let Listed { stored: (space, number), expires_at, omits_unique_key, .. } = listed;
            let decode = |stored: &[u8]| {
                let (attachment, rest) = split_attachment(stored);
                (
                    wire::Delivered::decode(rest).expect("what is stored was encoded by us"),
                    Bytes::copy_from_slice(attachment),
                )
            };
            let Some((mut message, attachment)) =
                self.payloads.with_in((page.queue, space), number, decode)?
            else {
                continue;
            };

            if omits_unique_key {
                message.unique_key.clear();
            }

            let (seq, due_at_ms) = match cursor {
                Cursor::Live(seq) => (seq, None),
                Cursor::Delayed(key) => (0, Some(self.view.clock.wall_deadline(key.due))),
            };
            let expires_at_ms =
                (expires_at != 0).then(|| self.view.clock.wall_deadline(expires_at));
            let place = match (space, cursor) {
                (Space::Delayed, Cursor::Delayed(key)) => key,
                _ => DelayedKey::of_position(number),
            };
            let message = Some(wire::Delivered { seq, ..message });
            let relation = self.view.listed_relation(page.queue, place).unwrap_or_default();
            messages.push(wire::StoredMessage {
                message,
                due_at_ms,
                expires_at_ms,
                attachment,
                ..relation
            });
        }
        let next = page.next.map(|cursor| cursor.to_string()).unwrap_or_default();
        Ok(wire::StoredPage { messages, next, later: page.later })
    }
}

/// Masks a listed message of `holder`. Returns whether it has secrets that the request may not see.
fn mask(screen: &Screen, holder: &str, stored: &mut wire::StoredMessage) -> bool {
    let masked = stored.message.as_mut().and_then(|message| screen.message(holder, message));
    let Some(masked) = masked.filter(|masked| masked.payload.is_some()) else { return false };

    // The attachment of SQS has the body as it was sent.
    stored.attachment = Bytes::new();
    if let Some(part) = stored.part.as_mut().filter(|part| masked.covers(&part.delay_key)) {
        MASK.clone_into(&mut part.delay_key);
    }
    true
}

impl View<'_> {
    fn delayed_page(&self, peek: &wire::PeekDelayed) -> Result<Page, wire::Error> {
        let queue = queue_of(self.state, &peek.queue)?;
        let after = match Cursor::parse(&peek.after)? {
            None => None,
            Some(Cursor::Delayed(key)) => Some(key),
            Some(Cursor::Live(_)) => return Err(no_cursor(&peek.after)),
        };
        let delayed = queue.delayed();
        let max = (peek.max as usize).clamp(1, LISTED_MAX);
        let bytes_max = self.deps.metrics.headroom.for_payloads().min(PAGE_BYTES);
        let place = |(key, message)| (Cursor::Delayed(key), Some(Listed::delayed(key, message)));
        if peek.delay_key.is_empty() {
            return Ok(Page::of(queue.id, delayed.behind(after).map(place), max, bytes_max));
        }

        let holder = delayed
            .holder(&peek.delay_key, self.clock.now())
            .and_then(|key| Some((key, delayed.get(key)?)));
        Ok(Page::of(queue.id, holder.into_iter().map(place), max, bytes_max))
    }

    /// The fields of a listed message that say what it is related to.
    fn listed_relation(&self, queue: QueueId, place: DelayedKey) -> Option<wire::StoredMessage> {
        let holder = self.state.queue(queue)?;
        let Relation { latest, set, part } = holder.relations().get(place)?;
        // Loading the dump of a `.dlq` is a redrive, so its parts stay parts. The consumers of a
        // named dead letter queue do not do a part's work.
        let part = part.filter(|part| !part.is_dead_letter || holder.is_dlq());
        let parts = set.as_ref().map(wire_parts);
        let part = part.and_then(|part| {
            let set = self.state.set_of(&part)?;
            let waits_in = self.state.queue(part.queue)?;
            Some(wire::Part {
                queue: if waits_in.id == queue { String::new() } else { waits_in.name.to_string() },
                delay_key: waits_in.delayed().delay_key(part.waiting).to_owned(),
                index: part.index,
                id: Bytes::copy_from_slice(&set.id.0),
            })
        });
        let latest_due_at_ms = (latest != 0).then(|| self.clock.wall_deadline(latest));
        Some(wire::StoredMessage {
            latest_due_at_ms,
            parts,
            part,
            ..wire::StoredMessage::default()
        })
    }
}
