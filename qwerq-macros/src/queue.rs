//! Expands `#[qwerq::queue]`: checks the struct with [`message`](mod@crate::message) and implements
//! `qwerq::Contract`.

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, quote};
use syn::{ItemStruct, LitStr};

use crate::arguments::Arguments;
use crate::assertion;
use crate::binding;
use crate::definition::Definition;
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::message::bind;
use crate::outline::Scope;

/// `#[qwerq::queue("orders.created", message = "shop.v1.Order")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(
        arguments,
        (&["message", "schema"], &["body", "reply", "result"], &["subset"]),
        &mut errors,
    );
    let Some(mut item) =
        errors.item::<ItemStruct>(&item, "`#[qwerq::queue]` can only be applied to a struct")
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
    let ident = item.ident.clone();
    let message_type =
        definition.as_ref().map_or(assumed.clone(), |definition| definition.of.name.clone());
    let scope = lock.as_deref().zip(contract).map(|(lock, contract)| Scope { lock, contract });
    let is_subset = arguments.has("subset");

    let (bound, body, reads) = match arguments.path("body") {
        Some(body) => {
            if !item.fields.is_empty() || is_subset {
                errors.on(body, "`body` requires a struct without fields and without `subset`");
            }
            let assertion = scope.map(|scope| {
                binding::assert_message_type(body, scope, "holds", &scope.contract.message_type)
            });
            (quote!(#item #assertion), quote!(#body), Some(binding::reads_of(body)))
        }
        None => {
            // The struct has a `READS` constant only if its definition was found.
            let reads = (is_subset && definition.is_some())
                .then(|| quote!(::core::option::Option::Some(#ident::READS)));
            (bind(item, definition.as_ref(), &assumed, is_subset, &mut errors), quote!(Self), reads)
        }
    };

    let queue = queue.map(LitStr::value).unwrap_or_default();
    let contract_impl = contract_impl(&ident, &body, &queue, scope, &message_type, reads);
    let call = arguments.path("reply").map(|reply| call_impl(&ident, reply, scope, &mut errors));
    let result =
        arguments.path("result").map(|result| result_impl(&ident, result, scope, &mut errors));
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote!(#bound #contract_impl #call #result #tracked #errors)
}

/// Reports and removes further `#[qwerq::queue]` attributes, whose impls would conflict.
fn reject_second_queue(item: &mut ItemStruct, errors: &mut Diagnostics) {
    let is_queue = |attribute: &mut syn::Attribute| {
        attribute.path().segments.iter().map(|part| part.ident.to_string()).eq(["qwerq", "queue"])
    };
    for attribute in item.attrs.extract_if(.., is_queue) {
        errors.on(
            &attribute,
            format!(
                "consumers of other queues can take `{0}` without a second attribute\nto publish \
                 it there, add `#[qwerq::queue(\"..\", body = {0})] struct OtherQueue;`",
                item.ident
            ),
        );
    }
}

/// Implements `Contract` for `ident`, whose messages have the type `body`.
pub(crate) fn contract_impl(
    ident: &syn::Ident,
    body: &TokenStream,
    queue: &str,
    scope: Option<Scope<'_>>,
    message_type: &str,
    reads: Option<TokenStream>,
) -> TokenStream {
    let contract = scope.map(|scope| scope.contract);
    let oneofs = scope.map_or_else(|| quote!(&[]), binding::oneofs);
    let fingerprint = fingerprint(contract.map_or(&[0; 32], |contract| &contract.fingerprint));
    let version = contract.map_or(0, |contract| contract.version);
    let reads = reads.map(
        |reads| quote!(const READS: ::core::option::Option<&'static [&'static str]> = #reads;),
    );
    quote! {
        #[automatically_derived]
        impl ::qwerq::Contract for #ident {
            const QUEUE: &'static str = #queue;
            const MESSAGE_TYPE: &'static str = #message_type;
            const FINGERPRINT: [u8; 32] = #fingerprint;
            const VERSION: u32 = #version;
            #reads
            type Message = #body;
            const ONEOFS: ::qwerq::__private::Oneofs = #oneofs;
            const OMITTED_FROM_MESSAGE: ::qwerq::__private::OmittedField<#body> = <#body as ::qwerq::MessageType>::omitted_field;
        }
    }
}

/// A fingerprint as an array.
pub(crate) fn fingerprint(bytes: &[u8; 32]) -> TokenStream {
    let bytes = bytes.iter().map(|byte| Literal::u8_unsuffixed(*byte));
    quote!([#(#bytes),*])
}

/// Implements `CallContract` for the `reply` option.
fn call_impl(
    ident: &syn::Ident,
    reply: &syn::Path,
    scope: Option<Scope<'_>>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let Some(scope @ Scope { contract, .. }) = scope else { return TokenStream::new() };
    let expectation = contract.versioned(&format!("queue `{}`", contract.queue));
    let Some(reply_type) = &contract.reply_type else {
        errors.on(reply, format!("{expectation} has no reply type, so `reply` cannot be used"));
        return TokenStream::new();
    };
    let assertion = assertion::is_message(
        reply,
        scope,
        reply_type,
        &format!("a call of {expectation} is answered with {reply_type}"),
    );
    quote! {
        #[automatically_derived]
        impl ::qwerq::CallContract for #ident {
            const REPLY_TYPE: &'static str = #reply_type;
            type Reply = #reply;
            const OMITTED_FROM_REPLY: ::qwerq::__private::OmittedField<#reply> = <#reply as ::qwerq::MessageType>::omitted_field;
        }
        #assertion
    }
}

/// Implements `ResultContract` for the `result` option.
pub(crate) fn result_impl(
    ident: &syn::Ident,
    result: &impl ToTokens,
    scope: Option<Scope<'_>>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let Some(scope @ Scope { contract, .. }) = scope else { return TokenStream::new() };
    let expectation = contract.versioned(&format!("queue `{}`", contract.queue));
    let Some(result_type) = &contract.result_type else {
        errors.on(
            result,
            format!(
                "{expectation} has no result type: add `result` to its contract, and run `qwer-q \
                 gen`"
            ),
        );
        return TokenStream::new();
    };
    let assertion = assertion::is_message(
        result,
        scope,
        result_type,
        &format!("a handler of {expectation} returns {result_type}"),
    );
    quote! {
        #[automatically_derived]
        impl ::qwerq::ResultContract for #ident {
            const RESULT_TYPE: &'static str = #result_type;
            type Result = #result;
            const OMITTED_FROM_RESULT: ::qwerq::__private::OmittedField<#result> = <#result as ::qwerq::MessageType>::omitted_field;
        }
        #assertion
    }
}
