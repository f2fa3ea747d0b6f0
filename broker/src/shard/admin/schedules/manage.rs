//! Administration of schedules: create, update, pause, resume, run and delete.
//!
//! It does not know when a schedule is due. `definition.rs` reads what a request sets, and `info.rs` makes the replies.

use qwerq_core::Body;
use qwerq_core::schedule::{Change, Definition, Key, Run, Schedule};
use qwerq_proto::{ErrorCode, Opcode, excerpt, size, wire};

use crate::limits::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use crate::session::{Action, Requester};
use crate::shard::Fault;
use crate::shard::connections::reply;
use crate::shard::format::check_flow_control;
use crate::shard::lookup::{check_name, queue_of};
use crate::shard::publish::scheduled::check_message;
use crate::shard::schedules::calendar::Calendar;

use super::definition::{audited, definition_of};
use crate::shard::admin::Admin;
use crate::shard::admin::access::audit::value;

/// A request that is not refused: its schedule, and the change with its values for the audit trail, unless there is nothing to change.
type Planned = (Key, Option<(Change, Vec<wire::AuditValue>)>);

impl Admin<'_> {
    /// A schedule by its queue and name, or the error that its requester gets.
    pub(in crate::shard::admin) fn schedule_of(&self, queue: &str, name: &str) -> Result<(Key, &Schedule), wire::Error> {
        let key = (queue_of(self.state(), queue)?.id, name.into());
        let schedule = self.state().schedules().get(&key).ok_or_else(|| {
            let text = format!("queue `{queue}` has no schedule `{}`; see `qwer-q schedule list -q {queue}`", excerpt(name));
            ErrorCode::ScheduleNotFound.with(text).detail("queue", queue)
        })?;
        Ok((key, schedule))
    }

    pub(in crate::shard) fn schedule_create(&mut self, requester: Requester, set: &wire::ScheduleSet) -> Result<(), Fault> {
        self.commit()?;
        let planned = match self.check_new_schedule(set) {
            Ok(definition) => {
                if self.state().queue_named(&set.queue).is_none() {
                    self.create_queue(&set.queue)?;
                }
                self.plan_schedule(set, definition)
            }
            Err(error) => Err(error),
        };
        self.change_schedule(requester, Action::ScheduleCreate, planned)
    }

    /// Checks all that needs no queue, so that a wrong request creates none.
    fn check_new_schedule(&self, set: &wire::ScheduleSet) -> Result<Definition, wire::Error> {
        check_name("schedule", &set.name)?;
        if qwerq_proto::name::is_dlq(&set.queue) {
            let text = format!("`{}` holds dead letters, so it has no schedules; name the queue itself", excerpt(&set.queue));
            return Err(ErrorCode::ReservedQueue.with(text).detail("queue", excerpt(&set.queue)));
        }
        if self.state().queue_named(&set.queue).is_none() {
            self.may_create_queue(&set.queue)?;
        }
        let definition = definition_of(set, None, self.clock().wall())?;
        if self.schedule_of(&set.queue, &set.name).is_err() {
            check_flow_control(self.parts(), self.state(), "a schedule")?;
            self.check_room_for_schedule(&definition, None)?;
        }
        Ok(definition)
    }

    fn plan_schedule(&self, set: &wire::ScheduleSet, definition: Definition) -> Result<Planned, wire::Error> {
        let (queue, name) = (queue_of(self.state(), &set.queue)?, &set.name);
        let key = (queue.id, name.as_str().into());
        let Some(known) = self.state().schedules().get(&key) else {
            check_message(self.parts(), self.state(), queue, &definition.message)?;
            let values = audited(None, Some(&definition));
            return Ok((key, Some((Change::create(definition, self.clock().wall()), values))));
        };
        let differing: Vec<_> = audited(Some(&*known.definition), Some(&definition)).into_iter().map(|value| value.name).collect();
        if differing.is_empty() {
            return Ok((key, None));
        }
        let text = format!(
            "queue `{0}` has a schedule `{name}` that differs in: {1}; change it with `qwer-q schedule update {name} -q {0}`",
            queue.name,
            differing.join(", ")
        );
        Err(ErrorCode::ScheduleExists.with(text).detail("queue", &queue.name))
    }

    pub(in crate::shard) fn schedule_update(&mut self, requester: Requester, set: &wire::ScheduleSet) -> Result<(), Fault> {
        self.commit()?;
        let planned = self.schedule_of(&set.queue, &set.name).and_then(|(key, known)| {
            let (wall, before) = (self.clock().wall(), &*known.definition);
            let definition = definition_of(set, Some(before), wall)?;
            self.check_room_for_schedule(&definition, Some(before))?;
            check_message(self.parts(), self.state(), queue_of(self.state(), &set.queue)?, &definition.message)?;
            let is_change = definition != *before || known.is_clock_set_back(wall);
            let values = audited(Some(before), Some(&definition));
            Ok((key, is_change.then(|| (known.update(definition, times_of(known).as_ref(), wall), values))))
        });
        self.change_schedule(requester, Action::ScheduleUpdate, planned)
    }

    /// Checks the limits of all schedules together. Memory and each start have them all.
    fn check_room_for_schedule(&self, new: &Definition, replaced: Option<&Definition>) -> Result<(), wire::Error> {
        let schedules = self.state().schedules();
        if replaced.is_none() && schedules.count() >= SCHEDULES_MAX {
            let text =
                format!("the broker has {SCHEDULES_MAX} schedules, which is the most; delete some, or let one message start several jobs");
            return Err(ErrorCode::InvalidArgument.with(text).detail("limit", SCHEDULES_MAX));
        }
        if schedules.bytes() - replaced.map_or(0, |replaced| replaced.message.bytes()) + new.message.bytes() > SCHEDULES_BYTES_MAX {
            let most = size::format(SCHEDULES_BYTES_MAX as u64);
            let text = format!("the messages of all schedules may have {most} together; delete some, or make their messages smaller");
            return Err(ErrorCode::InvalidArgument.with(text).detail("limit", SCHEDULES_BYTES_MAX));
        }
        Ok(())
    }

    pub(in crate::shard) fn schedule_pause(&mut self, requester: Requester, request: &wire::ScheduleName) -> Result<(), Fault> {
        self.commit()?;
        let found = self.schedule_of(&request.queue, &request.name);
        let planned = found.map(|(key, known)| (key, (!known.is_paused).then(|| (Change::Pause, Vec::new()))));
        self.change_schedule(requester, Action::SchedulePause, planned)
    }

    pub(in crate::shard) fn schedule_resume(&mut self, requester: Requester, request: &wire::ScheduleName) -> Result<(), Fault> {
        self.commit()?;
        let resumed = |known: &Schedule| (known.resume(times_of(known).as_ref(), self.clock().wall()), Vec::new());
        let planned = self.schedule_of(&request.queue, &request.name).map(|(key, known)| (key, known.is_paused.then(|| resumed(known))));
        self.change_schedule(requester, Action::ScheduleResume, planned)
    }

    pub(in crate::shard) fn schedule_delete(&mut self, requester: Requester, request: &wire::ScheduleName) -> Result<(), Fault> {
        self.commit()?;
        let found = self.schedule_of(&request.queue, &request.name);
        let planned = found.map(|(key, known)| (key, Some((Change::Delete, audited(Some(&*known.definition), None)))));
        self.change_schedule(requester, Action::ScheduleDelete, planned)
    }

    /// SCHEDULE_RUN: publishes the message once, now. The schedule's times stay as they are.
    pub(in crate::shard) fn schedule_run(&mut self, requester: Requester, request: &wire::ScheduleName) -> Result<(), Fault> {
        self.commit()?;
        let wall = self.clock().wall();
        let found = self.schedule_of(&request.queue, &request.name).map(|(key, _)| key);
        let published = found.and_then(|key| self.push_run(Run::by_hand(key.clone(), wall)).map(|()| key));
        if let Ok(key) = &published {
            let position = self.state().queue(key.0).expect("a schedule has its queue").next_seq();
            self.commit_with_record(Action::ScheduleRun, key, vec![value("position", "", position)])?;
        }
        self.answer_schedule(requester, published);
        Ok(())
    }

    fn change_schedule(&mut self, requester: Requester, action: Action, planned: Result<Planned, wire::Error>) -> Result<(), Fault> {
        if let Ok((key, Some((change, values)))) = &planned {
            self.push(Body::Schedule { key: key.clone(), change: change.clone() });
            self.commit_with_record(action, key, values.clone())?;
        }
        self.answer_schedule(requester, planned.map(|(key, _)| key));
        Ok(())
    }

    fn commit_with_record(&mut self, action: Action, (queue, name): &Key, values: Vec<wire::AuditValue>) -> Result<(), Fault> {
        let queue = self.state().queue(*queue).expect("a schedule has its queue").name.to_string();
        let (action, subject) = (action.name().to_owned(), name.to_string());
        self.push_record(wire::AuditRecord { action, queue, subject, values, ..wire::AuditRecord::default() });
        self.commit()
    }

    /// Answers with the schedule as it is now, or with DONE if it is deleted.
    fn answer_schedule(&mut self, requester: Requester, outcome: Result<Key, wire::Error>) {
        self.reply(match outcome.map(|key| self.state().schedules().get(&key).map(|schedule| self.describe_schedule(&key, schedule))) {
            Ok(Some(info)) => reply::frame(requester, Opcode::ScheduleInfoResponse, &info),
            Ok(None) => reply::frame(requester, Opcode::Done, &wire::Done::default()),
            Err(error) => reply::error(requester, &error),
        });
    }
}

/// `None`: this version does not know its zone or its expression.
fn times_of(schedule: &Schedule) -> Option<Calendar> {
    Calendar::of(&schedule.definition, schedule.start).ok()
}
