//! Generates the accessors of fields that prost's derive does not see as they were written. Their
//! names and signatures are prost's.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt;

use crate::definition::Definition;
use crate::lock::schema::{Field, FieldType, Message, Scalar};
use crate::member::Member;
use crate::rust_type::scalar_type;

/// Generates the typed accessors of an `i32` field that names its enum in a prost attribute.
pub(crate) fn of_enum(
    member: &Member<'_>,
    field: &Field,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    let path = member.prost.enumeration()?;
    let Member { cfgs, place, .. } = member;
    let (name, getter) = match place {
        syn::Member::Named(ident) => (ident.unraw().to_string(), ident.clone()),
        syn::Member::Unnamed(at) => (at.index.to_string(), format_ident!("get_{}", at.index)),
    };

    let methods = if let FieldType::Map(key, _) = &field.kind {
        let get = format_ident!("get_{name}");
        let insert = format_ident!("insert_{name}");
        let get_doc = format!("Returns the value for `key` in `{name}`, if the enum has it.");
        let insert_doc = format!("Inserts a value into `{name}`, and returns the previous one.");
        let owned_key = scalar_type(*key);
        let (borrowed_key, lookup) = match key {
            Scalar::String => (quote!(&str), quote!(key)),
            _ => (owned_key.clone(), quote!(&key)),
        };
        [
            quote! {
                #[doc = #get_doc]
                pub fn #get(&self, key: #borrowed_key) -> ::core::option::Option<#path> {
                    ::core::convert::TryFrom::try_from(*self.#place.get(#lookup)?).ok()
                }
            },
            quote! {
                #[doc = #insert_doc]
                pub fn #insert(&mut self, key: #owned_key, value: #path) -> ::core::option::Option<#path> {
                    ::core::convert::TryFrom::try_from(self.#place.insert(key, value as i32)?).ok()
                }
            },
        ]
    } else {
        let set = format_ident!("set_{name}");
        let get_doc =
            format!("Returns `{name}`, or the contract's default if the enum lacks its value.");
        let set_doc = format!("Sets `{name}`.");
        let shown = format!("{}.{}", definition.of.name, field.name);
        [
            quote! {
                #[doc = #get_doc]
                pub fn #getter(&self) -> #path {
                    static WARNING: ::std::sync::Once = ::std::sync::Once::new();
                    ::qwerq::__private::variant_or_default(self.#place, 0, #shown, &WARNING)
                }
            },
            quote! {
                #[doc = #set_doc]
                pub fn #set(&mut self, value: #path) {
                    self.#place = value as i32;
                }
            },
        ]
    };
    Some(methods.iter().map(|method| quote!(#(#cfgs)* #method)).collect())
}
