//! Writes the outcomes of finished messages, and their records, into the batch.
//!
//! A record never blocks a settlement: if the disk is full or the message is unreadable, the record
//! is skipped and counted as missed. `inspect/records.rs` reads records, and `eviction.rs` frees
//! disk space.

pub(super) mod eviction;

use std::ops::Range;

use bytes::Bytes;
use qwerq_core::dispatch::{DeadLetter, Ending, GroupKey};
use qwerq_core::entry::{Endings, ItemHead, MESSAGES_PER_ENTRY_MAX};
use qwerq_core::record::{Failure, Outcome, Record};
use qwerq_core::{GroupId, Millis, Properties, Proposal, Queue, QueueId, Seq};
use qwerq_storage::store::Write;

use super::find_field::complete_record;
use super::{Fault, Shard};
use crate::dead_letter::truncated;
use crate::limits::{BATCH_ITEM_BYTES, MOVED_BYTES};

/// The error text in the record of an expired message.
const EXPIRED: &str = "its time to live has passed";

/// The error or result that accompanies a settlement.
#[derive(Debug, Default)]
pub(super) struct SettleDetails<'a> {
    /// The reason for the failure. The record of a dropped message keeps it, while a dead letter
    /// has its own.
    pub(super) error: &'a str,
    /// The result in the ack, and the contract version that accepted it, or 0 if none did.
    pub(super) result: Option<(Bytes, u32)>,
}

impl SettleDetails<'_> {
    pub(super) fn error(error: &str) -> SettleDetails<'_> {
        SettleDetails { error, result: None }
    }
}

/// A message whose outcome has yet to be written to the batch.
#[derive(Debug)]
pub(super) struct PendingEnding {
    queue: QueueId,
    group: Option<GroupId>,
    outcome: Outcome,
    seq: Seq,
    /// A lower bound for its deliveries. A dead letter that waited for disk space no longer has a
    /// lease with that number.
    attempts: u32,
    /// The reason of its dead letter.
    reason: &'static str,
    error: Box<str>,
    result: Option<(Bytes, u32)>,
}

impl PendingEnding {
    fn new(
        queue: QueueId,
        group: Option<GroupId>,
        seq: Seq,
        outcome: Outcome,
        error: &str,
    ) -> PendingEnding {
        PendingEnding {
            queue,
            group,
            outcome,
            seq,
            attempts: 0,
            reason: "",
            error: truncated(error).into(),
            result: None,
        }
    }

    pub(super) fn of_dead_letter(dead_letter: &DeadLetter) -> PendingEnding {
        let DeadLetter { queue, group, seq, reason, error, attempts, .. } = dead_letter;
        PendingEnding {
            attempts: *attempts,
            reason: reason.word(),
            ..PendingEnding::new(*queue, *group, *seq, Outcome::DeadLettered, error)
        }
    }

    /// Returns its approximate size in the batch, excluding its message.
    pub(super) fn bytes(&self) -> usize {
        BATCH_ITEM_BYTES
            + self.error.len()
            + self.result.as_ref().map_or(0, |(result, _)| result.len())
    }

    /// Endings with the same key share an entry.
    fn key(&self) -> (QueueId, Option<GroupId>, Outcome) {
        (self.queue, self.group, self.outcome)
    }
}

/// The records of one entry.
#[derive(Default)]
pub(super) struct RecordDrafts {
    /// Whether the queue keeps records and the disk has space for them.
    are_wanted: bool,
    stored: Vec<u8>,
    /// Each message's properties, and the range of its record in `stored`. The range is empty if it
    /// gets no record.
    records: Vec<(Properties, Range<usize>)>,
}

impl RecordDrafts {
    /// Returns their approximate size in the batch.
    pub(super) fn bytes(&self) -> usize {
        self.stored.len() + self.records.len() * BATCH_ITEM_BYTES
    }

    /// The items of the entry.
    pub(super) fn items(&self) -> impl Iterator<Item = (ItemHead, &[u8])> {
        self.records.iter().map(|(properties, range)| {
            let size = u32::try_from(range.len()).expect("a record is small");
            (
                ItemHead { size, properties: *properties, due: 0, dedup: None },
                &self.stored[range.clone()],
            )
        })
    }
}

impl Shard {
    /// Adds any proposal other than a dead letter to the batch. An ending whose outcome matters
    /// waits there for [`Shard::write_endings`].
    #[inline]
    pub(super) fn propose_to_log(
        &mut self,
        now: Millis,
        proposal: Proposal,
        details: SettleDetails<'_>,
    ) {
        match proposal {
            Proposal::Settle { group: GroupKey { queue, group }, seq, ending }
                if self.state.needs_outcome(queue, seq) =>
            {
                let (outcome, error) = match ending {
                    Ending::Acked => (Outcome::Acked, ""),
                    Ending::Expired => (Outcome::Expired, EXPIRED),
                    Ending::Dropped | Ending::MadeRoom => (Outcome::Dropped, details.error),
                };
                let result = details.result.filter(|_| outcome == Outcome::Acked);
                self.log.push_ending(PendingEnding {
                    result,
                    ..PendingEnding::new(queue, Some(group), seq, outcome, error)
                });
            }
            Proposal::Remove { queue, seqs, ending: Ending::Expired }
                if seqs.iter().any(|seq| self.state.needs_outcome(queue, *seq)) =>
            {
                for seq in seqs {
                    self.log.push_ending(PendingEnding::new(
                        queue,
                        None,
                        seq,
                        Outcome::Expired,
                        EXPIRED,
                    ));
                }
            }
            other => self.log.propose(now, other),
        }
    }

    /// Writes the proposed endings into the batch. Their leases last until it is applied, so they
    /// still identify their consumers.
    pub(super) fn write_endings(&mut self) -> Result<(), Fault> {
        let mut all = self.log.take_endings();
        all.sort_by_key(PendingEnding::key);
        for alike in all.chunk_by(|one, next| one.key() == next.key()) {
            let (queue, group, outcome) = alike[0].key();
            let mut rest = alike.iter().peekable();
            while rest.peek().is_some() {
                let now = self.clock.now();
                let mut drafts = self.begin_drafts(queue);
                let mut seqs = Vec::new();
                while seqs.len() < MESSAGES_PER_ENTRY_MAX
                    && drafts.bytes() < MOVED_BYTES
                    && let Some(finishing) = rest.next()
                {
                    self.draft_record(now, finishing, &mut drafts);
                    seqs.push(finishing.seq);
                }

                self.make_room(drafts.bytes())?;
                self.log.push_finished(
                    now,
                    Endings { queue, group, outcome, seqs },
                    Vec::new(),
                    &drafts,
                );
            }
        }
        Ok(())
    }

    /// Begins the records of an entry. Records are skipped whenever publishes are refused for disk
    /// space, so that acks can still free a full disk.
    pub(super) fn begin_drafts(&self, queue: QueueId) -> RecordDrafts {
        let are_wanted = self.state.queue(queue).is_some_and(Queue::keeps_records)
            && self.has_room_for(Write::Publish);
        RecordDrafts { are_wanted, ..RecordDrafts::default() }
    }

    /// Adds the record of a message, or counts that it gets none.
    pub(super) fn draft_record(
        &mut self,
        now: Millis,
        finishing: &PendingEnding,
        drafts: &mut RecordDrafts,
    ) {
        let start = drafts.stored.len();
        let properties = if drafts.are_wanted {
            self.encode_record(now, finishing, &mut drafts.stored)
        } else {
            None
        };
        if properties.is_none() {
            self.count_missed_record(finishing.queue, finishing.seq);
        }
        if drafts.are_wanted {
            drafts
                .records
                .push((properties.unwrap_or(Properties::PLAIN), start..drafts.stored.len()));
        }
    }

    /// Counts a message that ends without a record, if its queue keeps records and still has the
    /// message.
    pub(super) fn count_missed_record(&mut self, queue: QueueId, seq: Seq) {
        if self
            .state
            .queue(queue)
            .is_some_and(|queue| queue.keeps_records() && queue.messages().has(seq))
        {
            self.deps.metrics.records_missed.add(1);
            self.activities.of(queue).records_missed += 1;
        }
    }

    /// Appends a record, and returns its properties. Returns `None` if the message is gone or
    /// unreadable.
    fn encode_record(
        &mut self,
        now: Millis,
        finishing: &PendingEnding,
        out: &mut Vec<u8>,
    ) -> Option<Properties> {
        let PendingEnding {
            queue: id,
            group,
            outcome,
            seq,
            attempts,
            reason,
            ref error,
            ref result,
        } = *finishing;
        let queue = self.state.queue(id)?;
        let facts = queue.messages().get(seq)?;
        let group = group.and_then(|group| queue.groups().get(&group));
        let key = group.map(|group| GroupKey { queue: id, group: group.id });
        let holding = key.and_then(|key| self.leader.dispatch.holding(key, seq));
        let failed = key.map(|key| self.leader.failed_attempts.of(key, seq)).unwrap_or_default();
        let ended_before = || {
            group.and_then(|group| group.attempts().get(&seq)).map_or(0, |attempt| attempt.ended)
        };
        let record = Record {
            seq,
            group: group.map_or("", |group| group.name.as_str()),
            outcome,
            ended_at: self.clock.wall_at(now),
            delivered_at: holding.map_or(0, |holding| self.clock.wall_at(holding.since)),
            consumer: match &holding {
                Some(holding) => self.leader.holders.holder_name(&self.sessions, holding),
                None => failed.last().map_or("", |last| last.consumer.as_str()),
            },
            attempts: holding.map_or_else(ended_before, |holding| holding.attempt).max(attempts),
            reason,
            error,
            failures: failed
                .iter()
                .map(|it| Failure {
                    attempt: it.attempt,
                    at: it.at_ms,
                    consumer: &it.consumer,
                    how: &it.how,
                    error: &it.error,
                })
                .collect(),
            result: result.as_ref().map(|(bytes, version)| (&bytes[..], *version)),
            left_out_bytes: None,
        };
        let encode = |stored: &[u8]| {
            record.encode(stored, out);
            complete_record(&self.deps, queue, facts.properties.find, stored, out)
        };
        let find = self.payloads.if_intact(id, seq, encode)?;
        Some(Properties { find, ..facts.properties.of_record() })
    }
}
