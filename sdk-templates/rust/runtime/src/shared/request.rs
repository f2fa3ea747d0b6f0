//! Correlated requests, their replies and their retry policy after a disconnect.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Opcode, wire};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::codec::wire_time::millis;
use crate::error::Error;
use crate::lease::Leases;

/// An encoded request with its properties from the opcode table.
pub(crate) struct Encoded {
    pub(crate) opcode: Opcode,
    pub(crate) reply: Opcode,
    pub(crate) payload: Vec<u8>,
    pub(crate) may_repeat: bool,
}

impl Encoded {
    pub(crate) fn new<O: Operation>(_: O, request: &O::Request) -> Encoded {
        let payload = O::encode(request);
        let may_repeat = O::may_repeat(request);
        Encoded { opcode: O::OPCODE, reply: O::REPLY, payload, may_repeat }
    }
}

/// A pending request.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) id: u32,
    pub(crate) opcode: Opcode,
    pub(crate) payload: Vec<u8>,
    /// Whether it may be sent again on the next connection after it was written.
    pub(crate) may_repeat: bool,
    /// How often the broker has answered `overloaded`.
    pub(crate) refused: u32,
    /// When `payload` was encoded.
    pub(crate) encoded_at: Instant,
    pub(crate) reply: oneshot::Sender<Result<Reply, Error>>,
}

impl Request {
    /// Shortens the timeout of a call by the time that it has waited until `sent_at`. If no time is
    /// left, it fails the call and returns `None`.
    pub(crate) fn deduct_wait(mut self, sent_at: Instant) -> Option<Request> {
        if self.opcode != Opcode::Call || sent_at <= self.encoded_at {
            return Some(self);
        }
        let mut call = wire::Call::decode(self.payload.as_slice()).expect("this client encoded it");
        call.timeout_ms = call.timeout_ms.saturating_sub(millis(sent_at - self.encoded_at));
        if call.timeout_ms == 0 {
            let text = format!("no broker took the call to queue {} in time", call.queue);
            // The caller may have stopped waiting.
            drop(self.reply.send(Err(Error::local(ErrorCode::Timeout, text))));
            return None;
        }

        self.payload = call.encode_to_vec();
        self.encoded_at = sent_at;
        Some(self)
    }

    /// Returns whether the reply depends on another client and may take long.
    pub(crate) fn may_wait(&self) -> bool {
        matches!(self.opcode, Opcode::Call | Opcode::Fetch)
    }
}

/// A reply frame and the lease table of its connection.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) opcode: u8,
    pub(crate) payload: Bytes,
    pub(crate) leases: Arc<Leases>,
}

impl Reply {
    /// Refuses a frame of another opcode.
    pub(crate) fn expect(self, expected: Opcode) -> Result<Reply, Error> {
        if self.opcode == expected as u8 {
            return Ok(self);
        }
        let got = Opcode::from_u8(self.opcode).map_or("an unknown opcode", Opcode::name);
        Err(Error::protocol(format_args!(
            "the broker answered {got} instead of {}",
            expected.name()
        )))
    }
}

/// The error for a reply whose payload is not its message.
pub(crate) fn undecodable(reply: Opcode, error: &prost::DecodeError) -> Error {
    Error::protocol(format_args!("{} does not decode: {error}", reply.name()))
}
