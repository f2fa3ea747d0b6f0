//! Decides whether an item is a prost type or converts to one. Where the macro cannot decide, it
//! generates the constant that does, and the `where` clauses that depend on it.

use proc_macro2::{Literal, TokenStream};
use quote::{ToTokens, quote};
use syn::{Attribute, Ident};

use super::Item;
use super::value::{Value, Via};
use crate::derivation::Derive;
use crate::rust_type::is_bytes;
use crate::slot::{Fit, Slot};

/// How far the search for own field types follows recursive messages. A constant cannot depend on
/// itself, so each step uses the next lower limit.
pub(super) const HOPS_MAX: u8 = 8;

/// How an item is encoded.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// By prost's derive.
    #[default]
    Prost,
    /// In place if all of its fields turn out to have prost's types, and otherwise by conversion.
    Either,
    /// By conversion.
    Own,
}

impl Layout {
    /// Chooses the layout of an untagged item. `is_own` is true if its attributes require
    /// conversion.
    pub(crate) fn of(
        slots: &[Slot<'_>],
        is_own: bool,
        derive: Derive,
        attributes: &[Attribute],
    ) -> Layout {
        let has = |fit: Fit| slots.iter().any(|slot| slot.fit == fit);
        let needs_derive = derive.is_among(attributes) || slots.iter().any(Slot::needs_derive);

        if is_own || has(Fit::Own) {
            Layout::Own
        } else if has(Fit::Unknown) && !needs_derive {
            Layout::Either
        } else {
            Layout::Prost
        }
    }
}

/// The part of a contract whose types decide between two impls.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part {
    Message,
    Reply,
    Result,
}

impl Part {
    /// Records the constant expression `converts` as the decision for `ident`.
    pub(crate) fn decide(self, ident: &Ident, converts: &TokenStream) -> TokenStream {
        let part = Literal::u8_unsuffixed(self as u8);
        quote! {
            #[doc(hidden)]
            #[automatically_derived]
            impl ::qwerq::__private::FieldTypes<#part> for #ident {
                type Own = ::qwerq::__private::Converts<{ #converts }>;
            }
        }
    }

    /// The `where` predicate of an impl that applies if all types are prost's.
    pub(crate) fn is_prost(self, ident: &Ident) -> TokenStream {
        self.predicate(ident, false)
    }

    /// The `where` predicate of an impl that applies if a type converts.
    pub(crate) fn converts(self, ident: &Ident) -> TokenStream {
        self.predicate(ident, true)
    }

    // A false predicate is an error unless it has a binder. It compares an associated type, so that
    // assuming it inside one impl also disables the opposite impls.
    fn predicate(self, ident: &Ident, converts: bool) -> TokenStream {
        let part = Literal::u8_unsuffixed(self as u8);
        quote! {
            for<'any> #ident: ::qwerq::__private::FieldTypes<#part, Own = ::qwerq::__private::Converts<#converts>>
        }
    }
}

/// Hides an impl from rustdoc if it has a `condition`. rustdoc would also list a disabled impl.
pub(crate) fn hide_if(condition: &impl ToTokens) -> Option<TokenStream> {
    (!condition.to_token_stream().is_empty()).then(|| quote!(#[doc(hidden)]))
}

/// Generates the impls that tell other items whether this one converts. For [`Layout::Either`], it
/// also defines the constant `__CONVERTS`.
pub(super) fn selection(item: &Item<'_>) -> TokenStream {
    let ident = item.ident;
    if item.layout == Layout::Own {
        return always_converts(ident);
    }

    let is_recursive = item.slots.iter().flat_map(Value::all).any(|value| leads_back(item, &value));
    let searches = if is_recursive {
        let search = |hops: u8| {
            let converts = any_converts(item, hops);
            quote! {
                #[doc(hidden)]
                impl ::qwerq::__private::ConvertsWithin<#hops> for #ident {
                    const CONVERTS: bool = #converts;
                }
            }
        };
        (0..=HOPS_MAX).map(search).collect()
    } else {
        at_any_distance(ident, &any_converts(item, HOPS_MAX))
    };

    let decision = Part::Message.decide(ident, &quote!(__CONVERTS));
    quote! {
        #searches
        const __CONVERTS: bool = <#ident as ::qwerq::__private::ConvertsWithin<#HOPS_MAX>>::CONVERTS;
        #decision
    }
}

/// Tells the items that contain `ident` that it converts.
pub(super) fn always_converts(ident: &Ident) -> TokenStream {
    at_any_distance(ident, &quote!(true))
}

fn at_any_distance(ident: &Ident, converts: &TokenStream) -> TokenStream {
    quote! {
        #[doc(hidden)]
        impl<const __HOPS: u8> ::qwerq::__private::ConvertsWithin<__HOPS> for #ident {
            const CONVERTS: bool = #converts;
        }
    }
}

/// Generates a constant expression that is true if a field does not have prost's type. It follows
/// at most `hops` recursive fields.
fn any_converts(item: &Item<'_>, hops: u8) -> TokenStream {
    let mut terms = Vec::new();
    for slot in item.slots.iter().filter(|slot| slot.fit == Fit::Unknown) {
        let cfgs = &slot.member.cfgs;
        for value in Value::all(slot) {
            let hops = if leads_back(item, &value) { hops.checked_sub(1) } else { Some(HOPS_MAX) };
            let term = converts(item, &value, hops);
            terms.push(quote!(#(#cfgs)* #term));
        }
    }
    quote!(::qwerq::__private::any(&[#(#terms),*]))
}

fn converts(item: &Item<'_>, value: &Value<'_>, hops: Option<u8>) -> TokenStream {
    let ty = value.ty;
    let Some((probe, name)) = value.binding(item.definition) else {
        if is_bytes(ty) {
            return quote!(false);
        }
        let wire = value.wire_type();
        return quote!(::qwerq::__private::probe::Same::<#ty, #wire>::DIFFERS);
    };

    if matches!(value.via, Via::Payload) && value.is_unchecked {
        return quote!(false);
    }

    let inside = hops.iter();
    quote! {
        ::qwerq::__private::any(&[
            !::qwerq::__private::is_same(#probe::NAME, #name),
            #(::qwerq::__private::probe::Within::<#ty, #inside>::CONVERTS)*
        ])
    }
}

/// Whether a value can contain the item's own message.
fn leads_back(item: &Item<'_>, value: &Value<'_>) -> bool {
    let scope = item.definition.scope();
    value.type_names().any(|name| scope.contains(name, &item.definition.of.name))
}
