//! Checks a struct against a message type, for `#[qwerq::message]` and `#[qwerq::queue]`.
//!
//! Tagged fields are compared with the contract, and untagged fields are inferred from it. The
//! struct and its impls are emitted even after an error, to prevent follow-up errors where it is
//! used. An enum is passed on to `data_enum`.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::parse::{Parse, ParseStream};
use syn::{Attribute, Fields, Ident, ItemEnum, ItemStruct, LitStr};

use crate::arguments::Arguments;
use crate::definition::Definition;
use crate::derivation::{Derive, attribute, is_prost};
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::lock::schema::{Cardinality, Field, Message};
use crate::member::{Member, is_qwerq};
use crate::own_types::Layout;
use crate::prost_attribute::ProstType;
use crate::rust_type::name_self;
use crate::slot::{Content, Slot};
use crate::suggestion::remedy;
use crate::untagged::{self, Untagged};
use crate::{data_enum, defaults, field_check, subset};

/// `#[qwerq::message("shop.v1.Line")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(
        arguments,
        (&["queue", "schema"], &[], &["own_types", "subset"]),
        &mut errors,
    );
    let Some(item) = errors.item::<MessageItem>(
        &item,
        "`#[qwerq::message]` can only be applied to a struct or an enum",
    ) else {
        return quote!(#item #errors);
    };

    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let definition = lock
        .as_ref()
        .and_then(|lock| errors.keep(Definition::for_item(lock, item.ident(), &arguments)));
    let assumed = arguments.name.as_ref().map(LitStr::value).unwrap_or_default();
    let (bound, _) = item.bind(definition.as_ref(), &assumed, &arguments, &mut errors);
    let tracked = lock.map(|lock| lock.tracked());
    quote!(#bound #tracked #errors)
}

/// An item that can stand for a message.
pub(crate) enum MessageItem {
    Struct(ItemStruct),
    Enum(ItemEnum),
}

impl Parse for MessageItem {
    fn parse(input: ParseStream<'_>) -> syn::Result<MessageItem> {
        match input.parse()? {
            syn::Item::Struct(item) => Ok(MessageItem::Struct(item)),
            syn::Item::Enum(item) => Ok(MessageItem::Enum(item)),
            _ => Err(input.error("expected a struct or an enum")),
        }
    }
}

impl ToTokens for MessageItem {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        match self {
            MessageItem::Struct(item) => item.to_tokens(tokens),
            MessageItem::Enum(item) => item.to_tokens(tokens),
        }
    }
}

impl MessageItem {
    pub(crate) fn ident(&self) -> &Ident {
        match self {
            MessageItem::Struct(item) => &item.ident,
            MessageItem::Enum(item) => &item.ident,
        }
    }

    pub(crate) fn attributes_mut(&mut self) -> &mut Vec<Attribute> {
        match self {
            MessageItem::Struct(item) => &mut item.attrs,
            MessageItem::Enum(item) => &mut item.attrs,
        }
    }

    /// Checks the item and emits it with its `MessageType` impl and its encoding, whose layout is
    /// also returned. `assumed` is the type name to use if the definition could not be loaded.
    pub(crate) fn bind(
        self,
        definition: Option<&Definition<'_, Message>>,
        assumed: &str,
        arguments: &Arguments,
        errors: &mut Diagnostics,
    ) -> (TokenStream, Layout) {
        match self {
            MessageItem::Struct(item) => bind_struct(item, definition, assumed, arguments, errors),
            MessageItem::Enum(item) => {
                let subset = arguments.has("subset");
                (data_enum::bind_message(item, definition, assumed, subset, errors), Layout::Own)
            }
        }
    }
}

fn bind_struct(
    mut item: ItemStruct,
    definition: Option<&Definition<'_, Message>>,
    assumed: &str,
    arguments: &Arguments,
    errors: &mut Diagnostics,
) -> (TokenStream, Layout) {
    if !item.generics.params.is_empty() {
        errors.on(&item.generics, "a message struct cannot be generic");
    }
    let subset = arguments.has("subset");
    let mut fields = item.fields.clone();
    name_self(&mut fields, &item.ident);
    let members = Member::struct_fields(&fields, &item.attrs, errors);
    let is_tagged = members.iter().any(|member| member.prost.is_numbered());
    if is_tagged {
        untagged::refuse_conversions(&members, arguments, errors);
    }
    let (skipped, members): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|member| member.skip.is_some());

    let is_own = !is_tagged && (arguments.has("own_types") || !skipped.is_empty());
    let mut checked = Checked::default();
    let mut untagged = Untagged::unchecked(is_own);
    if let Some(definition) = definition {
        if is_tagged {
            checked = check_tagged(&members, definition, subset, errors);
        } else {
            let slots = match_by_name(&members, definition, subset, &mut checked, errors);
            let layout = match Layout::of(&slots, is_own, Derive::Message, &item.attrs) {
                // prost's derive does not support unit structs.
                Layout::Prost if matches!(item.fields, Fields::Unit) => Layout::Either,
                layout => layout,
            };
            untagged = Untagged::check(&item.ident, slots, layout, definition, errors);
        }
        missing(&item.ident, "struct", &checked, definition, subset, errors);
    }

    let valid = definition.filter(|_| errors.is_empty());
    let encoding = if is_tagged {
        tagged_encoding(&mut item, &members, valid)
    } else {
        untagged.encode_struct(&mut item, &members, &skipped, valid)
    };
    for field in &mut item.fields {
        field.attrs.retain(|attribute| !is_qwerq(attribute));
    }

    let description = valid.map(|definition| {
        let outline = definition
            .scope()
            .declared(&definition.of.name, |field| checked.reads.contains(&field.name));
        let omitted_field = subset::for_struct(&members, definition.of, &checked.reads);
        let reads = subset.then(|| subset::constant(&checked.reads));
        quote!(#outline #reads #omitted_field)
    });
    let reads = definition
        .filter(|_| subset)
        .map(|definition| describe_subset(&mut item, &checked.reads, definition));
    let name = definition.map_or(assumed, |definition| &definition.of.name);
    let ident = &item.ident;
    let assertions = checked.assertions;
    let tokens = quote! {
        #item
        #[automatically_derived]
        impl ::qwerq::MessageType for #ident {
            const NAME: &'static str = #name;
            #description
        }
        #assertions #encoding #reads
    };
    (tokens, untagged.layout)
}

/// Leaves a tagged struct to the user's derive, unless prost would panic on it. `valid` is its
/// definition if it has no errors.
fn tagged_encoding(
    item: &mut ItemStruct,
    members: &[Member<'_>],
    valid: Option<&Definition<'_, Message>>,
) -> TokenStream {
    if !Derive::Message.is_among(&item.attrs) {
        return TokenStream::new();
    }
    if let Some(definition) = valid {
        return defaults::correct(item, members, definition);
    }
    if members.len() == item.fields.len() && members.iter().all(|member| member.prost.is_numbered())
    {
        return TokenStream::new();
    }

    for field in &mut item.fields {
        field.attrs.retain(|attribute| !is_prost(attribute));
    }
    Derive::Message.replace(&mut item.attrs, &item.ident)
}

/// Lists a subset's fields in its documentation, and returns its `READS` constant.
fn describe_subset(
    item: &mut ItemStruct,
    reads: &[String],
    definition: &Definition<'_, Message>,
) -> TokenStream {
    let all = definition.of.fields.len();
    let listed = reads.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    let doc =
        format!("Reads {} of the {all} fields of `{}`: {listed}.", reads.len(), definition.shown);
    item.attrs.push(attribute(&quote!(#[doc = ""])));
    item.attrs.push(attribute(&quote!(#[doc = #doc])));

    let ItemStruct { vis, ident, .. } = item;
    let own = format!("The fields of `{}` that this type reads.", definition.of.name);
    quote! {
        impl #ident {
            #[doc = #own]
            #[allow(dead_code)]
            #vis const READS: &'static [&'static str] = &[#(#reads),*];
        }
    }
}

/// The result of checking a struct's members.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    assertions: TokenStream,
    /// The names of the contract's fields that the struct has, including those with errors.
    pub(crate) reads: Vec<String>,
}

impl Checked {
    fn read(
        &mut self,
        field: &Field,
        span: Span,
        definition: &Definition<'_, Message>,
        errors: &mut Diagnostics,
    ) {
        if self.reads.contains(&field.name) {
            errors.at(
                span,
                format!(
                    "field {} `{}` of {} is declared twice",
                    field.number, field.name, definition.shown
                ),
            );
        }
        self.reads.push(field.name.clone());
    }
}

/// Finds the field or oneof of each untagged member.
pub(crate) fn match_by_name<'a>(
    members: &'a [Member<'a>],
    definition: &Definition<'a, Message>,
    subset: bool,
    checked: &mut Checked,
    errors: &mut Diagnostics,
) -> Vec<Slot<'a>> {
    let mut slots = Vec::new();
    for member in members {
        let Some(name) = member.name() else {
            errors.on(
                member.ty,
                "tuple fields cannot be matched by name; use named fields or add \
                prost tags",
            );
            continue;
        };

        if let Some(oneof) = oneof_of(member, &name, definition) {
            let fields: Vec<&Field> = definition.of.members(oneof).collect();
            for field in &fields {
                checked.read(field, member.span(), definition, errors);
            }
            slots.push(Slot::new(member, Content::Oneof(oneof, fields)));
        } else if let Some(field) = find(member, definition, subset, true, errors) {
            checked.read(field, member.span(), definition, errors);
            slots.push(Slot::of_field(member, field, definition));
        }
    }
    slots
}

/// Compares tagged members with the contract.
fn check_tagged(
    members: &[Member<'_>],
    definition: &Definition<'_, Message>,
    subset: bool,
    errors: &mut Diagnostics,
) -> Checked {
    let mut checked = Checked::default();
    let shown = &definition.shown;
    for member in members {
        if let Some((span, ProstType::Oneof(_))) = &member.prost.kind {
            let name = member.name().unwrap_or_default();
            let tags = member.prost.tags.as_ref().map(|(_, tags)| &**tags).unwrap_or_default();
            let by_tags = || {
                definition.of.oneofs.iter().find(|oneof| {
                    definition.of.members(oneof).any(|field| tags.contains(&field.number))
                })
            };
            let oneof = definition.of.oneofs.iter().find(|oneof| member.is_named(oneof));
            match oneof.filter(|_| member.ident.is_some()).or_else(by_tags) {
                Some(oneof) if !member.is_named(oneof) => {
                    errors.at(
                        member.span(),
                        format!("the oneof is `{oneof}` in {shown}; the struct calls it `{name}`"),
                    );
                }
                Some(oneof) => {
                    let expected: Vec<u32> =
                        definition.of.members(oneof).map(|field| field.number).collect();
                    if tags.len() != expected.len()
                        || !expected.iter().all(|number| tags.contains(number))
                    {
                        let span = member.prost.tags.as_ref().map_or(*span, |(span, _)| *span);
                        let what = format!(
                            "oneof `{oneof}` has the fields {} in {shown}; the struct has {}",
                            listed(&expected),
                            listed(tags)
                        );
                        errors.at(span, what);
                    }
                    check_oneof(member, oneof, definition, &mut checked, errors);
                }
                None => {
                    let hint = crate::suggestion::hint(
                        &name,
                        definition.of.oneofs.iter().map(String::as_str),
                    );
                    errors.at(
                        member.span(),
                        format!("there is no oneof `{name}` in {shown}; {hint}"),
                    );
                }
            }
            continue;
        }

        if !member.prost.is_numbered() {
            let name = member.name().unwrap_or_default();
            let what = format!(
                "`{name}` has no `tag`, but other fields do: tag every field, or none to use the \
                 contract's numbers"
            );
            errors.at(member.prost.span.unwrap_or_else(|| member.span()), what);
            checked.reads.extend(
                definition
                    .of
                    .fields
                    .iter()
                    .find(|field| member.is_named(&field.name))
                    .map(|field| field.name.clone()),
            );
            continue;
        }

        let Some(field) = find(member, definition, subset, false, errors) else { continue };
        checked.read(field, member.span(), definition, errors);
        checked.assertions.extend(field_check::check(member, field, definition, errors));
    }
    checked
}

/// Finds a member's field. Oneof fields belong in the oneof's enum, but a read-only subset may
/// declare one directly.
fn find<'l>(
    member: &Member<'_>,
    definition: &Definition<'l, Message>,
    subset: bool,
    is_inferred: bool,
    errors: &mut Diagnostics,
) -> Option<&'l Field> {
    let is_optional = is_inferred || member.prost.cardinality() == Cardinality::Optional;
    let is_standalone = |field: &&Field| field.oneof.is_none() || (subset && is_optional);
    let candidates: Vec<&Field> = definition.of.fields.iter().filter(is_standalone).collect();
    let number = member.prost.tags.as_ref().and_then(|(_, tags)| tags.first().copied());
    let matches_member = |field: &&Field| {
        number.map_or_else(|| member.is_named(&field.name), |number| number == field.number)
    };
    if let Some(Field { name, number, oneof: Some(oneof), .. }) =
        definition.of.fields.iter().filter(|field| !is_standalone(field)).find(matches_member)
    {
        let what = format!(
            "field {number} `{name}` is a member of the oneof `{oneof}` in {}",
            definition.shown
        );
        let instead = if subset {
            "mark it `optional` to read it on its own"
        } else {
            "declare the oneof instead, or use `subset` to read only this member"
        };
        errors.at(member.span(), format!("{what}: {instead}"));
        return None;
    }
    member.find(&candidates, &definition.shown, errors)
}

/// Finds the oneof that an untagged member represents.
fn oneof_of<'m>(
    member: &Member<'_>,
    name: &str,
    definition: &Definition<'m, Message>,
) -> Option<&'m str> {
    let own = member.prost.kind.as_ref().map(|(_, written)| written);
    if own.is_some_and(|own| !matches!(own, ProstType::Oneof(_)))
        || definition.of.fields.iter().any(|field| field.name == name)
    {
        return None;
    }
    definition.of.oneofs.iter().find(|oneof| member.is_named(oneof)).map(String::as_str)
}

/// Marks a oneof's fields as present, and adds an assertion on its enum type.
fn check_oneof(
    member: &Member<'_>,
    oneof: &str,
    definition: &Definition<'_, Message>,
    checked: &mut Checked,
    errors: &mut Diagnostics,
) {
    for field in definition.of.members(oneof) {
        checked.read(field, member.span(), definition, errors);
    }
    checked.assertions.extend(field_check::oneof_assertion(member, oneof, definition));
}

/// Reports all missing fields in one error at `ident`. `owner` is "struct" or "variant".
pub(crate) fn missing(
    ident: &Ident,
    owner: &str,
    checked: &Checked,
    definition: &Definition<'_, Message>,
    subset: bool,
    errors: &mut Diagnostics,
) {
    if subset {
        return;
    }
    let is_missing = |field: &&Field| !checked.reads.contains(&field.name);
    let fields =
        definition.of.fields.iter().filter(|field| field.oneof.is_none()).filter(is_missing);
    let fields = fields.map(|field| format!("{} `{}` ({field})", field.number, field.name));
    let oneofs = definition
        .of
        .oneofs
        .iter()
        .filter(|oneof| definition.of.members(oneof).any(|field| is_missing(&field)));
    let lacks: Vec<String> =
        fields.chain(oneofs.map(|oneof| format!("the oneof `{oneof}`"))).collect();
    if !lacks.is_empty() {
        let what = format!("the {owner} lacks {} of {}", lacks.join(", "), definition.shown);
        errors.on(
            ident,
            format!(
                "{what}\nadd the missing fields, or use `subset` if the {owner} is only read\n{}",
                remedy()
            ),
        );
    }
}

fn listed(numbers: &[u32]) -> String {
    numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(", ")
}
