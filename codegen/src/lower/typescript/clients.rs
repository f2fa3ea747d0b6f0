//! Builds the TypeScript clients: a typed member per queue, and shortcuts for RPCs and routers.

use heck::{ToLowerCamelCase, ToUpperCamelCase};
use qwerq_sdk_templates::typescript::{GroupView, QueueView, QueuesFile, RouterView, RpcView};

use super::{
    Context, docs,
    imports::{Imports, Symbol},
    names,
    reach::TypeRef,
    strict,
};
use crate::output::runtime_version;
use crate::{
    contract::Runtime,
    ir::{
        ClientModel, QueueContract,
        clients::{Member, Service, ServiceRpc, summary},
        routers::{Job, Router},
    },
    output::OutputFile,
};

/// The names that a clients file declares, and the globals that it uses.
const OWN_NAMES: [&str; 7] =
    ["Queues", "connect", "groups", "outbox", "AsyncDisposable", "Promise", "Symbol"];

/// The view of `queues.ts`.
pub(super) fn all(context: &Context<'_>) -> QueuesFile {
    let routers = context.clients.routers.iter().map(|one| router(context, one)).collect();
    view(context, "./queues.js", &context.clients.members, groups(context.clients), routers)
}

/// A client for a single queue. A bundle that imports it includes no other contract.
pub(super) fn only(context: &Context<'_>, member: &Member<'_>) -> OutputFile {
    // Without underscores, the name cannot collide with that of a `_pb` file.
    let stem = format!("only/{}", member.words.replace('_', "-"));
    let module = format!("./{stem}.js");
    let view = view(context, &module, std::slice::from_ref(member), Vec::new(), Vec::new());
    OutputFile { path: format!("{stem}.ts").into(), text: view.text() }
}

fn view(
    context: &Context<'_>,
    module: &str,
    members: &[Member<'_>],
    groups: Vec<GroupView>,
    routers: Vec<RouterView>,
) -> QueuesFile {
    let mut imports = Imports::new(module, context.options.import_suffix);
    for name in OWN_NAMES.into_iter().chain(groups.iter().map(|group| group.class.as_str())) {
        imports.declare(name);
    }
    runtime_names(members, context.runtime(), &mut imports);
    for router in &routers {
        imports.declare(&router.jobs_type);
        imports.declare(&router.handlers_type);
        imports.value(&Symbol::new("makeRouter", context.runtime()));
        imports.r#type(&Symbol::new("JobRouter", context.runtime()));
        imports.r#type(&Symbol::new("HandlersOf", context.runtime()));
    }

    let views = |imports: &mut Imports| -> Vec<QueueView> {
        members.iter().map(|member| queue(context, member, imports)).collect()
    };
    // The first pass only collects names. See `imports`.
    views(&mut imports);
    imports.settle();
    let queues = views(&mut imports);

    let property = |words: &str| identifier(&words.to_lower_camel_case());
    let mut declared = crate::groups::view(&context.clients.groups, property, property);
    if members.len() < context.clients.members.len() {
        declared.retain(|constants| queues.iter().any(|queue| queue.queue == constants.queue));
    }

    let checked = members
        .iter()
        .zip(&queues)
        .filter(|(member, _)| member.contract.checks_rules)
        .map(|(_, queue)| (queue.queue.clone(), queue.schema.clone()))
        .collect();
    let contracts: Vec<QueueContract> =
        members.iter().map(|member| member.contract.clone()).collect();

    QueuesFile {
        contracts: summary(&contracts),
        runtime: match context.options.runtime {
            Runtime::Copy => format!("the folder qwerq, {}", runtime_version::requirement()),
            Runtime::Package => format!("the package qwerq {}", runtime_version::requirement()),
        },
        generated_for: runtime_version::minor_version(),
        imports: imports.statements(),
        queues,
        groups,
        routers,
        declared,
        has_outbox: members.iter().any(Member::has_outbox),
        checked,
    }
}

/// A class for each service.
fn groups(model: &ClientModel<'_>) -> Vec<GroupView> {
    let rpc = |rpc: &ServiceRpc<'_>| {
        let Member { contract, words } = &model.members[rpc.member];
        let summary = format!(
            "Calls `{}` with `{}`, which replies with `{}`.",
            contract.queue, contract.message_type, rpc.reply_type
        );
        RpcView {
            doc: member_doc(contract, &summary),
            name: identifier(&rpc.method.to_lower_camel_case()),
            member: identifier(&words.to_lower_camel_case()),
        }
    };
    let group = |service: &Service<'_>| GroupView {
        doc: format!("The rpcs of `{}`.", service.name),
        name: identifier(&service.words.to_lower_camel_case()),
        class: format!("{}Calls", identifier(&service.words.to_upper_camel_case())),
        rpcs: service.rpcs.iter().map(rpc).collect(),
    };
    model.services.iter().map(group).collect()
}

fn router(context: &Context<'_>, router: &Router<'_>) -> RouterView {
    let job = |job: &Job| {
        let Member { contract, words } = &context.clients.members[job.member];
        RpcView {
            doc: member_doc(contract, &queue_doc(contract)),
            name: identifier(&job.words.to_lower_camel_case()),
            member: identifier(&words.to_lower_camel_case()),
        }
    };
    let prefix = identifier(&router.words.to_upper_camel_case());
    let handle = if context.settings.strict && !router.groups.is_empty() {
        format!("JobRouter<{prefix}Jobs, {}>", strict::union(&router.groups))
    } else {
        format!("JobRouter<{prefix}Jobs>")
    };

    RouterView {
        service: router.service.to_owned(),
        name: identifier(&router.words.to_lower_camel_case()),
        handle,
        jobs_type: format!("{prefix}Jobs"),
        handlers_type: format!("{prefix}Handlers"),
        jobs: router.jobs.iter().map(job).collect(),
    }
}

/// Imports the runtime symbols that the templates name. They come first, so none gets an alias.
fn runtime_names(members: &[Member<'_>], runtime: &str, imports: &mut Imports) {
    imports.value(&Symbol::new("connectClient", runtime));
    for name in ["AnyClient", "Client", "ClientFor", "ConnectOptions"] {
        imports.r#type(&Symbol::new(name, runtime));
    }
    for member in members {
        imports.value(&Symbol::new(&format!("make{}", kind(member.contract)), runtime));
        if member.has_outbox() {
            imports.value(&Symbol::new("makeOutbox", runtime));
        }
        if member.contract.checks_rules {
            imports.value(&Symbol::new("checkValueRules", runtime));
            imports.value(&Symbol::new("createValidator", "@bufbuild/protovalidate"));
        }
    }
}

/// Returns the name of the runtime's type for a contract.
fn kind(contract: &QueueContract) -> &'static str {
    match (&contract.reply_type, &contract.result_type) {
        (Some(_), _) => "Service",
        (None, Some(_)) => "ResultQueue",
        (None, None) => "Queue",
    }
}

fn queue(context: &Context<'_>, member: &Member<'_>, imports: &mut Imports) -> QueueView {
    let Member { contract, words } = member;
    let (message, response) = TypeRef::of_contract(contract, context.linked);
    let schema = imports.value(&context.model.schema(message.file, message.name));
    let response = response.map(|of| imports.value(&context.model.schema(of.file, of.name)));
    let strict = context.settings.strict.then(|| {
        let name = format!("{}Types", identifier(&words.to_upper_camel_case()));
        strict::view(context, contract, name, imports)
    });

    let mut generic = |name: &str, arguments: &str| {
        format!("{}<{arguments}>", imports.r#type(&Symbol::new(name, context.runtime())))
    };
    let handle = match (&strict, &response) {
        (Some(types), _) => generic(&format!("Strict{}", kind(contract)), &types.name),
        (None, Some(response)) => {
            generic(kind(contract), &format!("typeof {schema}, typeof {response}"))
        }
        (None, None) => generic(kind(contract), &format!("typeof {schema}")),
    };
    let outbox = member.has_outbox().then(|| match &strict {
        Some(types) => generic("StrictOutbox", &types.name),
        None => generic("QueueOutbox", &format!("typeof {schema}")),
    });

    let fingerprint = contract.fingerprint_hex().unwrap_or_default();
    let reads = contract
        .reads
        .as_ref()
        .map(|reads| reads.iter().map(|field| format!("{field:?}")).collect::<Vec<_>>().join(", "));
    QueueView {
        doc: member_doc(contract, &queue_doc(contract)),
        name: identifier(&words.to_lower_camel_case()),
        queue: contract.queue.clone(),
        version: contract.version,
        fingerprint,
        has_secrets: contract.publishes_secrets(),
        reads,
        schema,
        reply: response.clone().filter(|_| contract.reply_type.is_some()),
        result: response.filter(|_| contract.result_type.is_some()),
        handle,
        outbox,
        strict,
    }
}

/// Returns the comment block of a queue's member, which starts with the comment of its rpc.
fn member_doc(contract: &QueueContract, summary: &str) -> String {
    if contract.rpc_comment().is_empty() {
        format!("  /** {summary} */")
    } else {
        docs::block(&contract.documented(summary), "  ")
    }
}

fn queue_doc(contract: &QueueContract) -> String {
    match (&contract.reply_type, &contract.result_type) {
        (None, None) => {
            format!("Queue `{}`, which carries `{}`.", contract.queue, contract.message_type)
        }
        (None, Some(result)) => {
            format!(
                "Queue `{}`, which carries `{}` with the result `{result}`.",
                contract.queue, contract.message_type
            )
        }
        (Some(reply), _) => {
            format!(
                "Queue `{}`, which is called with `{}` and replies with `{reply}`.",
                contract.queue, contract.message_type
            )
        }
    }
}

/// Escapes reserved words and leading digits in a property or class name.
fn identifier(name: &str) -> String {
    let name = names::safe_property(name);
    if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name }
}
