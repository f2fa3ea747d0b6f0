//! An in-process session. A front end sends requests through it exactly as a client does through a
//! connection.
//!
//! Requests go through `requests::handle` and come back through an outbox, so no broker logic is
//! duplicated. It knows neither JSON nor paths. `local_requests.rs` has the requests that only a
//! front end can make.

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use prost::{DecodeError, Message};
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Frame, FrameDecoder, MAX_FRAME_BYTES, Opcode, wire};
use tokio::time::timeout;

use crate::limits::QUORUM_TIMEOUT;
use crate::metrics::{Refusal, Sent};
use crate::net::requests::{self, Client};
use crate::session::{Caller, MemoryPermit, Outbox, action_of};
use crate::shard::Command;
use crate::token::Right;

use super::Broker;

/// An in-process session. Dropping it closes the session and cancels its pending requests.
#[derive(Debug)]
pub struct LocalSession {
    pub(super) broker: Broker,
    pub(super) client: Client,
    outbox: Arc<Outbox>,
    received: BytesMut,
    last_request: u32,
}

impl LocalSession {
    /// Opens a session for `caller`. `name` is its name in the list of clients.
    pub(super) fn open(broker: Broker, caller: Arc<Caller>, name: &str) -> LocalSession {
        let shared = &broker.shared;
        let session = shared.new_session();
        let outbox = shared.new_outbox();
        shared.calls.opened_by_front_end(session, Arc::clone(&outbox));
        let opened = Command::Opened {
            session,
            outbox: Arc::clone(&outbox),
            caller: Arc::clone(&caller),
            client: name.into(),
            client_version: "".into(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        };
        shared.send(opened);
        LocalSession {
            broker,
            client: Client::new(session, caller, name, &outbox),
            outbox,
            received: BytesMut::new(),
            last_request: 0,
        }
    }

    /// Returns the caller who owns the session.
    #[must_use]
    pub fn caller(&self) -> &Arc<Caller> {
        &self.client.caller
    }

    /// The broker of this session.
    #[must_use]
    pub fn broker(&self) -> &Broker {
        &self.broker
    }

    /// Checks a permission before the front end prepares a request with this opcode. A refusal is
    /// recorded in the audit trail under that opcode.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand(&self, opcode: Opcode, right: Right, queue: &str) -> Result<(), wire::Error> {
        self.caller().principal.demand(right, queue).inspect_err(|error| {
            self.broker.shared.denied(self.caller(), &action_of(opcode), error)
        })
    }

    /// Returns all pages of CLIENT_LIST, for one queue or for all that the caller may look at.
    ///
    /// # Errors
    /// `not-leader`. For one queue also `forbidden` and `queue-not-found`.
    pub async fn clients(
        &mut self,
        queue: Option<&str>,
    ) -> Result<Vec<wire::ClientUse>, wire::Error> {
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
        demanded.inspect_err(|error| {
            self.broker.shared.denied(self.caller(), &action_of(opcode), error)
        })
    }

    /// Like [`LocalSession::demand`], but accepts any permission for the queue.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand_any(&self, opcode: Opcode, queue: &str) -> Result<(), wire::Error> {
        self.caller().principal.demand_any(queue).inspect_err(|error| {
            self.broker.shared.denied(self.caller(), &action_of(opcode), error)
        })
    }

    /// Records messages for `queue` that the front end itself has refused. They are ignored unless
    /// the caller has the permission `right` for the queue.
    pub fn note_refusals<'a>(
        &self,
        right: Right,
        queue: &str,
        refusals: impl IntoIterator<Item = Refusal<'a>>,
    ) {
        let shared = &self.broker.shared;
        if self.caller().principal.may(right, queue) {
            let exists = shared.registry.get(queue).is_some();
            shared
                .metrics
                .note_refusals(Sent { queue, exists, sender: self.client.sender() }, refusals);
        }
    }

    /// Makes a request, and waits for its reply.
    ///
    /// # Errors
    /// The broker's refusal.
    pub async fn ask<O: Operation>(
        &mut self,
        _: O,
        request: &O::Request,
    ) -> Result<O::Reply, wire::Error> {
        O::decode(self.ask_encoded(O::OPCODE, O::encode(request)).await?)
            .map_err(|error| undecodable(O::OPCODE, &error))
    }

    /// Like [`LocalSession::ask`], with encoded payloads. The future is boxed, so that it is
    /// compiled once and not for each operation.
    pub fn ask_encoded(
        &mut self,
        opcode: Opcode,
        request: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, wire::Error>> + Send + '_>> {
        Box::pin(async move {
            let length = request.len();
            if length > MAX_FRAME_BYTES as usize {
                let text = format!(
                    "the request has {length} bytes, at most {MAX_FRAME_BYTES} fit in one frame"
                );
                return Err(ErrorCode::FrameTooLarge
                    .with(text)
                    .detail("bytes", length)
                    .detail("limit", MAX_FRAME_BYTES));
            }

            let frame = Frame {
                opcode: opcode as u8,
                request_id: Some(self.next_request()),
                payload: request.into(),
            };

            // The front end has reserved the memory when it read the request.
            let room = MemoryPermit::none(&self.broker.shared.budget.requests);
            requests::handle(&self.broker.shared, &self.client, frame, Some(room), Instant::now())
                .await?;
            Ok(self.answer(opcode).await?.payload)
        })
    }

    /// The id of a new request.
    pub(super) fn next_request(&mut self) -> u32 {
        self.last_request += 1;
        self.last_request
    }

    /// Waits for the reply to the last request, which had this opcode.
    pub(super) async fn answer(&mut self, opcode: Opcode) -> Result<Frame, wire::Error> {
        loop {
            let frame = self.next_frame().await?;
            // Skips the replies to requests whose future was dropped. An error without a request id
            // ends the session, as when this node does not lead its cluster.
            if frame.request_id != Some(self.last_request)
                && !(frame.request_id.is_none() && frame.opcode == Opcode::Error as u8)
            {
                continue;
            }
            return match frame.opcode == Opcode::Error as u8 {
                false => Ok(frame),
                true => Err(wire::Error::decode(frame.payload).unwrap_or_else(|_| {
                    ErrorCode::Internal
                        .with(format!("cannot decode the error reply to {}", opcode.name()))
                })),
            };
        }
    }

    async fn next_frame(&mut self) -> Result<Frame, wire::Error> {
        // Do not limit the broker's own replies. The frame limit is meant for untrusted peers.
        let decoder = FrameDecoder::new(u32::MAX);
        loop {
            let decoded = decoder.decode(&mut self.received);
            match decoded.map_err(|error| {
                ErrorCode::Internal.with(format!("the broker's reply is malformed: {error}"))
            })? {
                Some(frame) => return Ok(frame),
                None => match self.outbox.take(Vec::new()).await {
                    Some(frames) => {
                        if let Some(cluster) = &self.broker.shared.cluster
                            && timeout(QUORUM_TIMEOUT, self.outbox.fenced(pin!(ready(())))).await
                                != Ok(Some(()))
                        {
                            return Err(cluster.status().not_leader());
                        }
                        self.received.extend_from_slice(&frames);
                        self.outbox.wrote(frames.len());
                    }
                    None => {
                        return Err(ErrorCode::Draining.with(
                            "the broker is shutting down; retry the request after it restarts",
                        ));
                    }
                },
            }
        }
    }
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
        let session = self.client.session;
        self.broker.shared.calls.closed(session, false);
        self.broker.shared.send(Command::Closed { session, graceful: true });
    }
}
