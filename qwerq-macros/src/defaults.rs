//! Makes prost's derive omit the same values as the contract.
//!
//! A field without presence is not encoded when it has its default, which is always zero or empty.
//! prost instead takes the default from the field's `default` argument, or from the `Default` of
//! its Rust enum. A `subset` enum may have no variant for zero at all. So such fields are passed to
//! prost as plain numbers, and their accessors and `Debug` are generated here.

use proc_macro2::TokenStream;
use quote::quote;
use syn::punctuated::Punctuated;
use syn::{Attribute, ItemStruct, Meta, Token, parse_quote};

use crate::definition::Definition;
use crate::derivation::{attribute, is_prost, skips_debug};
use crate::lock::schema::{Cardinality, FieldType, Message};
use crate::member::Member;
use crate::{accessors, debug, ignored_default};

/// Rewrites the prost attributes of `item`, and returns the impls that prost no longer generates.
pub(crate) fn correct(
    item: &mut ItemStruct,
    members: &[Member<'_>],
    definition: &Definition<'_, Message>,
) -> TokenStream {
    let mut impls = TokenStream::new();
    let mut methods = TokenStream::new();
    for (rust_field, member) in item.fields.iter_mut().zip(members) {
        let Some(field) = member.field_in(definition.of) else { continue };
        if field.cardinality != Cardinality::Implicit && !matches!(field.kind, FieldType::Map(..)) {
            continue;
        }

        for own in rust_field.attrs.iter_mut().filter(|own| is_prost(own)) {
            *own = with_zero_default(own, &field.kind);
        }
        impls.extend(ignored_default::error(member, definition));
        methods.extend(accessors::of_enum(member, field, definition));
    }

    if methods.is_empty() {
        return impls;
    }

    let ident = &item.ident;
    impls.extend(quote! {
        #[allow(dead_code)]
        #[allow(deprecated)]
        impl #ident { #methods }
    });
    if !skips_debug(&item.attrs) {
        let entries: Vec<_> = members.iter().map(debug::Entry::direct).collect();
        impls.extend(debug::of_struct(ident, &TokenStream::new(), &entries));
        item.attrs.push(attribute(&quote!(#[prost(skip_debug)])));
    }
    impls
}

/// Removes the `default` argument, and replaces an enum with `int32`.
fn with_zero_default(own: &Attribute, kind: &FieldType) -> Attribute {
    let Ok(arguments) = own.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated) else {
        return own.clone();
    };

    let corrected = arguments.into_iter().filter_map(|argument| {
        let name = argument.path().get_ident().map(ToString::to_string).unwrap_or_default();
        match (name.as_str(), kind) {
            ("default", _) => None,
            ("enumeration", _) => Some(parse_quote!(int32)),
            ("map" | "hash_map" | "btree_map", FieldType::Map(key, value))
                if matches!(**value, FieldType::Enum(_)) =>
            {
                let map = argument.path();
                let types = format!("{key}, int32");
                Some(parse_quote!(#map = #types))
            }
            _ => Some(argument),
        }
    });
    attribute(&quote!(#[prost(#(#corrected),*)]))
}
