//! Generates the hidden wire type `__Wire`, and the conversions between it and the user's item.
//!
//! A conversion fails with the path of the offending field. It never substitutes a default.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;

use super::Item;
use super::codec::Codec;
use super::layout::{Layout, Part, hide_if};
use super::value::{Value, Via};
use crate::hygiene::unlinted;
use crate::member::Member;
use crate::rust_type::Wrapper;
use crate::slot::{Content, Slot};

/// Generates a struct's wire type, and implements `Payload` through it.
pub(super) fn of_struct(item: &Item<'_>, wire: &Codec<'_>) -> TokenStream {
    let ident = item.ident;
    let mut declarations = Vec::new();
    let mut encoded = Vec::new();
    let mut decoded = Vec::new();
    for slot in item.slots {
        let Member { cfgs, place, .. } = slot.member;
        let ty = wire.wire_type(slot);
        let to_wire = field_to_wire(slot, wire.wrapper(slot), &quote!(self.#place));
        let from_wire = field_from_wire(slot, wire.wrapper(slot), &quote!(__wire.#place));
        let declared = unlinted(place);
        declarations.push(quote!(#(#cfgs)* #declared: #ty));
        encoded.push(quote!(#(#cfgs)* #place: #to_wire));
        decoded.push(quote!(#(#cfgs)* #place: #from_wire));
    }

    for Member { cfgs, place, ty, .. } in item.skipped {
        let default = quote_spanned!(ty.span()=> ::qwerq::__private::skipped::<#ty>());
        decoded.push(quote!(#(#cfgs)* #place: #default));
    }

    let condition = (item.layout == Layout::Either).then(|| Part::Message.converts(ident));
    let hidden = hide_if(&condition);
    let field_impl = field_impl(
        item,
        &quote!(__Wire),
        &quote!(::core::result::Result::Ok(__Wire { #(#encoded),* })),
        &quote!(::core::result::Result::Ok(Self { #(#decoded),* })),
    );
    quote! {
        struct __Wire { #(#declarations),* }

        #field_impl

        #hidden
        #[automatically_derived]
        impl ::qwerq::payload::Encode for #ident where #condition {
            fn encode_payload(&self) -> ::core::result::Result<::std::vec::Vec<u8>, ::qwerq::FieldError> {
                ::qwerq::__private::encode_via::<Self, __Wire>(self)
            }
        }

        #hidden
        #[automatically_derived]
        impl ::qwerq::payload::Payload for #ident where #condition {
            fn decode_payload(__payload: ::qwerq::Bytes) -> ::core::result::Result<Self, ::qwerq::prost::DecodeError> {
                ::qwerq::__private::decode_via::<Self, __Wire>(__payload)
            }

            fn decode_nested(__payload: ::qwerq::Bytes) -> ::core::result::Result<Self, ::qwerq::FieldError> {
                ::qwerq::__private::decode_nested_via::<Self, __Wire>(__payload)
            }
        }
    }
}

/// Generates a oneof's wire type, and converts the oneof to and from its encoding.
pub(super) fn of_oneof(item: &Item<'_>, wire: &Codec<'_>) -> TokenStream {
    let mut declarations = Vec::new();
    let mut encoded = Vec::new();
    let mut decoded = Vec::new();
    for slot in item.slots {
        let Member { cfgs, place, .. } = slot.member;
        let ty = wire.wire_type(slot);
        let to_wire = field_to_wire(slot, Wrapper::Plain, &quote!((*__value)));
        let from_wire = field_from_wire(slot, Wrapper::Plain, &quote!(__value));
        let declared = unlinted(place);
        declarations.push(quote!(#(#cfgs)* #declared(#ty)));
        encoded.push(quote!(#(#cfgs)* Self::#place(__value) => __Wire::#place(#to_wire)));
        decoded.push(quote!(#(#cfgs)* __Wire::#place(__value) => Self::#place(#from_wire)));
    }

    let field_impl = field_impl(
        item,
        &quote!(::qwerq::__private::Encoded),
        &quote! {
            let __wire = match self { #(#encoded),* };
            ::core::result::Result::Ok(::qwerq::__private::Encoded::from_oneof(&__wire, __Wire::encode))
        },
        &quote! {
            let __wire = __wire.to_oneof(|__field, __tag, __wire_type, __buf, __ctx| __Wire::merge(__field, __tag, __wire_type, __buf, __ctx))?;
            ::core::result::Result::Ok(match __wire { #(#decoded),* })
        },
    );
    quote! {
        enum __Wire { #(#declarations),* }

        #field_impl
    }
}

fn field_impl(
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

/// Converts the member at `place` to its wire type, whose container is `wrapper`.
fn field_to_wire(slot: &Slot<'_>, wrapper: Wrapper, place: &TokenStream) -> TokenStream {
    let value = value_to_wire(&Value::of(slot));
    let key = Value::key(slot).map(|key| value_to_wire(&key));
    let containers = quote!(::qwerq::__private::containers);
    let result = match (slot.ty.wrapper, wrapper) {
        (Wrapper::Map, _) => quote!(#containers::map_to_wire(&#place, #key, #value)),
        (Wrapper::Vec, _) => quote!(#containers::list(&#place, #value)),
        (Wrapper::Option, _) => quote!(#containers::optional(#place.as_ref(), #value)),
        (Wrapper::Plain, Wrapper::Option) => {
            quote!(#containers::optional(::core::option::Option::Some(&#place), #value))
        }
        (Wrapper::Plain, _) => quote!(#containers::single(&#place, #value)),
    };
    with_path(slot, &result)
}

/// Converts the wire field at `place`, whose container is `wrapper`, to the member's type.
fn field_from_wire(slot: &Slot<'_>, wrapper: Wrapper, place: &TokenStream) -> TokenStream {
    let value = value_from_wire(&Value::of(slot));
    let key = Value::key(slot).map(|key| value_from_wire(&key));
    let containers = quote!(::qwerq::__private::containers);
    let result = match (slot.ty.wrapper, wrapper, &slot.content) {
        (Wrapper::Map, ..) => quote!(#containers::map_from_wire(#place, #key, #value)),
        (Wrapper::Vec, ..) => quote!(#containers::list(#place, #value)),
        (Wrapper::Option, ..) => quote!(#containers::optional(#place, #value)),
        (Wrapper::Plain, _, Content::Oneof(name, _)) => {
            quote!(#containers::required_oneof(#place, #name, #value))
        }
        (Wrapper::Plain, Wrapper::Option, _) => quote!(#containers::required(#place, #value)),
        (Wrapper::Plain, ..) => quote!(#containers::single(#place, #value)),
    };
    with_path(slot, &result)
}

/// Unwraps a conversion's result. A oneof is not part of a path, because its fields belong to the
/// message.
fn with_path(slot: &Slot<'_>, result: &TokenStream) -> TokenStream {
    match slot.field().map(|field| &field.name) {
        Some(name) => quote!(::qwerq::__private::in_field(#name, #result)?),
        None => quote!(#result?),
    }
}

/// Generates a closure that converts a reference to one value.
fn value_to_wire(value: &Value<'_>) -> TokenStream {
    let converter = value.converter();
    let reference = if value.is_boxed { quote!(&**__value) } else { quote!(__value) };
    match oneof_selection(value) {
        Some((converts, prost)) => quote! {
            |__value| #converts::oneof_to_wire(#reference, #converter::to_wire, |__value, __buf| <#prost>::encode(__value, __buf))
        },
        None => quote!(|__value| #converter::to_wire(#reference)),
    }
}

/// Generates a closure that converts one value from its wire type.
fn value_from_wire(value: &Value<'_>) -> TokenStream {
    let converter = value.converter();
    let boxed = value.is_boxed.then(|| quote!(.map(::std::boxed::Box::new)));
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
