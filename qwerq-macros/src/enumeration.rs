//! `#[qwerq::enumeration]`: a Rust enum whose values are those of an enum of a contract.
//!
//! Values are compared by name, and by number unless the enum has `own_numbers` or an `other`
//! variant.

use std::collections::HashMap;

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, quote};
use syn::ext::IdentExt;
use syn::{Expr, Fields, Ident, ItemEnum, LitStr, Variant};

use crate::arguments::Arguments;
use crate::casing;
use crate::definition::Definition;
use crate::derivation::{Derive, has_derive};
use crate::diagnostics::{Diagnostics, code};
use crate::enum_impls::{self, number_of};
use crate::lock::Lock;
use crate::lock::schema::Enum;
use crate::member::{cfgs, is_qwerq, qwerq_arguments, set_once};
use crate::renumbering;
use crate::suggestion::{self, remedy};

/// `#[qwerq::enumeration("shop.v1.Status")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(
        arguments,
        (&["queue", "schema"], &[], &["own_numbers", "subset"]),
        &mut errors,
    );
    let Some(mut item) =
        errors.item::<ItemEnum>(&item, "`#[qwerq::enumeration]` can only be applied to an enum")
    else {
        return quote!(#item #errors);
    };

    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let definition: Option<Definition<'_, Enum>> = lock
        .as_ref()
        .and_then(|lock| errors.keep(Definition::for_item(lock, &item.ident, &arguments)));

    let has_own_numbers = arguments.has("own_numbers");
    let VariantOptions { other, names } = take_options(&mut item, &mut errors);
    let mut numbered = item.clone();
    numbered.variants.clear();
    for variant in item.variants.iter().filter(|variant| Some(&variant.ident) != other.as_ref()) {
        let mut variant = variant.clone();
        if has_own_numbers {
            variant.discriminant = None;
        }
        numbered.variants.push(variant);
    }
    if let Some(definition) = &definition {
        check_variants(&mut numbered, &names, definition, arguments.has("subset"), &mut errors);
    }

    let coverage = definition
        .as_ref()
        .filter(|_| other.is_none() && errors.is_empty())
        .map(|definition| coverage(&numbered, definition.of));
    let mut impls = match &other {
        Some(other) => enum_impls::open(&numbered, other),
        None => enum_impls::plain(&numbered),
    };
    if other.is_some() || has_own_numbers {
        impls.extend(Derive::Enumeration.take_over(&mut item.attrs));
    } else if let Some(definition) = definition.as_ref().filter(|_| errors.is_empty()) {
        renumbering::check(&item, &numbered, &mut errors);
        item = numbered;
        impls.extend(derive(&mut item, definition.of));
    } else {
        impls.extend(Derive::Enumeration.replace(&mut item.attrs, &item.ident));
    }

    let ident = &item.ident;
    let full = match &definition {
        Some(definition) => definition.of.name.clone(),
        None => arguments.name.as_ref().map(LitStr::value).unwrap_or_default(),
    };
    let outline = definition
        .as_ref()
        .map(|definition| definition.scope().declared(&definition.of.name, |_| true));
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::EnumType for #ident {
            const NAME: &'static str = #full;
            const HAS_OWN_NUMBERS: bool = #has_own_numbers;
            #coverage
            #outline
        }
        #impls #tracked #errors
    }
}

/// Generates the constants that tell whether an accessor can return every value of the contract.
fn coverage(item: &ItemEnum, enumeration: &Enum) -> TokenStream {
    let has = |number: i32| item.variants.iter().any(|variant| number_of(variant) == Some(number));
    let has_all_values = enumeration.values.iter().all(|(_, number)| has(*number));

    let is_default = |variant: &&Variant| {
        variant.attrs.iter().any(|attribute| attribute.path().is_ident("default"))
    };
    let default = item.variants.iter().find(is_default).and_then(number_of).unwrap_or(0);
    let is_neutral = enumeration.values.first().is_some_and(|(value, number)| {
        is_placeholder(value, *number) || (*number == 0 && value.ends_with("UNKNOWN"))
    });
    let defaults_to_placeholder = is_neutral && has(0) && default == 0;
    quote! {
        const HAS_ALL_VALUES: bool = #has_all_values;
        const DEFAULTS_TO_PLACEHOLDER: bool = #defaults_to_placeholder;
    }
}

/// Derives `prost::Enumeration`. prost takes the first variant as the default, so its impls are
/// generated here if the contract's default is another variant, or the enum derives its own.
fn derive(item: &mut ItemEnum, enumeration: &Enum) -> TokenStream {
    let default_number = enumeration.values.first().map(|(_, number)| *number);
    let is_default = |variant: &&Variant| {
        number_of(variant) == default_number && cfgs(&variant.attrs).is_empty()
    };

    let mut impls = if has_derive(&item.attrs, "Default") {
        TokenStream::new()
    } else if let Some(default) = item.variants.iter().skip(1).find(is_default) {
        enum_impls::default(&item.ident, &default.ident)
    } else {
        Derive::Enumeration.add(&mut item.attrs);
        return TokenStream::new();
    };
    impls.extend(enum_impls::closed(item));
    impls.extend(Derive::Enumeration.take_over(&mut item.attrs));
    impls
}

/// The `#[qwerq(..)]` attributes of an enum's variants.
struct VariantOptions {
    /// The variant with `other`.
    other: Option<Ident>,
    /// The variants with `name`, and their names in the contract.
    names: HashMap<Ident, String>,
}

/// Parses and removes the variants' `#[qwerq(..)]` attributes.
fn take_options(item: &mut ItemEnum, errors: &mut Diagnostics) -> VariantOptions {
    let mut other = None;
    let mut names = HashMap::new();
    for variant in &mut item.variants {
        let mut is_other = false;
        let mut name = None;
        for tokens in qwerq_arguments(&variant.attrs, errors) {
            let options = Arguments::read(tokens, (&["name"], &[], &["other"]), errors);
            is_other |= options.has("other");
            set_once(&mut name, options.text("name").cloned(), "name", errors);
        }
        names.extend(name.map(|name| (variant.ident.clone(), name.value())));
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
    VariantOptions { other, names }
}

/// Finds the value for the variant `own`, in an enum whose last name is `last`. prost's spelling
/// wins over others, such as `TV` for `KIND_TV`.
pub(crate) fn find_value<'e>(
    enumeration: &'e Enum,
    last: &str,
    own: &str,
) -> Option<&'e (String, i32)> {
    let values = &enumeration.values;
    let as_in_prost = values
        .iter()
        .find(|(value, _)| own == casing::variant(last, value) || own == casing::camel(value));

    let short = casing::snake(own);
    let long = format!("{}_{short}", casing::snake(last));
    as_in_prost.or_else(|| {
        values.iter().find(|(value, _)| [&short, &long].contains(&&casing::snake(value)))
    })
}

/// Whether a value only marks an unset field, and so needs no variant.
fn is_placeholder(value: &str, number: i32) -> bool {
    number == 0 && value.ends_with("UNSPECIFIED")
}

fn check_variants(
    item: &mut ItemEnum,
    names: &HashMap<Ident, String>,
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
                "a variant cannot have fields, except for one `#[qwerq(other)] Other(i32)`\nfor an \
                 enum with data, use `#[qwerq::message]`",
            );
            continue;
        }

        let own =
            names.get(&variant.ident).cloned().unwrap_or_else(|| variant.ident.unraw().to_string());
        let by_name = find_value(enumeration, &last, &own);
        let number = number_of(variant);
        match (number, by_name) {
            (Some(number), Some((value, expected))) if number != *expected => {
                let what = format!(
                    "`{value}` is {expected} in {}; the enum has {number}\nto keep it, add the \
                     option `own_numbers` to the attribute",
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
        .filter(|(value, number)| !checked.contains(number) && !is_placeholder(value, *number))
        .map(|(value, number)| format!("{number} `{value}`"))
        .collect();
    if !subset && errors.is_empty() && !lacks.is_empty() {
        let what = format!("the enum lacks {} of {}", lacks.join(", "), definition.shown);
        errors.on(
            &item.ident,
            format!(
                "{what}\nadd the missing variants, or use `subset` to treat their values as \
                 unknown"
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
        format!("there is no value for `{own}` in {}; {hint}\n{}", definition.shown, remedy()),
    );
}
