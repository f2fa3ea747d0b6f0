//! Plans a queue's contract: a new version, the return to an earlier one, or new files.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use qwerq::SourceFile;
use qwerq_contracts::compatibility::Candidate;
use qwerq_contracts::{Answer, Contract, proto_text};
use qwerq_proto::wire::{self, SchemaRegister};
use toml::Value;

use super::{Change, Kind, Planner, Run, differences};
use crate::broker::contract::JsonContract;
use crate::commands::apply::registry::Stored;

/// A compiled contract.
pub(super) struct Typed {
    pub(super) contract: Contract,
    descriptor_set: Bytes,
    json: OnceCell<Result<JsonContract, String>>,
}

impl Typed {
    pub(super) fn json(&self) -> Result<&JsonContract, String> {
        self.json
            .get_or_init(|| JsonContract::new(&self.descriptor_set, self.contract.message_type()))
            .as_ref()
            .map_err(Clone::clone)
    }

    pub(super) fn candidate(&self, version: u32) -> Candidate {
        Candidate::of(version, &self.contract)
    }
}

/// A cache of compiled contracts for one run, because many queues may share a contract.
#[derive(Default)]
pub(in crate::commands::apply) struct Compiled {
    /// By fingerprint.
    contracts: RefCell<BTreeMap<Vec<u8>, Rc<Typed>>>,
    /// The .proto text of each stored descriptor set. All job types of a router have the same one.
    printed: RefCell<BTreeMap<Bytes, Rc<[SourceFile]>>>,
    pub(super) texts: super::sources::Texts,
}

impl Compiled {
    fn get(
        &self,
        fingerprint: &[u8],
        set: &Bytes,
        message_type: &str,
        answer: Answer<'_>,
    ) -> Result<Rc<Typed>, String> {
        if let Some(known) = self.contracts.borrow().get(fingerprint) {
            return Ok(Rc::clone(known));
        }
        let contract =
            Contract::restore(set, message_type, answer).map_err(|error| error.to_string())?;
        let typed = Rc::new(Typed { contract, descriptor_set: set.clone(), json: OnceCell::new() });
        self.contracts.borrow_mut().insert(fingerprint.to_vec(), Rc::clone(&typed));
        Ok(typed)
    }

    /// Prints a descriptor set as .proto files. Returns none if that fails.
    pub(super) fn printed(&self, set: &Bytes) -> Rc<[SourceFile]> {
        let print = || proto_text::print(set).unwrap_or_default().into();
        Rc::clone(self.printed.borrow_mut().entry(set.clone()).or_insert_with(print))
    }

    pub(super) fn stored_contract(&self, stored: &Stored) -> Result<Rc<Typed>, String> {
        let Stored { version, descriptor_set, .. } = stored;
        self.get(&version.fingerprint, descriptor_set, &version.message_type, stored.answer())
    }
}

fn keys([message, reply, result]: [&str; 3], version: Option<u32>) -> Vec<(String, Value)> {
    let name = |name: &str| (!name.is_empty()).then(|| Value::from(name));
    let keys = [
        ("message", name(message)),
        ("reply", name(reply)),
        ("result", name(result)),
        ("version", version.map(Value::from)),
    ];
    keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

impl Planner<'_> {
    pub(super) async fn plan_contract(&mut self, run: &Run<'_>) -> Result<(), qwerq::Error> {
        let wanted = self.wanted;
        let active = self.found.and_then(|found| found.info.contract.as_ref());
        let new = wanted.contract.as_ref().map(|given| &given.value);
        let known = match new.zip(active) {
            Some(((_, fingerprint), active)) => {
                run.broker.number_of(active, &wanted.name, fingerprint).await?
            }
            None => None,
        };
        self.has_new_contract =
            new.is_some() && active.is_none_or(|active| Some(active.version) != known);

        // The contracts encode the bodies of schedules, and tell what a stream's new filters add.
        let has_filters =
            active.is_some() && wanted.groups.iter().any(|group| group.filter.is_some());
        let is_used = !wanted.schedules.is_empty() || self.has_new_contract && has_filters;
        let stored = match active.filter(|_| new.is_some() || is_used) {
            Some(active) => Some(run.broker.get(&wanted.name, active.version).await?),
            None => None,
        };
        if is_used {
            let of_broker = stored.as_ref().filter(|_| self.has_new_contract || new.is_none());
            self.contract_before =
                self.readable(of_broker.map(|it| run.compiled.stored_contract(it)));
            let of_file = new.map(|(new, fingerprint)| {
                let answer = Answer::of(&new.reply_type, &new.result_type);
                run.compiled.get(fingerprint, &new.descriptor_set, &new.message_type, answer)
            });
            self.contract = self.readable(of_file).or_else(|| self.contract_before.clone());
        }

        match (new, &stored) {
            (Some((new, _)), old) if self.has_new_contract => {
                self.plan_version(run, new, known, old.as_ref()).await?
            }
            (Some((new, _)), Some(stored)) => self.plan_refresh(run, new, stored),
            _ => {}
        }
        Ok(())
    }

    fn readable<T>(&mut self, outcome: Option<Result<T, String>>) -> Option<T> {
        let place = self.wanted.place_of_contract();
        let help = "use the same `qwer-q` version as the broker";
        outcome?
            .map_err(|why| {
                self.plan.mistakes.note(place, format!("the contract cannot be read: {why}"), help)
            })
            .ok()
    }

    /// Plans to replace the active version by the file's. `known` is the number that this one has if it
    /// is registered already.
    async fn plan_version(
        &mut self,
        run: &Run<'_>,
        new: &SchemaRegister,
        known: Option<u32>,
        old: Option<&Stored>,
    ) -> Result<(), qwerq::Error> {
        let versions =
            if old.is_some() { run.broker.versions(&self.wanted.name).await? } else { Vec::new() };
        let number =
            known.unwrap_or_else(|| versions.iter().map(|it| it.version).max().unwrap_or(0) + 1);
        let before = old.map(|old| &old.version).map(|old| {
            keys([&old.message_type, &old.reply_type, &old.result_type], Some(old.version))
        });
        let after =
            keys([&new.message_type, &new.reply_type, &new.result_type], old.map(|_| number));
        let values = differences(&before.unwrap_or_default(), &after);
        let mut change =
            Change::new(old.is_none(), Kind::Contract, "", self.wanted.place_of_contract(), values);

        if !new.result_type.is_empty() && self.options.keep_finished_ms == 0 {
            let note =
                "a result stays in the record of its message, so the queue needs `keep_finished`";
            change.notes.push(note.to_owned());
        }
        if let Some(old) = old {
            self.plan.rolls_back =
                (number < old.version.version).then_some((old.version.version, number));
            change.notes.extend(known.map(|version| {
                format!("version {version} becomes active again; is this checkout up to date?")
            }));
            if !old.sources.is_empty() && !new.sources.is_empty() {
                change.diffs = run.compiled.texts.diffs(old, new, number);
            }
        }
        self.plan.is_known_version = known.is_some();
        self.plan.changes.push(change);
        self.register(run, new);
        Ok(())
    }

    /// Adds the file's contract to the edit.
    pub(super) fn register(&mut self, run: &Run<'_>, new: &SchemaRegister) {
        let SchemaRegister {
            descriptor_set, sources, message_type, reply_type, result_type, ..
        } = new.clone();
        let required = run.required.iter().filter(|_| self.found.is_some());
        let required_fields = required
            .map(|(name, value)| wire::Header { name: name.to_string(), value: value.to_string() })
            .collect();
        self.plan.files = Some(wire::ContractFiles { descriptor_set, sources });
        self.plan.edit.contract = Some(wire::ContractEdit {
            files: 0,
            message_type,
            reply_type,
            result_type,
            required_fields,
        });
    }
}
