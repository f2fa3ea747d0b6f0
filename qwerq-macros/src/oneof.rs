//! Expands `#[qwerq::oneof]`.
//!
//! Subsets are not supported, because prost panics when it decodes a oneof field that has no
//! variant.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{Fields, ItemEnum, LitStr};

use crate::arguments::Arguments;
use crate::definition::Definition;
use crate::derivation::{Derive, attribute, is_prost};
use crate::diagnostics::Diagnostics;
use crate::field_check;
use crate::inference;
use crate::lock::Lock;
use crate::lock::schema::{Field, Message};
use crate::member::{Member, is_qwerq};
use crate::subset;
use crate::suggestion;

/// `#[qwerq::oneof("shop.v1.Order.delivery")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(arguments, (&["queue", "schema"], &[], &[]), &mut errors);
    let Some(mut item) =
        errors.item::<ItemEnum>(&item, "`#[qwerq::oneof]` can only be applied to an enum")
    else {
        return quote!(#item #errors);
    };
    let name = arguments.required_name(
        "missing oneof name, as in `#[qwerq::oneof(\"package.Message.oneof\")]`",
        &mut errors,
    );
    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let definition = match (&lock, name) {
        (Some(lock), Some(name)) => errors.keep(of_oneof(lock, name, arguments.text("queue"))),
        _ => None,
    };
    let checked = definition
        .as_ref()
        .map(|(definition, oneof)| check_variants(&item, definition, oneof, &mut errors));
    let is_numbered = item.variants.iter().any(|variant| variant.attrs.iter().any(is_prost));
    let Checked { is_inferred, attributes, assertions, description } =
        checked.unwrap_or(Checked { is_inferred: !is_numbered, ..Checked::default() });
    for variant in &mut item.variants {
        variant.attrs.retain(|attribute| !is_qwerq(attribute));
    }
    let mut placeholder = TokenStream::new();
    if is_inferred && definition.is_some() && errors.is_empty() {
        for (variant, inferred) in item.variants.iter_mut().zip(&attributes) {
            variant.attrs.push(attribute(inferred));
        }
        Derive::Oneof.add(&mut item.attrs);
    } else if is_inferred {
        for variant in &mut item.variants {
            variant.attrs.retain(|attribute| !is_prost(attribute));
        }
        placeholder = Derive::Oneof.replace(&mut item.attrs, &item.ident);
    }
    let (ident, full) = (&item.ident, name.map(LitStr::value).unwrap_or_default());
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::OneofType for #ident {
            const NAME: &'static str = #full;
            #description
        }
        #assertions #placeholder #tracked #errors
    }
}

/// Resolves `package.Message.oneof` to the message and the oneof's name.
fn of_oneof<'l>(
    lock: &'l Lock,
    name: &LitStr,
    queue: Option<&LitStr>,
) -> syn::Result<(Definition<'l, Message>, &'l str)> {
    let full = name.value();
    let Some((message, oneof)) = full.rsplit_once('.') else {
        return Err(syn::Error::new(
            name.span(),
            "expected a fully qualified oneof name: \"package.Message.oneof\"",
        ));
    };
    let definition = Definition::<Message>::named(lock, &LitStr::new(message, name.span()), queue)?;
    let oneofs = &definition.of.oneofs;
    match oneofs.iter().find(|found| *found == oneof) {
        Some(oneof) => Ok((definition, oneof)),
        None => {
            let hint = suggestion::hint(oneof, oneofs.iter().map(String::as_str));
            Err(syn::Error::new(
                name.span(),
                format!("there is no oneof `{oneof}` in {}; {hint}", definition.shown),
            ))
        }
    }
}

/// The result of checking an enum against a oneof.
#[derive(Default)]
struct Checked {
    is_inferred: bool,
    /// The inferred attribute of each variant, in order.
    attributes: Vec<TokenStream>,
    assertions: TokenStream,
    /// The items of the `OneofType` impl, apart from its name.
    description: TokenStream,
}

/// Checks every variant against its field in the oneof.
fn check_variants(
    item: &ItemEnum,
    definition: &Definition<'_, Message>,
    oneof: &str,
    errors: &mut Diagnostics,
) -> Checked {
    let fields: Vec<&Field> = definition.of.members(oneof).collect();
    let mut members = Vec::new();
    for variant in &item.variants {
        match &variant.fields {
            Fields::Unnamed(checked) if checked.unnamed.len() == 1 => {
                let ty = &checked.unnamed[0].ty;
                members.push(Member::variant(&variant.ident, ty, &variant.attrs, errors));
            }
            _ => errors.on(
                variant,
                "a oneof variant must have exactly one unnamed field: \
                `Variant(Type)`",
            ),
        }
    }
    let is_inferred = !members.iter().any(|member| member.prost.is_numbered());
    let (mut checked, mut numbers) = (Checked { is_inferred, ..Checked::default() }, Vec::new());
    for member in &members {
        let Some(field) =
            member.find(&fields, &format!("oneof `{oneof}` of {}", definition.shown), errors)
        else {
            continue;
        };
        numbers.push(field.number);
        if !is_inferred {
            checked.assertions.extend(field_check::check(member, field, definition, errors));
        } else if let Some(inferred) = inference::infer(member, field, definition, errors) {
            checked.attributes.push(inferred.attribute);
            checked.assertions.extend(inferred.assertions);
        }
    }
    let is_missing = |field: &&&Field| !numbers.contains(&field.number);
    let lacks = fields
        .iter()
        .filter(is_missing)
        .map(|field| format!("{} `{}` ({})", field.number, field.name, field.kind));
    let lacks: Vec<String> = lacks.collect();
    if !lacks.is_empty() {
        errors.on(
            &item.ident,
            format!(
                "the enum lacks {} of oneof `{oneof}` of {}",
                lacks.join(", "),
                definition.shown
            ),
        );
    }
    if errors.is_empty() {
        checked.description = definition
            .scope()
            .declared(&definition.of.name, |field| numbers.contains(&field.number));
        checked.description.extend(subset::for_oneof(&members, definition.of));
    }
    checked
}
