//! Resolves the folders in a TypeScript output's `files`.
//!
//! They are relative to qwerq.toml, and the compiler needs them relative to the output. A path
//! that fits better as relative to the output keeps that meaning, so that its imports do not change.

use std::collections::BTreeMap;
use std::path::Path;

use qwerq_codegen::config::{Config, OutputConfig};

use super::paths;
use crate::input::text;

/// Returns `files`, with each folder relative to the output.
pub(super) fn resolve(config: &Config, output: &OutputConfig) -> BTreeMap<String, String> {
    let out = config.relative(&output.out);
    let client = text::file(&out.join("queues.ts")).unwrap_or_default();
    let mut files = output.files.clone();
    for (key, location) in files.iter_mut().filter(|(_, location)| location.starts_with('.')) {
        let from_config = config.relative(Path::new(location));
        let converted = paths::relative(&out, &from_config);
        let evidence = |folder: &Path, specifier: &str| {
            let folder = paths::absolute(folder);
            let specifier = specifier.trim_start_matches("./").trim_end_matches('/');
            let is_imported = client.contains(&format!("\"./{specifier}/"));
            (folder.join(fixed_folder(key)).is_dir(), folder.is_dir(), is_imported)
        };

        // The code may not be generated yet. Then `../gen` is more likely to be beside the output
        // than outside the project.
        let leads_up = location.starts_with("..");
        if (evidence(&from_config, &converted), !leads_up)
            > (evidence(&out.join(&*location), location), leads_up)
        {
            *location = converted;
        }
    }
    files
}

/// Returns the folder that contains all files that `key` covers.
fn fixed_folder(key: &str) -> &str {
    let fixed = key.split('*').next().unwrap_or(key);
    fixed.rsplit_once('/').map_or("", |(folder, _)| folder)
}
