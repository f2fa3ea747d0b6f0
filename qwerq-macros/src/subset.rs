//! Generates `omitted_field`, with which the client finds a subset inside an outgoing message.
//!
//! A program may build and publish subsets of its own. A struct has no room to record where it came
//! from, so its type is refused from the moment that decoding it has dropped a field.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ItemStruct;
use syn::ext::IdentExt;
use syn::spanned::Spanned;

use crate::derivation::{Derive, attribute, is_prost};
use crate::lock::schema::{Field, Message};
use crate::member::Member;
use crate::prost_attribute::ProstType;
use crate::rust_type::{RustType, Wrapper};

/// Makes a struct that has only the fields `reads` of `message` record when it drops another one.
/// Returns a module to emit beside the struct, and an expression for the dropped field's name.
///
/// prost's derive passes unknown fields to `skip_field`. The module stands in for the prost crate
/// and wraps that function, so it sees every decode, including those in user code.
pub(crate) fn watch_decoding(
    item: &mut ItemStruct,
    message: &Message,
    reads: &[String],
) -> Option<(TokenStream, TokenStream)> {
    let (numbers, names): (Vec<_>, Vec<_>) = message
        .fields
        .iter()
        .filter(|field| !reads.contains(&field.name))
        .map(|field| (field.number, &field.name))
        .unzip();
    if numbers.is_empty() || !Derive::Message.is_among(&item.attrs) {
        return None;
    }
    // A path that shares its attribute with other options cannot be replaced.
    let mut kept = item.attrs.iter().filter(|own| is_prost(own) && !sets_prost_path(own));
    if kept.any(|own| quote!(#own).to_string().contains("prost_path")) {
        return None;
    }

    let module = format_ident!("__qwerq_prost_{}", item.ident.unraw());
    let path = module.to_string();
    item.attrs.retain(|own| !sets_prost_path(own));
    item.attrs.push(attribute(&quote!(#[prost(prost_path = #path)])));

    let definition = quote! {
        #[allow(non_snake_case)]
        mod #module {
            pub(crate) use ::qwerq::prost::*;

            pub(crate) static DROPPED: ::std::sync::OnceLock<&str> = ::std::sync::OnceLock::new();

            pub(crate) mod encoding {
                pub(crate) use ::qwerq::prost::encoding::*;

                pub(crate) fn skip_field(
                    wire_type: WireType,
                    tag: u32,
                    buf: &mut impl ::qwerq::prost::bytes::Buf,
                    ctx: DecodeContext,
                ) -> Result<(), ::qwerq::prost::DecodeError> {
                    ::qwerq::prost::encoding::skip_field(wire_type, tag, buf, ctx)?;
                    let name = match tag {
                        #(#numbers => #names,)*
                        _ => return Ok(()),
                    };
                    let _ = super::DROPPED.set(name);
                    Ok(())
                }
            }
        }
    };
    Some((definition, quote!(#module::DROPPED.get().map(::std::string::ToString::to_string))))
}

fn sets_prost_path(attribute: &syn::Attribute) -> bool {
    is_prost(attribute)
        && attribute
            .parse_args::<syn::MetaNameValue>()
            .is_ok_and(|pair| pair.path.is_ident("prost_path"))
}

/// Generates the method for a struct. `dropped` is the expression from [`watch_decoding`].
pub(crate) fn for_struct(
    members: &[Member<'_>],
    message: &Message,
    dropped: Option<TokenStream>,
) -> TokenStream {
    let searches = members.iter().enumerate().filter_map(|(index, member)| {
        let index = syn::Index::from(index);
        let place = member.ident.map_or_else(|| quote!(self.#index), |ident| quote!(self.#ident));
        let ty = RustType::of(member.ty);
        let values = match ty.wrapper {
            Wrapper::Plain if !is_oneof(member) => quote!(::core::iter::once(&#place)),
            Wrapper::Plain | Wrapper::Option | Wrapper::Vec => quote!(#place.iter()),
            Wrapper::Map => quote!(#place.values()),
        };
        let search = match field_of(member, message) {
            _ if !is_searchable(member) => return None,
            Some(field) if !is_oneof(member) => search(member, field)?,
            _ => quote_spanned!(ty.inner.span()=> ::qwerq::OneofType::omitted_field),
        };
        Some(quote!(.or_else(|| #values.find_map(#search))))
    });
    let dropped = dropped.unwrap_or_else(|| quote!(::core::option::Option::None));
    method(&quote!(#dropped #(#searches)*))
}

/// Generates the method for the enum of a oneof in `message`.
pub(crate) fn for_oneof(members: &[Member<'_>], message: &Message) -> TokenStream {
    let arms = members.iter().filter(|member| is_searchable(member)).filter_map(|member| {
        let variant = member.ident?;
        let search = search(member, field_of(member, message)?)?;
        Some(quote!(Self::#variant(value) => (#search)(value),))
    });
    method(&quote!(match self { #(#arms)* _ => ::core::option::Option::None }))
}

fn is_searchable(member: &Member<'_>) -> bool {
    !member.unchecked && !member.is_conditional
}

fn is_oneof(member: &Member<'_>) -> bool {
    matches!(member.prost.kind, Some((_, ProstType::Oneof(_))))
}

fn field_of<'m>(member: &Member<'_>, message: &'m Message) -> Option<&'m Field> {
    message.fields.iter().find(|field| match &member.prost.tags {
        Some((_, tags)) => tags.contains(&field.number),
        None => member.is_named(&field.name),
    })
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
