//! The method Take. A stub decodes the whole response at once, so one unreadable body would fail
//! all of its jobs. Such a message is rejected here instead.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use prost_types::Timestamp;
use qwerq_broker::front_end::LocalSession;
use qwerq_contracts::Unknown;
use qwerq_contracts::json::{self, Json};
use qwerq_json::id_text;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use qwerq_web::contracts::Typed;
use qwerq_web::peer::Peer;
use qwerq_web::stored_types::StoredTypes;

use crate::call::QueueCall;
use crate::codec::{Named, json_text};
use crate::rpc::{self, queue_taken::Job};
use crate::status::invalid;

/// The maximum number of messages of a Take.
const MESSAGES_MAX: u32 = 1_000;

/// The default wait. It is short, because a worker lets its Take end before it stops.
const WAIT_MS: u64 = 5_000;

/// The longest wait.
pub(crate) const WAIT_MS_MAX: u64 = 60_000;

/// A wait ends at most this long before the call's deadline, so that its response is not lost.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

/// Leases messages, and returns the encoded reply.
pub(crate) async fn take(
    call: &QueueCall<'_>,
    request: rpc::TakeRequest,
) -> Result<Bytes, wire::Error> {
    let session = call.session(&request.client);
    let mut fetch = fetch_of(call, request)?;
    let reader = match call.is_json() {
        true => Some(call.version_for_json(&session, Opcode::Fetch).await?),
        false => None,
    };

    // Even if it may not wait, a Take gets the messages that are ready.
    let peer = &call.call.peer;
    let wait = (fetch.wait_ms > 0).then(|| peer.may_wait());
    let is_crowded = matches!(wait, Some(None));
    if is_crowded {
        fetch.wait_ms = 0;
    }
    let fetched = Peer::while_there(Some(peer), session.ask(op::Fetch, &fetch)).await??;
    drop(wait);
    if is_crowded && fetched.messages.is_empty() {
        return Err(too_many_waits());
    }

    let leases = fetched.messages.iter().map(|message| message.lease_id.clone()).collect();
    let unsent = Unsent { session: Some(session), queue: call.queue.clone(), leases };
    let session = unsent.session.as_ref().expect("it is taken only at the end");
    let messages = without_invalid(call, session, fetched.messages).await;
    let reply = match reader {
        Some(reader) => as_json(call, session, &reader, messages).await?,
        None => {
            let job =
                |it: wire::Delivered| Job { body: it.payload.clone(), delivery: Some(it.into()) };
            rpc::QueueTaken { jobs: messages.into_iter().map(job).collect() }.encode_to_vec().into()
        }
    };
    call.call.keep_unsent(unsent);
    Ok(reply)
}

/// Returns the error for a Take that finds no message, and may not wait for one.
pub(crate) fn too_many_waits() -> wire::Error {
    let text = "too many Takes are waiting; try again, take several messages with each, or raise \
        the broker's --http-connections";
    ErrorCode::Overloaded.with(text).retry_after_ms(1_000)
}

fn fetch_of(call: &QueueCall<'_>, request: rpc::TakeRequest) -> Result<wire::Fetch, wire::Error> {
    let rpc::TakeRequest { group, client: _, reads, max, wait_ms, lease_ms, from } = request;
    if max > MESSAGES_MAX {
        return Err(invalid("max", format!("it is {max}, but the maximum is {MESSAGES_MAX}")));
    }
    let mut wait_ms = wait_ms.map_or(WAIT_MS, u64::from);
    if wait_ms > WAIT_MS_MAX {
        return Err(invalid(
            "wait_ms",
            format!("it is {wait_ms}, but the maximum is {WAIT_MS_MAX}"),
        ));
    }
    if let Some(left) = call.context.time_remaining() {
        let usable = left.saturating_sub(DEADLINE_MARGIN.min(left / 4));
        wait_ms = wait_ms.min(u64::try_from(usable.as_millis()).unwrap_or(u64::MAX));
    }

    let start = (!from.is_empty()).then(|| qwerq_json::start_at::parse(&from));
    let start = start.transpose().map_err(|why| invalid("from", why))?;
    Ok(wire::Fetch {
        queue: call.queue.clone(),
        group,
        max,
        wait_ms,
        visibility_timeout_ms: lease_ms,
        detached: true,
        start_at: start.map(|at| wire::StartAt { at: Some(at) }),
        contract: call.contract.clone(),
        reads: (!reads.is_empty()).then_some(wire::Reads { fields: reads }),
        ..wire::Fetch::default()
    })
}

/// Validates the messages that no version has validated, and rejects the invalid ones.
async fn without_invalid(
    call: &QueueCall<'_>,
    session: &LocalSession,
    mut messages: Vec<wire::Delivered>,
) -> Vec<wire::Delivered> {
    let versions = session.broker().contracts().get(&call.queue).unwrap_or_default();
    let Some(reader) = versions.by_fingerprint(&call.contract).or(versions.active()) else {
        return messages;
    };

    let mut invalid = Vec::new();
    messages.retain(|message| {
        if message.schema_version == 0
            && let Err(violation) = reader.contract.validate(&message.payload, Unknown::Accept)
        {
            invalid.push((message.lease_id.clone(), violation.to_error(reader.version).message));
            return false;
        }
        true
    });
    reject(call, session, invalid).await;
    messages
}

/// Encodes the reply as JSON, and rejects the messages that have none. A worker that has declared a
/// version gets its field names, and any other gets those of each message's own version.
async fn as_json(
    call: &QueueCall<'_>,
    session: &LocalSession,
    reader: &Typed,
    messages: Vec<wire::Delivered>,
) -> Result<Bytes, wire::Error> {
    let is_declared = reader.fingerprint() == call.contract;
    let mut types = StoredTypes::default();
    let mut jobs = Vec::new();
    let mut invalid = Vec::new();
    for message in messages {
        let cache = &call.call.endpoint.contracts;
        let written = match is_declared {
            true => None,
            false => types.of_message(cache, session, &call.queue, &message).await,
        };
        let written = written.as_ref().and_then(|written| written.descriptor.as_ref());
        match json::encode(written.unwrap_or(&reader.types.message), &message.payload) {
            Ok(body) => {
                let delivery = rpc::Delivery::from(message).to_json()?;
                let job = Json::Object(vec![("body".into(), body), ("delivery".into(), delivery)]);
                // The text takes far less memory than the tree.
                jobs.push(json_text(&job));
            }
            Err(error) => invalid.push((message.lease_id, format!("it has no JSON form: {error}"))),
        }
    }
    reject(call, session, invalid).await;
    Ok([&b"{\"jobs\":["[..], &jobs.join(&b','), b"]}"].concat().into())
}

/// Rejects leased messages, each with its reason.
async fn reject(call: &QueueCall<'_>, session: &LocalSession, messages: Vec<(Bytes, String)>) {
    let reject = |(lease_id, reason)| {
        let request = wire::Settle { lease_ids: vec![lease_id], reason, ..Default::default() };
        session.settle(Opcode::Reject, call.queue.clone(), request)
    };
    // If that fails, the lease expires, and a later Take tries again.
    join_all(messages.into_iter().map(reject)).await;
}

impl From<wire::Delivered> for rpc::Delivery {
    fn from(message: wire::Delivered) -> rpc::Delivery {
        let published_at = Timestamp {
            seconds: i64::try_from(message.published_at_ms / 1_000).expect("a thousandth fits"),
            nanos: i32::try_from(message.published_at_ms % 1_000 * 1_000_000).expect("below 10^9"),
        };
        rpc::Delivery {
            lease: hex::encode(&message.lease_id),
            id: id_text(&message.id),
            attempt: message.attempt,
            last_attempt: message.last_attempt,
            headers: message.headers.into_iter().map(|it| (it.name, it.value)).collect(),
            ordering_key: message.ordering_key,
            lease_ms: message.lease_ms,
            seq: message.seq,
            published_at: Some(published_at),
            lane: message.lane,
            skipped: message.skipped,
            warning: message.warning,
        }
    }
}

/// The leases of a Take whose response has not been sent. Dropping it releases them, so that a
/// caller who has gone costs its messages no attempt.
pub(crate) struct Unsent {
    session: Option<LocalSession>,
    queue: String,
    leases: Vec<Bytes>,
}

impl Unsent {
    /// Leaves the leases to the caller.
    pub(crate) fn mark_sent(mut self) {
        self.leases.clear();
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if !self.leases.is_empty()
            && let Some(session) = self.session.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let queue = std::mem::take(&mut self.queue);
            let lease_ids = std::mem::take(&mut self.leases);
            let release = wire::Settle { lease_ids, ..wire::Settle::default() };
            // If the release fails, the leases expire.
            runtime.spawn(async move { session.settle(Opcode::Release, queue, release).await });
        }
    }
}
