//! Generates the hidden wire type `__Wire`, and the conversions of the user's fields to and from it.
//!
//! A conversion fails with the path of the offending field. It substitutes a default only for an
//! absent field, and only if the slot has one.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;

use super::codec::Codec;
use super::layout::{Layout, Part, hide_if};
use super::value::{Value, Via};
use super::{Item, adapter, wrapper};
use crate::field::verify_text;
use crate::hygiene::unlinted;
use crate::member::Member;
use crate::rust_type::Wrapper;
use crate::slot::{Content, Slot};

/// Generates a struct's wire type, and implements `Payload` through it.
pub(super) fn of_struct(item: &Item<'_>, wire: &Codec<'_>) -> TokenStream {
    let mut encoded = Vec::new();
    let mut decoded = Vec::new();
    for slot in item.slots {
        let Member { cfgs, place, .. } = slot.member;
        let to_wire = field_to_wire(slot, wire, &quote!(self.#place));
        let from_wire = field_from_wire(slot, wire, &quote!(__wire.#place));
        encoded.push(quote!(#(#cfgs)* #place: #to_wire));
        decoded.push(quote!(#(#cfgs)* #place: #from_wire));
    }
    decoded.extend(item.skipped.iter().map(skipped_field));

    let mut tokens = wire_struct(wire);
    tokens.extend(field_impl(
        item,
        &quote!(__Wire),
        &quote!(::core::result::Result::Ok(__Wire { #(#encoded),* })),
        &quote!(::core::result::Result::Ok(Self { #(#decoded),* })),
    ));
    tokens.extend(payload_impls(item, &quote!(__Wire)));
    tokens
}

/// Declares the wire type of a struct or variant. Its fields have the places of the members.
pub(super) fn wire_struct(wire: &Codec<'_>) -> TokenStream {
    let name = &wire.target;
    let mut fields = Vec::new();
    for slot in wire.item.slots {
        let cfgs = &slot.member.cfgs;
        let place = unlinted(&slot.member.place);
        let ty = wire.wire_type(slot);
        fields.push(quote!(#(#cfgs)* #place: #ty));
    }
    quote!(struct #name { #(#fields),* })
}

/// Declares the wire type of a oneof.
pub(super) fn wire_enum(wire: &Codec<'_>) -> TokenStream {
    let mut variants = Vec::new();
    for slot in wire.item.slots {
        let cfgs = &slot.member.cfgs;
        let place = unlinted(&slot.member.place);
        let ty = wire.wire_type(slot);
        variants.push(quote!(#(#cfgs)* #place(#ty)));
    }
    quote!(enum __Wire { #(#variants),* })
}

/// Initialises a member that has `#[qwerq(skip)]`.
pub(super) fn skipped_field(Member { cfgs, place, ty, .. }: &Member<'_>) -> TokenStream {
    let default = quote_spanned!(ty.span()=> ::qwerq::__private::skipped::<#ty>());
    quote!(#(#cfgs)* #place: #default)
}

/// Implements `Payload` through the item's conversion to the prost message `wire`.
pub(super) fn payload_impls(item: &Item<'_>, wire: &TokenStream) -> TokenStream {
    let ident = item.ident;
    let condition = (item.layout == Layout::Either).then(|| Part::Message.converts(ident));
    let hidden = hide_if(&condition);
    quote! {
        #hidden
        #[automatically_derived]
        impl ::qwerq::payload::Encode for #ident where #condition {
            fn encode_payload(&self) -> ::core::result::Result<::std::vec::Vec<u8>, ::qwerq::FieldError> {
                ::qwerq::__private::encode_via::<Self, #wire>(self)
            }
        }

        #hidden
        #[automatically_derived]
        impl ::qwerq::payload::Payload for #ident where #condition {
            fn decode_payload(__payload: ::qwerq::Bytes) -> ::core::result::Result<Self, ::qwerq::prost::DecodeError> {
                ::qwerq::__private::decode_via::<Self, #wire>(__payload)
            }

            fn decode_nested(__payload: ::qwerq::Bytes) -> ::core::result::Result<Self, ::qwerq::FieldError> {
                ::qwerq::__private::decode_nested_via::<Self, #wire>(__payload)
            }
        }
    }
}

pub(super) fn field_impl(
    item: &Item<'_>,
    wire: &TokenStream,
    to_wire: &TokenStream,
    from_wire: &TokenStream,
) -> TokenStream {
    let ident = item.ident;
    quote! {
        #[doc(hidden)]
        #[automatically_derived]
        impl ::qwerq::Field<#wire> for #ident {
            fn to_wire(&self) -> ::core::result::Result<#wire, ::qwerq::FieldError> {
                #to_wire
            }

            fn from_wire(__wire: #wire) -> ::core::result::Result<Self, ::qwerq::FieldError> {
                #from_wire
            }
        }
    }
}

/// Converts the member at `place` to its wire type.
pub(super) fn field_to_wire(slot: &Slot<'_>, wire: &Codec<'_>, place: &TokenStream) -> TokenStream {
    if let Some(module) = &slot.member.with {
        return with_path(slot, &adapter::to_wire(module, slot, wire, place));
    }

    let containers = quote!(::qwerq::__private::containers);
    if let Some(wrapped) = &slot.wrapped {
        let contents = if wrapped.is_in_option {
            quote!(::core::option::Option::as_ref(&#place))
        } else {
            quote!(::core::option::Option::Some(&#place))
        };
        let encode = wrapper::to_wire(wrapped, wire.item);
        return with_path(slot, &quote!(#containers::optional(#contents, #encode)));
    }

    let name = slot.field().map_or("", |field| &field.name);
    let subject = format!("field `{name}` of {}", wire.item.definition.of.name);
    let value = value_to_wire(&Value::of(slot), &subject);
    let key = Value::key(slot).map(|key| value_to_wire(&key, &subject));
    let elements = slot.ty.borrow_container(place);
    let result = match (slot.ty.wrapper, wire.wrapper(slot)) {
        (Wrapper::Map, _) => quote!(#containers::map_to_wire(#elements, #key, #value)),
        (Wrapper::Vec, _) if slot.ty.is_hash_set() => {
            quote!(#containers::list(#elements, #value).map(#containers::sorted))
        }
        (Wrapper::Vec, _) => quote!(#containers::list(#elements, #value)),
        (Wrapper::Option, _) => quote!(#containers::optional(#place.as_ref(), #value)),
        (Wrapper::Plain, Wrapper::Option) => {
            quote!(#containers::optional(::core::option::Option::Some(&#place), #value))
        }
        (Wrapper::Plain, _) => quote!(#containers::single(&#place, #value)),
    };
    with_path(slot, &result)
}

/// Converts the wire field at `place` to the member's type.
pub(super) fn field_from_wire(
    slot: &Slot<'_>,
    wire: &Codec<'_>,
    place: &TokenStream,
) -> TokenStream {
    if let Some(module) = &slot.member.with {
        return with_path(slot, &adapter::from_wire(module, slot, wire, place));
    }

    let containers = quote!(::qwerq::__private::containers);
    let value = match &slot.wrapped {
        Some(wrapped) => wrapper::from_wire(wrapped, wire.item),
        None => value_from_wire(&Value::of(slot)),
    };
    if let Some(default) = &slot.default {
        let received = with_path(slot, &quote!(#containers::optional(#place, #value)));
        return quote! {
            match #received {
                ::core::option::Option::Some(__value) => __value,
                ::core::option::Option::None => #default,
            }
        };
    }
    if let Some(wrapped) = &slot.wrapped {
        let result = if wrapped.is_in_option {
            quote!(#containers::optional(#place, #value))
        } else if slot.ty.wrapper == Wrapper::Option {
            quote!(#containers::optional(#place, #value).map(::core::option::Option::flatten))
        } else {
            quote!(#containers::required(#place, #value))
        };
        return with_path(slot, &result);
    }

    let key = Value::key(slot).map(|key| value_from_wire(&key));
    let result = match (slot.ty.wrapper, wire.wrapper(slot), &slot.content) {
        (Wrapper::Map, ..) => quote!(#containers::map_from_wire(#place, #key, #value)),
        (Wrapper::Vec, ..) if !slot.ty.has_prost_container() => {
            quote!(#containers::list(#place, #value).map(::core::iter::FromIterator::from_iter))
        }
        (Wrapper::Vec, ..) => quote!(#containers::list(#place, #value)),
        (Wrapper::Option, ..) => quote!(#containers::optional(#place, #value)),
        (Wrapper::Plain, _, Content::Oneof(name, _)) => {
            quote!(#containers::required_oneof(#place, #name, #value))
        }
        (Wrapper::Plain, Wrapper::Option, _) => quote!(#containers::required(#place, #value)),
        (Wrapper::Plain, ..) => quote!(#containers::single(#place, #value)),
    };
    let allocate = slot.ty.outer_pointer.map(|pointer| quote!(.map(#pointer::new)));
    with_path(slot, &quote!(#result #allocate))
}

/// Unwraps a conversion's result. A oneof is not part of a path, because its fields belong to the
/// message.
pub(super) fn with_path(slot: &Slot<'_>, result: &TokenStream) -> TokenStream {
    match slot.field().map(|field| &field.name) {
        Some(name) => quote!(::qwerq::__private::in_field(#name, #result)?),
        None => quote!(#result?),
    }
}

/// Generates a closure that converts a reference to one value. `subject` names it in a warning.
fn value_to_wire(value: &Value<'_>, subject: &str) -> TokenStream {
    let converter = value.converter();
    let reference = if value.pointer.is_some() { quote!(&**__value) } else { quote!(__value) };
    match oneof_selection(value) {
        Some((converts, prost)) => quote! {
            |__value| #converts::oneof_to_wire(#reference, #converter::to_wire, |__value, __buf| <#prost>::encode(__value, __buf))
        },
        None if matches!(value.via, Via::String) => {
            let verify = verify_text(&quote!(#converter::verify), subject);
            quote!(|__value| #converter::to_wire(#reference) #verify)
        }
        None => quote!(|__value| #converter::to_wire(#reference)),
    }
}

/// Generates a closure that converts one value from its wire type.
fn value_from_wire(value: &Value<'_>) -> TokenStream {
    let converter = value.converter();
    let boxed = value.pointer.map(|pointer| quote!(.map(#pointer::new)));
    match oneof_selection(value) {
        Some((converts, prost)) => quote! {
            |__value| #converts::oneof_from_wire(__value, #converter::from_wire, |__field, __tag, __wire_type, __buf, __ctx| {
                <#prost>::merge(__field, __tag, __wire_type, __buf, __ctx)
            }) #boxed
        },
        None => quote!(|__value| #converter::from_wire(__value) #boxed),
    }
}

/// For a oneof, returns the `Converts` type that selects between its conversion and prost's
/// inherent methods, and a type that has those methods in both cases.
fn oneof_selection(value: &Value<'_>) -> Option<(TokenStream, TokenStream)> {
    let Via::Oneof(..) = value.via else { return None };
    let Value { ty, is_unchecked, .. } = value;
    let converter = value.converter();

    // An unbound type has been reported, and may have neither.
    let is_unbound = (!is_unchecked)
        .then(|| quote!(|| ::qwerq::__private::probe::Oneof::<#ty>::NAME.is_empty()));
    let converts = quote!(::qwerq::__private::Converts::<{ #converter::SUPPORTED #is_unbound }>);
    let prost =
        quote!(<#converts as ::qwerq::__private::Select<#ty, ::qwerq::__private::Encoded>>::Type);
    Some((converts, prost))
}
