//! RECORD_LIST: reads the records of finished messages. The client keeps the cursor between pages.

use bytes::Bytes;
use prost::Message as _;
use qwerq_core::record::{Outcome, Record};
use qwerq_core::{Queue, Seq};
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::{Reader, View};
use crate::limits::LISTED_MAX;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::shard::screen::Screen;

/// The default number of records in a page.
const LISTED_DEFAULT: usize = 100;

/// The total size of records at which a page ends.
const PAGE_BYTES: u64 = 2 << 20;

fn word(ended: Outcome) -> &'static str {
    match ended {
        Outcome::Acked => outcome::ACKNOWLEDGED,
        Outcome::DeadLettered => outcome::DEAD_LETTERED,
        Outcome::Dropped => outcome::DROPPED,
        Outcome::Expired => outcome::EXPIRED,
    }
}

/// Decodes the record with this number. Returns `None` if the bytes are not a record.
pub(in crate::shard) fn tracked(number: Seq, stored: &[u8]) -> Option<wire::Tracked> {
    let record = Record::decode(stored).ok()?;
    let message = wire::Delivered::decode(stored).ok()?;
    let failures = record.failures.iter().map(|failure| wire::FailedAttempt {
        attempt: failure.attempt,
        at_ms: failure.at,
        consumer: failure.consumer.to_owned(),
        how: failure.how.to_owned(),
        error: failure.error.to_owned(),
    });
    Some(wire::Tracked {
        group: record.group.to_owned(),
        state: state::FINISHED.to_owned(),
        outcome: word(record.outcome).to_owned(),
        attempt: record.attempts,
        consumer: record.consumer.to_owned(),
        delivered_at_ms: (record.delivered_at != 0).then_some(record.delivered_at),
        ended_at_ms: Some(record.ended_at),
        failures: failures.collect(),
        reason: record.reason.to_owned(),
        error: record.error.to_owned(),
        result: record.result.map(|(result, _)| Bytes::copy_from_slice(result)),
        result_version: record.result.map_or(0, |(_, version)| version),
        record: Some(number),
        payload_bytes: record.left_out_bytes.unwrap_or(message.payload.len() as u64),
        payload_left_out: record.left_out_bytes.is_some(),
        message: Some(wire::Delivered { seq: record.seq, ..message }),
        ..wire::Tracked::default()
    })
}

fn check_outcome(given: &str) -> Result<(), wire::Error> {
    if given.is_empty() || outcome::ALL.contains(&given) {
        return Ok(());
    }
    let text = format!(
        "`{}` is not a valid outcome; use one of {}",
        excerpt(given),
        outcome::ALL.join(", ")
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("field", "outcome"))
}

impl View<'_> {
    /// Returns the number of a queue's records and how far back they reach, or `None` if it keeps
    /// none.
    pub(in crate::shard) fn records_info(&self, queue: &Queue) -> Option<wire::RecordsInfo> {
        let stream = self.state.records(queue)?;
        Some(wire::RecordsInfo {
            count: stream.messages().count(),
            bytes: stream.messages().bytes(),
            oldest_ms: stream
                .messages()
                .get(stream.first_seq())
                .map(|oldest| self.clock.wall_at(oldest.at)),
            missed: self.activities.get(queue.id).records_missed,
            next_record: stream.next_seq(),
        })
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn record_list(
        &mut self,
        screen: &Screen,
        list: &wire::RecordList,
    ) -> Handled<wire::Records> {
        let queue = queue_of(self.view.state, &list.queue)?;
        check_outcome(&list.outcome)?;
        let mut search = (!list.filter.is_empty())
            .then(|| self.begin_search(screen, &queue.name, &list.filter))
            .transpose()?;
        let mut page =
            wire::Records { info: self.view.records_info(queue), ..wire::Records::default() };
        let Some(stream) = self.view.state.records(queue) else { return Ok(page) };
        let since = |wall| {
            stream.messages().first_since(self.view.clock.since(wall)).unwrap_or(stream.next_seq())
        };
        let first = list.since_ms.map_or(stream.first_seq(), since);
        let mut end =
            list.until_ms.map_or(stream.next_seq(), since).min(list.before.unwrap_or(Seq::MAX));
        let max = if list.max == 0 { LISTED_DEFAULT } else { (list.max as usize).min(LISTED_MAX) };
        let mut meter = self.budget.meter();
        let bytes_max = self.view.deps.metrics.headroom.for_payloads().min(PAGE_BYTES);
        let mut bytes = 0;
        while end > first {
            end -= 1;
            let read = |stored: &[u8]| {
                let record = Record::decode(stored).ok()?;
                let is_wanted = (list.group.is_empty() || list.group == record.group)
                    && (list.outcome.is_empty() || list.outcome == word(record.outcome));
                let is_taken = match &mut search {
                    Some(search) => search.takes_record(&record, stored, is_wanted),
                    None => is_wanted,
                };
                is_taken.then(|| tracked(end, stored)).flatten()
            };
            let size = stream.messages().get(end).map(|facts| facts.size as usize);
            if let Some(size) = size
                && let Some(mut record) = self.payloads.with(stream.id, end, read)?.flatten()
            {
                screen.record(&mut record);
                page.records.push(record);
                bytes += size as u64;
            }

            meter.count(size.unwrap_or(0));
            if page.records.len() == max || bytes >= bytes_max || meter.is_spent() {
                break;
            }
        }

        self.budget.charge(&meter);
        page.next = (end > first).then_some(end);
        page.searched = search.map(|search| self.end_search(search, end.saturating_sub(first)));
        Ok(page)
    }
}
