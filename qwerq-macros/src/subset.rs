//! Generates `omitted_field`, with which the client finds a subset inside an outgoing message.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};

use crate::lock::schema::{Field, Message};
use crate::member::Member;
use crate::prost_attribute::ProstType;
use crate::rust_type::{RustType, Wrapper};
use crate::slot::member_type;
use crate::wrapped::optional_collection;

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
    method(&search_fields(members, message, reads, &quote!(self.)))
}

/// Generates the expression that searches a struct or variant. Each member is at its place, after
/// `prefix`.
pub(crate) fn search_fields(
    members: &[Member<'_>],
    message: &Message,
    reads: &[String],
    prefix: &TokenStream,
) -> TokenStream {
    if let Some(Field { name, .. }) =
        message.fields.iter().find(|field| !reads.contains(&field.name))
    {
        return quote!(::core::option::Option::Some(::std::string::String::from(#name)));
    }

    let searches = members.iter().filter(|member| is_searchable(member)).filter_map(|member| {
        let place = &member.place;
        let field = member.field_in(message);
        let mut values = match member_type(member.ty, field).wrapper {
            // A tagged oneof is always an `Option`, even behind an alias.
            Wrapper::Plain if oneof_path(member).is_none() || !member.prost.is_numbered() => {
                quote!(::core::iter::once(&#prefix #place))
            }
            Wrapper::Plain | Wrapper::Option | Wrapper::Vec => quote!(#prefix #place.iter()),
            Wrapper::Map => quote!(#prefix #place.values()),
        };
        if let Some(collection) = field.and_then(|field| optional_collection(member.ty, field)) {
            values.extend(match RustType::of(collection).wrapper {
                Wrapper::Map => quote!(.flat_map(|__map| __map.values())),
                _ => quote!(.flat_map(|__list| __list.iter())),
            });
        }

        let search = match (oneof_path(member), field) {
            (Some(path), _) => search_oneof(path),
            (None, Some(field)) => search(member, field)?,
            (None, None) => search_oneof(RustType::of(member.ty).inner),
        };
        Some(quote!(.or_else(|| #values.find_map(|__value| #search))))
    });
    quote!(::core::option::Option::None #(#searches)*)
}

/// Generates the method for the enum of a oneof in `message`. `inline_arms` search the variants
/// that hold the fields of a message.
pub(crate) fn for_oneof(
    members: &[Member<'_>],
    message: &Message,
    inline_arms: &TokenStream,
) -> TokenStream {
    let arms = members.iter().filter(|member| is_searchable(member)).filter_map(|member| {
        let variant = member.ident?;
        let search = search(member, member.field_in(message)?)?;
        Some(quote!(Self::#variant(__value) => #search,))
    });
    method(&quote!(match self { #(#arms)* #inline_arms _ => ::core::option::Option::None }))
}

fn is_searchable(member: &Member<'_>) -> bool {
    !member.unchecked && member.with.is_none() && member.cfgs.is_empty()
}

fn oneof_path<'m>(member: &'m Member<'_>) -> Option<&'m syn::Path> {
    match &member.prost.kind {
        Some((_, ProstType::Oneof(path))) => Some(path),
        _ => None,
    }
}

/// Generates an expression that searches the variable `value`, if `field` holds messages.
fn search(member: &Member<'_>, field: &Field) -> Option<TokenStream> {
    let name = &field.name;
    let written = optional_collection(member.ty, field).unwrap_or(member.ty);
    let ty = member_type(written, Some(field)).inner;
    let inside = quote!(::qwerq::__private::probe::Message::<#ty>::omitted_field(__value));
    field.kind.holds_messages().then(|| quote!(::qwerq::__private::omitted_below(#name, #inside)))
}

fn search_oneof(ty: &impl ToTokens) -> TokenStream {
    quote!(::qwerq::__private::probe::Oneof::<#ty>::omitted_field(__value))
}

fn method(body: &TokenStream) -> TokenStream {
    quote! {
        #[allow(deprecated)]
        fn omitted_field(&self) -> ::core::option::Option<::std::string::String> {
            use ::qwerq::__private::probe::Fallback as _;
            #body
        }
    }
}
