//! Brings a .proto file up to date with a draft.
//!
//! Members are matched by name. Existing ones keep their number, type, options and comments, new
//! ones are appended, and removed ones are reserved. Types are never deleted, so that their numbers
//! stay on record.

use std::collections::{BTreeMap, BTreeSet};

use super::draft::{Draft, DraftType, Element, FieldType, Label, Member, plain_scalar, split_name};
use super::editor::{Editor, block, comment};
use super::merge_services::ServiceMerge;
use super::numbers::Numbers;
use super::outline::{Declared, DeclaredMember, Outline};
use super::project::Project;
use crate::descriptor::qualified;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::infer::types::quoted;

/// The option with which the broker masks a field.
const MASKED: &str = "debug_redact = true";

/// The result of [`merge`].
pub(super) struct Merged {
    pub(super) proto: String,
    /// The warnings about conflicting types.
    pub(super) mismatches: Diagnostics,
    /// The members that were removed, such as `Order.note`.
    pub(super) removed: Vec<String>,
}

/// Updates the text, and adds a line for each change to `changes`. The text is only valid if no
/// error was added to `found`.
pub(super) fn merge(
    draft: &Draft,
    outline: &Outline,
    project: &Project,
    changes: &mut Vec<String>,
    found: &mut Diagnostics,
) -> Merged {
    let mut merge = Merge {
        is_rust: draft.is_rust,
        drafts: BTreeMap::new(),
        new_types: BTreeMap::new(),
        outline,
        project,
        editor: Editor::new(&outline.text),
        imports: draft.imports.iter().cloned().collect(),
        changes,
        found,
        mismatches: Diagnostics::default(),
        removed: Vec::new(),
    };
    for drafted in &draft.types {
        merge.drafts.insert(&drafted.path, drafted);
        merge.plan_type(&drafted.path);
    }

    for (path, declared) in &outline.types {
        let body = merge.body(path, declared);
        merge.editor.append(&declared.span, &body);
    }
    let mut new_types = merge.new_types_in("");
    let mut services = ServiceMerge {
        outline,
        project,
        editor: &mut merge.editor,
        imports: &mut merge.imports,
        changes: merge.changes,
        removed: &mut merge.removed,
    };
    new_types += &services.merge(&draft.services);
    merge.add_imports();

    let mut text = merge.editor.finish();
    if !new_types.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    Merged { proto: text + &new_types, mismatches: merge.mismatches, removed: merge.removed }
}

struct Merge<'a> {
    is_rust: bool,
    drafts: BTreeMap<&'a str, &'a DraftType>,
    /// The paths of the types to add, by their scope.
    new_types: BTreeMap<&'a str, Vec<&'a str>>,
    outline: &'a Outline,
    project: &'a Project,
    editor: Editor<'a>,
    imports: BTreeSet<String>,
    changes: &'a mut Vec<String>,
    found: &'a mut Diagnostics,
    mismatches: Diagnostics,
    removed: Vec<String>,
}

impl<'a> Merge<'a> {
    /// Notes that the file needs a type, and the messages that it is nested in.
    fn plan_type(&mut self, mut path: &'a str) {
        while !path.is_empty() && !self.outline.types.contains_key(path) {
            let scope = split_name(path).0;
            let siblings = self.new_types.entry(scope).or_default();
            if !siblings.contains(&path) {
                siblings.push(path);
            }
            path = scope;
        }
    }

    fn new_types_in(&mut self, scope: &str) -> String {
        let mut text = String::new();
        for path in self.new_types.remove(scope).unwrap_or_default() {
            let drafted = self.drafts.get(path).copied();
            let is_enum = drafted.is_some_and(|drafted| drafted.is_enum);
            let keyword = if is_enum { "enum" } else { "message" };
            self.changes.push(format!("+ {keyword} {path}"));

            let body = self.body(path, &Declared { is_enum, ..Declared::default() });
            text.push('\n');
            text += &comment(drafted.map_or("", |drafted| &drafted.doc));
            text += &block(keyword, split_name(path).1, &body);
        }
        text
    }

    /// Edits a type's existing members, and returns the lines to append to it.
    fn body(&mut self, path: &str, declared: &Declared) -> String {
        let Some(&drafted) = self.drafts.get(path) else { return self.new_types_in(path) };
        if drafted.is_enum != declared.is_enum {
            let error =
                Diagnostic::error(format!("`{path}` changed between a message and an enum"));
            self.found
                .push(error.help("give the new type, and the fields that hold it, new names"));
            return String::new();
        }
        self.editor.document(&declared.span, &drafted.doc);

        let mut added = Vec::new();
        for member in &drafted.members {
            match declared.members.iter().find(|old| old.name == member.name) {
                Some(old) => self.keep(path, old, member),
                None => added.push(member),
            }
        }

        let mut body = self.add(drafted, declared, &added);
        for old in &declared.members {
            if !drafted.members.iter().any(|member| member.name == old.name) {
                body += &self.reserve(path, old, &added);
            }
        }
        for (oneof, span) in &declared.oneofs {
            if !drafted.members.iter().any(|member| member.oneof.as_ref() == Some(oneof)) {
                body += &self.editor.remove(span);
            }
        }
        body += &self.release_names(path, declared, &added);
        body + &self.new_types_in(path)
    }

    fn keep(&mut self, path: &str, old: &DeclaredMember, member: &Member) {
        let place = qualified(path, &old.name);
        self.editor.document(&old.span, &member.doc);
        if old.oneof != member.oneof {
            let error = Diagnostic::error(format!("`{place}` moved into or out of a oneof"));
            self.found.push(error.help("give it a new name, or move it in the .proto file too"));
        }

        // An explicit `debug_redact = false` is the user's choice.
        if member.is_secret && !old.has_debug_redact {
            match old.has_options {
                true => self.editor.insert(old.words_end - 1, &format!(", {MASKED}")),
                false => self.editor.insert(old.words_end, &format!(" [{MASKED}]")),
            }
            self.changes.push(format!("~ {place} is masked"));
        }

        let Some(written) = self.outline.field_type(path, old) else { return };
        // Spare the user the import for a type that they wrote.
        self.import(&written);
        let Some(inferred) = &member.ty else { return };
        let was_message =
            matches!(&written.element, Element::Local(path) if !self.outline.types[path].is_enum);
        let is_no_message = matches!(inferred.element, Element::Named(_));
        let difference = format!(
            "`{place}` stays `{}`, although the model has `{}`",
            written.source(written.element.name()),
            inferred.source(inferred.element.name()),
        );

        if conflicts(&written, inferred) || (was_message && is_no_message) {
            let warning = Diagnostic::warning(difference).help(
                "another type would misread stored messages, so give the field a new name; if \
                 there are none, change its type in the .proto file",
            );
            self.mismatches.push(warning.clone());
            self.found.push(warning);
        } else if written.label == Label::Plain
            && inferred.label == Label::Optional
            && self.lacks_presence(&written.element)
        {
            self.editor.insert(old.span.start, "optional ");
            self.changes.push(format!("~ {place} is optional"));
        } else if !is_equivalent(&written.element, &inferred.element)
            || (written.label != inferred.label && self.lacks_presence(&written.element))
        {
            // The user may have chosen this type, so it is listed without a warning.
            self.changes.push(format!("= {difference}"));
        }
    }

    fn lacks_presence(&self, element: &Element) -> bool {
        match element {
            Element::Named(name) => plain_scalar(name).is_some(),
            Element::Local(path) => self.outline.types[path].is_enum,
        }
    }

    /// Appends new members to existing oneofs, and returns the source of all others.
    fn add(&mut self, drafted: &DraftType, declared: &Declared, added: &[&Member]) -> String {
        let path = &drafted.path;
        let full_name = qualified(&self.outline.package, path);
        let mut numbers =
            Numbers::new(&full_name, declared, &drafted.members, &self.project.locked);

        let mut body = String::new();
        for group in added.chunk_by(|one, next| one.oneof == next.oneof) {
            let mut lines = String::new();
            for member in group {
                match numbers.assign(member) {
                    Ok(number) => lines += &self.member_source(path, member, number),
                    Err(number) => self.found.push(number_taken(path, member, number)),
                }
            }

            let Some(oneof) = &group[0].oneof else {
                body += &lines;
                continue;
            };
            match declared.oneofs.iter().find(|(name, _)| name == oneof) {
                Some((_, span)) => self.editor.append(span, &lines),
                None => body += &block("oneof", oneof, &lines),
            }
        }
        body
    }

    fn member_source(&mut self, path: &str, member: &Member, number: i64) -> String {
        let name = &member.name;
        if self.outline.types.contains_key(path) {
            self.changes.push(format!("+ {path}.{name} = {number}"));
        }
        for finding in &member.findings {
            self.found.0.push(Diagnostic::warning(format!("`{path}.{name}`: {finding}")));
        }

        let mut source = comment(&member.doc);
        if let Some(ty) = &member.ty {
            self.import(ty);
            source += &ty.source(&self.reference(path, &ty.element));
            source.push(' ');
        }
        let json_name = member.json_name.as_ref().map(|key| format!("json_name = {}", quoted(key)));
        let options: Vec<_> =
            json_name.into_iter().chain(member.is_secret.then(|| MASKED.to_owned())).collect();
        match options.join(", ").as_str() {
            "" => format!("{source}{name} = {number};\n"),
            options => format!("{source}{name} = {number} [{options}];\n"),
        }
    }

    /// Returns the shortest name for a type inside `scope` that no nested type shadows.
    fn reference(&self, scope: &str, element: &Element) -> String {
        let Element::Local(path) = element else { return element.name().to_owned() };
        let mut outer = scope;
        while !outer.is_empty() && !path.starts_with(&format!("{outer}.")) {
            outer = split_name(outer).0;
        }
        let relative = path[outer.len()..].trim_start_matches('.');
        let first = relative.split('.').next().unwrap_or(relative);

        let mut inner = scope;
        while inner != outer {
            let shadow = qualified(inner, first);
            if self.drafts.contains_key(shadow.as_str()) || self.outline.types.contains_key(&shadow)
            {
                return format!(".{}", qualified(&self.outline.package, path));
            }
            inner = split_name(inner).0;
        }
        relative.to_owned()
    }

    /// Removes a member, and returns the lines that reserve its number and name.
    fn reserve(&mut self, path: &str, old: &DeclaredMember, added: &[&Member]) -> String {
        let DeclaredMember { name, number, .. } = old;
        if let Some(new) = added.iter().find(|new| self.could_be_rename(path, old, new)) {
            let error = Diagnostic::error(format!(
                "`{path}` lost `{name}` and gained `{}`, which may be a rename",
                new.name
            ));
            let outside = if old.oneof.is_some() { " outside its oneof" } else { "" };
            // A new name in the contract would change its JSON, which `apply` refuses by default.
            let rename = if self.is_rust {
                format!("add `#[qwerq(name = \"{name}\")]` in Rust")
            } else {
                "keep the old JSON key, as with pydantic's `alias`".to_owned()
            };
            self.found.push(error.help(format!(
                "for a rename, {rename}; for a removal, replace `{name}` in the .proto file with \
                 `reserved {number}; reserved \"{name}\";`{outside}"
            )));
        } else if *number == 0 {
            let error = Diagnostic::error(format!("`{path}` lost `{name}`, but needs a value 0"));
            let help =
                "keep the variant, or rename the value to end in `_UNSPECIFIED` in the .proto file";
            self.found.push(error.help(help));
        }

        self.changes.push(format!("- {path}.{name} = {number} is reserved"));
        self.removed.push(qualified(path, name));
        let comments = self.editor.remove(&old.span);
        format!("{comments}reserved {number};\nreserved \"{name}\";\n")
    }

    fn could_be_rename(&self, path: &str, old: &DeclaredMember, new: &Member) -> bool {
        if let Some(number) = new.number {
            return number == old.number;
        }
        let (Some(written), Some(inferred)) = (self.outline.field_type(path, old), &new.ty) else {
            return true;
        };
        if written.is_collection() != inferred.is_collection() {
            return false;
        }

        match (&written.element, &inferred.element) {
            // A variant's message is named after the variant, so it is renamed along with it.
            (Element::Local(old), Element::Local(new)) if !self.outline.types.contains_key(new) => {
                let old = self.outline.members(old);
                let new = self.drafts.get(new.as_str()).map_or(&[][..], |new| &new.members);
                let is_shared = |old: &&DeclaredMember| new.iter().any(|new| new.name == old.name);
                let shared = old.iter().filter(is_shared).count();
                // One must contain the other, but an empty message resembles only an empty one.
                shared == old.len().min(new.len()) && old.is_empty() == new.is_empty()
            }
            (old, new) => is_equivalent(old, new),
        }
    }

    /// Ends the reservation of names that have returned, and returns the comments to keep.
    fn release_names(&mut self, path: &str, declared: &Declared, added: &[&Member]) -> String {
        let mut comments = String::new();
        for (names, span) in &declared.reserved_names {
            let mut kept = Vec::new();
            for name in names {
                if added.iter().any(|member| member.name == *name) {
                    self.found.push(name_released(path, name));
                } else {
                    kept.push(quoted(name));
                }
            }

            if kept.is_empty() {
                comments += &self.editor.remove(span);
            } else if kept.len() < names.len() {
                self.editor.replace(span.clone(), &format!("reserved {};", kept.join(", ")));
            }
        }
        comments
    }

    fn import(&mut self, ty: &FieldType) {
        if let Element::Named(name) = &ty.element {
            self.imports.extend(self.project.import_for(name));
        }
    }

    fn add_imports(&mut self) {
        let mut lines = String::new();
        for import in &self.imports {
            // A project may import a file by a path that is relative to another folder.
            if !self
                .outline
                .imports
                .iter()
                .any(|old| format!("/{import}").ends_with(&format!("/{old}")))
            {
                lines += &format!("import {};\n", quoted(import));
            }
        }

        if !lines.is_empty() {
            let gap = if self.outline.imports.is_empty() { "\n" } else { "" };
            self.editor.insert_after(self.outline.header_end, &format!("{gap}{lines}"));
        }
    }
}

/// Whether the written type is the inferred one, or another encoding of the same values.
fn is_equivalent(written: &Element, inferred: &Element) -> bool {
    let names = (written.name(), inferred.name());
    written == inferred
        || plain_scalar(written.name()) == Some(inferred.name())
        || matches!(
            names,
            ("bytes", "string") | ("google.protobuf.Struct", "google.protobuf.Value")
        )
}

/// Whether a model's values cannot fit the written type. A deliberate choice, such as `bytes` for
/// a UUID or a `Timestamp` for a string, is no conflict.
fn conflicts(written: &FieldType, inferred: &FieldType) -> bool {
    let family = |ty: &FieldType| match plain_scalar(ty.element.name())? {
        "string" | "bytes" => Some("text"),
        "bool" => Some("bool"),
        _ => Some("number"),
    };
    match (family(written), family(inferred)) {
        (Some(old), Some(new)) => old != new || written.is_collection() != inferred.is_collection(),
        (Some(_), None) => matches!(inferred.element, Element::Local(_)),
        _ => {
            written.element == inferred.element
                && written.is_collection() != inferred.is_collection()
        }
    }
}

fn number_taken(path: &str, member: &Member, number: i64) -> Diagnostic {
    Diagnostic::error(format!("`{path}.{}` has the number {number}, which is taken", member.name))
        .help("give it a number that neither the .proto file nor qwerq.lock uses or reserves")
}

fn name_released(path: &str, name: &str) -> Diagnostic {
    Diagnostic::warning(format!(
        "`{path}.{name}` was removed earlier, and returns with a new number"
    ))
    .help("choose another name if the queue's compatibility rule covers JSON")
}
