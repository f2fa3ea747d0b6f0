//! Plans a queue's schedules. An update keeps a schedule's pause, and also its next run time unless
//! its timing changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use qwerq_broker::schedule::preview;
use qwerq_codegen::diagnostic::Place;
use qwerq_contracts::compatibility::Conversion;
use qwerq_core::options::{Mode, Rules};
use qwerq_proto::{PRIORITY_DEFAULT, mask, size, wire};
use toml::Value;

use super::contract::Typed;
use super::{Action, Change, Kind, Planner, differences};
use crate::broker::setup::Schedule;
use crate::commands::apply::record::{self, Setting};
use crate::commands::apply::steps::{Phase, Step};
use crate::commands::apply::wanted::{self, Given, ScheduleKey};
use crate::commands::toml_keys;

impl Planner<'_> {
    pub(super) fn plan_schedules(&mut self) {
        let none = BTreeMap::new();
        let wanted = self.wanted;
        let mut found: BTreeMap<_, _> =
            self.found.map_or(&none, |found| &found.schedules).iter().collect();
        for schedule in &wanted.schedules {
            self.plan_schedule(schedule, found.remove(&schedule.name));
        }

        let begins_to_enforce =
            self.options.rules == Rules::Enforce && self.options_before.rules != Rules::Enforce;
        for (name, schedule) in found {
            if self.removes(&Setting::Schedule(name.clone())) && !schedule.is_from_code {
                let change = Change::new(false, Kind::Schedule, name, &wanted.place, Vec::new());
                self.plan.changes.push(Change { action: Action::Delete, ..change });
                self.step(Phase::Clear, Step::DeleteSchedule(name.clone()));
                continue;
            }

            self.plan.schedule_bytes += schedule.set.payload().len();
            if mask::is_masked(schedule.set.payload()) {
                self.check_masked_body(name);
                continue;
            }
            let typed =
                self.contract.as_deref().filter(|_| self.has_new_contract || begins_to_enforce);
            let payload = self.payload_after_contract(schedule.set.payload());
            if let Some(why) =
                typed.and_then(|typed| self.violation(typed, &payload, self.options.rules))
            {
                let what =
                    format!("the queue would refuse the message of its schedule `{name}`: {why}");
                let place = self.place_of_contract();
                self.plan.mistakes.note(
                    &place,
                    what,
                    "declare the schedule with another `body`, or delete it with `qwer-q schedule \
                     delete`",
                );
            }
        }
    }

    /// Records the schedules whose bodies the plan neither replaces nor deletes.
    pub(super) fn note_kept_bodies(&mut self) {
        let Some(found) = self.found.filter(|_| self.has_new_contract) else { return };
        for (name, schedule) in &found.schedules {
            let replaces_body = |change: &Change| {
                let sets_body = change.values.iter().any(|it| matches!(&*it.key, "body" | "hex"));
                (change.kind, &change.name) == (Kind::Schedule, name)
                    && (sets_body || change.action == Action::Delete)
            };
            let declares_body =
                |wanted: &wanted::Schedule| wanted.name == *name && wanted.has_key("body");
            let is_assumed = mask::is_masked(schedule.set.payload())
                && self.wanted.schedules.iter().any(declares_body);
            if !is_assumed && !self.plan.changes.iter().any(replaces_body) {
                let conversion = self.conversion_of(schedule.set.payload());
                self.plan.kept_bodies.push((name.clone(), conversion));
            }
        }
    }

    /// Returns what the broker does to a schedule's body when the file's contract becomes active.
    pub(super) fn conversion_of(&self, payload: &[u8]) -> Conversion {
        let (Some(new), Some(old)) = (&self.contract, &self.contract_before) else {
            return Conversion::Unneeded;
        };
        if mask::is_masked(payload) {
            return Conversion::Unneeded;
        }
        let reading = new.contract.reading(&old.contract, None);
        new.contract.convert(&old.contract, &reading, payload)
    }

    fn payload_after_contract(&self, payload: &[u8]) -> Bytes {
        match self.conversion_of(payload) {
            Conversion::Converted(converted) => converted.into(),
            Conversion::Unneeded | Conversion::Lossy(_) => Bytes::copy_from_slice(payload),
        }
    }

    fn plan_schedule(&mut self, wanted: &wanted::Schedule, found: Option<&Schedule>) {
        let new = || wire::ScheduleSet {
            queue: self.wanted.name.clone(),
            name: wanted.name.clone(),
            ..wire::ScheduleSet::default()
        };
        let before = found.map_or_else(new, |found| found.set.clone());
        // The schedule is updated after the contract, which may re-encode its body.
        let kept = before.payload.as_ref().map(|body| self.payload_after_contract(body));
        let is_reencoded = kept != before.payload;

        let mut base = wire::ScheduleSet { payload: kept, ..before.clone() };
        self.reset_keys(wanted, &mut base);
        let validated = self
            .with_keys(&base, &wanted.keys)
            .and_then(|after| self.check_message(wanted, &after).map(|()| after));
        let after = match validated {
            Ok(after) => after,
            Err((place, sentence)) => {
                return self.plan.mistakes.note_sentence(&place, &sentence, "correct the value");
            }
        };
        self.plan.schedule_bytes += after.stored_bytes;
        let set = Box::new(after.set);
        let notes = Vec::from_iter(after.warning);
        let contract = self.contract.clone();
        let json = contract.as_ref().and_then(|typed| typed.json().ok());
        let Some(found) = found else {
            let values = differences(&[], &toml_keys::of_new_schedule(&set, json));
            self.plan.changes.push(Change {
                notes,
                ..Change::new(true, Kind::Schedule, &wanted.name, &wanted.place, values)
            });
            return self.step(Phase::Members, Step::CreateSchedule(set));
        };

        if mask::is_masked(set.payload()) {
            self.check_masked_body(&wanted.name);
        }
        let before = self.assume_unchanged(wanted, found, &set);
        if *set == before {
            if is_reencoded {
                self.step(Phase::Members, Step::UpdateSchedule(set));
            }
            return;
        }
        let mut values = differences(
            &toml_keys::of_schedule(&before, json),
            &toml_keys::of_schedule(&set, json),
        );

        // Redact the old values. Plans end up in CI logs, and a message that did not come from the
        // repository may contain a secret.
        for value in values.iter_mut().filter(|value| value.before.is_some()) {
            match value.key.as_str() {
                "body" | "hex" => {
                    value.before = Some(format!("({} bytes)", before.payload().len()).into())
                }
                "headers" => {
                    value.before = Some(Value::Array(
                        before.headers.iter().map(|header| header.name.as_str().into()).collect(),
                    ))
                }
                _ => {}
            }
        }

        let mut change = Change {
            notes,
            ..Change::new(false, Kind::Schedule, &wanted.name, &wanted.place, values)
        };
        // The contract is registered before the queue begins to enforce its rules.
        let rules = if self.options_before.rules == Rules::Enforce {
            self.options.rules
        } else {
            Rules::Warn
        };
        let blocks_contract = self.has_new_contract
            && contract
                .as_ref()
                .is_some_and(|typed| self.violation(typed, before.payload(), rules).is_some());
        let is_accepted_now = match &self.contract_before {
            Some(typed) => self.violation(typed, set.payload(), rules).is_none(),
            None => !self.is_strict(),
        };
        let recreate_reason = match blocks_contract && !is_accepted_now {
            true => Some("neither message fits both contracts"),
            false => (before.ttl_ms.is_some() && set.ttl_ms.is_none())
                .then_some("an update cannot remove `ttl`"),
        };
        match recreate_reason {
            None => {
                if blocks_contract {
                    self.step(Phase::Clear, Step::UpdateSchedule(set.clone()));
                }
                // The broker takes a body that it already has for one of the old version.
                if !blocks_contract || self.conversion_of(set.payload()) != Conversion::Unneeded {
                    self.step(Phase::Members, Step::UpdateSchedule(set));
                }
            }
            Some(why) => {
                change.notes.push(format!("{why}, so the schedule is deleted and created again"));
                self.step(Phase::Clear, Step::DeleteSchedule(wanted.name.clone()));
                self.step(Phase::Members, Step::CreateSchedule(set));
                if found.is_paused {
                    self.step(Phase::Finish, Step::PauseSchedule(wanted.name.clone()));
                }
            }
        }
        self.plan.changes.push(change);
    }

    /// Clears the keys that the run removes from a schedule.
    fn reset_keys(&self, wanted: &wanted::Schedule, set: &mut wire::ScheduleSet) {
        let is_recorded = |key| record::has_schedule_key(&self.wanted.recorded, &wanted.name, key);
        let resets = |key| !wanted.has_key(key) && (self.prunes || is_recorded(key));
        set.tz.take_if(|_| resets("tz"));
        set.missed.take_if(|_| resets("missed"));
        set.jitter_ms.take_if(|_| resets("jitter"));
        set.payload.take_if(|_| resets("body"));
        set.ordering_key.take_if(|_| resets("key"));
        set.lane.take_if(|_| resets("lane"));
        set.priority.take_if(|_| resets("priority"));
        set.ttl_ms.take_if(|_| resets("ttl"));
        set.headers.retain(|_| !resets("headers"));
    }

    /// Returns `before` with the file's keys applied, as the broker would store it. An error is
    /// located at the first key that the broker would refuse.
    fn with_keys(
        &self,
        before: &wire::ScheduleSet,
        keys: &[Given<ScheduleKey>],
    ) -> Result<preview::Schedule, (Place, String)> {
        let validate = |keys: &[Given<ScheduleKey>]| {
            let mut set = before.clone();
            for key in keys {
                self.set_key(&mut set, &key.value)?;
            }
            preview::schedule(&set).map_err(|error| error.message)
        };
        validate(keys).map_err(|why| {
            let first = (0..keys.len()).find_map(|last| {
                validate(&keys[..=last]).err().map(|why| (keys[last].place.clone(), why))
            });
            first.unwrap_or_else(|| (self.wanted.place.clone(), why))
        })
    }

    fn set_key(&self, set: &mut wire::ScheduleSet, key: &ScheduleKey) -> Result<(), String> {
        match key.clone() {
            ScheduleKey::Cron(cron) => (set.cron, set.every_ms) = (Some(cron), None),
            ScheduleKey::Every(ms) => (set.cron, set.every_ms) = (None, Some(ms)),
            ScheduleKey::Tz(zone) => set.tz = Some(zone),
            ScheduleKey::Missed(rule) => set.missed = Some(rule),
            ScheduleKey::Jitter(ms) => set.jitter_ms = Some(ms),
            ScheduleKey::Body(text) => {
                let payload = match &self.contract {
                    Some(typed) => {
                        typed.json()?.encode(&text).map_err(|why| format!("the body is {why}"))?
                    }
                    None => text.into_bytes(),
                };
                if !self.is_equivalent(set.payload(), &payload) {
                    set.payload = Some(payload.into());
                }
            }
            ScheduleKey::Payload(bytes) => set.payload = Some(bytes.into()),
            ScheduleKey::Headers(headers) => {
                set.headers =
                    headers.into_iter().map(|(name, value)| wire::Header { name, value }).collect()
            }
            ScheduleKey::Key(key) => set.ordering_key = Some(key),
            ScheduleKey::Lane(lane) => set.lane = Some(lane),
            ScheduleKey::Priority(priority) => set.priority = Some(priority.into()),
            ScheduleKey::Ttl(ms) => set.ttl_ms = Some(ms),
        }
        Ok(())
    }

    /// Whether two payloads differ only in the order of their fields or of the entries of a map.
    fn is_equivalent(&self, a: &[u8], b: &[u8]) -> bool {
        let json = self.contract.as_ref().and_then(|typed| typed.json().ok());
        let value = |payload: &[u8]| serde_json::to_value(json?.decode(payload).ok()?).ok();
        a.len() == b.len() && value(a).is_some_and(|a| Some(a) == value(b))
    }

    /// Checks that the queue would accept the schedule's message after the run.
    fn check_message(
        &self,
        wanted: &wanted::Schedule,
        schedule: &preview::Schedule,
    ) -> Result<(), (Place, String)> {
        let queue = &self.wanted.name;
        let set = &schedule.set;
        let at = |is: fn(&ScheduleKey) -> bool| {
            wanted
                .keys
                .iter()
                .find(|key| is(&key.value))
                .map_or(&wanted.place, |key| &key.place)
                .clone()
        };
        let of_message = |sentence| {
            Err((at(|key| matches!(key, ScheduleKey::Body(_) | ScheduleKey::Payload(_))), sentence))
        };
        match self
            .contract
            .as_deref()
            .map(|typed| self.violation(typed, set.payload(), self.options.rules))
        {
            Some(Some(why)) => {
                return of_message(format!(
                    "the queue would refuse the message: {why}; give the schedule a `body` that \
                     satisfies the contract"
                ));
            }
            None if self.is_strict() => {
                return of_message(format!(
                    "`{queue}` is strict, so its messages need a contract; name one with `message`"
                ));
            }
            _ => {}
        }

        let max = u64::from(self.options.max_message_bytes);
        if schedule.message_bytes > max {
            let bytes = schedule.message_bytes;
            let max = size::format(max);
            return of_message(format!(
                "the message is {bytes} bytes including headers, but the queue's limit is {max}; \
                 raise `max_message_bytes`"
            ));
        }

        if self.options.mode == Mode::Stream
            && (!set.lane().is_empty() || set.priority() != u32::from(PRIORITY_DEFAULT))
        {
            let sentence = format!(
                "`{queue}` is a stream, which delivers in order; remove `lane` and `priority`"
            );
            return Err((
                at(|key| matches!(key, ScheduleKey::Lane(_) | ScheduleKey::Priority(_))),
                sentence,
            ));
        }
        Ok(())
    }

    /// Returns why the contract refuses a payload, if it does.
    fn violation(&self, typed: &Typed, payload: &[u8], rules: Rules) -> Option<String> {
        if mask::is_masked(payload) {
            return None;
        }
        let checked = match rules {
            Rules::Enforce => typed.contract.validate_with_rules(
                payload,
                self.unknown(),
                crate::input::time::ms_since(0),
            ),
            Rules::Off | Rules::Warn => typed.contract.validate(payload, self.unknown()),
        };
        checked.err().map(|violation| violation.message)
    }
}
