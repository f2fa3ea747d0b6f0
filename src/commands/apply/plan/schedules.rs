//! Plans a queue's schedules. An update keeps a schedule's pause, and also its next run time unless
//! its timing changes.

use std::collections::BTreeMap;

use qwerq_broker::schedule::preview;
use qwerq_broker::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use qwerq_codegen::diagnostic::Place;
use qwerq_proto::mask::{self, MASK};
use qwerq_proto::{size, wire};
use toml::Value;

use super::{Action, Change, Kind, Plan, Planner, differences};
use crate::broker::setup::Schedule;
use crate::commands::apply::record::{self, Setting};
use crate::commands::apply::wanted::{self, Given, ScheduleKey};
use crate::commands::toml_keys;

impl Planner<'_> {
    pub(super) fn plan_schedules(&mut self, is_dry: bool) {
        let none = BTreeMap::new();
        let wanted = self.wanted;
        let mut found: BTreeMap<_, _> =
            self.found.map_or(&none, |found| &found.schedules).iter().collect();
        for schedule in &wanted.schedules {
            self.plan_schedule(schedule, found.remove(&schedule.name), is_dry);
        }

        for (name, schedule) in found {
            if self.removes(&Setting::Schedule(name.clone())) && !schedule.is_from_code {
                let change = Change::new(false, Kind::Schedule, name, &wanted.place, Vec::new());
                self.plan.changes.push(Change { action: Action::Delete, ..change });
                self.plan.edit.removed_schedules.push(name.clone());
            } else {
                self.plan.schedule_bytes += schedule.set.payload().len();
            }
        }
    }

    fn plan_schedule(&mut self, wanted: &wanted::Schedule, found: Option<&Schedule>, is_dry: bool) {
        let new = || wire::ScheduleSet {
            queue: self.wanted.name.clone(),
            name: wanted.name.clone(),
            ..wire::ScheduleSet::default()
        };
        let mut base = found.map_or_else(new, |found| found.set.clone());
        self.reset_keys(wanted, &mut base);
        let after = match self.with_keys(&base, &wanted.keys) {
            Ok(after) => after,
            Err((place, sentence)) => {
                return self.plan.mistakes.note_sentence(&place, &sentence, "correct the value");
            }
        };
        self.plan.schedule_bytes += after.stored_bytes;
        let set = after.set;
        let notes = Vec::from_iter(after.warning);
        let contract = self.contract.clone();
        let json = contract.as_ref().and_then(|typed| typed.json().ok());
        let Some(found) = found else {
            let values = differences(&[], &toml_keys::of_new_schedule(&set, json));
            self.plan.changes.push(Change {
                notes,
                ..Change::new(true, Kind::Schedule, &wanted.name, &wanted.place, values)
            });
            return self.plan.edit.schedules.push(wire::ScheduleEdit {
                set: Some(set),
                creates: true,
                removes_ttl: false,
            });
        };

        let before = self.assume_unchanged(wanted, found, &set);
        let mut edit = changed_keys(&before, &set);
        // The broker takes a body that it is not sent for one of the old contract. If the token may
        // not read the body, it may not replace it either.
        let sends_body = self.has_new_contract
            && wanted.has_key("body")
            && (is_dry || !mask::is_masked(found.set.payload()));
        if sends_body {
            edit.payload.clone_from(&set.payload);
        }
        if sends_body || set != before {
            let removes_ttl = before.ttl_ms.is_some() && set.ttl_ms.is_none();
            self.plan.edit.schedules.push(wire::ScheduleEdit {
                set: Some(edit),
                creates: false,
                removes_ttl,
            });
        }
        if set == before {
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

        let change = Change::new(false, Kind::Schedule, &wanted.name, &wanted.place, values);
        self.plan.changes.push(Change { notes, ..change });
    }

    /// Returns the schedule with the values of `after` in place of the masks that `after` replaces. A
    /// declared part that the token may not read is taken to be unchanged.
    fn assume_unchanged(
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
            let warning = format!(
                "the token may not read the message of schedule `{}`, so a change of it is not listed",
                wanted.name
            );
            self.warn(&wanted.place, warning);
        }
        set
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
}

/// Returns the fields of `after` that differ from `before`, with its name and its times.
fn changed_keys(before: &wire::ScheduleSet, after: &wire::ScheduleSet) -> wire::ScheduleSet {
    let mut set = after.clone();
    set.payload.take_if(|_| after.payload == before.payload);
    set.ordering_key.take_if(|_| after.ordering_key == before.ordering_key);
    set.lane.take_if(|_| after.lane == before.lane);
    set.replaces_headers = after.headers != before.headers;
    set.headers.retain(|_| after.headers != before.headers);
    set
}

/// Checks the broker-wide limits on schedules, which a file can exceed although none of its requests
/// does. `stored` is the current number of schedules.
pub(super) fn check_limits(plans: &mut [Plan], stored: usize) {
    let changes =
        plans.iter().flat_map(|plan| &plan.changes).filter(|change| change.kind == Kind::Schedule);
    let count = |action| changes.clone().filter(|change| change.action == action).count();
    let has_too_many = stored + count(Action::Create) > SCHEDULES_MAX + count(Action::Delete);
    let bytes: usize = plans.iter().map(|plan| plan.schedule_bytes).sum();
    let last = plans.iter_mut().rev().find_map(|Plan { changes, mistakes, .. }| {
        Some((changes.iter().rfind(|change| change.kind == Kind::Schedule)?, mistakes))
    });
    let Some((last, mistakes)) = last else { return };
    if has_too_many {
        mistakes.note(
            &last.place,
            format!("a broker has at most {SCHEDULES_MAX} schedules"),
            "let one message start several jobs",
        );
    }

    if bytes > SCHEDULES_BYTES_MAX {
        let what = format!(
            "the messages of all schedules are limited to {} in total",
            size::format(SCHEDULES_BYTES_MAX as u64)
        );
        mistakes.note(&last.place, what, "make them smaller");
    }
}
