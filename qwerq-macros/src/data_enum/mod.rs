//! Checks an enum with data against a oneof, or against a message that has only a oneof.
//!
//! Each variant is a member. It either wraps the member's value, as in prost, or is `inline`: it
//! holds the fields of the member's message. Such an enum always converts (`own_types`).

mod inline;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Fields, Ident, ItemEnum, Type, Variant, parse_quote};

use self::inline::Inline;
use crate::definition::Definition;
use crate::derivation::{Derive, is_prost};
use crate::diagnostics::Diagnostics;
use crate::lock::schema::{Field, Message};
use crate::member::{Member, is_qwerq, qwerq_arguments};
use crate::oneof::find_fields;
use crate::own_types::{self, InlineVariant, Layout, Variants};
use crate::rust_type::{Wrapper, name_self};
use crate::slot::{Content, Slot, member_type};
use crate::subset;
use crate::untagged::Untagged;

/// A message and the name of one of its oneofs.
type Oneof<'a> = (&'a Definition<'a, Message>, &'a str);

/// The part of a contract that an enum stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Message,
    Subset,
    Oneof,
}

/// The code for an enum without errors.
struct Expansion {
    /// The items of its `MessageType` or `OneofType` impl, except for the name.
    description: TokenStream,
    impls: TokenStream,
}

/// Checks an enum under `#[qwerq::queue]` or `#[qwerq::message]`, and emits it with its impls.
pub(crate) fn bind_message(
    item: ItemEnum,
    definition: Option<&Definition<'_, Message>>,
    assumed: &str,
    subset: bool,
    errors: &mut Diagnostics,
) -> TokenStream {
    let name = definition.map_or(assumed, |definition| &definition.of.name);
    let oneof = definition.and_then(|definition| only_oneof(&item.ident, definition, errors));
    bind(item, oneof, name, if subset { Role::Subset } else { Role::Message }, errors)
}

/// Like [`bind_message`], for an enum under `#[qwerq::oneof]` that [`has_inline_variants`].
pub(crate) fn bind_oneof(
    item: ItemEnum,
    oneof: Option<Oneof<'_>>,
    name: &str,
    errors: &mut Diagnostics,
) -> TokenStream {
    bind(item, oneof, name, Role::Oneof, errors)
}

/// Whether an enum has an inline variant, and is not written for prost's derive.
pub(crate) fn has_inline_variants(item: &ItemEnum, message: Option<&Message>) -> bool {
    let is_for_prost = Derive::Oneof.is_among(&item.attrs)
        || item.variants.iter().flat_map(|variant| &variant.attrs).any(is_prost);
    let mut ignored = Diagnostics::default();
    !is_for_prost
        && item.variants.iter().any(|variant| wrapping(variant, message, &mut ignored).is_none())
}

/// Returns the attributes of a variant that wraps `field`. The macro's options may be on either.
pub(crate) fn wrapper_attributes(variant: &Variant, field: &syn::Field) -> Vec<Attribute> {
    let on_field = field.attrs.iter().filter(|attribute| is_qwerq(attribute));
    variant.attrs.iter().chain(on_field).cloned().collect()
}

fn only_oneof<'a>(
    ident: &Ident,
    definition: &'a Definition<'a, Message>,
    errors: &mut Diagnostics,
) -> Option<Oneof<'a>> {
    if let [oneof] = &definition.of.oneofs[..]
        && definition.of.fields.iter().all(|field| field.oneof.is_some())
    {
        return Some((definition, oneof));
    }

    let what = format!(
        "an enum stands for a message with one oneof and no other field, unlike {}\nwrite a \
         struct, with a `#[qwerq::oneof]` enum for each oneof",
        definition.shown
    );
    errors.on(ident, what);
    None
}

fn bind(
    mut item: ItemEnum,
    oneof: Option<Oneof<'_>>,
    name: &str,
    role: Role,
    errors: &mut Diagnostics,
) -> TokenStream {
    let ident = item.ident.clone();
    if !item.generics.params.is_empty() {
        errors.on(&item.generics, "a message enum cannot be generic");
    }

    let mut variants = take_variants(&mut item, errors);
    let other = take_other(&mut variants, role, errors);
    if variants.is_empty() {
        errors.on(&ident, "the enum needs a variant for at least one member");
    }

    let expansion =
        oneof.and_then(|oneof| expand(&ident, &variants, other.as_ref(), oneof, role, errors));
    let Expansion { description, impls } = expansion.unwrap_or_else(|| {
        let impls = match role {
            Role::Oneof => Derive::Oneof.replace(&mut item.attrs, &ident),
            Role::Message | Role::Subset => own_types::placeholder(&ident, &mut item.attrs),
        };
        Expansion { description: TokenStream::new(), impls }
    });

    let bound = if role == Role::Oneof { quote!(OneofType) } else { quote!(MessageType) };
    quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::#bound for #ident {
            const NAME: &'static str = #name;
            #description
        }
        #impls
    }
}

/// Returns a copy of the variants, and removes the macro's attributes from the item.
fn take_variants(item: &mut ItemEnum, errors: &mut Diagnostics) -> Vec<Variant> {
    let mut copies = Vec::new();
    for variant in &mut item.variants {
        let mut copy = variant.clone();
        name_self(&mut copy.fields, &item.ident);
        copies.push(copy);

        let on_fields = variant.fields.iter_mut().map(|field| &mut field.attrs);
        for attributes in on_fields.chain([&mut variant.attrs]) {
            attributes.retain(|attribute| !is_qwerq(attribute));
            for attribute in attributes.extract_if(.., |attribute| is_prost(attribute)) {
                errors.on(&attribute, "prost does not encode this enum: remove the attribute");
            }
        }
    }
    copies
}

/// Removes the variant with `#[qwerq(other)]`, and returns its name.
fn take_other(variants: &mut Vec<Variant>, role: Role, errors: &mut Diagnostics) -> Option<Ident> {
    let mut other = None;
    for Variant { ident, fields, .. } in variants.extract_if(.., |variant| is_other(variant)) {
        if role == Role::Oneof {
            errors
                .on(&ident, "a oneof has no `other`: put it in an `Option`, which is then `None`");
        } else if !matches!(fields, Fields::Unit) {
            errors.on(&fields, "the `other` variant of a message cannot have fields");
        } else if other.is_some() {
            errors.on(&ident, "only one variant can have `#[qwerq(other)]`");
        }
        other = Some(ident);
    }
    other
}

fn is_other(variant: &Variant) -> bool {
    let arguments = qwerq_arguments(&variant.attrs, &mut Diagnostics::default());
    arguments.iter().any(|argument| argument.to_string() == "other")
}

/// Parses a variant that wraps its member's value. A member cannot be optional or repeated, so a
/// variant around a container is inline.
fn wrapping<'i>(
    variant: &'i Variant,
    message: Option<&Message>,
    errors: &mut Diagnostics,
) -> Option<Member<'i>> {
    let Fields::Unnamed(fields) = &variant.fields else { return None };
    let field = fields.unnamed.first().filter(|_| fields.unnamed.len() == 1)?;

    let mut found = Diagnostics::default();
    let attributes = wrapper_attributes(variant, field);
    let member = Member::variant(&variant.ident, &field.ty, &attributes, &mut found);
    let in_contract = message.and_then(|message| member.field_in(message));
    if member.with.is_none() && member_type(member.ty, in_contract).wrapper != Wrapper::Plain {
        return None;
    }
    errors.extend(found);
    Some(member)
}

/// Checks the variants, and generates the enum's code unless there is an error.
fn expand(
    ident: &Ident,
    variants: &[Variant],
    other: Option<&Ident>,
    (definition, oneof): Oneof<'_>,
    role: Role,
    errors: &mut Diagnostics,
) -> Option<Expansion> {
    let is_subset = role == Role::Subset;
    let encoded: Type = parse_quote!(::qwerq::__private::Encoded);
    let mut members = Vec::new();
    let mut inline = Vec::new();
    for variant in variants {
        if let Some(member) = wrapping(variant, Some(definition.of), errors) {
            members.push(member);
        } else {
            // To the oneof, an inline variant is a message that is already encoded.
            let mut member = Member::variant(&variant.ident, &encoded, &variant.attrs, errors);
            member.unchecked = true;
            inline.extend(Inline::read(variant, &member, definition, errors));
            members.push(member);
        }
    }

    let mut reads = Vec::new();
    let mut slots = Vec::new();
    for (member, field) in find_fields(ident, &members, definition, oneof, is_subset, errors) {
        if reads.contains(&field.name) {
            errors.at(member.span(), format!("the member `{}` has two variants", field.name));
        }
        reads.push(field.name.clone());
        slots.push(Slot::new(member, Content::Field(field)));
    }

    let checked = Untagged::check(ident, slots, Layout::Own, definition, errors);
    let inline: Vec<_> =
        inline.iter().map(|inline| inline.check(ident, is_subset, errors)).collect();
    if !errors.is_empty() {
        return None;
    }

    let described: Vec<InlineVariant<'_>> = inline.iter().map(inline::Checked::describe).collect();
    let variants = Variants { oneof, inline: &described, other };
    let mut impls =
        checked.own(ident, &[], definition).data_enum_impls(&variants, role != Role::Oneof);
    impls.extend(checked.assertions);
    impls.extend(inline.iter().map(inline::Checked::assertions));

    let is_read = |field: &Field| reads.contains(&field.name);
    let mut description = definition.scope().declared(&definition.of.name, is_read);
    let searches = inline.iter().map(inline::Checked::search_for_subset).collect();
    description.extend(subset::for_oneof(&members, definition.of, &searches));
    if is_subset {
        description.extend(subset::constant(&reads));
    }
    Some(Expansion { description, impls })
}
