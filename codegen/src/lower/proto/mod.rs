//! .proto files, from which protoc writes a client: the contracts, and a gRPC service for each queue.
//!
//! `qwerq_contracts::rpc` defines the services. [`tree`] chooses and prints the contracts' files,
//! [`names`] names the services, [`service`] writes their files, and [`subset`] their narrow types.

pub(super) mod names;
mod options;
mod service;
mod subset;
pub(super) mod tree;

use qwerq_contracts::rpc::SHARED_PATH;
use qwerq_sdk_templates::LICENSE_TAG;

use crate::{
    contract::{ProtoOptions, Request},
    diagnostic::{Diagnostic, Diagnostics},
    ir::{ClientModel, Model, Reserved},
    output::{MARK, OutputFile},
};
use names::ServiceName;
use options::LanguageOptions;
use tree::Tree;

/// All services share one namespace with their messages, and with what protoc's plugins derive from
/// their names. In a service named `Publish`, the method `PublishBatch` would hide that message.
pub(crate) const RESERVED: Reserved = Reserved {
    members: &["bind_service", "descriptor", "publish"],
    prefixes: &[],
    affixes: &[
        ("", "_ack"),
        ("", "_batch"),
        ("", "_grpc"),
        ("", "_message"),
        ("", "_reflection"),
        ("", "_subset"),
        ("", "_taken"),
        ("new_", ""),
        ("register_", ""),
        ("unimplemented_", ""),
        ("unsafe_", ""),
    ],
};

/// The files of an output, and what Java needs to know about them.
pub(super) struct Lowered {
    /// Sorted by path.
    pub(super) files: Vec<OutputFile>,
    pub(super) tree: Tree,
    pub(super) java_package: String,
}

/// Emits the whole tree. Errors and warnings go to `diagnostics`.
pub(crate) fn lower(
    request: &Request,
    options: &ProtoOptions,
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<OutputFile> {
    let lowered = with_services(request, options, schema, clients, diagnostics);
    lowered.map(|lowered| lowered.files).unwrap_or_default()
}

/// Prints only the contracts' own files, unchanged.
pub(crate) fn contract_files(
    request: &Request,
    schema: &Model,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<OutputFile>> {
    Tree::resolve(request, schema, |_| None, diagnostics)?.print(diagnostics)
}

/// Returns `None` after reporting an error to `diagnostics`.
pub(super) fn with_services(
    request: &Request,
    options: &ProtoOptions,
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Lowered> {
    let options = LanguageOptions::new(options).map_err(|error| diagnostics.push(error)).ok()?;
    let tree = Tree::resolve(request, schema, |file| options.missing_in(file), diagnostics)?;
    let mut files = tree.print(diagnostics)?;

    let mut own = Vec::new();
    if schema.has_client {
        own.push(OutputFile { path: SHARED_PATH.into(), text: options.shared_source() });
    }
    for (member, name) in ServiceName::of_all(clients) {
        match service::file(member.contract, &name, &tree, &options) {
            Ok(file) => own.push(file),
            Err(error) => diagnostics.push(error),
        }
    }
    for file in own.iter().filter(|file| files.iter().any(|other| other.path == file.path)) {
        let error = Diagnostic::error("a contract has a file at the path of a generated service")
            .at(file.path.display().to_string(), None);
        diagnostics.push(error.help("move the contract's file to another folder"));
    }

    files.append(&mut own);
    files.sort_by(|a, b| a.path.cmp(&b.path));
    for file in &mut files {
        let is_copy = file.path.as_os_str() == SHARED_PATH;
        let license = if is_copy { format!("// {LICENSE_TAG}\n") } else { String::new() };
        file.text.insert_str(0, &format!("// {MARK}. Edits are lost.\n{license}\n"));
    }
    let java_package = options.java_package.to_owned();
    (!diagnostics.has_errors()).then_some(Lowered { files, tree, java_package })
}
