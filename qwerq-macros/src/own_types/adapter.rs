//! Generates the conversions of a member with `#[qwerq(with = module)]`.
//!
//! The calls have the span of the module's path, so that a wrong signature is reported there.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::Path;
use syn::spanned::Spanned;

use super::check::{expectation, report_first};
use super::codec::Codec;
use crate::assertion;
use crate::diagnostics::code;
use crate::slot::Slot;

/// Generates the `Result` of converting the member at `place` to its wire type.
pub(super) fn to_wire(
    module: &Path,
    slot: &Slot<'_>,
    wire: &Codec<'_>,
    place: &TokenStream,
) -> TokenStream {
    let ty = wire.wire_type(slot);
    let reference = quote!(&#place);
    let result = quote_spanned! {module.span()=>
        #module::to_wire(#reference).and_then(::qwerq::__private::adapted::Adapted::into_field)
    };
    quote!(::core::convert::identity::<::core::result::Result<#ty, _>>(#result))
}

/// Generates the `Result` of converting the wire field at `place` to the member's type.
pub(super) fn from_wire(
    module: &Path,
    slot: &Slot<'_>,
    wire: &Codec<'_>,
    place: &TokenStream,
) -> TokenStream {
    let received = quote!(::core::result::Result::Ok(#place));
    let assertion = assert_binding(module, slot, wire);
    let result = quote_spanned! {module.span()=>
        #received.and_then(::qwerq::__private::adapted::Adapted::from_field).and_then(#module::from_wire)
    };
    quote!({ #assertion #result })
}

/// Asserts that the module converts to the field's own message or enum, and not to another one.
fn assert_binding(module: &Path, slot: &Slot<'_>, wire: &Codec<'_>) -> Option<TokenStream> {
    let name = slot.field()?.kind.type_name()?;
    let definition = wire.item.definition;
    let expectation = expectation(slot, definition);

    let before = format!("{expectation}; `{}` converts to ", code(module));
    let differs =
        quote!(!__BINDING.0.is_empty() && !::qwerq::__private::is_same(__BINDING.0, #name));
    let has_name = report_first(module, &[(differs, quote!(#before, __BINDING.0))]);
    let expected = definition.scope().expected(name);
    let has_outline = assertion::has_outline(module, &quote!(__Bound), &expected, &expectation);

    let own = slot.member.ty;
    let ty = wire.wire_type(slot);
    Some(quote! {
        const __BINDING: ::qwerq::__private::adapted::Binding =
            ::qwerq::__private::adapted::binding::<#own, #ty, _, _>(#module::from_wire);
        struct __Bound;
        impl __Bound {
            const OUTLINE: ::qwerq::__private::Outline = __BINDING.1;
        }
        #has_name
        #has_outline
    })
}
