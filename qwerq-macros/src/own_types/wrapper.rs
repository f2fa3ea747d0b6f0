//! Generates the conversions of a member that the contract holds in a [wrapper](crate::wrapped).

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use super::codec::Codec;
use super::conversion::{field_from_wire, field_to_wire, wire_struct};
use super::{Item, Layout};
use crate::wrapped::Wrapped;

/// Generates a closure that encodes a reference to the wrapper's contents.
pub(super) fn to_wire(wrapped: &Wrapped<'_>, owner: &Item<'_>) -> TokenStream {
    let item = describe(wrapped, owner);
    let wire = Codec::named_wire(&item, format_ident!("__Wrapper"));
    let declarations = [wire_struct(&wire), wire.message()];

    let place = &wrapped.slot.member.place;
    let value = field_to_wire(&wrapped.slot, &wire, &quote!((*__value)));
    quote! {
        |__value| {
            #(#declarations)*
            ::qwerq::__private::probe::Message::<__Wrapper>::to_wire(&__Wrapper { #place: #value })
        }
    }
}

/// Generates a closure that decodes the wrapper's contents.
pub(super) fn from_wire(wrapped: &Wrapped<'_>, owner: &Item<'_>) -> TokenStream {
    let item = describe(wrapped, owner);
    let wire = Codec::named_wire(&item, format_ident!("__Wrapper"));
    let declarations = [wire_struct(&wire), wire.message()];

    let place = &wrapped.slot.member.place;
    let ty = wrapped.slot.written;
    let value = field_from_wire(&wrapped.slot, &wire, &quote!(__wrapper.#place));
    quote! {
        |__value| {
            #(#declarations)*
            let __wrapper = ::qwerq::__private::probe::Message::<__Wrapper>::from_wire(__value)?;
            let __contents: #ty = #value;
            ::core::result::Result::Ok(__contents)
        }
    }
}

/// Describes the wrapper like a struct with one field.
fn describe<'a>(wrapped: &'a Wrapped<'a>, owner: &'a Item<'a>) -> Item<'a> {
    Item {
        ident: owner.ident,
        layout: Layout::Own,
        slots: std::slice::from_ref(&wrapped.slot),
        skipped: &[],
        definition: &wrapped.definition,
    }
}
