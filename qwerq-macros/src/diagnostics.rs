//! Collects an item's errors so that they are all reported at once.
//!
//! Errors are emitted in addition to the item, so that references to it still resolve.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::Ident;
use syn::parse::Parse;

/// The errors found so far, in order.
#[derive(Debug, Default)]
pub(crate) struct Diagnostics(Vec<syn::Error>);

impl Diagnostics {
    /// Records an error at `span`.
    pub(crate) fn at(&mut self, span: Span, what: impl Into<String>) {
        self.0.push(syn::Error::new(span, what.into()));
    }

    /// Records an error that spans `tokens`.
    pub(crate) fn on(&mut self, tokens: &impl ToTokens, what: impl Into<String>) {
        self.0.push(syn::Error::new_spanned(tokens, what.into()));
    }

    /// Returns the `Ok` value, or records the error.
    pub(crate) fn keep<T>(&mut self, result: syn::Result<T>) -> Option<T> {
        result.map_err(|error| self.0.push(error)).ok()
    }

    /// Parses the annotated item, or records the error `otherwise` at the attribute.
    pub(crate) fn item<T: Parse>(&mut self, tokens: &TokenStream, otherwise: &str) -> Option<T> {
        let item = syn::parse2(tokens.clone()).ok();
        if item.is_none() {
            self.at(Span::call_site(), otherwise);
        }
        item
    }

    /// Appends the errors in `others`.
    pub(crate) fn extend(&mut self, others: Diagnostics) {
        self.0.extend(others.0);
    }

    /// Whether no error has been recorded.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Emits a `compile_error!` for each error.
impl ToTokens for Diagnostics {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(self.0.iter().map(syn::Error::to_compile_error));
    }
}

/// Formats tokens with conventional spacing, for error messages.
pub(crate) fn code(tokens: &impl ToTokens) -> String {
    let text = tokens.to_token_stream().to_string();
    let text = text
        .replace(" :: ", "::")
        .replace(":: ", "::")
        .replace(" <", "<")
        .replace("< ", "<")
        .replace(" >", ">")
        .replace(" ,", ",");
    text.replace("& ", "&")
}

/// Generates a compiler warning at the span of `name`. A macro cannot emit one on stable Rust, so
/// the generated code uses a deprecated constant with that name.
pub(crate) fn warning(name: &Ident, note: &str) -> TokenStream {
    quote! {
        const _: () = {
            #[deprecated(note = #note)]
            const #name: () = ();
            #name
        };
    }
}

#[cfg(test)]
impl Diagnostics {
    /// The error messages.
    pub(crate) fn texts(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }
}
