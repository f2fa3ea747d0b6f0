//! Routes each operation to its handler, and encodes the reply or error. A `deferred` handler sends
//! its own reply, because it runs in steps or copies stored messages directly into the frame.
//!
//! The connection has already decoded the request and checked its permission
//! (`proto/src/opcode/table.rs`). Most handlers are in `admin/` and `inspect/`.

use prost::Message;
use qwerq_core::dispatch::Intervention;
use qwerq_proto::op::{self, Operation as _};
use qwerq_proto::{Opcode, wire};

use super::change::Review;
use super::connections::reply::{self, Handled, NoReply, deferred};
use super::context::RequestContext;
use super::{Fault, Shard};
use crate::session::local::LocalRequest;
use crate::session::{Operation, Requester};

/// A `match` over all operations. Each arm must return the reply type that the opcode table names.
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
    /// Runs an operation and queues its reply. An operation with a large reply may run again, so it
    /// must change nothing but the audit trail.
    pub(super) fn operate(
        &mut self,
        context: RequestContext,
        requester: Requester,
        operation: &Operation,
    ) -> Result<(), Fault> {
        let succeeded = handle!(self, requester, operation, {
            QueueCreate(create) => self.committer(context).queue_create(requester, create),
            QueueUpdate(update) => self.committer(context).queue_update(update, &mut Review::default()),
            QueueDelete(queue) => self.committer(context).queue_delete(requester, &queue.name),
            QueueInfo(queue) => self.view().queue_info(&queue.name),
            QueuePurge(purge) => self.committer(context).queue_purge(requester, purge),
            RecordList(list) => self.screened(requester, &list.queue, |shard, screen| {
                shard.reader().record_list(screen, list)
            }),
            RecordsPurge(purge) => self.committer(context).records_purge(requester, purge),
            QueueList(list) => self.view().queue_list(requester, list),
            GroupCreate(group) => self.planner().group_create(group, context.created_group),
            Control(control) => self.committer(context).control(requester, control, &mut Review::default()),
            ControlsGet(queue) => self.view().controls_get(requester, &queue.name),
            LaneList(list) => {
                let (reader, cursors) = self.reader_with_cursors();
                let job = reader.lane_list(cursors, requester, list);
                self.start_read(requester, job.map_err(NoReply::from))
            },
            GroupDelete(group) => self.committer(context).group_delete(group),
            Seek(group) => self.seek(requester, group),
            GroupPreview(group) => self.group_preview(requester, group),
            ChangePreview(change) => self.committer(context).preview_change(change, &mut Review::default()),
            CommitOffset(commit) => self.committer(context).commit_offset(commit),
            SchemaGet(get) => self.view().schema_get(get),
            SchemaList(list) => self.view().schema_list(requester, list),
            SchemaRetire(select) => self.committer(context).schema_retire(select),
            SchemaClients(queue) => self.view().schema_clients(requester, &queue.name),
            ClientList(list) => self.view().client_list(requester, list),
            SchemaCounts(queue) => {
                self.start_read(requester, self.view().schema_counts(requester, &queue.name))
            },
            SchemaDelete(queue) => self.committer(context).schema_delete(&queue.name),
            Peek(peek) => self.screened(requester, &peek.queue, |shard, screen| {
                deferred(if peek.filter.is_empty() {
                    shard.peek(requester, screen, peek)
                } else {
                    shard.search(requester, screen, peek)
                })
            }),
            PeekDelayed(peek) => self.screened(requester, &peek.queue, |shard, screen| {
                shard.reader().peek_delayed(screen, peek)
            }),
            Dump(dump) => {
                let (mut reader, cursors) = self.reader_with_cursors();
                reader.dump(&mut cursors.dumps, requester, dump)
            },
            CancelDelayed(cancel) => deferred(self.cancel_delayed(requester, cancel)),
            Explain(explain) => {
                self.start_read(requester, self.view().explain(requester, explain.clone()))
            },
            Find(find) => {
                self.start_read(requester, self.view().find(requester, find))
            },
            MessageStatus(status) => {
                self.start_read(requester, self.view().message_status(requester, status))
            },
            MessageList(list) => self.screened(requester, &list.queue, |shard, screen| {
                shard.reader().message_list(screen, list)
            }),
            MessageGet(name) => self.screened(requester, &name.queue, |shard, screen| {
                shard.reader().message_get(screen, name)
            }),
            MessageRetry(name) => self.committer(context).intervene(name, Intervention::Retry),
            MessageReject(name) => {
                self.committer(context).intervene(name, Intervention::Reject(&name.reason))
            },
            RetryingByError(request) => {
                self.start_read(requester, self.view().retrying_by_error(requester, request))
            },
            MessagesRetry(request) => self.retry_all(requester, request),
            DelayedRun(name) => self.run_delayed(requester, name),
            SetRelease(request) => self.committer(context).release_set(request),
            MessageDrop(name) => self.committer(context).intervene(name, Intervention::Drop),
            DeadLettersByError(wanted) => self.screened(requester, &wanted.queue, |shard, screen| {
                shard.admin(context).dead_letters_by_error(screen, wanted)
            }),
            History(history) => self.history_get(requester, history),
            RefusalsGet(queue) => self.refusals_get(requester, &queue.name),
            DeadLetters(wanted) => self.screened(requester, &wanted.queue, |shard, screen| {
                shard.admin(context).dead_letters(screen, wanted)
            }),
            Redrive(redrive) => self.committer(context).redrive(requester, redrive),
            MessagesPurge(purge) => self.screened(requester, &purge.queue, |shard, screen| {
                shard.committer(context).messages_purge(screen, purge)
            }),
            DeadLettersPurge(dead_letters) => {
                self.committer(context).dead_letters_purge(requester, dead_letters)
            },
            ScheduleCreate(set) => self.committer(context).schedule_create(set),
            ScheduleUpdate(set) => self.committer(context).schedule_update(set),
            SchedulePause(schedule) => self.committer(context).schedule_pause(schedule),
            ScheduleResume(schedule) => self.committer(context).schedule_resume(schedule),
            ScheduleRun(schedule) => self.committer(context).schedule_run(schedule),
            ScheduleDelete(schedule) => self.committer(context).schedule_delete(schedule),
            ScheduleInfo(schedule) => self.view().schedule_info(requester, schedule),
            ScheduleList(list) => self.view().schedule_list(requester, list),
            Audit(audit) => Ok(self.view().audit(audit)),
            TokenCreate(create) => self.committer(context).token_create(requester, create),
            TokenRotate(rotate) => self.committer(context).token_rotate(rotate),
            TokenRevoke(revoke) => self.committer(context).token_revoke(&revoke.name),
            TokenList(_) => Ok(self.view().token_list()),
            Backup(backup) => deferred(self.backup(requester, backup)),
        });
        self.audit_reveals()?;

        // After the reply, because it may close the requester's own connection.
        if succeeded
            && let Operation::TokenCreate(wire::TokenCreate { name, .. })
            | Operation::TokenRotate(wire::TokenRotate { name, .. })
            | Operation::TokenRevoke(wire::TokenRevoke { name }) = operation
        {
            self.admin(context).follow_tokens(std::slice::from_ref(name));
        }
        Ok(())
    }

    /// Runs a request that only a front end can make, and queues its reply.
    pub(super) fn execute_local(
        &mut self,
        requester: Requester,
        request: &LocalRequest,
    ) -> Result<(), Fault> {
        let context = RequestContext::from(requester);
        let handled = match request {
            LocalRequest::Create(change) => self.committer(context).create_with_labels(change),
            LocalRequest::Update(change) => self.committer(context).update_with_labels(change),
            LocalRequest::Settle(leases) => {
                self.settle(requester, leases.opcode, &leases.settle, Some(&leases.queue));
                return Ok(());
            }
            LocalRequest::Redeem(redeem) => deferred(self.redeem(requester, redeem)),
            LocalRequest::Move(step) => {
                let moved = self.committer(context).move_messages(requester, step);
                return self.respond(requester, Opcode::Redriven, moved).map(drop);
            }
        };
        self.respond(requester, Opcode::Done, handled).map(drop)
    }

    /// Queues the frame for a handler's result: its reply under `opcode`, or an ERROR. Returns
    /// whether the handler succeeded with a reply.
    pub(super) fn respond(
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
