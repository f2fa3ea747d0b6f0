//! Rust template views for the module files and the clients file.
//!
//! Every file tells rustfmt to skip it. `qwerq_codegen::lower::rust` fills these views.

use askama::Template;

/// A `mod.rs`: the root's, or a package's.
#[derive(Debug, Template)]
#[template(path = "mod.rs.jinja")]
pub struct ModuleFile {
    /// Whether this is the root module, which has the contract summary, runtime version and lint
    /// attributes.
    pub is_root: bool,
    /// `orders v3, invoices v1`; only in the root, and only where there are contracts.
    pub contracts: String,
    /// Which versions of the crate `qwerq` the text works with; only in the root.
    pub runtime: String,
    /// The module that holds the clients; only in the root, and only where there are contracts.
    pub clients: String,
    /// The root's re-exports of `contracts` and `groups`, aliased if a package has the same name.
    pub client_modules: String,
    /// The child modules, in rustfmt order.
    pub children: Vec<ChildModule>,
    /// The types of this module, formatted, ending in a line end; empty where there are none.
    pub items: String,
    /// The fields of all types; only in the root.
    pub outline: Vec<TypeOutline>,
}

impl ModuleFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        one_line_end(self.render())
    }
}

/// The entry of one message or enum in the root's `OUTLINE`.
#[derive(Debug)]
pub struct TypeOutline {
    /// The full protobuf name.
    pub name: String,
    /// A tuple for each field or value, such as `(1, "id", "string")`.
    pub members: Vec<String>,
}

/// A `mod` line.
#[derive(Debug)]
pub struct ChildModule {
    /// The identifier, `r#type` included.
    pub name: String,
    /// The value of the `#[path]` attribute, or empty if none is needed.
    pub file: String,
}

/// `clients.rs`.
#[derive(Debug, Template)]
#[template(path = "clients.rs.jinja")]
pub struct ClientsFile {
    /// The queue clients, sorted by queue name.
    pub members: Vec<QueueMember>,
    /// Services whose rpcs are queues.
    pub groups: Vec<RpcGroup>,
    /// The job routers.
    pub routers: Vec<RouterView>,
    /// The constants of declared groups.
    pub declared: Vec<crate::groups::GroupConstants>,
    /// The queues that have an outbox.
    pub outbox: Vec<crate::outbox::OutboxMethod>,
}

impl ClientsFile {
    /// Renders the template.
    #[must_use]
    pub fn text(&self) -> String {
        one_line_end(self.render())
    }
}

/// One queue's client. Code that may wrap is stored as lines with relative indentation.
#[derive(Debug)]
pub struct QueueMember {
    /// The lines that the rpc's comment adds to the accessor's documentation, without `///`.
    pub comment: Vec<String>,
    /// The method of `Queues` that returns the queue's handle.
    pub accessor: Accessor,
    /// The contract type's identifier, `OrdersCreated`.
    pub contract: String,
    /// The queue's name.
    pub queue: String,
    /// `const QUEUE: ...;`.
    pub queue_constant: Vec<String>,
    /// `const MESSAGE_TYPE: ...;`.
    pub message_type_constant: Vec<String>,
    /// The `type Message = ...;` declaration.
    pub message: Vec<String>,
    /// The contract version, or 0 if unknown.
    pub version: u32,
    /// Whether its messages must implement `ValueRules`.
    pub checks_rules: bool,
    /// The fingerprint's bytes in rows; no rows where it is not known.
    pub fingerprint: Vec<String>,
    /// The rows of a byte string with the encoded descriptors; no rows if there are none.
    pub descriptors: Vec<String>,
    /// The reply's full protobuf name; empty where the queue answers no call.
    pub reply_type: String,
    /// `const REPLY_TYPE: ...;`.
    pub reply_type_constant: Vec<String>,
    /// `type Reply = ...;`.
    pub reply: Vec<String>,
    /// `const RESULT_TYPE: ...;` and `type Result = ...;`; empty where handlers return no result.
    pub result: Vec<String>,
}

/// A method that returns a queue's handle.
#[derive(Debug)]
pub struct Accessor {
    /// A one-line doc comment.
    pub doc: String,
    /// `pub fn orders(&self) -> ... {`.
    pub signature: Vec<String>,
    /// The expression that opens the handle.
    pub body: Vec<String>,
}

/// The client struct and handler trait of a job router.
#[derive(Debug)]
pub struct RouterView {
    /// The service's full protobuf name.
    pub service: String,
    /// The method of `Queues` that returns the router.
    pub method: String,
    /// The name of the client struct.
    pub class: String,
    /// The name of the handler trait.
    pub handlers: String,
    /// Whether the handler trait has an associated `Error` type.
    pub has_error_type: bool,
    /// The error type in the handlers' signatures.
    pub error: &'static str,
    /// The job types, sorted by queue name.
    pub jobs: Vec<JobView>,
}

/// One job type of a router.
#[derive(Debug)]
pub struct JobView {
    /// The router's method that returns the job's queue.
    pub accessor: Accessor,
    /// The name of the handler method.
    pub method: String,
    /// The name of the constant that identifies the job type.
    pub constant: String,
    /// The queue's name.
    pub queue: String,
    /// The contract type's identifier.
    pub contract: String,
    /// The path of the message type.
    pub message: String,
    /// The path of the result type, or `()`.
    pub result: String,
    /// The method of `JobsBuilder` that adds the handler.
    pub register: &'static str,
}

/// A service: one member that calls its rpcs.
#[derive(Debug)]
pub struct RpcGroup {
    /// The common prefix of the service's queue names.
    pub name: String,
    /// The member's identifier.
    pub method: String,
    /// The name of the service's client type.
    pub class: String,
    /// The name of its handler trait.
    pub handlers: String,
    /// The name of its server type.
    pub server: String,
    /// The RPCs, sorted by queue name.
    pub rpcs: Vec<RpcMember>,
}

/// One rpc.
#[derive(Debug)]
pub struct RpcMember {
    /// The lines of the doc comment, without `///`.
    pub doc: Vec<String>,
    /// Its method in the handler trait.
    pub handler: RpcHandler,
    /// `pub async fn get_quote(...) -> ... {`.
    pub signature: Vec<String>,
    /// The lines of the method body.
    pub body: Vec<String>,
}

/// A method of a service's handler trait.
#[derive(Debug)]
pub struct RpcHandler {
    /// The lines of the doc comment, without `///`.
    pub doc: Vec<String>,
    /// The method's identifier.
    pub method: String,
    /// The name of the contract type.
    pub contract: String,
    /// The request's type.
    pub request: String,
    /// The reply's type.
    pub reply: String,
}

/// Makes rendered text end with exactly one newline.
fn one_line_end(printed: askama::Result<String>) -> String {
    let printed = printed.expect("writing to a String cannot fail");
    format!("{}\n", printed.trim_end())
}
