//! Reads the outbox of a [`LocalSession`](super::LocalSession), and passes each reply to the
//! request with its id.
//!
//! No task does this. One of the waiting requests reads for all of them, and another takes over
//! when it ends. A request that is alone therefore needs no extra wake-up.

use std::future::ready;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use prost::Message;
use qwerq_core::SessionId;
use qwerq_proto::{ErrorCode, Frame, FrameDecoder, Opcode, wire};
use rustc_hash::FxHashMap;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::limits::QUORUM_TIMEOUT;
use crate::net::Shared;
use crate::session::Outbox;
use crate::shard::Command;

/// The initial capacity of the outbox's buffer, which holds the reply to a publish or an ack.
const BUFFER_BYTES: usize = 128;

/// The payload of a reply, or the broker's refusal.
pub(super) type Reply = Result<Bytes, wire::Error>;

/// The replies of one session.
#[derive(Debug)]
pub(super) struct Replies {
    session: SessionId,
    pub(super) outbox: Arc<Outbox>,
    awaited: Mutex<Awaited>,
    reader: tokio::sync::Mutex<Reader>,
    is_closed: AtomicBool,
}

/// The requests that have no reply yet.
#[derive(Debug, Default)]
struct Awaited {
    last_id: u32,
    senders: FxHashMap<u32, oneshot::Sender<Reply>>,
}

/// The state of reading, which outlives the request that reads.
#[derive(Debug, Default)]
struct Reader {
    /// Frames that have left the outbox, and must still pass the leader's fence.
    taken: Vec<u8>,
    /// The last error without a request id. If the outbox then closes, this is the reason.
    farewell: Option<wire::Error>,
    /// Why no further reply will come.
    end: Option<wire::Error>,
}

/// The claim of one request to its reply.
#[derive(Debug)]
pub(super) struct Ticket {
    pub(super) id: u32,
    receiver: oneshot::Receiver<Reply>,
}

impl Replies {
    pub(super) fn new(session: SessionId, outbox: Arc<Outbox>) -> Replies {
        Replies {
            session,
            outbox,
            awaited: Mutex::default(),
            reader: Default::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Assigns the id of a new request. End it with [`Replies::wait`] or [`Replies::forget`].
    pub(super) fn expect(&self) -> Ticket {
        let (sender, receiver) = oneshot::channel();
        let mut awaited = self.lock();
        let id = awaited.last_id.wrapping_add(1);
        awaited.last_id = id;
        awaited.senders.insert(id, sender);
        Ticket { id, receiver }
    }

    /// Stops expecting the reply to a request.
    pub(super) fn forget(&self, id: u32) {
        self.lock().senders.remove(&id);
    }

    /// Waits for the reply to a request that has been sent. This method is cancel safe.
    pub(super) async fn wait(&self, shared: &Shared, ticket: &mut Ticket) -> Reply {
        let mut reader = match self.reader.try_lock() {
            Ok(reader) => reader,
            Err(_) => tokio::select! {
                biased;
                Ok(reply) = &mut ticket.receiver => return reply,
                reader = self.reader.lock() => reader,
            },
        };

        loop {
            if let Ok(reply) = ticket.receiver.try_recv() {
                return reply;
            }
            if let Some(end) = &reader.end {
                self.forget(ticket.id);
                return Err(end.clone());
            }
            if let Some(reply) = self.read(shared, &mut reader, ticket.id).await {
                return reply;
            }
        }
    }

    /// Reads the next frames, and passes them on. Returns the reply to the request `own`, if it is
    /// among them.
    async fn read(&self, shared: &Shared, reader: &mut Reader, own: u32) -> Option<Reply> {
        if reader.taken.is_empty() {
            let Some(frames) = self.outbox.take(Vec::with_capacity(BUFFER_BYTES)).await else {
                reader.end = Some(reader.farewell.take().unwrap_or_else(draining));
                self.close(shared);
                return None;
            };
            reader.taken = frames;
        }

        // Boxed, so that the future of a single broker's request stays small.
        if let Some(cluster) = &shared.cluster
            && !self.outbox.may_write()
            && !Box::pin(self.passes_fence()).await
        {
            self.outbox.discard();
            reader.end = Some(cluster.status().not_leader());
            self.close(shared);
            return None;
        }

        let frames = std::mem::take(&mut reader.taken);
        if self.outbox.wrote(frames.len()) {
            shared.send(Command::Heartbeat(self.session));
        }

        let mut frames = BytesMut::from(Bytes::from(frames));
        let mut found = None;
        // Do not limit the broker's own replies. The frame limit is meant for untrusted peers.
        let decoder = FrameDecoder::new(u32::MAX);
        while let Some(frame) = decoder.decode(&mut frames).expect("the broker encodes frames") {
            let Some(id) = frame.request_id else {
                let error = reply_in(frame).err().filter(ends_session);
                reader.farewell = error.or(reader.farewell.take());
                continue;
            };

            let sender = self.lock().senders.remove(&id);
            if id == own {
                found = Some(reply_in(frame));
            } else if let Some(sender) = sender {
                // The request may have been dropped just now.
                let _ = sender.send(reply_in(frame));
            }
        }
        found
    }

    /// Closes the session, unless that has been done. Until then the shard serves the waiting
    /// fetches even of a session whose outbox it has closed.
    pub(super) fn close(&self, shared: &Shared) {
        if self.is_closed.swap(true, Ordering::Relaxed) {
            return;
        }
        shared.calls.closed(self.session, false);
        shared.registry.forget_descriptions(self.session.0);
        shared.send(Command::Closed { session: self.session, graceful: true });
    }

    /// Waits until this node is certain that it still leads.
    async fn passes_fence(&self) -> bool {
        timeout(QUORUM_TIMEOUT, self.outbox.fenced(pin!(ready(())))).await == Ok(Some(()))
    }

    fn lock(&self) -> MutexGuard<'_, Awaited> {
        // A panic cannot leave the data inconsistent.
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn reply_in(frame: Frame) -> Reply {
    if frame.opcode != Opcode::Error as u8 {
        return Ok(frame.payload);
    }
    let undecodable = |_| ErrorCode::Internal.with("cannot decode the broker's error reply");
    Err(wire::Error::decode(frame.payload).unwrap_or_else(undecodable))
}

/// Whether an error without a request id is more than the notice that a fetch waits for its queue.
fn ends_session(error: &wire::Error) -> bool {
    error.known_code() != Some(ErrorCode::QueueNotFound)
}

fn draining() -> wire::Error {
    ErrorCode::Draining.with("the broker is shutting down; retry the request after it restarts")
}
