//! Infers the contracts that the `[[infer]]` tables of `qwerq.toml` describe.

use super::rust::SourceFiles;
use super::{Destination, Plan, from_json_schema, from_rust};
use crate::config::{Config, InferTable};
use crate::diagnostic::Diagnostics;
use crate::folder::Watched;

/// Infers the contract of one of the tables of `config`. It reads the configuration again, since an
/// earlier table may have added queues.
///
/// # Errors
/// As [`from_rust`] and [`from_json_schema`].
pub fn from_table(config: &Config, table: &InferTable) -> Result<Plan, Diagnostics> {
    let out = config.relative(table.out.get_ref());
    let destination =
        Destination { out: Some(&out), config: config.path(), package: table.package.as_deref() };
    match &table.json_schema {
        Some(schema) => from_json_schema(
            &config.relative(schema),
            table.message.as_deref(),
            table.queue.as_deref(),
            destination,
        ),
        None => from_rust(&config.models(table), destination),
    }
}

/// Returns the model files of all tables, and the folders in which a new one could appear.
#[must_use]
pub fn watched(config: &Config) -> Watched {
    let mut found = SourceFiles::default();
    for path in config.infer_tables().iter().flat_map(|table| config.models(table)) {
        // Inference reports a folder that cannot be read.
        drop(found.add(&path));
    }
    Watched {
        files: found.files.into_iter().collect(),
        folders: found.folders.into_iter().collect(),
    }
}
