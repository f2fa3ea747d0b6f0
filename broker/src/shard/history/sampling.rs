//! Takes the samples. At the end of each step the leader makes a pass over all queues, a few in
//! each turn.
//!
//! An idle shard sets no timer and takes no samples. It fills in those steps later from the last
//! sample.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use qwerq_core::{Millis, Queue, QueueId};
use rustc_hash::{FxHashMap, FxHashSet};

use super::choice::{Candidate, Score, Severity, choose};
use super::file::{self, Unsaved};
use super::marks::{Kind, Mark};
use super::series::{STEP_MS, Series, Step};
use super::{History, QUEUES_MAX};
use crate::metrics::{Activity, Baseline, QueueStats};
use crate::problems::{Surroundings, check_queue};
use crate::shard::Shard;
use crate::shard::inspect::router_failures::RouterFailures;

/// The number of queues that one turn samples, so that other commands wait much less than a
/// millisecond.
const QUEUES_PER_TURN: usize = 250;

/// The history, and the state of its sampling.
#[derive(Default)]
pub(in crate::shard) struct Recorder {
    pub(super) history: History,
    /// The path that it is saved to, if any.
    file: Option<PathBuf>,
    phase: Phase,
    /// The number of the last recorded step.
    done: u64,
    /// Whether a batch was applied since the last pass began.
    pub(in crate::shard) has_entries: bool,
    /// The numbers of deliveries and of leases when the last pass began. They change without an
    /// entry.
    deliveries: (u64, u64),
    queues: FxHashMap<QueueId, QueueSampling>,
}

#[derive(Default)]
enum Phase {
    /// The node does not lead.
    #[default]
    Off,
    /// Nothing has happened since the last pass.
    Idle,
    /// A pass is needed at the end of the current step.
    Due,
    Sampling(Box<Pass>),
}

/// One pass through all queues.
struct Pass {
    number: u64,
    /// The name of the last queue so far.
    after: Arc<str>,
    sum: Step,
    candidates: Vec<Candidate>,
    /// `None` if all queues get a series, so that their problems do not matter.
    surroundings: Option<Surroundings>,
}

/// The recorder's state for each queue, with or without a series.
#[derive(Default)]
struct QueueSampling {
    /// The counters at the last sample.
    counted: [u64; 4],
    score: Score,
    /// The number of the step that was sampled last.
    sampled: u64,
    /// The traffic at the start and at the end of that step.
    traffic: [Traffic; 2],
}

impl QueueSampling {
    /// Returns the counters at the start of `done`, the last complete step.
    fn traffic_before(&self, done: u64) -> Traffic {
        let [start, end] = self.traffic;
        // An idle step has no sample, because its counters are those of the previous one.
        if self.sampled < done { end } else { start }
    }
}

/// The counters of [`Activity`] that have a live rate.
#[derive(Clone, Copy, Default)]
struct Traffic {
    published: u64,
    delivered: u64,
    read: u64,
    acked: u64,
    dead_lettered: u64,
}

impl From<Activity> for Traffic {
    fn from(
        Activity { published, delivered, read, acked, dead_lettered, .. }: Activity,
    ) -> Traffic {
        Traffic { published, delivered, read, acked, dead_lettered }
    }
}

impl From<Traffic> for Activity {
    fn from(Traffic { published, delivered, read, acked, dead_lettered }: Traffic) -> Activity {
        Activity { published, delivered, read, acked, dead_lettered, ..Activity::default() }
    }
}

impl Recorder {
    /// Loads the history from the data directory.
    pub(in crate::shard) fn load(data_dir: &Path) -> Recorder {
        let path = data_dir.join(file::NAME);
        let history = file::load(&path);
        let queues = history
            .queues
            .iter()
            .map(|(queue, series)| {
                (*queue, QueueSampling { score: Score::of(series), ..QueueSampling::default() })
            })
            .collect();
        Recorder { history, file: Some(path), queues, ..Recorder::default() }
    }

    /// Returns a queue's count of acks as it was 10 to 20 seconds ago.
    pub(in crate::shard) fn acked_at_baseline(&self, queue: QueueId) -> u64 {
        self.queues.get(&queue).map_or(0, |known| known.traffic_before(self.done).acked)
    }

    /// Forgets a queue that was deleted.
    pub(in crate::shard) fn forget(&mut self, queue: QueueId) {
        self.queues.remove(&queue);
        self.history.queues.remove(&queue);
        self.history.marks.0.retain(|mark| mark.queue != Some(queue));
    }

    /// Adds the steps that have ended while nothing happened.
    pub(super) fn catch_up(&mut self, now: Millis) {
        let number = now / STEP_MS;
        if matches!(self.phase, Phase::Idle) && number > self.done {
            let History { broker, queues, .. } = &mut self.history;
            queues
                .values_mut()
                .chain([broker])
                .for_each(|series| series.add_idle(self.done, number));
            self.done = number;
        }
    }

    /// Stops recording when the node stops leading, which leaves a gap.
    pub(in crate::shard) fn pause(&mut self, now: Millis) {
        self.catch_up(now);
        self.phase = Phase::Off;
    }
}

impl Shard {
    /// Starts recording when the node begins to serve. `what` is the text of the mark. Another
    /// leader or a repair may have deleted queues in the meantime.
    pub(in crate::shard) fn begin_history(&mut self, what: &str) {
        let now = self.clock.now();
        let state = &self.state;
        let recorder = &mut self.history;
        let created_at = |queue: &QueueId| state.queue(*queue).map(|queue| queue.created_at);
        let History { broker, queues, marks } = &mut recorder.history;
        queues.retain(|queue, series| created_at(queue) == Some(series.created_at));
        for series in queues.values_mut().chain([broker]) {
            series.forget_after(now);
        }
        marks.0.retain(|mark| {
            mark.at <= now
                && mark.queue.is_none_or(|queue| created_at(&queue).is_some_and(|at| at <= mark.at))
        });
        marks.add(Mark::new(now, Kind::Start, None, "", what));
        recorder.queues.retain(|queue, _| created_at(queue).is_some());
        recorder.phase = Phase::Due;
        recorder.done = now / STEP_MS;
    }

    /// Ends recording when the shard stops. A last pass samples the incomplete step.
    pub(in crate::shard) fn end_history(&mut self) -> Option<Unsaved> {
        let path = self.history.file.take()?;
        self.finish_pass();
        if matches!(self.history.phase, Phase::Due) {
            self.begin_pass(self.clock.now() / STEP_MS + 1);
            self.finish_pass();
        }
        self.history.pause(self.clock.now());
        Some(Unsaved::new(path, std::mem::take(&mut self.history.history)))
    }

    /// Returns the counters at the start of the last complete step, 10 to 20 seconds ago. Returns
    /// `None` if the node does not lead.
    pub(crate) fn baseline(&mut self) -> Option<Baseline> {
        let now = self.clock.now();
        self.history.catch_up(now);
        if matches!(self.history.phase, Phase::Off) {
            return None;
        }

        let done = self.history.done;
        let counters = self.history.queues.iter().filter_map(|(id, known)| {
            Some((Arc::clone(&self.state.queue(*id)?.name), known.traffic_before(done).into()))
        });
        Some(Baseline {
            age_ms: now.saturating_sub(done.saturating_sub(1) * STEP_MS),
            queues: counters.collect(),
        })
    }

    fn finish_pass(&mut self) {
        while matches!(self.history.phase, Phase::Sampling(_)) {
            self.continue_pass();
        }
    }

    /// How long until the history needs a turn.
    pub(in crate::shard) fn until_history_due(&self) -> Option<Duration> {
        match self.history.phase {
            Phase::Off | Phase::Idle => None,
            Phase::Due => Some(Duration::from_millis(
                ((self.history.done + 1) * STEP_MS).saturating_sub(self.clock.now()),
            )),
            Phase::Sampling(_) => Some(Duration::ZERO),
        }
    }

    /// Advances the sampling at the end of each turn.
    pub(in crate::shard) fn sample_history(&mut self) {
        if matches!(self.history.phase, Phase::Due) {
            let number = self.clock.now() / STEP_MS;
            if number > self.history.done {
                self.begin_pass(number);
            }
        }
        if matches!(self.history.phase, Phase::Sampling(_)) {
            self.continue_pass();
        }
        if matches!(self.history.phase, Phase::Idle)
            && (self.history.has_entries || self.history.deliveries != self.deliveries())
        {
            self.history.catch_up(self.clock.now());
            self.history.phase = Phase::Due;
        }
    }

    fn deliveries(&self) -> (u64, u64) {
        (self.deps.metrics.consumed.get(), self.leader.dispatch.in_flight())
    }

    fn begin_pass(&mut self, number: u64) {
        let deps = &self.deps;
        let surroundings = (self.state.queue_count() > QUEUES_MAX)
            .then(|| Surroundings::of(&deps.registry, &deps.metrics, &deps.calls));
        let pass = Pass {
            number,
            after: Arc::from(""),
            sum: Step::default(),
            candidates: Vec::new(),
            surroundings,
        };
        self.history.deliveries = self.deliveries();
        self.history.phase = Phase::Sampling(Box::new(pass));
        self.history.has_entries = false;
    }

    fn continue_pass(&mut self) {
        let Phase::Sampling(mut pass) = std::mem::replace(&mut self.history.phase, Phase::Idle)
        else {
            return;
        };
        let now = self.clock.now();
        let after = Arc::clone(&pass.after);
        let before = pass.candidates.len();
        let mut routers = RouterFailures::default();
        for queue in self.state.queues_after(&after).take(QUEUES_PER_TURN) {
            let stats = self.view().stats_in_pass(queue, false, &mut routers);
            let wait_ms = self.view().oldest_wait_ms(queue, now);
            let severity = pass
                .surroundings
                .as_ref()
                .map_or(Severity::None, |surroundings| self.severity(queue, &stats, surroundings));
            let known = self.history.queues.entry(queue.id).or_default();
            let counters = [
                stats.activity.published,
                stats.activity.acked,
                stats.activity.failed,
                stats.handler_ms,
            ];
            let counts = [0, 1, 2, 3].map(|at| counters[at].saturating_sub(known.counted[at]));
            let backlog = if stats.is_stream {
                stats.backlog
            } else {
                stats.backlog.saturating_sub(stats.delayed)
            };
            let sample = Step::new(backlog, wait_ms, counts);
            known.counted = counters;
            known.sampled = pass.number;
            known.traffic = [known.traffic[1], stats.activity.into()];
            known.score.update(now, sample, severity);
            let rank = known.score.rank(self.history.history.queues.contains_key(&queue.id));
            pass.candidates.push(Candidate { queue: queue.id, sample, rank });
            if !queue.is_dlq() {
                pass.sum = pass.sum.sum_with(sample);
            }
            pass.after = stats.name;
        }

        match pass.candidates.len() - before {
            QUEUES_PER_TURN => self.history.phase = Phase::Sampling(pass),
            _ => self.end_pass(*pass),
        }
    }

    fn severity(&self, queue: &Queue, stats: &QueueStats, surroundings: &Surroundings) -> Severity {
        let dlq = self
            .state
            .queue_named(&queue.dlq_name())
            .map(|dlq| self.view().queue_stats(dlq, false));
        match check_queue(stats, dlq.as_ref(), surroundings)
            .problems
            .first()
            .map(|worst| worst.severity())
        {
            None => Severity::None,
            Some("bad") => Severity::Bad,
            Some(_) => Severity::Warn,
        }
    }

    fn end_pass(&mut self, Pass { number, sum, mut candidates, .. }: Pass) {
        let History { broker, queues, .. } = &mut self.history.history;
        broker.add(number, sum);
        choose(&mut candidates);
        let chosen: FxHashSet<QueueId> =
            candidates.iter().map(|candidate| candidate.queue).collect();
        queues.retain(|queue, _| chosen.contains(queue));
        for candidate in candidates {
            // It may have been deleted during the pass.
            let Some(queue) = self.state.queue(candidate.queue) else { continue };
            let series = queues
                .entry(queue.id)
                .or_insert_with(|| Series { created_at: queue.created_at, ..Series::default() });
            series.add(number, candidate.sample);
        }
        self.history.done = number;
    }
}
