//! Decides what a struct's field is when a message lacks it.
//!
//! A field that is added to an existing message gets presence if its serde default is not protobuf's
//! zero, and the macros then apply that default. One that older messages cannot fill is reported.
//! A message that seems new may have been inferred before, so its fields stay plain.

use super::field_types::{HOPS_MAX, Unknown, newtype_field};
use super::item::{ARRAY, Attributes, Body, Field, Item, RustType, last_segment};
use super::known_types::is_zero_by_default;
use super::paths::Resolved;
use super::wrappers::{Place, is_container};
use super::{Drafter, ENUMERATION, enum_values, macro_name};
use crate::descriptor::qualified;
use crate::infer::models::draft::{Element, FieldType, Label, plain_scalar};
use crate::infer::models::history::Fields;

const UNFILLED: &str = "older messages lack it, so they may be undecodable; make it an `Option`, or \
    add `#[serde(default)]` and mark it `optional` in the .proto file";
const UNFILLED_MESSAGE: &str = "older messages lack it, so they are undecodable, even if it has a \
    serde default; make it an `Option`";
const UNFILLED_MODULE: &str = "older messages lack it, and its module gets no default; let the \
    module convert to and from an `Option`";
const UNFILLED_TAGGED: &str = "older messages lack it, and a struct with prost tags gets no \
    default; make it an `Option`";

/// The source of a field's serde default.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SerdeDefault {
    /// The `Default` of the field's type.
    OfType,
    /// A function, whose result is unknown.
    Function,
}

/// What a type makes of a field that is not set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unset {
    /// The value of its `Default`.
    Default,
    /// Another value.
    Value,
    /// An error, as far as the sources tell.
    Undecodable,
}

impl<'a> Drafter<'a> {
    /// Maps a field of a struct or variant. Also returns a warning if messages that lack the field
    /// cannot be decoded. `earlier` are the fields that its message had before this run.
    pub(super) fn struct_field_type(
        &mut self,
        place: Place<'a, '_>,
        field: &Field,
        earlier: Option<&Fields>,
    ) -> Result<(FieldType, Option<&'static str>), Unknown> {
        let Place { item, attributes, .. } = place;
        let old = earlier.and_then(|fields| fields.get(place.name));
        let is_added = earlier.is_some() && old.is_none();
        if attributes.has("qwerq", "with") {
            let ty = self.field_type(item, &field.ty, attributes)?;
            let finding = (ty.label == Label::Plain).then_some(UNFILLED_MODULE);
            return Ok((ty, finding));
        }

        let default = self.serde_default(item, field);
        let unset = self.unset(&field.ty, item.module, attributes, 0);
        let needs_presence = match default {
            Some(SerdeDefault::OfType) => unset != Unset::Default,
            Some(SerdeDefault::Function) => true,
            None => false,
        };
        if attributes.has("prost", "tag") {
            let ty = self.field_type(item, &field.ty, attributes)?;
            return Ok((ty, needs_presence.then_some(UNFILLED_TAGGED)));
        }

        // A wrapper changes the field's JSON, so it is added only for the sake of older messages.
        let ty = self.wrapped_type(place, &field.ty, old, is_added && needs_presence)?;
        if ty.label == Label::Plain && self.is_message(&ty.element) {
            return Ok((ty, Some(UNFILLED_MESSAGE)));
        }

        let is_optional = match old {
            Some(old) => default.is_some() && old.label == Label::Optional,
            None => is_added && needs_presence,
        };
        if is_optional && ty.label == Label::Plain {
            return Ok((ty.with_label(Label::Optional), None));
        }

        let is_unfilled = ty.label == Label::Plain && unset == Unset::Undecodable;
        Ok((ty, is_unfilled.then_some(UNFILLED)))
    }

    /// Whether a field's type is neither a scalar nor one of the sources' enums.
    fn is_message(&self, element: &Element) -> bool {
        let full_name = match element {
            Element::Named(name) if plain_scalar(name).is_some() => return false,
            Element::Named(name) => name.trim_start_matches('.').to_owned(),
            Element::Local(path) => qualified(&self.outline.package, path),
        };
        let mut items = self.sources.items.iter();
        !items
            .any(|item| macro_name(item) == Some(ENUMERATION) && self.full_name(item) == full_name)
    }

    /// Returns the default of a field, which may come from the attribute of its struct.
    fn serde_default(&self, item: &Item, field: &Field) -> Option<SerdeDefault> {
        let is_of_type = if let Some(function) = field.attributes.get("serde", "default") {
            function.is_empty()
        } else {
            let function = item.attributes.get("serde", "default")?;
            let module = &self.sources.modules[item.module];
            let is_left_empty = |name: &String| module.is_empty_by_default(&item.name, name);
            function.is_empty()
                && (item.attributes.has("derive", "Default")
                    || field.name.as_ref().is_some_and(is_left_empty))
        };
        Some(if is_of_type { SerdeDefault::OfType } else { SerdeDefault::Function })
    }

    fn unset(&self, ty: &RustType, module: usize, attributes: &Attributes, hops: usize) -> Unset {
        let as_string = attributes.has("qwerq", "string");
        let path = match self.sources.resolve(module, &ty.path) {
            Resolved::Item(item) if !as_string && hops < HOPS_MAX => {
                return self.unset_item(item, hops + 1);
            }
            Resolved::Item(_) => return Unset::Undecodable,
            Resolved::External(path) => path,
        };

        match (last_segment(&path), ty.arguments.as_slice()) {
            _ if is_container(ty) => Unset::Default,
            ("Box" | "Arc" | "Cow", [inner]) => self.unset(inner, module, attributes, hops),
            (ARRAY, _) => Unset::Undecodable,
            ("String", _) => Unset::Default,
            (name, _) if !as_string && is_zero_by_default(name) => Unset::Default,
            _ => Unset::Undecodable,
        }
    }

    fn unset_item(&self, item: &Item, hops: usize) -> Unset {
        let attributes = &item.attributes;
        match &item.body {
            Body::Alias(ty) => self.unset(ty, item.module, attributes, hops),
            Body::Enum(variants) if macro_name(item) == Some(ENUMERATION) => {
                let full_name = self.full_name(item);
                let path = self.outline.path_in_package(&full_name).unwrap_or(&full_name);
                if enum_values::accepts_zero(item, variants, path, self.outline.members(path)) {
                    Unset::Value
                } else {
                    Unset::Undecodable
                }
            }
            _ if attributes.has("qwerq", "string") => Unset::Undecodable,
            _ => {
                let Some(inner) = newtype_field(item) else { return Unset::Undecodable };
                match self.unset(&inner.ty, item.module, &inner.attributes, hops) {
                    Unset::Default if !attributes.has("derive", "Default") => Unset::Value,
                    unset => unset,
                }
            }
        }
    }
}
