//! What is printed for Python: for each .proto file its messages and their types, the descriptors
//! of all, the clients, and the runtime as it is.
//!
//! `qwerq_codegen::lower::python` fills these views. Texts may hold several lines, indented as they
//! stand.

use askama::Template;

/// `..._pb2.py`: the messages of one .proto file.
#[derive(Debug, Template)]
#[template(path = "messages.py.jinja")]
pub struct MessagesFile {
    /// The .proto file's name.
    pub source: String,
    /// The name by which protobuf knows it.
    pub registered: String,
    /// The modules of the files that it imports.
    pub imports: Vec<String>,
    /// The dots that lead to the output folder.
    pub root: String,
    /// Further names of types that are called by a keyword.
    pub aliases: Vec<String>,
}

/// `..._pb2.pyi`: what type checkers and editors read.
#[derive(Debug, Template)]
#[template(path = "stub.pyi.jinja")]
pub struct StubFile {
    /// The comments on the file.
    pub doc: Vec<String>,
    /// Import statements.
    pub imports: Vec<String>,
    /// Whether the module has the file's descriptor, and not a message of that name.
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
    /// The message that it is in, with a dot behind.
    pub scope: String,
    /// Its comment as a docstring.
    pub doc: Vec<String>,
    /// The values that stand beside it.
    pub values: Vec<ValueStub>,
    /// The names of the values that it has as attributes.
    pub members: Vec<String>,
    /// `int`, as the file can call it.
    pub int: String,
    /// `type`, as the file can call it.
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
    /// What its constructor takes.
    pub parameters: Vec<String>,
    /// The methods that speak of fields by their names.
    pub methods: Vec<String>,
}

/// `_descriptors.py`.
#[derive(Debug, Template)]
#[template(path = "descriptors.py.jinja")]
pub struct DescriptorsFile {
    /// The modules of protobuf itself that are needed.
    pub imports: Vec<String>,
    /// Their descriptors.
    pub needed: Vec<String>,
    /// Each after what it imports.
    pub files: Vec<DescriptorView>,
}

/// A file's descriptor.
#[derive(Debug)]
pub struct DescriptorView {
    /// The name by which protobuf knows it.
    pub name: String,
    /// The descriptor as a literal.
    pub bytes: String,
}

/// `__init__.py` of the output folder: the clients.
#[derive(Debug, Template)]
#[template(path = "clients.py.jinja")]
pub struct ClientsFile {
    /// `orders v3, invoices v1`.
    pub contracts: String,
    /// Which version of the runtime the text works with.
    pub runtime: String,
    /// The statement that brings the runtime.
    pub runtime_import: &'static str,
    /// The modules of the messages.
    pub imports: Vec<String>,
    /// In the order of the queues' names.
    pub queues: Vec<QueueView>,
    /// Services whose rpcs are queues.
    pub groups: Vec<GroupView>,
    /// The constants of declared groups.
    pub declared: Vec<crate::groups::GroupConstants>,
    /// The outboxes, and the checks of value rules.
    pub outbox: crate::outbox::OutboxView,
    /// What the outbox is called.
    pub outbox_name: String,
    /// The class of its members.
    pub outbox_class: &'static str,
}

/// `sync.py`: the clients that block.
#[derive(Debug, Template)]
#[template(path = "sync.py.jinja")]
pub struct SyncFile {
    /// The statement that brings the runtime.
    pub runtime_import: &'static str,
    /// The names of the contracts.
    pub constants: String,
    /// The outboxes, and the checks of value rules.
    pub outbox: crate::outbox::OutboxView,
    /// What the outbox is called.
    pub outbox_name: String,
    /// The class of its members.
    pub outbox_class: &'static str,
    /// In the order of the queues' names.
    pub queues: Vec<QueueView>,
}

/// One queue's client.
#[derive(Debug, Clone)]
pub struct QueueView {
    /// What the member gives, in one line.
    pub doc: String,
    /// The attribute.
    pub name: String,
    /// The constant with its contract.
    pub constant: String,
    /// The contract as an expression.
    pub contract: String,
    /// `queue` or `service`.
    pub kind: &'static str,
}

/// The rpcs of one service.
#[derive(Debug)]
pub struct GroupView {
    /// What the queues' names begin with.
    pub service: String,
    /// The attribute.
    pub name: String,
    /// What its classes begin with.
    pub class: String,
    /// The rpcs.
    pub rpcs: Vec<RpcView>,
}

/// One rpc, which is a queue under a shorter name.
#[derive(Debug)]
pub struct RpcView {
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
}

/// A file of which nothing but its being there counts: it makes a folder a package, or says that
/// there are types.
#[derive(Debug, Template)]
#[template(path = "head.py.jinja")]
pub struct EmptyFile;

macro_rules! print_as_text {
    ($($view:ident: $end:literal;)*) => {
        $(impl $view {
            /// The text.
            #[must_use]
            pub fn text(&self) -> String {
                let printed = self.render().expect("strings print into a string without fail");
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

/// The runtime's files as they are put into the output: the name and the text.
pub fn runtime() -> impl Iterator<Item = (&'static str, String)> {
    RUNTIME.iter().map(|(name, text)| (*name, copied(text)))
}

fn copied(text: &str) -> String {
    format!(
        "# @generated by qwer-q gen. Edits are lost: this file is copied as it is.\n# flake8: \
         noqa\n# fmt: off\n# pyright: basic\n{text}"
    )
}
