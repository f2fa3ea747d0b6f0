//! Generates what `prost::Message` and `prost::Oneof` derive, from the same functions of prost.
//!
//! The derives cannot be used, because their impls have no condition, and their bodies compile only
//! for prost's field types. Here a field is accessed through `Select`, which yields the field
//! itself if the item does not convert, and otherwise lends it the wire type so that the unused
//! impl still compiles.

use proc_macro2::{Literal, TokenStream};
use quote::{format_ident, quote};
use syn::Ident;

use super::Item;
use super::layout::{Part, hide_if};
use super::value::Value;
use crate::accessors;
use crate::inference;
use crate::lock::schema::{Cardinality, Field, FieldType, Scalar};
use crate::member::Member;
use crate::rust_type::{Wrapper, scalar_type};
use crate::slot::{Fit, Slot};

/// The encoder of a user's item, or of its wire type.
pub(super) struct Codec<'a> {
    pub(super) item: &'a Item<'a>,
    /// The type that gets the impls.
    pub(super) target: Ident,
    is_wire: bool,
}

/// The code for one field. Each part expects the field in the variable `__value`.
struct FieldCode {
    encode: TokenStream,
    length: TokenStream,
    merge: TokenStream,
}

impl<'a> Codec<'a> {
    /// The codec of `__Wire`.
    pub(super) fn wire(item: &'a Item<'a>) -> Codec<'a> {
        Codec::named_wire(item, format_ident!("__Wire"))
    }

    /// Like [`Self::wire`], for one of several wire types in a scope.
    pub(super) fn named_wire(item: &'a Item<'a>, target: Ident) -> Codec<'a> {
        Codec { item, target, is_wire: true }
    }

    /// The codec of the item itself, which applies if its types are prost's.
    pub(super) fn in_place(item: &'a Item<'a>) -> Codec<'a> {
        Codec { item, target: item.ident.clone(), is_wire: false }
    }

    /// The `where` clause of this codec's impls.
    pub(super) fn condition(&self) -> TokenStream {
        let predicate = Part::Message.is_prost(self.item.ident);
        if self.is_wire { TokenStream::new() } else { quote!(where #predicate) }
    }

    /// The function that turns a reference to a member into a reference to prost's type, if it
    /// needs one.
    pub(super) fn view(&self, slot: &Slot<'_>) -> Option<TokenStream> {
        self.select(slot).map(|select| quote!(#select::view))
    }

    /// The container that this codec encodes for a member. A `required` field is optional in
    /// `__Wire`, so that its absence is noticed.
    pub(super) fn wrapper(&self, slot: &Slot<'_>) -> Wrapper {
        match slot.field() {
            Some(field) if field.cardinality == Cardinality::Required && self.is_wire => {
                Wrapper::Option
            }
            Some(field) => inference::wrapper(slot.member, field),
            None => Wrapper::Option,
        }
    }

    /// A member's type in `__Wire`.
    pub(super) fn wire_type(&self, slot: &Slot<'_>) -> TokenStream {
        let value = Value::of(slot).wire_type();
        let key = match slot.field() {
            Some(Field { kind: FieldType::Map(key, _), .. }) => Some(scalar_type(*key)),
            _ => None,
        };
        match self.wrapper(slot) {
            Wrapper::Plain => value,
            Wrapper::Option => quote!(::core::option::Option<#value>),
            Wrapper::Vec => quote!(::std::vec::Vec<#value>),
            Wrapper::Map if self.is_wire => quote!(::std::collections::BTreeMap<#key, #value>),
            Wrapper::Map => quote!(::std::collections::HashMap<#key, #value>),
        }
    }

    /// Implements `prost::Message` and `Default`.
    pub(super) fn message(&self) -> TokenStream {
        let name = self.item.ident.to_string();
        let mut slots: Vec<&Slot<'_>> = self.item.slots.iter().collect();
        slots.sort_by_key(|slot| slot.numbers().into_iter().min());

        let mut encode = TokenStream::new();
        let mut length = TokenStream::new();
        let mut merge = TokenStream::new();
        let mut clear = TokenStream::new();
        let mut default = TokenStream::new();
        for slot in slots {
            let Member { cfgs, place, .. } = slot.member;
            let cfgs = quote!(#(#cfgs)*);
            let label =
                slot.member.ident.map_or_else(|| quote!(#place).to_string(), Ident::to_string);
            let numbers = slot.numbers();
            let shared = self.through(slot, "view", &quote!(&self.#place));
            let exclusive = self.through(slot, "view_mut", &quote!(&mut self.#place));
            let empty = self.through(slot, "adopt", &self.default(slot));
            let FieldCode { encode: write, length: size, merge: read } = self.field_code(slot);

            encode.extend(quote!(#cfgs { let __value = #shared; #write }));
            length.extend(quote!(#cfgs { let __value = #shared; __length += #size; }));
            merge.extend(quote! {
                #cfgs #(#numbers)|* => {
                    let __value = #exclusive;
                    #read.map_err(|mut __error| { __error.push(#name, #label); __error })
                }
            });
            clear.extend(quote!(#cfgs { self.#place = #empty; }));
            default.extend(quote!(#cfgs #place: #empty,));
        }

        let target = &self.target;
        let condition = self.condition();
        let hidden = hide_if(&condition);
        let parameters = merge_parameters();
        quote! {
            #hidden
            #[automatically_derived]
            impl ::qwerq::prost::Message for #target #condition {
                fn encode_raw(&self, __buf: &mut impl ::qwerq::prost::bytes::BufMut) {
                    #encode
                }

                fn merge_field(&mut self, #parameters) -> ::core::result::Result<(), ::qwerq::prost::DecodeError> {
                    match __tag {
                        #merge
                        _ => ::qwerq::prost::encoding::skip_field(__wire_type, __tag, __buf, __ctx),
                    }
                }

                #[inline]
                fn encoded_len(&self) -> usize {
                    let mut __length = 0;
                    #length
                    __length
                }

                fn clear(&mut self) {
                    #clear
                }
            }

            #hidden
            #[automatically_derived]
            impl ::core::default::Default for #target #condition {
                fn default() -> Self {
                    Self { #default }
                }
            }
        }
    }

    /// Generates the inherent methods of a oneof's enum.
    pub(super) fn oneof(&self) -> TokenStream {
        let mut encode = TokenStream::new();
        let mut length = TokenStream::new();
        let mut merge = TokenStream::new();
        for slot in self.item.slots {
            let Member { cfgs, place, .. } = slot.member;
            let cfgs = quote!(#(#cfgs)*);
            let numbers = slot.numbers();
            let shared = self.through(slot, "view", &quote!(__value));
            let exclusive = self.through(slot, "view_mut", &quote!(__value));
            let empty = self.through(slot, "adopt", &quote!(::core::default::Default::default()));
            let FieldCode { encode: write, length: size, merge: read } = self.field_code(slot);

            encode.extend(quote!(#cfgs Self::#place(__value) => { let __value = #shared; #write }));
            length.extend(quote!(#cfgs Self::#place(__value) => { let __value = #shared; #size }));
            merge.extend(quote! {
                #cfgs #(#numbers)|* => {
                    if let ::core::option::Option::Some(Self::#place(__value)) = __field {
                        let __value = #exclusive;
                        return #read;
                    }
                    let mut __member = #empty;
                    let __value = &mut __member;
                    let __value = #exclusive;
                    #read?;
                    *__field = ::core::option::Option::Some(Self::#place(__member));
                    ::core::result::Result::Ok(())
                }
            });
        }

        let target = &self.target;
        let condition = self.condition();
        let parameters = merge_parameters();
        quote! {
            impl #target #condition {
                #[doc(hidden)]
                pub fn encode(&self, __buf: &mut impl ::qwerq::prost::bytes::BufMut) {
                    match self { #encode }
                }

                #[doc(hidden)]
                pub fn merge(__field: &mut ::core::option::Option<Self>, #parameters) -> ::core::result::Result<(), ::qwerq::prost::DecodeError> {
                    match __tag {
                        #merge
                        _ => ::qwerq::prost::encoding::skip_field(__wire_type, __tag, __buf, __ctx),
                    }
                }

                #[doc(hidden)]
                #[inline]
                pub fn encoded_len(&self) -> usize {
                    match self { #length }
                }
            }
        }
    }

    fn select(&self, slot: &Slot<'_>) -> Option<TokenStream> {
        (!self.is_wire && slot.fit == Fit::Unknown)
            .then(|| selection(slot.member.ty, &self.wire_type(slot)))
    }

    /// Passes `value` through a function of `Select`, if the member needs it.
    fn through(&self, slot: &Slot<'_>, function: &str, value: &TokenStream) -> TokenStream {
        let function = format_ident!("{function}");
        match self.select(slot) {
            Some(select) => quote!(#select::#function(#value)),
            None => value.clone(),
        }
    }

    fn default(&self, slot: &Slot<'_>) -> TokenStream {
        let declared = slot
            .field()
            .filter(|_| self.wrapper(slot) == Wrapper::Plain)
            .and_then(|field| Some((field, accessors::default(field, self.item.definition)?)));
        match declared {
            Some((Field { kind: FieldType::Scalar(Scalar::String), .. }, text)) => {
                quote!(::std::string::String::from(#text))
            }
            Some((_, value)) => value,
            None => quote!(::core::default::Default::default()),
        }
    }

    fn field_code(&self, slot: &Slot<'_>) -> FieldCode {
        let Some(field) = slot.field() else { return self.oneof_code(slot) };
        if let FieldType::Map(key, value) = &field.kind {
            return self.map_code(field, &FieldType::Scalar(*key), value);
        }

        let module = module(&field.kind);
        let number = Literal::u32_unsuffixed(field.number);
        let group = matches!(field.kind, FieldType::Group(_)).then(|| quote!(__tag,));
        let encode = quote!(#module::encode(#number, __value, __buf););
        let length = quote!(#module::encoded_len(#number, __value));
        let merge =
            |value: TokenStream| quote!(#module::merge(#group __wire_type, #value, __buf, __ctx));

        match self.wrapper(slot) {
            Wrapper::Vec => {
                let form = if field.packed { "packed" } else { "repeated" };
                let encode = format_ident!("encode_{form}");
                let length = format_ident!("encoded_len_{form}");
                FieldCode {
                    encode: quote!(#module::#encode(#number, __value, __buf);),
                    length: quote!(#module::#length(#number, __value)),
                    merge: quote!(#module::merge_repeated(#group __wire_type, __value, __buf, __ctx)),
                }
            }
            Wrapper::Option => FieldCode {
                encode: quote!(if let ::core::option::Option::Some(__value) = __value { #encode }),
                length: quote!(__value.as_ref().map_or(0, |__value| #length)),
                merge: merge(quote!(__value.get_or_insert_with(::core::default::Default::default))),
            },
            _ if field.cardinality == Cardinality::Implicit => {
                let is_set = is_not_zero(&field.kind);
                FieldCode {
                    encode: quote!(if #is_set { #encode }),
                    length: quote!(if #is_set { #length } else { 0 }),
                    merge: merge(quote!(__value)),
                }
            }
            _ => FieldCode { encode, length, merge: merge(quote!(__value)) },
        }
    }

    fn map_code(&self, field: &Field, key: &FieldType, value: &FieldType) -> FieldCode {
        let encoding = quote!(::qwerq::prost::encoding);
        let map = if self.is_wire { quote!(btree_map) } else { quote!(hash_map) };
        let key = module(key);
        let value = module(value);
        let number = Literal::u32_unsuffixed(field.number);
        FieldCode {
            encode: quote! {
                #encoding::#map::encode(#key::encode, #key::encoded_len, #value::encode, #value::encoded_len, #number, __value, __buf);
            },
            length: quote!(#encoding::#map::encoded_len(#key::encoded_len, #value::encoded_len, #number, __value)),
            merge: quote! {
                #encoding::check_wire_type(#encoding::WireType::LengthDelimited, __wire_type)
                    .and_then(|()| #encoding::#map::merge(#key::merge, #value::merge, __value, __buf, __ctx))
            },
        }
    }

    fn oneof_code(&self, slot: &Slot<'_>) -> FieldCode {
        let encoded = quote!(::qwerq::__private::Encoded);
        let own = slot.ty.inner;
        let oneof = if self.is_wire {
            encoded
        } else if slot.fit == Fit::Unknown {
            let select = selection(own, &encoded);
            quote!(#select::Type)
        } else {
            quote!(#own)
        };
        FieldCode {
            encode: quote!(if let ::core::option::Option::Some(__value) = __value { <#oneof>::encode(__value, __buf); }),
            length: quote!(__value.as_ref().map_or(0, <#oneof>::encoded_len)),
            merge: quote!(<#oneof>::merge(__value, __tag, __wire_type, __buf, __ctx)),
        }
    }
}

fn selection(own: &syn::Type, wire: &TokenStream) -> TokenStream {
    quote!(<::qwerq::__private::Converts<__CONVERTS> as ::qwerq::__private::Select<#own, #wire>>)
}

/// The module of `prost::encoding` for values of this kind.
fn module(kind: &FieldType) -> TokenStream {
    let name = match kind {
        FieldType::Scalar(scalar) => scalar.name(),
        FieldType::Enum(_) => "int32",
        FieldType::Group(_) => "group",
        FieldType::Message(_) | FieldType::Map(..) => "message",
    };
    let name = format_ident!("{name}");
    quote!(::qwerq::prost::encoding::#name)
}

/// The condition under which a field without presence is encoded.
fn is_not_zero(kind: &FieldType) -> TokenStream {
    match kind {
        FieldType::Scalar(Scalar::String | Scalar::Bytes) => quote!(!__value.is_empty()),
        FieldType::Scalar(Scalar::Bool) => quote!(*__value),
        FieldType::Scalar(Scalar::Float | Scalar::Double) => quote!(*__value != 0.0),
        _ => quote!(*__value != 0),
    }
}

fn merge_parameters() -> TokenStream {
    quote! {
        __tag: u32,
        __wire_type: ::qwerq::prost::encoding::WireType,
        __buf: &mut impl ::qwerq::prost::bytes::Buf,
        __ctx: ::qwerq::prost::encoding::DecodeContext,
    }
}
