//! /api/v1/queues/{queue}/dlq: lists, redrives and purges dead letters.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use axum::extract::State;
use axum::{Extension, Json};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_json::{Letter, LetterKind, Message, Purged, Redriven, Searched};
use qwerq_proto::error_kind::Tally;
use qwerq_proto::rate::Pace;
use qwerq_proto::{ErrorCode, OWN_DLQ_BASE, Opcode, name, op, queue_option, wire};
use qwerq_web::contracts::Typed;
use qwerq_web::peer::Peer;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::{Instant, sleep_until};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Query, Session, limit};
use crate::problem::Problem;

use super::message::{decode_all, parse_id};
use super::new_message;
use super::peek::{STEPS_MAX, time};
use super::searched;

/// Maximum duration of one rate-limited redrive request. It is below the timeouts of this server
/// and of common proxies.
const PACED_TIME_MAX: Duration = Duration::from_secs(25);

/// A search stops once its response holds this many payload bytes.
const SEARCHED_BYTES: usize = 1 << 20;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(by_error))
        .routes(routes!(redrive))
        .routes(routes!(purge))
}

/// Filters and pagination for a list of dead letters.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LettersQuery {
    /// Only dead letters of this group.
    group: Option<String>,
    /// Only the message with this id.
    id: Option<String>,
    /// Only for this reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    reason: Option<String>,
    /// Only those with this kind of error, as returned by `by-error`. `<*>` matches any number or
    /// id.
    error: Option<String>,
    /// Only those whose payload matches this CEL expression.
    #[serde(rename = "where")]
    #[param(rename = "where")]
    filter: Option<String>,
    /// Only those that became dead letters at or after this time.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only those that became dead letters before this time.
    #[param(format = DateTime)]
    until: Option<String>,
    /// Start at this position in the dead letter queue.
    from_seq: u64,
    /// The page size: 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// A selection of dead letters. Without any filter, it selects all of them.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LetterChoice {
    /// Only dead letters of this group.
    group: Option<String>,
    /// Only the messages with these ids.
    ids: Option<Vec<String>>,
    /// Only for this reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    #[schema(example = "max-deliveries")]
    reason: Option<String>,
    /// Only those with this kind of error, as returned by `by-error`. `<*>` matches any number or
    /// id.
    error: Option<String>,
    /// Only those whose payload matches this CEL expression.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// Only those that became dead letters at or after this time.
    #[schema(format = DateTime)]
    since: Option<String>,
    /// Only those that became dead letters before this time.
    #[schema(format = DateTime)]
    until: Option<String>,
    /// Only those at or after this position in the dead letter queue.
    from_seq: u64,
    /// At most this many, oldest first.
    max: Option<u32>,
}

/// Dead letters, oldest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LetterPage {
    letters: Vec<Letter>,
    /// If set, there may be more. Pass it as `from_seq` to get the next page.
    next: Option<u64>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    searched: Option<Searched>,
}

/// List dead letters
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/dlq", tag = "dead letters",
    params(("queue" = String, Path, description = "The queue that they come from"), LettersQuery),
    responses((status = 200, description = "Dead letters, oldest first", body = LetterPage))
)]
pub(crate) async fn list(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<LettersQuery>,
) -> Result<Json<LetterPage>, Problem> {
    const LIMIT: usize = 100;
    const LIMIT_MAX: usize = 1_000;
    let limit = limit(query.limit, LIMIT, LIMIT_MAX)?;
    let queue = lookup_name(&session, queue).await;
    let mut letters = wire::DeadLetters {
        queue: queue.clone(),
        group: query.group.unwrap_or_default(),
        id: query.id.as_deref().map(parse_id).transpose()?.unwrap_or_default(),
        reason: query.reason.unwrap_or_default(),
        since_ms: time("since", query.since)?,
        until_ms: time("until", query.until)?,
        max: u32::try_from(limit).expect("1,000 at most"),
        from_seq: query.from_seq,
        error: query.error,
        filter: searched::filter(query.filter)?,
        ..wire::DeadLetters::default()
    };
    let mut page = wire::Fetched::default();
    let mut bytes = 0;
    let mut searched = None;
    for _ in 0..STEPS_MAX {
        let step = session.ask(op::DeadLetters, &letters).await?;
        Searched::add(&mut searched, step.searched);
        bytes += step.messages.iter().map(|message| message.payload.len()).sum::<usize>();
        page.messages.extend(step.messages);
        page.next_seq = step.next_seq;

        // One step of a search may find few matches, so continue with the next. Also continue when
        // a list moves on to `QUEUE.dlq`.
        let continues = searched.is_some() || step.next_seq == Some(OWN_DLQ_BASE);
        let Some(next) = step
            .next_seq
            .filter(|_| continues && page.messages.len() < limit && bytes < SEARCHED_BYTES)
        else {
            break;
        };
        letters.from_seq = next;
        letters.max = u32::try_from(limit - page.messages.len()).expect("1,000 at most");
    }

    let messages = decode_all(&session, &state.contracts, &queue, &page.messages).await;
    let holder = dead_letter_queue(&session, &queue).await;
    let own = format!("{queue}{}", name::DLQ_SUFFIX);
    let messages = messages.into_iter().zip(&page.messages).map(|(message, delivered)| {
        match delivered.seq.checked_sub(OWN_DLQ_BASE) {
            Some(seq) => Message { queue: own.clone(), seq, ..message },
            None => Message { queue: holder.clone(), ..message },
        }
    });
    let full = page.messages.len() >= limit;
    let after_last = page.messages.last().filter(|_| full).map(|last| last.seq + 1);
    let letters = messages.map(Letter::from).collect();
    Ok(Json(LetterPage { letters, next: page.next_seq.or(after_last), searched }))
}

/// Filters for the dead letters to count.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct KindsQuery {
    /// Only dead letters of this group.
    group: Option<String>,
    /// Only for this reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    reason: Option<String>,
    /// Only those with this kind of error, as returned by `by-error`. `<*>` matches any number or
    /// id.
    error: Option<String>,
    /// Only those whose payload matches this CEL expression.
    #[serde(rename = "where")]
    #[param(rename = "where")]
    filter: Option<String>,
    /// Only those that became dead letters at or after this time.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only those that became dead letters before this time.
    #[param(format = DateTime)]
    until: Option<String>,
}

/// Dead letters, grouped by error.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LetterKinds {
    /// At most 1,000 kinds, the most frequent first.
    kinds: Vec<LetterKind>,
    /// How many dead letters have other kinds.
    others: u64,
    /// How many of the counted dead letters a purge keeps, because they are in `QUEUE.dlq` while
    /// the queue has a named dead letter queue. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept: Option<u64>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    searched: Option<Searched>,
}

/// Count dead letters by error
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/dlq/by-error", tag = "dead letters",
    params(("queue" = String, Path, description = "The queue that they come from"), KindsQuery),
    responses((status = 200, description = "Their kinds, the most frequent first", body = LetterKinds))
)]
pub(crate) async fn by_error(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(KindsQuery { group, reason, error, filter, since, until }): Query<KindsQuery>,
) -> Result<Json<LetterKinds>, Problem> {
    let mut tally = Tally::default();
    let mut searched = None;
    let choice =
        LetterChoice { group, reason, error, filter, since, until, ..LetterChoice::default() };
    let mut kept = 0;
    for letters in choice.into_wire(lookup_name(&session, queue).await)? {
        let in_own_dlq = wire::DeadLetters { from_seq: OWN_DLQ_BASE, ..letters.clone() };
        count_kinds(&session, letters, |step| {
            Searched::add(&mut searched, step.searched);
            for kind in step.kinds {
                tally.add(kind);
            }
        })
        .await?;
        if !name::is_dlq(&dead_letter_queue(&session, &in_own_dlq.queue).await) {
            count_kinds(&session, in_own_dlq, |step| {
                kept += step.kinds.iter().map(|kind| kind.count).sum::<u64>();
            })
            .await?;
        }
    }

    let (kinds, others) = tally.finish();
    Ok(Json(LetterKinds {
        kinds: kinds.into_iter().map(LetterKind::from).collect(),
        others,
        kept: (kept > 0).then_some(kept),
        searched,
    }))
}

/// Counts dead letters by error, and passes the result of each step to `add`.
async fn count_kinds(
    session: &LocalSession,
    mut letters: wire::DeadLetters,
    mut add: impl FnMut(wire::DeadLetterKinds),
) -> Result<(), Problem> {
    loop {
        let step = session.ask(op::DeadLettersByError, &letters).await?;
        let next = step.next_seq;
        add(step);
        let Some(next) = next else { return Ok(()) };
        letters.from_seq = next;
    }
}

/// The dead letters to redrive, and their target.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RedriveRequest {
    /// Only dead letters of this group.
    group: Option<String>,
    /// Only the messages with these ids.
    ids: Option<Vec<String>>,
    /// Only for this reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    #[schema(example = "max-deliveries")]
    reason: Option<String>,
    /// Only those with this kind of error, as returned by `by-error`. `<*>` matches any number or
    /// id.
    error: Option<String>,
    /// Only those whose payload matches this CEL expression.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// Only those that became dead letters at or after this time.
    #[schema(format = DateTime)]
    since: Option<String>,
    /// Only those that became dead letters before this time.
    #[schema(format = DateTime)]
    until: Option<String>,
    /// Only those at or after this position in the dead letter queue.
    from_seq: u64,
    /// At most this many, oldest first.
    max: Option<u32>,
    /// Send them to this queue instead of their source queue.
    to: Option<String>,
    /// Republish them to every group, instead of only the group in which they failed.
    all_groups: bool,
    /// A rate limit. The request then returns after at most 25 s, with `next` set if dead letters
    /// remain. It stops if its client disconnects. Cannot be combined with `ids`.
    #[schema(example = "10/s")]
    rate: Option<String>,
    /// With `rate`: the `next` cursor of the previous response.
    after: Option<String>,
    /// With `rate`: return after this many milliseconds, if that is less than 25 s.
    duration_ms: Option<u32>,
    /// A replacement payload for a single message selected by id. It is protobuf JSON, encoded with
    /// the target queue's contract.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// A replacement payload for a single message, as text.
    payload_text: Option<String>,
    /// A replacement payload for a single message, in base64.
    payload_base64: Option<String>,
}

impl RedriveRequest {
    /// Returns the replacement payload, if any. `typed` is the contract of the target queue.
    fn payload(&self, typed: Option<&Typed>) -> Result<Option<Bytes>, Problem> {
        let RedriveRequest { body, payload_text: text, payload_base64: base64, .. } = self;
        new_message::payload(body.as_deref(), text.as_deref(), base64.as_deref(), typed)
    }

    /// Returns the rate limit, if any, and the range of positions that remain to be redriven.
    fn pace(&self) -> Result<Option<(Pace, Range<u64>)>, Problem> {
        let invalid = |text: &str| Problem::new(ErrorCode::InvalidArgument, text);
        let Some(rate) = &self.rate else {
            if self.after.is_some() {
                return Err(invalid("`after` continues a rate-limited redrive; pass `rate` again"));
            }
            if self.duration_ms.is_some() {
                return Err(invalid(
                    "`duration_ms` applies to a rate-limited redrive; pass `rate`",
                ));
            }
            return Ok(None);
        };

        if self.ids.is_some() {
            return Err(invalid(
                "`rate` and `ids` cannot be combined in a redrive; omit one of them",
            ));
        }

        let range = |after: &str| {
            after
                .split_once('-')
                .and_then(|(from, end)| Some(from.parse().ok()?..end.parse().ok()?))
        };
        let left = self.after.as_deref().map_or(Some(0..u64::MAX), range);
        let left = left.ok_or_else(|| {
            invalid(
                "`after` must be the `next` cursor of an earlier redrive; omit it to start a \
                new one",
            )
        })?;
        Ok(Some((Pace::parse(rate).map_err(|why| invalid(&why))?, left)))
    }
}

/// Redrive dead letters
///
/// Each returns to the group in which it failed, with its attempt count reset. An empty object
/// selects all of them. A single dead letter can be given a new payload.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/dlq/redrive", tag = "dead letters",
    params(("queue" = String, Path, description = "The queue that they come from")), request_body = RedriveRequest,
    responses((status = 200, description = "How many were redriven, and how many were refused", body = Redriven))
)]
pub(crate) async fn redrive(
    State(state): State<HttpState>,
    Session(session): Session,
    peer: Option<Extension<Peer>>,
    Path(queue): Path<String>,
    JsonBody(request): JsonBody<RedriveRequest>,
) -> Result<Json<Redriven>, Problem> {
    let target = request.to.clone().unwrap_or_else(|| source(queue.clone()));
    let typed = state.contracts.active(&session, Opcode::Redrive, &target).await?;
    let payload = request.payload(typed.as_ref())?;

    // Only a rate-limited redrive takes so long that its client may want to stop it.
    let peer = peer.as_deref().filter(|_| request.rate.is_some());
    let redriven = redrive_in_steps(&session, queue, request, payload);
    Peer::while_there(peer, redriven).await?.map(Json)
}

async fn redrive_in_steps(
    session: &LocalSession,
    queue: String,
    request: RedriveRequest,
    payload: Option<Bytes>,
) -> Result<Redriven, Problem> {
    let (pace, positions) = request.pace()?.unzip();
    let RedriveRequest {
        group,
        ids,
        reason,
        error,
        filter,
        since,
        until,
        from_seq,
        max,
        to,
        all_groups,
        duration_ms,
        ..
    } = request;
    let choice = LetterChoice { group, ids, reason, error, filter, since, until, from_seq, max };
    let mut all = Redriven::default();
    let mut left = Remaining::of(&choice);
    let duration = duration_ms.map_or(PACED_TIME_MAX, |ms| Duration::from_millis(ms.into()));
    let deadline = Instant::now() + duration.min(PACED_TIME_MAX);
    let to = to.unwrap_or_default();
    let mut end_seq = positions.as_ref().map(|positions| positions.end);
    for mut letters in choice.into_wire(lookup_name(session, queue).await)? {
        letters.from_seq = from_seq.max(positions.as_ref().map_or(0, |positions| positions.start));
        // The first step runs at once, so that each request makes progress.
        let mut due: Option<Instant> = None;
        while left.limit(&mut letters) {
            if let Some(pace) = pace {
                letters.max = pace.limit(letters.max);
            }
            if let (Some(due), Some(end)) = (due, end_seq) {
                if due.max(Instant::now()) > deadline {
                    all.next = Some(format!("{}-{end}", letters.from_seq));
                    all.wait_ms =
                        u64::try_from(due.duration_since(Instant::now()).as_millis()).ok();
                    break;
                }
                sleep_until(due).await;
            }

            let redrive = wire::Redrive {
                letters: Some(letters.clone()),
                to: to.clone(),
                all_groups,
                payload: payload.clone(),
                end_seq,
            };
            let began = Instant::now();
            let done = session.ask(op::Redrive, &redrive).await?;
            due = pace.map(|pace| began + pace.time_for(done.redriven));
            end_seq = done.end_seq;
            Searched::add(&mut all.searched, done.searched);
            all.redriven += done.redriven;
            all.refused += done.refused;
            all.refusal =
                all.refusal.or_else(|| done.refusal.map(|error| Problem::from(error).nested()));
            for warning in done.warnings {
                if !all.warnings.contains(&warning) {
                    all.warnings.push(warning);
                }
            }
            left.took(done.redriven + done.refused);
            match done.next_seq {
                Some(next) => letters.from_seq = next,
                None => break,
            }
        }
    }
    Ok(all)
}

/// Purge dead letters
///
/// An empty object selects all of them. If the queue has a named dead letter queue, those in
/// `QUEUE.dlq` are kept, unless `ids` or the path names them.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/dlq/purge", tag = "dead letters",
    params(("queue" = String, Path, description = "The queue that they come from")), request_body = LetterChoice,
    responses((status = 200, description = "The number purged", body = Purged))
)]
pub(crate) async fn purge(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(choice): JsonBody<LetterChoice>,
) -> Result<Json<Purged>, Problem> {
    let mut purged = 0;
    let mut searched = None;
    let mut left = Remaining::of(&choice);
    let queue = lookup_name(&session, queue).await;
    for mut letters in choice.into_wire(queue.clone())? {
        while left.limit(&mut letters) {
            let done = session.ask(op::DeadLettersPurge, &letters).await?;
            Searched::add(&mut searched, done.searched);
            purged += done.messages;
            left.took(done.messages);
            match done.next_seq {
                Some(next) => letters.from_seq = next,
                None => break,
            }
        }
    }
    Ok(Json(Purged { purged, kept: kept_in_own_dlq(&session, &queue).await, searched }))
}

/// How many dead letters `QUEUE.dlq` holds, if the purge was for a named dead letter queue and the
/// caller may see them.
async fn kept_in_own_dlq(session: &LocalSession, queue: &str) -> Option<u64> {
    if name::is_dlq(&dead_letter_queue(session, queue).await) {
        return None;
    }
    let own = wire::QueueName { name: format!("{queue}{}", name::DLQ_SUFFIX) };
    // Asking about a missing queue would count as a refused request.
    session.broker().queue(&own.name).await?;
    let depth = session.ask(op::QueueInfo, &own).await.ok()?.depth;
    (depth > 0).then_some(depth)
}

impl LetterChoice {
    /// Returns one request per id, or a single request if no ids are given.
    fn into_wire(self, queue: String) -> Result<impl Iterator<Item = wire::DeadLetters>, Problem> {
        let common = wire::DeadLetters {
            queue,
            group: self.group.unwrap_or_default(),
            reason: self.reason.unwrap_or_default(),
            error: self.error,
            filter: searched::filter(self.filter)?,
            since_ms: time("since", self.since)?,
            until_ms: time("until", self.until)?,
            from_seq: self.from_seq,
            ..wire::DeadLetters::default()
        };
        let mut ids = match self.ids {
            None => vec![Bytes::new()],
            Some(ids) => ids.iter().map(|id| parse_id(id)).collect::<Result<_, _>>()?,
        };

        // A second request for the same id would find the message again if it has failed meanwhile.
        let mut seen = HashSet::new();
        ids.retain(|id| seen.insert(id.to_vec()));
        // Built lazily, because each request copies the other fields.
        Ok(ids.into_iter().map(move |id| wire::DeadLetters { id, ..common.clone() }))
    }
}

/// How many more dead letters `max` allows, or `None` if there is no limit.
struct Remaining(Option<u64>);

impl Remaining {
    fn of(choice: &LetterChoice) -> Remaining {
        Remaining(choice.max.map(u64::from))
    }

    /// Sets the limit of the next request. Returns false if the limit has been reached.
    fn limit(&self, letters: &mut wire::DeadLetters) -> bool {
        // On the wire, 0 means unlimited.
        letters.max = self.0.map_or(0, |left| u32::try_from(left).unwrap_or(u32::MAX));
        self.0 != Some(0)
    }

    fn took(&mut self, letters: u64) {
        self.0 = self.0.map(|left| left.saturating_sub(letters));
    }
}

/// Returns the name under which the broker looks up the dead letters. `QUEUE.dlq` is equivalent to
/// `QUEUE`, unless `QUEUE` has a named dead letter queue.
async fn lookup_name(session: &LocalSession, queue: String) -> String {
    let Some(source) = queue.strip_suffix(name::DLQ_SUFFIX) else { return queue };
    let view = if session.caller().principal.knows(source) {
        session.broker().queue(source).await
    } else {
        None
    };
    if view.is_some_and(|view| queue_option::dead_letter_queue(&view.options).is_some()) {
        queue
    } else {
        source.to_owned()
    }
}

/// Returns the queue in which the broker looks first for the dead letters of `queue`.
async fn dead_letter_queue(session: &LocalSession, queue: &str) -> String {
    let view = session.broker().queue(queue).await;
    if let Some(named) =
        view.as_ref().and_then(|view| queue_option::dead_letter_queue(&view.options))
        && session.broker().queue(named).await.is_some_and(|named| named.options.mode() == "queue")
    {
        return named.to_owned();
    }
    format!("{}{}", source(queue.to_owned()), name::DLQ_SUFFIX)
}

/// Returns the source queue, given either its name or `QUEUE.dlq`.
fn source(queue: String) -> String {
    queue.strip_suffix(name::DLQ_SUFFIX).map(str::to_owned).unwrap_or(queue)
}
