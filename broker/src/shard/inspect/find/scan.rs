//! [`FindJob`]: scans the hashes of a queue in bounded steps, and verifies each candidate against
//! its stored form.
//!
//! Messages move between steps: from the delayed set into the queue, on to a dead letter and a
//! record, and back by a redrive. Each move assigns a new position. After its first pass the job
//! therefore scans the new arrivals, until a single step has done so for all locations. The reply
//! is built in that step, so it misses no message in transit. The job keeps only locations, so it
//! needs little memory.
//!
//! MESSAGE_STATUS looks only for an id, so it takes its candidates from the
//! [`qwerq_core::IdCache`].

use std::ops::Range;

use qwerq_core::record::Record;
use qwerq_core::stored::Fields;
use qwerq_core::{
    Candidates, DelayedKey, FindHashes, MessageId, Millis, Probe, Queue, QueueId, Seq, Space,
};
use qwerq_proto::{Opcode, name, wire};

use crate::dead_letter::{GROUP, SOURCE_QUEUE};
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::connections::reply::{self, NoReply};
use crate::shard::find_field::FindField;
use crate::shard::inspect::{Reader, Step, View};
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::queue_not_found;
use crate::shard::screen::Screen;

/// The number of delayed messages that count as one unit of work, like a chunk of other messages.
const DELAYED_AT_ONCE: usize = 256;

/// The number of passes after which the job replies even though it was interrupted. Only a busy
/// queue without hashes needs that many.
const PASSES_MAX: u8 = 4;

/// The units of work after which a later pass yields to other commands. Each chunk, message and
/// [`UNIT_BYTES`] read is one unit.
const CATCH_UP_UNITS: usize = 1_000;
const UNIT_BYTES: usize = 8 << 10;

/// The maximum number of messages with the same id and time that MESSAGE_STATUS keeps per location.
const DUPLICATES_MAX: usize = 16;

/// How much older than a message a chunk must be to contain no newer message. Their clocks differ
/// slightly.
const SLACK_MS: Millis = 1_000;

/// A store of messages with positions, which the scan searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Queue,
    NamedDeadLetters,
    OwnDeadLetters,
    Records,
}

/// All sources, in the order in which a message moves through them.
const SOURCES: [Source; 4] =
    [Source::Queue, Source::NamedDeadLetters, Source::OwnDeadLetters, Source::Records];

/// The location of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Delayed(DelayedKey),
    Stored(Source, QueueId, Seq),
}

/// A message that matches.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hit {
    pub(super) place: Place,
    pub(super) published_at: Millis,
    /// The kind of match, as `Tracked` reports it.
    pub(super) matched: &'static str,
    /// The size of its stored form.
    pub(super) bytes: usize,
}

/// The request that a job answers.
#[derive(Debug)]
enum Purpose {
    /// A FIND. `in_field` is the value in the form that the `find_by` field would hold.
    Find { value: String, in_field: Option<String>, field: FindField, max: usize },
    /// A MESSAGE_STATUS. `group` is the requested group, which is empty if the queue has none.
    Status { request: wire::MessageStatus, group: String },
}

/// Where the scan continues.
#[derive(Debug, Clone)]
enum Stage {
    /// After this delayed message.
    Delayed(Option<DelayedKey>),
    /// Below this number of a delayed message, in a search for this id.
    DelayedById(MessageId, u64),
    /// At the end of the source with this index.
    Before(usize),
    /// At the end of this range of the source with this index.
    Within(usize, Range<Seq>),
}

/// A FIND or a MESSAGE_STATUS.
#[derive(Debug)]
pub(in crate::shard) struct FindJob {
    pub(super) requester: Requester,
    pub(super) screen: Screen,
    pub(super) queue: QueueId,
    pub(super) name: String,
    purpose: Purpose,
    id: Option<MessageId>,
    probe: Probe,
    stage: Stage,
    /// For each source, the position at which the next pass begins.
    covered: [Seq; SOURCES.len()],
    /// The number of completed passes.
    passes: u8,
    /// Whether other commands have run since this pass began.
    is_interrupted: bool,
    /// The units of work done in this step.
    units: usize,
    pub(super) hits: Vec<Hit>,
    /// The number of hits in the location that is being scanned.
    hits_here: usize,
    /// Whether a location had more hits than were kept.
    pub(super) has_more: bool,
}

impl FindJob {
    pub(super) fn for_value(
        requester: Requester,
        screen: Screen,
        queue: &Queue,
        field: FindField,
        id: Option<MessageId>,
        value: &str,
        max: usize,
    ) -> FindJob {
        let is_hidden = screen.is_masking() && screen.is_secret_field(field.source());
        let in_field = field.value_named(value).filter(|_| !is_hidden);
        let probe =
            Probe::for_values(id, field.source(), [value, in_field.as_deref().unwrap_or(value)]);
        FindJob::new(
            requester,
            screen,
            queue,
            Purpose::Find { value: value.to_owned(), in_field, field, max },
            id,
            probe,
        )
    }

    pub(super) fn for_status(
        requester: Requester,
        screen: Screen,
        queue: &Queue,
        id: MessageId,
        request: wire::MessageStatus,
        group: String,
    ) -> FindJob {
        let purpose = Purpose::Status { request, group };
        FindJob {
            stage: Stage::DelayedById(id, u64::MAX),
            ..FindJob::new(requester, screen, queue, purpose, Some(id), Probe::for_id(id))
        }
    }

    fn new(
        requester: Requester,
        screen: Screen,
        queue: &Queue,
        purpose: Purpose,
        id: Option<MessageId>,
        probe: Probe,
    ) -> FindJob {
        FindJob {
            requester,
            screen,
            queue: queue.id,
            name: queue.name.to_string(),
            purpose,
            id,
            probe,
            stage: Stage::Delayed(None),
            covered: [0; SOURCES.len()],
            passes: 0,
            is_interrupted: false,
            units: 0,
            hits: Vec::new(),
            hits_here: 0,
            has_more: false,
        }
    }

    /// Returns the kind of match if a candidate really matches.
    fn verify(
        &self,
        holder: &str,
        place: Place,
        hashes: FindHashes,
        stored: &[u8],
    ) -> Option<&'static str> {
        let fields = Fields::of(stored);
        let source = if let Place::Stored(source, ..) = place { source } else { Source::Queue };
        if source == Source::NamedDeadLetters
            && fields.header(SOURCE_QUEUE) != Some(self.name.as_str())
        {
            return None;
        }

        let has_id = self.id.is_some_and(|id| fields.id() == Some(id.0));
        match &self.purpose {
            Purpose::Find { .. } if has_id => Some("id"),
            Purpose::Find { value, in_field, field, .. } => match field.value_in(fields, hashes) {
                Some(found) if in_field.as_deref() == Some(&*found) => {
                    // The field may be a secret in the queue that a dead letter comes from.
                    let hides = self.screen.hides_field(holder, stored, field.source());
                    (!hides).then_some("field")
                }
                None if fields.ordering_key() == value.as_str() => {
                    (!self.screen.hides_key(holder, stored, value)).then_some("ordering-key")
                }
                _ => None,
            },
            Purpose::Status { .. } if !has_id => None,
            Purpose::Status { group, .. } => {
                let ended_by = match source {
                    Source::Queue => None,
                    Source::NamedDeadLetters | Source::OwnDeadLetters => fields.header(GROUP),
                    Source::Records => {
                        Some(Record::decode(stored).ok()?.group).filter(|group| !group.is_empty())
                    }
                };
                (group.is_empty() || ended_by.is_none_or(|ended_by| ended_by == group))
                    .then_some("id")
            }
        }
    }

    /// Keeps a hit. MESSAGE_STATUS keeps only those of the newest message.
    fn keep(&mut self, hit: Hit) {
        if let (Purpose::Status { .. }, Some(newest)) =
            (&self.purpose, self.hits.first().map(|newest| newest.published_at))
        {
            if hit.published_at < newest {
                return;
            }
            if hit.published_at > newest {
                self.hits.clear();
                self.hits_here = 0;
            }
        }
        self.hits.push(hit);
        self.hits_here += 1;
    }

    /// Whether the current location has produced more hits than a reply can hold.
    fn has_enough(&self) -> bool {
        self.hits_here
            > if let Purpose::Find { max, .. } = self.purpose { max } else { DUPLICATES_MAX }
    }

    /// Ends the scan of the current location, and continues with the source at this index.
    fn go_to(&mut self, source: usize) {
        self.has_more |= self.has_enough();
        self.stage = Stage::Before(source);
        self.hits_here = 0;
    }

    fn count(&mut self, meter: &mut Meter, bytes: usize) {
        meter.count(bytes);
        self.units += 1 + bytes / UNIT_BYTES;
    }

    /// Whether the step should end. A later pass is short, so it is not interrupted just because
    /// the turn has little time left.
    fn should_yield(&self, meter: &Meter) -> bool {
        if self.passes == 0 { meter.should_yield() } else { self.units >= CATCH_UP_UNITS }
    }
}

impl Reader<'_> {
    /// Runs one step of the job, and returns its reply once the scan has ended.
    pub(in crate::shard) fn find_step(
        &mut self,
        mut job: Box<FindJob>,
        meter: &mut Meter,
    ) -> Result<Step<FindJob>, Fault> {
        if self.view.state.queue(job.queue).is_none() {
            return Ok(Step::Done(reply::error(job.requester, &queue_not_found(&job.name))));
        }
        job.units = 0;
        loop {
            match job.stage.clone() {
                Stage::Delayed(after) => self.scan_delayed(&mut job, after, meter)?,
                Stage::DelayedById(id, end) => self.scan_delayed_block(&mut job, id, end, meter)?,
                Stage::Before(source) if source < SOURCES.len() => {
                    let end =
                        self.view.source_queue(&job, SOURCES[source]).map_or(0, Queue::next_seq);
                    let start = std::mem::replace(&mut job.covered[source], end);
                    job.stage = Stage::Within(source, start..end);
                    continue;
                }
                Stage::Before(_) => {
                    job.passes += 1;
                    if !std::mem::take(&mut job.is_interrupted) || job.passes == PASSES_MAX {
                        return self.conclude(&job, meter);
                    }
                    job.units = 0;
                    job.go_to(0);
                    continue;
                }
                Stage::Within(source, seqs) => self.scan_chunk(&mut job, source, seqs, meter)?,
            }
            if job.should_yield(meter) {
                job.is_interrupted = true;
                return Ok(Step::Continue(job));
            }
        }
    }

    fn conclude(&mut self, job: &FindJob, meter: &mut Meter) -> Result<Step<FindJob>, Fault> {
        let to = job.requester;
        let answered = match &job.purpose {
            Purpose::Find { value, max, .. } => self
                .reply_to_find(job, value, *max, meter)
                .map(|found| self.view.reply_if_fits(to, Opcode::Found, &found)),
            Purpose::Status { request, .. } => self
                .status_of(job, request, meter)
                .map(|status| self.view.reply_if_fits(to, Opcode::MessageStatusResponse, &status)),
        };
        match answered {
            Ok(reply) => Ok(Step::Done(reply)),
            Err(NoReply::Deferred) => Ok(Step::Abandoned),
            Err(NoReply::Refused(error)) => Ok(Step::Done(reply::error(to, &error))),
            Err(NoReply::Fault(fault)) => Err(fault),
        }
    }

    /// Scans some delayed messages, up to the first candidate.
    fn scan_delayed(
        &mut self,
        job: &mut FindJob,
        after: Option<DelayedKey>,
        meter: &mut Meter,
    ) -> Result<(), Fault> {
        let mut last = None;
        let mut candidate = None;
        for (key, message) in self
            .view
            .state
            .queue(job.queue)
            .expect("the step has found it")
            .delayed()
            .behind(after)
            .take(DELAYED_AT_ONCE)
        {
            last = Some(key);
            if job.probe.may_match(message.properties) {
                candidate = Some((key, message.properties.find));
                break;
            }
        }

        job.count(meter, 0);
        if let Some((key, hashes)) = candidate {
            self.examine(job, Place::Delayed(key), hashes, meter)?;
        }
        if last.is_none() || job.has_enough() {
            job.go_to(0);
        } else {
            job.stage = Stage::Delayed(last);
        }
        Ok(())
    }

    /// Scans the newest block of delayed messages below the number `end`, until the step must end.
    fn scan_delayed_block(
        &mut self,
        job: &mut FindJob,
        id: MessageId,
        end: u64,
        meter: &mut Meter,
    ) -> Result<(), Fault> {
        let queue = self.view.state.queue(job.queue).expect("the step has found it");
        let Some(found) = self.id_cache.candidates(queue, Space::Delayed, 0..end, 0, id) else {
            job.go_to(0);
            return Ok(());
        };

        job.count(meter, 0);
        for key in found.seqs.iter().rev().filter_map(|number| queue.delayed().key_of(*number)) {
            self.examine(job, Place::Delayed(key), FindHashes::NONE, meter)?;
            if job.has_enough() {
                job.go_to(0);
                return Ok(());
            }
            if job.should_yield(meter) {
                job.stage = Stage::DelayedById(id, key.number);
                return Ok(());
            }
        }
        job.stage = Stage::DelayedById(id, found.from);
        Ok(())
    }

    /// Scans the newest chunk among `seqs`, until the step must end.
    fn scan_chunk(
        &mut self,
        job: &mut FindJob,
        at: usize,
        seqs: Range<Seq>,
        meter: &mut Meter,
    ) -> Result<(), Fault> {
        let source = SOURCES[at];
        let probe = if source == Source::Records { job.probe.without_keys() } else { job.probe };
        // Any message that is newer than a MESSAGE_STATUS hit arrived in its source after that hit
        // was published.
        let newest = job.hits.first().filter(|_| matches!(job.purpose, Purpose::Status { .. }));
        let since = newest
            .map_or(0, |hit| self.view.clock.since(hit.published_at).saturating_sub(SLACK_MS));
        let found = self.view.source_queue(job, source).and_then(|queue| {
            let candidates = match (&job.purpose, job.id) {
                (Purpose::Status { .. }, Some(id)) => {
                    self.id_cache.candidates(queue, Space::Live, seqs.clone(), since, id)
                }
                _ => queue.messages().candidates(seqs.clone(), since, &probe),
            };
            Some((queue.id, candidates?))
        });
        let Some((id, Candidates { from, seqs: candidates })) = found else {
            job.go_to(at + 1);
            return Ok(());
        };

        job.count(meter, 0);
        for seq in candidates.into_iter().rev() {
            let facts = self.view.state.queue(id).and_then(|queue| queue.messages().get(seq));
            self.examine(
                job,
                Place::Stored(source, id, seq),
                facts.map_or(FindHashes::NONE, |facts| facts.properties.find),
                meter,
            )?;
            if job.has_enough() {
                job.go_to(at + 1);
                return Ok(());
            }
            if job.should_yield(meter) {
                job.stage = Stage::Within(at, seqs.start..seq);
                return Ok(());
            }
        }
        job.stage = Stage::Within(at, seqs.start..from);
        Ok(())
    }

    /// Reads a candidate, and keeps it if it matches. A damaged one matches nothing.
    fn examine(
        &mut self,
        job: &mut FindJob,
        place: Place,
        hashes: FindHashes,
        meter: &mut Meter,
    ) -> Result<(), Fault> {
        let holder = self.view.holder_at(job.queue, place);
        let read = |stored: &[u8]| {
            let hit = |matched| Hit {
                place,
                published_at: Fields::of(stored).published_at(),
                matched,
                bytes: stored.len(),
            };
            (
                stored.len(),
                Fields::of(stored).id(),
                job.verify(holder, place, hashes, stored).map(hit),
            )
        };
        let (bytes, id, hit) = self.read_at(job.queue, place, read)?.unwrap_or_default();
        job.count(meter, bytes);
        if let Some(id) = id.map(MessageId) {
            match place {
                Place::Delayed(key) => {
                    self.id_cache.learn((job.queue, Space::Delayed), key.number, id)
                }
                Place::Stored(_, queue, seq) => self.id_cache.learn((queue, Space::Live), seq, id),
            }
        }

        if let Some(hit) = hit {
            job.keep(hit);
        }
        Ok(())
    }

    /// Passes the message at `place` to `read`. Returns `None` if it is gone or damaged.
    pub(super) fn read_at<T>(
        &mut self,
        queue: QueueId,
        place: Place,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        match place {
            Place::Delayed(key)
                if self
                    .view
                    .state
                    .queue(queue)
                    .is_some_and(|queue| queue.delayed().get(key).is_some()) =>
            {
                self.read_message((queue, Space::Delayed), key.number, read)
            }
            Place::Stored(_, id, seq)
                if self.view.state.queue(id).is_some_and(|queue| queue.messages().has(seq)) =>
            {
                self.read_message((id, Space::Live), seq, read)
            }
            _ => Ok(None),
        }
    }
}

impl<'a> View<'a> {
    /// Returns the name of the queue that holds a place. Records belong to their `queue`.
    pub(super) fn holder_at(&self, queue: QueueId, place: Place) -> &'a str {
        let holder = match place {
            Place::Stored(Source::NamedDeadLetters | Source::OwnDeadLetters, holder, _) => holder,
            Place::Stored(Source::Queue | Source::Records, ..) | Place::Delayed(_) => queue,
        };
        self.state.queue(holder).map_or("", |holder| &holder.name)
    }

    /// Returns the queue that currently holds the messages of a source, if any.
    fn source_queue(&self, job: &FindJob, source: Source) -> Option<&'a Queue> {
        let state = self.state;
        let queue = self.state.queue(job.queue)?;
        match source {
            Source::Queue => Some(queue),
            Source::NamedDeadLetters => state.named_dead_letter_queue(queue),
            Source::OwnDeadLetters => {
                state.queue_named(&format!("{}{}", job.name, name::DLQ_SUFFIX))
            }
            Source::Records => state.records(queue),
        }
    }
}
