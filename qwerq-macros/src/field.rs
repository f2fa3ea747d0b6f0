//! Expands `#[derive(qwerq::Field)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, Data, DeriveInput, parse_quote};

use crate::arguments::Arguments;
use crate::diagnostics::Diagnostics;
use crate::member::qwerq_arguments;
use crate::rust_type::last_name;

pub(crate) fn expand(item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let Some(item) = errors.keep(syn::parse2::<DeriveInput>(item)) else { return quote!(#errors) };

    let implementation = if is_string(&item.attrs, &mut errors) {
        let span = item.ident.span();
        let to_wire = quote_spanned!(span=> ::qwerq::__private::to_text(self));
        let verify = verify_type(&item, &quote!(Self));
        let from_wire = quote_spanned!(span=> ::qwerq::__private::from_text::<Self>(&__wire));
        Some(implement(&item, None, &quote!(#to_wire #verify), &from_wire))
    } else {
        newtype(&item, &mut errors)
    };
    quote!(#implementation #errors)
}

/// Converts a struct as its only field does. `PhantomData` fields do not count.
fn newtype(item: &DeriveInput, errors: &mut Diagnostics) -> Option<TokenStream> {
    let fields = match &item.data {
        Data::Struct(data) => data.fields.iter().zip(data.fields.members()).collect(),
        Data::Enum(_) | Data::Union(_) => Vec::new(),
    };
    let (markers, values): (Vec<_>, Vec<_>) = fields
        .into_iter()
        .partition(|(field, _)| last_name(&field.ty).as_deref() == Some("PhantomData"));
    let [(field, place)] = values.as_slice() else {
        errors.on(
            &item.ident,
            "`qwerq::Field` can only be derived for a struct with one field\nadd \
             `#[qwerq(string)]` to convert with `Display` and `FromStr`, or use \
             `#[qwerq::enumeration]` or `#[qwerq::message]` for a type of the contract",
        );
        return None;
    };

    let ty = &field.ty;
    let (inner, to_wire, value) = if is_string(&field.attrs, errors) {
        let to_wire = quote_spanned!(ty.span()=> ::qwerq::__private::to_text::<#ty>(&self.#place));
        let verify = verify_type(item, &quote!(#ty));
        let to_wire = quote!(#to_wire #verify);
        (None, to_wire, quote_spanned!(ty.span()=> ::qwerq::__private::from_text::<#ty>(&__wire)))
    } else {
        let field = quote!(<#ty as ::qwerq::Field<__Wire>>);
        (Some(ty), quote!(#field::to_wire(&self.#place)), quote!(#field::from_wire(__wire)))
    };

    let markers = markers.iter().map(|(_, place)| place);
    let from_wire = quote!(#value.map(|__value| Self { #place: __value, #(#markers: ::core::marker::PhantomData),* }));
    Some(implement(item, inner, &to_wire, &from_wire))
}

/// Implements `Field` for every wire type of `inner`, or else for `String`.
fn implement(
    item: &DeriveInput,
    inner: Option<&syn::Type>,
    to_wire: &TokenStream,
    from_wire: &TokenStream,
) -> TokenStream {
    let mut generics = item.generics.clone();
    let mut wire = quote!(::std::string::String);
    if let Some(inner) = inner {
        wire = quote!(__Wire);
        generics.params.push(parse_quote!(__Wire));
        generics.make_where_clause().predicates.push(parse_quote!(#inner: ::qwerq::Field<__Wire>));
    }

    let ident = &item.ident;
    let (parameters, _, condition) = generics.split_for_impl();
    let (_, arguments, _) = item.generics.split_for_impl();
    quote! {
        #[automatically_derived]
        impl #parameters ::qwerq::Field<#wire> for #ident #arguments #condition {
            fn to_wire(&self) -> ::core::result::Result<#wire, ::qwerq::FieldError> {
                #to_wire
            }

            fn from_wire(__wire: #wire) -> ::core::result::Result<Self, ::qwerq::FieldError> {
                #from_wire
            }
        }
    }
}

/// Generates a method call on the result of a conversion to text. In a debug build, it passes the
/// text to `verify`, which warns about `subject` if the text does not parse.
pub(crate) fn verify_text(verify: &TokenStream, subject: &str) -> TokenStream {
    quote! {
        .inspect(|__text: &::std::string::String| {
            static __WARNING: ::std::sync::Once = ::std::sync::Once::new();
            if ::core::cfg!(debug_assertions) {
                #verify(__text, #subject, ::core::cfg!(test), &__WARNING);
            }
        })
    }
}

fn verify_type(item: &DeriveInput, parsed: &TokenStream) -> TokenStream {
    let subject = format!("a field of type `{}`", item.ident);
    verify_text(&quote!(::qwerq::__private::verify_text::<#parsed>), &subject)
}

fn is_string(attributes: &[Attribute], errors: &mut Diagnostics) -> bool {
    let tokens = qwerq_arguments(attributes, errors);
    tokens
        .into_iter()
        .any(|own| Arguments::read(own, (&[], &[], &["string"]), errors).has("string"))
}
