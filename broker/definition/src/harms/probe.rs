//! [`Probe`]: what the broker must find out about the stored messages before a new contract can be
//! judged.

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_contracts::Unknown;
use qwerq_contracts::compatibility::{Difference, Effect, Reading, RemovedChoices, new_harms};
use qwerq_contracts::registry::{ContractVersion, QueueContract, Side};
use qwerq_proto::mask::MASK;
use qwerq_proto::wire;

use super::Upgrade;
use super::stored::addition_causes;
use crate::{Change, ContractUsage, Stored, Usage};

/// The state of a stored message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// It is in the queue.
    Waiting,
    /// It is not due yet.
    Delayed,
    /// It is a dead letter.
    Dead,
}

impl Place {
    /// Adds one message in this state to a count.
    pub fn count_in(self, count: &mut wire::SchemaCount) {
        match self {
            Place::Waiting => count.waiting += 1,
            Place::Delayed => count.delayed += 1,
            Place::Dead => count.dead += 1,
        }
    }
}

/// Examines payloads whose fate depends on their values: for a narrower type, a change inside a
/// oneof, a removed oneof member or enum value, a field that gains presence, and a queue's first
/// contract.
#[derive(Debug, Default)]
pub struct Probe {
    /// For each version: how the candidate reads it, and the new differences among those.
    readings: BTreeMap<u32, (Reading, Vec<Difference>)>,
    removed: RemovedChoices,
    versions: Arc<QueueContract>,
    first_contract: Option<Arc<ContractVersion>>,
}

impl Probe {
    /// Returns the probe for the messages of `holder`, which is part of `usage`. Returns `None` if
    /// they need not even be counted, as for most changes.
    #[must_use]
    pub fn of(change: &Change, usage: &Usage, holder: &ContractUsage) -> Option<Probe> {
        let new = change.after.contract.as_ref().filter(|_| change.changes_contract())?;
        let Some(upgrade) = Upgrade::of(change, holder) else {
            return Some(Probe {
                first_contract: Some(Arc::clone(&new.compiled)),
                ..Probe::default()
            });
        };

        let removed = upgrade.candidate.removed_choices(upgrade.active);
        let mut matters = removed.first().is_some();
        let mut readings = BTreeMap::new();
        for ContractVersion { version, contract: writer, .. } in
            holder.versions.versions().iter().map(Arc::as_ref)
        {
            let (reading, new) = upgrade.misreads(writer);
            matters = matters
                || !new.is_empty()
                || !new_harms(upgrade.candidate, upgrade.active, writer).is_empty()
                || !addition_causes(usage, &upgrade, writer).is_empty();
            if !new.is_empty() && reading.misread(&[]).is_none() {
                readings.insert(*version, (reading, new));
            }
        }
        let versions = Arc::clone(&holder.versions);
        matters.then_some(Probe { readings, removed, versions, first_contract: None })
    }

    /// Whether the values of the messages of this version matter. Version 0 has no contract.
    #[must_use]
    pub fn reads(&self, version: u32) -> bool {
        self.first_contract.is_some() || self.suspects(version).next().is_some()
    }

    /// Returns the name of a field that matters, and that is masked in this `masked` payload.
    #[must_use]
    pub fn masked_field(&self, version: u32, masked: &[u8]) -> Option<&str> {
        let mut suspects = self.suspects(version).map(|difference| difference.path.as_str());
        if masked == MASK.as_bytes() {
            return suspects.next();
        }
        let fields = self.versions.version(version)?.contract.masked_fields(masked);
        suspects.find(|path| fields.contains(*path))
    }

    /// Adds what the new contract does to one payload to `stored`.
    pub fn examine(&self, place: Place, version: u32, payload: &[u8], stored: &mut Stored) {
        // An unknown field counts, because most short texts are valid protobuf with only those.
        if let Some(first) = &self.first_contract
            && first.contract.validate_stored(payload, Unknown::Refuse).is_err()
        {
            place.count_in(&mut stored.invalid);
        }

        let misread = (self.readings.get(&version)).and_then(|(reading, new)| {
            let misread = reading.misread(payload).filter(|it| new.contains(it));
            misread.or_else(|| reading.first_unset(payload, new))
        });
        if let Some(difference) = misread.or_else(|| self.removed.first_in(payload)) {
            let key = (version, difference.path.clone(), difference.written.clone());
            let zero = || (difference.clone(), wire::SchemaCount { version, ..Default::default() });
            place.count_in(&mut stored.hits.entry(key).or_insert_with(zero).1);
        }
    }

    fn suspects(&self, version: u32) -> impl Iterator<Item = &Difference> {
        let misreads = self.readings.get(&version).into_iter().flat_map(|(_, new)| new);
        misreads.chain(self.removed.all().iter().filter(move |_| version != 0))
    }
}

impl Upgrade<'_> {
    /// Returns how the candidate reads a writer's messages, and the new differences that can change
    /// one of their values.
    pub(super) fn misreads(
        &self,
        writer: &qwerq_contracts::Contract,
    ) -> (Reading, Vec<Difference>) {
        let mut new = self.new_differences(Side::Message, writer);
        new.retain(|difference| difference.effect <= Effect::Narrowed);
        let reading = self.candidate.reading(writer, None);
        if !reading.gained_presence().is_empty() {
            let today = self.active.reading(writer, None);
            let is_new = |it: &&Difference| {
                today.gained_presence().iter().all(|old| old.written != it.written)
            };
            new.extend(reading.gained_presence().iter().filter(is_new).cloned());
        }
        (reading, new)
    }
}
