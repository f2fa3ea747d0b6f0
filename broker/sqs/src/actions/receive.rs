//! ReceiveMessage: leases messages and returns them in the SQS format.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message as _;
use qwerq_broker::front_end::{Receive, Received, Redeem, Redeemed, Redemption};
use qwerq_contracts::json;
use qwerq_proto::Opcode;
use qwerq_web::peer::Peer;
use qwerq_web::stored_types::StoredTypes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::Call;
use super::attempts::Attempt;
use super::send::TRACE_HEADER;
use crate::error::{Error, Kind};
use crate::message::attributes::Attributes;
use crate::message::handle::Handle;
use crate::message::{Attachment, md5, number_of, uuid};
use crate::names::{ACCOUNT, QueueName};
use crate::parameter::{Integer, VISIBILITY_S_MAX, WAIT_S_MAX, check_id, is_text, ms, within};
use crate::settings::Settings;

/// The attribute that marks a body as a base64-encoded binary payload.
const ENCODING: &str = "Content-Transfer-Encoding";

/// Maximum number of attribute names in a receive.
const NAMES_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_url: Option<String>,
    max_number_of_messages: Option<Integer>,
    visibility_timeout: Option<Integer>,
    wait_time_seconds: Option<Integer>,
    /// The older name of `message_system_attribute_names`.
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
    receive_request_attempt_id: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Messages {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Message>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    md5_of_body: String,
    body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    md5_of_attributes: Option<String>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    message_attributes: Attributes,
}

/// The attributes that a receive asks for.
struct Wanted {
    system: Vec<String>,
    own: Vec<String>,
}

pub(super) async fn receive(call: &Call<'_>, request: Request) -> Result<Messages, Error> {
    let name = call.name(request.queue_url.as_deref())?;
    call.session.demand_consume(Opcode::Fetch, &name.queue)?;
    let view = call.existing(&name.queue).await?;
    let settings = Settings(&view);
    let visibility_ms =
        within("VisibilityTimeout", request.visibility_timeout, 0..=VISIBILITY_S_MAX)?.map(ms);
    let receive = Receive {
        queue: name.queue.clone(),
        group: name.group().to_owned(),
        max: within("MaxNumberOfMessages", request.max_number_of_messages, 1..=10)?.unwrap_or(1),
        wait_ms: ms(within("WaitTimeSeconds", request.wait_time_seconds, 0..=WAIT_S_MAX)?
            .unwrap_or_else(|| settings.wait_s())),
        // With `None`, the broker uses the group's visibility timeout.
        visibility_timeout_ms: visibility_ms
            .or_else(|| (settings.visibility_ms() == 0).then_some(0)),
        runs: name.is_fifo(),
    };
    let system = [request.attribute_names, request.message_system_attribute_names]
        .into_iter()
        .flatten()
        .flatten()
        .collect();
    let wanted = Wanted { system, own: request.message_attribute_names.unwrap_or_default() };
    let names = wanted.system.len() + wanted.own.len();
    if names > NAMES_MAX {
        return Err(Kind::InvalidParameterValue.with(format!(
            "The request names {names} attributes. Ask for All, or for at most {NAMES_MAX}."
        )));
    }
    let attempt_id = request.receive_request_attempt_id.filter(|_| name.is_fifo());
    check_id("ReceiveRequestAttemptId", attempt_id.as_deref())?;

    let key = attempt_id.map(|id| format!("{name} {} {id}", call.session.caller().principal));
    let earlier = key.as_ref().and_then(|key| call.endpoint.attempts.find(key));
    let attempt = match earlier {
        Some(earlier)
            if hide_again(
                call,
                &name,
                &earlier,
                visibility_ms.unwrap_or_else(|| settings.visibility_ms()),
            )
            .await? =>
        {
            earlier
        }
        _ => {
            let attempt = Attempt { received: wait(call, receive).await?, at_ms: call.now_ms() };
            if let Some(key) = key {
                call.endpoint.attempts.keep(key, &attempt);
            }
            attempt
        }
    };
    let mut messages = Vec::with_capacity(attempt.received.len());
    for received in attempt.received {
        messages.push(message(call, &name, &wanted, received, attempt.at_ms).await);
    }
    Ok(Messages { messages })
}

/// Waits for messages. Returns early if the client disconnects or the broker shuts down.
async fn wait(call: &Call<'_>, receive: Receive) -> Result<Vec<Received>, Error> {
    if receive.wait_ms == 0 {
        return Ok(call.session.receive(receive).await?);
    }
    let drains = call.endpoint.broker.drains();
    tokio::select! {
        biased;
        () = drains => Ok(Vec::new()),
        received = Peer::while_there(Some(call.peer), call.session.receive(receive)) => Ok(received??),
    }
}

/// Restarts the visibility timeout of an earlier receive. Returns whether all of its messages were
/// still hidden.
async fn hide_again(
    call: &Call<'_>,
    name: &QueueName,
    earlier: &Attempt,
    for_ms: u64,
) -> Result<bool, Error> {
    let receipts = earlier
        .received
        .iter()
        .map(|received| (received.receipt.clone(), Redemption::Hide { for_ms }))
        .collect();
    let redeem = Redeem {
        queue: name.queue.clone(),
        group: name.group().to_owned(),
        refuse_late: true,
        receipts,
    };
    Ok(call.session.redeem(redeem).await?.iter().all(|redeemed| matches!(redeemed, Redeemed::Done)))
}

async fn message(
    call: &Call<'_>,
    name: &QueueName,
    wanted: &Wanted,
    mut received: Received,
    received_at_ms: u64,
) -> Message {
    let mut attachment = Attachment::decode(&received.attachment[..]).unwrap_or_default();
    // This comes first, because the headers of a dead letter determine its contract.
    let text = match std::mem::take(&mut attachment.text) {
        text if text.is_empty() => text_of_payload(call, &name.queue, &received).await,
        text => Some(text),
    };
    let mut own = Attributes::of_stored(
        std::mem::take(&mut received.message.headers),
        std::mem::take(&mut attachment.attributes),
    );
    let body = text.unwrap_or_else(|| {
        own.set_text(ENCODING.to_owned(), "base64".to_owned());
        BASE64.encode(&received.message.payload)
    });
    own.keep(&wanted.own);
    let mut attributes = if wanted.system.is_empty() {
        BTreeMap::new()
    } else {
        system_attributes(call, name, &received, attachment)
    };
    attributes.retain(|name, value| {
        !value.is_empty() && wanted.system.iter().any(|wanted| wanted == "All" || wanted == name)
    });
    Message {
        message_id: uuid(number_of(&received.message.id)),
        receipt_handle: Handle { receipt: received.receipt, received_at_ms }.write(),
        md5_of_body: md5(body.as_bytes()),
        body,
        attributes,
        md5_of_attributes: own.md5(),
        message_attributes: own,
    }
}

/// Returns a payload as JSON if it has a contract, and otherwise unchanged. Returns `None` if SQS
/// cannot carry it as text.
async fn text_of_payload(call: &Call<'_>, queue: &str, received: &Received) -> Option<String> {
    let message = &received.message;
    let plain = || {
        std::str::from_utf8(&message.payload).ok().filter(|text| is_text(text)).map(str::to_owned)
    };
    if message.schema_version == 0 {
        return plain();
    }

    let typed = StoredTypes::default()
        .of_message(&call.endpoint.contracts, &call.session, queue, message)
        .await;
    let descriptor = typed.and_then(|typed| typed.descriptor);
    let Some(json) = descriptor.and_then(|it| json::encode(&it, &message.payload).ok()) else {
        // A dead letter from a REST publish that violated the contract holds the original JSON.
        return plain().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
    };

    let text = serde_json::to_string(&json).ok()?;
    // JSON escapes all other characters that SQS forbids.
    Some(if is_text(&text) {
        text
    } else {
        text.replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
    })
}

/// Returns a message's system attributes. An empty value means that the attribute is absent.
fn system_attributes(
    call: &Call<'_>,
    name: &QueueName,
    received: &Received,
    attachment: Attachment,
) -> BTreeMap<&'static str, String> {
    let message = &received.message;
    let group_id = [&attachment.group_id, &message.ordering_key, &message.lane]
        .into_iter()
        .find(|id| !id.is_empty() && is_text(id))
        .cloned();

    // Every message in a FIFO queue needs a group id and a deduplication id. A message that a
    // non-SQS client published without an ordering key forms its own group.
    let own_id = name.is_fifo().then(|| uuid(number_of(&message.id)));
    let deduplication_id = Some(attachment.deduplication_id)
        .filter(|id| !id.is_empty() && (own_id.is_none() || received.source_queue.is_none()));
    BTreeMap::from([
        (
            "SenderId",
            if attachment.sender.is_empty() { ACCOUNT.to_owned() } else { attachment.sender },
        ),
        ("SentTimestamp", message.published_at_ms.to_string()),
        ("ApproximateReceiveCount", received.deliveries.to_string()),
        ("ApproximateFirstReceiveTimestamp", received.first_delivered_at_ms.to_string()),
        ("MessageGroupId", group_id.or_else(|| own_id.clone()).unwrap_or_default()),
        ("MessageDeduplicationId", deduplication_id.or(own_id).unwrap_or_default()),
        (
            "SequenceNumber",
            if name.is_fifo() { number_of(&message.id).to_string() } else { String::new() },
        ),
        (TRACE_HEADER, attachment.trace_header),
        (
            "DeadLetterQueueSourceArn",
            received
                .source_queue
                .as_ref()
                .map(|source| call.location().arn(source))
                .unwrap_or_default(),
        ),
    ])
}
