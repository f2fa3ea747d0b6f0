//! Lexical path arithmetic for import paths. Symlinks are not resolved.

use std::path::{Component, Path, PathBuf};

/// Returns `path` as an absolute path without `..` components.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in std::env::current_dir().unwrap_or_default().join(path).components() {
        match part {
            Component::ParentDir => {
                result.pop();
            }
            part => result.push(part),
        }
    }
    result
}

/// Returns the path from the folder `from` to `to`. It starts with `.` or `..`.
pub(crate) fn relative(from: &Path, to: &Path) -> String {
    let from = absolute(from);
    let to = absolute(to);
    let shared = from.iter().zip(&to).take_while(|(a, b)| a == b).count();

    let mut parts = match from.iter().count() - shared {
        0 => vec![".".into()],
        levels => vec!["..".into(); levels],
    };
    parts.extend(to.iter().skip(shared).map(|part| part.to_string_lossy()));
    parts.join("/")
}

/// Returns `path` relative to the current directory, for use in a message.
pub(crate) fn shown(path: &Path) -> String {
    relative(Path::new("."), path).trim_start_matches("./").to_owned()
}
