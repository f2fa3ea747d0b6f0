//! Go template views for the message files and the clients file, and the embedded runtime sources.
//!
//! All output is gofmt-formatted. `qwerq_codegen::lower::go` fills these views. Aligned blocks are
//! passed as finished lines with relative indentation.

use askama::Template;

/// A package of aliases for the declarations of imported packages.
#[derive(Debug, Template)]
#[template(path = "aliases.go.jinja")]
pub struct AliasesFile {
    /// The first-line marker by which `gen` recognizes generated files.
    pub mark: &'static str,
    /// The Go package's name.
    pub package: String,
    /// `name "path"`, sorted by path.
    pub imports: Vec<String>,
    /// One declaration per alias.
    pub declarations: Vec<String>,
}

/// A `.pb.go` file.
#[derive(Debug, Template)]
#[template(path = "messages.go.jinja")]
pub struct MessagesFile {
    /// The first-line marker by which `gen` recognizes generated files.
    pub mark: &'static str,
    /// The protoc-gen-go version that the output matches.
    pub protobuf_version: &'static str,
    /// Which .proto file it is made from.
    pub source: Vec<String>,
    /// Detached comments at the top of the file.
    pub comments: Vec<Vec<String>>,
    /// The Go package's name.
    pub package: String,
    /// `name "path"`, sorted by path.
    pub imports: Vec<String>,
    /// The `protoimpl` API version that the generated code requires.
    pub generation: u32,
    /// `protoimpl.EnforceVersion`, qualified with this file's import alias.
    pub enforce_version: String,
    /// `protoimpl.MinVersion`.
    pub min_version: String,
    /// `protoimpl.MaxVersion`.
    pub max_version: String,
    /// `protoimpl.X`.
    pub protoimpl_x: String,
    /// `protoimpl.TypeBuilder`.
    pub type_builder: String,
    /// `protoimpl.DescBuilder`.
    pub desc_builder: String,
    /// `protoreflect.FileDescriptor`.
    pub file_descriptor: String,
    /// `reflect.TypeOf`.
    pub type_of: String,
    /// `sync.Once`; empty where nothing needs it.
    pub once: String,
    /// Aliases, enums, messages and extensions, without trailing newlines.
    pub declarations: Vec<String>,
    /// The exported variable with the file's descriptor.
    pub descriptor: String,
    /// The name prefix of the file's other variables.
    pub prefix: String,
    /// The descriptor's bytes as an expression.
    pub raw: String,
    /// The expression that converts `raw` to a byte slice.
    pub raw_bytes: String,
    /// Whether any declaration needs the getter for the compressed descriptor.
    pub has_raw_getter: bool,
    /// The declarations of the Go type and dependency tables.
    pub tables: Vec<String>,
    /// The lines of the `init` function.
    pub init: Vec<String>,
    /// Statements that run before the file descriptor is built.
    pub inits: Vec<String>,
    /// The number of enums.
    pub enums: usize,
    /// The number of messages.
    pub messages: usize,
    /// The number of extensions.
    pub extensions: usize,
    /// The number of services.
    pub services: usize,
}

/// An enum.
#[derive(Debug, Template)]
#[template(path = "enum.go.jinja")]
pub struct EnumDeclaration {
    /// The doc comment lines.
    pub doc: Vec<String>,
    /// Its Go name.
    pub name: String,
    /// Its values as constants, with their comments.
    pub values: Vec<String>,
    /// The entries of the number-to-name map.
    pub numbers: Vec<String>,
    /// The entries of the name-to-number map.
    pub names: Vec<String>,
    /// `protoimpl.X`.
    pub protoimpl_x: String,
    /// `protoreflect.EnumNumber`.
    pub enum_number: String,
    /// `protoreflect.EnumDescriptor`.
    pub enum_descriptor: String,
    /// `protoreflect.EnumType`.
    pub enum_type: String,
    /// The expression for this type's entry in the file's type table.
    pub variable: String,
    /// Whether to emit the legacy proto2 `UnmarshalJSON` method.
    pub legacy_json: bool,
    /// The function with the file's compressed descriptor.
    pub raw: String,
    /// The type's index path in the file descriptor.
    pub path: String,
}

/// A message.
#[derive(Debug, Template)]
#[template(path = "message.go.jinja")]
pub struct MessageDeclaration {
    /// The doc comment lines.
    pub doc: Vec<String>,
    /// Its Go name.
    pub name: String,
    /// The struct's fields, with their comments.
    pub fields: Vec<String>,
    /// Blocks of constants and of variables with default values.
    pub defaults: Vec<Vec<String>>,
    /// `protoimpl.X`.
    pub protoimpl_x: String,
    /// `protoimpl.Pointer`.
    pub pointer: String,
    /// `protoreflect.Message`.
    pub reflect_message: String,
    /// The expression for this type's entry in the file's type table.
    pub variable: String,
    /// The function with the file's compressed descriptor.
    pub raw: String,
    /// The type's index path in the file descriptor.
    pub path: String,
    /// The method `ProtoMessage`.
    pub proto_message: Vec<String>,
    /// The getters in field order. A oneof's getter precedes that of its first field.
    pub getters: Vec<Getter>,
    /// Its oneofs.
    pub oneofs: Vec<OneofDeclaration>,
}

/// A getter.
#[derive(Debug)]
pub struct Getter {
    /// The doc comment lines.
    pub doc: Vec<String>,
    /// The method name without the `Get` prefix.
    pub name: String,
    /// The return type.
    pub returns: String,
    /// Its statements.
    pub body: Vec<String>,
}

/// A oneof: an interface, and a type for each field.
#[derive(Debug)]
pub struct OneofDeclaration {
    /// The interface's name.
    pub interface: String,
    /// The types that implement it.
    pub wrappers: Vec<Wrapper>,
}

/// A field of a oneof.
#[derive(Debug)]
pub struct Wrapper {
    /// The type's name.
    pub name: String,
    /// The field's comment.
    pub doc: Vec<String>,
    /// The field.
    pub field: String,
    /// The method by which it implements the interface.
    pub method: Vec<String>,
}

/// A file's extensions.
#[derive(Debug, Template)]
#[template(path = "extensions.go.jinja")]
pub struct Extensions {
    /// The name of the extension table variable.
    pub variable: String,
    /// `protoimpl.ExtensionInfo`.
    pub extension_info: String,
    /// The table's entries.
    pub entries: Vec<ExtensionEntry>,
    /// The extension variables, grouped by extended message.
    pub variables: Vec<ExtensionVariables>,
}

/// An entry of the table of extensions; texts are quoted.
#[derive(Debug)]
pub struct ExtensionEntry {
    /// The extended message type.
    pub extended_type: String,
    /// The extension's value type.
    pub extension_type: String,
    /// Its field number.
    pub number: i32,
    /// Its full protobuf name.
    pub name: String,
    /// Its struct tag.
    pub tag: String,
    /// The .proto file.
    pub file: String,
}

/// The variables of the extensions of one message.
#[derive(Debug)]
pub struct ExtensionVariables {
    /// The extended message type.
    pub target: String,
    /// The variables, with their comments.
    pub lines: Vec<String>,
}

/// The file with the clients.
#[derive(Debug, Template)]
#[template(path = "clients.go.jinja")]
pub struct ClientsFile {
    /// The first-line marker by which `gen` recognizes generated files.
    pub mark: &'static str,
    /// A summary of contract versions, such as `orders v3, invoices v1`.
    pub contracts: String,
    /// Whether the runtime is part of the output, in the folder `qwerq`.
    pub has_runtime: bool,
    /// The runtime API generation that the generated code requires. See `generation.go`.
    pub generation: u32,
    /// The Go package's name.
    pub package: String,
    /// `name "path"`, sorted by path.
    pub imports: Vec<String>,
    /// The fields of `Queues`, with their comments.
    pub members: Vec<String>,
    /// The field initializers of `Queues`.
    pub values: Vec<String>,
    /// The contracts' variables.
    pub contract_variables: Vec<ContractVariable>,
    /// The services whose rpcs are queues.
    pub groups: Vec<RpcGroup>,
    /// The job routers.
    pub routers: Vec<RouterView>,
    /// The constants of declared groups.
    pub declared: Vec<crate::groups::GroupConstants>,
    /// The outboxes, and the checks of value rules.
    pub outbox: crate::outbox::OutboxView,
}

/// The client and server declarations for a service.
#[derive(Debug)]
pub struct RpcGroup {
    /// The common prefix of the service's queue names.
    pub service: String,
    /// Its name in Go.
    pub method: String,
    /// The name of the method that adds the service to a worker.
    pub implement: &'static str,
    /// Its rpcs.
    pub rpcs: Vec<RpcMember>,
}

/// An rpc of a service.
#[derive(Debug)]
pub struct RpcMember {
    /// The RPC's Go method name.
    pub method: String,
    /// The member of `Queues` that is its queue.
    pub member: String,
    /// The lines of the client method's doc comment.
    pub doc: Vec<String>,
    /// The lines of the rpc's own comment, if it has one.
    pub comment: Vec<String>,
    /// The request's type.
    pub request: String,
    /// The reply's type.
    pub reply: String,
}

/// The client struct and handler interface of a job router.
#[derive(Debug)]
pub struct RouterView {
    /// The field of `Queues`, and the prefix of the router's type names.
    pub name: String,
    /// The service's full protobuf name.
    pub service: String,
    /// The job types, sorted by queue name.
    pub jobs: Vec<JobView>,
}

/// One job type of a router.
#[derive(Debug)]
pub struct JobView {
    /// The name of the router's field and of the handler method.
    pub name: String,
    /// The field of `Queues` that holds the same client.
    pub member: String,
    /// The queue's name.
    pub queue: String,
    /// The client's type.
    pub client: String,
    /// The type of the body that the handler receives.
    pub body: String,
    /// The handler's result list.
    pub returns: String,
    /// The client's method that wraps the handler for a worker.
    pub register: &'static str,
}

/// A variable that holds a queue's contract.
#[derive(Debug)]
pub struct ContractVariable {
    /// Its name.
    pub variable: String,
    /// The literal's fields.
    pub fields: Vec<String>,
}

/// The file with the types that `strict = true` adds to the clients.
#[derive(Debug, Template)]
#[template(path = "strict.go.jinja")]
pub struct StrictFile {
    /// The first-line marker by which `gen` recognizes generated files.
    pub mark: &'static str,
    /// The Go package's name.
    pub package: String,
    /// `name "path"`, sorted by path.
    pub imports: Vec<String>,
    /// The interfaces that consumers of a subset receive.
    pub subsets: Vec<StrictType>,
    /// The clients of the queues that keep no records.
    pub without_records: Vec<StrictType>,
}

/// An interface or struct in a [`StrictFile`].
#[derive(Debug)]
pub struct StrictType {
    /// Its Go name.
    pub name: String,
    /// The queue's name.
    pub queue: String,
    /// Its methods or fields.
    pub members: Vec<String>,
}

macro_rules! print_as_text {
    ($($view:ident: $end:literal;)*) => {
        $(impl $view {
            /// Renders the template.
            #[must_use]
            pub fn text(&self) -> String {
                let printed = self.render().expect("writing to a String cannot fail");
                format!(concat!("{}", $end), printed.trim())
            }
        })*
    };
}

print_as_text! {
    AliasesFile: "\n";
    MessagesFile: "\n";
    ClientsFile: "\n";
    StrictFile: "\n";
    EnumDeclaration: "";
    MessageDeclaration: "";
    Extensions: "";
}

/// The runtime's import path, where it is a package that programs depend on.
pub const RUNTIME_MODULE: &str = "github.com/jonas/qwer-q/sdk-templates/go/runtime";

/// The generation of the runtime's interface that generated code needs. A change of templates that
/// needs more of the runtime raises it here and in `generation.go`.
pub const GENERATION: u32 = 2;

/// The generation that an output with `strict = true` or a router needs.
pub const LATEST_GENERATION: u32 = 3;

/// The hooks for OpenTelemetry: name and text. They import the runtime as [`RUNTIME_MODULE`].
pub const OTEL: &[(&str, &str)] = &[
    ("qwerqotel/hooks.go", include_str!("../go/otel/hooks.go")),
    ("qwerqotel/meter.go", include_str!("../go/otel/meter.go")),
];

/// The runtime's files: name and text.
pub const RUNTIME: &[(&str, &str)] = &[
    ("addresses.go", include_str!("../go/runtime/addresses.go")),
    ("admin.go", include_str!("../go/runtime/admin.go")),
    ("app_code.go", include_str!("../go/runtime/app_code.go")),
    ("backoff.go", include_str!("../go/runtime/backoff.go")),
    ("batch.go", include_str!("../go/runtime/batch.go")),
    ("call.go", include_str!("../go/runtime/call.go")),
    ("call_context.go", include_str!("../go/runtime/call_context.go")),
    ("call_frames.go", include_str!("../go/runtime/call_frames.go")),
    ("cancel.go", include_str!("../go/runtime/cancel.go")),
    ("claims.go", include_str!("../go/runtime/claims.go")),
    ("client.go", include_str!("../go/runtime/client.go")),
    ("code.go", include_str!("../go/runtime/code.go")),
    ("codec.go", include_str!("../go/runtime/codec.go")),
    ("codes.go", include_str!("../go/runtime/codes.go")),
    ("connect.go", include_str!("../go/runtime/connect.go")),
    ("consume_options.go", include_str!("../go/runtime/consume_options.go")),
    ("controls.go", include_str!("../go/runtime/controls.go")),
    ("dead_letter_handler.go", include_str!("../go/runtime/dead_letter_handler.go")),
    ("dead_letters.go", include_str!("../go/runtime/dead_letters.go")),
    ("deadlock.go", include_str!("../go/runtime/deadlock.go")),
    ("delivery.go", include_str!("../go/runtime/delivery.go")),
    ("descriptors.go", include_str!("../go/runtime/descriptors.go")),
    ("dial_options.go", include_str!("../go/runtime/dial_options.go")),
    ("encode.go", include_str!("../go/runtime/encode.go")),
    ("errors.go", include_str!("../go/runtime/errors.go")),
    ("fetch.go", include_str!("../go/runtime/fetch.go")),
    ("flow_control.go", include_str!("../go/runtime/flow_control.go")),
    ("frame.go", include_str!("../go/runtime/frame.go")),
    ("generation.go", include_str!("../go/runtime/generation.go")),
    ("goroutines.go", include_str!("../go/runtime/goroutines.go")),
    ("handle.go", include_str!("../go/runtime/handle.go")),
    ("handler_context.go", include_str!("../go/runtime/handler_context.go")),
    ("hooks.go", include_str!("../go/runtime/hooks.go")),
    ("identity.go", include_str!("../go/runtime/identity.go")),
    ("incoming_call.go", include_str!("../go/runtime/incoming_call.go")),
    ("json.go", include_str!("../go/runtime/json.go")),
    ("key_overlap.go", include_str!("../go/runtime/key_overlap.go")),
    ("lease.go", include_str!("../go/runtime/lease.go")),
    ("log.go", include_str!("../go/runtime/log.go")),
    ("log_hooks.go", include_str!("../go/runtime/log_hooks.go")),
    ("message_id.go", include_str!("../go/runtime/message_id.go")),
    ("named_queue.go", include_str!("../go/runtime/named_queue.go")),
    ("opcode.go", include_str!("../go/runtime/opcode.go")),
    ("orphans.go", include_str!("../go/runtime/orphans.go")),
    ("outbox.go", include_str!("../go/runtime/outbox.go")),
    ("outbox_row.go", include_str!("../go/runtime/outbox_row.go")),
    ("outbox_transaction.go", include_str!("../go/runtime/outbox_transaction.go")),
    ("partial.go", include_str!("../go/runtime/partial.go")),
    ("parts.go", include_str!("../go/runtime/parts.go")),
    ("probes.go", include_str!("../go/runtime/probes.go")),
    ("progress.go", include_str!("../go/runtime/progress.go")),
    ("publish.go", include_str!("../go/runtime/publish.go")),
    ("publish_batch.go", include_str!("../go/runtime/publish_batch.go")),
    ("publish_options.go", include_str!("../go/runtime/publish_options.go")),
    ("publish_timeout.go", include_str!("../go/runtime/publish_timeout.go")),
    ("publish_window.go", include_str!("../go/runtime/publish_window.go")),
    ("queue.go", include_str!("../go/runtime/queue.go")),
    ("qwerqtest/batches.go", include_str!("../go/runtime/qwerqtest/batches.go")),
    ("qwerqtest/broker.go", include_str!("../go/runtime/qwerqtest/broker.go")),
    ("qwerqtest/connection.go", include_str!("../go/runtime/qwerqtest/connection.go")),
    ("qwerqtest/dead_letters.go", include_str!("../go/runtime/qwerqtest/dead_letters.go")),
    ("qwerqtest/dispatch.go", include_str!("../go/runtime/qwerqtest/dispatch.go")),
    ("qwerqtest/drain.go", include_str!("../go/runtime/qwerqtest/drain.go")),
    ("qwerqtest/fields.go", include_str!("../go/runtime/qwerqtest/fields.go")),
    ("qwerqtest/management.go", include_str!("../go/runtime/qwerqtest/management.go")),
    ("qwerqtest/options.go", include_str!("../go/runtime/qwerqtest/options.go")),
    ("qwerqtest/outbox.go", include_str!("../go/runtime/qwerqtest/outbox.go")),
    ("qwerqtest/stored.go", include_str!("../go/runtime/qwerqtest/stored.go")),
    ("qwerqtest/value_rules.go", include_str!("../go/runtime/qwerqtest/value_rules.go")),
    ("reads.go", include_str!("../go/runtime/reads.go")),
    ("recall.go", include_str!("../go/runtime/recall.go")),
    ("receive.go", include_str!("../go/runtime/receive.go")),
    ("replay.go", include_str!("../go/runtime/replay.go")),
    ("request.go", include_str!("../go/runtime/request.go")),
    ("resend.go", include_str!("../go/runtime/resend.go")),
    ("responder.go", include_str!("../go/runtime/responder.go")),
    ("result.go", include_str!("../go/runtime/result.go")),
    ("retry_key.go", include_str!("../go/runtime/retry_key.go")),
    ("router.go", include_str!("../go/runtime/router.go")),
    ("run.go", include_str!("../go/runtime/run.go")),
    ("schedules.go", include_str!("../go/runtime/schedules.go")),
    ("session.go", include_str!("../go/runtime/session.go")),
    ("shared_limit.go", include_str!("../go/runtime/shared_limit.go")),
    ("shutdown.go", include_str!("../go/runtime/shutdown.go")),
    ("signals.go", include_str!("../go/runtime/signals.go")),
    ("stack.go", include_str!("../go/runtime/stack.go")),
    ("status.go", include_str!("../go/runtime/status.go")),
    ("stream_position.go", include_str!("../go/runtime/stream_position.go")),
    ("strict.go", include_str!("../go/runtime/strict.go")),
    ("subscription.go", include_str!("../go/runtime/subscription.go")),
    ("successor.go", include_str!("../go/runtime/successor.go")),
    ("text.go", include_str!("../go/runtime/text.go")),
    ("tls.go", include_str!("../go/runtime/tls.go")),
    ("typed_handler.go", include_str!("../go/runtime/typed_handler.go")),
    ("unreported.go", include_str!("../go/runtime/unreported.go")),
    ("value_rules.go", include_str!("../go/runtime/value_rules.go")),
    ("verdict.go", include_str!("../go/runtime/verdict.go")),
    ("wire.go", include_str!("../go/runtime/wire.go")),
    ("worker.go", include_str!("../go/runtime/worker.go")),
];
