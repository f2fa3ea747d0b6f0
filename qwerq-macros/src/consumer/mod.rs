//! Expands `#[qwerq::consumer]`, which turns an async function into a worker.
//!
//! The original function is nested, unchanged, in a wrapper of the same name. The wrapper's future
//! carries a marker type that implements `Consumer`, so `App::worker` needs only the function's
//! name. The worker runtime is in the `qwerq` crate.

mod group;
mod options;
mod parameters;
mod signature;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Attribute, Ident, ItemFn, LitStr};

use crate::binding;
use crate::diagnostics::Diagnostics;
use crate::hygiene::mentions;
use crate::lock::Lock;
use crate::outline::Scope;

use options::Options;
use signature::Signature;

/// Suffix of the queue that holds another queue's dead letters.
const DLQ_SUFFIX: &str = ".dlq";

pub(crate) fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let Some(function) = errors.item::<ItemFn>(
        &item,
        "`#[qwerq::consumer]` can only be applied to an async \
            function",
    ) else {
        return quote!(#errors #item);
    };

    let options = Options::read(arguments, &mut errors);
    let Some(signature) = Signature::read(&function, options.takes_batches, &mut errors) else {
        return quote!(#errors #item);
    };
    let locked = match &options.queue {
        Some(queue) if !signature.is_raw() => contract(queue, &options, &signature, &mut errors),
        _ => ContractTokens {
            returns_results: (signature.returns_raw() && options.may_return_results())
                .then(|| quote!(true)),
            ..ContractTokens::default()
        },
    };
    let worker = worker(&function, &options, &signature, &locked);
    let assertions = &locked.assertions;
    let named = options.group.as_ref().zip(options.queue.as_ref());
    let group = named
        .map(|(group, queue)| group.check(&queue.value(), options.schema.as_ref(), &mut errors));
    quote!(#errors #worker #assertions #group)
}

/// The generated code that depends on the queue's contract.
#[derive(Default)]
struct ContractTokens {
    /// `.contract(..)`
    call: TokenStream,
    /// Assertions that the message type matches the contract.
    assertions: TokenStream,
    /// A constant that is true if acks carry the return value. `None` if the function must return
    /// `Result<(), E>`.
    returns_results: Option<TokenStream>,
}

fn contract(
    queue: &LitStr,
    options: &Options,
    signature: &Signature,
    errors: &mut Diagnostics,
) -> ContractTokens {
    let Some(lock) = errors.keep(Lock::load(Span::call_site(), options.schema.as_ref())) else {
        return ContractTokens::default();
    };
    let tracked = lock.tracked();
    // Dead letters have the source queue's type, at whichever version they were published with.
    let name = queue.value();
    let source = name.strip_suffix(DLQ_SUFFIX);
    let typed = source.map_or_else(|| queue.clone(), |source| LitStr::new(source, queue.span()));
    let Some(contract) = errors.keep(lock.contract(&typed)) else {
        return ContractTokens { assertions: tracked, ..ContractTokens::default() };
    };

    let message = &signature.message;
    let scope = Scope { lock: &lock, contract };
    let type_assertion = (!options.unchecked)
        .then(|| binding::assert_message_type(message, scope, "holds", &contract.message_type));
    let info = binding::consumer_info(scope, message);
    let call = if source.is_some() { TokenStream::new() } else { quote!(.contract(#info)) };
    let result_type =
        contract.result_type.as_ref().filter(|_| source.is_none() && options.may_return_results());
    let returns_results = result_type
        .map(|result_type| binding::returns_results(&signature.output, scope, result_type));
    ContractTokens { call, assertions: quote!(#tracked #type_assertion), returns_results }
}

fn worker(
    function: &ItemFn,
    options: &Options,
    signature: &Signature,
    locked: &ContractTokens,
) -> TokenStream {
    let name = &function.sig.ident;
    let vis = &function.vis;
    let consumer = format_ident!("__qwerq_consumer_{}", name.unraw(), span = Span::call_site());
    let (outer, inner): (Vec<&Attribute>, Vec<&Attribute>) =
        function.attrs.iter().partition(|attribute| belongs_on_wrapper(attribute));
    let cfgs: Vec<&Attribute> =
        outer.iter().copied().filter(|attribute| attribute.path().is_ident("cfg")).collect();

    let Signature { first: first_type, message, others, output } = signature;
    let inputs = &function.sig.inputs;
    let block = &function.block;
    let asyncness = &function.sig.asyncness;
    let arguments: Vec<Ident> =
        (0..=others.len()).map(|at| format_ident!("__qwerq_argument_{at}")).collect();
    let (first, rest) = arguments.split_first().expect("a consumer takes its message");
    let parameters = parameters::names(function);
    let types = std::iter::once(first_type).chain(others);
    let call = quote_spanned!(name.span()=> ::qwerq::worker::Handling::new(#name(#(#arguments),*)));

    let queue = options.queue.as_ref().map(LitStr::value).unwrap_or_default();
    let path = name.unraw().to_string();
    let ctx = Ident::new("__ctx", Span::mixed_site());
    let decoded = if options.takes_batches {
        let decode = quote_spanned!(message.span()=> <::qwerq::worker::Batch<#message>>::decode);
        quote!(#decode(&#ctx))
    } else {
        let decode =
            quote_spanned!(message.span()=> <#message as ::qwerq::worker::Body>::from_attempt);
        quote!(#decode(&#ctx))
    };
    let options = &options.calls;
    let contract = &locked.call;
    let make: Vec<TokenStream> = others
        .iter()
        .map(|other| quote_spanned!(other.span()=> <#other as ::qwerq::FromCtx>::from_ctx))
        .collect();
    let check: Vec<TokenStream> = others
        .iter()
        .map(|other| quote_spanned!(other.span()=> <#other as ::qwerq::FromCtx>::check))
        .collect();

    let returned = match locked.returns_results {
        Some(_) => {
            quote_spanned!(output.span()=> <#output as ::qwerq::__private::Processed>::into_result(#name(#(#arguments),*).await, &#ctx))
        }
        None => {
            quote_spanned!(output.span()=> <#output as ::qwerq::__private::Returned>::into_result(#name(#(#arguments),*).await))
        }
    };
    let results = locked.returns_results.as_ref().map(|returns| quote!(.returns_results(#returns)));
    let failure = binding::into_failure(output);

    // A consumer must be async even if it awaits nothing. Clippy's `unused_async` accepts that of a
    // function which is used as a value, but a user's `#[expect]` needs the lint to fire.
    let sets_lint = mentions(quote!(#(#inner)*), "unused_async");
    let as_value = (!sets_lint).then(|| quote!(let _ = #name;));

    quote! {
        #(#outer)*
        #vis fn #name(#(#parameters: #types),*) -> ::qwerq::worker::Handling<#consumer, #output> {
            // The inner function would hide a parameter that has the same name.
            #(let #arguments = #parameters;)*
            {
                #(#inner)*
                #asyncness fn #name(#inputs) -> #output #block
                #as_value
                #call
            }
        }

        #(#cfgs)*
        #[doc(hidden)]
        #vis enum #consumer {}

        #(#cfgs)*
        #[automatically_derived]
        impl ::qwerq::worker::Consumer for #consumer {
            fn worker() -> ::qwerq::worker::Worker {
                fn __qwerq_check(__states: &::qwerq::worker::States) -> ::core::result::Result<(), ::qwerq::worker::MissingState> {
                    let _ = __states;
                    #(#check(__states)?;)*
                    ::core::result::Result::Ok(())
                }
                fn __qwerq_handle(#ctx: ::qwerq::Ctx) -> ::qwerq::__private::Attempting {
                    ::std::boxed::Box::pin(async move {
                        let #first = match #decoded {
                            ::core::result::Result::Ok(__message) => __message,
                            ::core::result::Result::Err(__error) => return ::qwerq::__private::Outcome::Undecodable(__error),
                        };
                        #(let #rest = match #make(&#ctx) {
                            ::core::result::Result::Ok(__argument) => __argument,
                            ::core::result::Result::Err(__failure) => return ::qwerq::__private::Outcome::Failed(__failure),
                        };)*
                        match #returned.map_err(::qwerq::__private::Caught) {
                            ::core::result::Result::Ok(()) => ::qwerq::__private::Outcome::Done,
                            ::core::result::Result::Err(__error) => ::qwerq::__private::Outcome::Failed(#failure),
                        }
                    })
                }
                ::qwerq::worker::Worker::new(::core::concat!(::core::module_path!(), "::", #path), #queue, __qwerq_check, __qwerq_handle) #contract #options #results
            }
        }
    }
}

/// Whether an attribute belongs on the wrapper. All others, such as lints and `#[instrument]`, stay
/// on the original function.
fn belongs_on_wrapper(attribute: &Attribute) -> bool {
    ["doc", "cfg", "deprecated", "must_use"].iter().any(|name| attribute.path().is_ident(name))
}
