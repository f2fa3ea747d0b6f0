//! Checks the members of a struct or oneof that has no prost tags, and gives the item its encoding:
//! prost's derive with inferred attributes, or the impls of `own_types`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::spanned::Spanned;
use syn::{Attribute, Ident, ItemEnum, ItemStruct};

use crate::arguments::Arguments;
use crate::definition::Definition;
use crate::derivation::{Derive, attribute, is_prost};
use crate::diagnostics::{Diagnostics, code};
use crate::inference::{self, Inferred};
use crate::lock::schema::Message;
use crate::member::Member;
use crate::own_types::{self, Layout};
use crate::slot::{Content, Fit, Slot, is_string};
use crate::{defaults, field_check, ignored_default};

/// The result of checking an item's members.
#[derive(Default)]
pub(crate) struct Untagged<'a> {
    pub(crate) layout: Layout,
    slots: Vec<Slot<'a>>,
    /// For prost's derive, the inferred attribute of each member, in order.
    attributes: Vec<TokenStream>,
    pub(crate) assertions: TokenStream,
}

impl<'a> Untagged<'a> {
    /// The state of an item whose definition is not available.
    pub(crate) fn unchecked(is_own: bool) -> Untagged<'a> {
        Untagged { layout: if is_own { Layout::Own } else { Layout::Prost }, ..Untagged::default() }
    }

    /// Reports mismatches, and prepares the checks that only the compiler can make.
    pub(crate) fn check(
        ident: &Ident,
        slots: Vec<Slot<'a>>,
        layout: Layout,
        definition: &Definition<'_, Message>,
        errors: &mut Diagnostics,
    ) -> Untagged<'a> {
        let mut checked = Untagged { layout, ..Untagged::default() };
        for outer in &slots {
            let (slot, definition) = outer.unwrapped(definition);
            if let Some(span) = slot.member.as_string
                && !slot.field().is_some_and(|field| is_string(&field.kind))
            {
                errors
                    .at(span, "`string` applies only to a field that is a string in the contract");
            } else if slot.member.with.is_some() && slot.field().is_none() {
                errors.on(
                    &slot.member.with,
                    "`with` applies to the variants of a oneof, not to the oneof itself",
                );
            } else if layout != Layout::Prost && slot.fit != Fit::Mismatch {
                checked.assertions.extend(own_types::assertions(ident, slot, definition));
            } else if outer.wrapped.is_some() {
                let expectation = own_types::expectation(slot, definition);
                let found = code(slot.written);
                errors.on(slot.written, format!("{expectation}; the struct has {found}"));
            } else if let Some(inferred) = infer(slot, definition, errors) {
                checked.attributes.push(inferred.attribute);
                checked.assertions.extend(inferred.assertions);
            }
        }
        Untagged { slots, ..checked }
    }

    /// Generates a struct's encoding and assertions. `valid` is its definition if it has no errors.
    /// Otherwise it gets placeholders, and `layout` becomes theirs.
    pub(crate) fn encode_struct(
        &mut self,
        item: &mut ItemStruct,
        members: &[Member<'_>],
        skipped: &[Member<'_>],
        valid: Option<&Definition<'_, Message>>,
    ) -> TokenStream {
        let ident = item.ident.clone();
        self.prepare(item.fields.iter_mut().map(|field| &mut field.attrs), valid.is_some());

        let encoding = match (valid, self.layout) {
            (Some(definition), Layout::Prost) => {
                Derive::Message.add(&mut item.attrs);
                defaults::correct(item, members, definition)
            }
            (Some(definition), _) => {
                for member in members {
                    self.assertions.extend(ignored_default::error(member, definition));
                }
                self.own(&ident, skipped, definition).struct_impls(&mut item.attrs)
            }
            (None, Layout::Own) => own_types::placeholder(&ident, &mut item.attrs),
            (None, _) => {
                self.layout = Layout::Prost;
                Derive::Message.replace(&mut item.attrs, &ident)
            }
        };
        let assertions = &self.assertions;
        quote!(#assertions #encoding)
    }

    /// Like [`Self::encode_struct`], for the enum of a oneof.
    pub(crate) fn encode_oneof(
        &self,
        item: &mut ItemEnum,
        valid: Option<&(Definition<'_, Message>, &str)>,
    ) -> TokenStream {
        let ident = &item.ident;
        self.prepare(item.variants.iter_mut().map(|variant| &mut variant.attrs), valid.is_some());

        let encoding = match (valid, self.layout) {
            (Some(_), Layout::Prost) => {
                Derive::Oneof.add(&mut item.attrs);
                TokenStream::new()
            }
            (Some((definition, oneof)), _) => {
                self.own(ident, &[], definition).oneof_impls(oneof, &mut item.attrs)
            }
            (None, _) => Derive::Oneof.replace(&mut item.attrs, ident),
        };
        let assertions = &self.assertions;
        quote!(#assertions #encoding)
    }

    /// Completes the members' prost attributes if prost's derive will read them, and otherwise
    /// removes them.
    fn prepare<'m>(&self, members: impl Iterator<Item = &'m mut Vec<Attribute>>, is_valid: bool) {
        if is_valid && self.layout == Layout::Prost {
            members.zip(&self.attributes).for_each(|(own, inferred)| own.push(attribute(inferred)));
        } else {
            members.for_each(|own| own.retain(|attribute| !is_prost(attribute)));
        }
    }

    /// Describes the checked item for `own_types`.
    pub(crate) fn own<'i>(
        &'i self,
        ident: &'i Ident,
        skipped: &'i [Member<'i>],
        definition: &'i Definition<'i, Message>,
    ) -> own_types::Item<'i> {
        own_types::Item { ident, layout: self.layout, slots: &self.slots, skipped, definition }
    }
}

/// Reports the options that need a conversion, which an item with prost tags does not have.
pub(crate) fn refuse_conversions(
    members: &[Member<'_>],
    arguments: &Arguments,
    errors: &mut Diagnostics,
) {
    let on_members = members.iter().flat_map(|member| {
        [member.skip, member.as_string, member.with.as_ref().map(Spanned::span)]
    });
    for span in on_members.chain([arguments.flag("own_types")]).flatten() {
        errors.at(
            span,
            "this option does not work with prost tags: remove the tags and prost's derive",
        );
    }
}

/// Infers a member's attribute for prost's derive, or reports why its type does not match.
fn infer(
    slot: &Slot<'_>,
    definition: &Definition<'_, Message>,
    errors: &mut Diagnostics,
) -> Option<Inferred> {
    let member = slot.member;
    let oneof = match slot.content {
        Content::Field(field) => return inference::infer(member, field, definition, errors),
        Content::Oneof(oneof, _) => oneof,
    };

    let path = code(slot.ty.inner);
    if slot.fit == Fit::Mismatch {
        let what = format!(
            "`{oneof}` is a oneof in {}; the struct has {}: write `Option<{path}>`",
            definition.shown,
            code(member.ty)
        );
        errors.on(member.ty, what);
        return None;
    }

    let tags = slot.numbers().iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    let attribute = match member.prost.kind {
        Some(_) => quote!(#[prost(tags = #tags)]),
        None => quote!(#[prost(oneof = #path, tags = #tags)]),
    };
    Some(Inferred {
        attribute,
        assertions: field_check::oneof_assertion(member, oneof, definition),
    })
}
