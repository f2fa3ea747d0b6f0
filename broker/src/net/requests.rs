//! Turns a frame into a shard command: decodes the message for its opcode, validates payloads, and
//! sends it to the shard.
//!
//! `session/request.rs` defines the request types and the permission that each one needs.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use prost::{DecodeError, Message};
use qwerq_contracts::registry::QueueContract;
use qwerq_core::SessionId;
use qwerq_definition::rule::Protected;
use qwerq_proto::mask::Reveal;
use qwerq_proto::{
    ErrorCode, Excerpt, Frame, Opcode, PROGRESS_TEXT_BYTES_MAX, encode_frame, excerpt, op, secret,
    wire,
};
use tokio::sync::oneshot;

use super::rules::{self, TimeSlice};
use super::{Shared, changes, cluster, descriptors, filters};
use crate::dead_letter::is_redrive_mark;
use crate::limits::{
    ALLOWANCE_BYTES, ENTRY_MEMORY_BYTES, ITEM_MEMORY_BYTES, PUBLISH_WINDOW_BYTES,
    PUBLISH_WINDOW_REQUESTS,
};
use crate::metrics::Sender;
use crate::session::publish::Publish;
use crate::session::{
    BareItems, Caller, Claim, Encoded, Item, Items, MemoryPermit, Operation, Outbox, PublishPermit,
    Request, Requester, Window, action_of, lists, publish, reserved_fields,
};
use crate::shard::{ChangeRequest, Command, FieldLanes, PublishCommand, Traced, for_each_item};
use crate::token::Right;
use crate::traces::{Context, TRACEPARENT};

/// The state of one session that its requests need.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) session: SessionId,
    pub(crate) caller: Arc<Caller>,
    /// Limits its unconfirmed publishes.
    pub(crate) window: Arc<Window>,
    /// The name that the client reported.
    name: Excerpt,
    time_slice: TimeSlice,
    /// For the one reply that cannot wait for the shard; see `answer_status`.
    outbox: Arc<Outbox>,
}

impl Client {
    /// Creates the request state of a session whose client is called `name`.
    pub(crate) fn new(
        session: SessionId,
        caller: Arc<Caller>,
        name: &str,
        outbox: &Arc<Outbox>,
    ) -> Client {
        Client {
            outbox: Arc::clone(outbox),
            session,
            caller,
            window: Arc::default(),
            name: excerpt(&secret::hidden(name)),
            time_slice: TimeSlice::default(),
        }
    }

    /// Admits a publish of `bytes` bytes to the connection's window, or fails with `overloaded`.
    #[inline]
    pub(crate) fn enter_window(&self, bytes: u64) -> Result<PublishPermit, wire::Error> {
        self.window.enter(bytes, PUBLISH_WINDOW_REQUESTS, u64::from(PUBLISH_WINDOW_BYTES)).ok_or_else(|| {
            let text = format!(
                "more than {PUBLISH_WINDOW_REQUESTS} requests or {PUBLISH_WINDOW_BYTES} bytes are \
                 unanswered; wait for PUBLISH_ACKs"
            );
            ErrorCode::Overloaded.with(text).retry_after_ms(10)
        })
    }

    /// Identifies the client for the list of refusals.
    pub(crate) fn sender(&self) -> Sender<'_> {
        Sender { client: &self.name, from: &self.caller.peer }
    }
}

/// The reason why a request is refused.
enum Refused {
    /// The connection is closed with this error.
    Connection(wire::Error),
    /// The request fails with this error, and the connection stays open.
    Request(wire::Error),
}

impl From<wire::Error> for Refused {
    fn from(error: wire::Error) -> Refused {
        Refused::Connection(error)
    }
}

/// A request that is not decoded yet.
#[derive(Clone, Copy)]
struct Incoming<'a> {
    shared: &'a Arc<Shared>,
    client: &'a Client,
    opcode: Opcode,
    request_id: Option<u32>,
}

impl Incoming<'_> {
    /// Decodes a request, checks the caller's permission, and checks that the request has an id if
    /// it needs one.
    #[inline]
    fn read<M>(self, request: Encoded<M>) -> Result<(Requester, M), Refused> {
        let decoded = (request.decode)(request.payload).map_err(|error| self.malformed(&error))?;
        let (requester, message) = self.permit(decoded, request.claim)?;
        if self.request_id.is_none() && (request.needs_id)(&message) {
            return Err(self.without_id().into());
        }
        Ok((requester, message))
    }

    /// Reads a request, and sends the shard the command that `to_command` builds from it.
    #[inline]
    fn forward<M>(
        self,
        request: Encoded<M>,
        to_command: impl FnOnce(Requester, M) -> Command,
    ) -> Result<(), Refused> {
        let (requester, message) = self.read(request)?;
        self.shared.send(to_command(requester, message));
        Ok(())
    }

    /// Checks that the caller has permission for a request.
    #[inline]
    fn permit<M>(self, message: M, claim: fn(&M) -> Claim<'_>) -> Result<(Requester, M), Refused> {
        let claim = claim(&message);
        match self.client.caller.permit((self.client.session, self.request_id), claim) {
            Ok(requester) => Ok((requester, message)),
            Err(error) => Err(self.denied(claim.action, error)),
        }
    }

    /// Records a denied request in the audit trail. An expired or revoked token also closes the
    /// connection.
    #[cold]
    fn denied(self, action: Option<&str>, error: wire::Error) -> Refused {
        self.shared.denied(&self.client.caller, action.unwrap_or(&action_of(self.opcode)), &error);
        if error.known_code() == Some(ErrorCode::Unauthorized) {
            Refused::Connection(error)
        } else {
            Refused::Request(error)
        }
    }

    /// Builds the error for a request that lacks a required request id.
    #[cold]
    fn without_id(self) -> wire::Error {
        let name = self.opcode.name();
        ErrorCode::CorrelationRequired.with(format!(
            "this {name} may wait, so it must carry a request id; set the flag CORRELATED"
        ))
    }

    /// Builds the error for a payload that cannot be decoded.
    fn malformed(self, error: &DecodeError) -> wire::Error {
        let name = self.opcode.name();
        ErrorCode::MalformedMessage
            .with(format!("cannot decode the payload of {name}: {error}"))
            .detail("opcode", name)
    }
}

/// Handles one frame. `reserved` is the memory reserved for a large frame. Waits while there is no
/// memory for a publish or for a large reply.
///
/// # Errors
/// Returns a protocol error, after which the connection must close. All other errors are sent as
/// replies.
pub(crate) async fn handle(
    shared: &Arc<Shared>,
    client: &Client,
    frame: Frame,
    reserved: Option<MemoryPermit>,
    received: Instant,
) -> Result<(), wire::Error> {
    let request_id = frame.request_id;
    let handled = dispatch(shared, client, frame, reserved, received).await;
    conclude(shared, client, request_id, handled)
}

/// Like [`handle`], for a front end's PUBLISH, whose encoding would have `bytes` bytes.
pub(crate) async fn handle_publish(
    shared: &Arc<Shared>,
    client: &Client,
    request_id: u32,
    publish: wire::Publish,
    bytes: usize,
    reserved: MemoryPermit,
) -> Result<(), wire::Error> {
    let received = Instant::now();
    let request_id = Some(request_id);
    let incoming = Incoming { shared, client, opcode: Opcode::Publish, request_id };
    let Some(Request::Publish(Encoded { claim, .. })) = Request::of(Opcode::Publish, Bytes::new())
    else {
        unreachable!("PUBLISH is a request")
    };

    let handled = async {
        let headers = publish.items.iter().map(|item| item.headers.len()).sum();
        let counts =
            lists::check_publish_counts(publish.items.len(), headers).map_err(Refused::Request)?;
        let place = admit_publish(incoming, bytes as u64, counts, Some(reserved)).await?;
        permit_publish(incoming, BareItems::default(), publish, claim, place, received).await
    };
    conclude(shared, client, request_id, handled.await)
}

/// Sends the error of a refused request as its reply, unless it must close the connection.
fn conclude(
    shared: &Shared,
    client: &Client,
    request_id: Option<u32>,
    handled: Result<(), Refused>,
) -> Result<(), wire::Error> {
    match handled {
        Ok(()) => Ok(()),
        Err(Refused::Connection(error)) => Err(error),
        Err(Refused::Request(error)) => {
            answer(shared, (client.session, request_id), Opcode::Error, &error);
            Ok(())
        }
    }
}

/// Identifies the request in a frame, checks its size limits, and passes it to its handler.
async fn dispatch(
    shared: &Arc<Shared>,
    client: &Client,
    frame: Frame,
    reserved: Option<MemoryPermit>,
    received: Instant,
) -> Result<(), Refused> {
    let opcode = Opcode::from_u8(frame.opcode).ok_or_else(|| unknown_opcode(frame.opcode))?;
    let payload = frame.payload;
    lists::check(opcode, &payload).map_err(Refused::Request)?;
    reserved_fields::check(opcode, &payload).map_err(Refused::Request)?;

    // A call or its reply goes straight into another connection's outbox, and takes memory there
    // until it is read.
    let bypasses_shard = matches!(opcode, Opcode::Call | Opcode::CallResponse);
    if bypasses_shard && payload.len() as u64 > ALLOWANCE_BYTES {
        shared.budget.answers.until_not_full().await;
    }

    let request = Request::of(opcode, payload).ok_or_else(|| not_a_request(opcode))?;
    let incoming = Incoming { shared, client, opcode, request_id: frame.request_id };
    route(incoming, request, reserved, received).await
}

#[cold]
fn unknown_opcode(opcode: u8) -> Refused {
    let text = format!("opcode {opcode:#04x} is unknown to this broker");
    Refused::Request(ErrorCode::Unsupported.with(text).detail("opcode", opcode))
}

#[cold]
fn not_a_request(opcode: Opcode) -> Refused {
    let text = format!("{} is not a request", opcode.name());
    Refused::Request(ErrorCode::Unsupported.with(text).detail("opcode", opcode as u8))
}

/// Runs the handler of a request. Most handlers only forward it to the shard.
async fn route(
    incoming: Incoming<'_>,
    request: Request,
    reserved: Option<MemoryPermit>,
    received: Instant,
) -> Result<(), Refused> {
    let Incoming { shared, client, opcode, .. } = incoming;
    let session = client.session;

    // No `_` arm: a new row of the table must get a handler.
    match request {
        Request::Publish(request) => publish(incoming, request, reserved, received).await?,
        Request::Heartbeat(_) => shared.send(Command::Heartbeat(session)),
        Request::Ack(request)
        | Request::Nack(request)
        | Request::Reject(request)
        | Request::Release(request)
        | Request::ExtendVisibility(request) => {
            incoming.forward(request, |from, settle| Command::Settle(from, opcode, settle))?
        }
        Request::Progress(request) => incoming.forward(request, progress_command)?,
        Request::Call(request) => call(incoming, request).await?,
        Request::CallResponse(request) => respond_to_call(incoming, request).await?,
        Request::Consume(request) => consume(incoming, request).await?,
        Request::Fetch(request) => fetch(incoming, request).await?,
        Request::Cancel(request) => cancel(incoming, request)?,
        Request::Credit(request) => {
            incoming.forward(request, |_, credit| Command::Credit(session, credit))?
        }
        Request::Unsubscribe(request) => incoming.forward(request, Command::Unsubscribe)?,
        Request::Operation(request) => operate(incoming, request).await?,
        Request::SchemaRegister(request) => {
            let (requester, register) = incoming.read(request)?;
            Box::pin(changes::register(shared, requester, register))
                .await
                .map_err(Refused::Request)?;
        }
        Request::SchemaActivate(request) => {
            let (requester, select) = incoming.read(request)?;
            let protected =
                Protected::of_request(&select.compatibility_for).map_err(Refused::Request)?;
            change(incoming, requester, ChangeRequest::Activate(select, protected)).await?;
        }
        Request::QueueCopy(request) => {
            let (requester, copy) = incoming.read(request)?;
            change(incoming, requester, ChangeRequest::Copy(copy)).await?;
        }
        Request::Define(request) => define(incoming, request).await?,
        Request::ClusterStatus(request) => cluster::status(shared, incoming.read(request)?.0),
        Request::ClusterChange(request) => {
            let (requester, change) = incoming.read(request)?;
            cluster::change(shared, requester, &client.caller, change);
        }
        Request::Status(request) => {
            let (requester, status) = incoming.read(request)?;
            // Boxed, so that the future of every other request stays small.
            Box::pin(answer_status(shared, requester, client, status)).await;
        }
        Request::Hello(_) => {
            let text = "HELLO is only allowed as the first frame of a connection";
            return Err(ErrorCode::HelloRequired.with(text).into());
        }
    }
    Ok(())
}

/// Builds the command for a PROGRESS, with its text truncated to the limit.
fn progress_command(requester: Requester, progress: wire::Progress) -> Command {
    let end = progress.text.floor_char_boundary(PROGRESS_TEXT_BYTES_MAX);
    let text = progress.text[..end].to_owned();
    Command::Progress(requester, Box::new(wire::Progress { text, ..progress }))
}

/// Passes a CALL to a responder, bypassing the shard.
async fn call(incoming: Incoming<'_>, request: Encoded<wire::Call>) -> Result<(), Refused> {
    let Incoming { shared, client, .. } = incoming;
    let (requester, call) = incoming.read(request)?;
    let request_id = requester.request_id.expect("a CALL needs an id");

    let began = Instant::now();
    shared.calls.call(requester.session, request_id, client.sender(), call);
    client.time_slice.worked_since(began).await;
    Ok(())
}

/// Passes a CALL_RESPONSE to its caller, bypassing the shard.
async fn respond_to_call(
    incoming: Incoming<'_>,
    request: Encoded<wire::CallResponse>,
) -> Result<(), Refused> {
    let Incoming { shared, client, .. } = incoming;
    let (requester, response) = incoming.read(request)?;

    let began = Instant::now();
    shared.calls.respond(requester.session, requester.request_id, client.sender(), response);
    client.time_slice.worked_since(began).await;
    Ok(())
}

/// Compiles the filter and the descriptors of a CONSUME, and sends the request to the shard.
async fn consume(incoming: Incoming<'_>, request: Encoded<wire::Consume>) -> Result<(), Refused> {
    let (requester, mut consume) = incoming.read(request)?;
    let wire::Consume { queue, contract, descriptors: sent, .. } = &mut consume;
    descriptors::record(incoming.shared, requester.session, queue, contract, sent).await;
    filters::compile(incoming.shared, &consume.queue, &consume.filter).await;
    incoming.shared.send(Command::Consume(requester, Box::new(consume)));
    Ok(())
}

/// Compiles the descriptors of a FETCH, and sends the request to the shard.
async fn fetch(incoming: Incoming<'_>, request: Encoded<wire::Fetch>) -> Result<(), Refused> {
    let (requester, mut fetch) = incoming.read(request)?;
    let wire::Fetch { queue, contract, descriptors: sent, .. } = &mut fetch;
    descriptors::record(incoming.shared, requester.session, queue, contract, sent).await;
    incoming.shared.send(Command::Fetch(requester, Box::new(fetch)));
    Ok(())
}

/// Cancels a call. Any other CANCEL goes to the shard, because it refers to a fetch or to a request
/// whose reply is on its way.
fn cancel(incoming: Incoming<'_>, request: Encoded<wire::Cancel>) -> Result<(), Refused> {
    let session = incoming.client.session;
    let (_, cancel) = incoming.read(request)?;
    if !incoming.shared.calls.cancel(session, cancel) {
        incoming.shared.send(Command::Cancel(session, cancel));
    }
    Ok(())
}

/// Compiles the filters of an operation, and sends it to the shard. Waits for the shard if the
/// operation has a filter or a large reply.
async fn operate(incoming: Incoming<'_>, request: Encoded<Box<Operation>>) -> Result<(), Refused> {
    let shared = incoming.shared;
    let (requester, mut operation) = incoming.read(request)?;
    if let Operation::DeadLetters(wire::DeadLetters {
        queue, contract, descriptors: sent, ..
    })
    | Operation::MessageStatus(wire::MessageStatus {
        queue,
        contract,
        descriptors: sent,
        ..
    })
    | Operation::ScheduleCreate(wire::ScheduleSet {
        queue, contract, descriptors: sent, ..
    })
    | Operation::ScheduleUpdate(wire::ScheduleSet {
        queue, contract, descriptors: sent, ..
    }) = &mut *operation
    {
        descriptors::record(shared, requester.session, queue, contract, sent).await;
    }

    let expressions = filters::expressions_of(&operation);
    let has_filter = !expressions.is_empty();
    for expression in expressions {
        filters::compile(shared, operation.queue(), expression).await;
    }

    if operation.has_large_reply() {
        return wait_for_large_reply(shared, requester, operation).await;
    }
    let command = match *operation {
        Operation::QueueUpdate(update) => {
            return change(incoming, requester, ChangeRequest::Update(update)).await;
        }
        Operation::ChangePreview(preview) => {
            return change(incoming, requester, ChangeRequest::Preview(preview)).await;
        }
        Operation::Control(control) if control.refuses_harm => {
            return change(incoming, requester, ChangeRequest::Control(control)).await;
        }
        _ => Command::Operation(requester, operation),
    };
    if has_filter {
        filters::send_and_wait(shared, command).await;
    } else {
        shared.send(command);
    }
    Ok(())
}

/// Handles DEFINE, if the token may check each of its queues or manage one of its groups. The shard
/// demands the permissions for the difference.
async fn define(incoming: Incoming<'_>, request: Encoded<wire::Define>) -> Result<(), Refused> {
    let (requester, define) = incoming.read(request)?;
    let principal = &incoming.client.caller.principal;
    for edit in
        define.queues.iter().filter(|edit| principal.demand_manager(&edit.queue, None).is_err())
    {
        principal
            .demand(Right::Check, &edit.queue)
            .map_err(|error| incoming.denied(None, error))?;
    }
    Box::pin(changes::define(incoming.shared, requester, define)).await.map_err(Refused::Request)
}

/// Runs a request that changes a definition.
async fn change(
    incoming: Incoming<'_>,
    requester: Requester,
    request: ChangeRequest,
) -> Result<(), Refused> {
    // Only a preview is an inspection. The verdict on a change must not depend on the route.
    let is_preview = matches!(request, ChangeRequest::Preview(_));
    let reveal = if is_preview { incoming.client.caller.reveal } else { Reveal::IfPermitted };
    // Boxed, so that the future of every other request stays small.
    Box::pin(changes::run(incoming.shared, requester, request, reveal))
        .await
        .map_err(Refused::Request)
}

/// Sends a request whose reply may be large to the shard, and waits until the reply is built. Later
/// requests of this connection wait too.
async fn wait_for_large_reply(
    shared: &Shared,
    requester: Requester,
    operation: Box<Operation>,
) -> Result<(), Refused> {
    let (taken, made) = oneshot::channel();
    shared.send(Command::LargeReply(requester, operation, taken));
    // The shard drops the sender when the reply is built, and when it stops.
    let _ = made.await;
    Ok(())
}

/// Answers STATUS. Later requests of this connection wait, so a client has at most one in progress.
async fn answer_status(
    shared: &Arc<Shared>,
    requester: Requester,
    client: &Client,
    status: wire::Status,
) {
    shared.budget.answers.until_not_full().await;
    if let Some(stalled) = shared.status_while_stalled() {
        let id = requester.request_id;
        client.outbox.append(|out| encode_frame(out, Opcode::StatusResponse, id, &stalled));
        return client.outbox.wake();
    }
    reply(shared, op::Status, requester, &shared.status(&client.caller, &status).await);
}

/// Sends the reply or the error of a request that the connection has handled itself.
pub(super) fn reply<O: op::Operation>(
    shared: &Shared,
    _: O,
    requester: Requester,
    handled: &Result<O::Reply, wire::Error>,
) {
    let to = (requester.session, requester.request_id);
    match handled {
        Ok(message) => answer(shared, to, O::REPLY, message),
        Err(error) => answer(shared, to, Opcode::Error, error),
    }
}

/// Replies through the shard, so that the replies stay in order.
fn answer(
    shared: &Shared,
    (session, request_id): (SessionId, Option<u32>),
    opcode: Opcode,
    message: &impl Message,
) {
    let mut frames = Vec::new();
    encode_frame(&mut frames, opcode, request_id, message);
    shared.send(Command::Reply { session, frames });
}

/// Admits a PUBLISH, decodes it, and passes it on for validation.
async fn publish(
    incoming: Incoming<'_>,
    request: Encoded<wire::Publish>,
    reserved: Option<MemoryPermit>,
    received: Instant,
) -> Result<(), Refused> {
    let bytes = request.payload.len() as u64;
    let (items, headers) = lists::check_publish(&request.payload).map_err(Refused::Request)?;
    // Reserve the memory before decoding, because many small items take more memory than their
    // encoded size.
    let place = admit_publish(incoming, bytes, (items, headers), reserved).await?;

    let (bare, rest) =
        publish::decode(request.payload, items).map_err(|error| incoming.malformed(&error))?;
    permit_publish(incoming, bare, rest, request.claim, place, received).await
}

/// Admits a publish to its connection's window, and reserves its memory.
#[inline]
async fn admit_publish(
    incoming: Incoming<'_>,
    bytes: u64,
    (items, headers): (usize, usize),
    reserved: Option<MemoryPermit>,
) -> Result<PublishPermit, Refused> {
    let shared = incoming.shared;
    // A small frame cannot hold enough headers to affect memory.
    let headers = if bytes > ALLOWANCE_BYTES { headers } else { 0 };
    let mut place = incoming.client.enter_window(bytes).map_err(Refused::Request)?;

    let memory = bytes + items as u64 * ITEM_MEMORY_BYTES + headers as u64 * ENTRY_MEMORY_BYTES;
    // The results and the reply take about as much again as the decoded items.
    shared.budget.check_headroom(2 * (memory - bytes)).await.map_err(Refused::Request)?;
    match reserved {
        Some(reserved) => place.keep(reserved, memory),
        None => place.reserve_memory(&shared.budget.requests, memory).await,
    }
    Ok(place)
}

/// Checks the permissions of an admitted publish, and submits it. `bare` are its leading items.
#[inline]
async fn permit_publish(
    incoming: Incoming<'_>,
    bare: BareItems,
    rest: wire::Publish,
    claim: fn(&wire::Publish) -> Claim<'_>,
    place: PublishPermit,
    received: Instant,
) -> Result<(), Refused> {
    let shared = incoming.shared;
    // Only the options of an item can need a further permission.
    let (requester, mut rest) = incoming.permit(rest, claim)?;
    if !rest.descriptors.is_empty() {
        let wire::Publish { queue, contract, descriptors: sent, .. } = &mut rest;
        descriptors::record(shared, requester.session, queue, contract, sent).await;
    }
    let publish = Publish::new(bare, rest);
    submit_publish(
        shared,
        incoming.client,
        PublishCommand::new(requester, publish, Some(place), received),
    )
    .await;
    Ok(())
}

/// Validates the payloads of a publish, and sends it to the shard.
#[inline]
pub(crate) async fn submit_publish(
    shared: &Shared,
    client: &Client,
    mut command: Box<PublishCommand>,
) {
    // A handler that forwards all headers of its message must also work on a redriven copy.
    for item in command.publish.items.with_options_mut() {
        item.headers.retain(|header| !is_redrive_mark(&header.name));
    }
    if shared.tracer.is_some() {
        command.traced = traced(&command.publish.items);
    }
    let checking = (!command.traced.is_empty()).then(Instant::now);
    let known = std::mem::take(&mut command.violations);
    if let Some(contract) = shared.registry.get(&command.publish.queue)
        && let Err(error) = check(shared, client, &contract, &mut command).await
    {
        command.violations =
            for_each_item(&error).take(command.publish.items.len()).enumerate().collect();
    }

    // A front end's errors about the JSON are more specific than the validator's errors about the
    // same bytes.
    override_violations(&mut command, known);
    if let (Some(began), true) = (checking, command.schema_version != 0) {
        let checked = Some((began, Instant::now()));
        for item in &mut command.traced {
            item.checked = checked;
        }
    }

    // Take the permit after validation, so that slow rules do not hold it while others wait.
    if let Some(place) = &mut command.permit {
        place.wait_for_inbox(&shared.budget.at_shard).await;
    }
    shared.send(Command::Publish(command));
}

/// Returns the items that carry a sampled trace context.
fn traced(items: &Items) -> Vec<Traced> {
    let parent = |item: Item<'_>| {
        let header = item.headers.iter().find(|header| header.name == TRACEPARENT)?;
        Context::sampled(&header.value)
    };
    let traced = |(at, item)| parent(item).map(|parent| Traced { at, parent, checked: None });
    items.with_options().filter_map(traced).collect()
}

/// Validates payloads against the version that the publisher declares, or the active one, and then
/// reads their lanes.
async fn check(
    shared: &Shared,
    client: &Client,
    contract: &QueueContract,
    command: &mut PublishCommand,
) -> Result<(), wire::Error> {
    let queue = &command.publish.queue;
    let policy = shared.policies.of(queue);
    let unknown = policy.unknown();
    let choice = contract.choose(queue, &command.publish.contract, unknown)?;
    command.contract_unknown = choice.is_unknown;
    let Some(version) = choice.version else { return Ok(()) };
    command.schema_version = version.version;
    let refused = choose_item_versions(contract, unknown, command);
    if contract.rules_version().is_some() {
        rules::check((&shared.budget, &client.time_slice), (contract, &version), unknown, command)
            .await;
    } else {
        for (at, item) in command.publish.items.iter().enumerate() {
            let own = command.item_versions.get(at).and_then(|number| contract.version(*number));
            let version = own.unwrap_or(&version);
            if let Err(error) = item.validate(version, unknown) {
                command.violations.push((at, error));
            }
        }
    }

    override_violations(command, refused);
    if contract.has_masks() {
        refuse_masks(contract, command);
    }
    if let Some(path) = policy.lane_by {
        command.lanes = command.read_lanes(contract, &path).map(|lanes| FieldLanes { path, lanes });
    }
    Ok(())
}

/// Refuses the items that were copied from masked output.
fn refuse_masks(contract: &QueueContract, command: &mut PublishCommand) {
    let mut refused = Vec::new();
    let mut errors = None;
    for (at, item) in command.publish.items.iter().enumerate() {
        let keys = [&*item.ordering_key, &*item.lane, &*item.delay_key, &*item.unique_key];
        if let Err(error) = contract.check_has_no_mask(item.payload, &keys) {
            let errors = errors.get_or_insert_with(|| for_each_item(&error));
            refused.extend(errors.next().map(|error| (at, error)));
        }
    }
    override_violations(command, refused);
}

/// Resolves the contracts that individual items declare. Returns the errors of the items whose
/// version is retired, or unknown in strict mode.
fn choose_item_versions(
    contract: &QueueContract,
    unknown: qwerq_contracts::Unknown,
    command: &mut PublishCommand,
) -> Vec<(usize, wire::Error)> {
    let Publish { queue, items, .. } = &command.publish;
    let mut refused = Vec::new();
    for (at, item) in items.with_options().filter(|(_, item)| !item.contract.is_empty()) {
        command.item_versions.resize(items.len(), command.schema_version);
        match contract.choose(queue, &item.contract, unknown) {
            Ok(choice) => {
                command.contract_unknown |= choice.is_unknown;
                command.item_versions[at] = choice.version.map_or(0, |version| version.version);
            }
            Err(error) => {
                // Only the first errors keep their details, which bounds their memory.
                let error = for_each_item(&error).nth(refused.len()).unwrap_or(error);
                refused.push((at, error));
            }
        }
    }
    refused
}

/// Adds `errors` to the command's violations, replacing those of the same items.
fn override_violations(command: &mut PublishCommand, errors: Vec<(usize, wire::Error)>) {
    if !errors.is_empty() {
        let merged: std::collections::BTreeMap<_, _> =
            std::mem::take(&mut command.violations).into_iter().chain(errors).collect();
        command.violations = merged.into_iter().collect();
    }
}
