//! Plans the schedules whose messages the token may not read, in part or as a whole.
//!
//! A declared part is taken to be unchanged. If the verdict depends on a body that only the broker
//! has, the plan fails instead of guessing.

use std::collections::BTreeMap;

use prost::Message as _;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::Effect;
use qwerq_core::options::Rules;
use qwerq_proto::mask::{self, MASK};
use qwerq_proto::wire;

use super::Planner;
use crate::broker::setup::Schedule;
use crate::commands::apply::wanted;

impl Planner<'_> {
    /// Returns the schedule with the values of `after` in place of the masks that `after` replaces.
    pub(super) fn assume_unchanged(
        &mut self,
        wanted: &wanted::Schedule,
        found: &Schedule,
        after: &wire::ScheduleSet,
    ) -> wire::ScheduleSet {
        let mut set = found.set.clone();
        if mask::is_masked(set.payload()) && wanted.has_key("body") {
            set.payload.clone_from(&after.payload);
        }
        if set.ordering_key() == MASK && wanted.has_key("key") {
            set.ordering_key.clone_from(&after.ordering_key);
        }
        if set.lane() == MASK && wanted.has_key("lane") {
            set.lane.clone_from(&after.lane);
        }
        if set.headers.iter().any(|header| header.name == MASK) && wanted.has_key("headers") {
            set.headers.clone_from(&after.headers);
        }

        if set != found.set {
            let name = &wanted.name;
            let warning = format!(
                "the token may not read the message of schedule `{name}`, so a change of it is \
                 not listed"
            );
            self.warn(&wanted.place, warning);
        }
        set
    }

    /// Notes a mistake if the run could harm a masked body that stays on the broker.
    pub(super) fn check_masked_body(&mut self, name: &str) {
        let Some(new) = self.contract.as_ref().map(|typed| &typed.contract) else { return };
        let old = self.contract_before.as_ref().map(|typed| &typed.contract);
        let worst_harmless = if self.is_strict() { Effect::Renamed } else { Effect::Dropped };
        let may_misfit = self.has_new_contract
            && old.is_none_or(|old| {
                let reading = new.reading(old, None);
                reading.differences().iter().any(|it| it.effect < worst_harmless)
            });
        let has_new_rules = self.options.rules == Rules::Enforce
            && new.value_rules().count() > 0
            && (self.options_before.rules != Rules::Enforce
                || self.has_new_contract && old.is_none_or(|old| has_new_options(old, new)));

        if may_misfit || has_new_rules {
            let what = format!(
                "the change may harm the message of schedule `{name}`, which the token may not read"
            );
            let help = "check this change with a token that has `look` for the queue, or `manage` \
                if its contract masks fields";
            let place = self.place_of_contract();
            self.plan.mistakes.note(&place, what, help);
        }
    }
}

/// Whether `new` adds or changes an option, which may be a value rule.
fn has_new_options(old: &Contract, new: &Contract) -> bool {
    let old = options_of(old);
    options_of(new).iter().any(|(name, options)| old.get(name) != Some(options))
}

/// Returns the encoded options of each message, field and oneof that has any.
fn options_of(contract: &Contract) -> BTreeMap<String, Vec<u8>> {
    let mut options = BTreeMap::new();
    let Ok(pool) = contract.pool() else { return options };
    for message in pool.all_messages() {
        let fields = message.fields().map(|it| (it.full_name().to_owned(), it.options()));
        let oneofs = message.oneofs().map(|it| (it.full_name().to_owned(), it.options()));
        let all = fields.chain(oneofs).chain([(message.full_name().to_owned(), message.options())]);
        options.extend(all.map(|(name, options)| (name, options.encode_to_vec())));
    }
    options.retain(|_, encoded| !encoded.is_empty());
    options
}
