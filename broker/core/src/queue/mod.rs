//! One queue's durable state: options, stored messages, groups, remembered idempotency keys,
//! contract.

pub(crate) mod declaration;
pub(crate) mod handled;
pub(crate) mod handler;
mod held_back;
pub(crate) mod lane_census;
pub(crate) mod lane_counts;
pub(crate) mod memory;
pub mod options;
pub(crate) mod rate;
mod redrive_copies;
pub(crate) mod schema;
mod settled_events;
mod stored_options;
mod unused_offsets;
pub mod wire_options;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use crate::collections::interval::IntervalSet;
use crate::controls::Controls;
use crate::dedup::Dedup;
use crate::dedup::retries::{Retries, RetryKey};
use crate::delayed::Delayed;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::format::Format;
use crate::fan_in::relation::Relations;
use crate::fan_in::roster::Rosters;
use crate::group::Group;
use crate::ids::{GroupId, MessageId, Millis, QueueId, Seq};
use crate::messages::Messages;
use crate::options::{DedupWindow, OnFailure, QueueOptions};
use crate::queue::declaration::Declaration;
use crate::queue::handler::Handler;
use crate::queue::lane_counts::LaneCounts;
use crate::queue::schema::Schemas;
use crate::queue::settled_events::{Events, SettledEvents};

const VERSION: u8 = 1;

/// The version of a row that ends with a [`Handler`].
const HANDLER_VERSION: u8 = Format::HANDLERS.0;

/// The suffix of the name of a queue's own dead letter queue.
const DLQ_SUFFIX: &str = ".dlq";

/// The suffix of the name of a FIFO queue of SQS.
const FIFO_SUFFIX: &str = ".fifo";

/// The invariant check recounts at most this many lanes. It runs at startup, where a second copy of
/// the counts may not fit into memory.
const RECOUNTED_LANES_MAX: usize = 65_536;

/// A queue or stream.
#[derive(Debug, Clone)]
pub struct Queue {
    /// Its number.
    pub id: QueueId,
    /// Its name.
    pub name: Arc<str>,
    /// Its options.
    pub options: QueueOptions,
    /// When it was created.
    pub created_at: Millis,
    pub(crate) next_seq: Seq,
    pub(crate) messages: Messages,
    /// The positions of redriven copies, while the queue [hides them](Queue::hides_copies).
    pub(crate) hidden_copies: IntervalSet,
    /// The offsets that a stream has left out after a restore or a recovery.
    pub(crate) unused_offsets: IntervalSet,
    /// Every settlement or removal of a stream's event must update this set.
    settled_events: SettledEvents,
    /// The unmatched messages that wait for room as dead letters. Every removal must update it.
    held_back: Events,
    /// The number that the next delayed message gets.
    pub(crate) next_delayed: u64,
    pub(crate) delayed: Delayed,
    pub(crate) relations: Relations,
    pub(crate) rosters: Rosters,
    /// Every addition or removal of a message, delayed or not, must update these counts.
    pub(crate) stored_lanes: LaneCounts,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    pub(crate) group_names: BTreeMap<String, GroupId>,
    pub(crate) dedup: Dedup,
    pub(crate) retries: Retries,
    pub(crate) schemas: Schemas,
    pub(crate) controls: Controls,
    /// The records of `apply`, by slot.
    pub(crate) declarations: BTreeMap<String, Declaration>,
    /// Set if this is the hidden queue with the reports of a dead letter handler.
    pub(crate) handler: Option<Box<Handler>>,
}

impl Queue {
    pub(crate) fn new(
        id: QueueId,
        name: Arc<str>,
        options: QueueOptions,
        created_at: Millis,
    ) -> Queue {
        Queue {
            id,
            name,
            options,
            created_at,
            next_seq: 0,
            messages: Messages::default(),
            hidden_copies: IntervalSet::default(),
            unused_offsets: IntervalSet::default(),
            settled_events: SettledEvents::default(),
            held_back: Events::default(),
            next_delayed: 0,
            delayed: Delayed::default(),
            relations: Relations::default(),
            rosters: Rosters::default(),
            stored_lanes: LaneCounts::default(),
            groups: BTreeMap::new(),
            group_names: BTreeMap::new(),
            dedup: Dedup::default(),
            retries: Retries::default(),
            schemas: Schemas::default(),
            controls: Controls::default(),
            declarations: BTreeMap::new(),
            handler: None,
        }
    }

    /// Returns the position that the next message gets.
    #[must_use]
    pub fn next_seq(&self) -> Seq {
        self.next_seq
    }

    /// Returns the index of the stored messages.
    #[must_use]
    pub fn messages(&self) -> &Messages {
        &self.messages
    }

    /// Returns the index of the delayed messages.
    #[must_use]
    pub fn delayed(&self) -> &Delayed {
        &self.delayed
    }

    /// Returns the debounce and fan-in relations of its messages.
    #[must_use]
    pub fn relations(&self) -> &Relations {
        &self.relations
    }

    /// Returns the number that the next delayed message gets.
    #[must_use]
    pub fn next_delayed(&self) -> u64 {
        self.next_delayed
    }

    /// Whether it has ever held a message. A cancelled delayed message does not count.
    #[must_use]
    pub fn has_held_messages(&self) -> bool {
        self.next_seq > 0 || self.delayed.count() > 0
    }

    /// Whether it is the `.dlq` of another queue.
    #[must_use]
    pub fn is_dlq(&self) -> bool {
        self.name.ends_with(DLQ_SUFFIX)
    }

    /// Returns the name of the source queue, if this is its `.dlq`.
    #[must_use]
    pub fn source_name(&self) -> Option<&str> {
        self.name.strip_suffix(DLQ_SUFFIX)
    }

    /// Returns the name of its `.dlq`, which holds its dead letters unless it [names another
    /// queue](crate::State::named_dead_letter_queue).
    #[must_use]
    pub fn dlq_name(&self) -> String {
        format!("{}{DLQ_SUFFIX}", self.name)
    }

    /// Returns the effective `on_failure`. Dead letters are never dead-lettered again.
    #[must_use]
    pub fn on_failure(&self) -> OnFailure {
        if self.is_dlq() { OnFailure::RetryForever } else { self.options.on_failure }
    }

    /// Returns the dead letter handler whose reports it holds, if it is such a hidden queue.
    #[must_use]
    pub fn handler(&self) -> Option<&Handler> {
        self.handler.as_deref()
    }

    /// Returns the only group of a queue of reports.
    ///
    /// # Panics
    /// Panics if the queue has no group.
    #[must_use]
    pub fn group_of_reports(&self) -> &Group {
        self.groups.values().next().expect("a queue of reports has a group")
    }

    /// Returns the groups by id.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<GroupId, Group> {
        &self.groups
    }

    /// Looks up a group by name.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.get(self.group_names.get(name)?)
    }

    /// Returns the versions of its contract.
    #[must_use]
    pub fn schemas(&self) -> &Schemas {
        &self.schemas
    }

    /// Returns the controls of a group, or those of the queue if `group` is `None`. Returns `None`
    /// if the group does not exist.
    #[must_use]
    pub fn controls(&self, group: Option<GroupId>) -> Option<&Controls> {
        group.map_or(Some(&self.controls), |group| Some(&self.groups.get(&group)?.controls))
    }

    pub(crate) fn controls_mut(&mut self, group: Option<GroupId>) -> Option<&mut Controls> {
        group.map_or(Some(&mut self.controls), |group| {
            Some(&mut self.groups.get_mut(&group)?.controls)
        })
    }

    /// Returns the window that applies to its idempotency keys. In a FIFO queue of SQS, `auto` means
    /// five minutes, because its clients expect that an equal message is stored again after that.
    #[must_use]
    pub fn dedup_window(&self) -> DedupWindow {
        match self.options.dedup_window {
            DedupWindow::Auto if self.name.ends_with(FIFO_SUFFIX) => {
                DedupWindow::Fixed(DedupWindow::AUTO_MIN_MS)
            }
            window => window,
        }
    }

    /// Returns the age up to which it remembers idempotency keys at `now`, in milliseconds.
    #[must_use]
    pub fn keys_last_ms(&self, now: Millis) -> u64 {
        self.dedup.lifetime.current_ms(now)
    }

    /// Whether it remembers any idempotency key.
    #[must_use]
    pub fn remembers_keys(&self) -> bool {
        !self.dedup.is_empty()
    }

    /// Returns the idempotency key of the delayed message with this id.
    #[must_use]
    pub fn key_of_delayed(&self, id: MessageId) -> Option<&str> {
        self.dedup.key_of_delayed(id)
    }

    /// Returns the ids of the delayed messages whose idempotency keys it remembers.
    pub fn delayed_with_keys(&self) -> impl Iterator<Item = MessageId> {
        self.dedup.delayed_ids()
    }

    /// Counts the messages below the position `to`, and the delayed ones below the number
    /// `delayed_to`.
    #[must_use]
    pub fn stored_below(&self, to: Seq, delayed_to: u64) -> u64 {
        let later = self.messages.count_in(to..self.next_seq);
        let later_delayed: u64 = self
            .delayed
            .numbers()
            .map(|run| run.end.saturating_sub(run.start.max(delayed_to)))
            .sum();
        self.stored_messages() - later - later_delayed
    }

    /// Returns the positions of those `messages` that have left the queue, but whose idempotency
    /// keys are still remembered.
    #[must_use]
    pub fn remembered_among(&self, messages: &BTreeSet<(Seq, MessageId)>) -> Vec<Seq> {
        let Some((first, last)) = messages.first().zip(messages.last()) else { return Vec::new() };
        let positions = self.dedup.messages(first.0..last.0.saturating_add(1));
        let gone = positions
            .filter(|message| messages.contains(message) && self.messages.get(message.0).is_none());
        let mut found: Vec<_> = gone.map(|(seq, _)| seq).collect();
        found.sort_unstable();
        found
    }

    /// Returns the position of the message with this idempotency key. Returns `None` if the key is
    /// unknown or its message is still delayed.
    #[must_use]
    pub fn remembered(&self, key: &str) -> Option<Seq> {
        match RetryKey::parse(key) {
            Some(key) => self.retries.get(&key, 0)?.1,
            None => self.dedup.stored(self.dedup.hash(key))?.seq,
        }
    }

    /// Returns the position of the first stored message, or `next_seq` if the queue is empty.
    #[must_use]
    pub fn first_seq(&self) -> Seq {
        self.messages.next_at(0).unwrap_or(self.next_seq)
    }

    /// Returns a group's backlog: the number of messages that it has not settled. All of them are
    /// stored.
    #[must_use]
    pub fn lag(&self, group: &Group) -> u64 {
        group.lag(self.next_seq)
    }

    /// Returns whether every group has settled a position, and a range from there on with the same
    /// answer.
    pub(crate) fn is_settled_by_all(&self, seq: Seq) -> (bool, Range<Seq>) {
        let mut end = Seq::MAX;
        for group in self.groups.values() {
            match group.next_unsettled(seq) {
                unsettled if unsettled == seq => {
                    return (false, seq..group.settled.next_start(seq).unwrap_or(Seq::MAX));
                }
                unsettled => end = end.min(unsettled),
            }
        }
        (true, seq..end)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(if self.handler.is_some() { HANDLER_VERSION } else { VERSION });
        put_bytes(out, self.name.as_bytes());
        put_varint(out, self.created_at);
        put_varint(out, self.next_seq);
        put_varint(out, self.next_delayed);
        put_varint(out, u64::from(self.schemas.active));
        self.options.encode(out);
        if let Some(handler) = &self.handler {
            handler.encode(out);
        }
    }

    pub(crate) fn decode(id: QueueId, from: &mut Decoder<'_>) -> Result<Queue, DecodeError> {
        let version = from.byte()?;
        if version > VERSION && version != HANDLER_VERSION {
            return Err(DecodeError::Newer { what: "queue version", number: u64::from(version) });
        }

        let name = from.text()?.into();
        let created_at = from.varint()?;
        let next_seq = from.varint()?;
        let next_delayed = from.varint()?;
        let active = from.u32("active version")?;
        let options = QueueOptions::decode(from)?;
        let mut queue = Queue::new(id, name, options, created_at);
        queue.next_seq = next_seq;
        queue.next_delayed = next_delayed;
        queue.schemas.active = active;
        if version == HANDLER_VERSION {
            queue.handler = Some(Box::new(Handler::decode(from)?));
        }
        Ok(queue)
    }

    pub(crate) fn check_invariants(&self) {
        for group in self.groups.values() {
            group.check_invariants(self.next_seq);
        }
        assert_eq!(
            self.groups.len(),
            self.group_names.len(),
            "queue `{}`: groups and their names differ",
            self.name
        );
        assert!(
            self.stored_lanes.lanes() > RECOUNTED_LANES_MAX
                || self.stored_lanes == self.count_lanes(0),
            "queue `{}`: the counts of its lanes differ from its messages",
            self.name
        );
        assert!(
            self.are_settled_events_exact(),
            "stream `{}`: its settled events differ from those of its groups",
            self.name
        );
        assert!(
            self.is_held_back_exact(),
            "queue `{}`: a held-back message is gone, or a group waits for it",
            self.name
        );
        assert_eq!(
            self.dedup.counted,
            self.dedup.usage(),
            "queue `{}`: the totals of idempotency keys are out of date",
            self.name
        );
        assert!(
            self.dedup.are_old_keys_counted(),
            "queue `{}`: the counts of old idempotency keys differ from its keys",
            self.name
        );
        assert!(
            self.first_seq() <= self.next_seq,
            "queue `{}`: a message lies beyond next_seq",
            self.name
        );
    }
}
