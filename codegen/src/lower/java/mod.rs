//! Java: the files of a proto output in `proto/`, and a typed `Queues` class and the library in
//! `java/`. The user's build runs protoc.

mod features;
mod names;

use std::path::Path;

use qwerq_sdk_templates::java::{self, QueueView, QueuesFile};

use super::proto::{self, names::ServiceName, tree::Tree};
use crate::{
    contract::{ProtoOptions, Request},
    diagnostic::Diagnostics,
    groups,
    ir::{ClientModel, Model, QueueContract},
    output::OutputFile,
};
pub(super) use names::is_keyword;

/// The methods of `Queues` and of a queue, besides those of every object.
const QUEUES_METHODS: &[&str] = &["close", "connect"];
const QUEUE_METHODS: &[&str] = &["group", "name", "publish", "publishAtomic"];

/// Emits the whole tree. Errors and warnings go to `diagnostics`.
pub(crate) fn lower(
    request: &Request,
    options: &ProtoOptions,
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<OutputFile> {
    let Some(protos) = proto::with_services(request, options, schema, clients, diagnostics) else {
        return Vec::new();
    };
    let in_folder =
        |file: OutputFile| OutputFile { path: Path::new("proto").join(&file.path), ..file };
    let mut files: Vec<OutputFile> = protos.files.into_iter().map(in_folder).collect();
    if !schema.has_client {
        return files;
    }

    let mut groups =
        groups::view(&clients.groups, str::to_owned, |words| names::method(words, QUEUE_METHODS));
    let mut queues = Vec::new();
    for (member, service) in ServiceName::of_all(clients) {
        let mut queue = view(member.contract, service.name, &protos.tree);
        queue.method = names::method(&member.words, QUEUES_METHODS);
        if let Some(declared) = groups.iter_mut().find(|it| it.queue == queue.queue) {
            queue.groups.append(&mut declared.constants);
        }
        queues.push(queue);
    }

    let path = format!("java/{}/Queues.java", protos.java_package.replace('.', "/"));
    let text = QueuesFile { package: protos.java_package, queues }.text();
    files.push(OutputFile { path: path.into(), text });
    for (name, text) in java::runtime() {
        files.push(OutputFile { path: format!("java/qwerq/{name}").into(), text });
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

/// Builds the view of a queue, without its method and its groups.
fn view(contract: &QueueContract, service: String, tree: &Tree) -> QueueView {
    let published = names::class(tree, &contract.message_type);
    let taken = match contract.reads {
        Some(_) => format!("{service}Subset"),
        None => published.clone(),
    };
    let handler = match &contract.result_type {
        Some(result) => format!("qwerq.ResultHandler<{taken}, {}>", names::class(tree, result)),
        None => format!("qwerq.Handler<{taken}>"),
    };
    let reads: Vec<String> = contract.reads.iter().flatten().map(|it| names::literal(it)).collect();
    QueueView {
        queue: contract.queue.clone(),
        method: String::new(),
        service,
        published,
        taken,
        handler,
        reads: reads.join(", "),
        groups: Vec::new(),
    }
}
