//! Plans a queue's contract change, and checks it against the queue's final compatibility rule.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use qwerq::{SchemaFinding, SchemaVersion, SourceFile};
use qwerq_contracts::compatibility::{Candidate, Verdict, is_break, is_stricter_rule};
use qwerq_contracts::{Answer, Contract, proto_text};
use qwerq_core::options::{Against, Level, Rules};
use qwerq_proto::wire::SchemaRegister;
use qwerq_proto::{ErrorCode, ONEOF_MEMBER_RULE, STORED_RULE};
use toml::Value;

use super::{Change, Kind, Planner, Run, differences};
use crate::broker::contract::JsonContract;
use crate::broker::predefined::{self, Predefined};
use crate::broker::setup::Setup;
use crate::commands::apply::registry::Stored;
use crate::commands::apply::steps::{Phase, Step};

/// The warning that the broker's list of clients is incomplete.
const FORGOTTEN_CLIENTS: &str = "the broker had to forget clients, because it saw over 10,000 uses \
    of queues in the last 30 days, so a client that would break may be missing; give all replicas \
    of a service one client name, rather than that of their pod";

/// A compiled contract.
pub(in crate::commands::apply) struct Typed {
    pub(in crate::commands::apply) contract: Contract,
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

    pub(in crate::commands::apply) fn candidate(&self, version: u32) -> Candidate {
        Candidate::of(version, &self.contract)
    }
}

impl fmt::Debug for Typed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Typed").field("contract", &self.contract).finish_non_exhaustive()
    }
}

/// A cache of compiled contracts for one run, because many queues may share a contract.
#[derive(Default)]
pub(in crate::commands::apply) struct Compiled {
    contracts: RefCell<BTreeMap<Identity, Rc<Typed>>>,
    predefined: Predefined,
    /// The .proto text of each stored descriptor set. All job types of a router have the same one.
    printed: RefCell<BTreeMap<Bytes, Rc<[SourceFile]>>>,
    pub(super) texts: super::sources::Texts,
}

/// A fingerprint, and the predefined rules, which the fingerprint does not cover.
type Identity = (Vec<u8>, predefined::Rules);

impl Compiled {
    fn get(
        &self,
        fingerprint: &[u8],
        set: &Bytes,
        message_type: &str,
        answer: Answer<'_>,
    ) -> Result<Rc<Typed>, String> {
        let identity = (fingerprint.to_vec(), self.predefined.of(set, message_type, answer));
        if let Some(known) = self.contracts.borrow().get(&identity) {
            return Ok(Rc::clone(known));
        }
        let contract =
            Contract::restore(set, message_type, answer).map_err(|error| error.to_string())?;
        let typed = Rc::new(Typed { contract, descriptor_set: set.clone(), json: OnceCell::new() });
        self.contracts.borrow_mut().insert(identity, Rc::clone(&typed));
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
        let is_used = self.has_new_contract
            && (self.found.is_some() || self.options.rules == Rules::Enforce)
            || self.options.lane_by != self.options_before.lane_by
            || self.options.find_by != self.options_before.find_by
            || self.options.rules != self.options_before.rules
            || !wanted.schedules.is_empty()
            || wanted.groups.iter().any(|group| group.filter.is_some());
        let stored = match active.filter(|_| is_used && (self.has_new_contract || new.is_none())) {
            Some(active) => Some(run.broker.get(&wanted.name, active.version).await?),
            None => None,
        };
        let of_file = new.filter(|_| is_used).map(|(schema, fingerprint)| {
            run.compiled.get(
                fingerprint,
                &schema.descriptor_set,
                &schema.message_type,
                Answer::of(&schema.reply_type, &schema.result_type),
            )
        });
        let of_broker = stored.as_ref().map(|schema| run.compiled.stored_contract(schema));
        let of_file = self.readable(of_file);
        let of_broker = self.readable(of_broker);
        self.contract = of_file.or_else(|| of_broker.clone());
        self.contract_before =
            if self.has_new_contract { of_broker } else { self.contract.clone() };
        match (new, active) {
            (Some((schema, _)), _) if self.has_new_contract => {
                self.plan_version(run, schema, known, stored.as_ref()).await
            }
            (Some((schema, _)), Some(active)) => {
                let stored = run.broker.get(&wanted.name, active.version).await?;
                if self.changes_predefined_rule(run, schema, &stored) {
                    return Ok(());
                }
                self.plan_refresh(run, schema, &stored).await
            }
            _ => Ok(()),
        }
    }

    /// Records a mistake and returns `true` if a predefined rule's expression differs from that in
    /// the stored version with the same fingerprint.
    fn changes_predefined_rule(
        &mut self,
        run: &Run<'_>,
        new: &SchemaRegister,
        old: &Stored,
    ) -> bool {
        let queue = &self.wanted.name;
        let predefined = &run.compiled.predefined;
        let rules = predefined.of(
            &new.descriptor_set,
            &new.message_type,
            Answer::of(&new.reply_type, &new.result_type),
        );
        if rules.is_empty() {
            return false;
        }

        let version = old.version.version;
        let stored = predefined.of(&old.descriptor_set, &old.version.message_type, old.answer());
        let Some(((rule, _), _)) =
            rules.iter().zip(&stored).find(|((_, now), (_, before))| now != before)
        else {
            return false;
        };

        let what = format!(
            "the predefined rule {rule} has a different expression than in version {version} of \
             `{queue}`, which cannot change"
        );
        let place = self.place_of_contract();
        self.plan.mistakes.note(
            &place,
            what,
            "to make a new version, give that rule another field number",
        );
        true
    }

    fn readable<T>(&mut self, outcome: Option<Result<T, String>>) -> Option<T> {
        let place = self.place_of_contract();
        let help = "use the same `qwer-q` version as the broker";
        outcome?
            .map_err(|why| {
                self.plan.mistakes.note(&place, format!("the contract cannot be read: {why}"), help)
            })
            .ok()
    }

    async fn plan_version(
        &mut self,
        run: &Run<'_>,
        new: &SchemaRegister,
        known: Option<u32>,
        old: Option<&Stored>,
    ) -> Result<(), qwerq::Error> {
        let queue = &self.wanted.name;
        let place = self.place_of_contract();
        let versions = if old.is_some() { run.broker.versions(queue).await? } else { Vec::new() };
        if let Some(known) = known
            && self.changes_predefined_rule(run, new, &run.broker.get(queue, known).await?)
        {
            return Ok(());
        }

        let number = known.unwrap_or_else(|| {
            versions.iter().map(|version| version.version).max().unwrap_or(0) + 1
        });
        self.plan.new_contract.clone_from(&self.contract);
        self.plan.usage = self.usage(run, &versions, known).await?;
        if self.plan.usage.as_ref().is_some_and(|usage| usage.forgot_clients) {
            self.warn(&place, FORGOTTEN_CLIENTS.to_owned());
        }

        let mut checked = self.ask_broker(run, new).await?;
        let is_refused_by_broker = checked.iter().flat_map(|it| &it.findings).any(is_break);
        let about_stored = match &mut checked {
            Some(checked) => checked.findings.extract_if(.., |it| it.rule == STORED_RULE).collect(),
            None => self.stored_findings(run, &versions).await?,
        };
        let before = old.map(|old| &old.version).map(|old| {
            keys([&old.message_type, &old.reply_type, &old.result_type], Some(old.version))
        });
        let after =
            keys([&new.message_type, &new.reply_type, &new.result_type], old.map(|_| number));
        let mut change = Change::new(
            old.is_none(),
            Kind::Contract,
            "",
            &place,
            differences(&before.unwrap_or_default(), &after),
        );
        change.notes.extend(checked.iter().flat_map(|checked| checked.rule_warnings.clone()));
        if !new.result_type.is_empty() && self.options.keep_finished_ms == 0 {
            change.notes.push(
                "a result stays in the record of its message, so the queue needs `keep_finished`"
                    .to_owned(),
            );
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

            // The verdict must not depend on whether the token may ask the broker, so its findings
            // only add warnings.
            change.findings = self.compare(run, &versions, known).await?;
            let of_broker = checked.into_iter().flat_map(|checked| checked.findings);
            change.findings.extend(of_broker.filter(|it| it.rule == ONEOF_MEMBER_RULE));
        }

        // The broker refuses some changes that the check accepts, such as a rollback that drops an
        // added field. Their request must set `force`.
        let needs_force =
            is_refused_by_broker || known.is_some() && change.findings.iter().any(is_break);
        self.judge_breaks(run, &versions, known, &mut change).await?;
        self.warn_of_reused_numbers(&mut change);

        self.step(
            Phase::Contract,
            Step::Register(SchemaRegister { force: self.is_forced || needs_force, ..new.clone() }),
        );
        change.findings.extend(about_stored);
        self.plan.changes.push(change);
        Ok(())
    }

    /// Registers the contract as a dry run. Returns `None` if there is no broker, or if it does not
    /// check the contract.
    async fn ask_broker(
        &self,
        run: &Run<'_>,
        new: &SchemaRegister,
    ) -> Result<Option<qwerq::Schema>, qwerq::Error> {
        let Some(client) = run.broker.client().filter(|_| !run.is_check) else { return Ok(None) };
        let rules = (self.options.rules != self.options_before.rules)
            .then(|| self.options.rules.to_string());
        let request =
            SchemaRegister { dry_run: true, rules: rules.unwrap_or_default(), ..new.clone() };
        match client.register_contract(&request).await {
            Ok(checked) => Ok(Some(checked)),
            Err(error) if run.is_dry && error.code() == Some(ErrorCode::Forbidden) => Ok(None),
            // `plan_options` reports each of the invalid rules.
            Err(error)
                if error.code() == Some(ErrorCode::SchemaInvalid) && self.has_invalid_rules() =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the queue or its dead letter queue has messages. The broker then also compares a new
    /// version with those that were rolled back.
    fn holds_messages(&self) -> bool {
        let has_messages = |queue: &Setup| {
            let is_stream = queue.options.mode() == "stream";
            queue.info.depth > 0 || is_stream && queue.info.first_seq < queue.info.next_seq
        };
        self.found.into_iter().chain(self.dead_letters).any(has_messages)
    }

    fn has_invalid_rules(&self) -> bool {
        self.options.rules == Rules::Enforce
            && self
                .contract
                .as_ref()
                .is_some_and(|typed| !typed.contract.value_rules().invalid_rules().is_empty())
    }

    /// Computes the compatibility findings that the broker would report under the final options.
    async fn compare(
        &mut self,
        run: &Run<'_>,
        versions: &[SchemaVersion],
        known: Option<u32>,
    ) -> Result<Vec<SchemaFinding>, qwerq::Error> {
        let rule = self.options.compatibility;
        let Some(new) = self.contract.clone().filter(|_| rule.level != Level::None) else {
            return Ok(Vec::new());
        };
        let counts = |version: &&SchemaVersion| {
            version.active
                || rule.against == Against::All
                    && !version.retired
                    && Some(version.version) != known
        };
        let mut counted: Vec<_> = versions.iter().rev().filter(counts).collect();
        counted.sort_by_key(|version| !version.active);
        let numbers: Vec<u32> = counted.iter().map(|version| version.version).collect();
        let mut rolled_back = Vec::new();
        if known.is_none() && self.holds_messages() {
            let newer = versions.iter().filter(|it| Some(&it.version) > numbers.first());
            for version in newer.filter(|it| !it.retired && !numbers.contains(&it.version)) {
                counted.push(version);
                rolled_back.push(version.version);
            }
        }

        let mut bases = Vec::new();
        for version in counted {
            let schema = run.broker.get(&version.queue, version.version).await?;
            bases.extend(
                self.readable(Some(run.compiled.stored_contract(&schema)))
                    .map(|typed| typed.candidate(version.version)),
            );
        }

        let verdict =
            Verdict::check(&new.candidate(0), &bases, &[]).map_err(|error| error.to_string());
        let mut findings = self
            .readable(Some(verdict))
            .map(|it| [it.reused_fields(&rolled_back, rule), it.findings(&numbers, rule)].concat())
            .unwrap_or_default();
        findings.retain(|finding| {
            !is_stricter_rule(finding) || Some(&finding.version) == numbers.first()
        });
        if self.options.rules == Rules::Enforce && self.options_before.rules == Rules::Enforce {
            for finding in findings.iter_mut().filter(|finding| is_stricter_rule(finding)) {
                finding.breaks_new_readers = true;
            }
        }
        Ok(findings)
    }
}
