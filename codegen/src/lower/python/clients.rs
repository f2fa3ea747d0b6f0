//! Builds the Python clients: a contract constant and typed member per queue, and shortcuts for
//! service RPCs and routers.

use std::collections::BTreeMap;

use heck::ToUpperCamelCase;
use qwerq_sdk_templates::outbox::OutboxQueue;
use qwerq_sdk_templates::python::{
    ClientsFile, GroupView, JobView, QueueView, RouterView, RpcView, SubsetView, SyncFile,
};

use super::{docs::docstring, files::Files, names::identifier, types::Types};
use crate::output::runtime_version;
use crate::{
    contract::Runtime,
    ir::{
        ClientModel, Model, QueueContract,
        clients::{Member, Service, ServiceRpc, summary},
        routers::{Job, Router},
    },
    settings::Settings,
};

/// A builder for the client views.
pub(super) struct Clients<'a> {
    pub(super) files: &'a Files,
    pub(super) types: &'a Types,
    settings: &'a Settings,
    pub(super) subsets: Vec<SubsetView>,
    /// The modules of the messages: the alias, and the statement that imports it.
    modules: BTreeMap<String, String>,
}

/// The views of both files: for asyncio, and for programs without it.
pub(super) fn views(
    schema: &Model,
    model: &ClientModel<'_>,
    files: &Files,
    types: &Types,
    runtime: Runtime,
) -> (ClientsFile, SyncFile) {
    let mut clients = Clients {
        files,
        types,
        settings: &schema.settings,
        subsets: Vec::new(),
        modules: BTreeMap::new(),
    };
    let queues: Vec<QueueView> = model.members.iter().map(|member| clients.queue(member)).collect();
    let groups: Vec<GroupView> =
        model.services.iter().map(|service| clients.group(model, service, &queues)).collect();
    let routers: Vec<RouterView> =
        model.routers.iter().map(|router| clients.router(model, router, &queues)).collect();
    let constants =
        queues.iter().map(|queue| queue.constant.as_str()).collect::<Vec<_>>().join(", ");
    let runtime_import = match runtime {
        Runtime::Copy => "from . import qwerq",
        // With `as`, type checkers let programs import it from the output.
        Runtime::Package => "import qwerq as qwerq",
    };
    let written = |(member, queue): (&Member<'_>, &QueueView)| OutboxQueue {
        name: queue.name.clone(),
        queue: member.contract.queue.clone(),
        message: String::new(),
        contract: queue.constant.clone(),
    };
    let outbox = crate::lower::outbox::view(model, model.members.iter().zip(&queues).map(written));
    let outbox_name = free_name("outbox", files);
    let sync = SyncFile {
        runtime_import,
        constants,
        outbox: outbox.clone(),
        outbox_name: outbox_name.clone(),
        outbox_class: "SyncQueueOutbox",
        queues: queues.clone(),
        groups: groups.clone(),
        routers: routers.clone(),
        router_class: "SyncRouter",
    };
    let imports = clients.modules.into_values().collect();
    let declared = crate::groups::view(
        &model.groups,
        |words| identifier(&words.to_upper_camel_case()),
        constant,
    );
    let contracts = summary(&schema.contracts);
    let outbox_class = "QueueOutbox";
    (
        ClientsFile {
            contracts,
            runtime: runtime_version::minor_version(),
            runtime_import,
            imports,
            strict: schema.settings.strict,
            subsets: clients.subsets,
            queues,
            groups,
            routers,
            router_class: "Router",
            declared,
            outbox,
            outbox_name,
            outbox_class,
        },
        sync,
    )
}

/// Appends underscores to `name` if a folder of messages has that name: programs reach the folder
/// by the same attribute of the package.
fn free_name(name: &str, files: &Files) -> String {
    let folders: Vec<String> =
        files.all.iter().filter_map(|file| file.module.folders().next()).collect();
    let mut name = name.to_owned();
    while folders.contains(&name) {
        name.push('_');
    }
    name
}

impl Clients<'_> {
    fn queue(&mut self, Member { contract, words }: &Member<'_>) -> QueueView {
        let queue = &contract.queue;
        let message_type = &contract.message_type;
        let (kind, class, mut arguments, doc) = match (&contract.reply_type, &contract.result_type)
        {
            (None, None) => {
                let doc = format!("Queue `{queue}`, which carries `{message_type}`.");
                ("queue", "Contract", vec![self.class(message_type)], doc)
            }
            (None, Some(result)) => {
                let doc = format!(
                    "Queue `{queue}`, which carries `{message_type}` with the result `{result}`."
                );
                ("queue", "ResultContract", vec![self.class(message_type), self.class(result)], doc)
            }
            (Some(reply), _) => {
                let doc = format!(
                    "Queue `{queue}`, which is called with `{message_type}` and replies with \
                     `{reply}`."
                );
                ("service", "CallContract", vec![self.class(message_type), self.class(reply)], doc)
            }
        };
        let strict_type = (self.settings.strict && contract.reply_type.is_none()).then(|| {
            let strict = self.strict_parameters(contract, words);
            format!("qwerq.Base{class}[{}, {strict}]", arguments.join(", "))
        });
        arguments.push(format!("version={}", contract.version));
        arguments
            .push(format!("fingerprint=\"{}\"", contract.fingerprint_hex().unwrap_or_default()));
        if contract.publishes_secrets() {
            arguments.push("has_secrets=True".to_owned());
        }
        if let Some(reads) = &contract.reads {
            let fields: String = reads.iter().map(|field| format!("\"{field}\", ")).collect();
            arguments.push(format!("reads=({})", fields.trim_end()));
        }

        let doc = docstring(&contract.documented(&doc), "        ").join("\n");
        let contract = format!("qwerq.{class}(\"{queue}\", {})", arguments.join(", "));
        QueueView {
            doc,
            name: identifier(words),
            constant: constant(words),
            contract,
            strict_type,
            kind,
        }
    }

    /// Returns a contract's type arguments for its groups, its consumed type and its records.
    fn strict_parameters(&mut self, contract: &QueueContract, words: &str) -> String {
        let groups = self.settings.groups.get(&contract.queue).into_iter().flatten();
        let group = self.group_type(groups.map(String::as_str));

        let body = self.body_type(contract, words);
        if let Some(reads) = &contract.reads {
            let paths: Vec<&str> = reads.iter().map(String::as_str).collect();
            self.subset(&body, &contract.message_type, &paths);
        }

        let lacks_records = self.settings.without_records.contains(&contract.queue);
        let records = if lacks_records { "no keep_finished" } else { "keep_finished" };
        format!("{group}, {body}, _typing.Literal[\"{records}\"]")
    }

    /// Returns the type of a group name. A strict output allows only the declared ones, if any.
    fn group_type<'g>(&self, declared: impl Iterator<Item = &'g str>) -> String {
        let groups: Vec<String> = declared.map(|group| format!("{group:?}")).collect();
        if self.settings.strict && !groups.is_empty() {
            format!("_typing.Literal[{}]", groups.join(", "))
        } else {
            "str".to_owned()
        }
    }

    /// Returns the type of consumed messages.
    fn body_type(&mut self, contract: &QueueContract, words: &str) -> String {
        if self.settings.strict && contract.reads.is_some() {
            identifier(&format!("{}Subset", words.to_upper_camel_case()))
        } else {
            self.class(&contract.message_type)
        }
    }

    fn router(
        &mut self,
        model: &ClientModel<'_>,
        router: &Router<'_>,
        queues: &[QueueView],
    ) -> RouterView {
        let job = |job: &Job| {
            let Member { contract, words } = &model.members[job.member];
            JobView {
                // A method named `qwerq` would hide the runtime from the annotations in its class.
                name: if job.words == "qwerq" { "qwerq_".into() } else { identifier(&job.words) },
                queue: queues[job.member].clone(),
                body: self.body_type(contract, words),
                returns: match &contract.result_type {
                    Some(result) => format!("qwerq.JobResult[{}]", self.class(result)),
                    None => "_typing.Any".to_owned(),
                },
            }
        };
        let jobs = router.jobs.iter().map(job).collect();

        RouterView {
            service: router.service.to_owned(),
            name: identifier(&router.words),
            constant: constant(&router.words),
            class: identifier(&router.words.to_upper_camel_case()),
            group: self.group_type(router.groups.iter().copied()),
            jobs,
        }
    }

    fn group(
        &mut self,
        model: &ClientModel<'_>,
        service: &Service<'_>,
        queues: &[QueueView],
    ) -> GroupView {
        let service_constant = free_name(&constant(&service.words), self.files);
        let mut rpc = |rpc: &ServiceRpc<'_>| {
            let Member { contract, words } = &model.members[rpc.member];
            RpcView {
                doc: queues[rpc.member].doc.clone(),
                name: identifier(rpc.method),
                member: identifier(words),
                constant: constant(words),
                request: self.class(&contract.message_type),
                reply: self.class(rpc.reply_type),
                has_empty_reply: contract.has_empty_reply(),
            }
        };
        GroupView {
            service: service.name.to_owned(),
            name: identifier(&service.words),
            constant: service_constant,
            class: identifier(&service.words.to_upper_camel_case()),
            rpcs: service.rpcs.iter().map(&mut rpc).collect(),
        }
    }

    /// The class of a message or an enum.
    pub(super) fn class(&mut self, full_name: &str) -> String {
        let of = self
            .types
            .get(full_name)
            .expect("every contract's types were found when the schema was resolved");
        let module = &self.files.all[of.file].module;
        let alias = format!("_{}", module.alias());
        self.modules.entry(alias.clone()).or_insert_with(|| module.import_as(".", &alias));
        format!("{alias}.{}", of.path)
    }
}

fn constant(words: &str) -> String {
    identifier(&words.to_uppercase())
}
