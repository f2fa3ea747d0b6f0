//! The language-neutral form of everything that is emitted: files of types, and contracts that
//! point into them.
//!
//! Schemas from different contracts are combined here (see [`reconcile`] and [`merge`]), and all
//! conflicts are collected before lowering. Language-specific naming is done in `lower/`.

mod client_descriptors;
pub(crate) mod clients;
pub(crate) mod comments;
mod editions;
mod element;
pub mod file_paths;
pub mod groups;
pub(crate) mod linked;
pub(crate) mod locations;
pub(crate) mod merge;
pub(crate) mod naming;
mod part;
mod reconcile;
mod retention;
pub mod routers;
mod rpc;
pub mod settings;
pub mod type_set;
mod union;
mod unique_names;
pub(crate) mod whole;

use std::borrow::Cow;
use std::collections::BTreeMap;

use prost::bytes::Bytes;
use prost_types::FileDescriptorProto;

use crate::{
    contract::{ContractSource, Language, Request},
    diagnostic::{Diagnostic, Diagnostics},
};
pub(crate) use clients::{ClientModel, Reserved};
pub(crate) use locations::Locations;
pub(crate) use part::Part;
pub(crate) use rpc::Rpc;
use settings::Settings;

/// Everything that one run emits.
#[derive(Debug, Clone)]
pub(crate) struct Model {
    /// Sorted by package, then by name. Each top-level type appears in exactly one file.
    pub(crate) files: Vec<ModelFile>,
    /// Sorted by queue.
    pub(crate) contracts: Vec<QueueContract>,
    /// Whether to emit a client. It is untyped if there are no contracts, and omitted if only types
    /// were requested.
    pub(crate) has_client: bool,
    /// The settings of the output.
    pub(crate) settings: Settings,
}

/// One .proto file's part of the schema.
#[derive(Debug, Clone)]
pub(crate) struct ModelFile {
    /// The types to emit, with source locations only for Rust. Excludes unreachable types and those
    /// taken from another file.
    pub(crate) proto: FileDescriptorProto,
    /// The complete encoded FileDescriptorProto, including custom options, for languages that embed
    /// it.
    pub(crate) raw: Bytes,
}

/// A queue and its contract.
#[derive(Debug, Clone)]
pub(crate) struct QueueContract {
    pub(crate) queue: String,
    /// 0 when no broker has numbered it yet.
    pub(crate) version: u32,
    pub(crate) fingerprint: [u8; 32],
    /// Full name, without a leading dot; the type is in `Model::files` or well known.
    pub(crate) message_type: String,
    pub(crate) reply_type: Option<String>,
    /// The type that a handler returns with its ack. Mutually exclusive with a reply type.
    pub(crate) result_type: Option<String>,
    /// The fields that its consumers read; `None`: all.
    pub(crate) reads: Option<Vec<String>>,
    /// Whether its messages have value rules that the generated code checks.
    pub(crate) checks_rules: bool,
    pub(crate) description: client_descriptors::Description,
    /// The service RPC that this queue implements, if any.
    pub(crate) rpc: Option<Rpc>,
}

impl Model {
    /// Resolves a request. Also returns the request that lowering must use, whose contracts agree
    /// on their files. Warnings go to `diagnostics`.
    ///
    /// # Errors
    /// Returns `None` after reporting an error to `diagnostics`.
    pub(crate) fn resolve<'r>(
        request: &'r Request,
        settings: &Settings,
        diagnostics: &mut Diagnostics,
    ) -> Option<(Model, Cow<'r, Request>)> {
        let mut contracts: Vec<&ContractSource> = request.contracts.iter().collect();
        contracts.sort_by(|a, b| a.queue.cmp(&b.queue));
        check_queue_names(&contracts, diagnostics);
        let reconciled = with_agreed_files(request, settings, diagnostics);

        let files = merge::merge(&reconciled, diagnostics);
        if diagnostics.has_errors() {
            return None;
        }

        let mut methods = rpc::Methods::default();
        let is_rust = request.language == Language::Rust;
        let mut descriptions = client_descriptors::by_queue(&contracts, is_rust);
        let contracts = contracts
            .into_iter()
            .map(|source| QueueContract {
                queue: source.queue.clone(),
                version: source.version,
                fingerprint: source.fingerprint,
                message_type: source.message_type.clone(),
                reply_type: source.reply_type.clone(),
                result_type: source.result_type.clone(),
                reads: None,
                checks_rules: false,
                description: descriptions.remove(source.queue.as_str()).unwrap_or_default(),
                rpc: methods.find(source),
            })
            .collect();
        let has_client = !request.contracts.is_empty() || request.types.is_none();
        Some((Model { files, contracts, has_client, settings: settings.clone() }, reconciled))
    }
}

/// Returns the request with one version of each file, under the name that the output gives it.
fn with_agreed_files<'r>(
    request: &'r Request,
    settings: &Settings,
    diagnostics: &mut Diagnostics,
) -> Cow<'r, Request> {
    let mut reconciled = reconcile::reconcile(request, diagnostics);
    if matches!(request.language, Language::Go(_) | Language::Java(_) | Language::Proto(_)) {
        unique_names::make_names_unique(&mut reconciled, &settings.file_paths);
    }
    reconciled
}

fn check_queue_names(sorted: &[&ContractSource], diagnostics: &mut Diagnostics) {
    let mut seen: BTreeMap<&str, u32> = BTreeMap::new();
    for contract in sorted {
        if !qwerq_proto::name::is_valid(&contract.queue) {
            diagnostics.push(
                Diagnostic::error(format!("{:?} is not a queue name", contract.queue)).help(
                    "use 1 to 251 characters from A-Z a-z 0-9 . _ -, starting with a letter \
                        or a digit",
                ),
            );
        }
        if let Some(other) = seen.insert(&contract.queue, contract.version) {
            diagnostics.push(
                Diagnostic::error(format!(
                    "queue {} has two contracts, version {other} and version {}",
                    contract.queue, contract.version
                ))
                .help("a queue has one active contract; name each queue once"),
            );
        }
    }
}
