//! Python template views for messages, type stubs, descriptors and clients, and the embedded
//! runtime sources.
//!
//! `qwerq_codegen::lower::python` fills these views. Multiline strings are already indented.

use askama::Template;

/// `..._pb2.py`: the messages of one .proto file.
#[derive(Debug, Template)]
#[template(path = "messages.py.jinja")]
pub struct MessagesFile {
    /// The .proto file's name.
    pub source: String,
    /// The file's name in the descriptor pool.
    pub registered: String,
    /// The modules of the files that it imports.
    pub imports: Vec<String>,
    /// The relative import prefix of the output root, such as `..`.
    pub root: String,
    /// Aliases for types whose names are Python keywords.
    pub aliases: Vec<String>,
}

/// A `..._pb2.pyi` type stub.
#[derive(Debug, Template)]
#[template(path = "stub.pyi.jinja")]
pub struct StubFile {
    /// The comments on the file.
    pub doc: Vec<String>,
    /// Import statements.
    pub imports: Vec<String>,
    /// Whether to declare `DESCRIPTOR`. False if a message has that name.
    pub has_descriptor: bool,
    /// Enums, messages and extensions.
    pub items: Vec<String>,
}

/// An enum.
#[derive(Debug, Template)]
#[template(path = "enum.pyi.jinja")]
pub struct EnumStub {
    /// Its name.
    pub name: String,
    /// The enclosing message's name, followed by a dot.
    pub scope: String,
    /// Its comment as a docstring.
    pub doc: Vec<String>,
    /// The values declared in the enum's enclosing scope.
    pub values: Vec<ValueStub>,
    /// The names of the values that it has as attributes.
    pub members: Vec<String>,
    /// The name of the builtin `int`, qualified if the file shadows it.
    pub int: String,
    /// The name of the builtin `type`, qualified if the file shadows it.
    pub metaclass: String,
}

/// A value of an enum.
#[derive(Debug)]
pub struct ValueStub {
    /// Its name.
    pub name: String,
    /// Its comment as a docstring.
    pub doc: Vec<String>,
}

/// A message.
#[derive(Debug, Template)]
#[template(path = "message.pyi.jinja")]
pub struct MessageStub {
    /// Its name.
    pub name: String,
    /// Its comment as a docstring.
    pub doc: Vec<String>,
    /// Its enums and messages.
    pub nested: Vec<String>,
    /// The lines of its fields, constants and extensions.
    pub fields: Vec<String>,
    /// `self`, unless a field has that name.
    pub receiver: &'static str,
    /// The constructor parameters, with their defaults.
    pub parameters: Vec<String>,
    /// Methods that take field names, such as `HasField`.
    pub methods: Vec<String>,
}

/// `_descriptors.py`.
#[derive(Debug, Template)]
#[template(path = "descriptors.py.jinja")]
pub struct DescriptorsFile {
    /// The imports of modules outside the output.
    pub imports: Vec<String>,
    /// The descriptors of the imported protobuf modules.
    pub needed: Vec<String>,
    /// The file descriptors in dependency order.
    pub files: Vec<DescriptorView>,
}

/// A file's descriptor.
#[derive(Debug)]
pub struct DescriptorView {
    /// The file's name in the descriptor pool.
    pub name: String,
    /// The descriptor as a literal.
    pub bytes: String,
}

/// `__init__.py` of the output folder: the clients.
#[derive(Debug, Template)]
#[template(path = "clients.py.jinja")]
pub struct ClientsFile {
    /// A summary of contract versions, such as `orders v3, invoices v1`.
    pub contracts: String,
    /// The runtime version that the generated code requires.
    pub runtime: String,
    /// The statement that imports the runtime.
    pub runtime_import: &'static str,
    /// The modules of the messages.
    pub imports: Vec<String>,
    /// The queue clients, sorted by queue name.
    pub queues: Vec<QueueView>,
    /// Whether the contracts have strict types.
    pub strict: bool,
    /// The types of consumed subsets, in a strict output.
    pub subsets: Vec<SubsetView>,
    /// Services whose rpcs are queues.
    pub groups: Vec<GroupView>,
    /// Services whose rpcs are jobs.
    pub routers: Vec<RouterView>,
    /// The base class of each router.
    pub router_class: &'static str,
    /// The constants of declared groups.
    pub declared: Vec<crate::groups::GroupConstants>,
    /// The outboxes, and the checks of value rules.
    pub outbox: crate::outbox::OutboxView,
    /// The name of the outbox variable.
    pub outbox_name: String,
    /// The class of each queue's outbox.
    pub outbox_class: &'static str,
}

/// `sync.py`: the clients that block.
#[derive(Debug, Template)]
#[template(path = "sync.py.jinja")]
pub struct SyncFile {
    /// The statement that imports the runtime.
    pub runtime_import: &'static str,
    /// The names of the contracts.
    pub constants: String,
    /// The outboxes, and the checks of value rules.
    pub outbox: crate::outbox::OutboxView,
    /// The name of the outbox variable.
    pub outbox_name: String,
    /// The class of each queue's outbox.
    pub outbox_class: &'static str,
    /// The queue clients, sorted by queue name.
    pub queues: Vec<QueueView>,
    /// Services whose rpcs are calls.
    pub groups: Vec<GroupView>,
    /// Services whose rpcs are jobs.
    pub routers: Vec<RouterView>,
    /// The base class of each router.
    pub router_class: &'static str,
}

/// One queue's client.
#[derive(Debug, Clone)]
pub struct QueueView {
    /// The docstring, with its quotes and indentation.
    pub doc: String,
    /// The attribute.
    pub name: String,
    /// The constant with its contract.
    pub constant: String,
    /// The contract as an expression.
    pub contract: String,
    /// The type of the contract, in a strict output.
    pub strict_type: Option<String>,
    /// `queue` or `service`.
    pub kind: &'static str,
}

/// A protocol class with the fields of a message that consumers read.
#[derive(Debug)]
pub struct SubsetView {
    /// The class name.
    pub name: String,
    /// The full name of the message.
    pub message: String,
    /// The name and type of each field.
    pub fields: Vec<(String, String)>,
    /// Methods that take field names, such as `HasField`.
    pub methods: Vec<String>,
}

/// The rpcs of one service.
#[derive(Debug, Clone)]
pub struct GroupView {
    /// The common prefix of the service's queue names.
    pub service: String,
    /// The attribute.
    pub name: String,
    /// The constant with the contracts of its rpcs.
    pub constant: String,
    /// The prefix of the service's class names.
    pub class: String,
    /// The rpcs.
    pub rpcs: Vec<RpcView>,
}

/// One rpc, which is a queue under a shorter name.
#[derive(Debug, Clone)]
pub struct RpcView {
    /// The docstring, with its quotes and indentation.
    pub doc: String,
    /// The attribute.
    pub name: String,
    /// The queue's member.
    pub member: String,
    /// The constant with the queue's contract.
    pub constant: String,
    /// The request's type.
    pub request: String,
    /// The reply's type.
    pub reply: String,
    /// Whether the reply is `Empty`, so that a handler may return `None`.
    pub has_empty_reply: bool,
}

/// The jobs of one service.
#[derive(Debug, Clone)]
pub struct RouterView {
    /// The service's full name.
    pub service: String,
    /// The attribute.
    pub name: String,
    /// The constant with the contracts of its jobs.
    pub constant: String,
    /// The prefix of the router's class names.
    pub class: String,
    /// The type of its group names.
    pub group: String,
    /// The jobs.
    pub jobs: Vec<JobView>,
}

/// One job of a router.
#[derive(Debug, Clone)]
pub struct JobView {
    /// The name of both the attribute and the handler.
    pub name: String,
    /// The job's queue.
    pub queue: QueueView,
    /// The type of consumed messages.
    pub body: String,
    /// The handler's return type.
    pub returns: String,
}

/// A marker file, such as an empty `__init__.py` or `py.typed`.
#[derive(Debug, Template)]
#[template(path = "head.py.jinja")]
pub struct EmptyFile;

macro_rules! print_as_text {
    ($($view:ident: $end:literal;)*) => {
        $(impl $view {
            /// Renders the template.
            #[must_use]
            pub fn text(&self) -> String {
                let printed = self.render().expect("writing to a String cannot fail");
                format!(concat!("{}", $end), printed.trim_end())
            }
        })*
    };
}

print_as_text! {
    MessagesFile: "\n";
    StubFile: "\n";
    DescriptorsFile: "\n";
    ClientsFile: "\n";
    SyncFile: "\n";
    EmptyFile: "\n";
    EnumStub: "";
    MessageStub: "";
}

/// The module that registers descriptors, which every output has.
const POOL: &str = include_str!("../python/pool.py");

include!(concat!(env!("OUT_DIR"), "/python_runtime.rs"));

/// The module that registers descriptors, as it is put into the output.
#[must_use]
pub fn pool() -> String {
    copied(POOL)
}

/// The module that checks constructor arguments, as it is put into the output.
#[must_use]
pub fn values() -> String {
    copied(include_str!("../python/values.py"))
}

/// The runtime's files as they are put into the output: the name and the text.
pub fn runtime() -> impl Iterator<Item = (&'static str, String)> {
    RUNTIME.iter().map(|(name, text)| (*name, copied(text)))
}

/// Makes ty skip a file. It reports a directive that suppresses nothing, so the rule for that is
/// suppressed too: twice, because each mention also covers the other.
const SKIP_TY: &str = "# ty: ignore  # ty: ignore[unused-ignore-comment, unused-ignore-comment]";

fn copied(text: &str) -> String {
    let header = crate::copy_header();
    let markers = "# flake8: noqa\n# fmt: off\n# isort: skip_file\n# pyright: basic";
    format!("# {header}\n{markers}\n{SKIP_TY}\n{text}")
}
