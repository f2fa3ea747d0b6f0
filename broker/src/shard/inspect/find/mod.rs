//! FIND and MESSAGE_STATUS: look up a message in any state.
//!
//! Both use the job in `scan.rs` to locate matches, and `entries.rs` to describe them. This file
//! answers FIND, and `status.rs` answers MESSAGE_STATUS.

mod entries;
pub(in crate::shard) mod scan;
mod status;

use prost::Message;
use qwerq_core::dispatch::KeyHolder;
use qwerq_core::options::Mode;
use qwerq_core::{MessageId, Queue};
use qwerq_proto::{ErrorCode, FIND_VALUE_BYTES_MAX, Opcode, wire};

use super::{Reader, View};
use crate::limits::LISTED_MAX;
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::connections::reply::{self, Handled};
use crate::shard::find_field::FindField;
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::queue_of;
use crate::shard::screen::Screen;
use crate::timestamp;
use entries::{Groups, merged, place_in_time};
use scan::{FindJob, Hit, Place, Source};

/// The default number of entries in a reply.
const FOUND_DEFAULT: usize = 100;

/// The maximum total size of the entries in a reply.
const FOUND_BYTES_MAX: usize = 2 << 20;

/// The maximum bytes of stored messages to read for a reply, including their whole payloads.
const READ_BYTES_MAX: usize = 32 << 20;

/// Parses a message id: a ULID, or a UUID with or without dashes.
fn id_in(text: &str) -> Option<MessageId> {
    let has_dashes =
        text.len() == 36 && [8, 13, 18, 23].iter().all(|at| text.as_bytes()[*at] == b'-');
    let digits = if has_dashes { text.replace('-', "") } else { text.to_owned() };
    if digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return u128::from_str_radix(&digits, 16)
            .ok()
            .map(|number| MessageId(number.to_be_bytes()));
    }
    text.parse().ok()
}

/// Returns the hint with the command that enables records.
fn enable_records_hint(queue: &Queue) -> String {
    format!("switch them on with `qwer-q queue update {} --keep-finished 7d`", queue.name)
}

impl View<'_> {
    pub(in crate::shard) fn find(
        &self,
        requester: Requester,
        find: &wire::Find,
    ) -> Handled<FindJob> {
        let queue = queue_of(self.state, &find.queue)?;
        if !(1..=FIND_VALUE_BYTES_MAX).contains(&find.value.len()) {
            let text = format!(
                "the value to find has {} bytes; give an id or a value of 1 to \
                 {FIND_VALUE_BYTES_MAX}",
                find.value.len()
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("field", "value").into());
        }

        let max = if find.max == 0 { FOUND_DEFAULT } else { (find.max as usize).min(LISTED_MAX) };
        let screen = self.screen(requester, &queue.name)?;
        if screen.is_secret_field(&queue.options.find_by) && !screen.is_masking() {
            screen.permit_search_by(&queue.options.find_by)?;
        }
        let job = FindJob::for_value(
            requester,
            screen,
            queue,
            FindField::of(self.deps, queue),
            id_in(&find.value),
            &find.value,
            max,
        );
        Ok(job)
    }

    fn why_not_found(&self, queue: &Queue, screen: &Screen) -> Vec<String> {
        let could_have_field =
            queue.options.find_by.is_empty() && queue.schemas().active().is_some();
        let field = could_have_field.then(|| {
            format!(
                "queue `{0}` finds by id and ordering key; name a field with `qwer-q queue \
                update {0} --find-by FIELD`",
                queue.name
            )
        });
        let masks = screen.is_masking().then(|| {
            format!(
                "queue `{}` has masked fields; finding a message by one of them, or by a key that \
                 comes from one, needs --reveal",
                queue.name
            )
        });
        masks.into_iter().chain(self.record_retention_note(queue)).chain(field).collect()
    }

    /// Returns a note on how far back a queue's records reach, or how to enable them. Returns
    /// `None` if the queue cannot have records.
    pub(in crate::shard) fn record_retention_note(&self, queue: &Queue) -> Option<String> {
        let name = &queue.name;
        let Some(info) = self.records_info(queue) else {
            let could_keep = queue.options.mode == Mode::Queue && !queue.is_dlq();
            return could_keep.then(|| {
                format!(
                    "queue `{name}` keeps no records of finished messages; {}",
                    enable_records_hint(queue)
                )
            });
        };

        let reach = match info.oldest_ms {
            Some(oldest) => {
                format!("the records of `{name}` reach back to {}", timestamp::format_ms(oldest))
            }
            None => format!("queue `{name}` keeps records of finished messages, and has none now"),
        };
        Some(match info.missed {
            0 => reach,
            missed => format!(
                "{reach}; {missed} are missing, because the disk was full or their messages were \
                 damaged"
            ),
        })
    }

    /// Encodes a job's reply. A job cannot wait for its client to read, so a reply that does not
    /// fit the outbox becomes an error.
    pub(in crate::shard) fn reply_if_fits(
        &self,
        requester: Requester,
        opcode: Opcode,
        reply: &impl Message,
    ) -> reply::Reply {
        let bytes = reply.encoded_len() as u64;
        if self
            .sessions
            .get(requester.session)
            .is_none_or(|session| session.outbox.can_build_reply(bytes))
        {
            return reply::frame(requester, opcode, reply);
        }
        let error = ErrorCode::Overloaded
            .with("too many unread replies on this connection; read them, then retry")
            .retry_after_ms(10);
        reply::error(requester, &error)
    }
}

impl Reader<'_> {
    /// Builds the reply to FIND from the newest `max` entries that the job found.
    pub(in crate::shard) fn reply_to_find(
        &mut self,
        job: &FindJob,
        value: &str,
        max: usize,
        meter: &mut Meter,
    ) -> Handled<wire::Found> {
        let mut hits = job.hits.clone();
        hits.extend(self.hit_by_unique_key(job, value)?);
        hits.sort_by_key(|hit| std::cmp::Reverse(hit.published_at));
        let mut entries = Vec::new();
        let mut more = job.has_more;
        let mut bytes = 0;
        let mut read = 0;
        for (at, hit) in hits.iter().enumerate() {
            // A dead letter and its record have the same time, and belong together.
            let is_older = at > 0 && hits[at - 1].published_at != hit.published_at;
            if (is_older && entries.len() > 2 * max)
                || bytes > 2 * FOUND_BYTES_MAX
                || read > READ_BYTES_MAX
            {
                more = true;
                break;
            }
            let new = self.entries(job.queue, &job.screen, hit, Groups::All { max: max + 1 })?;
            bytes += new.iter().map(Message::encoded_len).sum::<usize>();
            read += hit.bytes;
            meter.count(hit.bytes);
            entries.extend(new);
        }

        let mut messages = merged(entries);
        messages.sort_by(|one, other| {
            place_in_time(one).cmp(&place_in_time(other)).then_with(|| one.group.cmp(&other.group))
        });
        let mut sum = 0;
        let fitting = messages.iter().rev().take(max).take_while(|entry| {
            sum += entry.encoded_len();
            sum <= FOUND_BYTES_MAX
        });
        let surplus = messages.len() - fitting.count();
        messages.drain(..surplus);
        let queue = queue_of(self.view.state, &job.name)?;
        let notes = if messages.is_empty() {
            self.view.why_not_found(queue, &job.screen)
        } else {
            Vec::new()
        };
        let records = self.view.records_info(queue);
        let find_by = queue.options.find_by.clone();
        Ok(wire::Found { messages, more: more || surplus > 0, records, find_by, notes })
    }

    /// Returns the message that holds `value` as its unique key, unless the scan has found it.
    fn hit_by_unique_key(&mut self, job: &FindJob, value: &str) -> Result<Option<Hit>, Fault> {
        let Some(found) = self.key_holder(job.queue, &job.screen, value)? else { return Ok(None) };
        let place = match found.holder {
            KeyHolder::Queued(_, seq) => Place::Stored(Source::Queue, job.queue, seq),
            KeyHolder::Delayed(_, key) => Place::Delayed(key),
        };
        let published_at = found.published_at;
        let hit = Hit { place, published_at, matched: "unique-key", bytes: found.bytes };
        Ok(job.hits.iter().all(|other| other.place != place).then_some(hit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_ulid_or_a_uuid() {
        let id = MessageId([0xab; 16]);
        for text in [
            id.to_string().as_str(),
            "abababab-abab-abab-abab-abababababab",
            "ABABABABABABABABABABABABABABABAB",
        ] {
            assert_eq!(id_in(text), Some(id), "{text}");
        }
        for text in [
            "4711",
            "+bababababababababababababababab",
            "abababab-abab-abab-abab-ababababab-b",
            "ééééééééééééééééää",
        ] {
            assert_eq!(id_in(text), None, "{text}");
        }
    }
}
