//! Explains how to supply an import that a project lacks.

use std::{collections::BTreeSet, path::Path};

use super::buf::{BUF_WORK_YAML, BUF_YAML};
use super::layout::{Input, Layout};
use crate::{compile::hints, config::Config, diagnostic::Diagnostic};

/// The buf modules of widely used imports, by the prefix of their paths.
const MODULES: [(&str, &str); 4] = [
    ("google/", "buf.build/googleapis/googleapis"),
    ("validate/", "buf.build/envoyproxy/protoc-gen-validate"),
    ("protoc-gen-openapiv2/", "buf.build/grpc-ecosystem/grpc-gateway"),
    ("gogoproto/", "buf.build/gogo/protobuf"),
];

/// Returns the import path that a diagnostic reports as missing.
fn name(diagnostic: &Diagnostic) -> Option<&str> {
    diagnostic.message.strip_prefix("import '")?.strip_suffix("' not found")
}

/// Keeps one error per missing import, and replaces its hint with one for qwerq.toml.
pub(super) fn explain(errors: &mut Vec<Diagnostic>, layout: &Layout, config: &Config) {
    let mut seen = BTreeSet::new();
    errors.retain(|error| name(error).is_none_or(|name| seen.insert(name.to_owned())));
    for error in errors {
        let Some(missing) = name(error) else { continue };
        let importer = error.place.as_ref().map_or("", |place| &place.file);
        if let Some(help) = root_advice(missing, layout, config) {
            error.help = Some(help);
            continue;
        }

        let folder = folder_with(missing, Path::new(importer), layout, config);
        if folder.is_none()
            && let Some(help) = hints::misspelled_import(missing)
        {
            error.help = Some(help);
            continue;
        }

        let step = match folder {
            Some(folder) => format!("the file is in {folder}: add that folder"),
            None => download(missing, layout),
        };
        error.help = Some(format!("{step} to `include` in qwerq.toml (or --include, with --from)"));
    }
}

/// Advises `from` if the project already compiles the import under a longer path. Adding its folder
/// to `include` would generate the file twice.
fn root_advice(missing: &str, layout: &Layout, config: &Config) -> Option<String> {
    let input = layout.inputs.iter().find(|input| input.path.ends_with(missing))?;
    let top = config.folder().canonicalize().ok()?;
    let root = input.path.ancestors().nth(Path::new(missing).components().count())?;
    let root = root.canonicalize().ok()?;

    // The workspace's folder also brings its other modules.
    let mut folders = root.ancestors().take_while(|folder| *folder != top);
    let workspace = folders.find(|folder| folder.join(BUF_WORK_YAML).is_file()).or_else(|| {
        let mut folders = root.ancestors().take_while(|folder| *folder != top);
        folders.find(|folder| folder.join(BUF_YAML).is_file())
    });
    let root = workspace.unwrap_or(&root);
    let shown = root.strip_prefix(&top).ok()?.display();

    let is_inside = |input: &Input| input.path.canonicalize().is_ok_and(|it| it.starts_with(root));
    Some(if layout.inputs.iter().all(is_inside) {
        format!("imports are relative to {shown}: set `from = \"{shown}\"` in qwerq.toml")
    } else {
        format!(
            "the file is in {shown}: list that folder in `from` in qwerq.toml, with the other \
             folders that imports are relative to"
        )
    })
}

/// Finds a nearby folder that has the import. The result is relative to qwerq.toml if possible.
fn folder_with(missing: &str, importer: &Path, layout: &Layout, config: &Config) -> Option<String> {
    let importer = importer.canonicalize().ok()?;
    let inputs =
        layout.inputs.iter().map(|input| &input.path).filter(|path| path.ends_with(missing));
    let mut folders = inputs.chain([&importer]).flat_map(|path| path.ancestors());
    let folder = folders.find(|folder| folder.join(missing).is_file())?.canonicalize().ok()?;
    Some(match folder.strip_prefix(config.folder().canonicalize().ok()?) {
        Ok(relative) => Path::new(".").join(relative).display().to_string(),
        Err(_) => folder.display().to_string(),
    })
}

fn download(missing: &str, layout: &Layout) -> String {
    let known = MODULES.iter().find(|(prefix, _)| missing.starts_with(prefix));
    let modules: BTreeSet<&str> = match known {
        Some((_, module)) => BTreeSet::from([*module]),
        None => layout.buf_deps.iter().map(String::as_str).collect(),
    };
    if modules.is_empty() {
        return "add the root folder of that import path".to_owned();
    }
    let commands: Vec<String> =
        modules.iter().map(|module| format!("`buf export {module} --output .deps`")).collect();
    format!("download it with {}, and add \".deps\"", commands.join(" or "))
}
