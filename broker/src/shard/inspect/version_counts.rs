//! Counts a queue's waiting, delayed and dead messages by contract version, in bounded steps.
//!
//! The version is stored with the payload, so the count has to read every message. In return,
//! publishes pay nothing for it. A message that moves between two steps may be missed, but is never
//! counted twice.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use qwerq_core::stored::Fields;
use qwerq_core::{DelayedKey, Queue, QueueId, Seq, Space};
use qwerq_definition::Place as State;
use qwerq_proto::{Opcode, wire};

use super::{Reader, Step, View};
use crate::dead_letter::SOURCE_QUEUE;
use crate::runtime;
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::connections::reply::{self, Handled};
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::{queue_of, version_with};
use crate::written_version::{version_owner, written_version};

/// How long one place is counted. After that, the result is a lower bound.
const PLACE_TIME: Duration = Duration::from_secs(2);

/// The messages of one kind that are left to count.
#[derive(Debug)]
enum Place {
    Waiting(Range<Seq>),
    /// The delayed messages after this one.
    Delayed(Option<DelayedKey>),
    /// Dead letters in this queue.
    Dead(QueueId, Range<Seq>),
}

/// A count in progress.
#[derive(Debug)]
pub(in crate::shard) struct VersionCounter {
    queue: QueueId,
    /// The last one is counted first.
    places: Vec<Place>,
    /// When the count of the current place began.
    began: Option<Instant>,
    counts: BTreeMap<u32, wire::SchemaCount>,
    is_incomplete: bool,
}

/// A SCHEMA_COUNTS request.
#[derive(Debug)]
pub(in crate::shard) struct CountJob {
    requester: Requester,
    counter: VersionCounter,
}

impl View<'_> {
    pub(in crate::shard) fn schema_counts(
        &self,
        requester: Requester,
        name: &str,
    ) -> Handled<CountJob> {
        Ok(CountJob { requester, counter: self.version_counter(queue_of(self.state, name)?) })
    }

    /// Begins to count the messages that a queue has now.
    pub(in crate::shard) fn version_counter(&self, queue: &Queue) -> VersionCounter {
        let mut places = vec![Place::Waiting(0..queue.next_seq()), Place::Delayed(None)];
        let own = self.state.queue_named(&queue.dlq_name());
        for holder in own.into_iter().chain(self.state.named_dead_letter_queue(queue)) {
            places.push(Place::Dead(holder.id, 0..holder.next_seq()));
        }
        VersionCounter {
            queue: queue.id,
            places,
            began: None,
            counts: BTreeMap::new(),
            is_incomplete: false,
        }
    }

    /// Returns the version of `queue` that a message of `holder` has, or 0 if it has none of them.
    /// Returns `None` for a message of another queue that shares the dead letter queue.
    fn counted_version(&self, queue: &Queue, holder: &Queue, message: Fields<'_>) -> Option<u32> {
        let is_own = holder.id == queue.id;
        if !is_own && message.header(SOURCE_QUEUE) != Some(&*queue.name) {
            return None;
        }

        let registry = &self.deps.registry;
        let record = if is_own && version_owner(queue, message) == Some(&*queue.name) {
            queue.schemas().version(message.schema_version())
        } else {
            written_version(self.state, registry, holder, message)
                .and_then(|written| version_with(registry, queue, written.contract.fingerprint()))
        };
        Some(record.map_or(0, |record| record.version))
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn count_step(
        &mut self,
        mut job: Box<CountJob>,
        meter: &mut Meter,
    ) -> Result<Step<CountJob>, Fault> {
        Ok(match self.count_versions(&mut job.counter, meter, |_, _, _, _| {})? {
            Some(counts) => {
                Step::Done(reply::frame(job.requester, Opcode::SchemaCountsResponse, &counts))
            }
            None => Step::Continue(job),
        })
    }

    /// Continues a count. Returns `None` if it needs another step. `visit` gets each message with
    /// its state, its version and the name of the queue that holds it.
    pub(in crate::shard) fn count_versions(
        &mut self,
        counter: &mut VersionCounter,
        meter: &mut Meter,
        mut visit: impl FnMut(State, u32, &str, Fields<'_>),
    ) -> Result<Option<wire::SchemaCounts>, Fault> {
        while !counter.places.is_empty() {
            let began = *counter.began.get_or_insert_with(runtime::now);
            while self.count_next(counter, meter, &mut visit)? {
                if !meter.should_yield() {
                    continue;
                }
                if runtime::since(began) < PLACE_TIME {
                    return Ok(None);
                }
                counter.is_incomplete = true;
                break;
            }
            counter.places.pop();
            counter.began = None;
        }

        let versions = counter.counts.values().copied().collect();
        Ok(Some(wire::SchemaCounts { versions, incomplete: counter.is_incomplete }))
    }

    /// Counts the next message of the current place. Returns `false` if there is none.
    fn count_next(
        &mut self,
        counter: &mut VersionCounter,
        meter: &mut Meter,
        visit: &mut impl FnMut(State, u32, &str, Fields<'_>),
    ) -> Result<bool, Fault> {
        let view = self.view;
        let Some(queue) = view.state.queue(counter.queue) else { return Ok(false) };
        let Some(place) = counter.places.last_mut() else { return Ok(false) };
        let Some((holder, space, number)) = place.advance(view, queue) else { return Ok(false) };

        let state = match place {
            Place::Waiting(_) => State::Waiting,
            Place::Delayed(_) => State::Delayed,
            Place::Dead(..) => State::Dead,
        };
        let version = self.read_message((holder.id, space), number, |stored| {
            meter.count(stored.len());
            let message = Fields::of(stored);
            view.counted_version(queue, holder, message)
                .inspect(|version| visit(state, *version, &holder.name, message))
        })?;
        if let Some(version) = version.flatten() {
            let zero = wire::SchemaCount { version, ..wire::SchemaCount::default() };
            state.count_in(counter.counts.entry(version).or_insert(zero));
        }
        Ok(true)
    }
}

impl Place {
    /// Moves past the next message, and returns where it is stored.
    fn advance<'a>(&mut self, view: View<'a>, queue: &'a Queue) -> Option<(&'a Queue, Space, u64)> {
        let (holder, left) = match self {
            Place::Delayed(after) => {
                let key = queue.delayed().after(*after)?;
                *after = Some(key);
                return Some((queue, Space::Delayed, key.number));
            }
            Place::Waiting(left) => (queue, left),
            Place::Dead(holder, left) => (view.state.queue(*holder)?, left),
        };
        let seq = holder.messages().next_at(left.start).filter(|seq| *seq < left.end)?;
        left.start = seq + 1;
        Some((holder, Space::Live, seq))
    }
}
