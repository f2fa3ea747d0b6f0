//! Reads the source files of the program that an output belongs to.

use std::collections::VecDeque;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use qwerq_codegen::contract::Language;
use qwerq_codegen::output::MANIFEST;

use super::target::Target;

/// Maximum number of files and directories to search, starting nearest to the project root.
const ENTRIES_MAX: usize = 20_000;

/// Maximum bytes to read from each file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Folders with third-party code or build output.
const FOREIGN: [&str; 6] = ["node_modules", "site-packages", "vendor", "target", "build", "dist"];

/// Calls `visit` with the path and text of each source file in the target's language, except in
/// outputs of `gen`. An unreadable file appears empty.
///
/// Returns `false` if the project is too large to read completely.
pub(super) fn read(target: &Target, mut visit: impl FnMut(&Path, &str)) -> bool {
    let (manifests, extensions): (&[&str], &[&str]) = match target.language {
        Language::Go(_) => (&["go.mod"], &["go"]),
        Language::Java(_) => (&["pom.xml", "build.gradle", "build.gradle.kts"], &["java", "kt"]),
        Language::Proto(_) => return true,
        Language::Python(_) => (&["pyproject.toml", "requirements.txt", "manage.py"], &["py"]),
        Language::Rust => (&["Cargo.toml"], &["rs"]),
        Language::TypeScript(_) => {
            (&["package.json", "deno.json"], &["ts", "tsx", "mts", "cts", "js", "mjs", "cjs"])
        }
    };

    let mut folders = VecDeque::from([project(&target.out, manifests)]);
    let mut entries_left = ENTRIES_MAX;
    while let Some(folder) = folders.pop_front().filter(|_| entries_left > 0) {
        let mut entries: Vec<_> = fs::read_dir(Path::new(".").join(&folder))
            .into_iter()
            .flatten()
            .flatten()
            .take(entries_left)
            .collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        entries_left -= entries.len();
        for entry in entries {
            let (name, Ok(kind)) = (entry.file_name(), entry.file_type()) else { continue };
            let path = folder.join(&name);
            let name = name.to_string_lossy();
            if kind.is_dir()
                && !name.starts_with('.')
                && !FOREIGN.contains(&name.as_ref())
                && !path.join(MANIFEST).exists()
            {
                folders.push_back(path);
            } else if kind.is_file()
                && path
                    .extension()
                    .is_some_and(|own| extensions.iter().any(|extension| own == *extension))
            {
                visit(&path, &read_prefix(&path));
            }
        }
    }
    entries_left > 0
}

/// Returns the nearest ancestor of the output that has a manifest, or else the output's parent. An
/// empty path is the working directory.
fn project(out: &Path, manifests: &[&str]) -> PathBuf {
    let above = || out.ancestors().skip(1);
    let found =
        above().find(|folder| manifests.iter().any(|manifest| folder.join(manifest).exists()));
    found.or_else(|| above().next()).unwrap_or(out).to_owned()
}

fn read_prefix(file: &Path) -> String {
    let mut bytes = Vec::new();
    let read =
        fs::File::open(file).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}
