//! Recognizes `#[async_trait]`, which the traits of services and routers do not need.

use proc_macro2::TokenStream;
use syn::{Attribute, Ident, Signature};

use crate::diagnostics;

pub(super) const REMEDY: &str = "remove `#[async_trait]` from this trait and from its \
    implementations, and keep the plain `async fn`";

/// Returns whether the attribute has already run on a method, because it precedes ours.
pub(super) fn has_rewritten(signature: &Signature) -> bool {
    signature.generics.lifetimes().any(|parameter| parameter.lifetime.ident == "async_trait")
}

/// Generates a warning if the attribute follows ours. There it has no effect and compiles, but on
/// an implementation it causes an error about lifetimes.
pub(super) fn warning(attributes: &[Attribute]) -> TokenStream {
    let names = attributes.iter().filter_map(|attribute| attribute.path().segments.last());
    names
        .filter(|name| name.ident == "async_trait")
        .map(|name| diagnostics::warning(&Ident::new("ASYNC_TRAIT", name.ident.span()), REMEDY))
        .collect()
}
