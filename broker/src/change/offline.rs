//! [`Offline`]: answers DEFINE without a broker, for `contract breaking`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_contracts::{Answer, Contract, SchemaError};
use qwerq_core::QueueOptions;
use qwerq_core::options::SchemaMode;
use qwerq_definition::rule::Protected;
use qwerq_definition::{Change, Definition, Link, Linked, Mistake, Sight, Version};
use qwerq_proto::wire::{self, DefinitionPart};

use super::edit::{self, stored_schedule};
use super::review::Case;
use super::version::{NewContract, Sources};
use crate::metrics::now_ms;

/// The definitions of some queues, which have no clients and no messages. Any other queue is
/// assumed to exist, because another team may own it.
#[derive(Debug, Default)]
pub struct Offline {
    registry: Arc<Registry>,
    queues: BTreeMap<String, Definition>,
}

impl Offline {
    /// Returns the verdicts that a broker would. Unless the request is a dry run, it keeps the
    /// definitions that have no mistake.
    ///
    /// # Errors
    /// Fails if a contract does not compile, or if an edit does not fit its queue.
    pub fn define(&mut self, define: &wire::Define) -> Result<wire::Defined, wire::Error> {
        let mut drafts = Vec::new();
        for edit in &define.queues {
            drafts.push(self.draft(define, edit)?);
        }
        let mut queues = BTreeMap::new();
        let kept = self.queues.values().map(|queue| (&queue.name, Link::of(queue, &self.registry)));
        let drafted =
            drafts.iter().map(|(it, _)| (&it.after.name, Link::after(it, &self.registry)));
        for (name, link) in kept.chain(drafted) {
            queues.entry(link.target.clone()).or_default();
            queues.insert(name.clone(), link);
        }

        let queues = Arc::new(queues);
        let mut reply = wire::Defined::default();
        for ((change, mistakes), edit) in drafts.into_iter().zip(&define.queues) {
            let linked = Linked {
                registry: Arc::clone(&self.registry),
                queues: Arc::clone(&queues),
                dead_letter_filters: BTreeMap::new(),
                filter_bytes: change.after.groups.values().map(|group| group.filter.len()).sum(),
                schema_mode: SchemaMode::Permissive,
                has_messages: false,
                sight: Sight::Values,
                active_files: Vec::new(),
                now_ms: now_ms(),
            };
            let mut case = Case::new(change, linked, Some(Protected::Rule));
            let Change { before, after, .. } = &case.change;
            case.usage.own.versions = self.registry.get(&edit.queue).unwrap_or_default();
            case.usage.own.files.insert(before.version(), files_of(before));
            case.usage.new_files = files_of(after);
            case.ruling.mistakes = mistakes;
            case.validate();
            case.judge().map_err(refusal)?;
            reply.refused |= case.is_refused(edit.force);
            reply.verdicts.push(case.verdict());
            if !define.dry_run && case.ruling.mistakes.is_empty() {
                self.keep(case.change.after);
            }
        }
        Ok(reply)
    }

    /// Forgets the queues whose names do not satisfy `keeps`.
    pub fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.queues.retain(|name, _| keeps(name));
    }

    fn draft(
        &self,
        define: &wire::Define,
        edit: &wire::QueueEdit,
    ) -> Result<(Change, Vec<Mistake>), wire::Error> {
        let stored = self.queues.get(&edit.queue);
        let new = || Definition::new(&edit.queue, QueueOptions::for_new_queues());
        let before = stored.cloned().unwrap_or_else(new);
        let mut change = Change { after: before.clone(), before, is_new: stored.is_none() };
        let mut mistakes = edit::apply(&mut change, edit, now_ms())?;

        let Some(named) = &edit.contract else { return Ok((change, mistakes)) };
        let files = &define.files[named.files as usize];
        let answer = Answer::of(&named.reply_type, &named.result_type);
        let contract = Contract::restore(&files.descriptor_set, &named.message_type, answer)
            .map_err(refusal)?;
        let new = NewContract {
            contract: Arc::new(contract),
            sources: Sources::new(files.sources.clone()),
        };
        let active = change.before.contract.as_ref().map(|active| &active.record);
        let registered = self.registry.get(&edit.queue).unwrap_or_default();
        let stored = active.filter(|active| active.fingerprint == *new.contract.fingerprint());
        match new.version(stored, change.before.version() + 1, &registered, (0, String::new())) {
            Ok(version) => change.after.contract = Some(version),
            Err(error) => mistakes.push(Mistake::new(DefinitionPart::Contract, "", error)),
        }
        Ok((change, mistakes))
    }

    fn keep(&mut self, mut queue: Definition) {
        if let Some(Version { compiled, record, stored }) = &mut queue.contract {
            *stored = Some(Arc::clone(record));
            let contract = compiled.contract.clone();
            self.registry.install(&queue.name, ContractVersion { contract, ..**compiled }, true);
        }
        for schedule in queue.schedules.values_mut() {
            *schedule = stored_schedule(Arc::clone(&schedule.definition));
        }
        self.queues.insert(queue.name.clone(), queue);
    }
}

fn files_of(queue: &Definition) -> Vec<Bytes> {
    let files = queue.compiled().map(Contract::files).unwrap_or_default();
    files.iter().map(|file| file.content.clone()).collect()
}

/// Converts the error of a compilation or a comparison.
fn refusal(error: SchemaError) -> wire::Error {
    error.code().with(error.to_string())
}
