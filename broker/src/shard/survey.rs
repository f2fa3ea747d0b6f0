//! The job that reads the stored messages on which the verdicts of some cases depend.
//!
//! For each case it counts what new limits and filters remove (`filters/effect.rs`), and then passes
//! the messages of the queue and of its copies to their probes.

use qwerq_core::stored::Fields;
use qwerq_definition::{ContractUsage, Place, Probe, Unread};
use qwerq_proto::mask::Reveal;
use tokio::sync::oneshot;

use super::filters::effect::EffectCount;
use super::inspect::version_counts::VersionCounter;
use super::jobs::budget::Meter;
use super::jobs::{Job, Remainder};
use super::screen::Screen;
use super::{Fault, Shard};
use crate::change::review::Case;
use crate::session::Requester;
use crate::token::Right;

/// A survey in progress.
pub struct Survey {
    pub(super) requester: Requester,
    /// Whether it may read masked values, if the token manages the queue.
    reveal: Reveal,
    cases: Vec<Case>,
    connection: oneshot::Sender<Vec<Case>>,
    /// The index of the current case.
    current: usize,
    step: Step,
}

/// The progress of the current case.
enum Step {
    Begin,
    Effect(Box<EffectCount>),
    /// The index of a probe, and its count once that has begun.
    Probe(usize, Option<Box<Examination>>),
}

/// The count of one queue's messages by version.
struct Examination {
    counter: VersionCounter,
    screen: Screen,
    may_read: bool,
    /// Whether the token may read masked values. It is asked once, because that is audited.
    may_reveal: Option<bool>,
}

impl Survey {
    /// Returns the job, and the receiver of its cases.
    pub(crate) fn of(
        requester: Requester,
        reveal: Reveal,
        cases: Vec<Case>,
    ) -> (Box<Survey>, oneshot::Receiver<Vec<Case>>) {
        let (connection, surveyed) = oneshot::channel();
        (
            Box::new(Survey {
                requester,
                reveal,
                cases,
                connection,
                current: 0,
                step: Step::Begin,
            }),
            surveyed,
        )
    }

    /// Continues the current case. Returns `false` if it must wait for the next turn.
    fn advance(&mut self, shard: &mut Shard, meter: &mut Meter) -> Result<bool, Fault> {
        let (requester, reveal) = (self.requester, self.reveal);
        let case = &mut self.cases[self.current];
        match &mut self.step {
            Step::Begin if case.needs_effect() => {
                let screen = shard.view().screen_with(requester, &case.change.after.name, reveal);
                self.step = Step::Effect(Box::new(shard.begin_effect(case, screen)));
            }
            Step::Begin => self.step = Step::Probe(0, None),
            Step::Effect(count) => {
                if !shard.count_effect(count, case, meter)? {
                    return Ok(false);
                }
                self.step = Step::Probe(0, None);
            }
            Step::Probe(index, _) if *index == case.probes.len() => {
                self.current += 1;
                self.step = Step::Begin;
            }
            Step::Probe(index, begun) => {
                let asks = case.asks();
                let usage = if *index == 0 {
                    &mut case.usage.own
                } else {
                    &mut case.usage.copies[*index - 1]
                };
                if let Some(probe) = &case.probes[*index] {
                    *begun = begun.take().or_else(|| {
                        Examination::begin(
                            shard,
                            (requester, reveal),
                            &usage.queue,
                            asks && *index == 0,
                        )
                    });
                    if let Some(examination) = begun
                        && !examination.resume(shard, asks.then_some(probe), usage, meter)?
                    {
                        return Ok(false);
                    }
                }
                self.step = Step::Probe(*index + 1, None);
            }
        }
        Ok(true)
    }
}

impl Job for Survey {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        while self.current < self.cases.len() {
            if !self.advance(shard, meter)? || meter.is_spent() {
                return Ok(Some(self));
            }
        }
        drop(self.connection.send(self.cases));
        Ok(None)
    }
}

impl Examination {
    /// Returns `None` if the queue is gone, or if the token may not count its messages. It always may
    /// if the queue is the `subject` of a verdict.
    fn begin(
        shard: &Shard,
        (requester, reveal): (Requester, Reveal),
        name: &str,
        is_subject: bool,
    ) -> Option<Box<Examination>> {
        let view = shard.view();
        let principal = view.principal(requester).ok()?;
        let queue = view
            .state
            .queue_named(name)
            .filter(|_| is_subject || principal.may(Right::Check, name))?;
        Some(Box::new(Examination {
            counter: view.version_counter(queue),
            screen: view
                .screen_with(requester, name, reveal)
                .unwrap_or_else(|_| view.plain_screen(name)),
            may_read: principal.may(Right::Look, name) || principal.may(Right::Contract, name),
            may_reveal: None,
        }))
    }

    /// Returns whether all messages are counted.
    fn resume(
        &mut self,
        shard: &mut Shard,
        probe: Option<&Probe>,
        usage: &mut ContractUsage,
        meter: &mut Meter,
    ) -> Result<bool, Fault> {
        let Examination { counter, screen, may_read, may_reveal } = self;
        let stored = &mut usage.stored;
        let examine = |place: Place, version: u32, holder: &str, message: Fields<'_>| {
            let Some(probe) = probe.filter(|probe| probe.reads(version)) else { return };
            if !*may_read {
                stored.unread = Some(Unread::Forbidden);
                return;
            }
            let real = message.payload().0;
            let masked = screen.masked_payload(holder, message);
            let mut payload = masked.as_deref().unwrap_or(real);
            if let Some(field) =
                masked.as_ref().and_then(|masked| probe.masked_field(version, masked))
            {
                if !*may_reveal.get_or_insert_with(|| screen.permit_search_by(field).is_ok()) {
                    stored.unread.get_or_insert_with(|| Unread::Masked(field.to_owned()));
                    return;
                }
                payload = real;
            }
            probe.examine(place, version, payload, stored);
        };
        let Some(counts) = shard.reader().count_versions(counter, meter, examine)? else {
            return Ok(false);
        };
        usage.stored.counts = counts;
        Ok(true)
    }
}
