//! The message store of a [`StandIn`](super::StandIn). It does not simulate time.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use qwerq_proto::parts::PARTS_MAX;
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, PRIORITY_DEFAULT, wire};

use crate::codec::wire_time::epoch_millis;
use crate::id::MessageId;
use crate::lease::progress::Watched;
use crate::lease::settlement::Settlement;
use crate::queue::dead_letter::QUEUE_SUFFIX;
use crate::sync::unpoisoned::Unpoisoned;
use crate::testing::options::DeclaredOptions;
use crate::testing::{FailedJob, Outgoing, Parcel};

#[derive(Debug, Clone, Default)]
pub(super) struct Kept {
    /// In publish order. The index is the sequence number.
    messages: Vec<Stored>,
    recorded: Vec<Outgoing>,
    /// The index of the first message with each queue and idempotency key.
    idempotency_keys: HashMap<(String, String), usize>,
    /// The groups of each queue. Status, counts and fan-in follow the first.
    groups: HashMap<String, Vec<String>>,
    /// The jobs that have failed since the last drain.
    failures: Vec<FailedJob>,
    options: DeclaredOptions,
    /// The queue, group and lane of each pause. An empty group and no lane mean all.
    pub(super) pauses: BTreeSet<(String, String, Option<String>)>,
}

/// Identifies a message in one group.
#[derive(Debug, Clone, Copy)]
pub(super) struct JobId {
    place: usize,
    /// The index of the group in its queue.
    group: usize,
}

impl JobId {
    pub(super) fn seq(self) -> u64 {
        self.place as u64
    }
}

#[derive(Debug, Clone)]
struct Stored {
    id: MessageId,
    outgoing: Outgoing,
    published_at: SystemTime,
    /// One for each group of the queue, and at least one.
    jobs: Vec<Job>,
    /// The index of the message that waits for this part, and the part's index.
    part_of: Option<(usize, u32)>,
    /// For each part that this message waits for: whether it was acknowledged, once it has ended.
    parts: Vec<Option<bool>>,
}

/// The state of a message in one group.
#[derive(Debug, Clone)]
struct Job {
    stage: Stage,
    attempt: u32,
    /// Whether it waits for a retry.
    has_failed: bool,
    /// The error of the last failed attempt.
    error: String,
    /// Whether it has failed, and so joins no key run.
    is_isolated: bool,
}

#[derive(Debug, Clone)]
enum Stage {
    Delayed,
    /// Replaced or cancelled.
    Removed,
    Waiting,
    Snoozed,
    Begun {
        watched: Arc<Unpoisoned<Watched>>,
        is_last: bool,
    },
    Acked {
        result: Option<Bytes>,
    },
    /// `reason` is that of a dead letter.
    Failed {
        reason: &'static str,
    },
}

impl Job {
    fn new(stage: Stage) -> Job {
        Job { stage, attempt: 1, has_failed: false, error: String::new(), is_isolated: false }
    }

    fn is_unsettled(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Snoozed | Stage::Begun { .. })
    }
}

impl Stored {
    fn is_delayed(&self) -> bool {
        matches!(self.jobs[0].stage, Stage::Delayed)
    }

    fn holds_unique_key(&self, is_until_finished: bool) -> bool {
        let is_unstarted = matches!(self.jobs[0], Job { stage: Stage::Waiting, attempt: 1, .. });
        let is_unfinished = self.jobs.iter().any(Job::is_unsettled);
        self.is_delayed() || if is_until_finished { is_unfinished } else { is_unstarted }
    }

    fn set_stage(&mut self, stage: &Stage) {
        for job in &mut self.jobs {
            job.stage = stage.clone();
        }
    }

    fn waits_for(&self) -> Option<&wire::Parts> {
        self.outgoing.message.options.flow()?.parts.as_ref()
    }

    /// Whether it requires all of its parts to succeed, and one has not.
    fn is_unmet(&self) -> bool {
        self.waits_for().is_some_and(|parts| parts.require_success)
            && self.parts.iter().any(|part| *part != Some(true))
    }

    fn receipt(&self, place: usize) -> wire::PublishResult {
        wire::PublishResult {
            id: Bytes::copy_from_slice(self.id.as_bytes()),
            seq: Some(place as u64),
            ..wire::PublishResult::default()
        }
    }

    fn parcel(&self, place: usize) -> Parcel {
        let parcel = Parcel::published(&self.outgoing.message)
            .id(self.id)
            .seq(place as u64)
            .published_at(self.published_at);
        let count =
            |end: Option<bool>| self.parts.iter().map(|part| u32::from(*part == end)).sum::<u32>();
        if self.waits_for().is_some() {
            parcel.parts(count(Some(true)), count(Some(false)), count(None))
        } else {
            parcel
        }
    }
}

impl Kept {
    pub(super) fn new(options: DeclaredOptions) -> Kept {
        Kept { options, ..Kept::default() }
    }

    /// Adds a group, which must happen before the first publish.
    pub(super) fn add_group(&mut self, queue: &str, group: &str) {
        let groups = self.groups.entry(queue.to_owned()).or_default();
        if !groups.iter().any(|known| known == group) {
            groups.push(group.to_owned());
        }
    }

    pub(super) fn published(&self) -> Vec<Outgoing> {
        self.recorded.clone()
    }

    pub(super) fn delayed(&self) -> Vec<Outgoing> {
        self.messages
            .iter()
            .filter(|stored| stored.is_delayed())
            .map(|stored| stored.outgoing.clone())
            .collect()
    }

    /// The index of the delayed message of a queue that has this delay key or this id.
    fn holder(&self, queue: &str, delay_key: Option<&str>, id: Option<MessageId>) -> Option<usize> {
        if delay_key.is_none() && id.is_none() {
            return None;
        }
        self.messages.iter().position(|stored| {
            let Stored { id: own, outgoing, .. } = stored;
            let is_meant = (delay_key.is_some()
                && outgoing.message.options.get_delay_key() == delay_key)
                || Some(*own) == id;
            stored.is_delayed() && outgoing.queue == queue && is_meant
        })
    }

    /// Removes that message. Returns whether there was one.
    pub(super) fn remove(
        &mut self,
        queue: &str,
        delay_key: Option<&str>,
        id: Option<MessageId>,
    ) -> bool {
        let Some(place) = self.holder(queue, delay_key, id) else { return false };
        self.messages[place].set_stage(&Stage::Removed);
        true
    }

    /// The index of the message that makes a publish a duplicate: by its unique key, or because it
    /// waits for the same parts.
    fn original(&self, outgoing: &Outgoing) -> Option<usize> {
        let flow = outgoing.message.options.flow()?;
        if let Some(key) = &flow.unique_key {
            let is_until_finished = self.options.is_unique_until_finished(&outgoing.queue);
            return self.messages.iter().position(|stored| {
                let has_key =
                    stored.outgoing.message.options.get_unique_key() == Some(key.as_str());
                has_key
                    && stored.outgoing.queue == outgoing.queue
                    && stored.holds_unique_key(is_until_finished)
            });
        }
        let parts = flow.parts.as_ref()?;
        self.holder(&outgoing.queue, flow.delay_key.as_deref(), None)
            .filter(|place| self.messages[*place].waits_for() == Some(parts))
    }

    /// The index of the message that waits for a part. `None` if the part is late.
    fn bind(
        &self,
        own_queue: &str,
        part: &wire::Part,
    ) -> Result<Option<(usize, u32)>, Box<wire::Error>> {
        let queue = if part.queue.is_empty() { own_queue } else { part.queue.as_str() };
        let id = MessageId::from_slice(&part.id);
        let waits = |place: &usize| {
            self.messages[*place].waits_for().is_some()
                && id.is_none_or(|id| id == self.messages[*place].id)
        };
        match self.holder(queue, Some(part.delay_key.as_str()), None).filter(waits) {
            Some(place) if part.index as usize >= self.messages[place].parts.len() => {
                Err(Box::new(
                    ErrorCode::InvalidArgument.with(format!(
                        "the set has no part {}; count the parts from 0",
                        part.index
                    )),
                ))
            }
            Some(place) => Ok(Some((place, part.index))),
            None if id.is_some() => Ok(None),
            None => Err(Box::new(ErrorCode::MessageNotFound.with(format!(
                "no message of {queue} waits for this part; publish that one first"
            )))),
        }
    }

    /// Publishes the messages of one request. If it is atomic, one refusal undoes all.
    pub(super) fn publish_all(
        &mut self,
        messages: impl Iterator<Item = Outgoing>,
        is_atomic: bool,
    ) -> Vec<wire::PublishResult> {
        let before = is_atomic.then(|| self.clone());
        let results: Vec<_> = messages.map(|outgoing| self.publish(outgoing)).collect();
        let has_refusal = results.iter().any(|result| result.error.is_some());
        let Some(before) = before.filter(|_| has_refusal) else { return results };

        *self = before;
        let other =
            ErrorCode::AtomicRefused.with("another item was refused, and the publish is atomic");
        let refused = |result: wire::PublishResult| wire::PublishResult {
            error: result.error.or_else(|| Some(other.clone())),
            ..wire::PublishResult::default()
        };
        results.into_iter().map(refused).collect()
    }

    pub(super) fn publish(&mut self, outgoing: Outgoing) -> wire::PublishResult {
        let options = &outgoing.message.options;
        let is_later = match (options.delay, options.deliver_at) {
            (None, None) => self.options.delays(&outgoing.queue),
            (delay, at) => {
                delay.is_some_and(|delay| !delay.is_zero())
                    || at.is_some_and(|at| at > SystemTime::now())
            }
        };
        if let Some(text) = contradiction(&outgoing) {
            let error = Some(ErrorCode::InvalidArgument.with(text));
            return wire::PublishResult { error, ..wire::PublishResult::default() };
        }

        let key = options.idempotency_key.clone().map(|key| (outgoing.queue.clone(), key));
        let key = key.filter(|(_, key)| !key.is_empty());
        let repeated = key.as_ref().and_then(|key| self.idempotency_keys.get(key)).copied();
        if repeated.is_some() {
            self.recorded.push(outgoing.clone());
        }
        if let Some(place) = repeated.or_else(|| self.original(&outgoing)) {
            return wire::PublishResult { duplicate: true, ..self.messages[place].receipt(place) };
        }

        let place = self.messages.len();
        let part = options.flow().and_then(|flow| flow.part.as_ref());
        let part_of = match part.map(|part| self.bind(&outgoing.queue, part)).transpose() {
            Ok(bound) => bound.flatten(),
            Err(error) => {
                return wire::PublishResult {
                    error: Some(*error),
                    ..wire::PublishResult::default()
                };
            }
        };
        let late = part.is_some() && part_of.is_none();
        let replaced = self.remove(&outgoing.queue, options.get_delay_key(), None);
        let count = options.flow().and_then(|flow| flow.parts.as_ref()).map(|parts| parts.count);
        let stage = if is_later && count != Some(0) { Stage::Delayed } else { Stage::Waiting };
        let id = options.id.unwrap_or(MessageId((place as u128).to_be_bytes()));
        let parts = vec![None; count.unwrap_or(0) as usize];
        let groups = self.groups.get(&outgoing.queue).map_or(1, Vec::len);
        let jobs = vec![Job::new(stage); groups];
        self.idempotency_keys.extend(key.map(|key| (key, place)));
        self.recorded.push(outgoing.clone());
        self.messages.push(Stored {
            id,
            outgoing,
            published_at: SystemTime::now(),
            jobs,
            part_of,
            parts,
        });
        wire::PublishResult { replaced, late, ..self.messages[place].receipt(place) }
    }

    /// Returns the group's first deliverable message of the highest priority.
    pub(super) fn next_ready(&self, queue: &str, group_name: &str) -> Option<JobId> {
        let group = self.groups.get(queue)?.iter().position(|name| name == group_name)?;
        let mut blocked_keys = BTreeSet::new();
        let mut best: Option<(u8, usize)> = None;
        for (place, stored) in self.messages.iter().enumerate() {
            if stored.outgoing.queue != queue || !stored.jobs[group].is_unsettled() {
                continue;
            }
            let options = &stored.outgoing.message.options;
            if options.ordering_key.as_deref().is_some_and(|key| !blocked_keys.insert(key)) {
                continue;
            }
            let priority = options.get_priority().unwrap_or(PRIORITY_DEFAULT);
            if matches!(stored.jobs[group].stage, Stage::Waiting)
                && best.is_none_or(|(highest, _)| priority > highest)
                && !self.is_paused(queue, group_name, options.get_lane().unwrap_or_default())
            {
                best = Some((priority, place));
            }
        }
        best.map(|(_, place)| JobId { place, group })
    }

    /// Returns the deliverable job `first`, and the waiting jobs of its ordering key that may follow
    /// it in one batch.
    pub(super) fn key_run(&self, first: JobId, group_name: &str, length_max: usize) -> Vec<JobId> {
        let Stored { outgoing: Outgoing { queue, message }, jobs, .. } =
            &self.messages[first.place];
        let key = &message.options.ordering_key;
        let mut run = vec![first];
        if key.is_none() || jobs[first.group].is_isolated {
            return run;
        }

        for (place, stored) in self.messages.iter().enumerate().skip(first.place + 1) {
            let options = &stored.outgoing.message.options;
            let has_key = stored.outgoing.queue == *queue && options.ordering_key == *key;
            if !has_key || !stored.jobs[first.group].is_unsettled() {
                continue;
            }
            let job = &stored.jobs[first.group];
            let may_follow = matches!(job, Job { stage: Stage::Waiting, is_isolated: false, .. })
                && !self.is_paused(queue, group_name, options.get_lane().unwrap_or_default());
            if !may_follow || run.len() == length_max {
                break;
            }
            run.push(JobId { place, ..first });
        }
        run
    }

    /// Keeps a job out of key runs from now on.
    pub(super) fn isolate(&mut self, id: JobId) {
        self.job_mut(id).is_isolated = true;
    }

    fn is_paused(&self, queue: &str, group: &str, lane: &str) -> bool {
        self.pauses.iter().any(|(paused_queue, paused_group, paused_lane)| {
            paused_queue == queue
                && (paused_group.is_empty() || paused_group == group)
                && paused_lane.as_ref().is_none_or(|paused| paused == lane)
        })
    }

    /// Counts the due and unsettled jobs of the queues that have a worker.
    pub(super) fn backlog(&self) -> usize {
        let consumed =
            self.messages.iter().filter(|it| self.groups.contains_key(&it.outgoing.queue));
        consumed.flat_map(|stored| &stored.jobs).filter(|job| job.is_unsettled()).count()
    }

    /// Returns how many attempts the job gets, if qwerq.toml determines that.
    pub(super) fn attempts(&self, id: JobId) -> Option<u32> {
        let queue = &self.messages[id.place].outgoing.queue;
        self.options.attempts(queue, &self.groups.get(queue)?[id.group])
    }

    /// Returns the number of the job's current or next attempt.
    pub(super) fn attempt(&self, id: JobId) -> u32 {
        self.job(id).attempt
    }

    /// Whether the job waits for one of a limited number of retries, which cannot be part of
    /// endless work.
    pub(super) fn is_limited_retry(&self, id: JobId) -> bool {
        self.job(id).has_failed && self.attempts(id) != Some(u32::MAX)
    }

    pub(super) fn is_unsettled(&self, id: JobId) -> bool {
        self.job(id).is_unsettled()
    }

    pub(super) fn last_error(&self, id: JobId) -> &str {
        &self.job(id).error
    }

    pub(super) fn take_failures(&mut self) -> Vec<FailedJob> {
        std::mem::take(&mut self.failures)
    }

    fn job(&self, id: JobId) -> &Job {
        &self.messages[id.place].jobs[id.group]
    }

    fn job_mut(&mut self, id: JobId) -> &mut Job {
        &mut self.messages[id.place].jobs[id.group]
    }

    /// Begins an attempt, and returns its parcel.
    pub(super) fn begin(&mut self, id: JobId, attempts_max: u32) -> Parcel {
        let attempt = self.job_mut(id).attempt;
        let is_last = attempt >= attempts_max;
        let watched = Arc::new(Unpoisoned::new(Watched::default()));
        let parcel = self.messages[id.place].parcel(id.place);
        let parcel = parcel.attempt(attempt).watched(Arc::clone(&watched));
        let job = self.job_mut(id);
        job.stage = Stage::Begun { watched, is_last };
        job.has_failed = false;
        if is_last { parcel.last_attempt() } else { parcel }
    }

    /// Applies the outcome of an attempt.
    pub(super) fn settle(&mut self, id: JobId, settlement: Settlement, result: Option<Bytes>) {
        let job = self.job_mut(id);
        let is_last = matches!(job.stage, Stage::Begun { is_last: true, .. });
        match settlement {
            Settlement::Ack => {
                job.stage = Stage::Acked { result };
                job.error.clear();
                self.count_part(id, true);
            }
            Settlement::Reject { reason } => self.fail(id, "rejected", reason),
            Settlement::Nack { reason, .. } if is_last => self.fail(id, "max-deliveries", reason),
            Settlement::Nack { reason, .. } => {
                job.stage = Stage::Waiting;
                job.attempt += 1;
                job.has_failed = true;
                job.error = reason;
            }
            Settlement::Release => job.stage = Stage::Waiting,
            Settlement::Snooze { .. } => job.stage = Stage::Snoozed,
        }
    }

    fn fail(&mut self, id: JobId, reason: &'static str, error: String) {
        let stored = &self.messages[id.place];
        let queue = stored.outgoing.queue.clone();
        self.failures.push(FailedJob { queue, id: stored.id, error: error.clone() });
        let job = self.job_mut(id);
        job.stage = Stage::Failed { reason };
        job.error = error;
        self.report(id, reason);
        self.count_part(id, false);
    }

    /// Copies a new dead letter to the hidden queue of its handler, if it has one.
    fn report(&mut self, id: JobId, reason: &str) {
        let stored = &self.messages[id.place];
        let source = &stored.outgoing.queue;
        let Some(group) = self.groups.get(source).map(|groups| &groups[id.group]) else { return };
        let queue = report_queue(source, group);
        if self.options.drops(source) || !self.groups.contains_key(&queue) {
            return;
        }

        let job = &stored.jobs[id.group];
        let message = (stored.outgoing.message.clone())
            .header("qwerq-reason", reason)
            .header("qwerq-error", job.error.as_str())
            .header("qwerq-attempts", job.attempt.to_string())
            .header("qwerq-group", group.as_str())
            .header("qwerq-source-queue", source.as_str())
            .header("qwerq-failed-at", prost_types::Timestamp::from(SystemTime::now()).to_string());
        let report = Stored {
            id: stored.id,
            outgoing: Outgoing { queue, message },
            published_at: stored.published_at,
            jobs: vec![Job::new(Stage::Waiting)],
            part_of: None,
            parts: stored.parts.clone(),
        };
        self.messages.push(report);
    }

    /// Counts a part that has ended. After the last one, the message that follows them is due.
    fn count_part(&mut self, id: JobId, is_acknowledged: bool) {
        let part_of = self.messages[id.place].part_of.filter(|_| id.group == 0);
        let Some((place, index)) = part_of else { return };
        let waiting = &mut self.messages[place];
        if waiting.is_delayed() {
            let part = &mut waiting.parts[index as usize];
            *part = Some(is_acknowledged || *part == Some(true));
            if waiting.parts.iter().all(Option::is_some) {
                self.end_delay(place);
            }
        }
    }

    /// Makes a delayed message due. It fails if it requires the success of parts that lack it.
    fn end_delay(&mut self, place: usize) {
        let stored = &mut self.messages[place];
        stored.set_stage(&Stage::Waiting);
        if stored.is_unmet() {
            for group in 0..stored.jobs.len() {
                let error = "not all parts succeeded".to_owned();
                self.fail(JobId { place, group }, "parts-failed", error);
            }
        }
    }

    /// Ends the delays and snoozes of a queue's messages, and returns their number.
    pub(super) fn make_due(&mut self, queue: &str) -> usize {
        let mut count = 0;
        for place in 0..self.messages.len() {
            let stored = &mut self.messages[place];
            if stored.outgoing.queue != queue {
                continue;
            }
            for job in stored.jobs.iter_mut().filter(|job| matches!(job.stage, Stage::Snoozed)) {
                job.stage = Stage::Waiting;
                count += 1;
            }
            if stored.is_delayed() {
                self.end_delay(place);
                count += 1;
            }
        }
        count
    }

    /// The answer to QUEUE_INFO.
    pub(super) fn info(&self, queue: &str) -> wire::QueueInfo {
        let mut info = wire::QueueInfo { name: queue.to_owned(), ..wire::QueueInfo::default() };
        let source = queue.strip_suffix(QUEUE_SUFFIX).filter(|source| !self.options.drops(source));
        for stored in &self.messages {
            if Some(stored.outgoing.queue.as_str()) == source {
                let dead =
                    stored.jobs.iter().filter(|job| matches!(job.stage, Stage::Failed { .. }));
                info.depth += dead.count() as u64;
            }
            if stored.outgoing.queue != queue {
                continue;
            }
            match stored.jobs[0].stage {
                Stage::Waiting => info.ready += 1,
                Stage::Delayed => info.delayed += 1,
                Stage::Snoozed => info.backing_off += 1,
                Stage::Begun { .. } => info.in_flight += 1,
                Stage::Removed | Stage::Acked { .. } | Stage::Failed { .. } => continue,
            }
            info.depth += 1;
        }
        info
    }

    /// The answer to MESSAGE_STATUS.
    pub(super) fn status(
        &self,
        question: &wire::MessageStatus,
    ) -> Result<wire::MessageStatusResponse, Box<wire::Error>> {
        let id = MessageId::from_slice(&question.id);
        let stored = self
            .messages
            .iter()
            .rfind(|stored| Some(stored.id) == id && stored.outgoing.queue == question.queue);
        let job = stored.map(|stored| &stored.jobs[0]);
        let mut status = wire::MessageStatusResponse {
            group: question.group.clone(),
            attempt: job.map_or(1, |job| job.attempt),
            error: job.map(|job| job.error.clone()).unwrap_or_default(),
            published_at_ms: stored.map_or(0, |stored| epoch_millis(stored.published_at)),
            ..Default::default()
        };
        let word = match job.map(|job| &job.stage) {
            None | Some(Stage::Removed) if question.waits => {
                return Err(Box::new(
                    ErrorCode::MessageNotFound
                        .with(format!("the test's queue {} has no such message", question.queue)),
                ));
            }
            None | Some(Stage::Removed) => state::UNKNOWN,
            Some(Stage::Delayed) => state::DELAYED,
            Some(Stage::Waiting) if status.attempt > 1 => state::RETRYING,
            Some(Stage::Waiting) => state::WAITING,
            Some(Stage::Snoozed) => state::SNOOZED,
            Some(Stage::Begun { watched, .. }) => {
                if let Some(last) = watched.lock().progress.last() {
                    status.percent = Some(last.percent.into());
                    status.progress_text.clone_from(&last.text);
                }
                state::IN_FLIGHT
            }
            Some(Stage::Acked { result }) => {
                status.result.clone_from(result);
                outcome::ACKNOWLEDGED.clone_into(&mut status.outcome);
                state::FINISHED
            }
            Some(Stage::Failed { reason }) => {
                let (word, outcome) = if self.options.drops(&question.queue) {
                    (state::FINISHED, outcome::DROPPED)
                } else {
                    (state::DEAD_LETTER, outcome::DEAD_LETTERED)
                };
                if question.waits {
                    let failed = ErrorCode::MessageFailed
                        .with(format!("the message became a dead letter: {}", status.error))
                        .detail("outcome", outcome)
                        .detail("reason", reason)
                        .detail("error", &status.error);
                    return Err(Box::new(failed.detail("attempt", status.attempt)));
                }

                if word == state::DEAD_LETTER {
                    (*reason).clone_into(&mut status.reason);
                }
                outcome.clone_into(&mut status.outcome);
                word
            }
        };
        Ok(wire::MessageStatusResponse { state: word.to_owned(), ..status })
    }
}

/// Returns the name of the hidden queue that a group's dead letter handler consumes.
pub(super) fn report_queue(queue: &str, group: &str) -> String {
    format!("{queue}:{group}:dead-letters")
}

/// Describes the options that no broker accepts together, if the message has them.
fn contradiction(outgoing: &Outgoing) -> Option<&'static str> {
    let options = &outgoing.message.options;
    let has_delay_key = options.get_delay_key().is_some();
    let has_deadline =
        options.deliver_at.is_some() || options.delay.is_some_and(|it| !it.is_zero());
    let parts = options.get_parts();
    if options.get_max_delay().is_some() && (!has_delay_key || parts.is_some()) {
        Some("max_delay needs a delay key, and cannot be combined with parts")
    } else if options.get_unique_key().is_some() && (has_delay_key || options.get_part().is_some())
    {
        Some("a unique key cannot be combined with a delay key or parts")
    } else if parts.is_some_and(|parts| !has_delay_key || !has_deadline || parts.count > PARTS_MAX)
    {
        Some("a message waits for at most 100,000 parts, and needs a delay key and a deadline")
    } else {
        None
    }
}
