//! Separates the errors in a folder's files from their consequences.
//!
//! One mistake also fails every file that imports it, and every queue whose type those files
//! define. Only the mistake is reported.

use std::{collections::BTreeSet, fs};

use super::compiled::Files;
use super::layout::Input;
use super::{named_types, normal};
use crate::{
    compile::hints, config::QueueConfig, descriptor::qualified, diagnostic::Diagnostic, saved_text,
};

/// A file that does not compile, because of its own error or that of an import.
#[derive(Debug)]
pub(super) struct FailedFile {
    name: String,
    /// `None` if the file is not text.
    text: Option<String>,
}

impl FailedFile {
    pub(super) fn read(input: &Input) -> FailedFile {
        let text = saved_text::read(&input.path).ok();
        FailedFile { name: input.name.clone(), text }
    }

    /// Returns whether the file has a matching name, or cannot be read. This includes comments and
    /// strings, because the mistake may be an unterminated one.
    fn mentions(&self, matches: impl Fn(&str) -> bool) -> bool {
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != '.';
        self.text.as_ref().is_none_or(|text| text.split(is_separator).any(matches))
    }
}

/// Keeps one error per place and per import cycle, although each importer reports it again.
pub(super) fn distinct(errors: impl Iterator<Item = Diagnostic>) -> Vec<Diagnostic> {
    let mut kept = Vec::new();
    let mut places = BTreeSet::new();
    let mut in_cycles = BTreeSet::new();
    for error in errors {
        let is_new = if let Some(chain) = error.message.strip_prefix("import cycle detected: ") {
            let repeated = chain.rsplit(" -> ").next().unwrap_or_default();
            let is_new = !in_cycles.contains(repeated);
            in_cycles.extend(
                chain.split(" -> ").skip_while(|name| *name != repeated).map(str::to_owned),
            );
            is_new
        } else if let Some(place) = &error.place
            && let Ok(path) = fs::canonicalize(&place.file)
        {
            places.insert((path, place.line_column))
        } else {
            !kept.contains(&error)
        };

        if is_new {
            kept.push(error);
        }
    }
    kept
}

/// Returns whether `queue` seems to need a file that does not compile.
pub(super) fn blocks(files: &Files, queue: &QueueConfig) -> bool {
    if let Some(proto) = &queue.proto
        && files.failed.iter().any(|file| file.name == normal(proto.get_ref()))
    {
        return true;
    }
    named_types(queue).into_iter().any(|name| !files.define(name) && may_define(files, name))
}

/// Returns whether a file that does not compile may define the type `full_name`.
fn may_define(files: &Files, full_name: &str) -> bool {
    let short_name = full_name.rsplit('.').next().unwrap_or_default();
    let is_name = |word: &str| word == short_name;
    let is_package =
        |word: &str| full_name.strip_prefix(word).is_some_and(|rest| rest.starts_with('.'));

    // The mistake may have garbled the name or the package. The other one then identifies the
    // file, unless a valid file has it too.
    let is_name_unique = !files.own().flat_map(hints::definitions).any(is_name);
    let is_package_unique = !files.own().any(|file| is_package(file.package()));
    files.failed.iter().any(|file| match (file.mentions(is_name), file.mentions(is_package)) {
        (true, true) => true,
        (true, false) => is_name_unique,
        (false, true) => is_package_unique,
        (false, false) => files.all.is_empty(),
    })
}

/// Names the import for each undefined type that another file of the folder defines.
pub(super) fn suggest_imports(files: &mut Files) {
    let mut errors = std::mem::take(&mut files.broken);
    for error in &mut errors {
        let Some(name) = hints::undefined_name(&error.message) else { continue };
        let (package, short_name) = name.rsplit_once('.').unwrap_or(("", name));
        let mut candidates = files.own().filter(|file| {
            file.package().ends_with(package)
                && hints::definitions(file).any(|own| own == short_name)
        });

        if let (Some(file), None) = (candidates.next(), candidates.next()) {
            let full_name = qualified(file.package(), short_name);
            error.help =
                Some(format!("did you mean `{full_name}`, from `import \"{}\";`?", file.name()));
        }
    }
    files.broken = errors;
}
