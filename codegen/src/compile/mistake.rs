//! What is wrong with a text, before it is told with the path that the reader can open.

use prost_types::FileDescriptorProto;
use qwerq_contracts::{Breach, place};

use crate::diagnostic::Diagnostic;

/// Number of `dependency` in a file.
const DEPENDENCY: i32 = 3;

/// The first thing that is wrong.
#[derive(Debug)]
pub(super) enum Mistake {
    /// It is told as it is.
    Told(Diagnostic),
    /// In a file that imports call by this name.
    In {
        /// `None`: the root file is not there.
        file: Option<String>,
        /// Line and column, from 1.
        place: Option<(usize, usize)>,
        message: String,
        /// The name of a file that was not found.
        missing: Option<String>,
        /// Names that may have been meant, the likelier first, until one of them is known to be
        /// that of a file.
        meant: Vec<String>,
    },
}

impl Mistake {
    pub(super) fn in_file(
        file: &str,
        place: Option<(usize, usize)>,
        message: impl Into<String>,
    ) -> Mistake {
        Mistake::In {
            file: Some(file.to_owned()),
            place,
            message: message.into(),
            missing: None,
            meant: Vec::new(),
        }
    }

    pub(super) fn of_breach(breach: &Breach) -> Mistake {
        Mistake::in_file(&breach.file, breach.place, &breach.message)
    }

    /// At one of the file's imports.
    pub(super) fn at_import(
        file: &FileDescriptorProto,
        import: usize,
        message: impl Into<String>,
    ) -> Mistake {
        let place = i32::try_from(import)
            .ok()
            .and_then(|import| place(file.source_code_info.as_ref()?, &[DEPENDENCY, import]));
        Mistake::in_file(file.name(), place, message)
    }

    /// One of the file's imports is not there.
    pub(super) fn missing_import(file: &FileDescriptorProto, import: usize) -> Mistake {
        let name = &file.dependency[import];
        match Mistake::at_import(file, import, format!("import '{name}' not found")) {
            Mistake::In { file, place, message, meant, .. } => {
                Mistake::In { file, place, message, missing: Some(name.clone()), meant }
            }
            told @ Mistake::Told(_) => told,
        }
    }

    /// The file `name` imports something by a path, which is no name: `./money.proto`.
    pub(super) fn bad_import(name: &str, place: (usize, usize), import: &str) -> Mistake {
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        let import = import.replace('\\', "/");
        let meant = [&format!("{folder}/{import}"), &import]
            .into_iter()
            .filter_map(|path| plain(path))
            .collect();
        Mistake::In {
            file: Some(name.to_owned()),
            place: Some(place),
            message: format!(
                "'{import}' is a path, and imports are names: relative to the folder that `-I` \
                 names, without `.` and `..`"
            ),
            missing: None,
            meant,
        }
    }

    /// The same, when it is known which files there are.
    pub(super) fn with_meant(self, is_there: impl Fn(&str) -> bool) -> Mistake {
        match self {
            Mistake::In { file, place, message, missing, mut meant } => {
                if let Some(found) = meant.iter().position(|name| is_there(name)) {
                    meant.swap(0, found);
                }
                meant.truncate(1);
                Mistake::In { file, place, message, missing, meant }
            }
            told @ Mistake::Told(_) => told,
        }
    }

    pub(super) fn no_root(name: &str) -> Mistake {
        let message = format!("file '{name}' is not in any include path");
        Mistake::In {
            file: None,
            place: None,
            message,
            missing: Some(name.to_owned()),
            meant: Vec::new(),
        }
    }
}

/// A path without detours; `None`: it leads out of the folder.
fn plain(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    (!parts.is_empty()).then(|| parts.join("/"))
}
