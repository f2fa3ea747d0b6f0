//! Describes the single values of a member, such as the elements of a list or the keys of a map,
//! and how each is converted.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Type;

use crate::definition::Definition;
use crate::lock::schema::{Field, FieldType, Message};
use crate::rust_type::{Pointer, is_primitive};
use crate::slot::{Content, Slot, field_wire_type, is_string};

/// A Rust type and the protobuf type that it must represent.
pub(super) struct Value<'a> {
    /// The type without `pointer`.
    pub(super) ty: &'a Type,
    /// The protobuf type. `None` for a oneof.
    pub(super) kind: Option<FieldType>,
    pub(super) via: Via<'a>,
    pub(super) pointer: Option<Pointer>,
    pub(super) is_unchecked: bool,
}

/// The way in which a value is converted.
pub(super) enum Via<'a> {
    /// `qwerq::Field`, with this wire type.
    Field(TokenStream),
    /// `Display` and `FromStr`.
    String,
    /// The encoding of a nested message.
    Payload,
    /// The encoding of the oneof with this name and these fields.
    Oneof(&'a str, &'a [&'a Field]),
}

impl<'a> Value<'a> {
    /// Returns a member's key, if it is a map, and its value.
    pub(super) fn all(slot: &'a Slot<'a>) -> impl Iterator<Item = Value<'a>> {
        Value::key(slot).into_iter().chain([Value::of(slot)])
    }

    pub(super) fn key(slot: &'a Slot<'a>) -> Option<Value<'a>> {
        let FieldType::Map(key, _) = slot.field()?.kind else { return None };
        let key = Value::of_kind(slot, slot.ty.key?, FieldType::Scalar(key));
        Some(Value { pointer: None, ..key })
    }

    pub(super) fn of(slot: &'a Slot<'a>) -> Value<'a> {
        match &slot.content {
            Content::Field(Field { kind: FieldType::Map(_, value), .. }) => {
                Value::of_kind(slot, slot.ty.inner, (**value).clone())
            }
            Content::Field(field) => Value::of_kind(slot, slot.ty.inner, field.kind.clone()),
            Content::Oneof(name, fields) => Value {
                ty: slot.ty.inner,
                kind: None,
                via: Via::Oneof(name, fields),
                pointer: slot.ty.pointer,
                is_unchecked: slot.member.unchecked,
            },
        }
    }

    fn of_kind(slot: &Slot<'_>, ty: &'a Type, kind: FieldType) -> Value<'a> {
        let is_unchecked = slot.member.unchecked;
        let via = if slot.member.as_string.is_some() && is_string(&kind) {
            Via::String
        } else if is_unchecked && kind.holds_messages() {
            Via::Payload
        } else {
            field_wire_type(&kind).map_or(Via::Payload, Via::Field)
        };
        Value { ty, kind: Some(kind), via, pointer: slot.ty.pointer, is_unchecked }
    }

    /// The value's type in the hidden wire type. Nested messages and oneofs stay encoded there, so
    /// that it does not depend on the user's types.
    pub(super) fn wire_type(&self) -> TokenStream {
        match &self.via {
            Via::Field(wire) => wire.clone(),
            Via::String => quote!(::std::string::String),
            Via::Payload | Via::Oneof(..) => quote!(::qwerq::__private::Encoded),
        }
    }

    /// The probe with the value's `SUPPORTED`, `to_wire` and `from_wire`.
    pub(super) fn converter(&self) -> TokenStream {
        let ty = self.ty;
        let wire = self.wire_type();
        match self.via {
            Via::Field(_) if self.may_be_implied() => {
                let probe = quote!(::qwerq::__private::probe);
                quote! {
                    #probe::First::<#ty, #wire, { #probe::Field::<#ty, #wire>::SUPPORTED }, { #probe::Implied::<#ty, #wire>::SUPPORTED }>
                }
            }
            Via::Field(_) | Via::Oneof(..) => {
                quote!(::qwerq::__private::probe::Field::<#ty, #wire>)
            }
            Via::String => {
                let probe = quote!(::qwerq::__private::probe::Text);
                quote!(#probe::<#ty, { #probe::<#ty, true>::SUPPORTED }>)
            }
            Via::Payload => quote!(::qwerq::__private::probe::Message::<#ty>),
        }
    }

    /// Whether the type may convert without `qwerq::Field`, as a plain enum does.
    fn may_be_implied(&self) -> bool {
        let Some(kind) = &self.kind else { return false };
        !is_primitive(self.ty) && (matches!(kind, FieldType::Enum(_)) || is_string(kind))
    }

    /// For a message or oneof, returns the probe with its `NAME`, and the name in the contract.
    pub(super) fn binding(
        &self,
        definition: &Definition<'_, Message>,
    ) -> Option<(TokenStream, String)> {
        let ty = self.ty;
        match (&self.via, &self.kind) {
            (Via::Oneof(oneof, _), _) => {
                let name = format!("{}.{oneof}", definition.of.name);
                Some((quote!(::qwerq::__private::probe::Oneof::<#ty>), name))
            }
            (_, Some(FieldType::Message(name) | FieldType::Group(name))) => {
                Some((quote!(::qwerq::__private::probe::Message::<#ty>), name.clone()))
            }
            _ => None,
        }
    }

    /// The names of the messages and enums that the value directly holds.
    pub(super) fn type_names(&self) -> impl Iterator<Item = &str> {
        let fields = match self.via {
            Via::Oneof(_, fields) => fields,
            _ => &[],
        };
        let kinds = self.kind.iter().chain(fields.iter().map(|field| &field.kind));
        kinds.filter_map(FieldType::type_name)
    }
}
