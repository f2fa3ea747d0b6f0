//! Chooses the protobuf package for a .proto file that `contract infer` creates.
//!
//! Teams name their files and types alike, and one client cannot have two types with the same full
//! name. So the package is named after the crate or project.

use std::path::Path;

use toml::de::DeTable;

use super::project::Project;
use super::stem;
use super::text_file::TextFile;
use crate::folder::real_path;
use crate::infer::names::snake_case;

/// Returns the package for the file `out`, whose models are in or below the folder `home`.
pub(super) fn default(home: &Path, out: &Path, project: &Project) -> String {
    let name = snake_case(&project_name(&real_path(home)), "project");
    let package = format!("{name}.v1");
    if project.has_package(&package) {
        // The types of the two files may have the same names.
        return format!("{name}.{}.v1", snake_case(&stem(out), "file"));
    }
    package
}

/// Returns the name in the nearest manifest of the repository, or else that of the folder.
fn project_name(home: &Path) -> String {
    for folder in home.ancestors() {
        let name = toml_name(&folder.join("Cargo.toml"), "package")
            .or_else(|| npm_name(&folder.join("package.json")))
            .or_else(|| toml_name(&folder.join("pyproject.toml"), "project"));
        if let Some(name) = name {
            return name;
        }
        if folder.join(".git").exists() {
            break;
        }
    }
    home.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the `name` in a table of a TOML file.
pub(super) fn toml_name(path: &Path, table: &str) -> Option<String> {
    let text = TextFile::read(path).ok()?.text;
    let manifest = DeTable::parse(&text).ok()?;
    let table = manifest.get_ref().get(table)?.get_ref().as_table()?;
    Some(table.get("name")?.get_ref().as_str()?.to_owned())
}

fn npm_name(path: &Path) -> Option<String> {
    let manifest: serde_json::Value =
        serde_json::from_str(&TextFile::read(path).ok()?.text).ok()?;
    Some(manifest["name"].as_str()?.to_owned())
}
