//! Detects types defined in two files, which would make Go's global protobuf registry panic at
//! startup. Files that only duplicate others were already dropped by [`crate::ir::whole`].

use std::collections::{BTreeMap, BTreeSet};

use prost_types::FileDescriptorSet;

use super::package::{Package, go_package};
use crate::{
    contract::Request,
    diagnostic::{Diagnostic, Diagnostics},
    ir::whole::{WholeFile, for_each_type},
};

/// Reports each pair of files that define one type.
pub(super) fn check(
    request: &Request,
    files: &[WholeFile],
    packages: &[Package],
    diagnostics: &mut Diagnostics,
) {
    let mut defined: BTreeMap<String, &str> = BTreeMap::new();
    let mut reported: BTreeSet<(&str, &str)> = BTreeSet::new();
    for (file, _) in files.iter().zip(packages).filter(|(_, package)| package.is_emitted()) {
        let mut twice = Vec::new();
        for_each_type(&file.proto, |full_name| match defined.get(&full_name) {
            Some(other) => twice.push((full_name, *other)),
            None => {
                defined.insert(full_name, file.proto.name());
            }
        });
        // Nested types come first, so reverse the order to report the enclosing message.
        for (full_name, other) in twice.into_iter().rev() {
            if reported.insert((other, file.proto.name())) {
                let what = format!(
                    "{full_name} is defined in {} and in {}, and a Go program can have it only \
                     once",
                    place(request, other),
                    place(request, file.proto.name())
                );
                diagnostics.push(Diagnostic::error(what).help(
                    "move it to a separate file that both import, or use `queues` to generate \
                     separate outputs for separate programs",
                ));
            }
        }
    }
}

/// Warns of each emitted file that existing code imports, since that code links its own copy.
pub(super) fn check_imports(
    files: &[WholeFile],
    packages: &[Package],
    diagnostics: &mut Diagnostics,
) {
    let mut importers: BTreeMap<&str, &str> = BTreeMap::new();
    for (file, package) in files.iter().zip(packages).filter(|(_, package)| !package.is_emitted()) {
        for dependency in &file.proto.dependency {
            importers.entry(dependency).or_insert(&package.import_path);
        }
    }

    for (file, package) in files.iter().zip(packages) {
        let name = file.proto.name();
        let is_copy = package.is_emitted() && go_package(file).0 != package.import_path;
        if is_copy && let Some(importer) = importers.get(name) {
            let warning = Diagnostic::warning(format!(
                "{name} is generated, but the existing package {importer} also imports it, and a \
                 Go program with two copies panics at startup"
            ));
            diagnostics
                .push(warning.help(format!(
                    "add {name} to `files`, with the import path of its Go package"
                )));
        }
    }
}

/// The file, and the queues whose contracts have it.
fn place(request: &Request, file: &str) -> String {
    let has_file = |set: &[u8]| {
        prost::Message::decode(set)
            .is_ok_and(|set: FileDescriptorSet| set.file.iter().any(|of| of.name() == file))
    };
    let queues = request
        .contracts
        .iter()
        .filter(|contract| has_file(&contract.descriptor_set))
        .map(|contract| contract.queue.as_str());
    match queues.collect::<Vec<_>>().as_slice() {
        [] => file.to_owned(),
        [queue] => format!("{file} (queue {queue})"),
        queues => format!("{file} (queues {})", queues.join(", ")),
    }
}
