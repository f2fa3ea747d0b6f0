//! Builds the TypeScript clients: a typed member per queue, and shortcuts for service RPCs.

use heck::{ToLowerCamelCase, ToUpperCamelCase};
use qwerq_sdk_templates::outbox::OutboxQueue;
use qwerq_sdk_templates::typescript::{GroupView, QueueView, QueuesFile, RpcView};

use super::{
    imports::{Imports, Symbol},
    model::Model,
    names,
};
use crate::{
    contract::{Runtime, TypeScriptOptions},
    ir::{
        ClientModel, QueueContract,
        clients::{Member, Service, ServiceRpc, summary},
        linked::Linked,
    },
};

/// The file's own path.
const MODULE: &str = "./queues.js";

/// The runtime's module.
pub(super) fn runtime(place: Runtime) -> &'static str {
    match place {
        Runtime::Copy => "./qwerq/index.js",
        Runtime::Package => "qwerq",
    }
}

/// The view of the clients' file.
pub(super) fn view(
    contracts: &[QueueContract],
    clients: &ClientModel<'_>,
    linked: &Linked,
    model: &Model,
    options: &TypeScriptOptions,
) -> QueuesFile {
    let groups = groups(clients);
    let mut imports = Imports::new(MODULE, options.import_suffix);
    for name in
        ["Queues", "connect"].into_iter().chain(groups.iter().map(|group| group.class.as_str()))
    {
        imports.declare(name);
    }
    if !clients.groups.is_empty() {
        imports.declare("groups");
    }
    let property = |words: &str| identifier(&words.to_lower_camel_case());
    runtime_names(contracts, runtime(options.runtime), &mut imports);
    outbox_names(clients, runtime(options.runtime), &mut imports);
    let members = |imports: &mut Imports| -> Vec<QueueView> {
        let one = |member: &Member<'_>| {
            queue(
                member.contract,
                &identifier(&member.words.to_lower_camel_case()),
                linked,
                model,
                imports,
            )
        };
        clients.members.iter().map(one).collect()
    };
    // The first pass only collects names. See `imports`.
    members(&mut imports);
    imports.settle();
    let queues = members(&mut imports);
    let written = |queue: &QueueView| OutboxQueue {
        name: queue.name.clone(),
        queue: queue.queue.clone(),
        message: queue.schema.clone(),
        contract: queue.fingerprint.clone(),
    };
    QueuesFile {
        outbox: crate::outbox::view(clients, queues.iter().map(written)),
        contracts: summary(contracts),
        runtime: match options.runtime {
            Runtime::Copy => format!("the folder qwerq, {}", crate::runtime_range()),
            Runtime::Package => format!("the package qwerq {}", crate::runtime_range()),
        },
        since: crate::RUNTIME_SINCE,
        queues,
        imports: imports.statements(),
        groups,
        declared: crate::groups::view(&clients.groups, property, property),
    }
}

/// A class for each service.
fn groups(model: &ClientModel<'_>) -> Vec<GroupView> {
    let rpc = |rpc: &ServiceRpc<'_>| {
        let Member { contract, words } = &model.members[rpc.member];
        RpcView {
            doc: format!(
                "Calls `{}` with `{}`, which replies with `{}`.",
                contract.queue, contract.message_type, rpc.reply_type
            ),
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

/// Imports the runtime symbols that the clients use.
fn runtime_names(contracts: &[QueueContract], runtime: &str, imports: &mut Imports) {
    let mut names = vec![
        ("connectClient", true),
        ("AnyClient", false),
        ("Client", false),
        ("ClientFor", false),
        ("ConnectOptions", false),
    ];
    if contracts
        .iter()
        .any(|contract| contract.reply_type.is_none() && contract.result_type.is_none())
    {
        names.extend([("makeQueue", true), ("Queue", false)]);
    }
    if contracts.iter().any(|contract| contract.result_type.is_some()) {
        names.extend([("makeResultQueue", true), ("ResultQueue", false)]);
    }
    if contracts.iter().any(|contract| contract.reply_type.is_some()) {
        names.extend([("makeService", true), ("Service", false)]);
    }
    for (name, is_value) in names {
        let symbol = Symbol::new(name, runtime);
        // Nothing of this file has such a name, and these come first: none gets an alias.
        if is_value {
            imports.value(&symbol)
        } else {
            imports.r#type(&symbol)
        };
    }
}

/// Imports the symbols for outboxes and value rule checks, which never need aliases.
fn outbox_names(clients: &ClientModel<'_>, runtime: &str, imports: &mut Imports) {
    if clients.members.iter().any(Member::has_outbox) {
        imports.declare("outbox");
        imports.value(&Symbol::new("makeOutbox", runtime));
        imports.r#type(&Symbol::new("QueueOutbox", runtime));
    }
    if clients.members.iter().any(|member| member.contract.checks_rules) {
        imports.value(&Symbol::new("checkValueRules", runtime));
        imports.value(&Symbol::new("createValidator", "@bufbuild/protovalidate"));
    }
}

fn queue(
    contract: &QueueContract,
    name: &str,
    linked: &Linked,
    model: &Model,
    imports: &mut Imports,
) -> QueueView {
    let files = linked.contracts[&contract.queue];
    let schema = imports.value(&model.schema(files.message, &contract.message_type));
    let reply = files
        .reply
        .zip(contract.reply_type.as_ref())
        .map(|(file, name)| imports.value(&model.schema(file, name)));
    let result = files
        .result
        .zip(contract.result_type.as_ref())
        .map(|(file, name)| imports.value(&model.schema(file, name)));
    let doc = match (&contract.reply_type, &contract.result_type) {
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
    };
    let fingerprint = contract.fingerprint_hex().unwrap_or_default();
    let reads = contract
        .reads
        .as_ref()
        .map(|reads| reads.iter().map(|field| format!("{field:?}")).collect::<Vec<_>>().join(", "));
    QueueView {
        doc,
        name: name.to_owned(),
        queue: contract.queue.clone(),
        version: contract.version,
        fingerprint,
        reads,
        schema,
        reply,
        result,
    }
}

/// Escapes reserved words and leading digits in a property or class name.
fn identifier(name: &str) -> String {
    let name = names::safe_property(name);
    if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name }
}
