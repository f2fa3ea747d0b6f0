//! Checks a unit, struct or tuple variant against the fields of its member's message.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{Ident, LitStr, Variant};

use crate::definition::Definition;
use crate::diagnostics::Diagnostics;
use crate::lock::schema::{Field, FieldType, Message};
use crate::member::{Member, cfgs};
use crate::own_types::{InlineVariant, Layout};
use crate::untagged::Untagged;
use crate::{message, subset};

/// A variant that holds the fields of a message.
pub(super) struct Inline<'a> {
    variant: &'a Variant,
    /// The member of the oneof.
    field: &'a Field,
    /// The member's message.
    definition: Definition<'a, Message>,
    /// The fields that are sent. The place of each is the variable that `bindings` binds it to.
    members: Vec<Member<'a>>,
    skipped: Vec<Member<'a>>,
    bindings: TokenStream,
}

impl<'a> Inline<'a> {
    /// Parses a variant of the enum for `outer`. The caller reports a variant without a member.
    pub(super) fn read(
        variant: &'a Variant,
        member: &Member<'_>,
        outer: &Definition<'a, Message>,
        errors: &mut Diagnostics,
    ) -> Option<Inline<'a>> {
        if member.with.is_some() || member.as_string.is_some() {
            errors.on(&variant.ident, "put `with` or `string` on a field of this variant");
        }

        let field = member.field_in(outer.of)?;
        let Some(definition) = member_message(field, outer) else {
            let what = format!(
                "field {} `{}` is {field} in {}, so its variant holds a single value: write `{}(Type)`",
                field.number, field.name, outer.shown, variant.ident
            );
            errors.on(&variant.ident, what);
            return None;
        };

        let all = Member::fields(&variant.fields, errors);
        let (skipped, mut members): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|member| member.skip.is_some());

        let mut bindings = TokenStream::new();
        for (index, member) in members.iter_mut().enumerate() {
            if let syn::Member::Unnamed(position) = &member.place
                && member.renamed.is_none()
            {
                let name = tuple_field_name(position.index, variant, definition.of);
                member.renamed = Some(LitStr::new(&name, member.span()));
            }

            let Member { cfgs, place, .. } = &*member;
            let variable = format_ident!("__field_{index}");
            bindings.extend(quote!(#(#cfgs)* #place: #variable,));
            member.place = variable.into();
        }
        Some(Inline { variant, field, definition, members, skipped, bindings })
    }

    /// Compares the fields with the message. `owner` is the name of the enum.
    pub(super) fn check(
        &'a self,
        owner: &Ident,
        subset: bool,
        errors: &mut Diagnostics,
    ) -> Checked<'a> {
        let definition = &self.definition;
        let mut found = message::Checked::default();
        let slots = message::match_by_name(&self.members, definition, subset, &mut found, errors);
        message::missing(&self.variant.ident, "variant", &found, definition, subset, errors);

        let fields = Untagged::check(owner, slots, Layout::Own, definition, errors);
        Checked { inline: self, fields, reads: found.reads }
    }
}

/// An inline variant whose fields are paired with those of its message.
pub(super) struct Checked<'a> {
    inline: &'a Inline<'a>,
    fields: Untagged<'a>,
    reads: Vec<String>,
}

impl Checked<'_> {
    /// Describes the variant for `own_types`.
    pub(super) fn describe(&self) -> InlineVariant<'_> {
        let Inline { variant, skipped, definition, bindings, .. } = self.inline;
        let item = self.fields.own(&variant.ident, skipped, definition);
        InlineVariant { item, bindings: bindings.clone() }
    }

    /// Generates the assertions on the types of the fields.
    pub(super) fn assertions(&self) -> TokenStream {
        let cfgs = cfgs(&self.inline.variant.attrs);
        let assertions = &self.fields.assertions;
        quote!(#(#cfgs)* const _: () = { #assertions };)
    }

    /// Generates the variant's match arm in `omitted_field`.
    pub(super) fn search_for_subset(&self) -> TokenStream {
        let Inline { variant, field, members, definition, bindings, .. } = self.inline;
        let cfgs = cfgs(&variant.attrs);
        let ident = &variant.ident;
        let name = &field.name;
        let search =
            subset::search_fields(members, definition.of, &self.reads, &TokenStream::new());
        quote!(#(#cfgs)* Self::#ident { #bindings .. } => ::qwerq::__private::omitted_below(#name, #search),)
    }
}

fn member_message<'l>(
    field: &Field,
    outer: &Definition<'l, Message>,
) -> Option<Definition<'l, Message>> {
    let (FieldType::Message(name) | FieldType::Group(name)) = &field.kind else { return None };
    outer.nested(name)
}

/// Returns the name that a tuple's field has in `message`. A position is matched with a field
/// number, because the order of the fields may change.
fn tuple_field_name(index: u32, variant: &Variant, message: &Message) -> String {
    let indexed = format!("field_{index}");
    let found = match &message.fields[..] {
        [only] if variant.fields.len() == 1 => Some(only),
        fields if fields.iter().any(|field| field.name == indexed) => None,
        fields => fields.iter().find(|field| field.number == index + 1),
    };
    found.map_or(indexed, |field| field.name.clone())
}
