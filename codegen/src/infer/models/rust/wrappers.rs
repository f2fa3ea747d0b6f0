//! Drafts the messages with one field that give presence to a list, a map or a `None`.
//!
//! `qwerq-macros/src/wrapped.rs` recognizes these messages, so the application needs no type for them.

use super::Drafter;
use super::field_types::Unknown;
use super::item::{Attributes, Item, RustType, SLICE, last_segment};
use crate::descriptor::qualified;
use crate::diagnostic::Diagnostic;
use crate::infer::message_name;
use crate::infer::models::draft::{
    DraftType, Element, FieldType, Label, Member, plain_scalar, split_name,
};

/// The end of the name of a wrapper around an `Option`, by which the macros recognize it.
const NULLABLE_SUFFIX: &str = "OrNull";

/// A field that is being drafted.
#[derive(Clone, Copy)]
pub(super) struct Place<'a, 'p> {
    pub(super) item: &'a Item,
    /// The path of its message.
    pub(super) message: &'p str,
    pub(super) name: &'p str,
    pub(super) attributes: &'p Attributes,
}

/// A message with a single field.
struct Wrapper {
    path: String,
    field: String,
    /// The type of that field before this run.
    earlier: Option<FieldType>,
}

impl<'a> Drafter<'a> {
    /// Maps a field's type, and wraps it if it is an `Option` of a list or map, or had a wrapper as
    /// `old`. With `has_default`, any container is wrapped, so that its absence can mean the default.
    pub(super) fn wrapped_type(
        &mut self,
        place: Place<'a, '_>,
        ty: &RustType,
        old: Option<&FieldType>,
        has_default: bool,
    ) -> Result<FieldType, Unknown> {
        let content = option_content(ty);
        let mut existing = old.and_then(|old| self.existing_wrapper(old));
        if let Some(content) = content {
            let mut nullable =
                existing.take_if(|wrapper| self.is_nullable(wrapper, place, content));
            if has_default {
                nullable = Some(self.new_wrapper(place, NULLABLE_SUFFIX));
            }
            if let Some(wrapper) = nullable {
                let inside = Place { message: &wrapper.path, name: &wrapper.field, ..place };
                let held = self.wrapped_type(inside, ty, wrapper.earlier.as_ref(), false)?;
                return Ok(self.add_wrapper(place.item, wrapper, held));
            }
        }

        let collection = content.unwrap_or(ty);
        if !is_container(collection) {
            return self.field_type(place.item, ty, place.attributes);
        }
        let held = self.field_type(place.item, collection, place.attributes)?;
        if !held.is_collection() {
            return self.field_type(place.item, ty, place.attributes);
        }

        let wrapper = match existing.filter(|wrapper| wrapper.can_hold(&held)) {
            Some(wrapper) => wrapper,
            None if content.is_none() && !has_default => return Ok(held),
            None if self.written_element(place.message, place.name).is_some() => {
                return Err(self.lacks_wrapper(place, old));
            }
            None if held.label == Label::Repeated => self.new_wrapper(place, "List"),
            None => self.new_wrapper(place, "Map"),
        };
        Ok(self.add_wrapper(place.item, wrapper, held))
    }

    /// Whether a new type `name` in `parent` would hide another one from a field in the file.
    pub(super) fn would_shadow(&self, parent: &str, name: &str) -> bool {
        let below = format!("{parent}.");
        let own = qualified(parent, name);
        if self.outline.types.contains_key(&own) {
            return false;
        }

        for (path, declared) in &self.outline.types {
            if path != parent && !path.starts_with(&below) {
                continue;
            }
            let mut types = declared.members.iter().filter_map(|member| member.written.as_ref());
            if types.any(|ty| ty.element.name().split('.').next() == Some(name)) {
                return true;
            }
        }
        false
    }

    /// Whether `wrapper` wraps the field's `Option`, instead of being the message for its `content`.
    fn is_nullable(&mut self, wrapper: &Wrapper, place: Place<'a, '_>, content: &RustType) -> bool {
        let (scope, name) = split_name(&wrapper.path);
        if scope != place.message || !name.ends_with(NULLABLE_SUFFIX) {
            return false;
        }
        let own = self.field_type(place.item, content, place.attributes);
        name != last_segment(&content.path)
            && !own.is_ok_and(|ty| ty.element.name() == wrapper.path)
    }

    fn existing_wrapper(&self, old: &FieldType) -> Option<Wrapper> {
        let Element::Local(path) = &old.element else { return None };
        let mut fields = self.history().fields(path).filter(|_| !old.is_collection())?;
        let (field, ty) = fields.pop_first().filter(|_| fields.is_empty())?;
        Some(Wrapper { path: path.clone(), field, earlier: Some(ty) })
    }

    fn new_wrapper(&self, place: Place<'_, '_>, suffix: &str) -> Wrapper {
        let mut stem = message_name(place.name);
        loop {
            let name = format!("{stem}{suffix}");
            let path = qualified(place.message, &name);
            if !self.outline.types.contains_key(&path) && !self.would_shadow(place.message, &name) {
                return Wrapper { path, field: "value".to_owned(), earlier: None };
            }
            stem += "Data";
        }
    }

    fn add_wrapper(&mut self, item: &Item, wrapper: Wrapper, held: FieldType) -> FieldType {
        let ty = FieldType::local(&wrapper.path).with_label(Label::Optional);
        let members = vec![Member { name: wrapper.field, ty: Some(held), ..Member::default() }];
        self.add_type(item, DraftType { path: wrapper.path, members, ..DraftType::default() });
        ty
    }

    /// Warns that an existing field has no room for `None`. The field then keeps its type.
    fn lacks_wrapper(&mut self, place: Place<'_, '_>, old: Option<&FieldType>) -> Unknown {
        let reason = "its type in the .proto file cannot hold an optional list or map".to_owned();
        let remedy = "give the field a new name, and keep the old one while messages have it";

        // A message of another file may be a wrapper, which the macros will check.
        let is_imported = old.is_some_and(|old| match &old.element {
            Element::Named(name) => !old.is_collection() && plain_scalar(name).is_none(),
            Element::Local(_) => false,
        });
        if !is_imported {
            let message = format!("`{}.{}`: {reason}", place.message, place.name);
            self.draft.mismatches.push(Diagnostic::warning(message).help(remedy));
        }
        Unknown { reason, remedy: remedy.to_owned() }
    }
}

impl Wrapper {
    /// Whether this wraps a list or map, instead of being the message for the items of `held`.
    fn can_hold(&self, held: &FieldType) -> bool {
        self.earlier.as_ref().is_some_and(FieldType::is_collection)
            && held.element.name() != self.path
    }
}

/// Whether a type is written as an option, list or map, none of which a oneof can hold directly.
pub(super) fn is_container(ty: &RustType) -> bool {
    let Some(inner) = ty.arguments.first() else { return false };
    match last_segment(&ty.path) {
        "Box" | "Arc" => is_container(inner),
        "Vec" | SLICE => inner.path != "u8",
        name => {
            ["Option", "VecDeque", "HashSet", "BTreeSet", "HashMap", "BTreeMap"].contains(&name)
        }
    }
}

/// Returns the `T` of an `Option<T>`.
pub(super) fn option_content(ty: &RustType) -> Option<&RustType> {
    ty.arguments.first().filter(|_| last_segment(&ty.path) == "Option")
}
