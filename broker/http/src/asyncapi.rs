//! The AsyncAPI document: queues and streams as channels, their contracts as messages. It is
//! generated from the current state.
//!
//! Payloads are described by JSON Schemas of their protobuf JSON, which every tool can read;
//! `x-protobuf` names the type itself. With many contracts the document is large, so it is written
//! one queue at a time, and sent in pieces if memory is short.

use std::io;

use axum::body::Body;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_proto::{name, op, wire};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use utoipa::IntoParams;

use qwerq_contracts::json::schema::schemas;

use super::HttpState;
use super::extract::{Query, Session};
use super::parts::{PIECE_BYTES, Parts};
use super::problem::Problem;

/// The objects that have entries for each queue, each with the text that follows it.
const SECTIONS: [(Section, &str); 4] = [
    (Section::Channels, r#"},"operations":{"#),
    (Section::Operations, r#"},"components":{"messages":{"#),
    (Section::Messages, r#"},"schemas":{"#),
    (Section::Schemas, "}}}"),
];

#[derive(Debug, Clone, Copy)]
enum Section {
    Channels,
    Operations,
    Messages,
    Schemas,
}

/// Filters for the queues in the document.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AsyncApiQuery {
    /// Only queues whose names contain this.
    search: Option<String>,
}

/// The queues and their contracts as an AsyncAPI 3 document
#[utoipa::path(
    get, path = "/api/v1/asyncapi.json", tag = "schemas", params(AsyncApiQuery),
    responses((status = 200, description = "An AsyncAPI 3 document", body = serde_json::Value, content_type = "application/json"))
)]
pub(crate) async fn asyncapi_json(
    State(state): State<HttpState>,
    Session(session): Session,
    Query(query): Query<AsyncApiQuery>,
    target: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mut queues = listed(&session, query.search.unwrap_or_default()).await?;
    queues.retain(|queue| !name::is_dlq(&queue.name));

    let asked = authority(&target, &headers);
    let host =
        asked.as_ref().map(Authority::host).filter(|host| !host.is_empty()).unwrap_or("localhost");
    let text = opening(&format!("{host}:{}", state.broker.config().port));
    let whole_bytes_max = state.broker.budget().page_bytes();

    let mut writer = Writer { state, session, queues, text, section: 0, next: 0, is_first: true };
    let first = writer.next_piece(whole_bytes_max).await?;
    let body = if writer.is_done() {
        Body::from(first)
    } else {
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(writer.send_all(first, sender));
        Body::new(Parts(receiver))
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// Returns the text up to the first entry of the first section.
fn opening(host: &str) -> String {
    let head = json!({
        "asyncapi": "3.0.0",
        "info": {
            "title": "QWER-Q",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The queues and streams of a broker, and the contracts of their \
                messages.",
            "license": { "name": env!("CARGO_PKG_LICENSE") },
        },
        "servers": {
            "broker": { "host": host, "protocol": "qwerq", "description": "The binary protocol, docs/reference/protocol.md" },
        },
        "defaultContentType": "application/x-protobuf",
    });
    let head = head.to_string();
    format!(r#"{},"channels":{{"#, head.strip_suffix('}').expect("it is an object"))
}

/// Writes the [`SECTIONS`], with one pass over the queues for each.
struct Writer {
    state: HttpState,
    session: LocalSession,
    queues: Vec<wire::QueueInfo>,
    /// The text that has not been sent yet.
    text: String,
    section: usize,
    /// The index of the next queue.
    next: usize,
    /// Whether the section has no entry yet.
    is_first: bool,
}

impl Writer {
    fn is_done(&self) -> bool {
        self.section == SECTIONS.len()
    }

    /// Sends `piece` and the rest of the document, as fast as the client reads it.
    async fn send_all(mut self, mut piece: Bytes, body: mpsc::Sender<io::Result<Bytes>>) {
        while body.send(Ok(piece)).await.is_ok() && !self.is_done() {
            match self.next_piece(PIECE_BYTES).await {
                Ok(next) => piece = next,
                Err(error) => {
                    // The client may have left meanwhile.
                    let _ = body.send(Err(io::Error::other(error.message))).await;
                    return;
                }
            }
        }
    }

    /// Returns at least `bytes` of further text, or all that is left.
    async fn next_piece(&mut self, bytes: usize) -> Result<Bytes, wire::Error> {
        while !self.is_done() && self.text.len() < bytes {
            let (section, ending) = SECTIONS[self.section];
            if self.next == self.queues.len() {
                self.text.push_str(ending);
                self.section += 1;
                self.next = 0;
                self.is_first = true;
                continue;
            }

            for (key, value) in self.next_entries(section).await? {
                let comma = if std::mem::take(&mut self.is_first) { "" } else { "," };
                self.text.push_str(&format!("{comma}{}:{value}", Value::String(key)));
            }
            self.next += 1;
        }
        Ok(std::mem::take(&mut self.text).into())
    }

    /// Returns the entries of the next queue in a section.
    async fn next_entries(&mut self, section: Section) -> Result<Map<String, Value>, wire::Error> {
        let queue = &self.queues[self.next];
        let mut entries = Entries::default();
        entries.channel(queue);
        match section {
            Section::Channels => return Ok(entries.channels),
            Section::Operations => return Ok(entries.operations),
            Section::Messages => return Ok(entries.messages),
            Section::Schemas => {}
        }

        if let Some(contract) = &queue.contract
            && let Some(typed) =
                self.state.contracts.version(&self.session, &queue.name, contract.version).await
        {
            entries.schemas(&queue.name, &typed.types.message);
            if let Some(reply) = &typed.types.reply {
                entries.schemas(&queue.name, reply);
            }
        } else if queue.contract.is_some() {
            // The contract may have no JSON form. But if the session has ended, as in a failover,
            // the document must not look complete.
            let probe = wire::QueueList { limit: 1, ..wire::QueueList::default() };
            self.session.ask(op::QueueList, &probe).await?;
        }
        Ok(entries.schemas)
    }
}

/// Returns the host that the client used to reach this port. A host in the request target takes
/// precedence over the Host header (RFC 9112, 3.2.2).
fn authority(target: &Uri, headers: &HeaderMap) -> Option<Authority> {
    target.authority().cloned().or_else(|| headers.get(header::HOST)?.to_str().ok()?.parse().ok())
}

/// Returns every queue whose name contains `search`. It fetches them in pages, so that the shard is
/// never busy for long.
async fn listed(session: &LocalSession, search: String) -> Result<Vec<wire::QueueInfo>, Problem> {
    const LIMIT: u32 = 500;
    let mut list = wire::QueueList { search, limit: LIMIT, ..wire::QueueList::default() };
    let mut queues = Vec::new();
    loop {
        let mut listed = session.ask(op::QueueList, &list).await?;
        listed.queues.retain(|queue| session.caller().principal.may(Right::Look, &queue.name));
        queues.extend(listed.queues);
        if listed.next.is_empty() {
            return Ok(queues);
        }
        list.after = listed.next;
    }
}

/// The entries of one queue in each section.
#[derive(Debug, Default)]
struct Entries {
    channels: Map<String, Value>,
    operations: Map<String, Value>,
    messages: Map<String, Value>,
    schemas: Map<String, Value>,
}

impl Entries {
    fn channel(&mut self, queue: &wire::QueueInfo) {
        let name = &queue.name;
        let mode =
            queue.options.as_ref().and_then(|options| options.mode.clone()).unwrap_or_default();
        let contract = queue.contract.as_ref();
        let reply =
            contract.map(|contract| contract.reply_type.as_str()).filter(|reply| !reply.is_empty());
        let channel = channel_ref(name);
        let mut messages =
            json!({ "message": { "$ref": format!("#/components/messages/{name}") } });
        self.message(name, contract, contract.map(|contract| contract.message_type.as_str()));
        if reply.is_some() {
            let named = format!("{name}--reply");
            messages["reply"] = json!({ "$ref": format!("#/components/messages/{named}") });
            self.message(&named, contract, reply);
        }

        let mut described = json!({ "address": name, "messages": messages, "x-qwerq-mode": mode });
        if let Some(path) = queue
            .options
            .as_ref()
            .and_then(|options| options.lane_by.as_deref())
            .filter(|path| *path != "none")
        {
            described["x-qwerq-lane-by"] = path.into();
        }

        self.channels.insert(name.clone(), described);
        let message = json!([{ "$ref": format!("{channel}/messages/message") }]);
        let of_channel = json!({ "$ref": channel });
        let operation = |action: &str, summary: &str| json!({ "action": action, "summary": summary, "channel": of_channel, "messages": message });
        self.operations
            .insert(format!("{name}--publish"), operation("receive", "Clients publish messages"));
        self.operations
            .insert(format!("{name}--consume"), operation("send", "Consumer groups get messages"));
        if reply.is_some() {
            let mut call = operation("receive", "Clients call, and one responder replies");
            call["reply"] = json!({ "channel": of_channel, "messages": [{ "$ref": format!("{channel}/messages/reply") }] });
            self.operations.insert(format!("{name}--call"), call);
        }
    }

    fn message(
        &mut self,
        name: &str,
        contract: Option<&wire::SchemaVersion>,
        message_type: Option<&str>,
    ) {
        let mut message = json!({ "name": message_type.unwrap_or(name) });
        if let (Some(contract), Some(message_type)) = (contract, message_type) {
            message["contentType"] = "application/x-protobuf".into();
            message["x-protobuf"] = json!({
                "message_type": message_type,
                "version": contract.version,
                "proto": format!("/api/v1/schemas/{}/versions/{}?format=proto", contract.queue, contract.version),
            });
            message["payload"] = json!({ "$ref": schema_ref(&contract.queue, message_type) });
            // This placeholder stays if the contract cannot be converted to a JSON Schema.
            // Otherwise it is replaced.
            self.schemas.entry(schema_name(&contract.queue, message_type)).or_insert(json!({}));
        } else {
            message["contentType"] = "application/octet-stream".into();
        }
        self.messages.insert(name.to_owned(), message);
    }

    fn schemas(&mut self, queue: &str, root: &prost_reflect::MessageDescriptor) {
        for (name, schema) in schemas(root, &|name| schema_ref(queue, name)) {
            self.schemas.insert(schema_name(queue, &name), schema);
        }
    }
}

fn channel_ref(queue: &str) -> String {
    format!("#/channels/{queue}")
}

/// Two queues may have different types with the same name. A type's name has no `-`, so each pair
/// of queue and type gets its own name.
fn schema_name(queue: &str, message_type: &str) -> String {
    format!("{queue}--{message_type}")
}

fn schema_ref(queue: &str, message_type: &str) -> String {
    format!("#/components/schemas/{}", schema_name(queue, message_type))
}
