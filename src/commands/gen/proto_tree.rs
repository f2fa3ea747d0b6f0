//! `gen --emit-proto`: the contracts as a tree of .proto files, for other protobuf tools.

use std::path::Path;

use qwerq_codegen::contract::ContractSource;

use super::{failure, warn};
use crate::failure::Failure;
use crate::output::Output;

/// Writes each file of the contracts once. Fails if two contracts contradict each other.
pub(super) fn write(contracts: &[ContractSource], folder: &Path) -> Result<(), Failure> {
    let tree = qwerq_codegen::contract_files(contracts).map_err(|found| {
        let advice = "`qwer-q contract get -q QUEUE --output DIR` writes the files of one queue";
        failure(&found).next_step(advice)
    })?;
    warn(&tree.warnings);

    let mut output = Output::stdout();
    for file in tree.files {
        let path = folder.join(&file.path);
        if std::fs::read_to_string(&path).is_ok_and(|there| there == file.text) {
            continue;
        }
        let written = path
            .parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .and_then(|()| std::fs::write(&path, file.text));
        written.map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        output.line(format!("wrote {}", path.display()))?;
    }
    output.flush()
}
