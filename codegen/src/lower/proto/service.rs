//! Writes the file of one queue's service.

use std::collections::BTreeSet;

use qwerq_contracts::proto_text::quoted;
use qwerq_contracts::rpc::{Package, SHARED_PATH, Service};
use qwerq_sdk_templates::proto::ServiceFile;

use super::names::ServiceName;
use super::options::LanguageOptions;
use super::subset::Subset;
use super::tree::Tree;
use crate::{diagnostic::Diagnostic, ir::QueueContract, output::OutputFile};

/// The longest package name that protoc accepts.
const PACKAGE_BYTES_MAX: usize = 511;

pub(super) fn file(
    contract: &QueueContract,
    service: &ServiceName,
    tree: &Tree,
    options: &LanguageOptions<'_>,
) -> Result<OutputFile, Diagnostic> {
    let queue = contract.queue.clone();
    let package = Package {
        queue: queue.clone(),
        contract: contract.known_fingerprint().copied(),
        has_secrets: contract.publishes_secrets(),
    };
    let package = package.to_string();
    if package.len() > PACKAGE_BYTES_MAX {
        let error = Diagnostic::error(format!("the name of queue {queue} is too long for protoc"));
        return Err(error.help("leave it out of this output with `queues`"));
    }

    let name = service.name.as_str();
    let published = format!(".{}", contract.message_type);
    let result = contract.result_type.as_ref().map(|result| format!(".{result}"));
    let subset = contract.reads.as_ref().map(|reads| Subset::new(name, &published, reads, tree));
    let taken = subset.as_ref().map_or(&published, |subset| &subset.name);

    let named = subset.iter().flat_map(|subset| &subset.types).chain([&published]).chain(&result);
    let defining = named.filter_map(|full_name| tree.file_of(full_name));
    let imports: BTreeSet<&str> =
        defining.map(|file| file.proto.name()).chain([SHARED_PATH]).collect();

    let view = ServiceFile {
        queue,
        is_edition: subset.as_ref().is_some_and(|subset| subset.needs_edition),
        package,
        imports: imports.into_iter().map(|path| quoted(path.as_bytes())).collect(),
        options: options.of_service(service),
        service: Service { name, published: &published, taken, result: result.as_deref() }
            .to_string(),
        reads: contract.reads.iter().flatten().map(|path| quoted(path.as_bytes())).collect(),
        subset: subset.map(|subset| subset.text),
    };
    Ok(OutputFile { path: service.path.clone().into(), text: view.text() })
}
