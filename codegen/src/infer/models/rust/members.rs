//! Drafts the fields of a struct, and the oneof of an enum with data.

use heck::{ToSnakeCase, ToUpperCamelCase};

use super::field_types::Unknown;
use super::item::{Attributes, Body, Field, Item, NAME, Variant};
use super::wrappers::{Place, is_container, option_content};
use super::{Drafter, ONEOF};
use crate::descriptor::qualified;
use crate::diagnostic::Diagnostic;
use crate::infer::models::draft::{DraftType, Element, FieldType, Member, split_name};
use crate::infer::models::outline::DeclaredMember;

const UNFILLED_ONEOF: &str =
    "older messages lack it, so they are undecodable; put it in an `Option`";

impl<'a> Drafter<'a> {
    /// Drafts the fields of a struct or variant of `item`, for the message at `path`.
    pub(super) fn fields(
        &mut self,
        item: &'a Item,
        path: &str,
        fields: &[Field],
        inherited: &Attributes,
    ) -> Vec<Member> {
        let declared = self.outline.members(path);
        let earlier = self.history().fields(path);
        let mut members: Vec<Member> = Vec::new();
        for (index, field) in (0..).zip(fields) {
            if field.attributes.has("qwerq", "skip") || field.attributes.is_test_only() {
                continue;
            }
            if let Some(oneof) = self.oneof_item(item.module, &field.ty)
                && let Body::Enum(variants) = &oneof.body
            {
                let name = split_name(oneof.attributes.get(ONEOF, NAME).unwrap_or_default()).1;
                let variants = self.variants(oneof, path, name, variants);
                for variant in &variants {
                    self.check_serde_skip(item, path, &variant.name, &field.attributes);
                }
                let is_added = earlier.as_ref().is_some_and(|earlier| {
                    variants.iter().all(|variant| !earlier.contains_key(&variant.name))
                });
                if option_content(&field.ty).is_none() {
                    self.draft.required.insert(qualified(path, name), UNFILLED_ONEOF);
                    let warning = Diagnostic::warning(format!("`{path}.{name}`: {UNFILLED_ONEOF}"));
                    self.draft.findings.extend(is_added.then_some(warning));
                }
                members.extend(variants);
                continue;
            }

            let name = match (field.attributes.get("qwerq", "name"), &field.name) {
                (Some(name), _) => name.to_owned(),
                (None, Some(name)) => existing_name(name, declared).unwrap_or_else(|| name.clone()),
                (None, None) => tuple_field_name(index, fields.len(), declared),
            };
            self.check_serde_skip(item, path, &name, &field.attributes);
            let attributes = &combined(&field.attributes, inherited);
            let place = Place { item, message: path, name: &name, attributes };
            let (ty, finding) = match self.struct_field_type(place, field, earlier.as_ref()) {
                Ok((ty, finding)) => (Ok(ty), finding),
                Err(unknown) => (Err(unknown), None),
            };
            let mut member = self.member(item, path, name, ty, &field.attributes);
            if let Some(finding) = finding {
                self.draft.required.insert(qualified(path, &member.name), finding);
                let is_added = earlier.as_ref().is_some_and(|it| !it.contains_key(&member.name));
                member.findings.extend(is_added.then_some(finding));
            }
            members.push(member);
        }
        // `#[cfg]` can choose between two fields of one name.
        members.dedup_by(|one, other| one.name == other.name && one.ty == other.ty);
        members
    }

    /// Drafts one member of the oneof for each variant.
    pub(super) fn variants(
        &mut self,
        item: &'a Item,
        path: &str,
        oneof: &str,
        variants: &[Variant],
    ) -> Vec<Member> {
        let declared = self.outline.members(path);
        let mut members = Vec::new();
        for variant in variants {
            let attributes = &variant.attributes;
            if attributes.has("qwerq", "other") || attributes.is_test_only() {
                continue;
            }

            let default = variant.name.to_snake_case();
            let name = match attributes.get("qwerq", "name") {
                Some(name) => name.to_owned(),
                None => existing_name(&default, declared).unwrap_or(default),
            };
            self.check_serde_skip(item, path, &name, attributes);
            let ty = self.variant_type(item, path, &name, variant);
            let member = self.member(item, path, name, ty, attributes);
            members.push(Member { oneof: Some(oneof.to_owned()), ..member });
        }
        members
    }

    /// Returns the type of a variant's single value, or else drafts a message for its fields.
    fn variant_type(
        &mut self,
        item: &'a Item,
        parent: &str,
        name: &str,
        variant: &Variant,
    ) -> Result<FieldType, Unknown> {
        if let [Field { name: None, attributes, ty }] = &variant.fields[..] {
            let all = combined(attributes, &variant.attributes);
            if all.has("qwerq", "with") || !is_container(ty) {
                self.check_serde_skip(item, parent, name, attributes);
                return self.field_type(item, ty, &all);
            }
        }

        let path = match self.written_element(parent, name) {
            Some(Element::Local(path)) => path,
            Some(Element::Named(_)) => return Ok(FieldType::local(&variant.name)),
            None => self.unused_path(parent, &variant.name),
        };
        let members = self.fields(item, &path, &variant.fields, &variant.attributes);
        let is_tuple = variant.fields.iter().any(|field| field.name.is_none());
        let declared = self.outline.members(&path);
        if is_tuple && !declared.is_empty() && declared.len() != members.len() {
            self.report(
                item,
                format!("the tuple `{path}` has another length, so its fields may have moved"),
                "make it a struct variant with the field names of the .proto file; or, to append \
                 a field, write it into that file"
                    .to_owned(),
            );
        }

        let ty = FieldType::local(&path);
        self.add_type(item, DraftType { path, members, ..DraftType::default() });
        Ok(ty)
    }

    /// Names a new variant's message, avoiding a name that another member still uses.
    fn unused_path(&self, parent: &str, variant: &str) -> String {
        let mut path = qualified(parent, &variant.to_upper_camel_case());
        while self.is_variant_message(&path) || self.would_shadow(parent, split_name(&path).1) {
            path += "Data";
        }
        path
    }

    /// Whether the type at `path` is held by a oneof member of the message that it is nested in.
    pub(super) fn is_variant_message(&self, path: &str) -> bool {
        let parent = split_name(path).0;
        self.outline.members(parent).iter().any(|member| {
            member.oneof.is_some()
                && self.outline.field_type(parent, member) == Some(FieldType::local(path))
        })
    }

    pub(super) fn written_element(&self, path: &str, name: &str) -> Option<Element> {
        let member = self.outline.members(path).iter().find(|member| member.name == name)?;
        Some(self.outline.field_type(path, member)?.element)
    }

    /// Reports a member that serde has kept out of messages, such as a password, unless the .proto
    /// file or a prost tag shows that it is meant to be sent.
    fn check_serde_skip(&mut self, item: &Item, path: &str, name: &str, attributes: &Attributes) {
        let is_skipped =
            attributes.has("serde", "skip") || attributes.has("serde", "skip_serializing");
        let is_declared = self.written_element(path, name).is_some()
            || attributes.has("prost", "tag")
            || attributes.has("prost", "tags");
        if is_skipped && !is_declared {
            self.report(
                item,
                format!("`{path}.{name}`: serde skips it, but the contract would send it"),
                format!(
                    "to leave a field out, add `#[qwerq(skip)]`; to send it, write it into the \
                     message `{path}` in the .proto file"
                ),
            );
        }
    }

    /// Builds a member, and reports a type that neither the sources nor the file determine.
    fn member(
        &mut self,
        item: &Item,
        path: &str,
        name: String,
        ty: Result<FieldType, Unknown>,
        attributes: &Attributes,
    ) -> Member {
        match (&ty, self.written_element(path, &name)) {
            (Err(Unknown { reason, remedy }), None) => self.report(
                item,
                format!("`{path}.{name}`: {reason}"),
                format!(
                    "{remedy}; or write the field into the message `{path}` in the .proto file"
                ),
            ),
            (Ok(FieldType { element: Element::Local(new), .. }), Some(Element::Local(old)))
                if *new != old =>
            {
                self.report(
                    item,
                    format!("`{path}.{name}` is `{old}` in the .proto file, but `{new}` in Rust"),
                    format!(
                        "if you renamed the type, pass \"{}\" to its qwerq attribute, or rename it \
                         in the .proto file too; otherwise give the field a new name",
                        qualified(&self.outline.package, &old)
                    ),
                );
            }
            _ => {}
        }

        let number = attributes.get("prost", "tag").and_then(|tag| tag.parse::<u32>().ok());
        let doc = attributes.doc.clone();
        Member { name, doc, ty: ty.ok(), number: number.map(i64::from), ..Member::default() }
    }
}

/// Returns the declared spelling of a name, which may differ in case, such as `userId`.
pub(super) fn existing_name(name: &str, declared: &[DeclaredMember]) -> Option<String> {
    let camel = name.to_upper_camel_case();
    let exact = declared.iter().find(|old| old.name == name);
    let old =
        exact.or_else(|| declared.iter().find(|old| old.name.to_upper_camel_case() == camel))?;
    Some(old.name.clone())
}

/// Names a tuple's field. One that the user has renamed in the file is found by its number.
fn tuple_field_name(index: i64, count: usize, declared: &[DeclaredMember]) -> String {
    let name = format!("field_{index}");
    match declared {
        [] if count == 1 => "value".to_owned(),
        [only] if count == 1 => only.name.clone(),
        _ if declared.iter().any(|old| old.name == name) => name,
        _ => {
            declared.iter().find(|old| old.number == index + 1).map_or(name, |old| old.name.clone())
        }
    }
}

/// Adds a variant's attributes, such as `#[qwerq(string)]`, to those of its field.
fn combined(field: &Attributes, variant: &Attributes) -> Attributes {
    let mut combined = field.clone();
    combined.arguments.extend_from_slice(&variant.arguments);
    combined
}
