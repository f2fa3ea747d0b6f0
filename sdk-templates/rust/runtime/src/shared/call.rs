//! An incoming call, which waits in a responder's buffer and posts its reply to the connection task.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, Opcode, wire};
use tokio::time::Instant;

use crate::error::Error;
use crate::message::{Headers, Message};
use crate::rpc::error::CallError;
use crate::rpc::{CallInfo, TIMEOUT_MAX};
use crate::shared::Shared;

tokio::task_local! {
    /// The id of the call whose handler runs in this task. A broker that is about to stop still
    /// accepts the calls of a running handler.
    pub(crate) static HANDLED_CALL: Bytes;
}

/// An incoming request that awaits a reply. If it is dropped without one, the caller receives an
/// error.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the caller waits for a reply"]
pub struct Call {
    /// The request's payload.
    pub payload: Bytes,
    /// The request's headers.
    pub headers: Headers,
    /// The version of the contract that the request was accepted under; 0 on a queue without one.
    pub schema_version: u32,
    /// When the caller stops waiting.
    pub deadline: Instant,
    client: WeakClient,
    call_id: Bytes,
    answered: bool,
}

/// Calls wait in buffers, which the client owns; they must not keep it alive.
type WeakClient = Weak<Shared>;

impl Call {
    pub(crate) fn new(call: wire::Call, client: WeakClient, now: Instant) -> Call {
        let deadline = now + Duration::from_millis(call.timeout_ms).min(TIMEOUT_MAX);
        if let Some(shared) = client.upgrade() {
            shared.calls_held.fetch_add(1, Ordering::Relaxed);
        }
        Call {
            payload: call.payload,
            headers: Headers::from_wire(call.headers),
            schema_version: call.schema_version,
            deadline,
            client,
            call_id: call.call_id,
            answered: false,
        }
    }

    /// Returns the time left until the caller's deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the call's headers, schema version and deadline.
    #[must_use]
    pub fn info(&self) -> CallInfo {
        CallInfo {
            headers: self.headers.clone(),
            schema_version: self.schema_version,
            deadline: self.deadline,
        }
    }

    /// Runs `work` as this call's handler, so that a broker that is about to stop still accepts the
    /// calls that `work` makes. A service method does not need this.
    pub fn run_as_handler<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        HANDLED_CALL.scope(self.call_id.clone(), work)
    }

    /// Sends the reply to the caller.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`], or with `message-too-large` if the reply exceeds the frame
    /// limit, which the caller also receives. The broker discards late replies.
    pub fn reply(self, reply: Message) -> Result<(), Error> {
        let response = wire::CallResponse {
            payload: reply.payload,
            headers: reply.options.headers.into_wire(),
            ..wire::CallResponse::default()
        };
        self.answer(response)
    }

    /// Sends an error to the caller instead of a reply.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`].
    pub fn fail(self, code: ErrorCode, message: impl Into<String>) -> Result<(), Error> {
        self.fail_with(CallError::new(code.name(), message))
    }

    /// Like [`Call::fail`], for an error with an application's code or with details.
    ///
    /// # Errors
    /// See [`Call::reply`].
    pub fn fail_with(self, error: CallError) -> Result<(), Error> {
        let error = Some(error.into_wire());
        self.answer(wire::CallResponse { error, ..wire::CallResponse::default() })
    }

    /// Declines the call, so that the broker routes it to another responder.
    pub(crate) fn turn_away(self) {
        if self.remaining().is_zero() {
            return;
        }
        // If the connection is gone, the caller has already received an error.
        let _ = self.answer(not_started(Bytes::new()));
    }

    fn answer(mut self, response: wire::CallResponse) -> Result<(), Error> {
        self.send(response)
    }

    fn send(&mut self, response: wire::CallResponse) -> Result<(), Error> {
        self.answered = true;
        let response =
            wire::CallResponse { call_id: std::mem::take(&mut self.call_id), ..response };
        let shared = self.client.upgrade().ok_or(Error::Closed)?;
        let bytes = response.encoded_len();
        let room = shared.frame_room();
        if bytes + 4 <= room + FRAME_OVERHEAD_BYTES as usize {
            return shared.post(Opcode::CallResponse, response.encode_to_vec());
        }

        // The broker would close the connection, and end all other calls and leases with it.
        let text = format!(
            "the reply has {bytes} bytes, which exceeds the frame limit of {room}; send a \
                smaller reply"
        );
        let refusal = wire::CallResponse {
            call_id: response.call_id,
            error: Some(ErrorCode::MessageTooLarge.with(&*text)),
            ..Default::default()
        };
        shared.post(Opcode::CallResponse, refusal.encode_to_vec())?;
        Err(Error::local(ErrorCode::MessageTooLarge, text))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.answered {
            // The caller's clock may lag slightly, so report the timeout that it is about to see
            // anyway.
            let error = match self.remaining().is_zero() {
                true => ErrorCode::Timeout.with("the deadline passed before the responder replied"),
                false => ErrorCode::Internal.with("the responder dropped the call without a reply"),
            };
            // If the connection is gone, the caller has already received an error.
            let _ = self
                .send(wire::CallResponse { error: Some(error), ..wire::CallResponse::default() });
        }

        // A closing client stops accepting frames when it is idle, so this must follow the reply.
        if let Some(shared) = self.client.upgrade() {
            shared.release_call();
        }
    }
}

/// Builds the response that declines a call before it has started.
pub(crate) fn not_started(call_id: Bytes) -> wire::CallResponse {
    let error = ErrorCode::ResponderLost
        .with("the responder stopped before it started this call; retry the call");
    wire::CallResponse {
        call_id,
        error: Some(error),
        not_started: true,
        ..wire::CallResponse::default()
    }
}
