//! The project around the inferred file: its `qwerq.toml`, its other .proto files and its lock.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use heck::ToSnakeCase;
use prost_reflect::DescriptorPool;

use super::FileUpdate;
use super::draft::{Draft, DraftQueue, DraftService};
use super::locked_types;
use super::outline::Outline;
use super::text_file::TextFile;
use crate::compile::has_cr_line_ends;
use crate::config::{CONFIG, Carried, Config, QueueConfig};
use crate::descriptor::qualified;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::folder::{self, real_path};
use crate::infer::types::quoted;
use crate::lock::{LOCK, Lock};
use crate::{saved_text, service};

/// The default is an empty project, for a draft that is only printed.
#[derive(Default)]
pub(super) struct Project {
    /// The folder of the lock.
    pub(super) folder: PathBuf,
    pub(super) import_dirs: Vec<PathBuf>,
    /// The types of the project's own contracts, as of the last `gen`.
    pub(super) locked: Vec<DescriptorPool>,
    /// The configuration that declares the queues, and its file.
    config: Config,
    file: TextFile,
    /// The `from` of a configuration that is yet to be created.
    new_from: Option<PathBuf>,
    /// Whether `gen` currently downloads all contracts, instead of compiling files.
    downloads_all: bool,
    /// The queues that have a contract from a broker and none in the project.
    downloaded: BTreeSet<String>,
    /// The import path for each type of the other .proto files, by full name.
    other_types: BTreeMap<String, String>,
    other_packages: BTreeSet<String>,
    /// The services of the other .proto files, by full name.
    pub(super) other_services: BTreeMap<String, ServiceFile>,
    /// The services of the inferred file, by full name.
    own_services: BTreeMap<String, ServiceFile>,
}

/// A service, and the file that defines it.
pub(super) struct ServiceFile {
    /// The file's import path.
    pub(super) file: String,
    pub(super) rpcs: Vec<String>,
}

/// A `[[queue]]` table with the key `service` or `jobs`.
#[derive(Clone, Copy)]
pub(super) struct ServiceTable<'a> {
    /// The full name of the service.
    pub(super) service: &'a str,
    pub(super) is_router: bool,
}

impl Project {
    /// Reads the project whose configuration is at `path`. Neither it nor `out` has to exist.
    pub(super) fn read(path: &Path, out: &Path) -> Result<Project, Diagnostics> {
        let mut project = Project::default();
        project.read_config(path)?;
        project.folder = real_path(project.config.folder());
        project.downloads_all = project.config.from().is_none();
        let includes = project.config.includes();

        let out = real_path(out);
        let mut dir = project.config.from().map_or(project.folder.clone(), |dir| real_path(&dir));
        if !path.exists() {
            let from = default_from(&project.folder, &out);
            dir = real_path(&project.folder.join(&from));
            project.new_from = Some(from);
        }
        if !out.starts_with(&dir) && project.config.source_list().is_none() {
            let error = Diagnostic::error(format!("`gen` would not read {}", out.display()));
            let help = format!("choose a file in {}, or change `from` in {CONFIG}", dir.display());
            return Err(error.help(help).into());
        }

        project.import_dirs = folder::import_dirs(&dir, &includes, &project.config);
        for (import, file) in folder::inputs(&dir, &includes, &project.config) {
            let Some(outline) = read_outline(&file) else { continue };
            if real_path(&file) == out {
                project.own_services.extend(services(&outline, &import));
                continue;
            }
            project.other_packages.insert(outline.package.clone());
            project.other_services.extend(services(&outline, &import));
            for name in outline.types.keys() {
                project.other_types.insert(qualified(&outline.package, name), import.clone());
            }
        }

        // Like `gen`, take the queues from the .proto folder if the project declares none.
        let inner = dir.join(CONFIG);
        if !project.config.names_queues() && dir != project.folder && inner.is_file() {
            project.read_config(&inner)?;
            project.new_from = None;
        }
        project.read_lock();
        Ok(project)
    }

    fn read_config(&mut self, path: &Path) -> Result<(), Diagnostics> {
        self.file = TextFile::read_or_empty(path)?;
        self.config = Config::of(path, Ok(self.file.text.clone()))?.unwrap_or_default();
        Ok(())
    }

    fn read_lock(&mut self) {
        let lock = Lock::of_earlier_run(&self.folder);
        let mut own = Vec::new();
        for contract in lock.contracts() {
            if contract.version > 0 && self.declared_type(&contract.queue, "message").is_none() {
                self.downloaded.insert(contract.queue.clone());
            } else {
                own.push(&contract.descriptor_set);
            }
        }
        self.locked = locked_types::pools(&own);
    }

    /// Returns whether this is the empty project of a draft that is only printed.
    pub(super) fn is_empty(&self) -> bool {
        self.folder.as_os_str().is_empty()
    }

    /// Returns whether the macros in the crate at `folder` would find another project's lock first.
    pub(super) fn has_nearer_lock(&self, folder: &Path) -> bool {
        let mut nearer = folder.ancestors().take_while(|folder| *folder != self.folder);
        !self.is_empty() && nearer.any(|folder| folder.join(LOCK).is_file())
    }

    /// Returns the package that this file had, if a locked contract was compiled from it.
    pub(super) fn locked_package(&self, path: &Path) -> Option<String> {
        let path = real_path(path);
        let mut files = self.locked.iter().flat_map(DescriptorPool::files);
        files.find(|file| path.ends_with(file.name())).map(|file| file.package_name().to_owned())
    }

    /// Returns whether another .proto file has this package.
    pub(super) fn has_package(&self, package: &str) -> bool {
        self.other_packages.contains(package)
    }

    /// Returns the file that defines a well-known type, or a type of another file of the project.
    pub(super) fn import_for(&self, full_name: &str) -> Option<String> {
        let file = match full_name.strip_prefix("google.protobuf.") {
            Some("Struct" | "Value" | "ListValue" | "NullValue") => "struct".to_owned(),
            Some("FieldMask") => "field_mask".to_owned(),
            Some(name @ ("Any" | "Duration" | "Empty" | "Timestamp")) => name.to_lowercase(),
            Some(name) if name.ends_with("Value") => "wrappers".to_owned(),
            _ => return self.other_types.get(full_name).cloned(),
        };
        Some(format!("google/protobuf/{file}.proto"))
    }

    /// Returns the value of `message`, `reply` or `result` in a queue's table.
    pub(super) fn declared_type(&self, queue: &str, key: &str) -> Option<&str> {
        let Carried::Message { message, reply, result } = self.table(queue)?.carried.as_ref()?
        else {
            return None;
        };
        let name = match key {
            "reply" => reply.as_ref()?,
            "result" => result.as_ref()?,
            _ => message,
        };
        Some(name.get_ref())
    }

    /// Whether a queue's contract comes from a broker or from a service.
    pub(super) fn is_foreign(&self, queue: &str) -> bool {
        if self.declared_type(queue, "message").is_some() {
            return false;
        }
        self.refers_to(queue) || self.is_rpc_queue(queue)
    }

    /// Whether the project uses this queue of another project.
    pub(super) fn refers_to(&self, queue: &str) -> bool {
        // A table without a contract or options is a reference.
        let is_reference = self.table(queue).is_some_and(|table| table.options.is_empty());
        is_reference || self.downloaded.contains(queue)
    }

    fn is_rpc_queue(&self, queue: &str) -> bool {
        let Some((prefix, _)) = queue.rsplit_once('.') else { return false };
        // Events may share the prefix of a service, as in `teams.created`.
        let has_whole_prefix =
            |table: &ServiceTable<'_>| table.is_router || self.service(table.service).is_none();
        self.service_tables(prefix).iter().any(has_whole_prefix) || self.service_of(queue).is_some()
    }

    /// Returns the full name of the declared service that has an rpc for this queue.
    pub(super) fn service_of(&self, queue: &str) -> Option<&str> {
        let (prefix, method) = queue.rsplit_once('.')?;
        let has_rpc =
            |file: &ServiceFile| file.rpcs.iter().any(|rpc| rpc.to_snake_case() == method);
        let mut services = self.service_tables(prefix).into_iter().map(|table| table.service);
        services.find(|service| self.service(service).is_some_and(has_rpc))
    }

    fn service(&self, full_name: &str) -> Option<&ServiceFile> {
        self.own_services.get(full_name).or(self.other_services.get(full_name))
    }

    /// Whether an output asks for this queue by name, which `gen` then downloads.
    pub(super) fn is_named_by_an_output(&self, queue: &str) -> bool {
        let mut patterns = self.config.outputs().iter().flat_map(|output| &output.queues);
        patterns.any(|pattern| pattern != "*" && crate::config::matches(pattern, queue))
    }

    /// Returns the tables of the services whose queues begin with `prefix`.
    pub(super) fn service_tables(&self, prefix: &str) -> Vec<ServiceTable<'_>> {
        let mut tables = Vec::new();
        for (index, table) in self.config.queues().iter().enumerate() {
            let Some(Carried::Service(service)) = &table.carried else { continue };
            let service = service.get_ref();
            let declared = match &table.name {
                Some(name) => name.get_ref().clone(),
                None => service::default_prefix(service),
            };
            if declared == prefix {
                let is_router = self.config.router_name(index).is_some();
                tables.push(ServiceTable { service, is_router });
            }
        }
        tables
    }

    /// Returns a service of another file that has no table, and would have this prefix by default.
    pub(super) fn undeclared_service(&self, prefix: &str) -> Option<(&String, &ServiceFile)> {
        let mut services = self.other_services.iter();
        services.find(|(name, _)| service::default_prefix(name) == prefix && !self.declares(name))
    }

    fn declares(&self, service: &str) -> bool {
        self.config.queues().iter().any(
            |table| matches!(&table.carried, Some(Carried::Service(name)) if name.get_ref() == service),
        )
    }

    /// Whether another file defines this full name, or a table declares a service with it.
    pub(super) fn uses_name(&self, full_name: &str) -> bool {
        self.other_types.contains_key(full_name)
            || self.other_services.contains_key(full_name)
            || self.declares(full_name)
    }

    /// Whether the project declares or downloads a queue whose name begins with `prefix` and a dot.
    pub(super) fn has_queues_of(&self, prefix: &str) -> bool {
        let tables = self.config.queues().iter().filter_map(|table| table.name.as_ref());
        let mut queues = tables.map(|name| name.get_ref()).chain(&self.downloaded);
        let start = format!("{prefix}.");
        !self.service_tables(prefix).is_empty() || queues.any(|queue| queue.starts_with(&start))
    }

    fn table(&self, queue: &str) -> Option<&QueueConfig> {
        self.config.queues().iter().find(|table| {
            !matches!(table.carried, Some(Carried::Service(_)))
                && table.name.as_ref().is_some_and(|name| name.get_ref() == queue)
        })
    }

    /// Adds the tables and keys that the draft lacks. Returns `None` if nothing is missing.
    pub(super) fn declare(
        &self,
        draft: &Draft,
        changes: &mut Vec<String>,
        found: &mut Diagnostics,
    ) -> Option<FileUpdate> {
        let mut text = match &self.new_from {
            Some(from) => format!("from = {}\n", quoted(&from.to_string_lossy())),
            None => self.file.text.clone(),
        };
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }

        let mut insertions: BTreeMap<usize, String> = BTreeMap::new();
        let mut tables = String::new();
        for queue in &draft.queues {
            let keys = self.missing_keys(queue);
            if keys.is_empty() {
                continue;
            }
            changes.push(format!("+ queue {}", queue.name));
            if let Some(name) = self.table(&queue.name).and_then(|table| table.name.as_ref()) {
                let end = name.span().end;
                insertions.insert(end + text[end..].find('\n').map_or(0, |at| at + 1), keys);
            } else {
                tables += &format!("\n[[queue]]\nname = {}\n{keys}", quoted(&queue.name));
            }
        }
        for service in &draft.services {
            if self.service_tables(&service.prefix).is_empty() {
                changes.push(format!("+ queues {}.*", service.prefix));
                tables += &service_table_source(service);
            }
        }
        if insertions.is_empty() && tables.is_empty() {
            return None;
        }

        text += &tables;
        while let Some((at, keys)) = insertions.pop_last() {
            text.insert_str(at, &keys);
        }
        if let Err(errors) = Config::of(&self.file.path, Ok(text.clone())) {
            let reason = errors.0.first().map_or("", |error| &error.message);
            let error = Diagnostic::error(format!("cannot add the queues to {CONFIG}: {reason}"));
            found.push(error.help("write each queue as a [[queue]] table, not inline"));
        }
        self.warn_of_dropped_downloads(found);
        self.file.update(&text)
    }

    fn missing_keys(&self, queue: &DraftQueue) -> String {
        let mut keys = String::new();
        for (key, name) in &queue.types {
            if self.declared_type(&queue.name, key).is_none() {
                keys += &format!("{key} = {}\n", quoted(name));
            }
        }
        keys
    }

    /// Once a project has contracts of its own, `gen` downloads only the queues that it names.
    fn warn_of_dropped_downloads(&self, found: &mut Diagnostics) {
        for queue in &self.downloaded {
            let mut patterns = self.config.outputs().iter().flat_map(|output| &output.queues);
            let is_named = self.table(queue).is_some()
                || patterns.any(|pattern| crate::config::matches(pattern, queue));
            if self.downloads_all && !is_named {
                let warning =
                    Diagnostic::warning(format!("`gen` will no longer download `{queue}`"));
                found.push(warning.help("if you use it, add a [[queue]] table with only its name"));
            }
        }
    }
}

/// Reads a .proto file of the project. `gen` reports one that is unreadable or invalid.
fn read_outline(path: &Path) -> Option<Outline> {
    if path.extension()? != "proto" {
        return None;
    }
    let mut text = saved_text::plain(&fs::read(path).unwrap_or_default());
    if has_cr_line_ends(&text) {
        text = text.replace('\r', "\n");
    }
    Some(Outline::read(text))
}

/// Returns the services of the file with the import path `file`, each with its full name.
fn services(outline: &Outline, file: &str) -> Vec<(String, ServiceFile)> {
    let mut services = Vec::new();
    for (name, service) in &outline.services {
        let rpcs = service.rpcs.iter().map(|rpc| rpc.name.clone()).collect();
        let full_name = qualified(&outline.package, name);
        services.push((full_name, ServiceFile { file: file.to_owned(), rpcs }));
    }
    services
}

fn service_table_source(service: &DraftService) -> String {
    let key = if service.is_router { "jobs" } else { "service" };
    let mut table = format!("\n[[queue]]\n{key} = {}\n", quoted(&service.full_name));
    if service::default_prefix(&service.full_name) != service.prefix {
        table += &format!("name = {}\n", quoted(&service.prefix));
    }
    table
}

/// Returns the outermost folder on the way from `folder` to `out`, such as `proto` or `../proto`.
fn default_from(folder: &Path, out: &Path) -> PathBuf {
    let mut from = PathBuf::new();
    for ancestor in folder.ancestors() {
        if let Ok(below) = out.parent().unwrap_or(out).strip_prefix(ancestor) {
            from.extend(below.components().next());
            break;
        }
        from.push("..");
    }
    if from.as_os_str().is_empty() { PathBuf::from(".") } else { from }
}
