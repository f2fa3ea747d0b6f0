//! Pairs an untagged member with its part of the contract, and classifies its Rust type as far as
//! its tokens allow.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Type;

use crate::definition::Definition;
use crate::inference;
use crate::lock::schema::{Cardinality, Field, FieldType, Message, Scalar};
use crate::member::Member;
use crate::rust_type::{
    Pointer, RustType, Wrapper, is_builtin, is_bytes, is_primitive, is_range_checked, name_of,
    scalar_name, scalar_type,
};
use crate::wrapped::Wrapped;

/// A member and what it holds.
pub(crate) struct Slot<'a> {
    pub(crate) member: &'a Member<'a>,
    /// The member's type, or the part of it that a wrapper holds.
    pub(crate) written: &'a Type,
    /// The components of `written`.
    pub(crate) ty: RustType<'a>,
    pub(crate) content: Content<'a>,
    pub(crate) fit: Fit,
    /// The contents of the field's message, if that is a wrapper.
    pub(crate) wrapped: Option<Box<Wrapped<'a>>>,
    /// The expression that replaces an absent field.
    pub(crate) default: Option<TokenStream>,
}

/// The part of a message that a member holds.
pub(crate) enum Content<'a> {
    Field(&'a Field),
    /// A oneof's name and fields.
    Oneof(&'a str, Vec<&'a Field>),
}

/// How a Rust type relates to the type that prost uses. A compound type has the greatest fit of its
/// parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    /// It is prost's type.
    Prost,
    /// It is a bare name, which may be an alias, a prost message or the application's own type.
    Unknown,
    /// It needs a conversion.
    Own,
    /// No conversion applies.
    Mismatch,
}

impl<'a> Slot<'a> {
    pub(crate) fn new(member: &'a Member<'a>, content: Content<'a>) -> Slot<'a> {
        Slot::with_type(member, member.ty, content)
    }

    /// Pairs a struct's member with a field of `message`.
    ///
    /// The member's default applies only if the contract records the field's absence apart from
    /// every value that can be sent. So it never replaces a zero, an empty list or a `None`. Nor does
    /// it replace a missing message: a member without `Option` is how a struct requires one.
    pub(crate) fn of_field(
        member: &'a Member<'a>,
        field: &'a Field,
        message: &Definition<'a, Message>,
    ) -> Slot<'a> {
        let mut slot = Slot::of_part(member, member.ty, field, message);
        if let Some(wrapped) = &slot.wrapped {
            if !wrapped.is_in_option {
                slot.default.clone_from(&member.default);
            }
        } else if member.default.is_some()
            && member.with.is_none()
            && slot.ty.wrapper == Wrapper::Plain
            && !field.kind.holds_messages()
            && message.declares_optional(field)
        {
            slot.default.clone_from(&member.default);
            slot.fit = field_fit(member, &slot.ty, field, true);
        }
        slot
    }

    /// Pairs a member's type, or the part of it that a wrapper holds, with a field of `message`.
    pub(crate) fn of_part(
        member: &'a Member<'a>,
        written: &'a Type,
        field: &'a Field,
        message: &Definition<'a, Message>,
    ) -> Slot<'a> {
        let mut slot = Slot::with_type(member, written, Content::Field(field));
        if let Some(wrapped) = Wrapped::find(member, written, field, message) {
            slot.fit = wrapped.slot.fit.max(Fit::Own);
            slot.wrapped = Some(Box::new(wrapped));
        }
        slot
    }

    fn with_type(member: &'a Member<'a>, written: &'a Type, content: Content<'a>) -> Slot<'a> {
        let ty = match content {
            Content::Field(field) => member_type(written, Some(field)),
            Content::Oneof(..) => member_type(written, None),
        };
        let fit = match &content {
            _ if member.with.is_some() => Fit::Own,
            Content::Field(field) => field_fit(member, &ty, field, false),
            Content::Oneof(..) => oneof_fit(member, &ty),
        };
        Slot { member, written, ty, content, fit, wrapped: None, default: None }
    }

    /// Returns the slot inside all wrappers, and its message. `message` is this slot's.
    pub(crate) fn unwrapped<'s>(
        &'s self,
        message: &'s Definition<'s, Message>,
    ) -> (&'s Slot<'s>, &'s Definition<'s, Message>) {
        match &self.wrapped {
            Some(wrapped) => wrapped.slot.unwrapped(&wrapped.definition),
            None => (self, message),
        }
    }

    /// The field, unless the member holds a oneof.
    pub(crate) fn field(&self) -> Option<&'a Field> {
        match self.content {
            Content::Field(field) => Some(field),
            Content::Oneof(..) => None,
        }
    }

    /// The field numbers that the member decodes.
    pub(crate) fn numbers(&self) -> Vec<u32> {
        match &self.content {
            Content::Field(field) => vec![field.number],
            Content::Oneof(_, fields) => fields.iter().map(|field| field.number).collect(),
        }
    }

    /// Whether the member has prost arguments that only prost's derive honours.
    pub(crate) fn needs_derive(&self) -> bool {
        let Some(field) = self.field() else { return false };
        let prost = &self.member.prost;
        let has_bytes_default =
            field.default.is_some() && field.kind == FieldType::Scalar(Scalar::Bytes);
        let is_enum_map_with_alias = prost.enumeration().is_some() && self.fit == Fit::Unknown;

        prost.label.is_some_and(|(_, label)| label != field.cardinality)
            || prost.packed.is_some_and(|(_, packed)| packed != field.packed)
            || prost.default.is_some()
            || has_bytes_default
            || is_enum_map_with_alias
    }
}

/// Splits a member's type for its field, if it has one.
///
/// An application may have its own `HashSet<T>` or `Arc<T>` that implements `qwerq::Field`. A macro
/// sees only the name, so it leaves such a type whole wherever the compiler can find the conversion.
pub(crate) fn member_type<'i>(written: &'i Type, field: Option<&Field>) -> RustType<'i> {
    let mut ty = RustType::of(written);
    let Some(field) = field else { return ty };
    let kind = match &field.kind {
        FieldType::Map(_, value) => value,
        kind => kind,
    };
    if field_wire_type(kind).is_none() {
        return ty;
    }

    if field.cardinality != Cardinality::Repeated && !ty.has_prost_container() {
        ty = RustType::single(written);
    }
    if ty.pointer == Some(Pointer::Arc) {
        ty.keep_pointer();
    }
    ty
}

fn oneof_fit(member: &Member<'_>, ty: &RustType<'_>) -> Fit {
    match ty.wrapper {
        Wrapper::Vec | Wrapper::Map => Fit::Mismatch,
        Wrapper::Plain => Fit::Own,
        Wrapper::Option if ty.pointer.is_some() => Fit::Own,
        Wrapper::Option if member.unchecked => Fit::Prost,
        Wrapper::Option => Fit::Unknown,
    }
}

fn field_fit(member: &Member<'_>, ty: &RustType<'_>, field: &Field, has_default: bool) -> Fit {
    if member.prost.kind.as_ref().is_some_and(|(_, written)| !written.is(&field.kind)) {
        return Fit::Mismatch;
    }

    let is_mandatory = ty.wrapper == Wrapper::Plain
        && field.cardinality == Cardinality::Optional
        && field.kind.holds_messages();
    let container = if ty.wrapper == inference::wrapper(member, field) {
        if ty.has_prost_container() { Fit::Prost } else { Fit::Own }
    } else if is_mandatory || has_default {
        Fit::Own
    } else {
        return Fit::Mismatch;
    };

    let prost_allows_box = matches!(field.kind, FieldType::Message(_) | FieldType::Group(_));
    let pointer = match ty.pointer {
        None => Fit::Prost,
        Some(Pointer::Box) if prost_allows_box => Fit::Prost,
        Some(_) => Fit::Own,
    };

    let contents = match (&field.kind, ty.key) {
        (FieldType::Map(key, value), Some(key_type)) => {
            let key = value_fit(member, key_type, &FieldType::Scalar(*key));
            key.max(value_fit(member, ty.inner, value))
        }
        (kind, _) => value_fit(member, ty.inner, kind),
    };
    container.max(pointer).max(contents)
}

fn value_fit(member: &Member<'_>, ty: &Type, kind: &FieldType) -> Fit {
    let name = name_of(ty);
    match kind {
        _ if member.as_string.is_some() && is_string(kind) => Fit::Own,
        FieldType::Scalar(Scalar::Bytes) if is_bytes(ty) => Fit::Prost,
        FieldType::Scalar(scalar) if name.as_deref() == Some(scalar_name(*scalar)) => Fit::Prost,
        FieldType::Scalar(scalar) if scalar.is_integer() && is_range_checked(ty) => Fit::Own,
        FieldType::Enum(_) if name.as_deref() == Some("i32") => Fit::Prost,
        FieldType::Scalar(_) | FieldType::Enum(_) if is_primitive(ty) || is_bytes(ty) => {
            Fit::Mismatch
        }
        FieldType::Scalar(Scalar::Bytes) | FieldType::Enum(_) => Fit::Own,
        FieldType::Scalar(_) if is_builtin(ty) => Fit::Own,
        FieldType::Scalar(_) => Fit::Unknown,
        FieldType::Message(message) if message.starts_with("google.protobuf.") => {
            well_known_fit(member, ty)
        }
        FieldType::Message(_) | FieldType::Group(_) if is_builtin(ty) => Fit::Mismatch,
        FieldType::Message(_) | FieldType::Group(_) if member.unchecked => Fit::Prost,
        FieldType::Message(_) | FieldType::Group(_) => Fit::Unknown,
        FieldType::Map(..) => Fit::Mismatch,
    }
}

fn well_known_fit(member: &Member<'_>, ty: &Type) -> Fit {
    let is_from_prost = matches!(ty, Type::Path(path)
        if path.path.segments.iter().any(|segment| segment.ident == "prost_types"));
    if member.unchecked || is_from_prost || is_bytes(ty) {
        return Fit::Prost;
    }

    match name_of(ty).as_deref() {
        Some("SystemTime") => Fit::Own,
        // The standard library and prost both have a `Duration`.
        Some("Duration") => Fit::Unknown,
        _ if is_range_checked(ty) => Fit::Own,
        _ if is_primitive(ty) => Fit::Prost,
        Some(_) => Fit::Unknown,
        None => Fit::Own,
    }
}

/// Whether values of this kind are converted to and from a `String`.
pub(crate) fn is_string(kind: &FieldType) -> bool {
    match kind {
        FieldType::Scalar(scalar) => *scalar == Scalar::String,
        FieldType::Message(name) => name == "google.protobuf.StringValue",
        FieldType::Map(key, value) => *key == Scalar::String || is_string(value),
        FieldType::Enum(_) | FieldType::Group(_) => false,
    }
}

/// Returns the `W` in `qwerq::Field<W>` for one value, or `None` if it is a message that `qwerq`
/// has no type for.
pub(crate) fn field_wire_type(kind: &FieldType) -> Option<TokenStream> {
    let message = match kind {
        FieldType::Scalar(scalar) => return Some(scalar_type(*scalar)),
        FieldType::Enum(_) => return Some(quote!(i32)),
        FieldType::Message(name) => name.strip_prefix("google.protobuf.")?,
        FieldType::Group(_) | FieldType::Map(..) => return None,
    };

    Some(match message {
        "Any" | "Duration" | "FieldMask" | "ListValue" | "Struct" | "Timestamp" | "Value" => {
            let name = quote::format_ident!("{message}");
            quote!(::qwerq::prost_types::#name)
        }
        "Empty" => quote!(()),
        wrapper => scalar_type(Scalar::named(&wrapper.strip_suffix("Value")?.to_lowercase())?),
    })
}
