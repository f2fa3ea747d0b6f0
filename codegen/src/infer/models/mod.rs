//! Writes a contract from the types that a program already has: Rust items or a JSON Schema.
//!
//! `rust` and `json_schema` turn a model into a `draft`, and learn from `history` which fields are
//! new. `merge` applies the draft to the existing file, which `outline` reads and `editor` changes,
//! and `numbers` numbers the new members. `merge_services` does the same for services.
//! `project` declares the queues. The result is compiled, and the caller writes the files.

mod draft;
mod editor;
mod history;
mod json_schema;
mod locked_types;
mod merge;
mod merge_services;
mod numbers;
mod outline;
mod package;
mod project;
mod rust;
mod tables;
mod text_file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use self::draft::{Draft, DraftQueue, Element, split_name};
use self::history::History;
use self::merge::Merged;
use self::outline::Outline;
use self::project::Project;
pub use self::tables::{from_table, watched};
use self::text_file::TextFile;
use super::message_name;
use crate::compile::{check_syntax, compile_text};
use crate::descriptor::qualified;
use crate::diagnostic::{Diagnostic, Diagnostics};

/// Where the contract belongs.
#[derive(Debug, Clone, Copy)]
pub struct Destination<'a> {
    /// The .proto file to create or update. Without it, the project is ignored.
    pub out: Option<&'a Path>,
    /// The path of `qwerq.toml`, which need not exist.
    pub config: &'a Path,
    /// The protobuf package. Defaults to that of the file or of the message names, and otherwise to
    /// the name of the crate or project with `.v1`.
    pub package: Option<&'a str>,
}

/// An inferred contract, and the changes that it needs. Nothing has been written yet.
#[derive(Debug)]
#[non_exhaustive]
pub struct Plan {
    /// The source of the .proto file.
    pub proto: String,
    /// The files whose contents differ.
    pub updates: Vec<FileUpdate>,
    /// One line for each change, such as `+ Order.note = 4`. A line that starts with `=` names a
    /// field that keeps a type other than the inferred one.
    pub changes: Vec<String>,
    /// The name of each skipped queue, and the reason.
    pub skipped: Vec<(String, &'static str)>,
    /// The annotated Rust types that were skipped, although the contract may have them.
    pub skipped_types: Vec<String>,
    /// Warnings about the ways in which the contract differs from the model.
    pub findings: Diagnostics,
    /// Those of the findings that name a field whose type cannot hold the model's values.
    pub mismatches: Diagnostics,
    /// The fields, enum values and rpcs that the plan removes, such as `Order.note`.
    pub removed: Vec<String>,
    /// Those of the findings that name a part of the model that the contract lacks.
    pub omissions: Diagnostics,
    /// The finding about objects that a schema leaves open, as most generators do by default.
    pub open_objects: Option<Diagnostic>,
    /// The top-level messages, enums and services that the model defines.
    pub types: Vec<String>,
    /// Whether the .proto file is missing, although the lock was made from it.
    pub is_rebuilt: bool,
    /// The fields and oneofs without which the model refuses a message, by full name. Each has a
    /// text of the form `PROBLEM; REMEDY` about the messages that lack it.
    pub required: BTreeMap<String, &'static str>,
}

/// A file to create or replace.
#[derive(Debug)]
#[non_exhaustive]
pub struct FileUpdate {
    /// The file's path. Its folder may not exist yet.
    pub path: PathBuf,
    /// The file's new contents.
    pub contents: String,
}

/// Infers the contracts of the queues, services and routers in these files and folders.
///
/// # Errors
/// Fails if a field's type is unknown, a change may be a rename, or a file is invalid.
pub fn from_rust(paths: &[PathBuf], destination: Destination<'_>) -> Result<Plan, Diagnostics> {
    let sources = rust::Sources::read(paths)?;
    let target = Target::read(destination)?;
    let named = rust::named_message(&sources, &target.project);
    let outline = target.outline(named.as_deref(), sources.only_crate())?;
    let draft = rust::draft(&sources, &outline, &target.project)?;
    target.plan(draft, &outline)
}

/// Infers a message from a JSON Schema file, and declares it as the contract of `queue`, if given.
///
/// The name defaults to the queue's declared message, the schema's title, or the file's stem.
///
/// # Errors
/// Fails if the schema is invalid or too large, has a reference to another document, or has a
/// change that may be a rename.
pub fn from_json_schema(
    path: &Path,
    message: Option<&str>,
    queue: Option<&str>,
    destination: Destination<'_>,
) -> Result<Plan, Diagnostics> {
    let located = |error: Diagnostic| error.at(path.display().to_string(), None);
    let schema = json_schema::parse(&TextFile::read(path)?.text).map_err(located)?;
    let target = Target::read(destination)?;
    let project = &target.project;

    let declared = queue.and_then(|queue| project.declared_type(queue, "message"));
    let named = message.or(declared.filter(|name| !name.starts_with("google.protobuf.")));
    let outline = target.outline(named, None)?;
    let name = match named {
        Some(name) => name.to_owned(),
        None => message_name(json_schema::title(&schema).unwrap_or(&stem(path))),
    };
    let full_name = if name.contains('.') { name } else { qualified(&outline.package, &name) };
    let root = outline.path_in_package(&full_name);
    let Some(root) = root.filter(|_| project.import_for(&full_name).is_none()) else {
        let error = Diagnostic::error(format!("`{full_name}` belongs to another .proto file"));
        return Err(error.help("pass that file as --out, or name another message with -m").into());
    };

    let history = History { outline: &outline, project };
    let (mut draft, element) = json_schema::draft(&schema, root, history).map_err(located)?;
    let message_type = match element {
        Element::Local(path) => qualified(&outline.package, &path),
        Element::Named(name) => name,
    };
    draft.imports.extend(project.import_for(&message_type));
    if let Some(queue) = queue {
        if project.is_foreign(queue) || declared.is_some_and(|name| name != message_type) {
            let error = Diagnostic::error(format!("the queue `{queue}` has another contract"));
            let help = format!("to replace it, set `message = \"{message_type}\"` in its table");
            return Err(error.help(help).into());
        }
        let types = vec![("message", message_type)];
        draft.queues.push(DraftQueue { name: queue.to_owned(), types });
    }
    target.plan(draft, &outline)
}

/// The current state of a [`Destination`].
struct Target<'a> {
    destination: Destination<'a>,
    file: TextFile,
    project: Project,
}

impl<'a> Target<'a> {
    fn read(destination: Destination<'a>) -> Result<Target<'a>, Diagnostics> {
        let Some(out) = destination.out else {
            return Ok(Target {
                destination,
                file: TextFile::default(),
                project: Project::default(),
            });
        };
        let file = TextFile::read_or_empty(out)?;
        Ok(Target { destination, file, project: Project::read(destination.config, out)? })
    }

    fn path(&self) -> &Path {
        self.destination.out.unwrap_or(Path::new("jobs.proto"))
    }

    /// Reads the file, or starts a new one, by default in the package of `message`. `home` is the
    /// folder of the models' crate.
    fn outline(&self, message: Option<&str>, home: Option<PathBuf>) -> Result<Outline, Diagnostic> {
        let package = self.destination.package;
        if self.file.text.trim().is_empty() {
            let home = home.unwrap_or_else(|| self.destination.config.with_file_name("."));
            let locked = self.project.locked_package(self.path());
            let default =
                locked.unwrap_or_else(|| package::default(&home, self.path(), &self.project));
            let implied = message.map(|name| split_name(name).0).filter(|name| !name.is_empty());
            let package = package.or(implied).unwrap_or(&default);
            return Ok(Outline::read(format!("syntax = \"proto3\";\n\npackage {package};\n")));
        }

        check_syntax(self.path(), &self.file.text).map_err(|error| error.0)?;
        let outline = Outline::read(self.file.text.clone());
        let error = if !outline.is_proto3 {
            Diagnostic::error("only a proto3 file can be updated")
                .help("start it with `syntax = \"proto3\";`, or pass another file as --out")
        } else if package.is_some_and(|package| package != outline.package) {
            Diagnostic::error(format!("the file's package is `{}`", outline.package))
                .help("omit --package, or pass another file as --out")
        } else {
            return Ok(outline);
        };
        Err(error.at(self.path().display().to_string(), None))
    }

    fn plan(&self, draft: Draft, outline: &Outline) -> Result<Plan, Diagnostics> {
        let mut changes = Vec::new();
        let mut findings =
            Diagnostics([&draft.findings[..], &draft.omissions, &draft.mismatches].concat());
        findings.0.extend(draft.open_objects.clone());
        let Merged { proto, mut mismatches, removed } =
            merge::merge(&draft, outline, &self.project, &mut changes, &mut findings);
        mismatches.0.extend_from_slice(&draft.mismatches);

        let mut updates = Vec::new();
        if self.destination.out.is_some() {
            if proto != outline.text {
                updates.extend(self.file.update(&proto));
            }
            updates.extend(self.project.declare(&draft, &mut changes, &mut findings));
        }
        if findings.has_errors() {
            return Err(findings);
        }

        self.compile(&proto)?;
        let paths = draft.types.into_iter().map(|drafted| drafted.path);
        let mut types: Vec<String> = paths.filter(|path| !path.contains('.')).collect();
        for service in draft.services {
            if outline.services.get(&service.name).is_none_or(|declared| declared.is_inferred) {
                types.push(service.name);
            }
        }
        let is_rebuilt =
            !self.path().exists() && self.project.locked_package(self.path()).is_some();
        let required = draft.required.iter();
        Ok(Plan {
            required: required
                .map(|(path, why)| (qualified(&outline.package, path), *why))
                .collect(),
            proto,
            updates,
            changes,
            skipped: draft.skipped,
            skipped_types: draft.skipped_types,
            findings,
            mismatches,
            removed,
            omissions: Diagnostics(draft.omissions),
            open_objects: draft.open_objects,
            types,
            is_rebuilt,
        })
    }

    fn compile(&self, proto: &str) -> Result<(), Diagnostic> {
        let mut error = match compile_text(self.path(), proto.into(), &self.project.import_dirs) {
            Ok(mut compiled) => match compiled.breaches.pop() {
                Some(breach) => breach.diagnostic,
                None => return Ok(()),
            },
            Err(error) => error.0,
        };

        // The position refers to text that is not written.
        if let Some(place) = &mut error.place {
            place.line_column = None;
        }
        error.message.insert_str(0, "the result would not compile: ");
        Err(error)
    }
}

/// Returns a file's name up to the first dot.
fn stem(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.split('.').next().unwrap_or_default().to_owned()
}
