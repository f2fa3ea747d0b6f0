//! Generates const assertions that a Rust type represents the expected protobuf type. Macros see
//! only tokens, so the compiler has to make these checks.
//!
//! Each assertion has the span of the user's type, so that the error points there.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::spanned::Spanned;

use crate::diagnostics::code;
use crate::lock::schema::{Cardinality, Field, FieldType};
use crate::member::Member;
use crate::outline::Scope;

/// Asserts that `ty` represents the message `name`. `expectation` starts the error message.
pub(crate) fn is_message(
    ty: &impl ToTokens,
    scope: Scope<'_>,
    name: &str,
    expectation: &str,
) -> TokenStream {
    matches(ty, &quote!(MessageType), name, &scope.expected(name), expectation)
}

/// Asserts that `ty` represents the enum `name`, and that `as i32` yields the contract's numbers.
pub(crate) fn is_enum(
    ty: &impl ToTokens,
    scope: Scope<'_>,
    name: &str,
    expectation: &str,
) -> TokenStream {
    let is_bound = matches(ty, &quote!(EnumType), name, &scope.expected(name), expectation);
    let what = format!("`{}` has `own_numbers`: use it as the field's type, not `i32`", code(ty));
    let check = fail_if(&quote!(::qwerq::__private::probe::Enum::<#ty>::HAS_OWN_NUMBERS), ty);
    quote! {
        #is_bound
        const _: () = {
            use ::qwerq::__private::probe::Fallback as _;
            const TEXT: &[u8] = #what.as_bytes();
            #check
        };
    }
}

/// Asserts that the accessor of an `i32` member cannot return one value of the contract as another.
/// It returns the field's default for a value that the enum `ty` lacks, which is harmless only if that
/// default is a placeholder such as `Unspecified`. Lists, maps and variants have no such accessor.
pub(crate) fn has_exact_accessor(
    ty: &impl ToTokens,
    member: &Member<'_>,
    field: &Field,
) -> Option<TokenStream> {
    let is_single =
        matches!(field.kind, FieldType::Enum(_)) && field.cardinality != Cardinality::Repeated;
    if !is_single || member.is_variant() {
        return None;
    }

    let what = format!(
        "`{}` lacks values of the contract, which the accessor of `{}` would return as another \
         variant: use the enum as the field's type instead of `i32`, or add the missing variants",
        code(ty),
        field.name
    );
    let probe = quote!(::qwerq::__private::probe::Enum::<#ty>);
    let mut is_exact = quote!(#probe::HAS_ALL_VALUES);
    if field.default.is_none() {
        is_exact.extend(quote!(|| #probe::DEFAULTS_TO_PLACEHOLDER));
    }
    let check = fail_if(&quote!(!(#is_exact)), ty);
    Some(quote! {
        const _: () = {
            use ::qwerq::__private::probe::Fallback as _;
            const TEXT: &[u8] = #what.as_bytes();
            #check
        };
    })
}

/// Asserts that `ty` represents the oneof `name`.
pub(crate) fn is_oneof(
    ty: &impl ToTokens,
    scope: Scope<'_>,
    name: &str,
    expectation: &str,
) -> TokenStream {
    let message = name.rsplit_once('.').map_or(name, |(message, _)| message);
    matches(ty, &quote!(OneofType), name, &scope.expected(message), expectation)
}

fn matches(
    ty: &impl ToTokens,
    of: &TokenStream,
    name: &str,
    expected: &TokenStream,
    expectation: &str,
) -> TokenStream {
    let fields =
        has_outline(ty, &quote_spanned!(ty.span()=> <#ty as ::qwerq::#of>), expected, expectation);
    let before = format!("{expectation}; `{}` is ", code(ty));
    let check = fail_if(&quote!(!::qwerq::__private::is_same(NAME, #name)), ty);
    quote_spanned! {ty.span()=>
        const _: () = {
            const NAME: &str = <#ty as ::qwerq::#of>::NAME;
            const PARTS: &[&str] = &[#before, NAME];
            const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
            #check
        };
        #fields
    }
}

/// Asserts that the `OUTLINE` of `implementation` does not conflict with `expected`, and warns if
/// it has other fields.
pub(crate) fn has_outline(
    ty: &impl ToTokens,
    implementation: &TokenStream,
    expected: &TokenStream,
    expectation: &str,
) -> TokenStream {
    let before = format!("{expectation}; `{}` was built from another version: ", code(ty));
    let check = fail_if(&quote!(FOUND.is_conflict()), ty);
    quote_spanned! {ty.span()=>
        #[allow(long_running_const_eval)]
        const _: () = {
            const FOUND: ::qwerq::__private::Comparison = ::qwerq::__private::compare(#implementation::OUTLINE, #expected);
            const PARTS: &[&str] = &FOUND.explanation(#before);
            const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
            ::qwerq::__private::UnknownFields::<{ FOUND.has_unknown_fields() }>::report();
            #check
        };
    }
}

/// Generates a compile error at `place` with the constant `TEXT`, if `condition` holds. Only the
/// panic has the user's span, so that Clippy ignores the `if`.
pub(crate) fn fail_if(condition: &TokenStream, place: &impl ToTokens) -> TokenStream {
    let failure =
        quote_spanned!(place.span()=> ::core::panic!("{}", ::qwerq::__private::text(TEXT)));
    quote!(if #condition { #failure; })
}

/// Asserts that `ty` is `expected` or an alias of it.
pub(crate) fn is_type(ty: &impl ToTokens, expected: &TokenStream) -> TokenStream {
    quote_spanned! {ty.span()=>
        const _: fn(#ty) -> #expected = |__value| __value;
    }
}
