//! Finds the .proto files and descriptor sets in a folder, skipping duplicates and editor, package
//! manager and build artifacts.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use crate::output::{MARK, lock_files};
use crate::{config::matches, diagnostic::Diagnostic};

/// Returns the import name of a file in `dir`.
pub(super) fn name_of(dir: &Path, file: &Path) -> String {
    let parts = file
        .strip_prefix(dir)
        .unwrap_or(file)
        .components()
        .map(|part| part.as_os_str().to_string_lossy());
    parts.collect::<Vec<_>>().join("/")
}

/// Whether a pattern fits a file's name or a folder above it.
pub(super) fn is_excluded(name: &str, patterns: &[String]) -> bool {
    let ends = name.match_indices('/').map(|(at, _)| at).chain([name.len()]);
    let parts: Vec<&str> = ends.map(|end| &name[..end]).collect();
    let plain =
        |pattern: &String| pattern.trim_start_matches("./").trim_end_matches('/').to_owned();
    patterns.iter().map(plain).any(|pattern| parts.iter().any(|part| matches(&pattern, part)))
}

/// The result of searching a folder.
pub(super) struct Found {
    /// The .proto files and descriptor sets, sorted.
    pub(super) files: Vec<PathBuf>,
    /// The folders that were searched.
    pub(super) folders: Vec<PathBuf>,
    /// The folders of installed packages, which were not searched.
    pub(super) installed: Vec<PathBuf>,
}

/// Searches `dir` recursively.
pub(super) fn find(dir: &Path) -> Result<Found, Diagnostic> {
    let root = fs::canonicalize(dir).map_err(|error| refused(dir, &error))?;
    let mut walk = Walk::default();
    walk.folder(dir, &root)?;
    // Follow symlinks last, so that a file with two paths is listed under its real one.
    while let Some(link) = walk.links.pop() {
        let Some(target) = real(&link).map_err(|error| refused(&link, &error))? else { continue };
        if root.starts_with(&target) || walk.seen.contains(&target) {
            continue;
        }
        if target.is_dir() {
            walk.folder(&link, &target)?;
        } else {
            walk.seen.insert(target);
            walk.files.push(link);
        }
    }
    walk.files.retain(|file| !is_generated(file));
    walk.files.sort();
    Ok(Found { files: walk.files, folders: walk.folders, installed: walk.installed })
}

#[derive(Default)]
struct Walk {
    installed: Vec<PathBuf>,
    files: Vec<PathBuf>,
    folders: Vec<PathBuf>,
    /// To be followed later.
    links: Vec<PathBuf>,
    /// Real paths of folders and files.
    seen: BTreeSet<PathBuf>,
}

impl Walk {
    /// Searches `dir`, whose path without symlinks is `path`.
    fn folder(&mut self, dir: &Path, path: &Path) -> Result<(), Diagnostic> {
        let fail = |error: io::Error| refused(dir, &error);
        if !self.seen.insert(path.to_owned()) {
            return Ok(());
        }
        let listing = match fs::read_dir(dir) {
            // A parallel build may delete a folder after its parent was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listing => listing.map_err(fail)?,
        };
        let mut entries = listing.collect::<Result<Vec<_>, _>>().map_err(fail)?;
        self.folders.push(dir.to_owned());

        // Most entries of a repository are other source files, so drop them before any more work.
        entries.retain(|entry| {
            !entry.file_type().is_ok_and(|kind| kind.is_file())
                || is_schema(Path::new(&entry.file_name()))
        });

        // The last link is followed first.
        entries.sort_by_cached_key(|entry| std::cmp::Reverse(entry.file_name()));
        for entry in entries {
            let entry_path = entry.path();
            let kind = entry.file_type().map_err(fail)?;
            let name = entry.file_name();
            let is_file = is_schema(&entry_path);
            if is_artifact(&entry_path) {
                continue;
            }
            if !kind.is_file() && has_installed_packages(&entry_path) {
                self.installed.push(entry_path);
                continue;
            }

            if kind.is_symlink() && (is_file || entry_path.is_dir()) {
                self.links.push(entry_path);
            } else if kind.is_dir() {
                self.folder(&entry_path, &path.join(&name))?;
            } else if is_file {
                self.seen.insert(path.join(&name));
                self.files.push(entry_path);
            }
        }
        Ok(())
    }
}

/// Whether `gen` has written the file, as a copy of a contract or as a service.
fn is_generated(file: &Path) -> bool {
    let mark = format!("// {MARK}");
    let mut start = vec![0; mark.len()];
    let read =
        fs::File::open(file).and_then(|mut file| io::Read::read_exact(&mut file, &mut start));
    read.is_ok() && start == mark.as_bytes()
}

/// Resolves symlinks. Returns `None` for a dangling link.
fn real(path: &Path) -> io::Result<Option<PathBuf>> {
    match fs::canonicalize(path) {
        Ok(path) => Ok(Some(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn refused(path: &Path, error: &io::Error) -> Diagnostic {
    Diagnostic::error(format!("cannot read the folder: {error}"))
        .at(path.display().to_string(), None)
}

fn is_schema(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "proto" || extension == "binpb")
        && path.file_name().is_some_and(|name| name != lock_files::DESCRIPTORS)
}

/// Returns the canonical form of a path that may not exist yet, so that two paths to one file or
/// folder compare equal.
#[must_use]
pub fn real_path(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut real = PathBuf::new();
    for part in absolute.components() {
        if part == std::path::Component::ParentDir {
            real.pop();
        } else {
            real.push(part);
        }
        real = real.canonicalize().unwrap_or(real);
    }
    real
}

/// Returns whether an input is a descriptor set rather than .proto source.
pub(super) fn is_set(path: &Path) -> bool {
    path.extension().is_none_or(|extension| extension != "proto")
}

/// Returns whether to skip a path: hidden entries, installed packages and Cargo build output.
pub fn is_left_out(path: &Path) -> bool {
    is_artifact(path) || has_installed_packages(path)
}

/// Detects Python environments and vendored dependencies. The name `vendor` is not enough, since a
/// protobuf package may use it.
fn has_installed_packages(dir: &Path) -> bool {
    const MANIFESTS: [&str; 4] = ["go.mod", "Cargo.toml", "composer.json", "Gemfile"];
    let has_any = |names: &[&str]| names.iter().any(|name| dir.join(name).exists());
    match dir.file_name().and_then(|name| name.to_str()) {
        Some("site-packages" | "dist-packages" | "__pypackages__") => true,
        Some("vendor") => {
            has_any(&["modules.txt", "github.com"])
                || MANIFESTS.iter().any(|name| dir.with_file_name(name).is_file())
        }
        _ => has_any(&["pyvenv.cfg", "conda-meta"]),
    }
}

/// Detects hidden entries, npm packages and Cargo build output. The name
/// `target` is not enough, since a protobuf package may use it.
fn is_artifact(path: &Path) -> bool {
    let is_called = |name: &str| path.file_name().is_some_and(|file| file == name);
    let is_hidden = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
    is_hidden
        || is_called("node_modules")
        || is_called("target") && path.join("CACHEDIR.TAG").is_file()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(dir: &Path) -> Vec<String> {
        find(dir).expect("readable").files.iter().map(|file| name_of(dir, file)).collect()
    }

    fn folder(files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
            fs::write(path, "").expect("write");
        }
        dir
    }

    #[test]
    fn hidden_files_and_build_folders_are_skipped() {
        let dir = folder(&[
            "._order.proto",
            ".#order.proto",
            ".git/x.proto",
            "ads/target/v1/a.proto",
            "image.binpb",
            "node_modules/x/x.proto",
            "order.proto",
            "order.proto~",
            "qwerq.descriptors.binpb",
            "target/CACHEDIR.TAG",
            "target/debug/x.proto",
        ]);
        assert_eq!(found(dir.path()), ["ads/target/v1/a.proto", "image.binpb", "order.proto"]);
    }

    #[test]
    fn a_deleted_folder_is_skipped_unless_it_is_the_root() {
        let dir = folder(&[]);
        let deleted = dir.path().join("build");
        assert!(Walk::default().folder(&deleted, &deleted).is_ok());
        assert!(find(&deleted).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn links_are_followed_once_unless_dangling_or_to_an_ancestor() {
        use std::os::unix::fs::symlink;
        let outside = folder(&["money.proto"]);
        let dir = folder(&["v1/order.proto", "v2/order.proto"]);
        for (link, target) in [
            ("current", Path::new("v2")),
            ("latest.proto", Path::new("v2/order.proto")),
            ("lost.proto", Path::new("nowhere.proto")),
            ("self", Path::new(".")),
            ("up", Path::new("..")),
            ("vendor", outside.path()),
            ("vendor2", outside.path()),
        ] {
            symlink(target, dir.path().join(link)).expect("a link");
        }
        assert_eq!(found(dir.path()), ["v1/order.proto", "v2/order.proto", "vendor/money.proto"]);
    }

    #[test]
    fn exclude_accepts_a_file_a_folder_or_a_pattern() {
        let excluded = |name: &str, pattern: &str| is_excluded(name, &[pattern.to_owned()]);
        for pattern in ["old", "old/", "./old", "old/order.proto", "*.proto", "*/order*"] {
            assert!(excluded("old/order.proto", pattern), "{pattern}");
        }
        for pattern in ["ol", "order.proto", "old/order", "v1/*"] {
            assert!(!excluded("old/order.proto", pattern), "{pattern}");
        }
    }
}
