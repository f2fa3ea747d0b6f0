//! Commits a batch: makes it durable, applies it, and sends the replies that waited for it.
//!
//! `log.rs` collects the batch, `pipeline/` overlaps slow commits, and `crate::replay` applies each
//! entry.

mod held_acks;
pub(super) mod log;
pub(super) mod pipeline;

use std::time::Instant;

use qwerq_core::dispatch::{Ending, Reason};
use qwerq_core::entry::{Origin, Publish};
use qwerq_core::stored::Fields;
use qwerq_core::{Applied, Body, MessageId, Millis, Proposal, Seq, Space};
use qwerq_storage::store::Location;

use super::context::RequestContext;
use super::records::SettleDetails;
use super::{Fault, Shard};
use crate::replay::apply::apply_entry;
use crate::runtime;
use log::Committed;

impl Shard {
    /// Adds a proposal from dispatch to the batch, and counts its outcome in the metrics.
    pub(super) fn propose(&mut self, now: Millis, proposal: Proposal) {
        self.propose_with(now, proposal, SettleDetails::default());
    }

    /// Like [`Shard::propose`], with the error or result to keep in the message's record.
    pub(super) fn propose_with(
        &mut self,
        now: Millis,
        proposal: Proposal,
        details: SettleDetails<'_>,
    ) {
        match &proposal {
            Proposal::Settle { group, ending: Ending::Acked, .. } => {
                self.activities.of(group.queue).acked += 1;
                self.leader.recent_outcomes.acked(&self.state, now, *group);
            }
            Proposal::Settle { group, ending: Ending::Dropped, .. } => {
                self.deps.metrics.dropped.add(1);
                self.activities.of(group.queue).failed += 1;
            }
            Proposal::AttemptEnded { group, .. } => self.activities.of(group.queue).failed += 1,
            Proposal::DeadLetter(dead_letter)
                if matches!(dead_letter.reason, Reason::MaxDeliveries | Reason::Rejected) =>
            {
                self.activities.of(dead_letter.queue).failed += 1;
            }
            Proposal::Settle { group, seq, ending: Ending::Expired } => {
                self.deps.metrics.expired.add(1);
                self.note_expiry(now, *group, *seq);
                self.activities.of(group.queue).add_expired(1, now);
            }
            Proposal::Remove { queue, seqs, ending: Ending::Expired } => {
                self.deps.metrics.expired.add(seqs.len() as u64);
                self.activities.of(*queue).add_expired(seqs.len() as u64, now);
            }
            Proposal::Floor { queue, to } => self.note_eviction(now, *queue, 0..*to),
            Proposal::Remove { queue, seqs, ending: Ending::MadeRoom } => {
                for &seq in seqs {
                    self.note_eviction(now, *queue, seq..seq + 1);
                }
            }
            Proposal::DeadLetter(dead_letter) if dead_letter.reason == Reason::Expired => {
                self.deps.metrics.expired.add(1);
                self.activities.of(dead_letter.queue).add_expired(1, now);
            }
            Proposal::DeadLetter(dead_letter) if dead_letter.reason == Reason::Unmatched => {
                self.activities.of(dead_letter.queue).unmatched_kept += 1;
            }
            Proposal::FilterOut { group, seqs, unmatched } => {
                self.deps.metrics.filtered.add(seqs.len() as u64);
                self.activities.of(group.queue).unmatched_dropped.add(*unmatched, now);
            }
            Proposal::Reroute(rerouted) => {
                self.deps.metrics.filtered.add(rerouted.from.seqs.len() as u64)
            }
            Proposal::DeleteGroup { group } => {
                return self.audit_log(RequestContext::BROKER).expire_group(*group);
            }
            _ => {}
        }
        match proposal {
            Proposal::DeadLetter(mut dead_letter) => {
                self.leader.failed_attempts.explain_expiry(&mut dead_letter);
                self.propose_dead_letter(now, *dead_letter);
            }
            other => self.propose_to_log(now, other, details),
        }
    }

    /// Makes the batch durable, applies it, and sends the replies that waited for it.
    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.write_endings()?;
        self.dead_letter_damaged()?;
        self.write_dead_letters()?;
        self.write()?;
        self.report_new_dead_letters()?;
        self.leader.pending.clear();
        self.send_replies()?;
        self.leader.first_seqs.clear();
        Ok(())
    }

    /// Ensures that another `bytes` fit into the batch. If the batch is too full, it is written and
    /// applied, and its replies wait for the next commit.
    pub(super) fn make_room(&mut self, bytes: usize) -> Result<(), Fault> {
        if self.log.has_room(bytes) { Ok(()) } else { self.apply_pending() }
    }

    /// Writes and applies everything admitted so far. The replies wait for the next commit.
    pub(super) fn apply_pending(&mut self) -> Result<(), Fault> {
        self.write()?;
        self.leader.pending.clear();
        Ok(())
    }

    /// Makes the batch durable and applies it, without sending replies. A batch that does not fit
    /// into a segment is split.
    pub(super) fn write(&mut self) -> Result<(), Fault> {
        loop {
            let overflow = self.log.take_overflow(self.clock.now());
            self.write_batch()?;
            if overflow.is_empty() {
                return Ok(());
            }
            for entry in overflow {
                self.log.push_overflow(entry);
            }
        }
    }

    /// Commits and applies one batch, after all batches in flight.
    fn write_batch(&mut self) -> Result<(), Fault> {
        if self.in_cluster.is_some() {
            return self.replicate();
        }
        self.await_all()?;
        let now = self.clock.now();
        let started = runtime::now();
        if let Some(committed) = self.log.commit(now)? {
            self.leader.pipeline.record_commit_time(runtime::since(started));
            self.traces.committed(started);
            self.apply_committed(started, committed, self.leader.pending.messages);
        }
        Ok(())
    }

    /// Writes and applies a batch of leases without a sync. Requires a single broker with no batch
    /// in flight.
    pub(super) fn write_deferred(&mut self) -> Result<(), Fault> {
        let committed = self.log.write_deferred(self.clock.now())?;
        self.checkpoints.grew(committed.appended.buffer.len());
        self.space.grew(committed.appended.buffer.len());
        self.syncs.deferred_at.get_or_insert_with(runtime::now);
        self.apply(committed);
        self.leader.first_seqs.clear();
        Ok(())
    }

    /// Records the metrics of a batch that has become durable, and applies it. `messages` is the
    /// number of new messages in it.
    pub(super) fn apply_committed(
        &mut self,
        started: Instant,
        committed: Committed,
        messages: u64,
    ) {
        self.syncs.deferred_at = None;
        self.deps.metrics.journal_sync_us.observe_duration(runtime::since(started));
        self.deps
            .metrics
            .journal_batch_entries
            .observe(messages.max(committed.entries.len() as u64));
        self.deps.metrics.journal_batch_bytes.observe(committed.appended.buffer.len() as u64);
        self.checkpoints.grew(committed.appended.buffer.len());
        self.space.grew(committed.appended.buffer.len());
        self.apply(committed);
    }

    /// Applies the entries of a committed batch to the state, and updates everything that is
    /// derived from it.
    fn apply(&mut self, committed: Committed) {
        let Committed { appended, entries } = committed;
        self.history.has_entries = true;
        let now = self.clock.now();
        for logged in entries {
            let record = &appended.buffer[logged.payload_at..];
            self.before_apply(&logged.body, record);

            let start = appended.position(logged.payload_at);
            let locate = |range: &_| Location::within(start, record, range);
            let locations = &mut self.payloads.locations;
            let applied = apply_entry(&mut self.state, locations, logged.now, logged.body, locate);

            let first_seq = self.track_messages(&applied);
            self.leader.first_seqs.push(first_seq);
            self.update_leader(now, &applied);
        }

        self.leader.set_retries.tidy(now);
        if let Some(buffer) = self.payloads.keep(appended) {
            self.log.reuse(buffer);
        }
    }

    /// Counts the messages and records that an entry is about to add, and caches the ids of a
    /// publish. `record` is the encoded entry.
    #[inline]
    fn before_apply(&mut self, body: &Body, record: &[u8]) {
        match body {
            Body::Publish(publish) => {
                let count = publish.items.len() as u64;
                self.deps.metrics.published.add(count);
                self.checkpoints.published(count);
                self.activities.of(publish.queue).published += count;
                self.cache_ids(publish, record);
            }
            Body::Finished(finished) => self.checkpoints.published(finished.records.len() as u64),
            _ => {}
        }
    }

    /// Updates the metrics and dump cursors for the messages that an entry has published, cancelled
    /// or moved. Returns the first sequence number of a publish, or else 0.
    #[inline]
    fn track_messages(&mut self, applied: &Applied) -> Seq {
        match applied {
            Applied::Published { first, replaced, .. } => {
                if !replaced.is_empty() {
                    self.deps.metrics.replaced.add(replaced.len() as u64);
                }
                return *first;
            }
            Applied::Cancelled { .. } => self.deps.metrics.cancelled.add(1),
            Applied::Moved { origin, first, moved, .. } => {
                self.count_moved(origin, moved.len() as u64);
                self.leader.cursors.dumps.moved(origin, *first, moved);
            }
            _ => {}
        }
        0
    }

    /// Passes an applied entry to each part of the leader's state that follows the durable state.
    #[inline]
    fn update_leader(&mut self, now: Millis, applied: &Applied) {
        self.leader.dispatch.applied(&self.state, now, applied);
        self.leader.stuck_sets.applied(&self.state, applied);
        self.leader.agenda.applied(&self.state, applied);
        self.leader.failed_attempts.applied(&self.state, applied);
        self.leader.recent_outcomes.applied(&self.state, applied);
        self.leader.filters.groups.applied(&self.state, applied, self.clock.now());
    }

    /// Caches the ids of a publish that is about to be applied, so that MESSAGE_STATUS need not
    /// read its messages.
    fn cache_ids(&mut self, publish: &Publish, record: &[u8]) {
        let Some(queue) = self.state.queue(publish.queue) else { return };
        for (space, is_delayed) in [(Space::Live, false), (Space::Delayed, true)] {
            let items = publish.items.iter().filter(|item| (item.due != 0) == is_delayed);
            let ids = items.map(|item| {
                let stored = &record[item.stored.start as usize..item.stored.end as usize];
                Fields::of(stored).id().map(MessageId)
            });
            self.leader.id_cache.extend(queue, space, ids);
        }
    }

    /// Counts `count` moved messages in the metrics that match their origin.
    fn count_moved(&mut self, origin: &Origin, count: u64) {
        match origin {
            Origin::Failed { queue, .. }
            | Origin::Invalid { queue, .. }
            | Origin::PartsFailed { queue, .. } => {
                self.deps.metrics.dead_lettered.add(count);
                self.activities.of(*queue).dead_lettered += count;
            }
            Origin::Redriven { from, to, .. } if from == to => self.checkpoints.published(count),
            Origin::Redriven { .. } => self.deps.metrics.redriven.add(count),
            Origin::Scheduled(run) => {
                self.deps.metrics.published.add(count);
                self.checkpoints.published(count);
                let activity = self.activities.of(run.key.0);
                activity.published += count;
                activity.schedule_runs += count;
                activity.schedule_missed += run.missed;
            }
            Origin::Due { .. } | Origin::Reported { .. } => self.checkpoints.published(count),
        }
    }
}
