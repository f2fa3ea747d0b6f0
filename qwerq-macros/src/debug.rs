//! Generates `Debug` with the same output as prost's, which prints enum numbers as their variants.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Ident;

use crate::member::Member;

/// Implements `Debug` for the struct `target`, which is printed as `name`.
pub(crate) fn of_struct(target: &TokenStream, name: &Ident, members: &[Member<'_>]) -> TokenStream {
    let is_tuple = members.iter().all(|member| member.ident.is_none());
    let builder = if is_tuple { quote!(debug_tuple) } else { quote!(debug_struct) };
    let name = name.to_string();

    let fields = members.iter().map(|member| {
        let Member { cfgs, place, .. } = member;
        let label = member.ident.iter().map(ToString::to_string);
        let value = value(member, &quote!(&self.#place));
        quote!(#(#cfgs)* __builder.field(#(#label,)* #value);)
    });
    implementation(
        target,
        &quote! {
            let __builder = &mut __formatter.#builder(#name);
            #(#fields)*
            __builder.finish()
        },
    )
}

fn value(member: &Member<'_>, reference: &TokenStream) -> TokenStream {
    match member.prost.enumeration() {
        Some(path) => quote!(&::qwerq::__private::debug_variants::<#path>(#reference)),
        None => reference.clone(),
    }
}

fn implementation(target: &TokenStream, body: &TokenStream) -> TokenStream {
    quote! {
        #[automatically_derived]
        #[allow(deprecated)]
        impl ::core::fmt::Debug for #target {
            fn fmt(&self, __formatter: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                #body
            }
        }
    }
}
