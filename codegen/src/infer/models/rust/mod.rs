//! Drafts the contracts of the Rust items that have qwerq attributes.
//!
//! This module selects and names the items. `sources` finds them, and `paths` resolves their names.
//! `members` and `enum_values` draft their contents, and `services` drafts the traits.
//! `field_types` maps their types, to which `defaults` and `wrappers` add presence. The mapping must
//! stay within what qwerq-macros accepts, which `tests/clients/existing_types.rs` checks.

mod defaults;
mod enum_values;
mod field_types;
mod files;
mod hidden;
mod item;
mod known_types;
mod members;
mod nesting;
mod paths;
mod services;
mod sources;
mod wrappers;

use heck::ToSnakeCase;

use self::field_types::Unknown;
pub(super) use self::files::SourceFiles;
use self::item::{Attributes, Body, Item, NAME, RustType, Variant};
use self::paths::Resolved;
pub(super) use self::sources::Sources;
use super::draft::{Draft, DraftQueue, DraftType, Element, FieldType, Member, split_name};
use super::history::History;
use super::outline::Outline;
use super::project::Project;
use crate::descriptor::qualified;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::folder::real_path;
use crate::infer::names::is_identifier;
use crate::lock::LOCK;

const QUEUE: &str = "qwerq::queue";
const MESSAGE: &str = "qwerq::message";
const ENUMERATION: &str = "qwerq::enumeration";
const ONEOF: &str = "qwerq::oneof";
const SERVICE: &str = "qwerq::service";
const JOBS: &str = "qwerq::jobs";

/// The attributes that define a part of a contract.
const ATTRIBUTES: [&str; 6] = [QUEUE, MESSAGE, ENUMERATION, ONEOF, SERVICE, JOBS];

/// Returns a full name that the project uses but does not define, to imply a new file's package.
pub(super) fn named_message(sources: &Sources, project: &Project) -> Option<String> {
    let has_foreign =
        sources.items.iter().any(|item| skip_reason(item, sources, project).is_some());
    for item in &sources.items {
        if let Some(service) = services::declared_name(item, project) {
            return Some(service.to_owned());
        }

        // A nested type may belong to a queue that is skipped.
        let is_own = match macro_name(item) {
            Some(QUEUE) => skip_reason(item, sources, project).is_none(),
            _ => !has_foreign,
        };
        if let Some(name) = stated_name(item, project)
            && is_own
            && project.import_for(name).is_none()
            && !split_name(name).0.contains(char::is_uppercase)
        {
            return Some(name.to_owned());
        }
    }
    None
}

pub(super) fn draft(
    sources: &Sources,
    outline: &Outline,
    project: &Project,
) -> Result<Draft, Diagnostics> {
    let mut drafter = Drafter {
        sources,
        outline,
        project,
        scheduled: Vec::new(),
        draft: Draft { is_rust: true, ..Draft::default() },
        errors: Diagnostics::default(),
    };
    if sources.items.iter().all(|item| macro_name(item).or(services::trait_macro(item)).is_none()) {
        let error = Diagnostic::error("the sources have no item with a qwerq attribute");
        drafter.errors.push(error.help("add `#[qwerq::queue(\"name\")]` to a struct or enum"));
    }

    for item in &sources.items {
        if let Some(queue) = item.attributes.get(QUEUE, NAME) {
            drafter.add_queue(item, queue);
        } else if item.attributes.has(QUEUE, "") {
            let help = "write it as a literal, as in `#[qwerq::queue(\"orders\")]`";
            drafter.warn_of_omission(
                item,
                format!("skipped `{}`, whose queue has no name", item.name),
                help,
            );
        }
    }
    let Draft { queues, skipped, .. } = &mut drafter.draft;
    skipped.retain(|(name, _)| queues.iter().all(|queue| queue.name != *name));

    drafter.add_services();
    let reached = drafter.draft_scheduled(0);
    drafter.schedule_unreferenced();
    drafter.draft_scheduled(reached);
    drafter.report_skipped();

    if drafter.errors.has_errors() {
        // A skipped item may be the cause of an error.
        drafter.errors.0.append(&mut drafter.draft.omissions);
        return Err(drafter.errors);
    }
    Ok(drafter.draft)
}

struct Drafter<'a> {
    sources: &'a Sources,
    outline: &'a Outline,
    project: &'a Project,
    /// The items to draft, each with its path in the file.
    scheduled: Vec<(&'a Item, String)>,
    draft: Draft,
    errors: Diagnostics,
}

impl<'a> Drafter<'a> {
    fn history(&self) -> History<'a> {
        History { outline: self.outline, project: self.project }
    }

    fn add_queue(&mut self, item: &'a Item, queue: &str) {
        let declared = self.project.declared_type(queue, "message");
        let is_elsewhere = declared.is_some_and(|name| self.own_path(name).is_none());
        let reason = skip_reason(item, self.sources, self.project);
        if let Some(reason) = reason.or(is_elsewhere.then_some(OTHER_FILE)) {
            self.draft.skipped.push((queue.to_owned(), reason));
            return;
        }

        if !qwerq_proto::name::is_valid(queue) {
            let help = "use letters, digits, `.`, `_` and `-`, as in `orders.created`".to_owned();
            return self.report(item, format!("`{queue}` is not a valid queue name"), help);
        }

        let mut types = Vec::new();
        for (key, option) in [("message", "body"), ("reply", "reply"), ("result", "result")] {
            let default = (key == "message").then_some("Self");
            let Some(path) = item.attributes.get(QUEUE, option).or(default) else { continue };
            match self.field_type(item, &RustType::named(path), &Attributes::default()) {
                Ok(FieldType { element: Element::Local(path), .. }) => {
                    types.push((key, qualified(&self.outline.package, &path)));
                }
                Ok(FieldType { element: Element::Named(name), .. }) => {
                    if name.starts_with("google.protobuf.") {
                        self.draft.imports.extend(self.project.import_for(&name));
                    }
                    types.push((key, name));
                }
                Err(_) if self.project.declared_type(queue, key).is_some() => {}
                Err(Unknown { reason, remedy }) => {
                    self.report(item, format!("the {key} of `{queue}`: {reason}"), remedy);
                }
            }
        }

        match self.draft.queues.iter().find(|other| other.name == queue) {
            None => self.draft.queues.push(DraftQueue { name: queue.to_owned(), types }),
            Some(other) if other.types.first() == types.first() => {}
            Some(_) => self.report(
                item,
                format!("two types define the queue `{queue}`"),
                "add `subset` to the consumer's type".to_owned(),
            ),
        }
    }

    /// Schedules the types that no queue has led to, such as the requests of a handwritten
    /// service. If a queue
    /// was skipped, they may be part of its contract, so only those in the file are updated.
    fn schedule_unreferenced(&mut self) {
        for item in &self.sources.items {
            let full_name = match macro_name(item) {
                Some(MESSAGE | ENUMERATION) => self.full_name(item),
                _ => continue,
            };
            let Some(path) = self.own_path(&full_name) else { continue };
            let is_own = self.draft.skipped.is_empty()
                || (self.outline.types.contains_key(path)
                    && self.scheduled.iter().all(|(_, other)| other != path));
            if is_own && skip_reason(item, self.sources, self.project).is_none() {
                self.schedule(item, path);
            }
        }
    }

    /// Lists the annotated types that were not drafted. One that only a macro or an inner block
    /// contains is a warning, unless the user has written its contract.
    fn report_skipped(&mut self) {
        let sources = self.sources;
        for item in &sources.items {
            let is_drafted = self.scheduled.iter().any(|(other, _)| std::ptr::eq(*other, item));
            if !is_drafted && matches!(macro_name(item), Some(MESSAGE | ENUMERATION)) {
                self.draft.skipped_types.push(item.name.clone());
            }
        }

        for item in sources.hidden.iter().filter(|item| macro_name(item).is_some()) {
            let has_contract = skip_reason(item, sources, self.project).is_some()
                || match item.attributes.get(QUEUE, NAME) {
                    Some(queue) => self.project.declared_type(queue, "message").is_some(),
                    None => self.outline.types.contains_key(&item.name),
                };
            if has_contract {
                self.draft.skipped_types.push(item.name.clone());
                continue;
            }

            let queue = item.attributes.get(QUEUE, NAME).map(|name| format!(" of `{name}`"));
            let message = format!(
                "skipped the type `{}`{}, which is inside a macro or an inner block",
                item.name,
                queue.unwrap_or_default()
            );
            self.warn_of_omission(
                item,
                message,
                "move it to a module, or write its contract yourself",
            );
        }
    }

    /// Returns the protobuf type of an annotated item, and schedules it if this file defines it.
    fn reference(&mut self, item: &'a Item) -> Result<FieldType, Unknown> {
        let full_name = self.full_name(item);
        let (reason, remedy) = match self.own_path(&full_name) {
            Some(path) if skip_reason(item, self.sources, self.project).is_none() => {
                self.schedule(item, path);
                return Ok(FieldType::local(path));
            }
            Some(path) if self.outline.types.contains_key(path) => {
                return Ok(FieldType::local(path));
            }
            Some(_) => ("is a subset, or part of another contract", "use a complete type"),
            None if self.project.import_for(&full_name).is_some() => {
                return Ok(FieldType::named(&full_name));
            }
            None => (
                "is in another package, and no .proto file of the project defines it",
                "add that file, or change the name in the attribute",
            ),
        };
        Err(Unknown { reason: format!("`{full_name}` {reason}"), remedy: remedy.to_owned() })
    }

    fn schedule(&mut self, item: &'a Item, path: &str) {
        if !self.scheduled.iter().any(|(other, _)| std::ptr::eq(*other, item)) {
            self.scheduled.push((item, path.to_owned()));
        }
    }

    /// Returns an item's full name. Without a stated one, it is the type of the same name that the
    /// file defines or uses, or else a new top-level type.
    fn full_name(&self, item: &Item) -> String {
        if let Some(name) = stated_name(item, self.project) {
            return name.to_owned();
        }

        let package = &self.outline.package;
        if !self.outline.types.contains_key(&item.name) && macro_name(item) != Some(QUEUE) {
            for (path, declared) in &self.outline.types {
                for member in &declared.members {
                    match self.outline.field_type(path, member).map(|ty| ty.element) {
                        Some(used) if split_name(used.name()).1 != item.name => {}
                        Some(Element::Local(used)) if !self.is_variant_message(&used) => {
                            return qualified(package, &used);
                        }
                        Some(Element::Named(used))
                            if used.contains('.') && !used.contains("google.protobuf.") =>
                        {
                            return used;
                        }
                        _ => {}
                    }
                }
            }
        }
        qualified(package, &item.name)
    }

    /// Returns the path of a type that this file defines or should define.
    fn own_path<'n>(&self, full_name: &'n str) -> Option<&'n str> {
        let path = self.outline.path_in_package(full_name)?;
        let is_own =
            self.outline.types.contains_key(path) || self.project.import_for(full_name).is_none();
        is_own.then_some(path)
    }

    /// Drafts the scheduled items from index `next`, and those that they schedule in turn. Returns
    /// the index at which to continue.
    fn draft_scheduled(&mut self, mut next: usize) -> usize {
        while let Some((item, path)) = self.scheduled.get(next).cloned() {
            next += 1;
            let is_enum = macro_name(item) == Some(ENUMERATION);
            let members = match &item.body {
                Body::Struct(fields) => self.fields(item, &path, fields, &Attributes::default()),
                Body::Enum(variants) if is_enum => {
                    enum_values::values(item, variants, &path, self.outline.members(&path))
                }
                Body::Enum(variants) => {
                    let oneof = self.oneof_name(&path, variants);
                    self.variants(item, &path, &oneof, variants)
                }
                Body::Alias(_) | Body::Trait(_) => continue,
            };
            let doc = item.attributes.doc.clone();
            self.add_type(item, DraftType { path, is_enum, doc, members });
        }
        next
    }

    fn oneof_name(&self, path: &str, variants: &[Variant]) -> String {
        if let Some((name, _)) = self.outline.types.get(path).and_then(|old| old.oneofs.first()) {
            return name.clone();
        }

        let mut name = "kind".to_owned();
        while variants.iter().any(|variant| variant.name.to_snake_case() == name) {
            name += "_oneof";
        }
        name
    }

    /// Adds a type to the draft. Several items may describe it, provided that they agree.
    fn add_type(&mut self, item: &Item, new: DraftType) {
        for member in &new.members {
            if !is_identifier(&member.name) {
                let message =
                    format!("`{}.{}` is not a valid protobuf name", new.path, member.name);
                let help = "give it an ASCII identifier with `#[qwerq(name = \"..\")]`".to_owned();
                self.report(item, message, help);
            }
        }

        let Some(old) = self.draft.types.iter().find(|old| old.path == new.path) else {
            return self.draft.types.push(new);
        };
        let is_shared = |one: &Member| {
            new.members.iter().any(|other| one.name == other.name && one.ty == other.ty)
        };
        if old.members.len() != new.members.len() || !old.members.iter().all(is_shared) {
            self.report(
                item,
                format!("two different Rust types would both be `{}`", new.path),
                "give one another full name in its attribute, or add `subset` to it".to_owned(),
            );
        }
    }

    fn report(&mut self, item: &Item, message: String, help: String) {
        let file = self.sources.modules[item.module].file.display().to_string();
        self.errors.push(Diagnostic::error(message).at(file, None).help(help));
    }

    fn warn_of_omission(&mut self, item: &Item, message: String, help: &str) {
        let file = self.sources.modules[item.module].file.display().to_string();
        self.draft.omissions.push(Diagnostic::warning(message).at(file, None).help(help));
    }
}

const ELSEWHERE: &str = "its contract is defined elsewhere";
const OTHER_FILE: &str = "its contract is in another .proto file; to update it, name it in --out";

/// Returns the attribute that makes an item a message or enum.
fn macro_name(item: &Item) -> Option<&'static str> {
    [QUEUE, MESSAGE, ENUMERATION].into_iter().find(|name| item.attributes.has(name, ""))
}

/// Returns the full name that the item's attribute, or the table of its queue, states.
fn stated_name<'a>(item: &'a Item, project: &'a Project) -> Option<&'a str> {
    let attributes = &item.attributes;
    match attributes.get(QUEUE, NAME) {
        Some(queue) => project.declared_type(queue, "message").or(attributes.get(QUEUE, "message")),
        None => attributes.get(macro_name(item)?, NAME),
    }
}

/// Returns why an annotated item does not define its type, if it does not.
fn skip_reason(item: &Item, sources: &Sources, project: &Project) -> Option<&'static str> {
    let attribute = macro_name(item)?;
    let attributes = &item.attributes;
    let body = match attributes.get(QUEUE, "body").map(|body| sources.resolve(item.module, body)) {
        Some(Resolved::Item(body)) => body,
        _ => item,
    };
    if macro_name(body).is_some_and(|name| body.attributes.has(name, "subset")) {
        return Some("its type is a subset");
    }

    let queue = attributes.get(QUEUE, NAME).or(attributes.get(attribute, "queue"));
    let is_foreign = has_other_lock(item, attribute, sources, project)
        || queue.is_some_and(|queue| project.is_foreign(queue));
    is_foreign.then_some(ELSEWHERE)
}

/// Returns whether the item's attribute names another project's lock with `schema`.
fn has_other_lock(item: &Item, attribute: &str, sources: &Sources, project: &Project) -> bool {
    item.attributes.get(attribute, "schema").is_some_and(|schema| {
        let folder = sources.modules[item.module].crate_folder();
        real_path(&folder.join(schema.trim_end_matches(LOCK))) != project.folder
    })
}
