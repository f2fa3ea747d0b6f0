//! Reads `#[serde(default)]` from a struct or one of its fields.
//!
//! The attribute alone changes nothing, because a plain protobuf field cannot tell a sent zero from
//! an absent value. [`Slot`](crate::slot::Slot) uses the default only where the contract can.

use proc_macro2::TokenStream;
use quote::quote;
use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, ExprPath, Lit, Meta, MetaList, Token};

use crate::cfg_attr::CfgAttr;

/// Returns the expression for the default of `ty`, if the attributes declare one. serde reports a
/// malformed attribute.
pub(crate) fn read(attributes: &[Attribute], ty: &TokenStream) -> Option<TokenStream> {
    attributes.iter().find_map(|attribute| in_attribute(&attribute.meta, ty))
}

fn in_attribute(meta: &Meta, ty: &TokenStream) -> Option<TokenStream> {
    if let Some(conditional) = CfgAttr::read(meta) {
        return conditional.attributes.iter().find_map(|inner| in_attribute(inner, ty));
    }
    let Meta::List(list) = meta else { return None };
    if !list.path.is_ident("serde") {
        return None;
    }

    let default = arguments(list).into_iter().find(|one| one.path().is_ident("default"))?;
    let Meta::NameValue(pair) = default else {
        return Some(quote!(<#ty as ::core::default::Default>::default()));
    };
    let Expr::Lit(ExprLit { lit: Lit::Str(path), .. }) = pair.value else { return None };
    let function: ExprPath = path.parse().ok()?;
    Some(quote!(#function()))
}

fn arguments(list: &MetaList) -> Punctuated<Meta, Token![,]> {
    list.parse_args_with(Punctuated::parse_terminated).unwrap_or_default()
}
