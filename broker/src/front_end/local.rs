//! An in-process session. A front end sends requests through it exactly as a client does through a
//! connection.
//!
//! Requests go through `net/requests.rs` and come back through an outbox, so no broker logic is
//! duplicated. It knows neither JSON nor paths. `replies.rs` matches replies to requests,
//! `pending.rs` cancels dropped ones, and `local_requests.rs` has the requests that only a front
//! end can make.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use prost::{DecodeError, Message};
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Frame, MAX_FRAME_BYTES, Opcode, excerpt, secret, wire};

use crate::metrics::{Refusal, Sent};
use crate::net::Shared;
use crate::net::requests::{self, Client};
use crate::session::{Caller, MemoryPermit, action_of};
use crate::shard::Command;
use crate::token::Right;

use super::Broker;
use super::pending::{OnDrop, Pending};
use super::replies::Replies;

/// The program behind a session, as `qwer-q contract clients` lists it.
#[derive(Debug, Clone, Copy)]
pub struct ClientId<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its version, or empty.
    pub version: &'a str,
}

impl ClientId<'_> {
    /// A program that reports no version.
    #[must_use]
    pub fn named(name: &str) -> ClientId<'_> {
        ClientId { name, version: "" }
    }

    /// A program that has named itself in a request. Long texts are cut.
    #[must_use]
    pub fn declared<'a>(name: &'a str, version: &'a str) -> ClientId<'a> {
        const BYTES_MAX: usize = 1 << 10;
        let cut = |text: &'a str| &text[..text.floor_char_boundary(BYTES_MAX)];
        ClientId { name: cut(name), version: cut(version) }
    }
}

/// A handle of an in-process session. The session closes with its last handle.
///
/// Several requests may run at once, and each must be polled until it ends or is dropped. Dropping
/// a fetch or a call cancels it. The last reply counts against the memory budget until the next
/// one arrives, or the handle is dropped.
#[derive(Debug)]
pub struct LocalSession(pub(super) Arc<Open>);

/// The state that the handles of a session share.
#[derive(Debug)]
pub(super) struct Open {
    broker: Broker,
    pub(super) client: Client,
    version: Box<str>,
    pub(super) replies: Arc<Replies>,
}

impl Open {
    /// Whether the shard has ended the session.
    pub(super) fn is_closed(&self) -> bool {
        self.replies.outbox.is_closed()
    }
}

impl LocalSession {
    /// Opens a session for `caller`.
    pub(super) fn open(broker: Broker, caller: Arc<Caller>, client: ClientId<'_>) -> LocalSession {
        let shared = &broker.shared;
        let session = shared.new_session();
        let outbox = shared.new_outbox();
        let name = secret::hidden(client.name);
        let version = excerpt(&secret::hidden(client.version));
        shared.calls.opened_by_front_end(session, Arc::clone(&outbox));
        shared.send(Command::Opened {
            session,
            outbox: Arc::clone(&outbox),
            caller: Arc::clone(&caller),
            client: excerpt(&name),
            client_version: version.clone(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        });

        LocalSession(Arc::new(Open {
            broker,
            client: Client::new(session, caller, &name, &outbox),
            version: (*version).into(),
            replies: Arc::new(Replies::new(session, outbox)),
        }))
    }

    /// Returns the caller who owns the session.
    #[must_use]
    pub fn caller(&self) -> &Arc<Caller> {
        &self.0.client.caller
    }

    /// The broker of this session.
    #[must_use]
    pub fn broker(&self) -> &Broker {
        &self.0.broker
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.0.broker.shared
    }

    /// Checks a permission before the front end prepares a request with this opcode. A refusal is
    /// recorded in the audit trail under that opcode.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand(&self, opcode: Opcode, right: Right, queue: &str) -> Result<(), wire::Error> {
        self.caller()
            .principal
            .demand(right, queue)
            .inspect_err(|error| self.shared().denied(self.caller(), &action_of(opcode), error))
    }

    /// Returns all pages of CLIENT_LIST, for one queue or for all that the caller may look at.
    ///
    /// # Errors
    /// `not-leader`. For one queue also `forbidden` and `queue-not-found`.
    pub async fn clients(&self, queue: Option<&str>) -> Result<Vec<wire::ClientUse>, wire::Error> {
        // In the request, an empty name would select all queues.
        if queue == Some("") {
            return Err(crate::shard::queue_not_found(""));
        }
        let queue = queue.unwrap_or_default().to_owned();
        let mut request = wire::ClientList { queue, from: String::new() };
        let mut uses = Vec::new();
        loop {
            let page = self.ask(qwerq_proto::op::ClientList, &request).await?;
            uses.extend(page.uses);
            if page.next.is_empty() {
                return Ok(uses);
            }
            request.from = page.next;
        }
    }

    /// Like [`LocalSession::demand`], but requires `consume` for at least one group of the queue.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand_consume(&self, opcode: Opcode, queue: &str) -> Result<(), wire::Error> {
        let demanded = self.caller().principal.demand_group(queue, None);
        demanded.inspect_err(|error| self.shared().denied(self.caller(), &action_of(opcode), error))
    }

    /// Like [`LocalSession::demand`], but accepts any permission for the queue.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand_any(&self, opcode: Opcode, queue: &str) -> Result<(), wire::Error> {
        self.caller()
            .principal
            .demand_any(queue)
            .inspect_err(|error| self.shared().denied(self.caller(), &action_of(opcode), error))
    }

    /// Records messages for `queue` that the front end itself has refused. They are ignored unless
    /// the caller has the permission `right` for the queue.
    pub fn note_refusals<'a>(
        &self,
        right: Right,
        queue: &str,
        refusals: impl IntoIterator<Item = Refusal<'a>>,
    ) {
        let shared = self.shared();
        if self.caller().principal.may(right, queue) {
            let exists = shared.registry.get(queue).is_some();
            shared
                .metrics
                .note_refusals(Sent { queue, exists, sender: self.0.client.sender() }, refusals);
        }
    }

    /// Makes a request, and waits for its reply.
    ///
    /// # Errors
    /// The broker's refusal.
    pub async fn ask<O: Operation>(
        &self,
        _: O,
        request: &O::Request,
    ) -> Result<O::Reply, wire::Error> {
        O::decode(self.ask_encoded(O::OPCODE, O::encode(request)).await?)
            .map_err(|error| undecodable(O::OPCODE, &error))
    }

    /// Like [`LocalSession::ask`], with encoded payloads. The future is boxed, so that it is
    /// compiled once and not for each operation.
    pub fn ask_encoded(
        &self,
        opcode: Opcode,
        request: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, wire::Error>> + Send + '_>> {
        Box::pin(async move {
            check_size(request.len())?;
            let pending = Pending::new(self);
            let frame = Frame {
                opcode: opcode as u8,
                request_id: Some(pending.id),
                payload: request.into(),
            };
            let reserved = Some(self.reserved());
            requests::handle(self.shared(), &self.0.client, frame, reserved, Instant::now())
                .await?;

            let on_drop = match opcode {
                Opcode::Fetch => OnDrop::Release,
                Opcode::Call => OnDrop::Cancel,
                _ => OnDrop::Finish,
            };
            pending.reply(on_drop).await
        })
    }

    /// Like asking for PUBLISH, but the payloads reach the shard without being copied.
    ///
    /// # Errors
    /// The broker's refusal.
    pub async fn publish(&self, publish: wire::Publish) -> Result<wire::PublishAck, wire::Error> {
        let bytes = publish.encoded_len();
        check_size(bytes)?;

        let own = self.session_for_parts(&publish);
        let session = own.as_ref().unwrap_or(self);
        let pending = Pending::new(session);
        let (shared, client) = (session.shared(), &session.0.client);
        requests::handle_publish(shared, client, pending.id, publish, bytes, self.reserved())
            .await?;
        decode_answer(Opcode::Publish, pending.reply(OnDrop::Finish).await?)
    }

    /// Opens another session for a publish that has parts of a fan-in. After a conflict, the shard
    /// refuses a session's parts until that session repeats their waiting message, which a client
    /// may do on another connection.
    pub(super) fn session_for_parts(&self, publish: &wire::Publish) -> Option<LocalSession> {
        publish.items.iter().any(|item| item.part.is_some()).then(|| {
            let client = ClientId { name: self.0.client.sender().client, version: &self.0.version };
            LocalSession::open(self.broker().clone(), Arc::clone(self.caller()), client)
        })
    }

    /// An empty permit, because the front end has reserved the memory when it read the request.
    pub(super) fn reserved(&self) -> MemoryPermit {
        MemoryPermit::none(&self.shared().budget.requests)
    }
}

/// Refuses a request that a client of the protocol could not send either.
fn check_size(bytes: usize) -> Result<(), wire::Error> {
    if bytes <= MAX_FRAME_BYTES as usize {
        return Ok(());
    }
    let text = format!("the request has {bytes} bytes, at most {MAX_FRAME_BYTES} fit in one frame");
    Err(ErrorCode::FrameTooLarge.with(text).detail("bytes", bytes).detail("limit", MAX_FRAME_BYTES))
}

pub(super) fn decode_answer<Answer: Message + Default>(
    opcode: Opcode,
    payload: Bytes,
) -> Result<Answer, wire::Error> {
    Answer::decode(payload).map_err(|error| undecodable(opcode, &error))
}

fn undecodable(opcode: Opcode, error: &DecodeError) -> wire::Error {
    tracing::error!(opcode = opcode.name(), %error, "cannot decode an internal reply");
    ErrorCode::Internal.with(format!("cannot decode the reply to {}", opcode.name()))
}

impl Drop for LocalSession {
    fn drop(&mut self) {
        self.0.replies.outbox.forget_written();
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.replies.close(&self.broker.shared);
    }
}
