//! Generates the accessors of fields that prost's derive does not see as they were written. Their
//! names and signatures are prost's.

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, format_ident, quote};
use syn::ext::IdentExt;
use syn::{Ident, Path};

use crate::definition::Definition;
use crate::lock::schema::{Cardinality, Field, FieldType, Message, Scalar};
use crate::member::Member;
use crate::rust_type::scalar_type;

/// Generates the typed accessors of an `i32` field that names its enum in a prost attribute.
pub(crate) fn of_enum(
    member: &Member<'_>,
    field: &Field,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    let path = member.prost.enumeration()?;
    let methods = match (&field.kind, field.cardinality) {
        (FieldType::Map(key, _), _) => enum_map_accessors(member, path, *key),
        (_, Cardinality::Repeated) => enum_list_accessors(member, path),
        _ => single_enum_accessors(member, path, field, definition),
    };

    let cfgs = &member.cfgs;
    Some(methods.iter().map(|method| quote!(#(#cfgs)* #method)).collect())
}

/// Generates the getter of an optional scalar. `view` is as in [`crate::debug::Entry`].
pub(crate) fn of_optional(
    member: &Member<'_>,
    field: &Field,
    view: Option<&TokenStream>,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    if field.cardinality != Cardinality::Optional || member.prost.enumeration().is_some() {
        return None;
    }

    let (returned, borrow) = match field.kind {
        FieldType::Scalar(Scalar::String) => (quote!(&str), quote!(.as_deref())),
        FieldType::Scalar(Scalar::Bytes) => (quote!(&[u8]), quote!(.as_deref())),
        FieldType::Scalar(scalar) => (scalar_type(scalar), TokenStream::new()),
        FieldType::Enum(_) => (quote!(i32), TokenStream::new()),
        FieldType::Message(_) | FieldType::Group(_) | FieldType::Map(..) => return None,
    };
    let or_default = match default(field, definition) {
        Some(default) => quote!(.unwrap_or(#default)),
        None => quote!(.unwrap_or_default()),
    };

    let Member { cfgs, place, .. } = member;
    let (name, getter) = names(member);
    let doc = format!("Reads `{name}`. An absent field has the contract's default.");
    Some(quote! {
        #(#cfgs)*
        #[doc = #doc]
        pub fn #getter(&self) -> #returned {
            (*#view(&self.#place)) #borrow #or_default
        }
    })
}

/// Returns a field's default in the contract as a constant expression, for an enum or if the field
/// declares one.
pub(crate) fn default(field: &Field, definition: &Definition<'_, Message>) -> Option<TokenStream> {
    if let FieldType::Enum(name) = &field.kind {
        let values = &definition.lock.enumeration(definition.contract, name)?.values;
        let declared = values.iter().find(|(value, _)| Some(value) == field.default.as_ref());
        return declared.or(values.first()).map(|(_, number)| number.to_token_stream());
    }

    let text = field.default.as_deref()?;
    match field.kind {
        FieldType::Scalar(Scalar::String) => Some(Literal::string(text).to_token_stream()),
        FieldType::Scalar(Scalar::Float) => {
            text.parse().ok().map(f32::to_bits).map(|bits| quote!(f32::from_bits(#bits)))
        }
        FieldType::Scalar(Scalar::Double) => {
            text.parse().ok().map(f64::to_bits).map(|bits| quote!(f64::from_bits(#bits)))
        }
        FieldType::Scalar(Scalar::Bytes) => None,
        _ => text.parse().ok(),
    }
}

/// Returns a member's name without `r#`, and the name of its getter.
fn names(member: &Member<'_>) -> (String, Ident) {
    match &member.place {
        syn::Member::Named(ident) => {
            // With the field's own span, lints would treat the getter as the user's code.
            let mut getter = ident.clone();
            getter.set_span(Span::call_site());
            (ident.unraw().to_string(), getter)
        }
        syn::Member::Unnamed(at) => (at.index.to_string(), format_ident!("get_{}", at.index)),
    }
}

fn single_enum_accessors(
    member: &Member<'_>,
    path: &Path,
    field: &Field,
    definition: &Definition<'_, Message>,
) -> [TokenStream; 2] {
    let place = &member.place;
    let default = default(field, definition).unwrap_or_else(|| quote!(0));
    let new_number = to_number(member, path);
    let (number, stored) = if field.cardinality == Cardinality::Optional {
        (quote!(self.#place.unwrap_or(#default)), quote!(::core::option::Option::Some(#new_number)))
    } else {
        (quote!(self.#place), new_number)
    };

    let (name, getter) = names(member);
    let doc = format!(
        "Reads `{name}` as a variant. If the enum has no variant for it, the result is the \
         contract's default."
    );
    let read = quote! {
        #[doc = #doc]
        pub fn #getter(&self) -> #path {
            ::qwerq::__private::variant_or_default(#number, #default)
        }
    };

    let setter = format_ident!("set_{name}");
    let doc = format!("Stores a variant's number in `{name}`.");
    let write = quote! {
        #[doc = #doc]
        pub fn #setter(&mut self, __variant: #path) {
            self.#place = #stored;
        }
    };
    [read, write]
}

fn enum_list_accessors(member: &Member<'_>, path: &Path) -> [TokenStream; 2] {
    let place = &member.place;
    let (name, getter) = names(member);
    let to_variant = to_variant(path);
    let doc = format!("Iterates over `{name}` as variants, and skips the numbers that have none.");
    let read = quote! {
        #[doc = #doc]
        pub fn #getter(&self) -> ::core::iter::FilterMap<
            ::core::iter::Cloned<::core::slice::Iter<'_, i32>>,
            fn(i32) -> ::core::option::Option<#path>,
        > {
            let __numbers = ::core::iter::Iterator::cloned(self.#place.iter());
            ::core::iter::Iterator::filter_map(__numbers, #to_variant)
        }
    };

    let push = format_ident!("push_{name}");
    let number = to_number(member, path);
    let doc = format!("Adds a variant's number to the end of `{name}`.");
    let write = quote! {
        #[doc = #doc]
        pub fn #push(&mut self, __variant: #path) {
            self.#place.push(#number);
        }
    };
    [read, write]
}

fn enum_map_accessors(member: &Member<'_>, path: &Path, key: Scalar) -> [TokenStream; 2] {
    let place = &member.place;
    let (name, _) = names(member);
    let to_variant = to_variant(path);
    let key_type = scalar_type(key);
    let (lookup_type, lookup) = match key {
        Scalar::String => (quote!(&str), quote!(__key)),
        _ => (key_type.clone(), quote!(&__key)),
    };

    let get = format_ident!("get_{name}");
    let doc = format!(
        "Looks up a key in `{name}`. The result is `None` if the key is absent, or if the enum has \
         no variant for its number."
    );
    let read = quote! {
        #[doc = #doc]
        pub fn #get(&self, __key: #lookup_type) -> ::core::option::Option<#path> {
            self.#place.get(#lookup).copied().and_then(#to_variant)
        }
    };

    let insert = format_ident!("insert_{name}");
    let number = to_number(member, path);
    let doc = format!(
        "Stores a variant's number under a key of `{name}`. Returns the variant that it replaces, if \
         the enum has one for the old number."
    );
    let write = quote! {
        #[doc = #doc]
        pub fn #insert(&mut self, __key: #key_type, __variant: #path) -> ::core::option::Option<#path> {
            self.#place.insert(__key, #number).and_then(#to_variant)
        }
    };
    [read, write]
}

/// Generates a closure that returns the variant for a number, if the enum `path` has one.
fn to_variant(path: &Path) -> TokenStream {
    quote!(|__number: i32| <#path as ::core::convert::TryFrom<i32>>::try_from(__number).ok())
}

/// Generates the number of the parameter `__variant`. An unchecked enum may lack `Into<i32>`,
/// which prost does not require, and a checked one with `#[qwerq(other)]` cannot be cast.
fn to_number(member: &Member<'_>, path: &Path) -> TokenStream {
    if member.unchecked {
        quote!(__variant as i32)
    } else {
        quote!(<#path as ::core::convert::Into<i32>>::into(__variant))
    }
}
