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
use crate::diagnostics::{Diagnostics, code};
use crate::enum_impls::{self, number_of};
use crate::lock::Lock;
use crate::lock::schema::Enum;
use crate::member::{cfgs, is_qwerq, qwerq_arguments};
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

    let other = take_other(&mut item, &mut errors);
    let mut numbered = item.clone();
    numbered.variants = item
        .variants
        .iter()
        .filter(|variant| Some(&variant.ident) != other.as_ref())
        .cloned()
        .collect();
    if let Some(definition) = &definition {
        check_variants(&mut numbered, definition, arguments.has("subset"), &mut errors);
    }

    let impls = if let Some(other) = other {
        let mut impls = Derive::Enumeration.take_over(&mut item.attrs);
        impls.extend(enum_impls::open(&numbered, &other));
        impls
    } else {
        item = numbered;
        match &definition {
            Some(definition) if errors.is_empty() => derive(&mut item, definition.of),
            _ => Derive::Enumeration.replace(&mut item.attrs, &item.ident),
        }
    };
    let ident = &item.ident;
    let full = name.map(LitStr::value).unwrap_or_default();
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
            let mut impls = enum_impls::closed(item, &default.ident);
            impls.extend(Derive::Enumeration.take_over(&mut item.attrs));
            impls
        }
        None => {
            Derive::Enumeration.add(&mut item.attrs);
            TokenStream::new()
        }
    }
}

/// Removes the variants' `#[qwerq(other)]`, and returns the name of the variant that had it.
fn take_other(item: &mut ItemEnum, errors: &mut Diagnostics) -> Option<Ident> {
    let mut other = None;
    for variant in &mut item.variants {
        let is_other = qwerq_arguments(&variant.attrs, errors)
            .into_iter()
            .any(|own| Arguments::read(own, (&[], &[], &["other"]), errors).has("other"));
        variant.attrs.retain(|attribute| !is_qwerq(attribute));
        if !is_other {
            continue;
        }

        if code(&variant.fields) != "(i32)" {
            errors.on(&variant.ident, "the `other` variant holds the number: write `Other(i32)`");
            variant.fields = Fields::Unnamed(syn::parse_quote!((i32)));
        }
        if other.is_some() {
            errors.on(&variant.ident, "only one variant can have `#[qwerq(other)]`");
        }
        other.get_or_insert_with(|| variant.ident.clone());
    }
    other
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
            errors.on(
                &variant.fields,
                "a variant cannot have fields, except for one `#[qwerq(other)] Other(i32)`",
            );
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
