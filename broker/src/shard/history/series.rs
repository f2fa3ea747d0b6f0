//! The time series of one queue or of the whole broker.
//!
//! Step `n` ends at the logical time `n` multiplied by the step length.

use std::collections::VecDeque;

use qwerq_core::Millis;

/// The length of a step of the hour.
pub(super) const STEP_MS: Millis = 10_000;

/// The number of such steps in one step of the week.
const STEPS_IN_LONG_STEP: u64 = 60;

/// The unit of a wait time. In milliseconds, 32 bits would overflow after 49 days.
const WAIT_UNIT_MS: u64 = 10;

/// The length of a series, and of its steps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    pub(super) step_ms: Millis,
    steps: usize,
}

pub(super) const HOUR: Scale = Scale { step_ms: STEP_MS, steps: 360 };
pub(super) const WEEK: Scale = Scale { step_ms: STEP_MS * STEPS_IN_LONG_STEP, steps: 7 * 24 * 6 };

/// The maximum memory use of a series' steps.
pub(super) const BYTES_MAX: usize = (HOUR.places() + WEEK.places()) * size_of::<Step>();

impl Scale {
    pub(super) const fn span_ms(self) -> Millis {
        self.step_ms * self.steps as u64
    }

    /// Returns the number of slots, including one for the newest step, which may be incomplete.
    pub(super) const fn places(self) -> usize {
        self.steps + 1
    }
}

/// The metrics of one step. They saturate instead of overflowing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) backlog: u32,
    /// The oldest wait in units of [`WAIT_UNIT_MS`], or 0 if no message waits.
    pub(super) wait: u32,
    pub(super) published: u32,
    pub(super) acked: u32,
    pub(super) failed: u32,
    /// The sum of the times that handlers took for the attempts that ended.
    pub(super) handler_ms: u32,
}

impl Step {
    /// The placeholder for a step without data.
    const GAP: Step =
        Step { backlog: u32::MAX, wait: 0, published: 0, acked: 0, failed: 0, handler_ms: 0 };

    pub(super) fn new(
        backlog: u64,
        wait_ms: Option<u64>,
        [published, acked, failed, handler_ms]: [u64; 4],
    ) -> Step {
        let wait = wait_ms.map_or(0, |ms| (ms / WAIT_UNIT_MS).max(1));
        Step {
            backlog: fit(backlog),
            wait: fit(wait),
            published: fit(published),
            acked: fit(acked),
            failed: fit(failed),
            handler_ms: fit(handler_ms),
        }
    }

    pub(super) fn wait_ms(self) -> u64 {
        u64::from(self.wait) * WAIT_UNIT_MS
    }

    pub(super) fn counts(self) -> [u64; 3] {
        [self.published, self.acked, self.failed].map(u64::from)
    }

    /// Returns the mean handler time, or `None` if no attempt has ended.
    pub(super) fn mean_handler_ms(self) -> Option<u64> {
        u64::from(self.handler_ms).checked_div(u64::from(self.acked) + u64::from(self.failed))
    }

    /// Combines this step with the same step of another queue.
    pub(super) fn sum_with(self, other: Step) -> Step {
        Step {
            backlog: fit(u64::from(self.backlog) + u64::from(other.backlog)),
            ..self.merge_later(other)
        }
    }

    /// Combines this step with a later step of the same queue.
    fn merge_later(self, later: Step) -> Step {
        Step {
            backlog: self.backlog.max(later.backlog),
            wait: self.wait.max(later.wait),
            published: self.published.saturating_add(later.published),
            acked: self.acked.saturating_add(later.acked),
            failed: self.failed.saturating_add(later.failed),
            handler_ms: self.handler_ms.saturating_add(later.handler_ms),
        }
    }

    /// Returns the metrics after `steps` idle steps.
    fn after_idle(self, steps: u64) -> Step {
        Step::new(
            self.backlog.into(),
            (self.wait > 0).then(|| self.wait_ms() + steps * STEP_MS),
            [0; 4],
        )
    }
}

/// Converts with saturation. `u32::MAX` is reserved for [`Step::GAP`].
fn fit(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX).min(u32::MAX - 1)
}

/// Consecutive steps. Memory is allocated only as steps are added.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ring {
    /// The number of the first step.
    pub(super) first: u64,
    pub(super) steps: VecDeque<Step>,
}

impl Ring {
    fn end(&self) -> u64 {
        self.first + self.steps.len() as u64
    }

    /// Merges metrics into a step, and drops the steps that are now too old.
    fn put(&mut self, scale: Scale, number: u64, step: Step) {
        let oldest = (number + 1).saturating_sub(scale.places() as u64);
        while self.first < oldest && self.steps.pop_front().is_some() {
            self.first += 1;
        }
        if self.steps.is_empty() {
            self.first = number;
        }

        let Some(at) = number.checked_sub(self.first).and_then(|at| usize::try_from(at).ok())
        else {
            return;
        };
        if at >= self.steps.capacity() {
            self.steps.reserve_exact((2 * at + 1).min(scale.places()) - self.steps.len());
        }

        self.steps.resize(self.steps.len().max(at + 1), Step::GAP);
        let known = &mut self.steps[at];
        *known = if *known == Step::GAP { step } else { known.merge_later(step) };
    }

    /// Its steps with their numbers, without the gaps.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, Step)> {
        (self.first..).zip(self.steps.iter().copied()).filter(|(_, step)| *step != Step::GAP)
    }

    fn forget_after(&mut self, number: u64) {
        while self.end() > number + 1 && self.steps.pop_back().is_some() {}
    }
}

/// The steps of the last hour and of the last week.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Series {
    /// When its queue was created. After a restore or a repair another queue may have the same id.
    pub(super) created_at: Millis,
    pub(super) hour: Ring,
    pub(super) week: Ring,
    /// The last sample, which is not saved.
    pub(super) last: Step,
}

impl Series {
    pub(super) fn ring(&self, scale: Scale) -> &Ring {
        if scale.step_ms == HOUR.step_ms { &self.hour } else { &self.week }
    }

    /// Adds the sample for a step of the hour.
    pub(super) fn add(&mut self, number: u64, sample: Step) {
        self.hour.put(HOUR, number, sample);
        self.week.put(WEEK, number.div_ceil(STEPS_IN_LONG_STEP), sample);
        self.last = sample;
    }

    /// Adds the steps after `sampled` up to `until`, in which nothing has happened.
    pub(super) fn add_idle(&mut self, sampled: u64, until: u64) {
        let last = self.last;
        let at = |number: u64| last.after_idle(number - sampled);
        for number in (sampled + 1).max(until.saturating_sub(HOUR.steps as u64))..=until {
            self.hour.put(HOUR, number, at(number));
        }
        let first = (sampled + 1).div_ceil(STEPS_IN_LONG_STEP);
        let newest = until.div_ceil(STEPS_IN_LONG_STEP);
        for number in first.max(newest.saturating_sub(WEEK.steps as u64))..=newest {
            self.week.put(WEEK, number, at(until.min(number * STEPS_IN_LONG_STEP)));
        }
        self.last = at(until);
    }

    /// Drops the steps that lie in the future because the clock was set back while the node did not
    /// lead.
    pub(super) fn forget_after(&mut self, now: Millis) {
        self.hour.forget_after(now / HOUR.step_ms + 1);
        self.week.forget_after(now / WEEK.step_ms + 1);
    }
}
