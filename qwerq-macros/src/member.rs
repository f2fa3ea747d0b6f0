//! Parses a struct field or oneof variant, and finds the matching field in the contract.
//!
//! Types are checked in `field_check` for tagged members, and in `inference` for untagged ones.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Attribute, Ident, LitStr, Path, Type};

use crate::arguments::Arguments;
use crate::casing;
use crate::diagnostics::Diagnostics;
use crate::lock::schema::{Field, Message};
use crate::prost_attribute::ProstAttribute;
use crate::serde_default;
use crate::suggestion::{self, remedy};

/// One field or variant.
pub(crate) struct Member<'i> {
    /// Its name; a tuple's fields have none.
    pub(crate) ident: Option<&'i Ident>,
    /// The name, or the index in a tuple.
    pub(crate) place: syn::Member,
    pub(crate) ty: &'i Type,
    pub(crate) prost: ProstAttribute,
    /// `#[qwerq(name = "..")]`: the field's name in the contract.
    pub(crate) renamed: Option<LitStr>,
    /// `#[qwerq(unchecked)]`: skip the check of the nested type.
    pub(crate) unchecked: bool,
    /// `#[qwerq(string)]`: convert with `Display` and `FromStr`.
    pub(crate) as_string: Option<Span>,
    /// `#[qwerq(with = module)]`: convert the whole member with the module's functions.
    pub(crate) with: Option<Path>,
    /// `#[qwerq(skip)]`: the member is not part of the message.
    pub(crate) skip: Option<Span>,
    /// The expression for the member's `#[serde(default)]`, or for that of its struct.
    pub(crate) default: Option<TokenStream>,
    /// The `#[cfg]` attributes that may remove the member.
    pub(crate) cfgs: Vec<Attribute>,
    is_variant: bool,
}

impl<'i> Member<'i> {
    /// The fields of a struct.
    pub(crate) fn fields(fields: &'i syn::Fields, errors: &mut Diagnostics) -> Vec<Member<'i>> {
        let member = |(field, place): (&'i syn::Field, syn::Member)| {
            Member::read(field.ident.as_ref(), place, &field.ty, &field.attrs, false, errors)
        };
        fields.iter().zip(fields.members()).map(member).collect()
    }

    /// The fields of a struct, which fall back on the `#[serde(default)]` among its `attributes`.
    pub(crate) fn struct_fields(
        fields: &'i syn::Fields,
        attributes: &[Attribute],
        errors: &mut Diagnostics,
    ) -> Vec<Member<'i>> {
        let mut members = Member::fields(fields, errors);
        if let Some(whole) = serde_default::read(attributes, &quote!(Self)) {
            for Member { default, place, .. } in &mut members {
                default.get_or_insert_with(|| quote!(#whole.#place));
            }
        }
        members
    }

    /// A variant of an enum, with the type that it holds.
    pub(crate) fn variant(
        ident: &'i Ident,
        ty: &'i Type,
        attributes: &[Attribute],
        errors: &mut Diagnostics,
    ) -> Member<'i> {
        Member::read(Some(ident), ident.clone().into(), ty, attributes, true, errors)
    }

    fn read(
        ident: Option<&'i Ident>,
        place: syn::Member,
        ty: &'i Type,
        attributes: &[Attribute],
        is_variant: bool,
        errors: &mut Diagnostics,
    ) -> Member<'i> {
        let mut renamed = None;
        let mut unchecked = false;
        let mut as_string = None;
        let mut skip = None;
        let mut with = None;
        let flags: &[&str] =
            if is_variant { &["string", "unchecked"] } else { &["skip", "string", "unchecked"] };
        for tokens in qwerq_arguments(attributes, errors) {
            let own = Arguments::read(tokens, (&["name", "with"], &["with"], flags), errors);
            set_once(&mut renamed, own.text("name").cloned(), "name", errors);
            unchecked |= own.has("unchecked");
            as_string = own.flag("string").or(as_string);
            skip = own.flag("skip").or(skip);

            let quoted = own.text("with").and_then(|path| errors.keep(path.parse()));
            set_once(&mut with, own.path("with").cloned().or(quoted), "with", errors);
        }
        if with.is_some() && (unchecked || as_string.is_some()) {
            errors.on(&with, "`with` cannot be combined with `string` or `unchecked`");
        }

        Member {
            ident,
            place,
            ty,
            prost: ProstAttribute::read(attributes, errors),
            renamed,
            unchecked,
            as_string,
            with,
            skip,
            default: serde_default::read(attributes, &ty.to_token_stream()),
            is_variant,
            cfgs: cfgs(attributes),
        }
    }

    /// The span of the name, or of the type for a tuple field.
    pub(crate) fn span(&self) -> Span {
        self.ident.map_or_else(|| self.ty.span(), Ident::span)
    }

    /// The name to look for in the contract, if any.
    pub(crate) fn name(&self) -> Option<String> {
        self.renamed
            .as_ref()
            .map(LitStr::value)
            .or_else(|| self.ident.map(|ident| ident.unraw().to_string()))
    }

    /// Whether this member matches the protobuf name `name`.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        match (&self.renamed, self.ident) {
            (Some(renamed), _) => renamed.value() == name,
            (None, None) => true,
            (None, Some(ident)) if self.is_variant => {
                ident.unraw() == casing::camel(name) || ident.unraw() == name
            }
            (None, Some(ident)) => casing::is_field(&ident.unraw().to_string(), name),
        }
    }

    /// Returns the field of `message` that a checked member represents.
    pub(crate) fn field_in<'m>(&self, message: &'m Message) -> Option<&'m Field> {
        match &self.prost.tags {
            Some((_, tags)) => message.fields.iter().find(|field| tags.contains(&field.number)),
            None => self.named(message.fields.iter()),
        }
    }

    /// Finds a field by name. An exact match wins, because proto2 allows `user_id` next to
    /// `userId`. As a last resort, a variant such as `SyncURL` matches its snake case.
    fn named<'m>(&self, mut fields: impl Iterator<Item = &'m Field> + Clone) -> Option<&'m Field> {
        let own = self.name()?;
        let matching = fields.clone().filter(|field| self.is_named(&field.name));
        match matching.min_by_key(|field| field.name != own) {
            None if self.is_variant && self.prost.tags.is_none() => {
                fields.find(|field| field.name == casing::snake(&own))
            }
            found => found,
        }
    }

    /// Finds the matching field in `candidates`: by tag if the member has one, and otherwise by
    /// name.
    pub(crate) fn find<'m>(
        &self,
        candidates: &[&'m Field],
        shown: &str,
        errors: &mut Diagnostics,
    ) -> Option<&'m Field> {
        let by_name = self.named(candidates.iter().copied());
        let Some((tag_span, tags)) = &self.prost.tags else {
            if by_name.is_none() {
                self.unknown(None, candidates, shown, errors);
            }
            return by_name;
        };

        let number = tags.first().copied().unwrap_or_default();
        let by_number = candidates.iter().copied().find(|field| field.number == number);
        match (by_number, by_name) {
            (Some(field), _) if self.is_named(&field.name) => Some(field),
            (_, Some(field)) => {
                let what = format!(
                    "field `{}` is number {} in {shown}; the {} has {number}",
                    field.name,
                    field.number,
                    self.owner()
                );
                errors.at(*tag_span, what);
                Some(field)
            }
            (Some(field), None) => {
                let own = self.name().unwrap_or_default();
                let what = format!(
                    "field {number} is `{}` in {shown}; the {} calls it `{own}`",
                    field.name,
                    self.owner()
                );
                self.on_name(
                    errors,
                    format!(
                        "{what} (to keep the Rust name, add `#[qwerq(name = \"{}\")]`)",
                        field.name
                    ),
                );
                Some(field)
            }
            (None, None) => {
                self.unknown(Some(number), candidates, shown, errors);
                None
            }
        }
    }

    fn unknown(
        &self,
        number: Option<u32>,
        candidates: &[&Field],
        shown: &str,
        errors: &mut Diagnostics,
    ) {
        let own = self.name().unwrap_or_default();
        let number = number.map_or(String::new(), |number| format!("{number} "));
        let names = candidates.iter().map(|field| field.name.clone());
        let names: Vec<String> = if self.is_variant {
            names.map(|name| casing::camel(&name)).collect()
        } else {
            names.collect()
        };
        let hint = suggestion::hint(&own, names.iter().map(String::as_str));
        self.on_name(
            errors,
            format!("there is no field {number}`{own}` in {shown}; {hint}\n{}", remedy()),
        );
    }

    fn on_name(&self, errors: &mut Diagnostics, what: String) {
        match (&self.renamed, self.ident) {
            (Some(renamed), _) => errors.on(renamed, what),
            (None, Some(ident)) => errors.on(ident, what),
            (None, None) => errors.on(self.ty, what),
        }
    }

    /// The kind of the enclosing item, for error messages.
    pub(crate) fn owner(&self) -> &'static str {
        if self.is_variant { "enum" } else { "struct" }
    }

    /// Whether it is a variant of a oneof's enum.
    pub(crate) fn is_variant(&self) -> bool {
        self.is_variant
    }
}

/// Returns the arguments of each `#[qwerq(..)]` attribute in a list.
pub(crate) fn qwerq_arguments(
    attributes: &[Attribute],
    errors: &mut Diagnostics,
) -> Vec<TokenStream> {
    let own = attributes.iter().filter(|attribute| is_qwerq(attribute));
    own.filter_map(|own| errors.keep(own.meta.require_list()))
        .map(|list| list.tokens.clone())
        .collect()
}

/// Stores the value of the argument `key`, and reports it if another attribute has set one.
pub(crate) fn set_once<T: ToTokens>(
    slot: &mut Option<T>,
    value: Option<T>,
    key: &str,
    errors: &mut Diagnostics,
) {
    let Some(value) = value else { return };
    if slot.is_some() {
        errors.on(
            &value,
            format!("a member has only one `{key}`, whatever its `cfg_attr` conditions"),
        );
    }
    slot.get_or_insert(value);
}

/// Returns the `#[cfg]` attributes in a list.
pub(crate) fn cfgs(attributes: &[Attribute]) -> Vec<Attribute> {
    attributes.iter().filter(|attribute| attribute.path().is_ident("cfg")).cloned().collect()
}

/// Whether this is a `#[qwerq(..)]` attribute.
pub(crate) fn is_qwerq(attribute: &Attribute) -> bool {
    attribute.path().is_ident("qwerq")
}
