//! TypeScript template views for messages, queues and the index, and the embedded runtime sources.
//!
//! `qwerq_codegen::lower::typescript` fills these views. Multiline strings are already indented.

use std::collections::BTreeMap;

use askama::Template;

/// `..._pb.ts`: the message code of one .proto file.
#[derive(Debug, Template)]
#[template(path = "messages.ts.jinja")]
pub struct MessagesFile {
    /// Comment lines of the .proto's syntax line.
    pub on_syntax: Vec<String>,
    /// Comment lines of the .proto's package line.
    pub on_package: Vec<String>,
    /// The .proto file's name.
    pub source: String,
    /// `(package shop.v1, syntax proto3)`.
    pub syntax: String,
    /// Comment lines that tell the file's features.
    pub options: Vec<String>,
    /// Import statements.
    pub imports: Vec<String>,
    /// The file's descriptor.
    pub constant: ConstantView,
    /// Types, services and extensions, in their order.
    pub items: Vec<ItemView>,
}

/// One element of a file.
#[derive(Debug)]
pub enum ItemView {
    /// A message.
    Message(MessageView),
    /// An enum.
    Enum(EnumView),
    /// A service.
    Service(ServiceView),
    /// An extension.
    Extension(ConstantView),
}

/// `export const name: of = /*@__PURE__*/ call;`
#[derive(Debug)]
pub struct ConstantView {
    /// The comment block.
    pub doc: String,
    /// The constant.
    pub name: String,
    /// The constant's type.
    pub of: String,
    /// The initializer expression.
    pub call: String,
}

/// A message's type and descriptor.
#[derive(Debug)]
pub struct MessageView {
    /// The comment block.
    pub doc: String,
    /// The type's name.
    pub shape: String,
    /// `Message<"shop.v1.Order">`.
    pub base: String,
    /// Fields and oneofs.
    pub members: Vec<MemberView>,
    /// The descriptor.
    pub constant: ConstantView,
}

/// A field or a oneof.
#[derive(Debug)]
pub enum MemberView {
    /// A field.
    Field(ValueView),
    /// A oneof and its fields.
    Oneof {
        /// The comment block.
        doc: String,
        /// The property.
        name: String,
        /// `value` and `case` of each field.
        cases: Vec<ValueView>,
    },
}

/// A documented piece of code: a field, an enum value, a method.
#[derive(Debug)]
pub struct ValueView {
    /// The comment block.
    pub doc: String,
    /// The code.
    pub text: String,
}

/// An enum's type and descriptor.
#[derive(Debug)]
pub struct EnumView {
    /// The comment block.
    pub doc: String,
    /// The type's name.
    pub shape: String,
    /// `enum State`, or `const State =` where it is a constant object.
    pub head: String,
    /// The enum values.
    pub values: Vec<ValueView>,
    /// The type of the values of a constant object.
    pub object_type: Option<String>,
    /// The descriptor.
    pub constant: ConstantView,
}

/// A service's descriptor.
#[derive(Debug)]
pub struct ServiceView {
    /// The comment block.
    pub doc: String,
    /// The constant.
    pub name: String,
    /// The local name of the imported `GenService` type.
    pub of: String,
    /// The methods.
    pub methods: Vec<ValueView>,
    /// The initializer expression.
    pub call: String,
}

/// `queues.ts`, with a typed member for each queue, or `only/QUEUE.ts` with a single one.
#[derive(Debug, Template)]
#[template(path = "queues.ts.jinja")]
pub struct QueuesFile {
    /// A summary of contract versions, such as `orders v3, invoices v1`.
    pub contracts: String,
    /// The runtime's location and compatible versions.
    pub runtime: String,
    /// The minor version of the runtime that the code needs.
    pub generated_for: String,
    /// Import statements.
    pub imports: Vec<String>,
    /// The queue clients, sorted by queue name.
    pub queues: Vec<QueueView>,
    /// Services whose rpcs are queues.
    pub groups: Vec<GroupView>,
    /// Services whose rpcs are jobs.
    pub routers: Vec<RouterView>,
    /// The constants of declared groups.
    pub declared: Vec<crate::groups::GroupConstants>,
    /// Whether any queue has an outbox.
    pub has_outbox: bool,
    /// The name and the message descriptor of each queue whose value rules are checked.
    pub checked: Vec<(String, String)>,
}

/// One queue's client.
#[derive(Debug)]
pub struct QueueView {
    /// The comment block.
    pub doc: String,
    /// The property.
    pub name: String,
    /// The queue's name.
    pub queue: String,
    /// The contract version, or 0 if unknown.
    pub version: u32,
    /// The fingerprint in hexadecimal; empty where it is not known.
    pub fingerprint: String,
    /// Whether the messages have fields with `debug_redact`.
    pub has_secrets: bool,
    /// The fields that consumers read, quoted and comma-separated, or `None` for all fields.
    pub reads: Option<String>,
    /// The message's descriptor.
    pub schema: String,
    /// The reply's descriptor, of a queue that answers calls.
    pub reply: Option<String>,
    /// The result's descriptor, of a queue whose handlers return one.
    pub result: Option<String>,
    /// The property's type.
    pub handle: String,
    /// The type of the queue's outbox, if it has one.
    pub outbox: Option<String>,
    /// The queue's types, in a strict output.
    pub strict: Option<StrictView>,
}

/// The interface that describes a strict queue to the compiler.
#[derive(Debug)]
pub struct StrictView {
    /// The interface's name.
    pub name: String,
    /// The message type.
    pub message: String,
    /// The type that consumers see, which may be a subset.
    pub body: String,
    /// The result or reply type.
    pub result: String,
    /// The union of the declared groups, or `string`.
    pub group: String,
    /// Whether `wait` compiles.
    pub has_records: bool,
    /// The union of each message's required properties, by its full name.
    pub required: BTreeMap<String, String>,
}

/// The rpcs of one service.
#[derive(Debug)]
pub struct GroupView {
    /// A one-line doc comment.
    pub doc: String,
    /// The property.
    pub name: String,
    /// The class that holds them.
    pub class: String,
    /// The rpcs.
    pub rpcs: Vec<RpcView>,
}

/// The jobs of one service.
#[derive(Debug)]
pub struct RouterView {
    /// The service's full name.
    pub service: String,
    /// The property.
    pub name: String,
    /// The property's type.
    pub handle: String,
    /// The interface with a queue for each job.
    pub jobs_type: String,
    /// The type with a handler for each job.
    pub handlers_type: String,
    /// The jobs.
    pub jobs: Vec<RpcView>,
}

/// One rpc, which is a queue under a shorter name.
#[derive(Debug)]
pub struct RpcView {
    /// The comment block.
    pub doc: String,
    /// The RPC's property name.
    pub name: String,
    /// The queue's member.
    pub member: String,
}

/// `index.ts`: what users import.
#[derive(Debug, Template)]
#[template(path = "index.ts.jinja")]
pub struct IndexFile {
    /// The specifier of `queues.ts`.
    pub queues: String,
    /// The specifier of the runtime.
    pub runtime: String,
    /// The statements that export messages and enums.
    pub types: Vec<String>,
}

impl MessagesFile {
    /// The file's text. It ends in an empty line, as protoc-gen-es leaves it.
    #[must_use]
    pub fn text(&self) -> String {
        one_line_end(self.render()) + "\n"
    }
}

impl QueuesFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        one_line_end(self.render())
    }
}

impl IndexFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        one_line_end(self.render())
    }
}

fn one_line_end(printed: askama::Result<String>) -> String {
    let printed = printed.expect("writing to a String cannot fail");
    format!("{}\n", printed.trim_end())
}

/// The runtime's files: the path in its folder, and the text.
const RUNTIME: &[(&str, &str)] = &[
    ("abort.ts", include_str!("../typescript/runtime/src/abort.ts")),
    ("addresses.ts", include_str!("../typescript/runtime/src/addresses.ts")),
    ("admin.ts", include_str!("../typescript/runtime/src/admin.ts")),
    ("backoff.ts", include_str!("../typescript/runtime/src/backoff.ts")),
    ("batches.ts", include_str!("../typescript/runtime/src/batches.ts")),
    ("builtin.ts", include_str!("../typescript/runtime/src/builtin.ts")),
    ("call_error.ts", include_str!("../typescript/runtime/src/call_error.ts")),
    ("chain.ts", include_str!("../typescript/runtime/src/chain.ts")),
    ("client.ts", include_str!("../typescript/runtime/src/client.ts")),
    ("codes.ts", include_str!("../typescript/runtime/src/codes.ts")),
    ("connect.ts", include_str!("../typescript/runtime/src/connect.ts")),
    ("connection.ts", include_str!("../typescript/runtime/src/connection.ts")),
    ("dead_letter_handler.ts", include_str!("../typescript/runtime/src/dead_letter_handler.ts")),
    ("dead_letters.ts", include_str!("../typescript/runtime/src/dead_letters.ts")),
    ("deadlock.ts", include_str!("../typescript/runtime/src/deadlock.ts")),
    ("delivery.ts", include_str!("../typescript/runtime/src/delivery.ts")),
    ("delivery_decoder.ts", include_str!("../typescript/runtime/src/delivery_decoder.ts")),
    ("descriptors.ts", include_str!("../typescript/runtime/src/descriptors.ts")),
    ("encode.ts", include_str!("../typescript/runtime/src/encode.ts")),
    ("errors.ts", include_str!("../typescript/runtime/src/errors.ts")),
    ("exchange.ts", include_str!("../typescript/runtime/src/exchange.ts")),
    ("failure.ts", include_str!("../typescript/runtime/src/failure.ts")),
    ("flow_control.ts", include_str!("../typescript/runtime/src/flow_control.ts")),
    ("frame.ts", include_str!("../typescript/runtime/src/frame.ts")),
    ("handled_call.ts", include_str!("../typescript/runtime/src/handled_call.ts")),
    ("handlers.ts", include_str!("../typescript/runtime/src/handlers.ts")),
    ("heartbeat.ts", include_str!("../typescript/runtime/src/heartbeat.ts")),
    ("hooks.ts", include_str!("../typescript/runtime/src/hooks.ts")),
    ("identity.ts", include_str!("../typescript/runtime/src/identity.ts")),
    ("index.ts", include_str!("../typescript/runtime/src/index.ts")),
    ("json.ts", include_str!("../typescript/runtime/src/json.ts")),
    ("keep_alive.ts", include_str!("../typescript/runtime/src/keep_alive.ts")),
    ("lease.ts", include_str!("../typescript/runtime/src/lease.ts")),
    ("log.ts", include_str!("../typescript/runtime/src/log.ts")),
    ("logging.ts", include_str!("../typescript/runtime/src/logging.ts")),
    ("memory_drain.ts", include_str!("../typescript/runtime/src/memory_drain.ts")),
    ("memory_management.ts", include_str!("../typescript/runtime/src/memory_management.ts")),
    ("memory_options.ts", include_str!("../typescript/runtime/src/memory_options.ts")),
    ("memory_outbox.ts", include_str!("../typescript/runtime/src/memory_outbox.ts")),
    ("memory_queue.ts", include_str!("../typescript/runtime/src/memory_queue.ts")),
    ("memory_requests.ts", include_str!("../typescript/runtime/src/memory_requests.ts")),
    ("memory_runs.ts", include_str!("../typescript/runtime/src/memory_runs.ts")),
    ("message_encoder.ts", include_str!("../typescript/runtime/src/message_encoder.ts")),
    ("message_id.ts", include_str!("../typescript/runtime/src/message_id.ts")),
    ("message_input.ts", include_str!("../typescript/runtime/src/message_input.ts")),
    ("message_plan.ts", include_str!("../typescript/runtime/src/message_plan.ts")),
    ("named_queue.ts", include_str!("../typescript/runtime/src/named_queue.ts")),
    ("node_version.ts", include_str!("../typescript/runtime/src/node_version.ts")),
    ("opcode.ts", include_str!("../typescript/runtime/src/opcode.ts")),
    ("otel.ts", include_str!("../typescript/runtime/src/otel.ts")),
    ("outbox.ts", include_str!("../typescript/runtime/src/outbox.ts")),
    ("outbox_insert.ts", include_str!("../typescript/runtime/src/outbox_insert.ts")),
    ("outbox_row.ts", include_str!("../typescript/runtime/src/outbox_row.ts")),
    ("parts.ts", include_str!("../typescript/runtime/src/parts.ts")),
    ("probes.ts", include_str!("../typescript/runtime/src/probes.ts")),
    ("progress.ts", include_str!("../typescript/runtime/src/progress.ts")),
    ("protobuf_version.ts", include_str!("../typescript/runtime/src/protobuf_version.ts")),
    ("publish.ts", include_str!("../typescript/runtime/src/publish.ts")),
    ("publish_batch.ts", include_str!("../typescript/runtime/src/publish_batch.ts")),
    ("publish_window.ts", include_str!("../typescript/runtime/src/publish_window.ts")),
    ("publisher.ts", include_str!("../typescript/runtime/src/publisher.ts")),
    ("queue.ts", include_str!("../typescript/runtime/src/queue.ts")),
    ("queue_controls.ts", include_str!("../typescript/runtime/src/queue_controls.ts")),
    ("queue_outbox.ts", include_str!("../typescript/runtime/src/queue_outbox.ts")),
    ("reads.ts", include_str!("../typescript/runtime/src/reads.ts")),
    ("real_timers.ts", include_str!("../typescript/runtime/src/real_timers.ts")),
    ("recent_settlements.ts", include_str!("../typescript/runtime/src/recent_settlements.ts")),
    ("replay.ts", include_str!("../typescript/runtime/src/replay.ts")),
    ("request.ts", include_str!("../typescript/runtime/src/request.ts")),
    ("responder.ts", include_str!("../typescript/runtime/src/responder.ts")),
    ("results.ts", include_str!("../typescript/runtime/src/results.ts")),
    ("retry_key.ts", include_str!("../typescript/runtime/src/retry_key.ts")),
    ("router.ts", include_str!("../typescript/runtime/src/router.ts")),
    ("router_handlers.ts", include_str!("../typescript/runtime/src/router_handlers.ts")),
    ("scalars.ts", include_str!("../typescript/runtime/src/scalars.ts")),
    ("schedules.ts", include_str!("../typescript/runtime/src/schedules.ts")),
    ("scope.ts", include_str!("../typescript/runtime/src/scope.ts")),
    ("service.ts", include_str!("../typescript/runtime/src/service.ts")),
    ("session.ts", include_str!("../typescript/runtime/src/session.ts")),
    ("session_publishes.ts", include_str!("../typescript/runtime/src/session_publishes.ts")),
    ("session_receivers.ts", include_str!("../typescript/runtime/src/session_receivers.ts")),
    ("shared_limit.ts", include_str!("../typescript/runtime/src/shared_limit.ts")),
    ("shutdown.ts", include_str!("../typescript/runtime/src/shutdown.ts")),
    ("signals.ts", include_str!("../typescript/runtime/src/signals.ts")),
    ("sleep.ts", include_str!("../typescript/runtime/src/sleep.ts")),
    ("status.ts", include_str!("../typescript/runtime/src/status.ts")),
    ("stream_position.ts", include_str!("../typescript/runtime/src/stream_position.ts")),
    ("strict.ts", include_str!("../typescript/runtime/src/strict.ts")),
    ("strict_fields.ts", include_str!("../typescript/runtime/src/strict_fields.ts")),
    ("strict_links.ts", include_str!("../typescript/runtime/src/strict_links.ts")),
    ("subscription.ts", include_str!("../typescript/runtime/src/subscription.ts")),
    ("successors.ts", include_str!("../typescript/runtime/src/successors.ts")),
    ("survivors.ts", include_str!("../typescript/runtime/src/survivors.ts")),
    ("tcp.ts", include_str!("../typescript/runtime/src/tcp.ts")),
    ("testing.ts", include_str!("../typescript/runtime/src/testing.ts")),
    ("time.ts", include_str!("../typescript/runtime/src/time.ts")),
    ("transaction.ts", include_str!("../typescript/runtime/src/transaction.ts")),
    ("transport.ts", include_str!("../typescript/runtime/src/transport.ts")),
    ("turns.ts", include_str!("../typescript/runtime/src/turns.ts")),
    ("unanswered.ts", include_str!("../typescript/runtime/src/unanswered.ts")),
    ("unhandled.ts", include_str!("../typescript/runtime/src/unhandled.ts")),
    ("unreported.ts", include_str!("../typescript/runtime/src/unreported.ts")),
    ("value_error.ts", include_str!("../typescript/runtime/src/value_error.ts")),
    ("value_rules.ts", include_str!("../typescript/runtime/src/value_rules.ts")),
    ("verdicts.ts", include_str!("../typescript/runtime/src/verdicts.ts")),
    ("websocket.ts", include_str!("../typescript/runtime/src/websocket.ts")),
    ("well_known.ts", include_str!("../typescript/runtime/src/well_known.ts")),
    ("wire_broker_pb.ts", include_str!("../typescript/runtime/src/wire_broker_pb.ts")),
    ("wire_codec.ts", include_str!("../typescript/runtime/src/wire_codec.ts")),
    ("wire_file.ts", include_str!("../typescript/runtime/src/wire_file.ts")),
    ("wire_management_pb.ts", include_str!("../typescript/runtime/src/wire_management_pb.ts")),
    ("wire_pb.ts", include_str!("../typescript/runtime/src/wire_pb.ts")),
    ("worker.ts", include_str!("../typescript/runtime/src/worker.ts")),
    ("writer.ts", include_str!("../typescript/runtime/src/writer.ts")),
    ("zod.ts", include_str!("../typescript/runtime/src/zod.ts")),
];

/// The runtime's files as they are put into the output, in no order that matters.
pub fn runtime() -> impl Iterator<Item = (&'static str, String)> {
    RUNTIME.iter().map(|&(path, text)| (path, format!("// {}\n{text}", crate::copy_header())))
}

/// The names that the runtime's `index.ts` exports.
pub fn runtime_exports() -> impl Iterator<Item = &'static str> {
    let index = include_str!("../typescript/runtime/src/index.ts");
    let lists = index.split(['{', '}']).skip(1).step_by(2);
    lists.flat_map(|list| list.split(',')).filter_map(|export| export.split_whitespace().last())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    #[test]
    fn every_file_of_the_runtime_is_copied() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("typescript/runtime/src");
        let there: BTreeSet<String> = fs::read_dir(folder)
            .expect("the runtime")
            .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
            .collect();
        let copied: BTreeSet<String> =
            super::RUNTIME.iter().map(|(path, _)| (*path).to_owned()).collect();
        assert_eq!(there, copied);
    }
}
