//! Generates `omitted_field`, with which the client finds a subset inside an outgoing message.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;

use crate::lock::schema::{Field, Message};
use crate::member::Member;
use crate::prost_attribute::ProstType;
use crate::rust_type::{RustType, Wrapper};

/// Generates `MessageType::SUBSET` for a subset that has the fields `reads`.
pub(crate) fn constant(reads: &[String]) -> TokenStream {
    quote! {
        const SUBSET: ::core::option::Option<&'static [&'static str]> =
            ::core::option::Option::Some(&[#(#reads),*]);
    }
}

/// Generates the method for a struct that has the fields `reads` of `message`.
pub(crate) fn for_struct(
    members: &[Member<'_>],
    message: &Message,
    reads: &[String],
) -> TokenStream {
    if let Some(Field { name, .. }) =
        message.fields.iter().find(|field| !reads.contains(&field.name))
    {
        return method(&quote!(::core::option::Option::Some(::std::string::String::from(#name))));
    }

    let searches = members.iter().filter_map(|member| {
        let place = &member.place;
        let place = quote!(self.#place);
        let ty = RustType::of(member.ty);
        let values = match ty.wrapper {
            Wrapper::Plain if !is_oneof(member) => quote!(::core::iter::once(&#place)),
            Wrapper::Plain | Wrapper::Option | Wrapper::Vec => quote!(#place.iter()),
            Wrapper::Map => quote!(#place.values()),
        };
        let search = match member.field_in(message) {
            _ if !is_searchable(member) => return None,
            Some(field) if !is_oneof(member) => search(member, field)?,
            _ => quote_spanned!(ty.inner.span()=> ::qwerq::OneofType::omitted_field),
        };
        Some(quote!(.or_else(|| #values.find_map(#search))))
    });
    method(&quote!(::core::option::Option::None #(#searches)*))
}

/// Generates the method for the enum of a oneof in `message`.
pub(crate) fn for_oneof(members: &[Member<'_>], message: &Message) -> TokenStream {
    let arms = members.iter().filter(|member| is_searchable(member)).filter_map(|member| {
        let variant = member.ident?;
        let search = search(member, member.field_in(message)?)?;
        Some(quote!(Self::#variant(value) => (#search)(value),))
    });
    method(&quote!(match self { #(#arms)* _ => ::core::option::Option::None }))
}

fn is_searchable(member: &Member<'_>) -> bool {
    !member.unchecked && member.cfgs.is_empty()
}

fn is_oneof(member: &Member<'_>) -> bool {
    matches!(member.prost.kind, Some((_, ProstType::Oneof(_))))
}

/// Generates a function that searches one value of `field`, if its values are messages.
fn search(member: &Member<'_>, field: &Field) -> Option<TokenStream> {
    let name = &field.name;
    let span = RustType::of(member.ty).inner.span();
    field
        .kind
        .holds_messages()
        .then(|| quote_spanned!(span=> ::qwerq::__private::omitted_below(#name)))
}

fn method(body: &TokenStream) -> TokenStream {
    quote! {
        #[allow(deprecated)]
        fn omitted_field(&self) -> ::core::option::Option<::std::string::String> {
            #body
        }
    }
}
