//! Describes and lists schedules: upcoming times, last run, missed runs, and the reason for any
//! delay.

use jiff::tz::TimeZone;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::Conversion;
use qwerq_contracts::registry::{Misread, Route};
use qwerq_core::schedule::{Blocker, Key, Schedule, Template, Times, Timing};
use qwerq_core::{Millis, Queue};
use qwerq_proto::mask::MASK;
use qwerq_proto::wire;

use super::View;
use crate::calendar::expression::warning_of;
use crate::calendar::{Calendar, zone};
use crate::change::edit::schedule_not_found;
use crate::schedule::body;
use crate::schedule::message::item_of;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::token::Right;

/// The number of upcoming runs in the description of one schedule.
const NEXT_TIMES: usize = 5;

/// The maximum number of schedules per page. The shard does nothing else while it builds one.
const LISTED_MAX: usize = 200;

/// The `cause` of a schedule whose message the queue refuses.
const REFUSED: &str = "refused";

impl<'a> View<'a> {
    pub(in crate::shard) fn schedule_info(
        &self,
        requester: Requester,
        request: &wire::ScheduleName,
    ) -> Handled<wire::ScheduleInfo> {
        let (key, schedule) = self.schedule_of(&request.queue, &request.name)?;
        let mut info = self.described(&key, schedule, NEXT_TIMES);
        let mut item = item_of(&schedule.definition.message);

        let registry = &self.deps.registry;
        let contract = registry.get(&request.queue);
        let mut written = contract.as_ref().and_then(|it| it.active()).map_or(0, |it| it.version);
        if let Some(contract) = contract
            && let Some((active, own)) =
                contract.active().zip(contract.by_fingerprint(&request.contract))
        {
            match body::convert(
                registry,
                &own.contract,
                &active.contract,
                &schedule.definition.message,
            ) {
                Conversion::Unneeded => {}
                Conversion::Converted(payload) => {
                    item.payload = payload.into();
                    written = own.version;
                }
                Conversion::Lossy(difference) => {
                    let (written, read) = (active.version, own.version);
                    let misread = Misread { route: Route::Schedule, written, read, difference };
                    info.contract_warning = misread.warning(&request.queue);
                }
            }
        }

        if self.principal(requester)?.may(Right::Look, &request.queue) {
            self.screen(requester, &request.queue)?.schedule(&request.name, written, &mut item);
        } else {
            hide_message(&request.name, &mut item);
            hide_cause(&mut info);
        }
        Ok(wire::ScheduleInfo { message: Some(item), ..info })
    }

    /// Returns what becomes of a schedule's body when `contract` replaces the active version.
    pub(in crate::shard) fn conversion_for(
        &self,
        queue: &Queue,
        key: &Key,
        contract: &Contract,
        message: &Template,
    ) -> Conversion {
        if self.encodings.is_from(key, contract) {
            return Conversion::Unneeded;
        }
        let registry = &self.deps.registry;
        let known = registry.get(&queue.name);
        let Some(active) = known.as_ref().and_then(|known| known.active()) else {
            return Conversion::Unneeded;
        };
        let conversion = body::convert(registry, contract, &active.contract, message);
        if conversion != Conversion::Unneeded && self.was_set_ahead(queue, key, contract) {
            return Conversion::Unneeded;
        }
        conversion
    }

    /// Whether a worker that was deployed before `contract` has presumably set a schedule.
    ///
    /// The version of a body is unknown after a restart, or if its client has not named one.
    /// The known clients are stored, and show whether such a worker has run.
    fn was_set_ahead(&self, queue: &Queue, key: &Key, contract: &Contract) -> bool {
        let schedule = self.state.schedules().get(key);
        let is_from_code = schedule.is_some_and(|schedule| schedule.definition.is_from_code);
        if !is_from_code || self.encodings.get(key).is_some() {
            return false;
        }

        let fingerprints = [Some(*contract.fingerprint()), Some(*contract.sorted_fingerprint())];
        let clients = self.clients_of(queue, self.clock.now());
        clients.iter().any(|seen| seen.version == 0 && fingerprints.contains(&seen.what.contract))
    }

    /// Handles SCHEDULE_LIST. The cursor is `QUEUE/NAME`, which is unambiguous because names
    /// contain no slash.
    pub(in crate::shard) fn schedule_list(
        &self,
        requester: Requester,
        list: &wire::ScheduleList,
    ) -> Handled<wire::ScheduleListResponse> {
        let state = self.state;
        let principal = self.principal(requester)?;
        let (last_queue, last_name) = list.after.split_once('/').unwrap_or_default();
        let queues: Box<dyn Iterator<Item = &Queue>> = match list.queue.as_str() {
            "" => Box::new(
                state.queue_named(last_queue).into_iter().chain(state.queues_after(last_queue)),
            ),
            name => Box::new(std::iter::once(queue_of(state, name)?)),
        };
        let mut found =
            queues.filter(|queue| principal.may(Right::Check, &queue.name)).flat_map(|queue| {
                state
                    .schedules()
                    .of(queue.id, if *queue.name == *last_queue { last_name } else { "" })
            });
        let mut schedules: Vec<_> = found
            .by_ref()
            .take(LISTED_MAX)
            .map(|(key, schedule)| self.described(key, schedule, 1))
            .collect();
        for info in schedules.iter_mut().filter(|info| !principal.may(Right::Look, &info.queue)) {
            hide_cause(info);
        }
        let last = schedules.last().filter(|_| found.next().is_some());
        let next = last.map(|last| format!("{}/{}", last.queue, last.name)).unwrap_or_default();
        Ok(wire::ScheduleListResponse { schedules, next })
    }

    /// Describes a schedule's current state, without its message.
    pub(in crate::shard) fn describe_schedule(
        &self,
        key: &Key,
        schedule: &Schedule,
    ) -> wire::ScheduleInfo {
        self.described(key, schedule, NEXT_TIMES)
    }

    /// Like [`Self::describe_schedule`], for the key of an existing schedule.
    pub(in crate::shard) fn current_schedule(&self, key: &Key) -> wire::ScheduleInfo {
        self.describe_schedule(
            key,
            self.state.schedules().get(key).expect("the caller has found or created it"),
        )
    }

    fn described(&self, key: &Key, schedule: &Schedule, next_times: usize) -> wire::ScheduleInfo {
        let Schedule { definition, progress, .. } = schedule;
        let queue = &*self.state.queue(key.0).expect("a schedule has its queue").name;
        let wall = self.clock.wall();
        let zone = zone::find(&definition.zone).unwrap_or(TimeZone::UTC);
        let time = |at_ms: Millis| wire::ScheduleTime { at_ms, local: zone::local(&zone, at_ms) };
        let calendar = Calendar::of(definition, schedule.start);
        let times = calendar.as_ref().ok().filter(|_| !schedule.is_paused);
        let next = |after: &Millis| times?.next(*after, 0);
        let update = || format!("`qwer-q schedule update {} -q {queue}`", key.1);
        let jitter = definition.jitter;
        let due_through = definition.jitter.due_through(wall);
        let waiting = times.map_or(0, |times| times.count(progress.through, due_through));
        let (cause, cause_text) = match (
            &calendar,
            self.agenda.waiting(key).filter(|_| waiting > 0),
        ) {
            (Err(why), _) => {
                ("unknown-times", format!("{why}; give the schedule other times with {}", update()))
            }
            _ if schedule.is_clock_set_back(wall) => {
                let last = time(progress.through).local;
                (
                    "clock-set-back",
                    format!(
                        "the clock was set back, so the schedule waits until {last} has passed; \
                         {} begins anew, and `qwer-q schedule update --all` does so for all \
                         schedules",
                        update()
                    ),
                )
            }
            (_, Some(Blocker::Unsettled(seq))) => (
                "unsettled",
                format!(
                    "no group has settled the previous message; see `qwer-q explain {queue} --seq \
                     {seq}`"
                ),
            ),
            // The reason can quote the payload.
            (_, Some(Blocker::Refused(_))) if self.deps.registry.with_masks(queue).is_some() => (
                REFUSED,
                format!("the queue refuses the message; see `qwer-q queue refusals {queue}`"),
            ),
            (_, Some(Blocker::Refused(why))) => {
                (REFUSED, format!("the queue refuses the message: {why}"))
            }
            (_, None) => ("", String::new()),
        };
        let (cron, every_ms) = match &definition.timing {
            Timing::Cron(expression) => (expression.clone(), 0),
            Timing::Every(interval) => (String::new(), *interval),
        };
        let [missed_down, missed_refused, missed_unsettled] = progress.missed;
        wire::ScheduleInfo {
            queue: queue.to_owned(),
            name: key.1.to_string(),
            contract_warning: String::new(),
            warning: warning_of(&cron).unwrap_or_default(),
            cron,
            every_ms,
            tz: definition.zone.clone(),
            missed: definition.missed.word().to_owned(),
            jitter_ms: jitter.max_ms,
            from_code: definition.is_from_code,
            message: None,
            paused: schedule.is_paused,
            next: std::iter::successors(next(&progress.through.max(due_through)), next)
                .take(next_times)
                .map(|at| time(jitter.due_at(at)))
                .collect(),
            last_run: progress.last_run.map(|run| wire::ScheduleRun {
                scheduled_for: Some(time(run.time)),
                published_at: Some(time(run.at)),
                seq: run.seq,
            }),
            runs: progress.runs,
            missed_down,
            missed_refused,
            missed_unsettled,
            dropped: progress.dropped,
            waiting,
            cause: cause.to_owned(),
            cause_text,
        }
    }

    /// Looks up a schedule by queue and name.
    pub(in crate::shard) fn schedule_of(
        &self,
        queue: &str,
        name: &str,
    ) -> Result<(Key, &'a Schedule), wire::Error> {
        let key = (queue_of(self.state, queue)?.id, name.into());
        let schedule =
            self.state.schedules().get(&key).ok_or_else(|| schedule_not_found(queue, name))?;
        Ok((key, schedule))
    }
}

/// Masks everything in a schedule's message that the permission `check` may not see. The default
/// ordering key is the schedule's name.
fn hide_message(name: &str, item: &mut wire::PublishItem) {
    if !item.payload.is_empty() {
        item.payload = MASK.into();
    }
    if !item.headers.is_empty() {
        item.headers = vec![wire::Header { name: MASK.to_owned(), value: MASK.to_owned() }];
    }
    for key in [&mut item.ordering_key, &mut item.lane] {
        if !key.is_empty() && key != name {
            MASK.clone_into(key);
        }
    }
}

/// Removes the error with which the queue refuses a schedule's message.
fn hide_cause(info: &mut wire::ScheduleInfo) {
    if info.cause == REFUSED {
        "the queue refuses the message".clone_into(&mut info.cause_text);
    }
}
