//! Expands `qwerq::contracts!()` to a `qwerq::Contracts` value with contracts from the lock file.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::parse::Parser;
use syn::punctuated::Punctuated;
use syn::{LitStr, Token};

use crate::arguments::Argument;
use crate::binding::contract_info;
use crate::diagnostics::Diagnostics;
use crate::lock::{Lock, LockedContract};
use crate::suggestion;

/// `contracts!()`, `contracts!("orders.*", "pricing")`
pub(crate) fn expand(arguments: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let mut patterns = Vec::new();
    let mut schema = None;
    let parsed = Punctuated::<Argument, Token![,]>::parse_terminated.parse2(arguments);
    for argument in errors.keep(parsed).into_iter().flatten() {
        match argument {
            Argument::Text(pattern) => patterns.push(pattern),
            Argument::Keyed(key, path) if key == "schema" => schema = Some(path),
            Argument::Keyed(key, _)
            | Argument::Path(key, _)
            | Argument::Number(key, _)
            | Argument::Word(key) => {
                errors.on(
                    &key,
                    format!(
                        "unknown option `{key}`: expected quoted queue names or `schema = \"..\"`"
                    ),
                );
            }
        }
    }

    let lock = errors.keep(Lock::load(Span::call_site(), schema.as_ref()));
    let contracts =
        lock.as_ref().map(|lock| chosen(lock, &patterns, &mut errors)).unwrap_or_default();
    let infos = contracts.into_iter().map(contract_info);
    let tracked = lock.as_ref().map(|lock| lock.tracked_with_descriptors());
    let errors = errors.to_token_stream();
    quote! {{
        #tracked
        #errors
        const CONTRACTS: &[::qwerq::ContractInfo] = &[#(#infos),*];
        ::qwerq::Contracts::new(CONTRACTS)
    }}
}

/// Returns the contracts whose queue matches a pattern, or all of them if there are no patterns.
fn chosen<'l>(
    lock: &'l Lock,
    patterns: &[LitStr],
    errors: &mut Diagnostics,
) -> Vec<&'l LockedContract> {
    let all = lock.contracts();
    for pattern in patterns {
        let text = pattern.value();
        if !all.iter().any(|contract| is_match(&text, &contract.queue)) {
            let hint = suggestion::hint(&text, all.iter().map(|contract| &*contract.queue));
            errors.on(pattern, format!("no queue in {} matches `{text}`; {hint}", lock.shown()));
        }
    }
    let is_chosen = |contract: &&LockedContract| {
        patterns.is_empty()
            || patterns.iter().any(|pattern| is_match(&pattern.value(), &contract.queue))
    };
    all.iter().filter(is_chosen).collect()
}

/// Whether `queue` matches `pattern`, in which `*` matches any characters.
fn is_match(pattern: &str, queue: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == queue,
        Some((before, after)) => queue.strip_prefix(before).is_some_and(|rest| {
            rest.char_indices()
                .map(|(at, _)| at)
                .chain([rest.len()])
                .any(|at| is_match(after, &rest[at..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::is_match;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, queue, expected) in [
            ("orders.*", "orders.created", true),
            ("*", "orders", true),
            ("*.created", "orders.created", true),
            ("o*s.*d", "orders.created", true),
            ("orders", "orders.created", false),
            ("orders.*", "orders", false),
        ] {
            assert_eq!(is_match(pattern, queue), expected, "{pattern} {queue}");
        }
    }
}
