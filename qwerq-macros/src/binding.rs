//! Generates the constants and assertions that bind consumers and services to a contract. The
//! fields of their message types are checked where those types are defined.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::Type;
use syn::spanned::Spanned;

use crate::assertion;
use crate::descriptors;
use crate::lock::LockedContract;
use crate::outline::Scope;
use crate::queue;

/// Generates a contract's `ContractInfo`, without descriptors.
pub(crate) fn contract_info(contract: &LockedContract) -> TokenStream {
    let queue = &contract.queue;
    let message_type = &contract.message_type;
    let version = contract.version;
    let fingerprint = queue::fingerprint(&contract.fingerprint);
    quote!(::qwerq::ContractInfo::new(#queue, #message_type, #fingerprint, #version))
}

/// Generates the `ContractInfo` of a client that receives payloads, which includes descriptors.
pub(crate) fn described_info(scope: Scope<'_>) -> TokenStream {
    let info = contract_info(scope.contract);
    let descriptors = descriptors::literal(Some(scope));
    quote!(#info.described_by(#descriptors))
}

/// Generates a consumer's `ContractInfo`, including the fields it reads if its type is a subset.
pub(crate) fn consumer_info(scope: Scope<'_>, rust: &Type) -> TokenStream {
    let info = described_info(scope);
    let reads = reads_of(rust);
    quote! {{
        let mut __info = #info;
        __info.reads = #reads;
        __info
    }}
}

/// Generates a constant expression for the fields that a type reads, if it is a subset.
pub(crate) fn reads_of(rust: &impl ToTokens) -> TokenStream {
    // The import is unused where the type is bound, so it must not have the user's span.
    let fallback = quote! { use ::qwerq::__private::NotBound as _; };
    quote_spanned! {rust.span()=> {
        #fallback
        if ::qwerq::__private::Bound::<#rust>::READS.is_some() {
            ::qwerq::__private::Bound::<#rust>::READS
        } else {
            ::qwerq::__private::Bound::<#rust>::SUBSET
        }
    }}
}

/// Generates a placeholder `ContractInfo`. It is only ever emitted along with a compile error.
pub(crate) fn no_contract_info(queue: &str) -> TokenStream {
    quote!(::qwerq::ContractInfo::new(#queue, "", [0; 32], 0))
}

/// Asserts that `rust` represents `message_type`. `role` is the verb in the error message, such as
/// `holds` or `replies with`.
pub(crate) fn assert_message_type(
    rust: &impl ToTokens,
    scope: Scope<'_>,
    role: &str,
    message_type: &str,
) -> TokenStream {
    let contract = scope.contract;
    assertion::is_message(
        rust,
        scope,
        message_type,
        &format!("queue `{}` {role} {}", contract.queue, contract.versioned(message_type)),
    )
}

/// Generates a constant that is true if the consumer returns a result. Compilation fails unless the
/// `Ok` type of `output` is the contract's result type, `()` or `Raw`.
pub(crate) fn returns_results(output: &Type, scope: Scope<'_>, result_type: &str) -> TokenStream {
    let contract = scope.contract;
    let expectation = format!(
        "a handler of queue `{}` returns {}",
        contract.queue,
        contract.versioned(result_type)
    );
    let before = format!("{expectation}; this one returns ");
    let processed = quote_spanned!(output.span()=> <#output as ::qwerq::__private::Processed>);
    let fields =
        assertion::has_outline(output, &processed, &scope.expected(result_type), &expectation);
    let is_wrong = quote!(!RETURNS && !::qwerq::__private::is_same(NAME, "google.protobuf.Empty"));
    let check = assertion::fail_if(&is_wrong, output);
    quote_spanned! {output.span()=> {
        #fields
        const NAME: &str = #processed::NAME;
        const PARTS: &[&str] = &[#before, NAME];
        const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
        const RETURNS: bool = ::qwerq::__private::is_same(NAME, #result_type) || ::qwerq::__private::is_same(NAME, "");
        const _: () = #check;
        RETURNS
    }}
}

/// Generates an expression that converts the `Caught` in the variable `__error` to a `Failure`. If
/// that is not possible, the compiler points at the handler's return type `output`.
pub(crate) fn into_failure(output: &Type) -> TokenStream {
    let kind = quote_spanned!(output.span()=> (&__error.0).failure_kind());
    quote! {{
        use ::qwerq::__private::{ByCauses as _, ByDebug as _, ByIntoFailure as _, ByText as _, NotDebug as _};
        let (__kind, __debug) = (#kind, (&__error.0).failure_debug());
        __kind.failure(__error).with_debug(&__debug)
    }}
}
