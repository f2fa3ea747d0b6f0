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
    let (ty, conversion) = match field.kind {
        FieldType::Scalar(Scalar::String) => (quote!(&str), quote!(.as_deref())),
        FieldType::Scalar(Scalar::Bytes) => (quote!(&[u8]), quote!(.as_deref())),
        FieldType::Scalar(scalar) => (scalar_type(scalar), quote!()),
        FieldType::Enum(_) => (quote!(i32), quote!()),
        _ => return None,
    };

    let Member { cfgs, place, .. } = member;
    let (name, getter) = names(member);
    let doc = format!("Returns `{name}`, or its default if it is unset.");
    let default = default(field, definition).unwrap_or(quote!(::core::default::Default::default()));
    Some(quote! {
        #(#cfgs)*
        #[doc = #doc]
        pub fn #getter(&self) -> #ty {
            #view(&self.#place) #conversion .unwrap_or(#default)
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
    let (name, getter) = names(member);
    let setter = format_ident!("set_{name}");
    let get_doc =
        format!("Returns `{name}`, or the contract's default if the enum lacks its value.");
    let set_doc = format!("Sets `{name}`.");

    let shown = format!("{}.{}", definition.of.name, field.name);
    let default = default(field, definition).unwrap_or(quote!(0));
    let (number, stored) = if field.cardinality == Cardinality::Optional {
        (
            quote!(self.#place.unwrap_or(#default)),
            quote!(::core::option::Option::Some(__value as i32)),
        )
    } else {
        (quote!(self.#place), quote!(__value as i32))
    };

    [
        quote! {
            #[doc = #get_doc]
            pub fn #getter(&self) -> #path {
                static WARNING: ::std::sync::Once = ::std::sync::Once::new();
                ::qwerq::__private::variant_or_default(#number, #default, #shown, &WARNING)
            }
        },
        quote! {
            #[doc = #set_doc]
            pub fn #setter(&mut self, __value: #path) {
                self.#place = #stored;
            }
        },
    ]
}

fn enum_list_accessors(member: &Member<'_>, path: &Path) -> [TokenStream; 2] {
    let place = &member.place;
    let (name, getter) = names(member);
    let push = format_ident!("push_{name}");
    let get_doc = format!("Returns the values in `{name}` that the enum has.");
    let push_doc = format!("Appends a value to `{name}`.");

    [
        quote! {
            #[doc = #get_doc]
            pub fn #getter(&self) -> ::core::iter::FilterMap<
                ::core::iter::Cloned<::core::slice::Iter<'_, i32>>,
                fn(i32) -> ::core::option::Option<#path>,
            > {
                self.#place.iter().cloned().filter_map(|__number| ::core::convert::TryFrom::try_from(__number).ok())
            }
        },
        quote! {
            #[doc = #push_doc]
            pub fn #push(&mut self, __value: #path) {
                self.#place.push(__value as i32);
            }
        },
    ]
}

fn enum_map_accessors(member: &Member<'_>, path: &Path, key: Scalar) -> [TokenStream; 2] {
    let place = &member.place;
    let (name, _) = names(member);
    let get = format_ident!("get_{name}");
    let insert = format_ident!("insert_{name}");
    let get_doc = format!("Returns the value for a key in `{name}`, if the enum has it.");
    let insert_doc = format!("Inserts a value into `{name}`, and returns the previous one.");

    let owned_key = scalar_type(key);
    let (borrowed_key, lookup) = match key {
        Scalar::String => (quote!(&str), quote!(__key)),
        _ => (owned_key.clone(), quote!(&__key)),
    };

    [
        quote! {
            #[doc = #get_doc]
            pub fn #get(&self, __key: #borrowed_key) -> ::core::option::Option<#path> {
                ::core::convert::TryFrom::try_from(*self.#place.get(#lookup)?).ok()
            }
        },
        quote! {
            #[doc = #insert_doc]
            pub fn #insert(&mut self, __key: #owned_key, __value: #path) -> ::core::option::Option<#path> {
                ::core::convert::TryFrom::try_from(self.#place.insert(__key, __value as i32)?).ok()
            }
        },
    ]
}
