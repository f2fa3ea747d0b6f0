//! The handler of each operation: a request that the shard gets as it is.
//!
//! The connection has decoded the request and checked its right, by its row in `proto/src/opcode/table.rs`. Read on in `admin/`.

use qwerq_core::dispatch::Intervention;

use crate::session::local::LocalRequest;
use crate::session::{Operation, Requester};

use super::{Fault, Shard};

impl Shard {
    /// Carries out an operation and replies. An operation with a large reply may run again, so it must change nothing.
    pub(super) fn operate(&mut self, requester: Requester, operation: &Operation) -> Result<(), Fault> {
        // No `_` arm: a new row of the table must get a handler.
        match operation {
            Operation::QueueCreate(create) => self.admin().queue_create(requester, create)?,
            Operation::QueueUpdate(update) => self.admin().queue_update(requester, update)?,
            Operation::QueueDelete(queue) => self.admin().queue_delete(requester, &queue.name)?,
            Operation::QueueInfo(queue) => self.admin().queue_info(requester, &queue.name),
            Operation::QueuePurge(queue) => self.admin().queue_purge(requester, &queue.name)?,
            Operation::QueueList(list) => self.admin().queue_list(requester, list),
            Operation::GroupCreate(group) => {
                let is_made = self.leader.waiting.has_made_group;
                self.admin().group_create(requester, group, is_made);
            }
            Operation::Control(control) => self.admin().control(requester, control)?,
            Operation::ControlsGet(queue) => self.admin().controls_get(requester, &queue.name),
            Operation::LaneList(list) => self.admin().lane_list(requester, list)?,
            Operation::GroupDelete(group) => self.admin().group_delete(requester, group)?,
            Operation::Seek(group) => self.admin().seek(requester, group)?,
            Operation::GroupPreview(group) => self.admin().group_preview(requester, group)?,
            Operation::ChangePreview(change) => self.preview_change(requester, change)?,
            Operation::CommitOffset(commit) => self.admin().commit_offset(requester, commit)?,
            Operation::SchemaGet(get) => self.admin().schema_get(requester, get),
            Operation::SchemaList(list) => self.admin().schema_list(requester, list),
            Operation::SchemaRetire(select) => self.admin().schema_retire(requester, select)?,
            Operation::SchemaClients(queue) => self.admin().schema_clients(requester, &queue.name),
            Operation::SchemaDelete(queue) => self.admin().schema_delete(requester, &queue.name)?,
            Operation::Peek(peek) if peek.filter.is_empty() => self.peek(requester, peek)?,
            Operation::Peek(peek) => self.search(requester, peek)?,
            Operation::PeekDelayed(peek) => self.peek_delayed(requester, peek)?,
            Operation::Dump(dump) => self.dump(requester, dump)?,
            Operation::CancelDelayed(cancel) => self.cancel_delayed(requester, cancel)?,
            Operation::Explain(explain) => self.admin().explain(requester, explain.clone())?,
            Operation::MessageList(list) => self.admin().message_list(requester, list)?,
            Operation::MessageGet(name) => self.admin().message_get(requester, name)?,
            Operation::MessageRetry(name) => self.admin().intervene(requester, name, Intervention::Retry)?,
            Operation::MessageReject(name) => self.admin().intervene(requester, name, Intervention::Reject(&name.reason))?,
            Operation::MessageDrop(name) => self.admin().intervene(requester, name, Intervention::Drop)?,
            Operation::DeadLettersByError(dead_letters) => self.admin().dead_letters_by_error(requester, dead_letters)?,
            Operation::History(history) => self.history_get(requester, history),
            Operation::RefusalsGet(queue) => self.refusals_get(requester, &queue.name),
            Operation::DeadLetters(dead_letters) => self.admin().dead_letters(requester, dead_letters)?,
            Operation::Redrive(redrive) => self.admin().redrive(requester, redrive)?,
            Operation::DeadLettersPurge(dead_letters) => self.admin().dead_letters_purge(requester, dead_letters)?,
            Operation::ScheduleCreate(set) => self.admin().schedule_create(requester, set)?,
            Operation::ScheduleUpdate(set) => self.admin().schedule_update(requester, set)?,
            Operation::SchedulePause(schedule) => self.admin().schedule_pause(requester, schedule)?,
            Operation::ScheduleResume(schedule) => self.admin().schedule_resume(requester, schedule)?,
            Operation::ScheduleRun(schedule) => self.admin().schedule_run(requester, schedule)?,
            Operation::ScheduleDelete(schedule) => self.admin().schedule_delete(requester, schedule)?,
            Operation::ScheduleInfo(schedule) => self.admin().schedule_info(requester, schedule),
            Operation::ScheduleList(list) => self.admin().schedule_list(requester, list),
            Operation::Audit(audit) => self.admin().audit(requester, audit),
            Operation::TokenCreate(create) => self.admin().token_create(requester, create)?,
            Operation::TokenRotate(rotate) => self.admin().token_rotate(requester, rotate)?,
            Operation::TokenRevoke(revoke) => self.admin().token_revoke(requester, revoke)?,
            Operation::TokenList(_) => self.admin().token_list(requester),
            Operation::Backup(backup) => self.backup(requester, backup)?,
        }
        Ok(())
    }

    /// Carries out a request that only a front end can make, and replies.
    pub(super) fn carry_out_local(&mut self, requester: Requester, request: &LocalRequest) -> Result<(), Fault> {
        match request {
            LocalRequest::Create(change) => self.admin().create_with_labels(requester, change),
            LocalRequest::Update(change) => self.admin().update_with_labels(requester, change),
            LocalRequest::Redeem(redeem) => self.redeem(requester, redeem),
            LocalRequest::Move(step) => self.admin().move_messages(requester, step),
        }
    }
}
