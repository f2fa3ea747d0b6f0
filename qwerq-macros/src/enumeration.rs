//! `#[qwerq::enumeration]`: a Rust enum whose values are those of an enum of a contract.
//!
//! Values are compared by number and name; variants without a number get it from the contract by
//! their name.

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, quote};
use syn::ext::IdentExt;
use syn::{Expr, Fields, Ident, ItemEnum, LitStr, Variant};

use crate::arguments::Arguments;
use crate::casing;
use crate::definition::Definition;
use crate::derivation::Derive;
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::lock::schema::Enum;
use crate::member::cfgs;
use crate::suggestion;

/// `#[qwerq::enumeration("shop.v1.Status")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments =
        Arguments::read(arguments, (&["queue", "schema"], &[], &["subset"]), &mut errors);
    let Some(mut item) =
        errors.item::<ItemEnum>(&item, "`#[qwerq::enumeration]` can only be applied to an enum")
    else {
        return quote!(#item #errors);
    };
    let name = arguments.required_name(
        "missing enum name, as in `#[qwerq::enumeration(\"package.Enum\")]`",
        &mut errors,
    );
    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let definition: Option<Definition<'_, Enum>> = match (&lock, name) {
        (Some(lock), Some(name)) => {
            errors.keep(Definition::named(lock, name, arguments.text("queue")))
        }
        _ => None,
    };
    if let Some(definition) = &definition {
        check_variants(&mut item, definition, arguments.has("subset"), &mut errors);
    }
    let impls = match &definition {
        Some(definition) if errors.is_empty() => derive(&mut item, definition.of),
        _ => Derive::Enumeration.replace(&mut item.attrs, &item.ident),
    };
    let (ident, full) = (&item.ident, name.map(LitStr::value).unwrap_or_default());
    let outline = definition
        .as_ref()
        .map(|definition| definition.scope().declared(&definition.of.name, |_| true));
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::EnumType for #ident {
            const NAME: &'static str = #full;
            #outline
        }
        #impls #tracked #errors
    }
}

/// Derives `prost::Enumeration`. prost takes the first variant as the default, so its impls are
/// generated here if the contract's default is another variant.
fn derive(item: &mut ItemEnum, enumeration: &Enum) -> TokenStream {
    let default_number = enumeration.values.first().map(|(_, number)| *number);
    let is_default = |variant: &&Variant| {
        number_of(variant) == default_number && cfgs(&variant.attrs).is_empty()
    };

    match item.variants.iter().skip(1).find(is_default) {
        Some(default) => {
            let mut impls = prost_impls(item, &default.ident);
            impls.extend(Derive::Enumeration.take_over(&mut item.attrs));
            impls
        }
        None => {
            Derive::Enumeration.add(&mut item.attrs);
            TokenStream::new()
        }
    }
}

/// Generates what `prost::Enumeration` does, with `default` as the default.
fn prost_impls(item: &ItemEnum, default: &Ident) -> TokenStream {
    let ident = &item.ident;
    let mut validity = TokenStream::new();
    let mut variants = TokenStream::new();
    for variant in &item.variants {
        let cfgs = cfgs(&variant.attrs);
        let number = number_of(variant);
        let name = &variant.ident;
        validity.extend(quote!(#(#cfgs)* #number => true,));
        variants.extend(quote!(#(#cfgs)* #number => ::core::result::Result::Ok(Self::#name),));
    }

    quote! {
        #[allow(dead_code)]
        impl #ident {
            /// Returns `true` if `value` is the number of a variant.
            pub const fn is_valid(value: i32) -> bool {
                match value { #validity _ => false }
            }

            /// Returns the variant whose number is `value`.
            #[deprecated = "Use the TryFrom<i32> implementation instead"]
            pub fn from_i32(value: i32) -> ::core::option::Option<Self> {
                <Self as ::core::convert::TryFrom<i32>>::try_from(value).ok()
            }
        }

        #[automatically_derived]
        #[allow(deprecated)]
        impl ::core::default::Default for #ident {
            fn default() -> Self {
                Self::#default
            }
        }

        #[automatically_derived]
        impl ::core::convert::From<#ident> for i32 {
            fn from(value: #ident) -> Self {
                value as Self
            }
        }

        #[automatically_derived]
        #[allow(deprecated)]
        impl ::core::convert::TryFrom<i32> for #ident {
            type Error = ::qwerq::prost::UnknownEnumValue;

            fn try_from(value: i32) -> ::core::result::Result<Self, ::qwerq::prost::UnknownEnumValue> {
                match value {
                    #variants
                    _ => ::core::result::Result::Err(::qwerq::prost::UnknownEnumValue(value)),
                }
            }
        }
    }
}

fn check_variants(
    item: &mut ItemEnum,
    definition: &Definition<'_, Enum>,
    subset: bool,
    errors: &mut Diagnostics,
) {
    let enumeration = definition.of;
    let last = enumeration.name.rsplit('.').next().unwrap_or(&enumeration.name).to_owned();
    let mut checked = Vec::new();
    for variant in &mut item.variants {
        if !matches!(variant.fields, Fields::Unit) {
            errors.on(&variant.fields, "a variant of a protobuf enum cannot have fields");
            continue;
        }
        let own = variant.ident.unraw().to_string();
        let by_name = enumeration
            .values
            .iter()
            .find(|(value, _)| own == casing::variant(&last, value) || own == casing::camel(value));
        let number = number_of(variant);
        match (number, by_name) {
            (Some(number), Some((value, expected))) if number != *expected => {
                let what = format!(
                    "`{value}` is {expected} in {}; the enum has {number}",
                    definition.shown
                );
                errors.on(&variant.discriminant.as_ref().map(|(_, number)| number), what);
            }
            (Some(number), None) => {
                match enumeration.values.iter().find(|(_, other)| *other == number) {
                    Some((value, _)) => {
                        let what = format!(
                            "{number} is `{value}` in {}; the enum calls it `{own}`",
                            definition.shown
                        );
                        errors.on(
                            &variant.ident,
                            format!("{what}: write `{}`", casing::variant(&last, value)),
                        );
                    }
                    None => unknown(variant, &own, &last, definition, errors),
                }
            }
            (None, None) => unknown(variant, &own, &last, definition, errors),
            (Some(_), Some(_)) => {}
            (None, Some((_, number))) => {
                if variant.discriminant.is_some() {
                    errors.on(
                        &variant.discriminant.as_ref().map(|(_, number)| number),
                        "the discriminant must be an integer literal",
                    );
                    continue;
                }
                let number: Expr = syn::parse2(Literal::i32_unsuffixed(*number).to_token_stream())
                    .expect("a number is an expression");
                variant.discriminant = Some((syn::Token![=](Span::call_site()), number));
            }
        }
        checked.extend(by_name.map(|(_, number)| *number));
    }
    let lacks: Vec<String> = enumeration
        .values
        .iter()
        .filter(|(_, number)| !checked.contains(number))
        .map(|(value, number)| format!("{number} `{value}`"))
        .collect();
    if !subset && errors.is_empty() && !lacks.is_empty() {
        let what = format!("the enum lacks {} of {}", lacks.join(", "), definition.shown);
        errors.on(
            &item.ident,
            format!(
                "{what}\nadd the missing variants, or use `subset` to read other values as plain \
                 numbers"
            ),
        );
    }
}

fn unknown(
    variant: &Variant,
    own: &str,
    last: &str,
    definition: &Definition<'_, Enum>,
    errors: &mut Diagnostics,
) {
    let names: Vec<String> =
        definition.of.values.iter().map(|(value, _)| casing::variant(last, value)).collect();
    let hint = suggestion::hint(own, names.iter().map(String::as_str));
    errors.on(
        &variant.ident,
        format!("there is no value for `{own}` in {}; {hint}", definition.shown),
    );
}

/// Returns a variant's discriminant, if it is an integer literal.
fn number_of(variant: &Variant) -> Option<i32> {
    let (_, number) = variant.discriminant.as_ref()?;
    number.to_token_stream().to_string().replace([' ', '_'], "").parse().ok()
}
