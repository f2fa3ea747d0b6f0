//! Creates, updates, pauses, resumes, runs and deletes schedules.
//!
//! `schedule/definition.rs` parses the requests, and `inspect/schedules.rs` builds the replies.

use qwerq_core::schedule::{Change, Definition, Key, Run, Schedule};
use qwerq_core::{Body, Millis};
use qwerq_proto::{ErrorCode, name, wire};

use crate::calendar::Calendar;
use crate::schedule::definition::definition_of;
use crate::session::Action;
use crate::shard::Fault;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::draft::ContractChange;
use crate::shard::audit::schedules::audited;
use crate::shard::audit::value;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::schedules::encodings::Writer;

impl Committer<'_> {
    pub(in crate::shard) fn schedule_create(
        &mut self,
        set: &wire::ScheduleSet,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        if self.state().queue_named(&set.queue).is_none() && !name::is_dlq(&set.queue) {
            self.may_create_queue(&set.queue, !set.contract.is_empty())?;
        }
        let info = self.set_schedule(set, true)?;
        self.note_body(set, None);
        Ok(info)
    }

    pub(in crate::shard) fn schedule_update(
        &mut self,
        set: &wire::ScheduleSet,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        let info = self.set_schedule(set, false)?;
        if set.payload.is_some() {
            self.note_body(set, self.command_line().map(Writer::Command));
        }
        Ok(info)
    }

    /// Creates or changes a schedule. Its pause and history stay.
    fn set_schedule(
        &mut self,
        set: &wire::ScheduleSet,
        creates: bool,
    ) -> Handled<wire::ScheduleInfo> {
        self.check_unregistered_body(set)?;
        let mut set = set.clone();
        let contract_warning = self.planner().convert_from_client(&mut set).unwrap_or_default();
        let (queue, name) = (set.queue.clone(), set.name.clone());

        if let Ok((_, known)) = self.view().schedule_of(&queue, &name)
            && creates
            && !set.from_code
        {
            check_is_same(&known.definition, &set, self.clock().wall())?;
        } else {
            let edit = wire::QueueEdit {
                queue: queue.clone(),
                creates: creates && self.state().queue_named(&queue).is_none(),
                schedules: vec![wire::ScheduleEdit { set: Some(set), creates, removes_ttl: false }],
                ..Default::default()
            };
            self.edit_schedules(&edit)?;
        }
        let (key, _) = self.view().schedule_of(&queue, &name)?;
        Ok(wire::ScheduleInfo { contract_warning, ..self.view().current_schedule(&key) })
    }

    fn edit_schedules(&mut self, edit: &wire::QueueEdit) -> Handled<()> {
        let draft = self.planner().draft(edit, ContractChange::Keep)?;
        self.change(draft, false, &mut Review::default()).map(drop)
    }

    pub(in crate::shard) fn schedule_pause(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::ScheduleInfo> {
        self.commit()?;
        let (key, known) = self.view().schedule_of(&request.queue, &request.name)?;
        if !known.is_paused {
            self.change_schedule(Action::SchedulePause, &key, Change::Pause)?;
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
            self.change_schedule(Action::ScheduleResume, &key, change)?;
        }
        Ok(self.view().current_schedule(&key))
    }

    pub(in crate::shard) fn schedule_delete(
        &mut self,
        request: &wire::ScheduleName,
    ) -> Handled<wire::Done> {
        self.commit()?;
        let removed_schedules = vec![request.name.clone()];
        self.edit_schedules(&wire::QueueEdit {
            queue: request.queue.clone(),
            removed_schedules,
            ..Default::default()
        })?;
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

    fn change_schedule(&mut self, action: Action, key: &Key, change: Change) -> Result<(), Fault> {
        self.push(Body::Schedule { key: key.clone(), change });
        self.commit_with_record(action, key, Vec::new())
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

/// Lets SCHEDULE_CREATE succeed for a schedule that exists, unless the request differs from it.
fn check_is_same(
    known: &Definition,
    set: &wire::ScheduleSet,
    wall: Millis,
) -> Result<(), wire::Error> {
    let values = audited(Some(known), Some(&definition_of(set, None, wall)?));
    let differing: Vec<_> = values.into_iter().map(|value| value.name).collect();
    if differing.is_empty() {
        return Ok(());
    }
    let wire::ScheduleSet { queue, name, .. } = set;
    let text = format!(
        "queue `{queue}` has a schedule `{name}` that differs in: {}; change it with `qwer-q \
         schedule update {name} -q {queue}`",
        differing.join(", ")
    );
    Err(ErrorCode::ScheduleExists.with(text).detail("queue", queue))
}

/// Returns a schedule's calendar, or `None` if this release does not know its time zone or
/// expression.
fn times_of(schedule: &Schedule) -> Option<Calendar> {
    Calendar::of(&schedule.definition, schedule.start).ok()
}
