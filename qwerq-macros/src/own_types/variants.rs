//! Generates the conversions between an enum and the encoding of its oneof.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::Ident;

use super::Item;
use super::codec::Codec;
use super::conversion::{
    field_from_wire, field_impl, field_to_wire, skipped_field, wire_enum, wire_struct, with_path,
};
use crate::member::Member;
use crate::slot::Slot;

/// The parts of an enum that a prost oneof cannot have.
pub(crate) struct Variants<'a> {
    /// The name of the oneof.
    pub(crate) oneof: &'a str,
    /// The variants that hold the fields of their member's message.
    pub(crate) inline: &'a [InlineVariant<'a>],
    /// The variant with `#[qwerq(other)]`.
    pub(crate) other: Option<&'a Ident>,
}

/// A variant that holds the fields of its member's message.
pub(crate) struct InlineVariant<'a> {
    /// The variant, described like a struct.
    pub(crate) item: Item<'a>,
    /// A pattern that binds each field to the variable named by the place of its member. It also
    /// constructs the variant from these variables.
    pub(crate) bindings: TokenStream,
}

/// Generates an enum's wire types, and implements `Field<Encoded>` through them.
pub(super) fn conversions(wire: &Codec<'_>, variants: &Variants<'_>) -> TokenStream {
    let mut tokens = wire_enum(wire);
    tokens.extend(wire.oneof());

    let mut encoded = Vec::new();
    let mut decoded = Vec::new();
    for (index, slot) in wire.item.slots.iter().enumerate() {
        let Member { cfgs, place, ident, .. } = slot.member;
        let inline = variants.inline.iter().find(|inline| Some(inline.item.ident) == *ident);
        let (pattern, to_wire, from_wire) = if let Some(InlineVariant { item, bindings }) = inline {
            let fields = Codec::named_wire(item, format_ident!("__Wire{index}"));
            tokens.extend([wire_struct(&fields), fields.message()]);
            let pattern = quote!(Self::#place { #bindings .. });
            (pattern, inline_to_wire(slot, &fields), inline_from_wire(slot, &fields, bindings))
        } else {
            let to_wire = field_to_wire(slot, wire, &quote!((*__value)));
            let value = field_from_wire(slot, wire, &quote!(__value));
            (quote!(Self::#place(__value)), to_wire, quote!(Self::#place(#value)))
        };
        encoded.push(quote!(#(#cfgs)* #pattern => __Wire::#place(#to_wire)));
        decoded.push(quote!(#(#cfgs)* __Wire::#place(__value) => #from_wire));
    }

    let mut other = quote!(::core::option::Option::None);
    if let Some(variant) = variants.other {
        let reason = format!(
            "`{}::{variant}` stands for an unknown member; forward the original payload instead",
            wire.item.ident
        );
        encoded.push(quote!(Self::#variant => return ::core::result::Result::Err(::qwerq::FieldError::new(#reason))));
        other = quote!(::core::option::Option::Some(Self::#variant));
    }

    let oneof = variants.oneof;
    tokens.extend(field_impl(
        wire.item,
        &quote!(::qwerq::__private::Encoded),
        &quote! {
            let __wire = match self { #(#encoded),* };
            ::core::result::Result::Ok(::qwerq::__private::Encoded::from_oneof(&__wire, __Wire::encode))
        },
        &quote! {
            __wire.to_variant(
                #oneof,
                #other,
                |__field, __tag, __wire_type, __buf, __ctx| __Wire::merge(__field, __tag, __wire_type, __buf, __ctx),
                |__wire| ::core::result::Result::Ok(match __wire { #(#decoded),* }),
            )
        },
    ));
    tokens
}

/// Encodes the bound fields of a variant as its member's message.
fn inline_to_wire(variant: &Slot<'_>, wire: &Codec<'_>) -> TokenStream {
    let name = &wire.target;
    let mut fields = Vec::new();
    for slot in wire.item.slots {
        let Member { cfgs, place, .. } = slot.member;
        let value = field_to_wire(slot, wire, &quote!((*#place)));
        fields.push(quote!(#(#cfgs)* #place: #value));
    }

    // The closure catches the fields' errors, so that their path gets the member's name.
    let result = quote! {
        ::qwerq::__private::containers::single((), |()| {
            ::qwerq::__private::probe::Message::<#name>::to_wire(&#name { #(#fields),* })
        })
    };
    with_path(variant, &result)
}

/// Decodes a variant from its member's message, which is in the variable `__value`.
fn inline_from_wire(variant: &Slot<'_>, wire: &Codec<'_>, bindings: &TokenStream) -> TokenStream {
    let name = &wire.target;
    let mut variables = TokenStream::new();
    for slot in wire.item.slots {
        let Member { cfgs, place, ty, .. } = slot.member;
        let value = field_from_wire(slot, wire, &quote!(__wire.#place));
        variables.extend(quote!(#(#cfgs)* let #place: #ty = #value;));
    }

    let place = &variant.member.place;
    let skipped = wire.item.skipped.iter().map(skipped_field);
    let result = quote! {
        ::qwerq::__private::probe::Message::<#name>::from_wire(__value).and_then(|__wire| {
            #variables
            ::core::result::Result::Ok(Self::#place { #bindings #(#skipped),* })
        })
    };
    with_path(variant, &result)
}
