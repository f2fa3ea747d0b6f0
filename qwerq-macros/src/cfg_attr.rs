//! Reads the attributes inside `#[cfg_attr]` on fields and variants.
//!
//! The compiler evaluates those only after an attribute macro has run. The condition is ignored, as
//! `contract infer` ignores it, because a contract is the same in every build.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::{Attribute, Data, DeriveInput, Meta, Token, parse_quote};

use crate::diagnostics::code;

/// A parsed `#[cfg_attr(CONDITION, ATTRIBUTES..)]`.
pub(crate) struct CfgAttr {
    condition: TokenStream,
    pub(crate) attributes: Punctuated<Meta, Token![,]>,
}

impl CfgAttr {
    /// Returns `None` for another attribute, or a malformed one, which the compiler reports.
    pub(crate) fn read(meta: &Meta) -> Option<CfgAttr> {
        let list = meta.require_list().ok().filter(|list| list.path.is_ident("cfg_attr"))?;
        let parser = |input: ParseStream<'_>| {
            let mut condition = TokenStream::new();
            while input.parse::<Option<Token![,]>>()?.is_none() {
                condition.extend([input.parse::<TokenTree>()?]);
            }
            Ok(CfgAttr { condition, attributes: Punctuated::parse_terminated(input)? })
        };
        list.parse_args_with(parser).ok()
    }
}

/// Moves the members' `qwerq`, `prost` and `cfg` attributes out of `cfg_attr`, where the rest of this
/// crate finds them. Anything but a struct or an enum is returned as it is.
pub(crate) fn unwrap_members(tokens: TokenStream) -> TokenStream {
    let Ok(mut item) = syn::parse2::<DeriveInput>(tokens.clone()) else { return tokens };
    let mut lists: Vec<&mut Vec<Attribute>> = Vec::new();
    match &mut item.data {
        Data::Struct(data) => lists.extend(data.fields.iter_mut().map(|field| &mut field.attrs)),
        Data::Enum(data) => {
            for variant in &mut data.variants {
                lists.push(&mut variant.attrs);
                lists.extend(variant.fields.iter_mut().map(|field| &mut field.attrs));
            }
        }
        Data::Union(_) => {}
    }

    lists.retain(|list| list.iter().any(|attribute| attribute.path().is_ident("cfg_attr")));
    if lists.is_empty() {
        return tokens;
    }
    for list in lists {
        for attribute in std::mem::take(list) {
            for meta in unwrap(attribute.meta.clone()) {
                // Several conditions may add the same attribute.
                if !is_ours(&meta) || list.iter().all(|known| code(&known.meta) != code(&meta)) {
                    list.push(Attribute { meta, ..attribute.clone() });
                }
            }
        }
    }
    item.into_token_stream()
}

/// Returns the attributes that replace `meta`.
fn unwrap(meta: Meta) -> Vec<Meta> {
    let Some(CfgAttr { condition, attributes }) = CfgAttr::read(&meta) else { return vec![meta] };
    let mut unwrapped = Vec::new();
    for inner in attributes.into_iter().flat_map(unwrap) {
        unwrapped.push(match &inner {
            Meta::List(list) if list.path.is_ident("cfg") => {
                let predicate = &list.tokens;
                parse_quote!(cfg(any(not(#condition), #predicate)))
            }
            _ if is_ours(&inner) => inner,
            _ => parse_quote!(cfg_attr(#condition, #inner)),
        });
    }
    unwrapped
}

fn is_ours(meta: &Meta) -> bool {
    meta.path().is_ident("qwerq") || meta.path().is_ident("prost")
}
