//! Expands `#[qwerq::oneof]`.
//!
//! Subsets are not supported, because prost panics when it decodes a oneof field that has no
//! variant.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{Fields, Ident, ItemEnum, LitStr, Variant};

use crate::arguments::Arguments;
use crate::data_enum;
use crate::definition::Definition;
use crate::derivation::Derive;
use crate::diagnostics::Diagnostics;
use crate::field_check;
use crate::lock::Lock;
use crate::lock::schema::{Field, Message};
use crate::member::{Member, is_qwerq};
use crate::own_types::Layout;
use crate::slot::{Content, Slot};
use crate::subset;
use crate::suggestion;
use crate::untagged::{self, Untagged};

/// `#[qwerq::oneof("shop.v1.Order.delivery")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments =
        Arguments::read(arguments, (&["queue", "schema"], &[], &["own_types"]), &mut errors);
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
        (Some(lock), Some(name)) => errors.keep(resolve_oneof(lock, name, arguments.text("queue"))),
        _ => None,
    };

    let full = name.map(LitStr::value).unwrap_or_default();
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    let message = definition.as_ref().map(|(definition, _)| definition.of);
    if data_enum::has_inline_variants(&item, message) {
        let oneof = definition.as_ref().map(|(definition, oneof)| (definition, *oneof));
        let bound = data_enum::bind_oneof(item, oneof, &full, &mut errors);
        return quote!(#bound #tracked #errors);
    }

    let variants: Vec<Variant> = item.variants.iter().cloned().collect();
    let members = members(&variants, &mut errors);
    let is_tagged = members.iter().any(|member| member.prost.is_numbered());
    if is_tagged {
        untagged::refuse_conversions(&members, &arguments, &mut errors);
    }

    let mut impls = TokenStream::new();
    let mut untagged = Untagged::unchecked(false);
    if let Some((definition, oneof)) = &definition {
        let found = find_fields(&item.ident, &members, definition, oneof, false, &mut errors);
        if is_tagged {
            for (member, field) in found {
                impls.extend(field_check::check(member, field, definition, &mut errors));
            }
        } else {
            let slot = |(member, field)| Slot::new(member, Content::Field(field));
            let slots: Vec<Slot<'_>> = found.into_iter().map(slot).collect();
            let layout = Layout::of(&slots, arguments.has("own_types"), Derive::Oneof, &item.attrs);
            untagged = Untagged::check(&item.ident, slots, layout, definition, &mut errors);
        }
    }

    let valid = definition.as_ref().filter(|_| errors.is_empty());
    if !is_tagged {
        impls = untagged.encode_oneof(&mut item, valid);
    }
    for variant in &mut item.variants {
        variant.attrs.retain(|attribute| !is_qwerq(attribute));
        for field in &mut variant.fields {
            field.attrs.retain(|attribute| !is_qwerq(attribute));
        }
    }

    let description = valid.map(|(definition, oneof)| {
        let is_member = |field: &Field| field.oneof.as_deref() == Some(oneof);
        let outline = definition.scope().declared(&definition.of.name, is_member);
        let omitted_field = subset::for_oneof(&members, definition.of, &TokenStream::new());
        quote!(#outline #omitted_field)
    });
    let ident = &item.ident;
    quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::OneofType for #ident {
            const NAME: &'static str = #full;
            #description
        }
        #impls #tracked #errors
    }
}

/// Resolves `package.Message.oneof` to the message and the oneof's name.
fn resolve_oneof<'l>(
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

/// Parses the variants, each of which must wrap one value.
fn members<'i>(variants: &'i [Variant], errors: &mut Diagnostics) -> Vec<Member<'i>> {
    let mut members = Vec::new();
    for variant in variants {
        match &variant.fields {
            Fields::Unnamed(fields) if fields.unnamed.len() == 1 => {
                let field = &fields.unnamed[0];
                let attributes = data_enum::wrapper_attributes(variant, field);
                members.push(Member::variant(&variant.ident, &field.ty, &attributes, errors));
            }
            _ => errors.on(
                variant,
                "with prost's attributes, a variant must have exactly one unnamed field: \
                `Variant(Type)`",
            ),
        }
    }
    members
}

/// Pairs each variant with its field, and reports the fields that have no variant unless the enum
/// is a `subset`.
pub(crate) fn find_fields<'a>(
    ident: &Ident,
    members: &'a [Member<'a>],
    definition: &Definition<'a, Message>,
    oneof: &'a str,
    subset: bool,
    errors: &mut Diagnostics,
) -> Vec<(&'a Member<'a>, &'a Field)> {
    let fields: Vec<&Field> = definition.of.members(oneof).collect();
    let shown = format!("oneof `{oneof}` of {}", definition.shown);
    let found: Vec<_> = members
        .iter()
        .filter_map(|member| Some((member, member.find(&fields, &shown, errors)?)))
        .collect();

    let lacks: Vec<String> = fields
        .iter()
        .filter(|field| !found.iter().any(|(_, other)| other.number == field.number))
        .map(|field| format!("{} `{}` ({})", field.number, field.name, field.kind))
        .collect();
    if !subset && !lacks.is_empty() {
        errors.on(ident, format!("the enum lacks {} of {shown}", lacks.join(", ")));
    }
    found
}
