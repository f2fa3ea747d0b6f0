//! Finds the stored messages and schedules that new code would misread or could not decode. A field
//! that they merely lose is no harm.

use qwerq::Peeked;
use qwerq_contracts::compatibility::{Conversion, Effect};
use qwerq_contracts::registry::Side;
use qwerq_contracts::{Contract, Unknown};
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::{ErrorCode, STORED_RULE, wire};

use super::Check;
use super::clients::{new_differences, reused_number};
use super::harm::{Cause, Harms};
use crate::commands::apply::plan::{Plan, Typed, Usage};
use crate::output::note;

/// How many waiting, delayed and dead messages each are read, if the verdict depends on their values.
const SAMPLE_MAX: usize = 10_000;

/// The number of messages to request at once.
const PAGE: u32 = 500;

const DRAIN: &str = "drain these messages first, or add a field under a new number";

impl Check<'_> {
    pub(super) async fn stored_harms(
        &self,
        plan: &Plan,
        usage: &Usage,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        self.schedule_harms(plan, usage, harms);
        let Some(counts) = &usage.counts else {
            let queue = &plan.queue;
            note(format!("warning: the token may not check the messages of {queue}"));
            return Ok(());
        };

        let mut stored = counts.versions.clone();
        if counts.incomplete && stored.iter().all(|count| count.version != usage.active) {
            // The newest messages are the ones that were not counted.
            stored.push(wire::SchemaCount { version: usage.active, ..Default::default() });
        }
        for count in stored {
            let Some(writer) = usage.version(count.version) else { continue };
            for cause in self.addition_causes(usage, &writer.contract) {
                harms.with(&cause).messages.push(count);
            }
            self.misread_harms(&plan.queue, usage, &writer.contract, count, harms).await?;
        }
        Ok(())
    }

    /// Returns the new fields that reuse a number of `writer`, or are required and missing in it.
    fn addition_causes(&self, usage: &Usage, writer: &Contract) -> Vec<Cause> {
        let active = &usage.active_version().contract;
        let additions = usage.candidate.contract.additions(Side::Message, active, writer, None);
        let renumber = "give it another number in the .proto file, and reserve this one";
        let mut causes: Vec<_> =
            additions.reused.iter().map(|it| reused_number(it, renumber)).collect();
        for path in &additions.missing {
            causes.extend(self.required.get(path).map(|reason| Cause::required(path, reason)));
        }
        causes
    }

    async fn misread_harms(
        &self,
        queue: &str,
        usage: &Usage,
        writer: &Contract,
        count: wire::SchemaCount,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        let mut new = new_differences(usage, Side::Message, writer);
        new.retain(|difference| difference.effect <= Effect::Narrowed);
        if new.is_empty() {
            return Ok(());
        }

        // A difference that affects even an empty payload affects all of them.
        let reading = usage.candidate.contract.reading(writer, None);
        if reading.misread(&[]).is_some() {
            for difference in new.iter().filter(|it| it.effect == Effect::Misread) {
                harms.with(&Cause::misread(difference, DRAIN)).messages.push(count);
            }
            return Ok(());
        }

        // A narrower type, or a change inside a oneof, affects only some.
        let mut first = None;
        let is_misread = |message: &Peeked| {
            let is_written = message.schema_version == count.version;
            let found =
                reading.misread(&message.payload).filter(|it| is_written && new.contains(it));
            first = first.or(found);
            found.is_some()
        };
        let misread = self.count_sample(queue, is_misread).await?;
        if let Some(difference) = first {
            let count = wire::SchemaCount { version: count.version, ..misread };
            harms.with(&Cause::misread(difference, DRAIN)).messages.push(count);
        }
        Ok(())
    }

    fn schedule_harms(&self, plan: &Plan, usage: &Usage, harms: &mut Harms<'_>) {
        if plan.kept_bodies.is_empty() {
            return;
        }
        let missing = self.addition_causes(usage, &usage.active_version().contract);
        for (name, conversion) in &plan.kept_bodies {
            let mut causes = missing.clone();
            if let Conversion::Lossy(difference) = conversion {
                causes.push(Cause::misread(difference, "give the schedule a new `body`"));
            }
            for cause in &causes {
                harms.with(cause).schedules.push(name.clone());
            }
        }
    }

    /// Finds the messages of an untyped queue that its first contract cannot decode.
    pub(super) async fn untyped_harms(
        &self,
        queue: &str,
        candidate: &Typed,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        let contract = &candidate.contract;
        let is_invalid = |it: &Peeked| contract.validate(&it.payload, Unknown::Accept).is_err();
        let invalid = self.count_sample(queue, is_invalid).await?;
        if invalid != wire::SchemaCount::default() {
            let cause = Cause {
                rule: STORED_RULE.to_owned(),
                path: contract.message_type().to_owned(),
                what: "stored messages cannot be decoded as this type".to_owned(),
                instead: "drain them before you start typed consumers".to_owned(),
            };
            harms.with(&cause).messages.push(invalid);
        }
        Ok(())
    }

    /// Counts the messages that `is_hit` selects, among the first of each kind.
    async fn count_sample(
        &self,
        queue: &str,
        mut is_hit: impl FnMut(&Peeked) -> bool,
    ) -> Result<wire::SchemaCount, qwerq::Error> {
        let dead = match self.count_live(&format!("{queue}{DLQ_SUFFIX}"), &mut is_hit).await {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::QueueNotFound | ErrorCode::Forbidden)
                ) =>
            {
                0
            }
            counted => counted?,
        };
        let waiting = self.count_live(queue, &mut is_hit).await?;

        let mut delayed = 0;
        let mut read = 0;
        let mut after = None;
        while read < SAMPLE_MAX {
            let page = self.client.peek_delayed(queue, after.as_deref(), PAGE).await?;
            read += page.messages.len();
            delayed += page.messages.iter().filter(|it| is_hit(&it.message)).count() as u64;
            let Some(next) = page.next else { break };
            after = Some(next);
        }
        Ok(wire::SchemaCount { version: 0, waiting, delayed, dead })
    }

    async fn count_live(
        &self,
        queue: &str,
        is_hit: &mut impl FnMut(&Peeked) -> bool,
    ) -> Result<u64, qwerq::Error> {
        let mut hits = 0;
        let mut read = 0;
        let mut from = 0;
        while read < SAMPLE_MAX {
            let messages = self.client.peek(queue, from, PAGE).await?;
            let Some(last) = messages.last() else { break };
            from = last.seq + 1;
            read += messages.len();
            hits += messages.iter().filter(|message| is_hit(message)).count() as u64;
        }
        Ok(hits)
    }
}
