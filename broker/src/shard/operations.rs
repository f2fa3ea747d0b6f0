//! The handler of each operation: a request that the shard gets as it is.
//!
//! The connection has decoded the request and checked its right, by its row in `proto/src/opcode/table.rs`. Read on in `admin/`.

use qwerq_core::dispatch::Intervention;

use crate::session::local::LocalRequest;
use crate::session::{Asker, Operation};

use super::{Fault, Shard};

impl Shard {
    /// Carries out an operation and replies. An operation with a large reply may run again, so it must change nothing.
    pub(super) fn operate(&mut self, asker: Asker, operation: &Operation) -> Result<(), Fault> {
        // No `_` arm: a new row of the table must get a handler.
        match operation {
            Operation::QueueCreate(create) => self.admin().queue_create(asker, create)?,
            Operation::QueueUpdate(update) => self.admin().queue_update(asker, update)?,
            Operation::QueueDelete(queue) => self.admin().queue_delete(asker, &queue.name)?,
            Operation::QueueInfo(queue) => self.admin().queue_info(asker, &queue.name),
            Operation::QueuePurge(queue) => self.admin().queue_purge(asker, &queue.name)?,
            Operation::QueueList(list) => self.admin().queue_list(asker, list),
            Operation::GroupCreate(group) => {
                let is_made = self.new_queues.has_made_group;
                self.admin().group_create(asker, group, is_made);
            }
            Operation::Control(control) => self.admin().control(asker, control)?,
            Operation::ControlsGet(queue) => self.admin().controls_get(asker, &queue.name),
            Operation::LaneList(list) => self.admin().lane_list(asker, list),
            Operation::GroupDelete(group) => self.admin().group_delete(asker, group)?,
            Operation::Seek(group) => self.admin().seek(asker, group)?,
            Operation::GroupPreview(group) => self.admin().group_preview(asker, group)?,
            Operation::ChangePreview(change) => self.preview_change(asker, change)?,
            Operation::CommitOffset(commit) => self.admin().commit_offset(asker, commit)?,
            Operation::SchemaGet(get) => self.admin().schema_get(asker, get),
            Operation::SchemaList(list) => self.admin().schema_list(asker, list),
            Operation::SchemaRetire(select) => self.admin().schema_retire(asker, select)?,
            Operation::SchemaClients(queue) => self.admin().schema_clients(asker, &queue.name),
            Operation::SchemaDelete(queue) => self.admin().schema_delete(asker, &queue.name)?,
            Operation::Peek(peek) if peek.filter.is_empty() => self.peek(asker, peek)?,
            Operation::Peek(peek) => self.search(asker, peek)?,
            Operation::PeekDelayed(peek) => self.peek_delayed(asker, peek)?,
            Operation::Dump(dump) => self.dump(asker, dump)?,
            Operation::CancelDelayed(cancel) => self.cancel_delayed(asker, cancel)?,
            Operation::Explain(explain) => self.admin().explain(asker, explain.clone())?,
            Operation::MessageList(list) => self.admin().message_list(asker, list)?,
            Operation::MessageGet(name) => self.admin().message_get(asker, name)?,
            Operation::MessageRetry(name) => self.admin().intervene(asker, name, Intervention::Retry)?,
            Operation::MessageReject(name) => self.admin().intervene(asker, name, Intervention::Reject(&name.reason))?,
            Operation::MessageDrop(name) => self.admin().intervene(asker, name, Intervention::Drop)?,
            Operation::DeadLettersByError(dead_letters) => self.admin().dead_letters_by_error(asker, dead_letters)?,
            Operation::History(history) => self.history_get(asker, history),
            Operation::RefusalsGet(queue) => self.refusals_get(asker, &queue.name),
            Operation::DeadLetters(dead_letters) => self.admin().dead_letters(asker, dead_letters)?,
            Operation::Redrive(redrive) => self.admin().redrive(asker, redrive)?,
            Operation::DeadLettersPurge(dead_letters) => self.admin().dead_letters_purge(asker, dead_letters)?,
            Operation::ScheduleCreate(set) => self.admin().schedule_create(asker, set)?,
            Operation::ScheduleUpdate(set) => self.admin().schedule_update(asker, set)?,
            Operation::SchedulePause(schedule) => self.admin().schedule_pause(asker, schedule)?,
            Operation::ScheduleResume(schedule) => self.admin().schedule_resume(asker, schedule)?,
            Operation::ScheduleRun(schedule) => self.admin().schedule_run(asker, schedule)?,
            Operation::ScheduleDelete(schedule) => self.admin().schedule_delete(asker, schedule)?,
            Operation::ScheduleInfo(schedule) => self.admin().schedule_info(asker, schedule),
            Operation::ScheduleList(list) => self.admin().schedule_list(asker, list),
            Operation::Audit(audit) => self.admin().audit(asker, audit),
            Operation::TokenCreate(create) => self.admin().token_create(asker, create)?,
            Operation::TokenRotate(rotate) => self.admin().token_rotate(asker, rotate)?,
            Operation::TokenRevoke(revoke) => self.admin().token_revoke(asker, revoke)?,
            Operation::TokenList(_) => self.admin().token_list(asker),
            Operation::Backup(backup) => self.backup(asker, backup)?,
        }
        Ok(())
    }

    /// Carries out a request that only a front end can make, and replies.
    pub(super) fn carry_out_local(&mut self, asker: Asker, request: &LocalRequest) -> Result<(), Fault> {
        match request {
            LocalRequest::Create(change) => self.admin().create_with_labels(asker, change),
            LocalRequest::Update(change) => self.admin().update_with_labels(asker, change),
            LocalRequest::Redeem(redeem) => self.redeem(asker, redeem),
            LocalRequest::Move(step) => self.admin().move_messages(asker, step),
        }
    }
}
