//! Maps a Rust field's type to the protobuf type that the macros accept for it.

use super::item::{ARRAY, Attributes, Body, Field, Item, RustType, SLICE, last_segment};
use super::known_types::protobuf_type;
use super::paths::Resolved;
use super::{Drafter, ENUMERATION, MESSAGE, ONEOF, macro_name};
use crate::infer::models::draft::{FieldType, Label, plain_scalar};

/// The maximum number of aliases and newtypes to follow, which ends a cycle.
pub(super) const HOPS_MAX: usize = 32;

/// Why a field has no protobuf type, and the remedy in Rust.
pub(super) struct Unknown {
    pub(super) reason: String,
    pub(super) remedy: String,
}

/// Where a type is written.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The item that `Self` means.
    item: &'a Item,
    module: usize,
    /// Whether `#[qwerq(string)]` applies.
    as_string: bool,
    hops: usize,
}

impl<'a> Drafter<'a> {
    /// Maps the type of a field of `item`, and schedules the items that it refers to.
    pub(super) fn field_type(
        &mut self,
        item: &'a Item,
        ty: &RustType,
        attributes: &Attributes,
    ) -> Result<FieldType, Unknown> {
        let as_string = attributes.has("qwerq", "string");
        let scope = Scope { item, module: item.module, as_string, hops: 0 };
        if let Some(module) = attributes.get("qwerq", "with") {
            let function = format!("{module}::to_wire");
            return match self.sources.resolve(item.module, &function) {
                Resolved::Item(Item { module, body: Body::Alias(wire), .. }) => {
                    self.map(wire, Scope { module: *module, ..scope })
                }
                _ => Err(Unknown {
                    reason: format!("`{function}` is not in the sources"),
                    remedy: "pass its folder with another --rust".to_owned(),
                }),
            };
        }

        let mut mapped = self.map(ty, scope)?;
        if let Some(name) = prost_type(attributes) {
            mapped.element = match plain_scalar(name) {
                Some(_) => FieldType::named(name).element,
                None => self.map(&RustType::named(name), scope)?.element,
            };
        }
        Ok(mapped)
    }

    /// Returns the `#[qwerq::oneof]` enum that a field holds, if any.
    pub(super) fn oneof_item(&self, module: usize, ty: &RustType) -> Option<&'a Item> {
        match (self.sources.resolve(module, &ty.path), ty.arguments.first()) {
            (Resolved::Item(item), _) => item.attributes.has(ONEOF, "").then_some(item),
            (Resolved::External(path), Some(inner)) => {
                let is_wrapper = matches!(last_segment(&path), "Option" | "Box" | "Arc");
                self.oneof_item(module, inner).filter(|_| is_wrapper)
            }
            (Resolved::External(_), None) => None,
        }
    }

    fn map(&mut self, ty: &RustType, scope: Scope<'a>) -> Result<FieldType, Unknown> {
        let path = match self.sources.resolve(scope.module, &ty.path) {
            _ if ty.path == "Self" => return self.reference(scope.item),
            Resolved::Item(_) if scope.as_string => return Ok(FieldType::named("string")),
            Resolved::Item(item) => return self.map_item(item, scope.hops),
            Resolved::External(path) => path,
        };

        match (last_segment(&path), ty.arguments.as_slice()) {
            ("Box" | "Arc" | "Cow" | "NonZero", [inner]) => self.map(inner, scope),
            ("Option", [inner]) => Ok(self.single(inner, scope)?.with_label(Label::Optional)),
            ("Vec" | SLICE | ARRAY, [inner]) if inner.path == "u8" => Ok(FieldType::named("bytes")),
            ("Vec" | "VecDeque" | "HashSet" | "BTreeSet" | SLICE, [inner, ..]) => {
                Ok(self.single(inner, scope)?.with_label(Label::Repeated))
            }
            ("HashMap" | "BTreeMap", [key, value, ..]) => self.map_entries(key, value, scope),
            _ if scope.as_string => Ok(FieldType::named("string")),
            (_, arguments) => {
                let argument = arguments.first().map_or("", |first| last_segment(&first.path));
                let name = protobuf_type(&path, argument).ok_or_else(|| unseen(&path))?;
                Ok(FieldType::named(&name))
            }
        }
    }

    /// Maps a type that must be a single value.
    fn single(&mut self, ty: &RustType, scope: Scope<'a>) -> Result<FieldType, Unknown> {
        let mapped = self.map(ty, scope)?;
        if mapped.label == Label::Plain {
            return Ok(mapped);
        }
        Err(Unknown {
            reason: format!(
                "`{}` cannot be inside another container, an alias or a newtype",
                ty.path
            ),
            remedy: "write out the alias, put it in a `#[qwerq::message]` struct, or add \
                     `#[qwerq(with = module)]`"
                .to_owned(),
        })
    }

    fn map_entries(
        &mut self,
        key: &RustType,
        value: &RustType,
        scope: Scope<'a>,
    ) -> Result<FieldType, Unknown> {
        let value = self.entry_part(value, scope)?;
        let key_type = self.entry_part(key, scope)?;
        let name = match plain_scalar(key_type.element.name()) {
            Some(name) if !matches!(name, "bytes" | "double" | "float") => name,
            _ if scope.as_string => "string",
            _ => {
                let reason = format!("`{}` cannot be the key of a protobuf map", key.path);
                return Err(Unknown { reason, remedy: CONVERT.to_owned() });
            }
        };
        Ok(value.with_label(Label::Map(name.to_owned())))
    }

    /// Maps a key or a value. `#[qwerq(string)]` applies only if it has no protobuf type otherwise.
    fn entry_part(&mut self, ty: &RustType, scope: Scope<'a>) -> Result<FieldType, Unknown> {
        match self.single(ty, Scope { as_string: false, ..scope }) {
            Err(_) if scope.as_string => self.single(ty, scope),
            native => native,
        }
    }

    fn map_item(&mut self, item: &'a Item, hops: usize) -> Result<FieldType, Unknown> {
        if macro_name(item).is_some() {
            return self.reference(item);
        }
        if hops == HOPS_MAX {
            return Err(unseen(&item.name));
        }

        let scope = Scope { item, module: item.module, as_string: false, hops: hops + 1 };
        match &item.body {
            Body::Alias(ty) => self.single(ty, scope),
            _ if derives_field(item) && item.attributes.has("qwerq", "string") => {
                Ok(FieldType::named("string"))
            }
            Body::Struct(_) if derives_field(item) => {
                let inner = newtype_field(item).ok_or_else(|| unseen(&item.name))?;
                let as_string = inner.attributes.has("qwerq", "string");
                self.single(&inner.ty, Scope { as_string, ..scope })
            }
            _ => self.map_conversion(item, scope),
        }
    }

    /// Maps a type by its handwritten `impl Field<W>`.
    fn map_conversion(&mut self, item: &'a Item, scope: Scope<'a>) -> Result<FieldType, Unknown> {
        let sources = self.sources;
        let mut found = None;
        for (module, contents) in sources.modules.iter().enumerate() {
            for (ty, wire) in &contents.conversions {
                let resolved = sources.resolve(module, &ty.path);
                let is_for_item =
                    matches!(resolved, Resolved::Item(other) if std::ptr::eq(other, item));
                if is_for_item && found.replace((module, wire)).is_some() {
                    let reason = format!("`{}` implements `Field` for several types", item.name);
                    return Err(Unknown { reason, remedy: "keep only one impl".to_owned() });
                }
            }
        }
        let (module, wire) = found.ok_or_else(|| unmarked(item))?;
        self.single(wire, Scope { module, ..scope })
    }
}

/// Returns the field that a struct with `#[derive(qwerq::Field)]` converts like.
pub(super) fn newtype_field(item: &Item) -> Option<&Field> {
    let Body::Struct(fields) = &item.body else { return None };
    let inner = fields.iter().find(|field| last_segment(&field.ty.path) != "PhantomData");
    inner.filter(|_| derives_field(item))
}

fn derives_field(item: &Item) -> bool {
    item.attributes.has("derive", "qwerq::Field") || item.attributes.has("derive", "Field")
}

const CONVERT: &str =
    "add `#[qwerq(string)]` if it has `Display` and `FromStr`, or `#[qwerq(with = module)]`";

fn unseen(path: &str) -> Unknown {
    Unknown {
        reason: format!("the protobuf type of `{path}` is unknown"),
        remedy: format!("{CONVERT}; or pass the folder that defines it with another --rust"),
    }
}

fn unmarked(item: &Item) -> Unknown {
    let attribute = match &item.body {
        Body::Enum(variants) if variants.iter().all(|one| one.fields.is_empty()) => ENUMERATION,
        Body::Struct(fields) if fields.len() == 1 && fields[0].name.is_none() => {
            "derive(qwerq::Field)"
        }
        _ => MESSAGE,
    };
    Unknown {
        reason: format!("`{}` has no qwerq attribute", item.name),
        remedy: format!("add `#[{attribute}]` to `{}`", item.name),
    }
}

/// Returns the scalar or the Rust enum that `#[prost(..)]` names for a field's values.
fn prost_type(attributes: &Attributes) -> Option<&str> {
    for key in ["map", "hash_map", "btree_map"] {
        if let Some(types) = attributes.get("prost", key) {
            let value = types.rsplit(',').next()?.trim();
            let name = value.trim_start_matches("enumeration(").trim_end_matches(')');
            return (name != "message").then_some(name);
        }
    }
    for argument in &attributes.arguments {
        if argument.attribute == "prost" && plain_scalar(&argument.key).is_some() {
            return Some(&argument.key);
        }
    }
    attributes.get("prost", "enumeration")
}
