//! The clients: one typed member per queue, and one contract type each, laid out as the template's
//! view.

use qwerq_sdk_templates::outbox::OutboxMethod;
use qwerq_sdk_templates::rust::{
    Accessor, ClientsFile, QueueMember, RpcGroup, RpcHandler, RpcMember,
};

use super::{docs, external::ExternalTypes, ident, rename::Names, routers};
use crate::ir::{
    ClientModel, Model,
    clients::{Member, Service, ServiceRpc},
};
use crate::settings::Settings;

/// The length above which a line is broken.
const WIDTH: usize = 100;

/// The length above which a chain of calls is broken.
const CHAIN_WIDTH: usize = 60;

/// The length of a row of a byte string, without its indentation.
const BYTE_STRING_WIDTH: usize = 84;

/// The view of the clients' file.
pub(super) fn view(
    model: &ClientModel<'_>,
    names: &Names,
    external: &ExternalTypes,
    schema: &Model,
) -> ClientsFile {
    let settings = &schema.settings;
    // `supers` leads from the module that names the type to the root module.
    let path = |full_name: &str, supers: &str| match external.get(full_name) {
        Some(path) => path.clone(),
        None => {
            let path = names.path(full_name).expect("the schema has every contract's types");
            format!("{supers}{path}")
        }
    };
    let groups = groups(model, &path);
    let routers = routers::view(model, &|name| path(name, "super::super::"), settings);
    let members = model.members.iter().map(|member @ Member { contract, words }| {
        let result = |result: &String| {
            let name = assignment("const RESULT_TYPE: &'static str", &format!("{result:?}"));
            [name, assignment("type Result", &path(result, "super::super::"))].concat()
        };
        QueueMember {
            comment: match contract.rpc_comment() {
                "" => Vec::new(),
                comment => [vec![String::new()], docs::lines(comment)].concat(),
            },
            accessor: accessor(
                &ident::snake(words),
                member,
                &|name| path(name, "super::"),
                settings,
            ),
            contract: ident::camel(words),
            queue: contract.queue.clone(),
            queue_constant: assignment(
                "const QUEUE: &'static str",
                &format!("{:?}", contract.queue),
            ),
            message_type_constant: assignment(
                "const MESSAGE_TYPE: &'static str",
                &format!("{:?}", contract.message_type),
            ),
            message: assignment("type Message", &path(&contract.message_type, "super::super::")),
            version: contract.version,
            checks_rules: contract.checks_rules,
            fingerprint: contract.known_fingerprint().map(fingerprint_rows).unwrap_or_default(),
            descriptors: byte_string_rows(&contract.description.descriptors),
            reply_type: contract.reply_type.clone().unwrap_or_default(),
            reply_type_constant: contract
                .reply_type
                .as_ref()
                .map(|reply| assignment("const REPLY_TYPE: &'static str", &format!("{reply:?}")))
                .unwrap_or_default(),
            reply: contract
                .reply_type
                .as_ref()
                .map(|reply| assignment("type Reply", &path(reply, "super::super::")))
                .unwrap_or_default(),
            result: contract.result_type.as_ref().map(result).unwrap_or_default(),
        }
    });
    let members = members.collect();
    let declared = crate::groups::view(&model.groups, ident::snake, |words| {
        ident::sanitize(&words.to_uppercase())
    });
    let outbox =
        model.members.iter().filter(|member| member.has_outbox()).map(outbox_method).collect();
    ClientsFile { members, groups, routers, declared, outbox }
}

/// Splits bytes into the rows of a byte string. Spaces are escaped, because a row may begin with one.
fn byte_string_rows(bytes: &[u8]) -> Vec<String> {
    let mut rows: Vec<String> = Vec::new();
    for byte in bytes {
        let escaped =
            if *byte == b' ' { "\\x20".to_owned() } else { byte.escape_ascii().to_string() };
        match rows.last_mut() {
            Some(row) if row.len() + escaped.len() <= BYTE_STRING_WIDTH => row.push_str(&escaped),
            _ => rows.push(escaped),
        }
    }
    rows
}

/// The method named `method` that returns a queue's handle, with the types as `path` writes them.
pub(super) fn accessor(
    method: &str,
    Member { contract, words }: &Member<'_>,
    path: &dyn Fn(&str) -> String,
    settings: &Settings,
) -> Accessor {
    let queue = &contract.queue;
    let message = &contract.message_type;
    let (handle, open, doc) = match (&contract.reply_type, &contract.result_type) {
        (Some(reply), _) => (
            "::qwerq::Service",
            "service",
            format!("is called with `{message}` and replies with `{reply}`"),
        ),
        (None, Some(result)) => (
            "::qwerq::ResultQueue",
            "result_queue",
            format!("carries `{message}` and has the result type `{result}`"),
        ),
        (None, None) => ("::qwerq::Queue", "queue", format!("carries `{message}`")),
    };
    let doc = format!("Queue `{queue}`, which {doc}.");
    let types = std::iter::once(message)
        .chain(contract.reply_type.as_ref().or(contract.result_type.as_ref()));
    let types: Vec<String> = types.map(|name| path(name)).collect();

    let hides_wait = settings.strict
        && contract.reply_type.is_none()
        && settings.without_records.contains(queue);
    let signature = if hides_wait {
        signature(method, "::qwerq::WithoutRecords", &[format!("{handle}<{}>", types.join(", "))])
    } else {
        signature(method, handle, &types)
    };
    Accessor { doc, signature, body: body(open, &ident::camel(words), hides_wait) }
}

fn outbox_method(Member { contract, words }: &Member<'_>) -> OutboxMethod {
    let contract_type = format!("contracts::{}", ident::camel(words));
    OutboxMethod {
        queue: contract.queue.clone(),
        signature: signature(&ident::snake(words), "::qwerq::QueueOutbox", &[contract_type]),
    }
}

/// The rpcs of each service, with the types as `path` writes them.
fn groups(model: &ClientModel<'_>, path: &dyn Fn(&str, &str) -> String) -> Vec<RpcGroup> {
    let rpc = |rpc: &ServiceRpc<'_>| {
        let Member { contract, words } = &model.members[rpc.member];
        let queue = &contract.queue;
        let doc = |summary: String| docs::lines(&contract.documented(&summary));
        RpcMember {
            doc: doc(format!("Calls queue `{queue}` and waits up to 30 seconds for the reply.")),
            handler: RpcHandler {
                doc: doc(format!("Answers a call of queue `{queue}`.")),
                method: ident::snake(rpc.method),
                contract: ident::camel(words),
                request: path(&contract.message_type, "super::super::"),
                reply: path(rpc.reply_type, "super::super::"),
            },
            signature: rpc_signature(
                &ident::snake(rpc.method),
                &path(&contract.message_type, "super::"),
                &path(rpc.reply_type, "super::"),
            ),
            body: rpc_body(&ident::camel(words)),
        }
    };
    let group = |service: &Service<'_>| RpcGroup {
        name: service.name.to_owned(),
        method: ident::snake(&service.words),
        class: format!("{}Calls", ident::camel(&service.words)),
        handlers: format!("{}Handlers", ident::camel(&service.words)),
        server: format!("{}Server", ident::camel(&service.words)),
        rpcs: service.rpcs.iter().map(rpc).collect(),
    };
    model.services.iter().map(group).collect()
}

/// `pub async fn get_quote(&self, request: &A) -> Result<B, Error> {` inside an `impl`.
fn rpc_signature(method: &str, request: &str, reply: &str) -> Vec<String> {
    let returns = format!("-> ::core::result::Result<{reply}, ::qwerq::Error> {{");
    let line = format!("pub async fn {method}(&self, request: &{request}) {returns}");
    if 4 + line.len() <= WIDTH {
        return vec![line];
    }

    let mut lines = vec![
        format!("pub async fn {method}("),
        "    &self,".to_owned(),
        format!("    request: &{request},"),
    ];
    if 4 + ") ".len() + returns.len() <= WIDTH {
        lines.push(format!(") {returns}"));
    } else {
        lines.push(") -> ::core::result::Result<".to_owned());
        lines.push(format!("    {reply},"));
        lines.push("    ::qwerq::Error,".to_owned());
        lines.push("> {".to_owned());
    }
    lines
}

/// The expression that calls, with one call per line if it is long.
fn rpc_body(contract: &str) -> Vec<String> {
    let open = format!(".service::<contracts::{contract}>()");
    let line = format!("self.client{open}.call(request).await");
    if line.len() <= CHAIN_WIDTH {
        return vec![line];
    }
    vec![
        "self.client".to_owned(),
        format!("    {open}"),
        "    .call(request)".to_owned(),
        "    .await".to_owned(),
    ]
}

/// `pub fn orders(&self) -> Handle<A, B> {` inside an `impl`.
fn signature(method: &str, handle: &str, types: &[String]) -> Vec<String> {
    let returns = format!("-> {handle}<{}> {{", types.join(", "));
    let line = format!("pub fn {method}(&self) {returns}");
    if 4 + line.len() <= WIDTH {
        return vec![line];
    }

    let mut lines = vec![format!("pub fn {method}("), "    &self,".to_owned()];
    if 4 + ") ".len() + returns.len() <= WIDTH {
        lines.push(format!(") {returns}"));
    } else {
        lines.push(format!(") -> {handle}<"));
        lines.extend(types.iter().map(|of| format!("    {of},")));
        lines.push("> {".to_owned());
    }
    lines
}

/// The expression that opens a handle, with one call per line if it is long.
fn body(open: &str, contract: &str, is_wrapped: bool) -> Vec<String> {
    let mut calls = vec![format!(".{open}::<contracts::{contract}>()")];
    if is_wrapped {
        calls.push(".into()".to_owned());
    }

    let line = format!("self.client{}", calls.concat());
    if line.len() <= CHAIN_WIDTH {
        return vec![line];
    }
    std::iter::once("self.client".to_owned())
        .chain(calls.iter().map(|call| format!("    {call}")))
        .collect()
}

/// `left = right;` in one line, or in two where only that fits, inside an `impl` inside a module.
fn assignment(left: &str, right: &str) -> Vec<String> {
    let line = format!("{left} = {right};");
    let next_line_fits = 12 + right.len() < WIDTH;
    if 8 + line.len() <= WIDTH || !next_line_fits {
        return vec![line];
    }
    vec![format!("{left} ="), format!("    {right};")]
}

/// The bytes as rows of an array.
fn fingerprint_rows(fingerprint: &[u8; 32]) -> Vec<String> {
    let row = |bytes: &[u8]| {
        bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(", ") + ","
    };
    fingerprint.chunks(14).map(row).collect()
}
