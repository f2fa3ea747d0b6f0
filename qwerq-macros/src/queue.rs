//! Expands `#[qwerq::queue]`: checks the struct with [`message`](mod@crate::message) and implements
//! `qwerq::Contract`.

use proc_macro2::{Literal, Span, TokenStream};
use quote::quote;
use syn::{ItemStruct, LitStr};

use crate::arguments::Arguments;
use crate::assertion;
use crate::definition::Definition;
use crate::diagnostics::Diagnostics;
use crate::lock::{Lock, LockedContract};
use crate::message::bind;

/// `#[qwerq::queue("orders.created", message = "shop.v1.Order")]`
pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let arguments = Arguments::read(
        arguments,
        (&["message", "schema"], &["reply", "result"], &["subset"]),
        &mut errors,
    );
    let Some(item) =
        errors.item::<ItemStruct>(&item, "`#[qwerq::queue]` can only be applied to a struct")
    else {
        return quote!(#item #errors);
    };
    let queue = arguments.required_name(
        "missing queue name, as in `#[qwerq::queue(\"orders.created\")]`",
        &mut errors,
    );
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
    let bound = bind(item, definition.as_ref(), &assumed, arguments.has("subset"), &mut errors);
    // The struct has a `READS` constant only if its definition was found.
    let reads = (arguments.has("subset") && definition.is_some())
        .then(|| quote!(const READS: ::core::option::Option<&'static [&'static str]> = ::core::option::Option::Some(#ident::READS);));
    let contract_impl = contract_impl(&ident, queue, contract, &message_type, reads);
    let call = arguments.path("reply").map(|reply| call_impl(&ident, reply, contract, &mut errors));
    let result =
        arguments.path("result").map(|result| result_impl(&ident, result, contract, &mut errors));
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote!(#bound #contract_impl #call #result #tracked #errors)
}

fn contract_impl(
    ident: &syn::Ident,
    queue: Option<&LitStr>,
    contract: Option<&LockedContract>,
    message_type: &str,
    reads: Option<TokenStream>,
) -> TokenStream {
    let queue = queue.map(LitStr::value).unwrap_or_default();
    let fingerprint = fingerprint(contract.map_or(&[0; 32], |contract| &contract.fingerprint));
    let version = contract.map_or(0, |contract| contract.version);
    quote! {
        #[automatically_derived]
        impl ::qwerq::Contract for #ident {
            const QUEUE: &'static str = #queue;
            const MESSAGE_TYPE: &'static str = #message_type;
            const FINGERPRINT: [u8; 32] = #fingerprint;
            const VERSION: u32 = #version;
            #reads
            type Message = Self;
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
    contract: Option<&LockedContract>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let Some(contract) = contract else { return TokenStream::new() };
    let expectation = contract.versioned(&format!("queue `{}`", contract.queue));
    let Some(reply_type) = &contract.reply_type else {
        errors.on(reply, format!("{expectation} has no reply type, so `reply` cannot be used"));
        return TokenStream::new();
    };
    let assertion = assertion::is_message(
        reply,
        reply_type,
        &format!("a call of {expectation} is answered with {reply_type}"),
    );
    quote! {
        #[automatically_derived]
        impl ::qwerq::CallContract for #ident {
            const REPLY_TYPE: &'static str = #reply_type;
            type Reply = #reply;
        }
        #assertion
    }
}

/// Implements `ResultContract` for the `result` option.
fn result_impl(
    ident: &syn::Ident,
    result: &syn::Path,
    contract: Option<&LockedContract>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let Some(contract) = contract else { return TokenStream::new() };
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
        result_type,
        &format!("a handler of {expectation} returns {result_type}"),
    );
    quote! {
        #[automatically_derived]
        impl ::qwerq::ResultContract for #ident {
            const RESULT_TYPE: &'static str = #result_type;
            type Result = #result;
        }
        #assertion
    }
}
