//! Generates `Debug` with the same output as prost's, which prints enum numbers as their variants.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Ident;

use crate::member::Member;
use crate::own_types::hide_if;

/// A member to print.
pub(crate) struct Entry<'a> {
    pub(crate) member: &'a Member<'a>,
    /// A function that a reference to the member is passed through.
    pub(crate) view: Option<TokenStream>,
}

impl<'a> Entry<'a> {
    /// Prints a member as it is.
    pub(crate) fn direct(member: &'a Member<'a>) -> Entry<'a> {
        Entry { member, view: None }
    }

    fn value(&self, reference: &TokenStream) -> TokenStream {
        match (self.member.prost.enumeration(), &self.view) {
            (Some(path), _) => quote!(&::qwerq::__private::debug_variants::<#path>(#reference)),
            (None, Some(view)) => quote!(#view(#reference)),
            (None, None) => reference.clone(),
        }
    }
}

/// Implements `Debug` for a struct, under the `where` clause `condition`.
pub(crate) fn of_struct(
    ident: &Ident,
    condition: &TokenStream,
    entries: &[Entry<'_>],
) -> TokenStream {
    let is_tuple = entries.iter().all(|entry| entry.member.ident.is_none());
    let builder = if is_tuple { quote!(debug_tuple) } else { quote!(debug_struct) };
    let name = ident.to_string();

    let fields = entries.iter().map(|entry| {
        let Member { cfgs, place, ident, .. } = entry.member;
        let label = ident.iter().map(ToString::to_string);
        let value = entry.value(&quote!(&self.#place));
        quote!(#(#cfgs)* __builder.field(#(#label,)* #value);)
    });
    let body = quote! {
        let __builder = &mut __formatter.#builder(#name);
        #(#fields)*
        __builder.finish()
    };
    implementation(ident, condition, &body)
}

/// Implements `Debug` for the enum of a oneof, under the `where` clause `condition`.
pub(crate) fn of_oneof(
    ident: &Ident,
    condition: &TokenStream,
    entries: &[Entry<'_>],
) -> TokenStream {
    let arms = entries.iter().map(|entry| {
        let Member { cfgs, place, .. } = entry.member;
        let name = quote!(#place).to_string();
        let value = entry.value(&quote!(__value));
        quote!(#(#cfgs)* Self::#place(__value) => __formatter.debug_tuple(#name).field(#value).finish())
    });
    implementation(ident, condition, &quote!(match self { #(#arms),* }))
}

fn implementation(ident: &Ident, condition: &TokenStream, body: &TokenStream) -> TokenStream {
    let hidden = hide_if(condition);
    quote! {
        #hidden
        #[automatically_derived]
        #[allow(deprecated)]
        impl ::core::fmt::Debug for #ident #condition {
            fn fmt(&self, __formatter: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                #body
            }
        }
    }
}
