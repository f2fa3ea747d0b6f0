//! [`Case`]: a change with all that its verdict depends on, and [`Ruling`], that verdict.
//!
//! A case owns its data, so a connection can review it on a blocking thread. Comparing two large
//! contracts on the shard would delay every queue.

use qwerq_contracts::{Contract, SchemaError};
use qwerq_definition::rule::{self, Checked, Protected};
use qwerq_definition::{Change, Linked, Mistake, Probe, Usage, harms, stored_warnings, validate};
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{Excerpt, ONEOF_MEMBER_RULE};

/// The maximum number of invalid value rules that one reply lists.
const RULES_MAX: usize = 20;

/// A change with all that its verdict depends on.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) change: Change,
    pub(crate) linked: Linked,
    /// `None` if the change is only validated.
    pub(crate) protected: Option<Protected>,
    pub(crate) usage: Usage,
    /// What to look for in the messages of the queue, and of each copy in `usage`.
    pub(crate) probes: Vec<Option<Probe>>,
    /// Why the new filters may not be tried on the stored messages.
    pub(crate) denial: Option<wire::Error>,
    /// Whether the requester may not learn how many messages are stored.
    pub(crate) hides_counts: bool,
    pub(crate) ruling: Ruling,
}

/// The verdict on a change.
#[derive(Debug, Default)]
pub(crate) struct Ruling {
    pub(crate) mistakes: Vec<Mistake>,
    pub(crate) harms: Vec<wire::Harm>,
    /// The result of the queue's compatibility rule.
    pub(crate) checked: Checked,
    /// The warnings about stored messages and reused field numbers.
    pub(crate) warnings: Vec<wire::SchemaFinding>,
    /// The warnings about new filters.
    pub(crate) notes: Vec<wire::Note>,
}

impl Case {
    pub(crate) fn new(change: Change, linked: Linked, protected: Option<Protected>) -> Case {
        let usage = Usage { now_ms: linked.now_ms, ..Usage::default() };
        Case {
            change,
            linked,
            protected,
            usage,
            probes: Vec::new(),
            denial: None,
            hides_counts: false,
            ruling: Ruling::default(),
        }
    }

    /// Whether the request asks for the harms of its change.
    pub(crate) fn asks(&self) -> bool {
        self.protected.is_some_and(Protected::asks)
    }

    /// Whether the verdict depends on what the new limits and filters do to the stored messages.
    pub(crate) fn needs_effect(&self) -> bool {
        self.asks()
            && !self.change.is_new
            && (self.change.lowers_limits() || self.change.sets_filter())
    }

    /// Finds the mistakes of the change, and the warnings about its new filters.
    pub(crate) fn validate(&mut self) {
        let Case { change, linked, ruling, .. } = self;
        ruling.mistakes.extend(validate(change, linked));

        let source = change.after.name.strip_suffix(DLQ_SUFFIX);
        let of_source = source.and_then(|source| linked.registry.get(source)?.active().cloned());
        let Some(contract) = of_source.as_ref().map(|it| &it.contract).or(change.after.compiled())
        else {
            return;
        };
        for (name, group) in change.rerouted_groups().filter(|(_, group)| !group.filter.is_empty())
        {
            let Ok(filter) = linked.registry.filter(contract, &group.filter) else { continue };
            ruling.notes.extend(
                filter.warnings().iter().map(|text| note(DefinitionPart::Filter, name, text)),
            );
        }
    }

    /// Decides which messages the shard must read. Returns whether there are any.
    pub(crate) fn plan_survey(&mut self) -> bool {
        if self.protected.is_some() && !self.change.is_new {
            let holders = [&self.usage.own].into_iter().chain(&self.usage.copies);
            self.probes =
                holders.map(|holder| Probe::of(&self.change, &self.usage, holder)).collect();
        }
        self.needs_effect() || self.probes.iter().any(Option::is_some)
    }

    /// Completes the ruling, once the survey has filled the usage.
    pub(crate) fn judge(&mut self) -> Result<(), SchemaError> {
        let Case { change, usage, ruling, protected: Some(protected), hides_counts, .. } = self
        else {
            return Ok(());
        };
        ruling.checked = rule::check(change, usage, *protected)?;
        if protected.asks() {
            ruling.harms = harms(change, usage)?;
        } else {
            ruling.warnings = rule::reuse_warnings(change, usage);
        }
        if *hides_counts {
            for harm in &mut ruling.harms {
                harm.messages.clear();
            }
            usage.own.stored.counts = wire::SchemaCounts::default();
        }
        ruling.warnings.extend(stored_warnings(change, &usage.own));
        Ok(())
    }

    /// Whether a DEFINE refuses the change.
    pub(crate) fn is_refused(&self, force: bool) -> bool {
        let Ruling { mistakes, harms, checked, .. } = &self.ruling;
        mistakes.iter().any(|mistake| !(force && mistake.report.can_be_forced))
            || !force && (checked.refused || !harms.is_empty())
    }

    /// Returns the ruling as DEFINE reports it.
    pub(crate) fn verdict(&self) -> wire::QueueVerdict {
        let Ruling { mistakes, harms, checked, warnings, notes } = &self.ruling;
        let new_members =
            checked.findings.iter().filter(|finding| finding.rule == ONEOF_MEMBER_RULE);
        let findings = checked.by_rule.iter().chain(new_members).chain(warnings).cloned().collect();
        let of_rules = self.change.new_contract().map(rule_warnings).unwrap_or_default();
        let of_rules = of_rules.iter().map(|text| note(DefinitionPart::Contract, "", text));
        wire::QueueVerdict {
            mistakes: mistakes.iter().map(|mistake| mistake.report.clone()).collect(),
            harms: harms.clone(),
            findings,
            notes: of_rules.chain(notes.iter().cloned()).collect(),
            ..wire::QueueVerdict::default()
        }
    }
}

fn note(part: DefinitionPart, name: &str, text: &str) -> wire::Note {
    wire::Note { part: part.into(), name: name.to_owned(), text: text.to_owned() }
}

/// Describes the value rules of a contract that are invalid or surprising.
pub(crate) fn rule_warnings(contract: &Contract) -> Vec<String> {
    let invalid = contract.value_rules().invalid_rules();
    let mut lines = Vec::new();
    for rule in invalid.iter().take(RULES_MAX) {
        lines.push(format!(
            "{}; the broker leaves this rule out",
            Excerpt::<1_024>::from(rule.to_string())
        ));
    }
    if invalid.len() > RULES_MAX {
        lines.push(format!("{} more rules make no sense", invalid.len() - RULES_MAX));
    }
    lines.extend_from_slice(contract.value_rules().warnings());
    lines
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use qwerq_contracts::registry::{ContractVersion, Registry};
    use qwerq_core::QueueOptions;
    use qwerq_core::options::SchemaMode;
    use qwerq_definition::{Definition, Sight};
    use qwerq_test_support::regions::registration;

    use super::*;
    use crate::change::version::NewContract;

    /// Returns whether the change to the last of these versions makes the shard read the backlog.
    fn reads_backlog(versions: &[&str]) -> bool {
        let registry = Arc::new(Registry::new());
        let before = Definition::new("orders", QueueOptions::for_new_queues());
        let mut change = Change { after: before.clone(), before, is_new: false };
        for (number, fields) in (1..).zip(versions) {
            if let Some(last) = &change.after.contract {
                let contract = last.compiled.contract.clone();
                registry.install("orders", ContractVersion { contract, ..*last.compiled }, true);
            }
            let text = format!("syntax = \"proto3\"; package shop; message Order {{ {fields} }}");
            let set = registration("orders", &text).descriptor_set;
            let contract = Arc::new(Contract::compile(&set, "shop.Order", None).unwrap());
            let new = NewContract { contract, sources: Arc::default() };
            let registered = registry.get("orders").unwrap_or_default();
            change.before = change.after.clone();
            change.after.contract =
                Some(new.version(None, number, &registered, (0, String::new())).unwrap());
        }

        let linked = Linked {
            registry: Arc::clone(&registry),
            queues: Arc::default(),
            dead_letter_filters: BTreeMap::new(),
            filter_bytes: 0,
            schema_mode: SchemaMode::Permissive,
            has_messages: true,
            sight: Sight::Values,
            active_files: Vec::new(),
            now_ms: 0,
        };
        let mut case = Case::new(change, linked, Some(Protected::Everybody));
        case.usage.own.versions = registry.get("orders").unwrap_or_default();
        case.plan_survey()
    }

    #[test]
    fn the_backlog_is_read_only_if_the_candidate_may_misread_a_registered_version() {
        let first = "string id = 1; int64 cents = 2;";
        let second = "string id = 1; int64 cents = 2; string note = 3;";
        assert!(!reads_backlog(&[first, second]));
        assert!(!reads_backlog(&[first, second, &format!("{second} repeated Order parts = 4;")]));
        assert!(!reads_backlog(&[first, "string id = 1; int64 total_cents = 2;"]));

        assert!(reads_backlog(&[first, "string id = 1; int32 cents = 2;"]));
        assert!(reads_backlog(&[first, "string id = 1;", "string id = 1; string note = 2;"]));
    }
}
