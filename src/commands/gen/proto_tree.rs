//! `gen --emit-proto`: the contracts as a tree of .proto files, for other protobuf tools.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use qwerq_codegen::contract::ContractSource;
use qwerq_contracts::{bundled, proto_text};

use crate::failure::Failure;
use crate::output::Output;

/// Writes each file of the contracts once. Fails if two contracts have different texts for the same
/// path.
pub(super) fn write(contracts: &[ContractSource], folder: &Path) -> Result<(), Failure> {
    let mut output = Output::stdout();
    for (name, (_, text)) in files(contracts)? {
        let path = folder.join(&name);
        if std::fs::read_to_string(&path).is_ok_and(|there| there == text) {
            continue;
        }
        let written = path
            .parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .and_then(|()| std::fs::write(&path, text));
        written.map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        output.line(format!("wrote {}", path.display()))?;
    }
    output.flush()
}

/// Returns the files by path, each with the first queue that uses it and its text.
fn files(contracts: &[ContractSource]) -> Result<BTreeMap<String, (&str, String)>, Failure> {
    let mut tree: BTreeMap<String, (&str, String)> = BTreeMap::new();
    for contract in contracts {
        let files = proto_text::print(&contract.descriptor_set).map_err(|why| {
            Failure::failed(format!(
                "the contract of {} cannot be written as text: {why}",
                contract.queue
            ))
            .next_step(format!(
                "`qwer-q contract get -q {} --format descriptor` prints its descriptors, which \
                 every protobuf tool reads",
                contract.queue
            ))
        })?;
        for file in files {
            if !Path::new(&file.path).components().all(|part| matches!(part, Component::Normal(_)))
            {
                let named = format!(
                    "the contract of {} has a file named `{}`, which is not a path inside a \
                     directory",
                    contract.queue, file.path
                );
                return Err(
                    Failure::failed(named).next_step("register it again under a relative name")
                );
            }
            let (queue, text) = tree
                .entry(file.path.clone())
                .or_insert_with(|| (&contract.queue, file.text.clone()));
            if *text != file.text {
                let failure = Failure::failed(format!(
                    "{} is not the same in the contracts of {queue} and {}",
                    file.path, contract.queue
                ));
                return Err(failure.next_step(format!(
                    "`qwer-q contract get -q {} --output DIR` writes the files of one queue",
                    contract.queue
                )));
            }
        }
    }

    // Other tools do not have the bundled `validate.proto`.
    let import = format!("\"{}\";\n", bundled::VALIDATE);
    let importer = tree.values().find(|(_, text)| text.contains(&import)).map(|(queue, _)| *queue);
    if let (Some(queue), Some(text)) = (importer, bundled::text(bundled::VALIDATE)) {
        tree.entry(bundled::VALIDATE.to_owned()).or_insert_with(|| (queue, text.to_owned()));
    }
    Ok(tree)
}
