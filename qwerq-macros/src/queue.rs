//! Expands `#[qwerq::queue]`: checks the item with [`message`](mod@crate::message) and implements
//! `qwerq::Contract`.

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, format_ident, quote};
use syn::LitStr;

use crate::arguments::Arguments;
use crate::assertion;
use crate::binding;
use crate::definition::Definition;
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::message::MessageItem;
use crate::outline::Scope;
use crate::own_types::{Layout, Part, hide_if};

/// `#[qwerq::queue("orders.created", message = "shop.v1.Order")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(
        arguments,
        (&["message", "schema"], &["body", "reply", "result"], &["own_types", "subset"]),
        &mut errors,
    );
    let Some(mut item) = errors
        .item::<MessageItem>(&item, "`#[qwerq::queue]` can only be applied to a struct or an enum")
    else {
        return quote!(#item #errors);
    };

    let queue = arguments.required_name(
        "missing queue name, as in `#[qwerq::queue(\"orders.created\")]`",
        &mut errors,
    );
    reject_second_queue(&mut item, &mut errors);
    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let contract = match (&lock, queue) {
        (Some(lock), Some(queue)) => errors.keep(lock.contract(queue)),
        _ => None,
    };
    let message = arguments.text("message");
    let definition = match (&lock, contract) {
        (Some(lock), Some(contract)) => errors.keep(Definition::of_queue(lock, contract, message)),
        _ => None,
    };
    let assumed = message.map(LitStr::value).unwrap_or_default();
    let ident = item.ident().clone();
    let message_type =
        definition.as_ref().map_or(assumed.clone(), |definition| definition.of.name.clone());
    let scope = lock.as_deref().zip(contract).map(|(lock, contract)| Scope { lock, contract });
    let is_subset = arguments.has("subset");

    let (bound, body, layout, reads) = match arguments.path("body") {
        Some(body) => {
            let is_marker = matches!(&item, MessageItem::Struct(item) if item.fields.is_empty());
            if !is_marker || is_subset {
                errors.on(body, "`body` requires a struct without fields and without `subset`");
            }
            let assertion = scope.map(|scope| {
                binding::assert_message_type(body, scope, "holds", &scope.contract.message_type)
            });
            let decision = Part::Message.decide(&ident, &any_converts(&[body.to_token_stream()]));
            let reads = Some(binding::reads_of(body));
            (quote!(#item #assertion #decision), quote!(#body), Layout::Either, reads)
        }
        None => {
            let reads = is_subset.then(|| quote!(<#ident as ::qwerq::MessageType>::SUBSET));
            let (bound, layout) = item.bind(definition.as_ref(), &assumed, &arguments, &mut errors);
            (bound, quote!(#ident), layout, reads)
        }
    };

    let queue = queue.map(LitStr::value).unwrap_or_default();
    let target = Target { ident: &ident, body, layout };
    let contract_impl = target.contract_impl(&queue, scope, &message_type, reads);
    let call = arguments.path("reply").map(|reply| target.call_impl(reply, scope, &mut errors));
    let result =
        arguments.path("result").map(|result| target.result_impl(result, scope, &mut errors));
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote!(#bound #contract_impl #call #result #tracked #errors)
}

/// Reports and removes further `#[qwerq::queue]` attributes, whose impls would conflict.
fn reject_second_queue(item: &mut MessageItem, errors: &mut Diagnostics) {
    let is_queue = |attribute: &mut syn::Attribute| {
        attribute.path().segments.iter().map(|part| part.ident.to_string()).eq(["qwerq", "queue"])
    };
    let ident = item.ident().clone();
    for attribute in item.attributes_mut().extract_if(.., is_queue) {
        errors.on(
            &attribute,
            format!(
                "consumers of other queues can take `{ident}` without a second attribute\nto publish \
                 it there, add `#[qwerq::queue(\"..\", body = {ident})] struct OtherQueue;`"
            ),
        );
    }
}

/// A fingerprint as an array.
pub(crate) fn fingerprint(bytes: &[u8; 32]) -> TokenStream {
    let bytes = bytes.iter().map(|byte| Literal::u8_unsuffixed(*byte));
    quote!([#(#bytes),*])
}

/// A type that stands for a queue.
///
/// It implements `Contract` and its subtraits where all of their types are prost messages, and
/// otherwise `AnyContract` and its subtraits.
pub(crate) struct Target<'t> {
    pub(crate) ident: &'t syn::Ident,
    /// The Rust type of the queue's messages.
    pub(crate) body: TokenStream,
    pub(crate) layout: Layout,
}

impl Target<'_> {
    /// Implements `Contract` or `AnyContract`.
    pub(crate) fn contract_impl(
        &self,
        queue: &str,
        scope: Option<Scope<'_>>,
        message_type: &str,
        reads: Option<TokenStream>,
    ) -> TokenStream {
        let Target { ident, body, layout } = self;
        let contract = scope.map(|scope| scope.contract);
        let fingerprint = fingerprint(contract.map_or(&[0; 32], |contract| &contract.fingerprint));
        let version = contract.map_or(0, |contract| contract.version);
        let descriptors = crate::descriptors::literal(scope);
        let reads = reads.unwrap_or_else(|| quote!(::core::option::Option::None));
        let omitted = omitted_field(body);

        let is_either = *layout == Layout::Either;
        let is_prost = is_either.then(|| {
            let decided = Part::Message.is_prost(ident);
            let is_marker = body.to_string() != ident.to_string();
            let bound = is_marker.then(|| prost_bound(body));
            quote!(where #decided, #bound)
        });
        let hidden = hide_if(&is_prost);
        let prost = quote! {
            #hidden
            #[automatically_derived]
            impl ::qwerq::Contract for #ident #is_prost {
                const QUEUE: &'static str = #queue;
                const MESSAGE_TYPE: &'static str = #message_type;
                const FINGERPRINT: [u8; 32] = #fingerprint;
                const VERSION: u32 = #version;
                const READS: ::core::option::Option<&'static [&'static str]> = #reads;
                type Message = #body;
                const DESCRIPTORS: &'static [u8] = #descriptors;
                const OMITTED_FROM_MESSAGE: #omitted;
            }
        };

        let converts = is_either.then(|| Part::Message.converts(ident));
        let own = quote! {
            #hidden
            #[automatically_derived]
            impl ::qwerq::AnyContract for #ident where #converts {
                const CONTRACT: ::qwerq::ContractInfo =
                    ::qwerq::ContractInfo::new(#queue, #message_type, #fingerprint, #version)
                        .reading(#reads)
                        .described_by(#descriptors);
                type Body = #body;
                const OMITTED_FROM_BODY: #omitted;
            }
        };

        match layout {
            Layout::Prost => prost,
            Layout::Either => quote!(#prost #own),
            Layout::Own => own,
        }
    }

    /// Implements `CallContract` or `AnyCallContract` for the `reply` option.
    fn call_impl(
        &self,
        reply: &syn::Path,
        scope: Option<Scope<'_>>,
        errors: &mut Diagnostics,
    ) -> TokenStream {
        let Some(scope @ Scope { contract, .. }) = scope else { return TokenStream::new() };
        let expectation = contract.versioned(&format!("queue `{}`", contract.queue));
        let Some(name) = &contract.reply_type else {
            errors.on(reply, format!("{expectation} has no reply type, so `reply` cannot be used"));
            return TokenStream::new();
        };

        let omitted = omitted_field(reply);
        let prost = quote! {
            const REPLY_TYPE: &'static str = #name;
            type Reply = #reply;
            const OMITTED_FROM_REPLY: #omitted;
        };
        let own = quote! {
            const REPLY_NAME: &'static str = #name;
            type ReplyBody = #reply;
            const OMITTED_FROM_REPLY_BODY: #omitted;
        };

        let expectation = format!("a call of {expectation} is answered with {name}");
        let mut impls = self.answer_impls(Part::Reply, "CallContract", reply, &prost, &own);
        impls.extend(assertion::is_message(reply, scope, name, &expectation));
        impls
    }

    /// Implements `ResultContract` or `AnyResultContract` for the `result` option.
    pub(crate) fn result_impl(
        &self,
        result: &impl ToTokens,
        scope: Option<Scope<'_>>,
        errors: &mut Diagnostics,
    ) -> TokenStream {
        let Some(scope @ Scope { contract, .. }) = scope else { return TokenStream::new() };
        let expectation = contract.versioned(&format!("queue `{}`", contract.queue));
        let Some(name) = &contract.result_type else {
            errors.on(
                result,
                format!(
                    "{expectation} has no result type: add `result` to its contract, and run \
                     `qwer-q gen`"
                ),
            );
            return TokenStream::new();
        };

        let omitted = omitted_field(result);
        let prost = quote! {
            const RESULT_TYPE: &'static str = #name;
            type Result = #result;
            const OMITTED_FROM_RESULT: #omitted;
        };
        let own = quote! {
            const RESULT_NAME: &'static str = #name;
            type ResultBody = #result;
            const OMITTED_FROM_RESULT_BODY: #omitted;
        };

        let expectation = format!("a handler of {expectation} returns {name}");
        let mut impls = self.answer_impls(Part::Result, "ResultContract", result, &prost, &own);
        impls.extend(assertion::is_message(result, scope, name, &expectation));
        impls
    }

    /// Implements the trait `name` with the items `prost` if both the message and `answer` are
    /// prost messages, and otherwise its `Any` counterpart with the items `own`.
    fn answer_impls(
        &self,
        part: Part,
        name: &str,
        answer: &impl ToTokens,
        prost: &TokenStream,
        own: &TokenStream,
    ) -> TokenStream {
        let ident = self.ident;
        let prost_trait = format_ident!("{name}");
        let own_trait = format_ident!("Any{name}");
        if self.layout == Layout::Own {
            return quote!(#[automatically_derived] impl ::qwerq::#own_trait for #ident { #own });
        }

        let decision = part.decide(ident, &any_converts(&[self.body.clone(), quote!(#answer)]));
        let is_prost = part.is_prost(ident);
        let converts = part.converts(ident);
        let bound = prost_bound(answer);
        quote! {
            #decision

            #[doc(hidden)]
            #[automatically_derived]
            impl ::qwerq::#prost_trait for #ident
            where #is_prost, for<'any> #ident: ::qwerq::Contract, #bound
            {
                #prost
            }

            #[doc(hidden)]
            #[automatically_derived]
            impl ::qwerq::#own_trait for #ident where #converts {
                #own
            }
        }
    }
}

/// Generates a constant expression that is true unless all of the types are prost messages.
fn any_converts(types: &[TokenStream]) -> TokenStream {
    quote! {
        use ::qwerq::__private::probe::Fallback as _;
        #(!::qwerq::__private::probe::Prost::<#types>::SUPPORTED)||*
    }
}

fn prost_bound(ty: &impl ToTokens) -> TokenStream {
    quote!(for<'any> #ty: ::qwerq::prost::Message + ::core::default::Default)
}

/// Generates the type and value of a constant that finds a subset in a value of `ty`.
fn omitted_field(ty: &impl ToTokens) -> TokenStream {
    quote!(::qwerq::__private::OmittedField<#ty> = <#ty as ::qwerq::MessageType>::omitted_field)
}
