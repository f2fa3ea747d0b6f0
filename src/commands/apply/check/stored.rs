//! Finds the stored messages and schedules that new code would misread or could not decode. A field
//! that they merely lose is no harm, unless it is the member of a oneof or the value of an enum.

use std::collections::BTreeMap;

use qwerq_contracts::compatibility::{Conversion, Difference, Effect, Reading};
use qwerq_contracts::registry::Side;
use qwerq_contracts::{Contract, Unknown};
use qwerq_proto::mask::{self, MASK};
use qwerq_proto::{ErrorCode, STORED_RULE, wire};
use qwerq_text::quantity::counted;

use super::Check;
use super::clients::{new_differences, reused_number};
use super::harm::{Cause, Harms};
use super::scan::{Place, Scanned, scan};
use crate::commands::apply::plan::{Plan, Typed, Usage};
use crate::output::note;

const DRAIN: &str = "drain these messages first, or add a field under a new number";

/// The id of the harm that stored messages have a removed oneof member or enum value.
const CHOICE_RULE: &str = "choice-removed";

/// How the candidate reads one version, with the differences that only some payloads suffer from.
type Probes = BTreeMap<u32, (Reading, Vec<Difference>)>;

impl Check<'_> {
    pub(super) async fn stored_harms(
        &self,
        plan: &Plan,
        usage: &Usage,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        self.schedule_harms(plan, usage, harms);
        self.message_harms(&plan.queue, usage, harms).await?;
        for (name, copy) in &usage.copies {
            let mut of_copy = harms.for_copy(name);
            match self.message_harms(name, copy, &mut of_copy).await {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => {}
                checked => checked?,
            }
            harms.add_copy(of_copy);
        }

        if usage.unlisted_copies > 0 {
            note(format!(
                "warning: the token may not look at {} of {}, whose clients and messages are \
                 therefore not checked; give it `check` for the names of `create_named`",
                counted(usage.unlisted_copies, "copy", "copies"),
                plan.queue
            ));
        }
        Ok(())
    }

    async fn message_harms(
        &self,
        queue: &str,
        usage: &Usage,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        let Some(counts) = &usage.counts else {
            note(format!("warning: the token may not check the messages of {queue}"));
            return Ok(());
        };

        let mut stored = counts.versions.clone();
        if counts.incomplete && stored.iter().all(|count| count.version != usage.active) {
            // The newest messages are the ones that were not counted.
            stored.push(wire::SchemaCount { version: usage.active, ..Default::default() });
        }
        let mut probes = Probes::new();
        for count in &stored {
            let Some(writer) = usage.version(count.version) else { continue };
            for cause in self.addition_causes(usage, &writer.contract) {
                harms.with(&cause).messages.push(*count);
            }

            let mut new = new_differences(usage, Side::Message, &writer.contract);
            new.retain(|difference| difference.effect <= Effect::Narrowed);
            let reading = usage.candidate.contract.reading(&writer.contract, None);
            if reading.misread(&[]).is_some() {
                // A difference that affects even an empty payload affects all of them.
                for difference in new.iter().filter(|it| it.effect == Effect::Misread) {
                    harms.with(&Cause::misread(difference, DRAIN)).messages.push(*count);
                }
            } else if !new.is_empty() {
                probes.insert(count.version, (reading, new));
            }
        }

        if stored.is_empty() {
            return Ok(());
        }
        let has_dead = stored.iter().any(|count| count.dead > 0);
        self.value_harms(queue, usage, &probes, has_dead, harms).await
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

    /// Reads the messages if the verdict depends on their values: for a narrower type, a change
    /// inside a oneof, and a removed oneof member or enum value.
    async fn value_harms(
        &self,
        queue: &str,
        usage: &Usage,
        probes: &Probes,
        has_dead: bool,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        let removed = usage.candidate.contract.removed_choices(&usage.active_version().contract);
        let misreads = probes.values().flat_map(|(_, new)| new);
        let Some(suspect) = misreads.chain(removed.first()).next() else { return Ok(()) };

        let mut hits = BTreeMap::new();
        let mut masked = None;
        let count_hits = |place: Place, version: u32, payload: &[u8]| {
            if masked.is_none()
                && mask::is_masked(payload)
                && let Some(writer) = usage.version(version)
            {
                let narrowed = probes.get(&version).into_iter().flat_map(|(_, new)| new);
                masked = first_masked(&writer.contract, payload, narrowed.chain(removed.all()));
            }
            if payload == MASK.as_bytes() {
                return;
            }

            let misread = probes
                .get(&version)
                .and_then(|(reading, new)| reading.misread(payload).filter(|it| new.contains(it)));
            let lost = || removed.first_in(payload).filter(|_| version != 0);
            if let Some(difference) = misread.or_else(lost) {
                let zero = wire::SchemaCount { version, ..Default::default() };
                let key = (version, &difference.path, &difference.written);
                place.count_in(&mut hits.entry(key).or_insert((difference, zero)).1);
            }
        };
        let scanned = scan(self.client, queue, has_dead, count_hits).await?;

        for (difference, count) in hits.values() {
            harms.with(&value_cause(difference)).messages.push(*count);
        }
        let unread = match masked {
            Some(Difference { path, .. }) => {
                let why = format!("`{path}` is masked in the messages of {queue}");
                unread_cause(path, &Scanned::Forbidden(why))
            }
            None => unread_cause(&suspect.path, &scanned),
        };
        if let Some(cause) = unread.filter(|_| hits.is_empty()) {
            harms.with(&cause);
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

    /// Finds the messages of an untyped queue that its first contract cannot decode. An unknown
    /// field counts, because most short texts are valid protobuf with only unknown fields.
    pub(super) async fn untyped_harms(
        &self,
        queue: &str,
        candidate: &Typed,
        harms: &mut Harms<'_>,
    ) -> Result<(), qwerq::Error> {
        let contract = &candidate.contract;
        let mut invalid = wire::SchemaCount::default();
        let count_invalid = |place: Place, _, payload: &[u8]| {
            if contract.validate_stored(payload, Unknown::Refuse).is_err() {
                place.count_in(&mut invalid);
            }
        };
        let scanned = scan(self.client, queue, false, count_invalid).await?;

        if invalid != wire::SchemaCount::default() {
            let cause = Cause {
                rule: STORED_RULE.to_owned(),
                path: contract.message_type().to_owned(),
                what: "stored messages are not of this type, or have fields that it lacks"
                    .to_owned(),
                instead: "drain them before you start typed consumers".to_owned(),
            };
            harms.with(&cause).messages.push(invalid);
        } else if let Some(cause) = unread_cause(contract.message_type(), &scanned) {
            harms.with(&cause);
        }
        Ok(())
    }
}

fn value_cause(difference: &Difference) -> Cause {
    if difference.effect != Effect::Dropped {
        return Cause::misread(difference, DRAIN);
    }
    Cause {
        rule: CHOICE_RULE.to_owned(),
        path: difference.path.clone(),
        what: format!("`{}` is removed, but stored messages have it", difference.written),
        instead: "keep it until these messages are handled, or purge them".to_owned(),
    }
}

/// The cause if no harmed message was found, but not all could be read.
fn unread_cause(path: &str, scanned: &Scanned) -> Option<Cause> {
    let (why, instead) = match scanned {
        Scanned::Wholly => return None,
        Scanned::Partly(why) => {
            (why, "drain them first, or force the change if none of them is affected")
        }
        Scanned::Forbidden(why) => (
            why,
            "check this change with a token that has `look` for the queue, or `manage` if the \
             field is masked",
        ),
    };
    Some(Cause {
        rule: STORED_RULE.to_owned(),
        path: path.to_owned(),
        what: format!("the change may harm stored messages that cannot be checked: {why}"),
        instead: instead.to_owned(),
    })
}

/// Returns the first of the differences that concerns a value which is masked in the payload.
fn first_masked<'a>(
    writer: &Contract,
    payload: &[u8],
    mut differences: impl Iterator<Item = &'a Difference>,
) -> Option<&'a Difference> {
    if payload == MASK.as_bytes() {
        return differences.next();
    }
    let fields = writer.masked_fields(payload);
    differences.find(|difference| fields.contains(&difference.path))
}
