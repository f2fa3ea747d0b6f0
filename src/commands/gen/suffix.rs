//! Chooses the suffix of TypeScript imports if neither a flag nor qwerq.toml sets one.
//!
//! Node needs `.js`, and most bundlers resolve that to `order.ts`. Next.js does not, unless the
//! project uses Node's module resolution.

use std::path::Path;

use clap::ValueEnum;
use qwerq_codegen::contract::ImportSuffix;
use qwerq_codegen::output::recorded_option;

use super::target::Suffix;
use super::tsconfig::Tsconfig;
use crate::input::text;

/// The suffix for an output in that folder. An existing output keeps its suffix, because a build
/// may depend on it.
pub(super) fn default_for(out: &Path) -> ImportSuffix {
    suffix_in_existing_output(out)
        .or_else(|| suffix_in_manifest(out))
        .unwrap_or_else(|| suffix_for_project(out))
}

/// An output with only message types has no `index.ts`.
fn suffix_in_manifest(out: &Path) -> Option<ImportSuffix> {
    Suffix::from_str(&recorded_option(out, "import_suffix")?, false).ok().map(ImportSuffix::from)
}

/// Reads the suffix from the import of `queues.ts` in `index.ts`. A formatter may have changed the
/// quotes.
fn suffix_in_existing_output(out: &Path) -> Option<ImportSuffix> {
    let index = text::file(&out.join("index.ts")).ok()?;
    index.split(['"', '\'']).find_map(|specifier| match specifier {
        "./queues.js" => Some(ImportSuffix::Js),
        "./queues.ts" => Some(ImportSuffix::Ts),
        "./queues" => Some(ImportSuffix::None),
        _ => None,
    })
}

fn suffix_for_project(out: &Path) -> ImportSuffix {
    let Ok(out) = std::path::absolute(out) else { return ImportSuffix::Js };
    let project = out.ancestors().find(|folder| {
        folder.join("package.json").is_file() || folder.join("tsconfig.json").is_file()
    });
    match project {
        Some(project) if uses_next(project) && !resolves_as_node(project) => ImportSuffix::None,
        _ => ImportSuffix::Js,
    }
}

fn uses_next(project: &Path) -> bool {
    let has_config = ["js", "mjs", "ts", "mts"]
        .iter()
        .any(|extension| project.join(format!("next.config.{extension}")).is_file());
    let package = text::file(&project.join("package.json")).unwrap_or_default();
    let package: serde_json::Value = serde_json::from_str(&package).unwrap_or_default();
    has_config
        || package.pointer("/dependencies/next").is_some()
        || package.pointer("/devDependencies/next").is_some()
}

fn resolves_as_node(project: &Path) -> bool {
    Tsconfig::in_folder(project).is_some_and(|config| config.resolves_as_node())
}
