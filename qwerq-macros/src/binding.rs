//! Generates the constants and assertions that bind consumers and services to a contract. The
//! fields of their message types are checked where those types are defined.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::Type;
use syn::spanned::Spanned;

use crate::assertion;
use crate::diagnostics::code;
use crate::lock::LockedContract;
use crate::queue;

/// Generates a contract's `ContractInfo`.
pub(crate) fn contract_info(contract: &LockedContract) -> TokenStream {
    let (queue, message_type, version) =
        (&contract.queue, &contract.message_type, contract.version);
    let fingerprint = queue::fingerprint(&contract.fingerprint);
    quote!(::qwerq::ContractInfo::new(#queue, #message_type, #fingerprint, #version))
}

/// Generates a consumer's `ContractInfo`, including the fields it reads if its type is a subset.
pub(crate) fn consumer_info(contract: &LockedContract, rust: &Type) -> TokenStream {
    let info = contract_info(contract);
    quote_spanned! {rust.span()=> {
        // Not used where the type is bound.
        #[allow(unused_imports)]
        use ::qwerq::__private::NotBound as _;
        let mut info = #info;
        info.reads = ::qwerq::__private::Bound::<#rust>::CONTRACT.and_then(|bound| bound.reads);
        info
    }}
}

/// Generates a placeholder `ContractInfo`. It is only ever emitted along with a compile error.
pub(crate) fn no_contract_info(queue: &str) -> TokenStream {
    quote!(::qwerq::ContractInfo::new(#queue, "", [0; 32], 0))
}

/// Asserts that `rust` represents `message_type`. `role` is the verb in the error message, such as
/// `holds` or `replies with`.
pub(crate) fn assert_message_type(
    rust: &Type,
    contract: &LockedContract,
    role: &str,
    message_type: &str,
) -> TokenStream {
    assertion::is_message(
        rust,
        message_type,
        &format!("queue `{}` {role} {}", contract.queue, contract.versioned(message_type)),
    )
}

/// Asserts that `#[qwerq::queue]` has not bound the type to a different queue.
pub(crate) fn assert_queue(rust: &Type, queue: &str) -> TokenStream {
    let (before, after) = (
        format!("`{}` is bound to queue `", code(rust)),
        format!("`; this is a consumer of `{queue}`"),
    );
    quote_spanned! {rust.span()=>
        const _: () = {
            // Not used where the type is bound.
            #[allow(unused_imports)]
            use ::qwerq::__private::NotBound as _;
            const BOUND: &str = match ::qwerq::__private::Bound::<#rust>::CONTRACT {
                ::core::option::Option::Some(contract) => contract.queue,
                ::core::option::Option::None => #queue,
            };
            const PARTS: &[&str] = &[#before, BOUND, #after];
            const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
            if !::qwerq::__private::is_same(BOUND, #queue) {
                ::core::panic!("{}", ::qwerq::__private::text(TEXT));
            }
        };
    }
}

/// Generates a constant that is true if the consumer returns a result. Compilation fails unless the
/// `Ok` type of `output` is the contract's result type, `()` or `Raw`.
pub(crate) fn returns_results(
    output: &Type,
    contract: &LockedContract,
    result_type: &str,
) -> TokenStream {
    let before = format!(
        "a handler of queue `{}` returns {}; this one returns ",
        contract.queue,
        contract.versioned(result_type)
    );
    quote_spanned! {output.span()=> {
        const NAME: &str = <#output as ::qwerq::__private::Processed>::NAME;
        const PARTS: &[&str] = &[#before, NAME];
        const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
        const RETURNS: bool = ::qwerq::__private::is_same(NAME, #result_type) || ::qwerq::__private::is_same(NAME, "");
        const _: () = {
            if !RETURNS && !::qwerq::__private::is_same(NAME, "google.protobuf.Empty") {
                ::core::panic!("{}", ::qwerq::__private::text(TEXT));
            }
        };
        RETURNS
    }}
}
