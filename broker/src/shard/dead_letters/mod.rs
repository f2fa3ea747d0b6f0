//! Dead letters. One entry moves a failed message to its queue's dead letter queue, with headers
//! that describe the failure.

pub(super) mod damage;
mod named;
pub(super) mod postponed;
mod reports;

use std::collections::BTreeMap;

use qwerq_core::dispatch::{DeadLetter, Reason};
use qwerq_core::entry::{Endings, ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::record::Outcome;
use qwerq_core::{DelayedMessage, GroupId, Millis, Properties, Queue, QueueId, Set};

use super::records::PendingEnding;
use super::{Fault, Shard};
use crate::dead_letter::Cause;
use crate::limits::MOVED_BYTES;
use crate::replay::MovedMessage;

pub(super) use named::{arriving_in, is_kept, version_in_source};

impl Shard {
    /// Writes the dead letters that dispatch has proposed into the batch. Nothing was committed
    /// since, so their messages still exist. If an earlier entry of the same batch removes one, the
    /// state skips its dead letter.
    pub(super) fn write_dead_letters(&mut self) -> Result<(), Fault> {
        let mut by_group: BTreeMap<(QueueId, Option<GroupId>, bool), Vec<DeadLetter>> =
            BTreeMap::new();
        self.leader.postponed.admitted_bytes = 0;
        for dead_letter in self.log.take_dead_letters() {
            // A message that no filter matches has no outcome in any group.
            let needs_outcome = dead_letter.reason != Reason::Unmatched
                && self.state.needs_outcome(dead_letter.queue, dead_letter.seq);
            by_group
                .entry((dead_letter.queue, dead_letter.settling_group(), needs_outcome))
                .or_default()
                .push(dead_letter);
        }

        for ((queue, group, needs_outcome), dead_letters) in by_group {
            let mut dead_letters = dead_letters.into_iter().peekable();
            while dead_letters.peek().is_some() {
                self.write_some_dead_letters(queue, group, needs_outcome, &mut dead_letters)?;
            }
        }
        Ok(())
    }

    /// Writes one entry with as many of `dead_letters` as fit.
    fn write_some_dead_letters(
        &mut self,
        queue: QueueId,
        group: Option<GroupId>,
        needs_outcome: bool,
        dead_letters: &mut impl Iterator<Item = DeadLetter>,
    ) -> Result<(), Fault> {
        let now = self.clock.now();
        let mut seqs = Vec::new();
        let mut messages = Vec::new();
        let mut bytes = 0;
        let mut records = self.begin_drafts(queue);
        while seqs.len() < MESSAGES_PER_ENTRY_MAX && bytes + records.bytes() < MOVED_BYTES {
            let Some(dead_letter) = dead_letters.next() else { break };
            let Some(message) = self.make_dead_letter(&dead_letter, now)? else { continue };
            bytes += message.stored.len();
            seqs.push(dead_letter.seq);
            messages.push(message);
            if needs_outcome {
                self.draft_record(now, &PendingEnding::of_dead_letter(&dead_letter), &mut records);
            }
        }

        if seqs.is_empty() {
            return Ok(());
        }
        self.make_room(bytes + records.bytes())?;
        if needs_outcome {
            self.log.push_finished(
                now,
                Endings { queue, group, outcome: Outcome::DeadLettered, seqs },
                messages,
                &records,
            );
        } else {
            self.log.push_moved(now, Origin::Failed { queue, group, seqs }, messages);
        }
        Ok(())
    }

    /// Returns the message with its failure headers, or `None` if it is gone or damaged.
    fn make_dead_letter(
        &mut self,
        dead_letter: &DeadLetter,
        now: Millis,
    ) -> Result<Option<MovedMessage>, Fault> {
        let Some(queue) = self.state.queue(dead_letter.queue) else { return Ok(None) };
        let Some(facts) = queue.messages().get(dead_letter.seq) else { return Ok(None) };
        let Some(stored) =
            self.payloads.with(dead_letter.queue, dead_letter.seq, <[u8]>::to_vec)?
        else {
            return Ok(None);
        };

        let cause = Cause {
            reason: dead_letter.reason.word(),
            error: &dead_letter.error,
            stack: &dead_letter.stack,
            queue: &queue.name,
            seq: Some(dead_letter.seq),
            group: dead_letter
                .group
                .and_then(|group| queue.groups().get(&group))
                .map(|group| group.name.as_str()),
            attempts: dead_letter.attempts,
            first_at: self.clock.wall_at(dead_letter.first_at),
            now: self.clock.wall_at(now),
        };
        Ok(Some(self.with_failure_headers(queue, stored, facts.size, facts.properties, cause, now)))
    }

    /// Builds the dead letter of a message that required all parts of `set` to succeed.
    pub(super) fn dead_letter_of_set(
        &self,
        queue: &Queue,
        set: &Set,
        message: DelayedMessage,
        stored: Vec<u8>,
        now: Millis,
    ) -> MovedMessage {
        let tally = set.tally();
        let error = format!(
            "only {} of {} parts succeeded: {} failed, {} missing",
            tally.acknowledged,
            tally.count,
            tally.failed,
            tally.missing()
        );
        let wall = self.clock.wall_at(now);
        let reason = Reason::PartsFailed.word();
        let cause = Cause {
            reason,
            error: &error,
            stack: "",
            queue: &queue.name,
            seq: None,
            group: None,
            attempts: 0,
            first_at: wall,
            now: wall,
        };
        self.with_failure_headers(queue, stored, message.size, message.properties, cause, now)
    }

    /// Converts a message of `queue` to the form in which the dead letter queue stores it.
    fn with_failure_headers(
        &self,
        queue: &Queue,
        mut stored: Vec<u8>,
        size: u32,
        properties: Properties,
        mut cause: Cause<'_>,
        now: Millis,
    ) -> MovedMessage {
        let target = self.state.named_dead_letter_queue(queue);
        let earlier = named::prepare(self.view(), &mut stored, queue, target);
        cause.attempts = cause.attempts.saturating_add(earlier.attempts);
        let added = cause.append(&mut stored);
        let size = u32::try_from(
            (size as usize + added + earlier.added_bytes).saturating_sub(earlier.lost_bytes),
        )
        .unwrap_or(u32::MAX);
        let properties = target
            .map_or(properties.of_dead_letter(), |target| arriving_in(target, properties, now));
        MovedMessage {
            head: ItemHead { size, properties, due: 0, dedup: None },
            stored,
            uniqueness: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use qwerq_core::MessageId;
    use qwerq_core::stored::Content;
    use qwerq_proto::name::NAME_BYTES_MAX;
    use qwerq_proto::wire;

    use super::*;
    use crate::limits::DEAD_LETTER_TEXT_BYTES_MAX;
    use crate::limits::{DEAD_LETTER_HEADERS, DEAD_LETTER_OVERHEAD_BYTES};

    #[test]
    fn appended_failure_headers_decode_as_message_headers() {
        let mut stored = Vec::new();
        let headers = [("a", "1")].into_iter();
        Content {
            id: MessageId([7; 16]),
            published_at: 5,
            schema_version: 2,
            headers,
            ordering_key: "k",
            lane: "",
            priority: qwerq_core::Priority::DEFAULT,
            delay_key: "",
            payload: b"p",
        }
        .encode(&mut stored);
        let cause = Cause {
            reason: "rejected",
            error: "no such customer",
            stack: "bill.py:7",
            queue: "orders",
            seq: Some(3),
            group: Some("billing"),
            attempts: 2,
            first_at: 1_700_000_000_000,
            now: 1_700_000_001_500,
        };
        let added = cause.append(&mut stored);
        let dead_letter = wire::Delivered::decode(stored.as_slice()).unwrap();
        let headers: Vec<_> = dead_letter
            .headers
            .iter()
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .collect();
        assert_eq!(
            headers,
            [
                ("a", "1"),
                ("qwerq-reason", "rejected"),
                ("qwerq-error", "no such customer"),
                ("qwerq-source-queue", "orders"),
                ("qwerq-source-seq", "3"),
                ("qwerq-group", "billing"),
                ("qwerq-attempts", "2"),
                ("qwerq-first-failed-at", "2023-11-14T22:13:20.000Z"),
                ("qwerq-failed-at", "2023-11-14T22:13:21.500Z"),
                ("qwerq-stack", "bill.py:7"),
            ]
        );
        assert_eq!(
            added,
            headers[1..].iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
        );
        assert_eq!(headers.len() - 1, DEAD_LETTER_HEADERS);
        assert_eq!(
            (
                dead_letter.payload.as_ref(),
                dead_letter.ordering_key.as_str(),
                dead_letter.published_at_ms
            ),
            (b"p".as_slice(), "k", 5)
        );
    }

    #[test]
    fn largest_failure_headers_fit_the_dead_letter_overhead() {
        let name = "n".repeat(NAME_BYTES_MAX);
        let cause = Cause {
            reason: "max-deliveries",
            error: &"e".repeat(1 << 20),
            stack: &"s".repeat(1 << 20),
            queue: &name,
            seq: Some(u64::MAX),
            group: Some(&name),
            attempts: u32::MAX,
            first_at: u64::MAX,
            now: u64::MAX,
        };
        let added = cause.append(&mut Vec::new());
        assert!(
            added > DEAD_LETTER_TEXT_BYTES_MAX && added <= DEAD_LETTER_OVERHEAD_BYTES,
            "{added}"
        );
    }
}
