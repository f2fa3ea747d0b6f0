//! Generates const assertions that a Rust type represents the expected protobuf type. Macros see
//! only tokens, so the compiler has to make these checks.
//!
//! Each assertion has the span of the user's type, so that the error points there.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::spanned::Spanned;

use crate::diagnostics::code;

/// Asserts that `ty` represents the message `name`. `expectation` starts the error message.
pub(crate) fn is_message(ty: &impl ToTokens, name: &str, expectation: &str) -> TokenStream {
    is_named(ty, &quote!(MessageType), name, expectation)
}

/// Asserts that `ty` represents the enum `name`.
pub(crate) fn is_enum(ty: &impl ToTokens, name: &str, expectation: &str) -> TokenStream {
    is_named(ty, &quote!(EnumType), name, expectation)
}

/// Asserts that `ty` represents the oneof `name`.
pub(crate) fn is_oneof(ty: &impl ToTokens, name: &str, expectation: &str) -> TokenStream {
    is_named(ty, &quote!(OneofType), name, expectation)
}

fn is_named(ty: &impl ToTokens, of: &TokenStream, name: &str, expectation: &str) -> TokenStream {
    let before = format!("{expectation}; `{}` is ", code(ty));
    quote_spanned! {ty.span()=>
        const _: () = {
            const NAME: &str = <#ty as ::qwerq::#of>::NAME;
            const PARTS: &[&str] = &[#before, NAME];
            const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
            if !::qwerq::__private::is_same(NAME, #name) {
                ::core::panic!("{}", ::qwerq::__private::text(TEXT));
            }
        };
    }
}

/// Asserts that `ty` is `expected` or an alias of it.
pub(crate) fn is_type(ty: &impl ToTokens, expected: &TokenStream) -> TokenStream {
    quote_spanned! {ty.span()=>
        const _: fn(#ty) -> #expected = |value| value;
    }
}
