//! Creates, updates, pauses, resumes, runs and deletes schedules.
//!
//! `schedule/definition.rs` parses the requests, and `inspect/schedules.rs` builds the replies.

use qwerq_core::Body;
use qwerq_core::schedule::{Change, Definition, Key, Run, Schedule};
use qwerq_proto::{ErrorCode, excerpt, size, wire};

use super::audit::audited;
use crate::calendar::Calendar;
use crate::limits::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use crate::schedule::definition::definition_of;
use crate::session::Action;
use crate::shard::Fault;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{check_name, queue_of};
use crate::shard::publish::scheduled::check_message;
use crate::shard::schedules::encodings::Writer;

impl Committer<'_> {
    pub(in crate::shard) fn schedule_create(
        &mut self,
        set: &wire::ScheduleSet,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        self.check_has_no_mask(set)?;
        let mut definition = self.check_new_schedule(set)?;
        self.check_unregistered_body(set)?;
        let warning = self.planner().convert_from_client(set, &mut definition.message);
        let info = self.create_schedule(set, definition)?;
        self.note_body(set, None);
        Ok(wire::ScheduleInfo { contract_warning: warning.unwrap_or_default(), ..info })
    }

    fn create_schedule(
        &mut self,
        set: &wire::ScheduleSet,
        definition: Definition,
    ) -> Handled<wire::ScheduleInfo> {
        if self.state().queue_named(&set.queue).is_none() {
            self.create_queue(&set.queue)?;
        }

        let queue = queue_of(self.state(), &set.queue)?;
        let name = &set.name;
        let key = (queue.id, name.as_str().into());
        if let Some(known) = self.state().schedules().get(&key) {
            if set.from_code {
                return self.replace_schedule(set, definition);
            }
            let differing: Vec<_> = audited(Some(&*known.definition), Some(&definition))
                .into_iter()
                .map(|value| value.name)
                .collect();
            if !differing.is_empty() {
                let text = format!(
                    "queue `{0}` has a schedule `{name}` that differs in: {1}; change it with \
                     `qwer-q schedule update {name} -q {0}`",
                    queue.name,
                    differing.join(", ")
                );
                return Err(ErrorCode::ScheduleExists
                    .with(text)
                    .detail("queue", &queue.name)
                    .into());
            }
        } else {
            check_message(self.deps(), queue, &definition.message, None)?;
            let values = audited(None, Some(&definition));
            self.change_schedule(
                Action::ScheduleCreate,
                &key,
                Change::create(definition, self.clock().wall()),
                values,
            )?;
        }
        Ok(self.view().current_schedule(&key))
    }

    /// Refuses a message that was read with masks, and is sent back with them.
    fn check_has_no_mask(&self, set: &wire::ScheduleSet) -> Result<(), wire::Error> {
        let Some(contract) = self.deps().registry.with_masks(&set.queue) else { return Ok(()) };
        contract.check_has_no_mask(set.payload(), &[set.ordering_key(), set.lane()])
    }

    /// Runs all checks that need no queue, so that an invalid request does not create one.
    fn check_new_schedule(&self, set: &wire::ScheduleSet) -> Result<Definition, wire::Error> {
        check_name("schedule", &set.name)?;
        if qwerq_proto::name::is_dlq(&set.queue) {
            let text = format!(
                "`{}` holds dead letters, so it has no schedules; name the queue itself",
                excerpt(&set.queue)
            );
            return Err(ErrorCode::ReservedQueue.with(text).detail("queue", excerpt(&set.queue)));
        }

        if self.state().queue_named(&set.queue).is_none() {
            self.may_create_queue(&set.queue, !set.contract.is_empty())?;
        }
        let definition = definition_of(set, None, self.clock().wall())?;
        if self.view().schedule_of(&set.queue, &set.name).is_err() {
            self.planner().check_room_for_schedule(&definition, None)?;
        }
        Ok(definition)
    }

    pub(in crate::shard) fn schedule_update(
        &mut self,
        set: &wire::ScheduleSet,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        self.check_has_no_mask(set)?;
        let (_, known) = self.view().schedule_of(&set.queue, &set.name)?;
        let mut definition = definition_of(set, Some(&known.definition), self.clock().wall())?;
        self.check_unregistered_body(set)?;
        let warning = self.planner().convert_from_client(set, &mut definition.message);
        let info = self.replace_schedule(set, definition)?;
        if set.payload.is_some() {
            self.note_body(set, self.command_line().map(Writer::Command));
        }
        Ok(wire::ScheduleInfo { contract_warning: warning.unwrap_or_default(), ..info })
    }

    /// Replaces the definition of the schedule that `set` names. Its pause and history stay.
    fn replace_schedule(
        &mut self,
        set: &wire::ScheduleSet,
        definition: Definition,
    ) -> Handled<wire::ScheduleInfo> {
        let (key, known) = self.view().schedule_of(&set.queue, &set.name)?;
        let wall = self.clock().wall();
        let before = &*known.definition;
        self.planner().check_room_for_schedule(&definition, Some(before))?;
        let queue = queue_of(self.state(), &set.queue)?;
        check_message(self.deps(), queue, &definition.message, Some(&before.message))?;
        if definition != *before || known.is_clock_set_back(wall) {
            let values = audited(Some(before), Some(&definition));
            let change = known.update(definition, times_of(known).as_ref(), wall);
            self.change_schedule(Action::ScheduleUpdate, &key, change, values)?;
        }
        Ok(self.view().current_schedule(&key))
    }

    pub(in crate::shard) fn schedule_pause(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        let (key, known) = self.view().schedule_of(&request.queue, &request.name)?;
        if !known.is_paused {
            self.change_schedule(Action::SchedulePause, &key, Change::Pause, Vec::new())?;
        }
        Ok(self.view().current_schedule(&key))
    }

    pub(in crate::shard) fn schedule_resume(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        let (key, known) = self.view().schedule_of(&request.queue, &request.name)?;
        if known.is_paused {
            let change = known.resume(times_of(known).as_ref(), self.clock().wall());
            self.change_schedule(Action::ScheduleResume, &key, change, Vec::new())?;
        }
        Ok(self.view().current_schedule(&key))
    }

    pub(in crate::shard) fn schedule_delete(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::Done> {
        self.commit()?;
        let (key, known) = self.view().schedule_of(&request.queue, &request.name)?;
        let values = audited(Some(&*known.definition), None);
        self.change_schedule(Action::ScheduleDelete, &key, Change::Delete, values)?;
        Ok(wire::Done::default())
    }

    /// SCHEDULE_RUN: publishes the message once, immediately. The schedule's regular runs are
    /// unaffected.
    pub(in crate::shard) fn schedule_run(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        let (key, _) = self.view().schedule_of(&request.queue, &request.name)?;
        self.push_run(Run::manual(key.clone(), self.clock().wall()))?;
        let position = self.state().queue(key.0).expect("a schedule has its queue").next_seq();
        self.commit_with_record(Action::ScheduleRun, &key, vec![value("position", "", position)])?;
        Ok(self.view().current_schedule(&key))
    }

    fn change_schedule(
        &mut self,
        action: Action,
        key: &Key,
        change: Change,
        values: Vec<wire::AuditValue>,
    ) -> Result<(), Fault> {
        self.push(Body::Schedule { key: key.clone(), change });
        self.commit_with_record(action, key, values)
    }

    fn commit_with_record(
        &mut self,
        action: Action,
        (queue, name): &Key,
        values: Vec<wire::AuditValue>,
    ) -> Result<(), Fault> {
        let queue = self.state().queue(*queue).expect("a schedule has its queue").name.to_string();
        let action = action.name().to_owned();
        let subject = name.to_string();
        self.push_record(wire::AuditRecord {
            action,
            queue,
            subject,
            values,
            ..wire::AuditRecord::default()
        });
        self.commit()
    }
}

impl Planner<'_> {
    /// Checks the limits on all schedules together. They are all kept in memory, and loaded at
    /// startup.
    fn check_room_for_schedule(
        &self,
        new: &Definition,
        replaced: Option<&Definition>,
    ) -> Result<(), wire::Error> {
        let schedules = self.view.state.schedules();
        if replaced.is_none() && schedules.count() >= SCHEDULES_MAX {
            let text = format!(
                "the broker has {SCHEDULES_MAX} schedules, which is the limit; delete some, or \
                 let one message start several jobs"
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("limit", SCHEDULES_MAX));
        }

        if schedules.bytes() - replaced.map_or(0, |replaced| replaced.message.bytes())
            + new.message.bytes()
            > SCHEDULES_BYTES_MAX
        {
            let most = size::format(SCHEDULES_BYTES_MAX as u64);
            let text = format!(
                "the messages of all schedules may have {most} together; delete some, or make \
                 their messages smaller"
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("limit", SCHEDULES_BYTES_MAX));
        }
        Ok(())
    }
}

/// Returns a schedule's calendar, or `None` if this release does not know its time zone or
/// expression.
fn times_of(schedule: &Schedule) -> Option<Calendar> {
    Calendar::of(&schedule.definition, schedule.start).ok()
}
