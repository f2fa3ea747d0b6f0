//! Generates the encoding of a struct or enum that may have the application's own field types.
//!
//! Such an item is converted (`conversion`) to and from a hidden wire type, which has prost's field
//! types and is encoded by `codec`. The compiler verifies each field's type (`check`).
//!
//! A macro cannot tell an alias of `String` from a newtype, or a prost message from a struct that
//! converts. For an item with such names, both sets of impls are generated, and a constant enables
//! one of them (`layout`). docs/adr/clients/0081-own-field-types.md gives the reasons.

mod adapter;
mod check;
mod codec;
mod conversion;
mod layout;
mod value;
mod variants;
mod wrapper;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Ident};

pub(crate) use check::{assertions, expectation};
pub(crate) use layout::{Layout, Part, hide_if};
pub(crate) use variants::{InlineVariant, Variants};

use self::codec::Codec;
use crate::definition::Definition;
use crate::derivation::{Derive, skips_debug, take_derive};
use crate::lock::schema::Message;
use crate::member::Member;
use crate::slot::{Fit, Slot};
use crate::{accessors, debug};

/// An item that has passed the macro's checks, and whose layout is not [`Layout::Prost`].
pub(crate) struct Item<'a> {
    pub(crate) ident: &'a Ident,
    pub(crate) layout: Layout,
    pub(crate) slots: &'a [Slot<'a>],
    /// The members with `#[qwerq(skip)]`.
    pub(crate) skipped: &'a [Member<'a>],
    pub(crate) definition: &'a Definition<'a, Message>,
}

impl<'a> Item<'a> {
    /// Generates a struct's impls, and removes the derives and attributes that they replace.
    pub(crate) fn struct_impls(&self, attributes: &mut Vec<Attribute>) -> TokenStream {
        let ident = self.ident;
        let wire = Codec::wire(self);
        let mut impls = conversion::of_struct(self, &wire);
        impls.extend(wire.message());

        if self.layout == Layout::Either {
            let own = Codec::in_place(self);
            impls.extend(own.message());
            impls.extend(self.debug(attributes, &own, debug::of_struct));
            impls.extend(self.derived_default(attributes));
            impls.extend(self.optional_getters());
        }

        let methods: TokenStream = self
            .slots
            .iter()
            .filter(|slot| slot.fit == Fit::Prost)
            .filter_map(|slot| accessors::of_enum(slot.member, slot.field()?, self.definition))
            .collect();
        if !methods.is_empty() {
            impls.extend(quote!(#[allow(dead_code)] impl #ident { #methods }));
        }

        impls.extend(Derive::Message.take_over(attributes));
        self.block(&impls)
    }

    /// Like [`Self::struct_impls`], for the enum of a oneof.
    pub(crate) fn oneof_impls(&self, oneof: &str, attributes: &mut Vec<Attribute>) -> TokenStream {
        let variants = Variants { oneof, inline: &[], other: None };
        let mut impls = variants::conversions(&Codec::wire(self), &variants);

        if self.layout == Layout::Either {
            let own = Codec::in_place(self);
            impls.extend(own.oneof());
            impls.extend(self.debug(attributes, &own, debug::of_oneof));
        }

        impls.extend(Derive::Oneof.take_over(attributes));
        self.block(&impls)
    }

    /// Generates the impls of an enum with data, which stands for a whole message if `is_message`.
    pub(crate) fn data_enum_impls(&self, variants: &Variants<'_>, is_message: bool) -> TokenStream {
        let mut impls = variants::conversions(&Codec::wire(self), variants);
        if is_message {
            impls.extend(conversion::payload_impls(self, &quote!(::qwerq::__private::Encoded)));
        }
        self.block(&impls)
    }

    /// Wraps the impls and their hidden items in an anonymous scope.
    fn block(&self, impls: &TokenStream) -> TokenStream {
        let selection = layout::selection(self);
        quote! {
            #[allow(deprecated)]
            const _: () = {
                use ::qwerq::__private::probe::Fallback as _;
                #selection
                #impls
            };
        }
    }

    /// Implements `Debug` if the item derives it, and otherwise only where prost would.
    fn debug(
        &self,
        attributes: &mut [Attribute],
        codec: &Codec<'_>,
        generate: fn(&Ident, &TokenStream, &[debug::Entry<'_>]) -> TokenStream,
    ) -> TokenStream {
        if skips_debug(attributes) {
            return TokenStream::new();
        }

        if take_derive(attributes, "Debug") {
            let entries: Vec<_> =
                self.slots.iter().map(|slot| debug::Entry::direct(slot.member)).collect();
            return generate(self.ident, &TokenStream::new(), &entries);
        }

        let entry =
            |slot: &'a Slot<'a>| debug::Entry { view: codec.view(slot), member: slot.member };
        let entries: Vec<_> = self.slots.iter().map(entry).collect();
        let mut implementation = generate(self.ident, &codec.condition(), &entries);
        implementation.extend(check::not_implemented(self.ident, "Debug"));
        implementation
    }

    /// Implements a derived `Default` for the case that the codec does not provide one.
    fn derived_default(&self, attributes: &mut [Attribute]) -> TokenStream {
        let ident = self.ident;
        if !take_derive(attributes, "Default") {
            return check::not_implemented(ident, "Default");
        }

        let condition = Part::Message.converts(ident);
        let fields = self.slots.iter().map(|slot| {
            let Member { cfgs, place, .. } = slot.member;
            quote!(#(#cfgs)* #place: ::core::default::Default::default())
        });
        quote! {
            #[doc(hidden)]
            #[automatically_derived]
            impl ::core::default::Default for #ident where #condition {
                fn default() -> Self {
                    Self { #(#fields),* }
                }
            }
        }
    }

    /// Generates the getters that prost gives to optional scalars.
    fn optional_getters(&self) -> TokenStream {
        let ident = self.ident;
        let codec = Codec::in_place(self);
        let getter = |slot: &Slot<'_>| {
            let view = codec.view(slot);
            accessors::of_optional(slot.member, slot.field()?, view.as_ref(), self.definition)
        };
        let getters: TokenStream = self.slots.iter().filter_map(getter).collect();
        if getters.is_empty() {
            return getters;
        }

        let condition = codec.condition();
        quote!(#[doc(hidden)] #[allow(dead_code)] impl #ident #condition { #getters })
    }
}

/// Generates impls for a struct with errors, which prevent further errors where it is used.
pub(crate) fn placeholder(ident: &Ident, attributes: &mut Vec<Attribute>) -> TokenStream {
    let mut impls = Derive::Message.take_over(attributes);
    impls.extend(layout::always_converts(ident));
    impls.extend(quote! {
        impl ::qwerq::payload::Encode for #ident {
            fn encode_payload(&self) -> ::core::result::Result<::std::vec::Vec<u8>, ::qwerq::FieldError> {
                ::core::unreachable!("this does not compile")
            }
        }

        impl ::qwerq::payload::Payload for #ident {
            fn decode_payload(_: ::qwerq::Bytes) -> ::core::result::Result<Self, ::qwerq::prost::DecodeError> {
                ::core::unreachable!("this does not compile")
            }
        }
    });
    impls
}
