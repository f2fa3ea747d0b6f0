//! Lexical path arithmetic for import paths. Symlinks are not resolved.

use std::path::{Path, PathBuf};

/// Returns `path` as an absolute path without `..` components.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    path_clean::clean(std::env::current_dir().unwrap_or_default().join(path))
}

/// Returns the path from the folder `from` to `to`. It starts with `.` or `..`.
pub(crate) fn relative(from: &Path, to: &Path) -> String {
    let path = pathdiff::diff_paths(absolute(to), absolute(from)).unwrap_or_else(|| to.to_owned());
    let path = if path.starts_with("..") { path } else { Path::new(".").join(path) };
    path.iter().map(|part| part.to_string_lossy()).collect::<Vec<_>>().join("/")
}

/// Returns `path` relative to the current directory, for use in a message.
pub(crate) fn shown(path: &Path) -> String {
    relative(Path::new("."), path).trim_start_matches("./").to_owned()
}
