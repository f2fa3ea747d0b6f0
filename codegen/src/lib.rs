//! The QWER-Q compiler: contracts in, typed clients out.
//!
//! [`compile`] turns `.proto` source into descriptor sets, `ir` merges contracts into a
//! language-neutral schema, and `lower/` maps that schema to a target language. Templates render
//! the code, and [`output`] writes or checks the files. Problems are reported as
//! [`diagnostic::Diagnostic`]s.
//!
//! The crate does no network I/O. The caller supplies contracts from a broker or a [`folder`].

pub mod compile;
pub mod config;
pub mod contract;
mod descriptor;
pub mod diagnostic;
pub mod folder;
pub mod infer;
mod ir;
pub mod lock;
mod lower;
pub mod output;
mod parallel;
pub mod saved_text;

pub use compile::service;
pub use config::file_map;
pub use folder::buf_gen;
pub use ir::{file_paths, groups, routers, settings, type_set};
pub use output::members;

use std::collections::BTreeMap;

use contract::{ContractSource, Language, ProtoOptions, Request};
use diagnostic::Diagnostics;
use groups::Groups;
use members::KnownMembers;
use output::{Output, Registered};
use settings::Settings;

/// Compiles contracts to files in memory. In a `build.rs`:
///
/// ```
/// use std::{collections::BTreeMap, path::Path};
///
/// use qwerq_codegen::contract::{Language, Request};
/// use qwerq_codegen::members::KnownMembers;
/// use qwerq_codegen::{folder, generate_again};
///
/// # fn build(protos: &Path, out: &Path) -> Result<(), Box<dyn std::error::Error>> {
/// println!("cargo::rerun-if-changed={}", protos.display());
/// let read = folder::read(protos, &[])?;
/// let request = Request { language: Language::Rust, contracts: read.contracts, types: Some(read.types) };
/// // Members keep their names. Only what changed is written, so that a build after it has nothing to do.
/// generate_again(&request, &KnownMembers::read(out)?, &BTreeMap::new())?.write(out)?;
/// # Ok(())
/// # }
/// # let folder = tempfile::tempdir()?;
/// # let (protos, out) = (folder.path().join("protos"), folder.path().join("src/queues"));
/// # std::fs::create_dir(&protos)?;
/// # std::fs::write(protos.join("order.proto"), "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; }")?;
/// # std::fs::write(protos.join("qwerq.toml"), "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n")?;
/// # build(&protos, &out)?;
/// # assert!(std::fs::read_to_string(out.join("clients.rs"))?.contains("pub fn orders(&self)"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// Returns all errors that prevent generation, along with any warnings.
pub fn generate(request: &Request) -> Result<Output, Diagnostics> {
    generate_again(request, &KnownMembers::default(), &BTreeMap::new())
}

/// Like [`generate`], but preserves the member names of an earlier run, even if queues were added
/// since. Load them with [`KnownMembers::read`].
///
/// `subset` lists the field paths that consumers read, such as `lines.article`, by queue. It
/// applies to all languages but Rust. Rust programs declare `subset` on their own types.
///
/// # Errors
/// As [`generate`].
pub fn generate_again(
    request: &Request,
    known: &KnownMembers,
    subset: &BTreeMap<String, Vec<String>>,
) -> Result<Output, Diagnostics> {
    generate_with_groups(request, known, subset, &Groups::new())
}

/// Like [`generate_again`], but also emits a constant for each consumer group, such as those in
/// [`folder::Folder::groups`].
///
/// # Errors
/// As [`generate`].
pub fn generate_with_groups(
    request: &Request,
    known: &KnownMembers,
    subset: &BTreeMap<String, Vec<String>>,
    groups: &Groups,
) -> Result<Output, Diagnostics> {
    generate_with_rules(request, known, subset, groups, false)
}

/// Like [`generate_with_groups`], but if `validates` is set, the generated code checks value rules,
/// using protovalidate or, in Rust, `qwerq::ValueRules`.
///
/// # Errors
/// As [`generate`].
pub fn generate_with_rules(
    request: &Request,
    known: &KnownMembers,
    subset: &BTreeMap<String, Vec<String>>,
    groups: &Groups,
    validates: bool,
) -> Result<Output, Diagnostics> {
    let settings = Settings {
        known: known.clone(),
        subset: subset.clone(),
        groups: groups.clone(),
        validates,
        ..Settings::default()
    };
    generate_with(request, &settings)
}

/// Like [`generate`], with all the settings that an `[[output]]` table offers.
///
/// # Errors
/// As [`generate`].
pub fn generate_with(request: &Request, settings: &Settings) -> Result<Output, Diagnostics> {
    let Settings { subset, groups, .. } = settings;
    let mut diagnostics = Diagnostics::default();
    let Some((mut schema, reconciled)) = ir::Model::resolve(request, settings, &mut diagnostics)
    else {
        return Err(diagnostics);
    };

    for contract in &mut schema.contracts {
        contract.reads = subset.get(&contract.queue).cloned();
        contract.checks_rules = schema.settings.validates
            && request
                .contracts
                .iter()
                .any(|source| source.queue == contract.queue && source.has_value_rules());
    }

    let reserved = match &request.language {
        Language::Go(_) => lower::go::RESERVED,
        Language::Java(_) | Language::Proto(_) => lower::proto::RESERVED,
        Language::Python(_) => lower::python::RESERVED,
        Language::Rust => lower::rust::RESERVED,
        Language::TypeScript(_) => lower::typescript::RESERVED,
    };
    let mut names = Diagnostics::default();
    let mut clients = ir::ClientModel::new(&schema.contracts, reserved, settings, &mut names);
    let groups = ir::routers::with_their_groups(groups, &clients.routers);
    clients.groups = groups::constants(&groups, &schema.contracts, &mut diagnostics);
    if diagnostics.has_errors() {
        return Err(diagnostics);
    }

    schema.has_client |= !clients.groups.is_empty();
    let request = &*reconciled;
    let mut registered = Registered::default();
    let files = match &request.language {
        Language::Go(options) => {
            lower::go::lower(request, options, &schema, &clients, &mut registered, &mut diagnostics)
        }
        Language::Java(options) => {
            lower::java::lower(request, options, &schema, &clients, &mut diagnostics)
        }
        Language::Proto(options) => {
            lower::proto::lower(request, options, &schema, &clients, &mut diagnostics)
        }
        Language::Python(runtime) => {
            lower::python::lower(request, *runtime, &schema, &clients, &mut diagnostics)
        }
        Language::Rust => lower::rust::lower(&schema, &clients, &mut diagnostics),
        Language::TypeScript(options) => {
            lower::typescript::lower(request, options, &schema, &clients, &mut diagnostics)
        }
    };
    if diagnostics.has_errors() {
        return Err(diagnostics);
    }
    for warning in names.0 {
        diagnostics.push(warning);
    }

    let options = match &request.language {
        Language::TypeScript(options) => lower::typescript::recorded(options),
        _ => BTreeMap::new(),
    };
    let members = clients.names(reserved);
    Ok(Output { files, members, warnings: diagnostics, registered, options })
}

/// Prints the files of the contracts as .proto text, with one version of each. Unlike those of
/// [`Language::Proto`], they have no services, no further options and no mark of generated code.
///
/// # Errors
/// As [`generate`].
pub fn contract_files(contracts: &[ContractSource]) -> Result<Output, Diagnostics> {
    let language = Language::Proto(ProtoOptions::default());
    let request = Request { language, contracts: contracts.to_vec(), types: None };
    let mut diagnostics = Diagnostics::default();
    let files = ir::Model::resolve(&request, &Settings::default(), &mut diagnostics).and_then(
        |(schema, request)| lower::proto::contract_files(&request, &schema, &mut diagnostics),
    );
    match files {
        Some(files) => Ok(Output { files, warnings: diagnostics, ..Output::default() }),
        None => Err(diagnostics),
    }
}
