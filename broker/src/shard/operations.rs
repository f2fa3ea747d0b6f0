//! The handler of each operation: a request that the shard gets as it is. A handler returns its
//! reply or its error, and the frame is made here. A `deferred` handler works in steps, or writes
//! stored messages into its frame without decoding them, so it replies by itself.
//!
//! The connection has decoded the request and checked its right, by its row in
//! `proto/src/opcode/table.rs`. Read on in `admin/`.

use prost::Message;
use qwerq_core::dispatch::Intervention;
use qwerq_proto::op::{self, Operation as _};
use qwerq_proto::{Opcode, wire};

use crate::session::local::LocalRequest;
use crate::session::{Operation, Requester};

use super::connections::reply::{self, Handled, NoReply, deferred};
use super::{Fault, Shard};

/// A `match` over all operations. Each arm must give the type of reply that the table names.
macro_rules! handle {
    ($shard:ident, $requester:ident, $operation:ident, { $($name:ident($request:pat) => $handler:expr,)* }) => {
        match $operation {
            $(Operation::$name($request) => {
                let handled: Handled<<op::$name as op::Operation>::Reply> = $handler;
                $shard.respond($requester, op::$name::REPLY, handled)?
            })*
        }
    };
}

impl Shard {
    /// Carries out an operation and replies. An operation with a large reply may run again, so it
    /// must change nothing.
    pub(super) fn operate(
        &mut self,
        requester: Requester,
        operation: &Operation,
    ) -> Result<(), Fault> {
        let succeeded = handle!(self, requester, operation, {
            QueueCreate(create) => self.admin().queue_create(requester, create),
            QueueUpdate(update) => self.admin().queue_update(update),
            QueueDelete(queue) => self.admin().queue_delete(requester, &queue.name),
            QueueInfo(queue) => self.admin().queue_info(&queue.name),
            QueuePurge(queue) => self.admin().queue_purge(requester, &queue.name),
            RecordList(list) => self.record_list(list),
            RecordGet(name) => self.record_get(name),
            RecordsPurge(queue) => self.admin().records_purge(requester, &queue.name),
            QueueList(list) => self.admin().queue_list(requester, list),
            GroupCreate(group) => {
                let is_made = self.leader.waiting.has_made_group;
                self.admin().group_create(group, is_made)
            },
            Control(control) => self.admin().control(control),
            ControlsGet(queue) => self.admin().controls_get(&queue.name),
            LaneList(list) => deferred(self.admin().lane_list(requester, list)),
            GroupDelete(group) => self.admin().group_delete(group),
            Seek(group) => self.admin().seek(group),
            GroupPreview(group) => self.admin().group_preview(group),
            ChangePreview(change) => self.preview_change(change),
            CommitOffset(commit) => self.admin().commit_offset(commit),
            SchemaGet(get) => self.admin().schema_get(get),
            SchemaList(list) => self.admin().schema_list(requester, list),
            SchemaRetire(select) => self.admin().schema_retire(select),
            SchemaClients(queue) => self.admin().schema_clients(&queue.name),
            SchemaDelete(queue) => self.admin().schema_delete(&queue.name),
            Peek(peek) => deferred(if peek.filter.is_empty() { self.peek(requester, peek) } else { self.search(requester, peek) }),
            PeekDelayed(peek) => self.peek_delayed(peek),
            Dump(dump) => self.dump(requester.session, dump),
            CancelDelayed(cancel) => deferred(self.cancel_delayed(requester, cancel)),
            Explain(explain) => deferred(self.admin().explain(requester, explain.clone())),
            Find(find) => self.admin().find(requester, find),
            MessageStatus(status) => self.admin().message_status(requester, status),
            MessageList(list) => self.admin().message_list(list),
            MessageGet(name) => self.admin().message_get(name),
            MessageRetry(name) => self.admin().intervene(name, Intervention::Retry),
            MessageReject(name) => self.admin().intervene(name, Intervention::Reject(&name.reason)),
            SetRelease(request) => self.admin().release_set(request),
            MessageDrop(name) => self.admin().intervene(name, Intervention::Drop),
            DeadLettersByError(dead_letters) => self.admin().dead_letters_by_error(dead_letters),
            History(history) => self.history_get(requester, history),
            RefusalsGet(queue) => self.refusals_get(&queue.name),
            DeadLetters(dead_letters) => self.admin().dead_letters(dead_letters),
            Redrive(redrive) => self.admin().redrive(requester, redrive),
            MessagesPurge(purge) => self.admin().messages_purge(purge),
            DeadLettersPurge(dead_letters) => self.admin().dead_letters_purge(requester, dead_letters),
            ScheduleCreate(set) => self.admin().schedule_create(set),
            ScheduleUpdate(set) => self.admin().schedule_update(set),
            SchedulePause(schedule) => self.admin().schedule_pause(schedule),
            ScheduleResume(schedule) => self.admin().schedule_resume(schedule),
            ScheduleRun(schedule) => self.admin().schedule_run(schedule),
            ScheduleDelete(schedule) => self.admin().schedule_delete(schedule),
            ScheduleInfo(schedule) => self.admin().schedule_info(schedule),
            ScheduleList(list) => self.admin().schedule_list(requester, list),
            Audit(audit) => Ok(self.admin().audit(audit)),
            TokenCreate(create) => self.admin().token_create(requester, create),
            TokenRotate(rotate) => self.admin().token_rotate(rotate),
            TokenRevoke(revoke) => self.admin().token_revoke(&revoke.name),
            TokenList(_) => Ok(self.admin().token_list()),
            Backup(backup) => deferred(self.backup(requester, backup)),
        });
        // After the reply, because it may close the requester's own connection.
        if succeeded
            && let Operation::TokenCreate(wire::TokenCreate { name, .. })
            | Operation::TokenRotate(wire::TokenRotate { name, .. })
            | Operation::TokenRevoke(wire::TokenRevoke { name }) = operation
        {
            self.admin().follow_tokens(std::slice::from_ref(name));
        }
        Ok(())
    }

    /// Carries out a request that only a front end can make, and replies.
    pub(super) fn carry_out_local(
        &mut self,
        requester: Requester,
        request: &LocalRequest,
    ) -> Result<(), Fault> {
        let handled = match request {
            LocalRequest::Create(change) => self.admin().create_with_labels(change),
            LocalRequest::Update(change) => self.admin().update_with_labels(change),
            LocalRequest::Redeem(redeem) => deferred(self.redeem(requester, redeem)),
            LocalRequest::Move(step) => {
                let moved = self.admin().move_messages(requester, step);
                return self.respond(requester, Opcode::Redriven, moved).map(drop);
            }
        };
        self.respond(requester, Opcode::Done, handled).map(drop)
    }

    /// SCHEMA_REGISTER or SCHEMA_ACTIVATE, whose connection has compiled the contract.
    pub(super) fn change_contract(
        &mut self,
        requester: Requester,
        handler: impl FnOnce(&mut Shard) -> Handled<wire::SchemaResponse>,
    ) -> Result<(), Fault> {
        let handled = handler(self);
        self.respond(requester, Opcode::SchemaResponse, handled).map(drop)
    }

    /// Queues the frame for what a handler has returned: its reply under `opcode`, or ERROR.
    /// Returns whether it was a reply.
    fn respond(
        &mut self,
        requester: Requester,
        opcode: Opcode,
        handled: Handled<impl Message>,
    ) -> Result<bool, Fault> {
        let (frame, succeeded) = match handled {
            Ok(message) => (reply::frame(requester, opcode, &message), true),
            Err(NoReply::Refused(error)) => (reply::error(requester, &error), false),
            Err(NoReply::Fault(fault)) => return Err(fault),
            Err(NoReply::Deferred) => return Ok(false),
        };
        self.leader.replies.push(frame);
        Ok(succeeded)
    }
}
