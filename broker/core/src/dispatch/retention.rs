//! Retention: removes messages older than `max_age`, the oldest messages beyond a queue's limits,
//! and unused groups.
//!
//! The newest messages are kept, as many as the limits allow, whether or not they are leased. An
//! older message that is leased is kept until its lease ends, unless the queue exceeds twice its
//! limits or the message is older than twice `max_age`.
//!
//! With `on_full = drop-settled`, a stream's limits remove only events that no group waits for.
//! `max_bytes` removes none if the stream keeps its history; see `history/settled.rs`.

use std::collections::{BTreeSet, VecDeque};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::dispatch::context::Context;
use crate::dispatch::proposal::{Ending, Proposal};
use crate::dispatch::record_retention::{self, Trim};
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::select::limits::NEVER;
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::MESSAGES_PER_ENTRY_MAX;
use crate::ids::{Millis, QueueId, Seq};
use crate::messages::MessageMeta;
use crate::options::{Mode, OnFull, QueueOptions};
use crate::queue::Queue;
use crate::state::State;

/// One check of a queue removes at most this many messages, unless a stream would keep growing. The
/// next check follows when their removal is applied.
const REMOVED_PER_CHECK_MAX: usize = 10_000;

/// The schedule of the retention checks.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// Queues to check, because their messages or options have changed.
    due: BTreeSet<QueueId>,
    /// When the next message of each queue reaches its maximum age.
    ages: BTreeSet<(Millis, QueueId)>,
    age_of: FxHashMap<QueueId, Millis>,
    /// Queues that keep messages only because they are leased.
    holding: FxHashSet<QueueId>,
    /// The lowest usage of each stream since it has had too many settled events for one check.
    lowest: FxHashMap<QueueId, Held>,
    /// Groups whose use may have changed.
    changed: Vec<GroupKey>,
    /// When each unused group expires.
    idle: BTreeSet<(Millis, GroupKey)>,
    idle_of: FxHashMap<GroupKey, Millis>,
}

impl Retention {
    /// Schedules a check of a queue that has new messages, if it needs one.
    pub(crate) fn grew(&mut self, queue: &Queue) {
        // If the queue keeps leased messages, its timer may cover only those.
        let is_watched = self.age_of.contains_key(&queue.id) && !self.holding.contains(&queue.id);
        let is_due = match queue.id.is_records() {
            true => !is_watched || record_retention::is_over_limit(queue),
            false => must_evict(queue) || (max_age(&queue.options).is_some() && !is_watched),
        };
        if is_due {
            self.due.insert(queue.id);
        }
    }

    /// Schedules the checks that finished messages may require: their records have grown, and a
    /// stream may delete them.
    pub(crate) fn messages_ended(&mut self, state: &State, queue: QueueId) {
        if state.queue(queue).is_some_and(must_evict_settled) {
            self.due.insert(queue);
        }
        if let Some(stream) = state.queue(queue.records()) {
            self.grew(stream);
        }
    }

    /// Reschedules a queue after messages were removed or its options changed.
    pub(crate) fn queue_changed(&mut self, queue: &Queue) {
        self.forget_age(queue.id);
        self.grew(queue);
    }

    /// Schedules the checks that the end of a lease may require. `live` must no longer contain the
    /// lease.
    pub(crate) fn lease_ended(&mut self, key: GroupKey, live: &GroupDispatch) {
        self.leases_gone(key.queue);
        if !is_used(live) {
            self.use_changed(key);
        }
    }

    /// Schedules a check if a queue kept messages only because of leases, some of which have ended.
    pub(crate) fn leases_gone(&mut self, queue: QueueId) {
        if !self.holding.is_empty() && self.holding.contains(&queue) {
            self.due.insert(queue);
        }
    }

    /// Sets the time of a queue's next age check.
    fn schedule_check(&mut self, queue: QueueId, at: Millis) {
        self.forget_age(queue);
        self.ages.insert((at, queue));
        self.age_of.insert(queue, at);
    }

    /// Cancels a queue's age check.
    fn forget_age(&mut self, queue: QueueId) {
        if let Some(at) = self.age_of.remove(&queue) {
            self.ages.remove(&(at, queue));
        }
    }

    /// Drops all state of a deleted queue.
    pub(crate) fn forget(&mut self, queue: QueueId) {
        self.due.remove(&queue);
        self.holding.remove(&queue);
        self.lowest.remove(&queue);
        self.forget_age(queue);
    }

    /// Schedules an idle check of a group whose consumers, options or pause have changed.
    pub(crate) fn use_changed(&mut self, key: GroupKey) {
        self.changed.push(key);
    }

    /// Cancels the idle timer of a group.
    pub(crate) fn forget_group(&mut self, key: GroupKey) {
        if let Some(at) = self.idle_of.remove(&key) {
            self.idle.remove(&(at, key));
        }
    }

    /// Adds the oldest settled events of a stream to `gone`, until the rest fits its limits. `gone`
    /// stays sorted.
    fn add_settled_surplus(&mut self, stream: &Queue, gone: &mut Vec<Seq>) {
        let meta = |seq: Seq| stream.messages().get(seq).expect("it is listed");
        let mut held = Held::by(stream);
        // A batch can add more events than a check usually removes, so a check also removes all that
        // the stream has grown by.
        let lowest = self.lowest.remove(&stream.id).unwrap_or(held);
        let lowest = Held {
            messages: lowest.messages.min(held.messages),
            bytes: lowest.bytes.min(held.bytes),
        };
        if !held.evicts_settled(&stream.options) {
            return;
        }

        let too_old = gone.len();
        for seq in &*gone {
            held.lose(meta(*seq));
        }
        let mut from = 0;
        while held.evicts_settled(&stream.options)
            && let Some(seq) = stream.next_settled_event(from)
        {
            let has_grown = held.messages > lowest.messages || held.bytes > lowest.bytes;
            if gone.len() >= REMOVED_PER_CHECK_MAX && !has_grown {
                self.lowest.insert(stream.id, lowest);
                break;
            }
            if gone[..too_old].binary_search(&seq).is_err() {
                held.lose(meta(seq));
                gone.push(seq);
            }
            from = seq + 1;
        }
        gone.sort_unstable();
    }

    /// Returns when the next check is due.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if !self.due.is_empty() || !self.changed.is_empty() {
            return Some(0);
        }
        let age = self.ages.first().map(|(at, _)| *at);
        let idle = self.idle.first().map(|(at, _)| *at);
        age.into_iter().chain(idle).min()
    }
}

/// Proposes to remove stored messages to make room. `gone` must be in ascending order.
pub(crate) fn propose_removal(queue: &Queue, gone: &[Seq], proposals: &mut Vec<Proposal>) {
    let stored =
        std::iter::successors(Some(queue.first_seq()), |seq| queue.messages().next_at(seq + 1));
    let leading = gone.iter().zip(stored).take_while(|(gone, stored)| *gone == stored).count();
    let (below, between) = gone.split_at(leading);
    if let Some(last) = below.last() {
        proposals.push(Proposal::Floor { queue: queue.id, to: last + 1 });
    }

    for seqs in between.chunks(MESSAGES_PER_ENTRY_MAX) {
        proposals.push(Proposal::Remove {
            queue: queue.id,
            seqs: seqs.to_vec(),
            ending: Ending::MadeRoom,
        });
    }
}

/// Whether a group is in use. Leases count too, because a worker that fetches has no subscription
/// while it handles its messages.
fn is_used(live: &GroupDispatch) -> bool {
    live.consumers > 0 || !live.leased.is_empty()
}

/// Whether a full queue evicts its oldest messages instead of refusing new ones.
fn drops_oldest(options: &QueueOptions) -> bool {
    options.on_full == OnFull::DropOldest
}

/// Whether a queue is over its limits and must evict messages.
fn must_evict(queue: &Queue) -> bool {
    (drops_oldest(&queue.options) && queue.is_over_limits()) || must_evict_settled(queue)
}

/// Whether a stream is over its limits, and has events that no group waits for.
fn must_evict_settled(queue: &Queue) -> bool {
    Held::by(queue).evicts_settled(&queue.options) && queue.next_settled_event(0).is_some()
}

/// Returns the maximum age of messages. Only streams have one.
fn max_age(options: &QueueOptions) -> Option<u64> {
    Some(options.max_age_ms).filter(|age| *age != 0 && options.mode == Mode::Stream)
}

/// A queue's usage, as its limits count it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Held {
    /// The number of messages, including delayed ones.
    pub messages: u64,
    /// The bytes of payloads and headers.
    pub bytes: u64,
}

impl Held {
    /// Returns the current usage of a queue.
    #[must_use]
    pub fn by(queue: &Queue) -> Held {
        Held { messages: queue.stored_messages(), bytes: queue.stored_bytes() }
    }

    /// Subtracts one message.
    pub fn lose(&mut self, meta: MessageMeta) {
        self.messages = self.messages.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(u64::from(meta.size));
    }

    /// Whether a queue with this usage and these options removes its oldest message, once that is
    /// not leased.
    #[must_use]
    pub fn evicts(self, options: &QueueOptions, oldest: MessageMeta, now: Millis) -> bool {
        (self.messages > 1 && self.exceeds(options, 1))
            || max_age(options).is_some_and(|age| oldest.at.saturating_add(age) <= now)
    }

    /// Whether a stream with this usage and these options removes its oldest settled event.
    #[must_use]
    pub fn evicts_settled(self, options: &QueueOptions) -> bool {
        let bytes = if options.keeps_history() { 0 } else { self.bytes };
        options.evicts_settled() && Held { bytes, ..self }.is_over(options, 1)
    }

    /// Whether a queue that drops its oldest messages exceeds its limits multiplied by `times`.
    fn exceeds(self, options: &QueueOptions, times: u64) -> bool {
        drops_oldest(options) && self.is_over(options, times)
    }

    /// Whether it exceeds a limit multiplied by `times`.
    pub(crate) fn is_over(self, options: &QueueOptions, times: u64) -> bool {
        let over = |held: u64, max: u64| max != 0 && held > max.saturating_mul(times);
        over(self.messages, options.max_messages) || over(self.bytes, options.max_bytes)
    }
}

/// The result of a retention check.
#[derive(Debug, Default)]
struct Surplus {
    /// The messages to remove.
    gone: Vec<Seq>,
    /// The messages that stay only because they are leased.
    leased: VecDeque<(Seq, MessageMeta)>,
    /// When the next message reaches its maximum age.
    next: Option<Millis>,
}

impl Dispatch {
    /// Runs the retention checks that are due, and proposes their removals.
    pub(crate) fn apply_retention(
        &mut self,
        state: &State,
        now: Millis,
        proposals: &mut Vec<Proposal>,
    ) {
        while let Some((_, id)) = self.retention.ages.first().copied().filter(|(at, _)| *at <= now)
        {
            self.retention.forget_age(id);
            self.retention.due.insert(id);
        }
        for id in std::mem::take(&mut self.retention.due) {
            match state.queue(id) {
                Some(stream) if id.is_records() => self.trim_records(stream, now, proposals),
                Some(queue) => self.trim_queue(queue, now, proposals),
                None => {}
            }
        }
        self.end_idle_groups(state, now, proposals);
    }

    /// Proposes to delete the records that are too old or too many, or schedules the next check.
    fn trim_records(&mut self, stream: &Queue, now: Millis, proposals: &mut Vec<Proposal>) {
        match record_retention::trim(stream, now, REMOVED_PER_CHECK_MAX as u64) {
            // The stream is checked again when this is applied.
            Trim::Below(to) => proposals.push(Proposal::Floor { queue: stream.id, to }),
            Trim::NotBefore(at) => self.retention.schedule_check(stream.id, at),
            Trim::Nothing => {}
        }
    }

    /// Proposes to remove a queue's surplus messages, or schedules the next check.
    fn trim_queue(&mut self, queue: &Queue, now: Millis, proposals: &mut Vec<Proposal>) {
        let Surplus { mut gone, leased, next } = self.surplus(queue, now);
        self.retention.add_settled_surplus(queue, &mut gone);
        if leased.is_empty() {
            self.retention.holding.remove(&queue.id);
        } else {
            self.retention.holding.insert(queue.id);
        }

        if gone.is_empty() {
            if let Some(at) = next {
                self.retention.schedule_check(queue.id, at);
            }
            return;
        }

        self.note_losses(queue, &gone, now);

        // The queue is checked again when these removals are applied.
        propose_removal(queue, &gone, proposals);
    }

    /// Marks the groups of a stream that have not settled one of `gone`, unless `drop-oldest` asks
    /// for its removal.
    fn note_losses(&mut self, queue: &Queue, gone: &[Seq], now: Millis) {
        if queue.options.mode != Mode::Stream {
            return;
        }
        let is_unintended = |seq: Seq| {
            let ages = max_age(&queue.options).zip(queue.messages().get(seq));
            queue.options.on_full != OnFull::DropOldest
                || ages.is_some_and(|(age, meta)| meta.at.saturating_add(age) <= now)
        };

        for group in queue.groups().values() {
            // The oldest such message is the first to reach the maximum age.
            let above_floor = &gone[gone.partition_point(|seq| *seq < group.ack_floor())..];
            let oldest = above_floor.iter().copied().find(|seq| !group.is_settled(*seq));
            let key = GroupKey { queue: queue.id, group: group.id };
            if oldest.is_some_and(is_unintended)
                && let Some(live) = self.groups.get_mut(&key)
            {
                live.gaps.lost_at = Some(now);
            }
        }
    }

    /// Finds the oldest messages that exceed a queue's limits or maximum age.
    fn surplus(&self, queue: &Queue, now: Millis) -> Surplus {
        let age = max_age(&queue.options);
        let outlives = |meta: MessageMeta, times: u64| {
            Some(meta.at.saturating_add(age?.saturating_mul(times)))
        };
        let is_older =
            |meta: MessageMeta, times: u64| outlives(meta, times).is_some_and(|until| until <= now);
        let mut surplus = Surplus::default();

        // `newer` is the usage from the examined message on, and `all` the usage after the
        // removals.
        let mut newer = Held::by(queue);
        let mut all = Held::by(queue);
        let mut next = queue.messages().next_at(0);
        while let Some(seq) = next {
            if surplus.gone.len() == REMOVED_PER_CHECK_MAX {
                return surplus;
            }
            let meta = queue.messages().get(seq).expect("it is listed");
            next = queue.messages().next_at(seq + 1);
            let is_over_limit = next.is_some() && newer.exceeds(&queue.options, 1);
            if !is_over_limit && !is_older(meta, 1) {
                surplus.next = outlives(meta, 1);
                break;
            }

            newer.lose(meta);
            if self.is_leased(queue, seq) && !is_older(meta, 2) {
                surplus.leased.push_back((seq, meta));
            } else {
                all.lose(meta);
                surplus.gone.push(seq);
            }
        }

        while all.exceeds(&queue.options, 2)
            && let Some((seq, meta)) = surplus.leased.pop_front()
        {
            all.lose(meta);
            surplus.gone.push(seq);
        }

        surplus.gone.sort_unstable();
        let oldest_leased = surplus.leased.front().and_then(|(_, meta)| outlives(*meta, 2));
        surplus.next = surplus.next.into_iter().chain(oldest_leased).min();
        surplus
    }

    /// Whether any group has leased a message.
    fn is_leased(&self, queue: &Queue, seq: Seq) -> bool {
        self.groups.of(queue).any(|live| live.leased.contains_key(&seq))
    }

    /// Updates the idle timers of changed groups, and proposes to delete the expired groups.
    fn end_idle_groups(&mut self, state: &State, now: Millis, proposals: &mut Vec<Proposal>) {
        for key in std::mem::take(&mut self.retention.changed) {
            self.retention.forget_group(key);
            let Some(live) = self.groups.get_mut(&key) else { continue };
            live.idle_since = (live.consumers == 0).then(|| live.idle_since.unwrap_or(now));
            let Some(context) = Context::of(state, key, now) else { continue };
            let expiry = context.queue.options.group_expiry_ms;
            // A paused group does not expire, and its workers get the full period to return
            // afterwards.
            let at = now.max(context.rules().pause().0).saturating_add(expiry);
            if !is_used(live) && expiry != 0 && at != NEVER {
                self.retention.idle.insert((at, key));
                self.retention.idle_of.insert(key, at);
            }
        }
        while let Some((_, key)) = self.retention.idle.first().copied().filter(|(at, _)| *at <= now)
        {
            self.retention.forget_group(key);
            proposals.push(Proposal::DeleteGroup { group: key });
        }
    }
}
