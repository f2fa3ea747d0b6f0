//! The commands that change a definition, and their routing to `admin/`.
//!
//! Such a command can go back and forth: the shard hands its cases to the connection, which has them
//! surveyed and judged (`net/changes.rs`), and then sends the command again with the rulings.

use std::sync::Arc;

use qwerq_definition::rule::Protected;
use qwerq_proto::{Opcode, wire};
use tokio::sync::oneshot;

use super::context::RequestContext;
use super::{Fault, Shard};
use crate::change::review::Case;
use crate::change::version::NewContract;
use crate::session::{Action, Requester, action_of_control};

/// A request whose verdict may be too costly for the shard's thread.
#[derive(Debug)]
pub enum ChangeRequest {
    /// DEFINE, with the compiled contract of each edit that has one.
    Define(wire::Define, Vec<Option<NewContract>>),
    /// QUEUE_UPDATE.
    Update(wire::QueueUpdate),
    /// CONTROL.
    Control(wire::Control),
    /// CHANGE_PREVIEW.
    Preview(wire::ChangePreview),
    /// SCHEMA_REGISTER, without its files.
    Register(wire::SchemaRegister, NewContract, Protected),
    /// SCHEMA_ACTIVATE.
    Activate(wire::SchemaSelect, Protected),
    /// QUEUE_COPY.
    Copy(wire::QueueCopy),
}

/// The progress of a request's review. The default is that of a request which the shard validates
/// by itself.
#[derive(Debug, Default)]
pub struct Review {
    /// Whose permissions decide what the verdict may read.
    pub(crate) requester: Option<Requester>,
    /// Whether the request is a DEFINE, whose token may have nothing but `check`.
    pub(crate) is_define: bool,
    /// The cases that the connection has judged.
    pub(crate) cases: Vec<Case>,
    /// The shard sends the cases that need a review through this channel. If it drops the sender
    /// instead, it has answered the request.
    pub(crate) connection: Option<oneshot::Sender<Vec<Case>>>,
}

impl ChangeRequest {
    /// Returns its name in the audit trail and its queue, if a refusal of it is audited here.
    pub(super) fn audit_action(&self) -> Option<(&'static str, &str)> {
        match self {
            ChangeRequest::Update(update) => Some((Action::QueueUpdate.name(), &update.name)),
            ChangeRequest::Control(control) => Some((action_of_control(control), &control.queue)),
            ChangeRequest::Register(register, ..) if !register.dry_run => {
                Some((Action::SchemaRegister.name(), &register.queue))
            }
            ChangeRequest::Activate(select, _) => {
                Some((Action::SchemaActivate.name(), &select.queue))
            }
            ChangeRequest::Copy(copy) => Some((Action::QueueCopy.name(), &copy.name)),
            ChangeRequest::Define(..) | ChangeRequest::Preview(_) | ChangeRequest::Register(..) => {
                None
            }
        }
    }
}

impl Shard {
    /// Runs a request that changes a definition, and queues its reply unless it needs a review.
    pub(super) fn change(
        &mut self,
        requester: Requester,
        request: &Arc<ChangeRequest>,
        mut review: Review,
    ) -> Result<(), Fault> {
        let review = &mut review;
        let mut committer = self.committer(RequestContext::from(requester));
        macro_rules! respond {
            ($opcode:ident, $handler:expr) => {{
                let handled = $handler;
                self.respond(requester, Opcode::$opcode, handled).map(drop)
            }};
        }
        match &**request {
            ChangeRequest::Define(define, contracts) => {
                respond!(Defined, committer.define(requester, define, contracts, review))
            }
            ChangeRequest::Update(update) => {
                respond!(QueueInfoResponse, committer.queue_update(update, review))
            }
            ChangeRequest::Control(control) => {
                respond!(Controlled, committer.control(requester, control, review))
            }
            ChangeRequest::Preview(preview) => {
                respond!(ChangeEffect, committer.preview_change(preview, review))
            }
            ChangeRequest::Register(register, new, protected) => {
                respond!(
                    SchemaResponse,
                    committer.schema_register(requester, register, new, *protected, review)
                )
            }
            ChangeRequest::Activate(select, protected) => {
                respond!(SchemaResponse, committer.schema_activate(select, *protected, review))
            }
            ChangeRequest::Copy(copy) => {
                respond!(Done, committer.queue_copy(requester, copy, review))
            }
        }
    }
}
