//! Source errors, before their import names are mapped to file system paths.

use prost_types::FileDescriptorProto;
use qwerq_contracts::{Breach, place};

use crate::diagnostic::Diagnostic;

/// Number of `dependency` in a file.
const DEPENDENCY: i32 = 3;

/// The first error found in the source.
#[derive(Debug)]
pub(super) enum SourceError {
    /// A complete diagnostic, reported unchanged.
    Diagnostic(Diagnostic),
    /// An error in a file identified by its import name.
    In {
        /// `None`: the root file is not there.
        file: Option<String>,
        /// Line and column, from 1.
        place: Option<(usize, usize)>,
        message: String,
        /// The name of a file that was not found.
        missing: Option<String>,
        /// Suggested import names, most likely first.
        suggestions: Vec<String>,
    },
}

impl SourceError {
    pub(super) fn in_file(
        file: &str,
        place: Option<(usize, usize)>,
        message: impl Into<String>,
    ) -> SourceError {
        SourceError::In {
            file: Some(file.to_owned()),
            place,
            message: message.into(),
            missing: None,
            suggestions: Vec::new(),
        }
    }

    pub(super) fn of_breach(breach: &Breach) -> SourceError {
        SourceError::in_file(&breach.file, breach.place, &breach.message)
    }

    /// Creates an error located at one of the file's imports.
    pub(super) fn at_import(
        file: &FileDescriptorProto,
        import: usize,
        message: impl Into<String>,
    ) -> SourceError {
        let place = i32::try_from(import)
            .ok()
            .and_then(|import| place(file.source_code_info.as_ref()?, &[DEPENDENCY, import]));
        SourceError::in_file(file.name(), place, message)
    }

    /// One of the file's imports is not there.
    pub(super) fn missing_import(file: &FileDescriptorProto, import: usize) -> SourceError {
        let name = &file.dependency[import];
        match SourceError::at_import(file, import, format!("import '{name}' not found")) {
            SourceError::In { file, place, message, suggestions, .. } => {
                SourceError::In { file, place, message, missing: Some(name.clone()), suggestions }
            }
            complete @ SourceError::Diagnostic(_) => complete,
        }
    }

    /// Creates an error for an invalid import path, such as `./money.proto`, in the file `name`.
    pub(super) fn bad_import(name: &str, place: (usize, usize), import: &str) -> SourceError {
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        let import = import.replace('\\', "/");
        let suggestions = [&format!("{folder}/{import}"), &import]
            .into_iter()
            .filter_map(|path| plain(path))
            .collect();
        SourceError::In {
            file: Some(name.to_owned()),
            place: Some(place),
            message: format!(
                "invalid import path '{import}': it must be relative to an include folder (`-I`) \
                 and must not contain `.` or `..` segments"
            ),
            missing: None,
            suggestions,
        }
    }

    /// Narrows the suggestions to one, preferring a file that exists.
    pub(super) fn with_best_suggestion(self, is_there: impl Fn(&str) -> bool) -> SourceError {
        match self {
            SourceError::In { file, place, message, missing, mut suggestions } => {
                if let Some(found) = suggestions.iter().position(|name| is_there(name)) {
                    suggestions.swap(0, found);
                }
                suggestions.truncate(1);
                SourceError::In { file, place, message, missing, suggestions }
            }
            complete @ SourceError::Diagnostic(_) => complete,
        }
    }

    pub(super) fn no_root(name: &str) -> SourceError {
        let message = format!("file '{name}' is not in any include path");
        SourceError::In {
            file: None,
            place: None,
            message,
            missing: Some(name.to_owned()),
            suggestions: Vec::new(),
        }
    }
}

/// Resolves `.` and `..` segments. Returns `None` if the path is empty or escapes the folder.
fn plain(path: &str) -> Option<String> {
    let path = path_clean::clean(path.trim_start_matches('/'));
    (!path.starts_with("..") && path != *".").then(|| path.display().to_string())
}
