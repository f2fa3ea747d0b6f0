//! [`Upgrade`]: the versions that meet when one queue gets a new contract.

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Difference, Effect};
use qwerq_contracts::registry::Side;

use crate::{Change, ContractUsage};

/// A new contract in place of the active one, for the users of a queue or of one of its copies.
pub(super) struct Upgrade<'a> {
    pub(super) usage: &'a ContractUsage,
    pub(super) candidate: &'a Contract,
    /// That of the changed queue, even if a copy is behind, because only this change counts.
    pub(super) active: &'a Contract,
    /// Its number in `usage`, or an unused one if a copy lacks it.
    pub(super) active_version: u32,
}

impl<'a> Upgrade<'a> {
    /// Returns `None` unless the change replaces one version by another.
    pub(super) fn of(change: &'a Change, usage: &'a ContractUsage) -> Option<Upgrade<'a>> {
        let (candidate, active) = change.new_contract().zip(change.before.compiled())?;
        let unused = usage.versions.versions().last().map_or(1, |last| last.version + 1);
        let same = usage.versions.by_fingerprint(active.fingerprint());
        let active_version = same.map_or(unused, |same| same.version);
        Some(Upgrade { usage, candidate, active, active_version })
    }

    pub(super) fn version(&self, number: u32) -> Option<&'a Contract> {
        if number == self.active_version {
            return Some(self.active);
        }
        self.usage.versions.version(number).map(|version| &version.contract)
    }

    /// Returns how the candidate reads a writer's payloads worse than the active version does. It
    /// omits the fields that the active version lacks, whose numbers are checked separately.
    pub(super) fn new_differences(&self, side: Side, writer: &Contract) -> Vec<Difference> {
        let today = self.active.reading_of(side, writer, None);
        let is_new = |new: &&Difference| {
            !today.differences().iter().any(|old| {
                let is_same_field =
                    old.written == new.written && (!new.written.is_empty() || old.read == new.read);
                is_same_field && (old.effect <= new.effect || old.effect == Effect::Dropped)
            })
        };
        let reading = self.candidate.reading_of(side, writer, None);
        reading.differences().iter().filter(is_new).cloned().collect()
    }
}
