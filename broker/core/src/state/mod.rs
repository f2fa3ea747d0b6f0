//! The durable state machine: queues, groups and contracts. It changes only by [`State::apply`].
//!
//! It knows no connections or files, and only the leases that are stored. [`State::take_changes`]
//! returns the changes since the last checkpoint. `moves.rs` applies the entries that move messages
//! (due, dead letter, redrive, purge) or groups (seek).

mod controls;
mod dead_letter_queues;
mod delays;
mod endings;
mod filters;
mod handled;
mod handlers;
mod keys;
mod layout;
mod leases;
mod moves;
mod offsets;
mod parts;
mod records;
mod removal_memory;
mod repair;
pub(crate) mod rosters;
mod schedules;
mod staging;
mod ttl;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::collections::interval::IntervalSet;
use crate::collections::removed_seqs::RemovedSeqs;
use crate::controls::Controls;
use crate::dedup::lifetime::Lifetime;
use crate::dedup::retries::ClientId;
use crate::dedup::{Remembered, Usage};
use crate::delayed::DelayedKey;
use crate::encoding::format::Format;
use crate::encoding::packed_rows::PackedReader;
use crate::encoding::row::{self, RowChange};
use crate::entry::{Applied, AttemptEnded, Body, Cause, Entry, Item, ItemKey, Publish, Settle};
use crate::fan_in::roster::Slot;
use crate::group::{Attempt, Group};
use crate::history::audit::{Audit, Audited};
use crate::history::seen_clients::{ClientKey, SeenClients};
use crate::history::wall_clock::WallClock;
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::messages::{CHUNK, MessageMeta};
use crate::options::{Mode, QueueOptions};
use crate::queue::Queue;
use crate::queue::declaration::Declaration;
use crate::queue::handled::Handled;
use crate::queue::schema::{SchemaFile, SchemaRecord};
use crate::schedule::{self, Schedules};

/// The durable state of one shard.
#[derive(Debug, Clone, Default)]
pub struct State {
    pub(crate) clock: Millis,
    pub(crate) epoch: u64,
    /// See [`State::format`].
    pub(crate) format: Format,
    pub(crate) next_queue: u32,
    pub(crate) next_group: u32,
    pub(crate) wall: WallClock,
    pub(crate) queues: FxHashMap<QueueId, Queue>,
    pub(crate) names: BTreeMap<Arc<str>, QueueId>,
    pub(crate) files: BTreeMap<[u8; 32], SchemaFile>,
    pub(crate) seen_clients: SeenClients,
    /// The record of each token, by its name. It is opaque here.
    pub(crate) tokens: BTreeMap<Arc<str>, Arc<[u8]>>,
    pub(crate) audit: Audit,
    pub(crate) schedules: Schedules,
    /// The messages that one group has handled while another group still waits for them.
    pub(crate) handled: BTreeMap<QueueId, Handled>,
    /// The due time of each queue's first delayed message. It is derived from the queues.
    pub(crate) dues: BTreeSet<(Millis, QueueId)>,
    /// The queues with a message whose parts have all ended. It is derived from the queues.
    pub(crate) completed: BTreeSet<QueueId>,
    /// Pairs of a named dead letter queue and a queue that names it. It is derived from the queues.
    dead_letter_sources: BTreeSet<(Arc<str>, Arc<str>)>,
    handlers: handlers::Handlers,
    /// See [`State::with_secret`].
    secret: [u8; 16],
    key_totals: keys::KeyTotals,
    /// See [`State::limit_packing`].
    packing_bytes_max: Option<u64>,
    /// Used only while loading.
    pub(crate) packed_reader: PackedReader,
    dirty: Dirty,
    /// Deleted queues that wait for [`State::take_deleted_queues`].
    deleted_queues: Vec<Queue>,
}

/// The changes that the next checkpoint must write.
#[derive(Debug, Clone, Default)]
struct Dirty {
    /// See [`State::stage_rows`].
    staged: Vec<RowChange>,
    /// The removed messages whose rows are staged.
    staged_gone: Vec<(QueueId, Range<Seq>)>,
    queues: BTreeSet<QueueId>,
    groups: BTreeSet<(QueueId, GroupId)>,
    controls: BTreeSet<(QueueId, Option<GroupId>)>,
    chunks: BTreeSet<(QueueId, u64)>,
    dedup: BTreeSet<QueueId>,
    key_lifetimes: BTreeSet<QueueId>,
    retries: BTreeSet<(QueueId, ClientId)>,
    schemas: BTreeSet<(QueueId, u32)>,
    schema_marks: BTreeSet<QueueId>,
    declarations: BTreeSet<(QueueId, String)>,
    hidden_copies: BTreeSet<QueueId>,
    held_back: BTreeSet<QueueId>,
    unused_offsets: BTreeSet<QueueId>,
    replayed_events: BTreeSet<QueueId>,
    schedules: BTreeSet<schedule::Key>,
    schedule_progress: BTreeSet<schedule::Key>,
    files: BTreeSet<[u8; 32]>,
    /// The queues whose delayed messages have changed.
    delayed_queues: BTreeSet<QueueId>,
    /// The changed delayed messages of queues without packed rows.
    delayed: BTreeSet<(QueueId, DelayedKey)>,
    /// For each queue, the key up to which all rows of delayed messages are deleted. Messages added
    /// since then are in `delayed`.
    delayed_through: BTreeMap<QueueId, DelayedKey>,
    relations: BTreeSet<(QueueId, DelayedKey)>,
    members: BTreeSet<(QueueId, Slot)>,
    removed_rosters: Vec<(QueueId, u64)>,
    removed: BTreeMap<(QueueId, Space), IntervalSet>,
    /// The removed messages that had a position. Their chunks have changed too.
    gone: RemovedSeqs,
    dropped: Vec<QueueId>,
    /// Queues whose row of handled messages is out of date although no group is dirty.
    stale_handled: Vec<QueueId>,
    tokens: BTreeSet<Arc<str>>,
    wall: bool,
}

/// The numbering by which a queue's payload is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Space {
    /// By sequence number.
    Live,
    /// By [`DelayedKey::number`].
    Delayed,
}

/// The changes since the last checkpoint: the rows to write, and the messages to delete.
#[derive(Debug, Default)]
pub struct Changes {
    /// The changed rows of the store.
    pub rows: Vec<RowChange>,
    /// Messages that were removed, by queue and numbering.
    pub removed: Vec<(QueueId, Space, Range<u64>)>,
    /// The queues that were deleted with all their data.
    pub dropped: Vec<QueueId>,
}

impl State {
    /// Returns the last recorded time.
    #[must_use]
    pub fn clock(&self) -> Millis {
        self.clock
    }

    /// Returns the current epoch, or 0 before the first startup.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the format of the data that was loaded, or the one that an entry has raised it to.
    /// Data of the formats 2 and 3 does not record its format, and counts as the first.
    #[must_use]
    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns each change of the wall clock's offset: its logical time, and how many milliseconds
    /// the wall clock is ahead from then on. The initial offset is 0.
    #[must_use]
    pub fn wall_clock(&self) -> &[(Millis, i64)] {
        self.wall.steps()
    }

    /// Returns the latest record of each client that was seen in the last month.
    pub fn clients_seen(&self) -> impl Iterator<Item = (&ClientKey, &[u8])> {
        self.seen_clients.iter()
    }

    /// Returns since when clients have been tracked without a gap, or `None` if they are not
    /// tracked.
    #[must_use]
    pub fn clients_watched_since(&self) -> Option<Millis> {
        self.seen_clients.since()
    }

    /// Returns the name and the stored record of each token, sorted by name.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &[u8])> {
        self.tokens.iter().map(|(name, facts)| (name, &**facts))
    }

    /// Returns the stored record of a token.
    #[must_use]
    pub fn token(&self, name: &str) -> Option<&[u8]> {
        self.tokens.get(name).map(|facts| &**facts)
    }

    /// Returns the number of the next audit record.
    #[must_use]
    pub fn next_audited(&self) -> u64 {
        self.audit.next()
    }

    /// Returns the audit records before a number, newest first.
    pub fn audited_before(&self, number: u64) -> impl Iterator<Item = (u64, Audited, &[u8])> {
        self.audit.before(number)
    }

    /// Looks up a queue by id.
    #[must_use]
    #[inline]
    pub fn queue(&self, id: QueueId) -> Option<&Queue> {
        self.queues.get(&id)
    }

    /// Looks up a queue by name.
    #[must_use]
    pub fn queue_named(&self, name: &str) -> Option<&Queue> {
        self.queues.get(self.names.get(name)?)
    }

    /// Returns all queues, sorted by name.
    pub fn queues(&self) -> impl Iterator<Item = &Queue> {
        self.names.values().map(|id| &self.queues[id])
    }

    /// Returns the queues whose names sort after `name`, in order.
    pub fn queues_after(&self, name: &str) -> impl Iterator<Item = &Queue> {
        self.names
            .range::<str, _>((Bound::Excluded(name), Bound::Unbounded))
            .map(|(_, id)| &self.queues[id])
    }

    /// Returns the number of queues.
    #[must_use]
    pub fn queue_count(&self) -> usize {
        self.names.len()
    }

    /// Returns when the next delayed message is due.
    #[must_use]
    pub fn next_due(&self) -> Option<Millis> {
        if self.completed.is_empty() { self.dues.first().map(|(at, _)| *at) } else { Some(0) }
    }

    /// Returns the queues that have a delayed message due at `now`.
    pub fn due_queues(&self, now: Millis) -> impl Iterator<Item = &Queue> {
        let by_time = self
            .dues
            .iter()
            .take_while(move |(at, _)| *at <= now)
            .map(|(_, id)| id)
            .filter(|id| !self.completed.contains(id));
        by_time.chain(&self.completed).map(|id| &self.queues[id])
    }

    /// Looks up a descriptor file or source text by its hash.
    #[must_use]
    pub fn schema_file(&self, hash: &[u8; 32]) -> Option<&SchemaFile> {
        self.files.get(hash)
    }

    /// Returns the entry that creates a queue.
    #[must_use]
    pub fn create_queue(&self, name: &str, mut options: QueueOptions) -> Body {
        options.has_auto_size &= self.format >= Format::AUTO_SIZE;
        Body::QueueCreated { queue: QueueId(self.next_queue), name: name.to_owned(), options }
    }

    /// Returns the entry that creates a group starting at `floor`.
    #[must_use]
    pub fn create_group(&self, queue: QueueId, name: &str, floor: Seq) -> Body {
        Body::GroupCreated { queue, group: GroupId(self.next_group), name: name.to_owned(), floor }
    }

    /// Returns the ids that the next queue and the next group get.
    #[must_use]
    pub fn next_ids(&self) -> (QueueId, GroupId) {
        (QueueId(self.next_queue), GroupId(self.next_group))
    }

    /// Applies one durable entry, and returns its effect. The same state and entry produce the same
    /// state on every replica, because the entry carries the time.
    ///
    /// An earlier entry of the same batch may have changed the state that admission saw. An entry
    /// for a deleted queue or group changes nothing. Creating a name that exists returns the
    /// existing queue or group, and an id that is taken is replaced by the next free one.
    pub fn apply(&mut self, entry: Entry) -> Applied {
        self.advance_clock(entry.now);
        let now = self.clock;
        match entry.body {
            Body::Epoch { epoch } => {
                self.epoch = self.epoch.max(epoch);
                Applied::Nothing
            }
            Body::Publish(publish) => self.publish(now, publish),
            Body::Settle(settle) => self.settle(now, settle),
            Body::Finished(finished) => self.finished(now, *finished),
            Body::AttemptEnded(attempt) => self.attempt_ended(now, attempt),
            Body::Leased(leased) => self.leased(now, leased),
            Body::Claimable(claimable) => self.claimable(now, claimable),
            Body::TtlExtended { queue, ttl_ms } => self.ttl_extended(now, queue, ttl_ms),
            Body::ExpiryPostponed { queue, seq, expires_at } => {
                self.expiry_postponed(queue, seq, expires_at)
            }
            Body::Floor { queue, to } => self.retained(queue, to),
            Body::QueueCreated { queue, name, options } => {
                self.queue_created(now, queue, &name, options)
            }
            Body::QueueUpdated { queue, options } => self.queue_updated(now, queue, options),
            Body::QueueDeleted { queue } => self.queue_deleted(queue),
            Body::GroupCreated { queue, group, name, floor } => {
                self.group_created(queue, group, name, floor)
            }
            Body::GroupDeleted { queue, group } => self.group_deleted(queue, group),
            Body::HandlerAdded { queue, group, reports } => {
                self.handler_added(now, queue, group, reports)
            }
            Body::Controlled { queue, group, control } => {
                self.controlled(now, queue, group, control)
            }
            Body::FilterSet { queue, group, expression } => {
                self.filter_set(queue, group, &expression)
            }
            Body::Declared { queue, slot, declaration } => self.declared(queue, slot, declaration),
            Body::FilteredOut(settle) => self.filtered_out(settle),
            Body::Rerouted(rerouted) => self.rerouted(rerouted),
            Body::SchemaFile { hash, bytes } => {
                self.files.entry(hash).or_insert_with(|| SchemaFile { bytes: bytes.into() });
                self.dirty.files.insert(hash);
                Applied::Nothing
            }
            Body::SchemaVersion { queue, record } => self.schema_version(queue, record),
            Body::SchemaActive { queue, version } => self.schema_active(queue, version),
            Body::SchemaRetired { queue, version } => self.schema_retired(queue, version),
            Body::SchemaDeleted { queue } => self.schema_deleted(queue),
            Body::SchemaRefreshed { queue, record } => self.schema_refreshed(queue, record),
            Body::Schedule { key, change } => self.schedule_changed(key, change),
            Body::Moved(moved) => self.moved(now, moved),
            Body::Removed { queue, seqs } => self.removed(queue, seqs),
            Body::CopiesHidden { queue, seqs } => {
                self.hide_copies(queue, &seqs);
                Applied::Nothing
            }
            Body::Cancelled { queue, which } => self.cancelled(queue, which),
            Body::Purged { queue, to, delayed_to } => self.purged(queue, to, delayed_to),
            Body::Sought { queue, group, to } => self.sought(queue, group, to),
            Body::SettledThrough { queue, group, through } => {
                self.settled_through(queue, group, through)
            }
            Body::DelayedKeysForgotten { queue, ids } => self.delayed_keys_forgotten(queue, ids),
            Body::KeysForgotten { queue, seqs } => self.keys_forgotten(queue, seqs),
            Body::KeysEvicted { queue, through } => self.keys_evicted(now, queue, through),
            Body::FormatRaised { format } => {
                self.format = self.format.max(format);
                Applied::Nothing
            }
            Body::OffsetsRaised { next_seq } => {
                self.raise_offsets(next_seq);
                Applied::Nothing
            }
            Body::WallClock { ahead_ms } => {
                self.wall.stepped(now, ahead_ms);
                self.dirty.wall = true;
                Applied::Nothing
            }
            Body::ClientSeen { client, facts } => {
                self.seen_clients.saw(now, client, facts);
                Applied::Nothing
            }
            Body::ClientsWatched => {
                self.seen_clients.watched(now, self.epoch);
                Applied::Nothing
            }
            Body::Token { name, facts } => {
                let name: Arc<str> = name.into();
                match facts {
                    Some(facts) => {
                        self.tokens.insert(Arc::clone(&name), facts.into());
                    }
                    None => {
                        self.tokens.remove(&name);
                    }
                }
                self.dirty.tokens.insert(name);
                Applied::Token
            }
            Body::Audited { what, number, record } => {
                self.audit.add(now, what, number, record);
                Applied::Nothing
            }
            Body::RowsPacked | Body::Skipped { .. } => Applied::Nothing,
        }
    }

    /// Appends or delays each published message, and records its relation and idempotency key.
    fn publish(&mut self, now: Millis, publish: Publish) -> Applied {
        let id = publish.queue;
        let Some(mut queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let first = queue.next_seq;
        let first_delayed = queue.next_delayed;
        let due_before = queue.delayed.first();
        let mut expiry = None;
        let mut replaced = Vec::new();
        let mut client = None;

        let own_keys = publish.items.iter().filter_map(|item| item.dedup.as_ref()?.own());
        queue.prefetch_keys(own_keys.map(|(key, _)| key));
        for item in &publish.items {
            if let Some(delay_key) = &item.delay_key {
                replaced.extend(queue.replace(delay_key, now, &mut self.dirty));
            }
            let seq = if item.due == 0 {
                expiry = earlier(expiry, item.properties.expires_at);
                Some(queue.push(now, item))
            } else {
                queue.delay(item, &mut self.dirty);
                None
            };
            if let Some(relation) = &item.relation {
                let place = DelayedKey {
                    due: item.due,
                    number: seq.unwrap_or_else(|| queue.next_delayed - 1),
                };
                self.add_relation(now, id, place, relation);
                queue = self.queues.get_mut(&id).expect("it was just used");
            }

            if let Some(ItemKey::Retry(key, message)) = &item.dedup {
                queue.retries.record(key, now, *message, seq);
                if client.replace(key.client) != Some(key.client) {
                    self.dirty.retries.insert((id, key.client));
                }
            } else if let Some(ItemKey::Own(key, message)) = &item.dedup {
                let until = now.saturating_add(queue.options.dedup_window.min_ms());
                queue.dedup.record(key.as_str(), Remembered { id: *message, seq, until }, first);
            }
        }

        self.dirty.retries.extend(queue.retries.forget(now).into_iter().map(|client| (id, client)));
        self.dirty.added(id, first..queue.next_seq);
        let count = u32::try_from(queue.next_seq - first).expect("an entry is bounded");
        if queue.next_delayed > first_delayed || !replaced.is_empty() {
            self.reschedule_due(id, due_before);
        }

        self.keys_changed(id);
        self.evict_keys(now);
        Applied::Published { queue: id, first, count, first_delayed, expiry, replaced }
    }

    /// Settles messages for a group, and removes those that all groups have now settled.
    fn settle(&mut self, now: Millis, settle: Settle) -> Applied {
        let Some(queue) = self.queues.get_mut(&settle.queue) else { return Applied::Nothing };
        let Some(group) = queue.groups.get_mut(&settle.group) else { return Applied::Nothing };
        self.dirty.groups.insert((settle.queue, settle.group));
        let mut removal = Removal::new(settle.queue);
        let alone = queue.group_names.len() == 1 && queue.options.mode == Mode::Queue;
        for &seq in &settle.seqs {
            let is_new = group.settle(seq);
            if is_new && alone && queue.stored_lanes.take(&mut queue.messages, seq) {
                removal.push(seq, &mut self.dirty);
            }
            // An expired message is settled without a consumer, so it acknowledges no gap.
            if is_new
                && group.skipped() > 0
                && queue.messages.get(seq).is_some_and(|meta| !meta.is_expired(now))
            {
                group.acknowledge_gaps(seq);
            }
        }

        removal.flush(&mut self.dirty);
        if !alone {
            self.note_handled(settle.queue, &settle.seqs);
            self.remove_settled(settle.queue, settle.seqs.iter().copied());
        }
        Applied::Settled(settle)
    }

    /// Removes the messages in `seqs` that every group of the queue has settled, unless they are
    /// held back. A stream keeps them as settled events.
    fn remove_settled(&mut self, id: QueueId, seqs: impl Iterator<Item = Seq>) {
        let queue = self.queues.get_mut(&id).expect("the caller has just used it");
        if queue.groups.is_empty() {
            return;
        }
        let mut removal = Removal::new(id);
        let mut is_settled = false;
        let mut alike = 0..0;
        for seq in seqs {
            if !alike.contains(&seq) {
                (is_settled, alike) = queue.is_settled_by_all(seq);
            }
            if is_settled && queue.options.mode == Mode::Stream {
                queue.add_settled_event(seq);
            } else if is_settled
                && !queue.is_held_back(seq)
                && queue.stored_lanes.take(&mut queue.messages, seq)
            {
                removal.push(seq, &mut self.dirty);
            }
        }
        removal.flush(&mut self.dirty);
    }

    /// Stores the attempt count and the retry time of each failed or snoozed message.
    fn attempt_ended(&mut self, now: Millis, attempt: AttemptEnded) -> Applied {
        let Some(queue) = self.queues.get_mut(&attempt.queue) else { return Applied::Nothing };
        let Some(group) = queue.groups.get_mut(&attempt.group) else { return Applied::Nothing };
        for ended in &attempt.ended {
            if group.is_settled(ended.seq) {
                continue;
            }
            group.leases.end(ended.seq);
            // A message that was only snoozed so far has not failed.
            let before = group.attempts.get(&ended.seq).filter(|before| before.ended > 0);
            // A failed extra try repeats the time of its backoff.
            let is_unchanged =
                before.is_some_and(|it| !it.snoozed && it.not_before == ended.not_before);
            let snoozed = ended.attempts == before.map_or(0, |before| before.ended)
                && ended.not_before > now
                && !is_unchanged;
            let suspect = ended.cause != Cause::Nack || before.is_some_and(|before| before.suspect);
            let first_at = before
                .map_or(if ended.began_at == 0 { now } else { ended.began_at }, |before| {
                    before.first_at
                });
            group.attempts.insert(
                ended.seq,
                Attempt {
                    ended: ended.attempts,
                    not_before: ended.not_before,
                    first_at,
                    suspect,
                    snoozed,
                },
            );
        }
        self.dirty.groups.insert((attempt.queue, attempt.group));
        Applied::AttemptEnded(attempt)
    }

    /// Raises the floor for retention, and records how many messages each group has missed.
    fn retained(&mut self, id: QueueId, to: Seq) -> Applied {
        let applied = self.floor(id, to);
        if let (Applied::Floored { to, skipped, .. }, Some(queue)) =
            (&applied, self.queues.get_mut(&id))
        {
            for (group, count) in skipped {
                queue
                    .groups
                    .get_mut(group)
                    .expect("it has just skipped something")
                    .skip(*count, to - 1);
            }
        }
        applied
    }

    /// Removes all messages below `to`, and settles them for all groups.
    fn floor(&mut self, id: QueueId, to: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let to = to.min(queue.next_seq);
        let mut skipped = Vec::new();
        let next_seq = queue.next_seq;
        let is_stream = queue.options.mode == Mode::Stream;
        for group in queue.groups.values_mut() {
            let before = group.lag(next_seq);
            group.raise_floor(to);
            if is_stream && group.lag(next_seq) < before {
                skipped.push((group.id, before - group.lag(next_seq)));
            }
            self.dirty.groups.insert((id, group.id));
        }

        let before = queue.messages.count();
        queue.uncount_lanes_below(to);
        queue.forget_settled_events_below(to);
        self.dirty.held_back.extend(queue.forget_held_back_below(to).then_some(id));
        queue.messages.remove_below(to, |seqs| self.dirty.gone.insert(id, seqs));
        Applied::Floored {
            queue: id,
            to,
            delayed_to: 0,
            messages: before - queue.messages.count(),
            skipped,
        }
    }

    /// Creates a queue, unless its name is taken.
    fn queue_created(
        &mut self,
        now: Millis,
        id: QueueId,
        name: &str,
        options: QueueOptions,
    ) -> Applied {
        if let Some(existing) = self.names.get(name) {
            return Applied::Queue(*existing);
        }
        let id = QueueId(id.0.max(self.next_queue));
        self.next_queue = id.0 + 1;
        let name: Arc<str> = name.into();
        self.names.insert(Arc::clone(&name), id);
        self.insert_queue(Queue::new(id, name, options, now));
        self.list_dead_letter_source(id);
        self.follow_record_options(now, id);
        self.dirty.queues.insert(id);
        Applied::Queue(id)
    }

    /// Adds a queue to the table, and sets the secret with which it indexes keys.
    pub(crate) fn insert_queue(&mut self, mut queue: Queue) {
        queue.dedup.secret = self.secret;
        queue.dedup.lifetime = Lifetime::new(queue.dedup_window());
        queue.messages.unique_keys.secret = self.secret;
        queue.delayed.unique_keys.secret = self.secret;
        self.queues.insert(queue.id, queue);
    }

    /// Replaces a queue's options, and updates the indexes that depend on them.
    fn queue_updated(&mut self, now: Millis, id: QueueId, options: QueueOptions) -> Applied {
        self.unlist_dead_letter_source(id);
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let changes_mode = queue.options.mode != options.mode;
        queue.options = options;
        if changes_mode {
            queue.recount_settled_events();
        }
        if !queue.hides_copies() && !queue.hidden_copies.is_empty() {
            queue.hidden_copies = IntervalSet::default();
            self.dirty.hidden_copies.insert(id);
        }
        self.follow_dedup_window(now, id);
        self.list_dead_letter_source(id);
        self.follow_record_options(now, id);
        self.dirty.queues.insert(id);
        Applied::Queue(id)
    }

    /// Deletes a queue with its schedules, its records and the files that only it used.
    fn queue_deleted(&mut self, id: QueueId) -> Applied {
        self.unlist_dead_letter_source(id);
        let Some(queue) = self.queues.remove(&id) else { return Applied::Nothing };
        self.names.remove(&queue.name);
        self.key_totals.update(id, queue.dedup.counted, Usage::default());
        self.schedules.remove_queue(id);
        self.delete_records(id);
        self.unlist_handlers(&queue);

        // `take_changes` skips its other dirty rows.
        self.dirty.dropped.push(id);
        self.completed.remove(&id);
        if let Some(first) = queue.delayed.first() {
            self.dues.remove(&(first.due, id));
        }

        self.drop_orphans(
            queue.schemas.versions.iter().flat_map(|record| record.contents().copied()).collect(),
        );
        self.deleted_queues.push(queue);
        Applied::Queue(id)
    }

    /// Takes the queues that were deleted since the last call. Dropping a large one is slow, so the
    /// caller does it on another thread.
    pub fn take_deleted_queues(&mut self) -> Vec<Queue> {
        std::mem::take(&mut self.deleted_queues)
    }

    /// Removes those of these files that no contract version refers to any more.
    fn drop_orphans(&mut self, mut hashes: BTreeSet<[u8; 32]>) {
        for record in self.queues().flat_map(|queue| &queue.schemas.versions) {
            if hashes.is_empty() {
                return;
            }
            for content in record.contents() {
                hashes.remove(content);
            }
        }
        for hash in hashes {
            if self.files.remove(&hash).is_some() {
                self.dirty.files.insert(hash);
            }
        }
    }

    /// Creates a group that starts at `floor`, unless its name is taken.
    fn group_created(&mut self, id: QueueId, group: GroupId, name: String, floor: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        if let Some(existing) = queue.group_names.get(&name) {
            return Applied::Group(id, *existing);
        }
        let group = GroupId(group.0.max(self.next_group));
        self.next_group = group.0 + 1;
        queue.group_names.insert(name.clone(), group);
        // It is the recipient of no redriven copy, like a group that has settled everything.
        let mut new = Group::new(group, name, queue.next_seq);
        queue.begin_group(&mut new, floor);
        queue.settle_events_without_groups();
        queue.groups.insert(group, new);
        queue.recount_settled_events();
        self.dirty.held_back.extend(queue.recount_held_back().then_some(id));
        self.dirty.replayed_events.extend(queue.is_replayed().then_some(id));
        self.dirty.groups.insert((id, group));
        Applied::Group(id, group)
    }

    /// Deletes a group, and removes the messages that only it still needed.
    fn group_deleted(&mut self, id: QueueId, group: GroupId) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let Some(gone) = queue.groups.remove(&group) else { return Applied::Nothing };
        queue.group_names.remove(&gone.name);
        queue.recount_settled_events();
        self.dirty
            .controls
            .extend((gone.controls != Controls::default()).then_some((id, Some(group))));

        // Only messages that all other groups have settled can be removed now.
        let end = queue
            .groups
            .values()
            .map(Group::settled_end)
            .min()
            .filter(|_| queue.options.mode == Mode::Queue)
            .unwrap_or(0);
        let stored =
            std::iter::successors(queue.messages.next_at(0), |seq| queue.messages.next_at(seq + 1));
        let rest: Vec<Seq> = stored.take_while(|seq| *seq < end).collect();
        self.dirty.groups.insert((id, group));
        self.remove_settled(id, rest.into_iter());
        self.review_handlers_of(id);
        Applied::Group(id, group)
    }

    /// Replaces or deletes a record of `apply`.
    fn declared(&mut self, id: QueueId, slot: String, declaration: Declaration) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        if declaration.content.is_empty() {
            queue.declarations.remove(&slot);
        } else {
            queue.declarations.insert(slot.clone(), declaration);
        }
        self.dirty.declarations.insert((id, slot));
        Applied::Nothing
    }

    /// Adds and activates a contract version. A known fingerprint activates the existing version.
    fn schema_version(&mut self, id: QueueId, mut record: SchemaRecord) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let known = queue.schemas.by_fingerprint(&record.fingerprint).map(|known| known.version);
        if let Some(version) = known {
            return self.schema_active(id, version);
        }
        let version = queue.schemas.next_version();
        record.version = version;
        queue.schemas.versions.push(Arc::new(record));
        queue.schemas.active = version;
        self.dirty.schemas.insert((id, version));
        self.dirty.queues.insert(id);
        Applied::Schema(id)
    }

    /// Activates a contract version, and ends its retirement.
    fn schema_active(&mut self, id: QueueId, version: u32) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        queue.schemas.active = version;
        if queue.schemas.retired.remove(&version) {
            self.dirty.schema_marks.insert(id);
        }
        self.dirty.queues.insert(id);
        Applied::Schema(id)
    }

    /// Retires a contract version, unless it is the active one.
    fn schema_retired(&mut self, id: QueueId, version: u32) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let schemas = &mut queue.schemas;
        // An earlier entry of the same batch may have activated or deleted the version.
        if schemas.active == version || schemas.version(version).is_none() {
            return Applied::Nothing;
        }
        schemas.retired.insert(version);
        self.dirty.schema_marks.insert(id);
        Applied::Schema(id)
    }

    /// Deletes all contract versions of a queue, and the files that only they used.
    fn schema_deleted(&mut self, id: QueueId) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let gone = queue.schemas.delete();
        self.dirty.schemas.extend(gone.iter().map(|record| (id, record.version)));
        self.dirty.schema_marks.insert(id);
        self.dirty.queues.insert(id);
        self.drop_orphans(gone.iter().flat_map(|record| record.contents().copied()).collect());
        Applied::Schema(id)
    }

    /// Replaces the files and sources of a contract version.
    fn schema_refreshed(&mut self, id: QueueId, record: SchemaRecord) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let Some(known) = queue.schemas.version(record.version) else { return Applied::Nothing };
        let former = known.contents().copied().collect();
        self.dirty.schemas.insert((id, record.version));
        queue.schemas.replace(record);
        self.drop_orphans(former);
        Applied::Schema(id)
    }

    /// Takes the changes since the last call, encoded as rows for a checkpoint.
    pub fn take_changes(&mut self) -> Changes {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.chunks.extend(dirty.gone.chunks());
        let mut rows = std::mem::take(&mut dirty.staged);
        rows.push(row::shard(self));
        rows.push(row::format(self.format.max(Format::PREVIOUS)));
        rows.extend(dirty.wall.then(|| row::wall_clock(&self.wall)));
        rows.extend(
            self.seen_clients
                .take_rows()
                .into_iter()
                .chain(self.audit.take_rows())
                .map(|(pseudo_hash, row)| row::pseudo_file(&pseudo_hash, row)),
        );
        rows.extend(self.take_handled_rows(&dirty));
        rows.extend(dirty.dropped.iter().map(|id| row::dropped(*id)));
        let gone = dirty.gone.ranges();
        self.drop_relations_of_removed(&gone, &mut rows);
        rows.extend(dirty.tokens.iter().map(|name| row::token(name, self.tokens.get(name))));
        self.take_key_rows(&dirty, &mut rows);
        self.take_delayed_rows(&dirty, &mut rows);
        let queue = |id| self.queues.get(&id);
        rows.extend(dirty.queues.into_iter().filter_map(queue).map(row::queue));
        rows.extend(
            dirty.groups.into_iter().filter_map(|(id, group)| Some(row::group(queue(id)?, group))),
        );
        rows.extend(
            dirty
                .controls
                .into_iter()
                .filter_map(|(id, group)| Some(row::controls(queue(id)?, group))),
        );
        rows.extend(
            dirty.chunks.into_iter().filter_map(|(id, chunk)| Some(row::chunk(queue(id)?, chunk))),
        );
        rows.extend(
            dirty
                .retries
                .into_iter()
                .filter_map(|(id, client)| Some(row::retries(queue(id)?, client))),
        );
        rows.extend(
            dirty
                .schemas
                .into_iter()
                .filter_map(|(id, version)| Some(row::schema(queue(id)?, version))),
        );
        rows.extend(dirty.schema_marks.into_iter().filter_map(queue).map(row::schema_marks));
        for (id, slot) in dirty.declarations {
            rows.extend(queue(id).map(|queue| row::declaration(queue, &slot)));
        }
        rows.extend(dirty.hidden_copies.into_iter().filter_map(queue).map(row::hidden_copies));
        rows.extend(dirty.held_back.into_iter().filter_map(queue).map(row::held_back));
        rows.extend(dirty.unused_offsets.into_iter().filter_map(queue).map(row::unused_offsets));
        rows.extend(dirty.replayed_events.into_iter().filter_map(queue).map(row::replayed_events));
        rows.extend(
            dirty
                .schedules
                .iter()
                .filter(|key| queue(key.0).is_some())
                .map(|key| row::schedule(self, key)),
        );
        rows.extend(
            dirty
                .schedule_progress
                .iter()
                .filter(|key| queue(key.0).is_some())
                .map(|key| row::schedule_progress(self, key)),
        );
        for hash in dirty.files {
            rows.push(row::file(hash, self.files.get(&hash)));
        }

        rows.extend(
            dirty
                .relations
                .into_iter()
                .filter_map(|(id, place)| Some(row::relation(queue(id)?, place))),
        );
        rows.extend(
            dirty.removed_rosters.into_iter().map(|(id, set)| row::removed_roster(id, set)),
        );
        rows.extend(
            dirty.members.into_iter().filter_map(|(id, slot)| row::member(queue(id)?, slot)),
        );
        let ranges = |((id, space), set): ((QueueId, Space), IntervalSet)| {
            set.iter().map(|range| (id, space, range)).collect::<Vec<_>>()
        };
        let dropped: BTreeSet<_> = dirty.dropped.iter().collect();
        let gone = dirty.staged_gone.into_iter().chain(gone);
        let live = gone.map(|(id, seqs)| (id, Space::Live, seqs));
        let removed = live
            .chain(dirty.removed.into_iter().flat_map(ranges))
            .filter(|(id, ..)| !dropped.contains(id))
            .collect();
        Changes { rows, removed, dropped: dirty.dropped }
    }

    /// Checks the invariants of the durable state.
    ///
    /// # Panics
    /// Panics if an invariant does not hold.
    pub fn check_invariants(&self) {
        assert_eq!(
            self.stored_queues().count(),
            self.queues.len(),
            "queues and their names differ"
        );
        for queue in self.stored_queues() {
            queue.check_invariants();
        }

        self.check_records();
        let first_dues = self
            .queues()
            .filter_map(|queue| queue.delayed.first().map(|first| (first.due, queue.id)));
        assert_eq!(
            self.dues,
            first_dues.collect(),
            "the queues' first delayed messages are listed"
        );
        assert_eq!(
            self.completed,
            self.all_completed().collect(),
            "the queues with a complete set are listed"
        );
        assert_eq!(
            self.dead_letter_sources,
            self.all_dead_letter_sources(),
            "the queues that name a dead letter queue are listed"
        );
        assert_eq!(self.handlers, self.all_handlers(), "the dead letter handlers are listed");
    }

    /// Updates the due indexes after a queue's delayed messages have changed. `before` is its
    /// previous first delayed message.
    fn reschedule_due(&mut self, id: QueueId, before: Option<DelayedKey>) {
        if self.completed.contains(&id)
            && self.queues.get(&id).is_none_or(|queue| queue.relations.complete().is_empty())
        {
            self.completed.remove(&id);
        }
        let after = self.queues.get(&id).and_then(|queue| queue.delayed.first());
        if before.map(|first| first.due) == after.map(|first| first.due) {
            return;
        }
        if let Some(before) = before {
            self.dues.remove(&(before.due, id));
        }
        if let Some(after) = after {
            self.dues.insert((after.due, id));
        }
    }
}

/// Returns the earlier of two expiries. `other` may be 0, which means never.
fn earlier(expiry: Option<Millis>, other: Millis) -> Option<Millis> {
    if other == 0 { expiry } else { Some(expiry.map_or(other, |expiry| expiry.min(other))) }
}

impl Queue {
    /// Appends a message to the queue, and returns its position.
    fn push(&mut self, now: Millis, item: &Item) -> Seq {
        let seq = self.next_seq;
        self.messages
            .push(seq, MessageMeta { size: item.size, properties: item.properties, at: now });
        if let Some(uniqueness) = &item.uniqueness {
            self.messages.unique_keys.insert(seq, **uniqueness);
        }
        self.stored_lanes.add(item.properties.lane);
        self.next_seq += 1;
        seq
    }

    /// Starts a group at `floor`. Messages that were already removed count as settled for it, so
    /// every unsettled message is stored. So do the redriven copies that it passes over.
    fn begin_group(&self, group: &mut Group, floor: Seq) {
        let copies = self.copies_to_pass(group, floor);
        group.restart(floor.min(self.next_seq));
        group.raise_floor(self.messages.next_at(group.floor).unwrap_or(self.next_seq));
        for gap in self.messages.gaps(group.floor, self.next_seq) {
            group.settled.insert(gap);
        }
        for seqs in copies.within(group.floor..Seq::MAX) {
            group.settled.insert(seqs);
        }
        group.raise_floor(group.next_unsettled(group.floor));
    }
}

impl Dirty {
    /// Marks the rows of a queue and of its new messages as changed.
    fn added(&mut self, id: QueueId, seqs: Range<Seq>) {
        self.queues.insert(id);
        if !seqs.is_empty() {
            self.chunks
                .extend((seqs.start / CHUNK..=(seqs.end - 1) / CHUNK).map(|chunk| (id, chunk)));
        }
    }
}

/// Collects removed positions into runs, so that the common case (acks in order) costs one
/// insertion per batch.
struct Removal {
    queue: QueueId,
    seqs: Range<Seq>,
}

impl Removal {
    /// Starts with an empty run.
    fn new(queue: QueueId) -> Removal {
        Removal { queue, seqs: 0..0 }
    }

    /// Extends the current run, or flushes it and starts another.
    fn push(&mut self, seq: Seq, dirty: &mut Dirty) {
        if seq == self.seqs.end && !self.seqs.is_empty() {
            self.seqs.end += 1;
        } else {
            self.flush(dirty);
            self.seqs = seq..seq + 1;
        }
    }

    /// Records the current run for the next checkpoint.
    fn flush(&mut self, dirty: &mut Dirty) {
        if !self.seqs.is_empty() {
            dirty.gone.insert(self.queue, std::mem::replace(&mut self.seqs, 0..0));
        }
    }
}
