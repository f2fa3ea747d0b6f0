//! A root file and all that it imports, each parsed once, imports before the files that import
//! them.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use prost_reflect::DescriptorPool;
use qwerq_contracts::{FILES_MAX, bundled};

use super::mistake::SourceError;
use super::parse::{ParsedFile, parse};
use super::{Sources, common_types, is_built_in};

/// Where files come from.
pub(super) trait Files {
    /// Parses the file with this import name. Returns `None` if it does not exist.
    fn open(&mut self, name: &str) -> Result<Option<ParsedFile>, SourceError>;

    /// Whether there is a file of that name.
    fn has(&self, name: &str) -> bool;

    /// The files that were read so far.
    fn sources(&mut self) -> &mut Sources;

    /// Whether the bundled file of that name may stand in for one that is not there.
    fn takes_bundled(&self, _name: &str) -> bool {
        true
    }
}

/// A file on the import stack, with the number of its imports already processed.
struct ImportFrame {
    file: ParsedFile,
    next: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    OnTheWay,
    Done,
}

/// Loads `root` and its transitive imports, leaving names and options unresolved.
pub(super) fn load(root: &str, files: &mut impl Files) -> Result<Vec<ParsedFile>, SourceError> {
    let Some(file) = open(root, files)? else { return Err(SourceError::no_root(root)) };
    let mut states = HashMap::from([(root.to_owned(), State::OnTheWay)]);
    let mut stack = vec![ImportFrame { file, next: 0 }];
    let mut done = Vec::new();
    while let Some(ImportFrame { file, next }) = stack.last_mut() {
        let file = &file.proto;
        let Some(import) = file.dependency.get(*next).cloned() else {
            states.insert(file.name().to_owned(), State::Done);
            done.extend(stack.pop().map(|done| done.file));
            continue;
        };

        let at = *next;
        *next += 1;
        match states.get(&import) {
            Some(State::Done) => {}
            Some(State::OnTheWay) => {
                let importer = file.clone();
                return Err(SourceError::at_import(&importer, at, cycle_message(&stack, &import)));
            }
            None if states.len() == FILES_MAX => {
                let message =
                    format!("importing '{import}' exceeds the limit of {FILES_MAX} files");
                return Err(SourceError::at_import(file, at, message));
            }
            None => match open(&import, files)? {
                None => return Err(SourceError::missing_import(file, at)),
                Some(file) => {
                    states.insert(import, State::OnTheWay);
                    stack.push(ImportFrame { file, next: 0 });
                }
            },
        }
    }
    Ok(done)
}

/// The well-known files are built in. They come first, so that a fingerprint does not depend on the
/// version among the includes. Bundled files come last.
fn open(name: &str, files: &mut impl Files) -> Result<Option<ParsedFile>, SourceError> {
    if is_built_in(name) {
        let file = DescriptorPool::global()
            .get_file_by_name(name)
            .expect("prost-reflect carries the well-known files");
        return Ok(Some(ParsedFile { proto: file.file_descriptor_proto().clone(), edition: None }));
    }

    let opened = files
        .open(name)
        .map_err(|mistake| mistake.with_best_suggestion(|suggestions| files.has(suggestions)));
    let Some(file) = opened? else { return open_bundled(name, files) };
    let mut imports = HashSet::new();
    if let Some(at) = file.proto.dependency.iter().position(|import| !imports.insert(import)) {
        return Err(SourceError::at_import(
            &file.proto,
            at,
            format!("import '{}' was listed twice", file.proto.dependency[at]),
        ));
    }
    Ok(Some(file))
}

fn open_bundled(name: &str, files: &mut impl Files) -> Result<Option<ParsedFile>, SourceError> {
    if let Some(text) = common_types::text(name).filter(|_| files.takes_bundled(name)) {
        return files.sources().file(name, Path::new(name), text).map(Some);
    }
    let Some(text) = bundled::text(name).filter(|_| files.takes_bundled(name)) else {
        return Ok(None);
    };
    let mut file = parse(name, text)?.file;
    bundled::keep_licence_only(&mut file.proto);
    Ok(Some(file))
}

fn cycle_message(stack: &[ImportFrame], import: &str) -> String {
    /// For a longer cycle, only the start and end are shown.
    const SHOWN_MAX: usize = 20;
    let mut names: Vec<&str> =
        stack.iter().map(|importing| importing.file.proto.name()).chain([import]).collect();
    if names.len() > SHOWN_MAX {
        names.splice(SHOWN_MAX / 2..names.len() - SHOWN_MAX / 2, ["..."]);
    }
    format!("import cycle detected: {}", names.join(" -> "))
}
