//! /api/v1/queues/{queue}/messages: publishes messages and browses stored ones.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use qwerq_broker::front_end::{LocalSession, RequestTrace};
use qwerq_broker::token::Right;
use qwerq_json::{ProblemBody, Published, durability_word, id_text};
use qwerq_proto::{ErrorCode, Opcode, wire};
use qwerq_web::idempotency_key::IdempotencyKey;
use qwerq_web::peer::request_trace;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{
    BodyKind, HeadersAndBody, OneOrMany, Path, Query, QueueName, RawBody, Sender, Session,
    parse_element, parse_one_or_many,
};
use crate::problem::{Problem, status_of};

use super::declared;
use super::message::{self, ResponseFormat};
use super::message_page::{MessagePage, PageWriter};
use super::new_message::{Converted, NewMessage};
use super::peek::{PeekFilter, Scan};
use super::refusals::record_refusals;
use super::searched;

/// If an array has more invalid messages than this, the whole request is refused, because each
/// error takes far more memory than the input that caused it.
const UNREADABLE_MAX: usize = 10_000;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(look, publish))
}

/// One message, or an array of them.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged)]
#[expect(
    dead_code,
    reason = "its schema describes the body, which is read in two steps so that errors stay exact"
)]
pub(crate) enum NewMessages {
    One(Box<NewMessage>),
    Many(Vec<NewMessage>),
}

/// The result for one message, or for an array.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
#[expect(
    dead_code,
    reason = "its schema describes the answer, whose status depends on which it is"
)]
pub(crate) enum PublishAnswer {
    /// The result for a single message.
    One(Published),
    /// The results for an array.
    Many(PublishedMany),
}

/// The results for an array of messages.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PublishedMany {
    published: usize,
    refused: usize,
    /// One result per message, in the order of the array.
    results: Vec<PublishResult>,
}

impl IntoResponse for PublishedMany {
    /// If no message was stored, the status is the one that all errors share, or else 400.
    fn into_response(self) -> Response {
        let mut statuses = self.results.iter().filter_map(|result| match result {
            PublishResult::Published(_) => None,
            PublishResult::Refused { error } => Some(status_of(error)),
        });
        let status = match (self.published, statuses.next()) {
            (0, Some(first)) if statuses.all(|status| status == first) => first,
            (0, Some(_)) => StatusCode::BAD_REQUEST,
            _ => StatusCode::OK,
        };
        (status, Json(self)).into_response()
    }
}

/// The result for one message of an array.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum PublishResult {
    /// The message was stored.
    Published(Published),
    /// The message was refused.
    Refused {
        /// The cause.
        error: ProblemBody,
    },
}

/// The options of a publish.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct PublishQuery {
    /// For an array, store either all messages or none.
    #[serde(default)]
    atomic: bool,
    /// The fingerprint of the contract version that the publisher was written for. A `body` then has
    /// its field names. Default: the active version.
    contract: Option<String>,
    /// The name of the publisher's service. Default: the User-Agent.
    #[serde(default)]
    client: String,
    /// The version of that service.
    #[serde(default)]
    client_version: String,
}

/// Publish messages
///
/// Takes one message, or an array of them, in JSON, and responds once they are durable. A refused
/// message does not affect the rest of an array, unless `atomic` is set. If all are refused, the
/// response has their error status, but the same body as a 200. With Content-Type
/// application/x-protobuf or application/octet-stream, the body is the raw payload of one message,
/// and the header `qwerq-message` may hold the other fields as JSON.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/messages", tag = "messages",
    params(
        ("queue" = String, Path, description = "The queue, which is created if it does not exist, unless the request has a `contract`"), PublishQuery,
        ("Idempotency-Key" = Option<String>, Header, description = "The idempotency key of each message that has none of its own; in an array, numbered as KEY, KEY#1, KEY#2"),
        ("qwerq-message" = Option<String>, Header, description = "With a raw payload: the other fields of the message, in JSON"),
    ),
    request_body(content(
        (NewMessages = "application/json"),
        (Vec<u8> = "application/x-protobuf"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses((status = 200, description = "The message is stored; for an array, the result of each message", body = PublishAnswer))
)]
pub(crate) async fn publish(
    State(state): State<HttpState>,
    sender: Sender,
    QueueName(queue): QueueName,
    Query(query): Query<PublishQuery>,
    HeadersAndBody(headers, body): HeadersAndBody,
) -> Result<Response, Problem> {
    let client = declared::client(&query.client, &query.client_version, &headers);
    let session = sender.session(&state, client);
    // A message that is refused here never reaches the broker, so record the refusal here.
    let refused = |session: &LocalSession, problem: &Problem, sent: &[u8]| {
        record_refusals(session, Right::Publish, &queue, [(problem, sent)])
    };
    let RawBody(body) = body.inspect_err(|problem| refused(&session, problem, &[]))?;
    session.demand(Opcode::Publish, Right::Publish, &queue)?;
    let key = IdempotencyKey::of(&headers)
        .map_err(Problem::from)
        .inspect_err(|problem| refused(&session, problem, &body))?;
    let trace = request_trace(&headers);
    let mut publish = wire::Publish {
        queue: queue.clone(),
        contract: declared::fingerprint(query.contract.as_deref())?,
        ..wire::Publish::default()
    };
    if BodyKind::of(&headers) == Some(BodyKind::Raw) {
        let item = NewMessage::of_raw(&headers).and_then(|message| message.item_with(body.clone()));
        let mut item = item.inspect_err(|problem| refused(&session, problem, &body))?;
        key.add_to(&mut item, 0);
        return publish_one(&session, publish, &trace, item.into())
            .await
            .map(IntoResponse::into_response);
    }

    let messages = parse_one_or_many::<NewMessage>(&body)
        .inspect_err(|problem| refused(&session, problem, &body))?;
    let typed =
        state.contracts.for_json(&session, Opcode::Publish, &queue, &publish.contract).await?;
    if let Some(typed) = typed.as_ref().filter(|_| publish.contract.is_empty()) {
        publish.contract = typed.fingerprint();
    }
    let keeps_invalid = typed.is_some()
        && !query.atomic
        && state.broker.queue(&queue).await.is_some_and(|view| view.dead_letters_invalid());
    let convert = |message: NewMessage, index: usize| {
        let mut converted = match keeps_invalid {
            true => message.into_item_or_invalid(typed.as_ref())?,
            false => Converted::from(message.into_item(typed.as_ref())?),
        };
        key.add_to(&mut converted.item, index);
        Ok(converted)
    };
    match messages {
        OneOrMany::One(message) => {
            let item =
                convert(message, 0).inspect_err(|problem| refused(&session, problem, &body))?;
            publish_one(&session, publish, &trace, item).await.map(IntoResponse::into_response)
        }
        OneOrMany::Many(messages) => {
            let mut items = Vec::new();
            let mut unreadable = 0;
            for (index, message) in messages.iter().enumerate() {
                let item = parse_element::<NewMessage>(message)
                    .and_then(|message| convert(message, index));
                unreadable += usize::from(item.is_err());
                items.push(item);
                if unreadable > UNREADABLE_MAX {
                    break;
                }
            }

            let wrong = items.iter().zip(&messages).filter_map(|(item, message)| {
                Some((item.as_ref().err()?, message.get().as_bytes()))
            });
            record_refusals(&session, Right::Publish, &queue, wrong);
            if unreadable > UNREADABLE_MAX {
                let (at, first) = items
                    .into_iter()
                    .enumerate()
                    .find_map(|(at, item)| Some((at, item.err()?)))
                    .expect("there are many");
                let text = format!(
                    "more than {UNREADABLE_MAX} messages are invalid, so none was stored; first \
                     error"
                );
                return Err(first.after(&text).detail("index", at));
            }

            publish.atomic = query.atomic;
            publish_many(&session, publish, &trace, items).await.map(IntoResponse::into_response)
        }
    }
}

async fn publish_one(
    session: &LocalSession,
    mut publish: wire::Publish,
    trace: &RequestTrace,
    Converted { item, violation }: Converted,
) -> Result<Json<Published>, Problem> {
    publish.items = vec![item];
    trace.add_to_publish(session.broker(), &mut publish);
    let ack =
        send(session, publish, violation.into_iter().map(|violation| (0, violation)).collect())
            .await?;
    let durability = durability_word(ack.durability());
    let result = ack.results.into_iter().next().ok_or_else(|| {
        Problem::new(ErrorCode::Internal, "the broker returned no result for the message")
    })?;
    published(result, durability).map(Json)
}

async fn send(
    session: &LocalSession,
    publish: wire::Publish,
    violations: Vec<(usize, wire::Error)>,
) -> Result<wire::PublishAck, wire::Error> {
    if violations.is_empty() {
        session.publish(publish).await
    } else {
        session.publish_existing(publish, violations).await
    }
}

/// Publishes the items that are `Ok`, and collects the results of all items.
async fn publish_many(
    session: &LocalSession,
    mut publish: wire::Publish,
    trace: &RequestTrace,
    items: Vec<Result<Converted, Problem>>,
) -> Result<PublishedMany, Problem> {
    let atomic = publish.atomic;
    let mut violations = Vec::new();
    let mut refused_before: Vec<Option<Problem>> = Vec::with_capacity(items.len());
    for (at, item) in items.into_iter().enumerate() {
        match item {
            Ok(Converted { item, violation }) => {
                violations.extend(violation.map(|violation| (publish.items.len(), violation)));
                publish.items.push(item);
                refused_before.push(None);
            }
            Err(problem) if atomic => return Err(problem.detail("index", at)),
            Err(problem) => refused_before.push(Some(problem)),
        }
    }

    let mut results = Vec::new().into_iter();
    let mut durability = "";
    if !publish.items.is_empty() {
        trace.add_to_publish(session.broker(), &mut publish);
        let ack = send(session, publish, violations).await?;
        durability = durability_word(ack.durability());
        results = ack.results.into_iter();
    }

    let no_result = || ErrorCode::Internal.with("the broker returned no result for the message");
    let mut all = PublishedMany {
        published: 0,
        refused: 0,
        results: Vec::with_capacity(refused_before.len()),
    };
    let mut first_refusal = None;
    for (at, before) in refused_before.into_iter().enumerate() {
        let outcome = match before {
            Some(problem) => Err(problem),
            None => published(
                results.next().unwrap_or_else(|| wire::PublishResult {
                    error: Some(no_result()),
                    ..Default::default()
                }),
                durability,
            ),
        };
        match outcome {
            Ok(published) => {
                all.published += 1;
                all.results.push(PublishResult::Published(published));
            }
            Err(problem) => {
                // In an atomic publish, one refused message causes the refusal of all others.
                if atomic
                    && first_refusal.is_none()
                    && problem.code() != ErrorCode::AtomicRefused.name()
                {
                    first_refusal = Some(problem.detail("index", at));
                    continue;
                }
                all.refused += 1;
                all.results.push(PublishResult::Refused { error: problem.into_body() });
            }
        }
    }
    first_refusal.map_or(Ok(all), Err)
}

fn published(result: wire::PublishResult, durability: &'static str) -> Result<Published, Problem> {
    let dead_lettered = match (result.error, result.dead_lettered) {
        (Some(error), false) => return Err(error.into()),
        (violation, _) => violation.map(|violation| Problem::from(violation).nested()),
    };
    Ok(Published {
        id: id_text(&result.id),
        seq: result.seq,
        duplicate: result.duplicate,
        replaced: result.replaced.then_some(true),
        late: result.late.then_some(true),
        durability,
        version: Some(result.schema_version).filter(|version| *version > 0),
        dead_lettered,
    })
}

/// Filters and pagination for stored messages.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct PeekQuery {
    /// Start at this position. Defaults to the oldest message.
    #[serde(default)]
    from_seq: u64,
    /// The page size: 20 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
    /// Only messages whose payload matches this CEL expression.
    #[serde(rename = "where")]
    #[param(rename = "where", example = "total_cents > 10000")]
    filter: Option<String>,
    /// Only the message with this id.
    id: Option<String>,
    /// Only messages with this ordering key.
    ordering_key: Option<String>,
    /// Only messages with this header: `name`, or `name=value`.
    header: Option<String>,
    /// Only messages published at or after this time.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only messages published before this time.
    #[param(format = DateTime)]
    until: Option<String>,
}

/// Peek at stored messages
///
/// Nothing is leased. With Accept application/x-protobuf or application/octet-stream, the response
/// is the raw payload of the first message, with the other fields in the header `qwerq-message`.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/messages", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue"), PeekQuery),
    responses(
        (status = 200, description = "Messages, oldest first", content(
            (MessagePage = "application/json"), (Vec<u8> = "application/x-protobuf"), (Vec<u8> = "application/octet-stream"),
        ), headers(("qwerq-message" = String, description = "With a raw payload: the other fields of the message, in JSON"))),
        (status = 204, description = "A raw payload was requested, and there is no message"),
    )
)]
pub(crate) async fn look(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<PeekQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let format = ResponseFormat::of(&headers);
    let filter =
        PeekFilter::new(query.id, query.ordering_key, query.header, query.since, query.until)?;
    let mut from = wire::Peek {
        queue: queue.clone(),
        from_seq: query.from_seq,
        filter: searched::filter(query.filter)?,
        ..wire::Peek::default()
    };
    if format == ResponseFormat::Json {
        let scan = Scan::new(from, query.limit, filter)?;
        let writer = PageWriter { state, session, queue, scan, stream_end: None };
        return writer.respond().await;
    }

    // A raw response cannot carry a cursor, so continue the search here.
    loop {
        let mut scan = Scan::new(from.clone(), Some(1), filter.clone())?;
        let found = scan.next_part(&session).await?;
        match scan.next {
            Some(next) if found.is_empty() && scan.searched.is_some() => from.from_seq = next,
            _ => return message::raw(&queue, &found),
        }
    }
}
