//! Translates the options of `#[qwerq::consumer]` into builder calls on `Worker`.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::LitStr;

use super::group::Group;
use crate::arguments::Arguments;
use crate::diagnostics::Diagnostics;
use crate::duration;
use crate::name;
use crate::suggestion;

const TEXTS: &[&str] =
    &["group", "visibility_timeout", "timeout", "start_at", "undecodable", "schema", "batch_wait"];

const NUMBERS: &[&str] = &["concurrency", "prefetch", "weight", "batch"];

const WEIGHT_MAX: u32 = 1_000;

/// The largest prefetch that a broker grants.
const BATCH_MAX: u32 = 65_536;

const BATCH_WAIT_MS_DEFAULT: u64 = 1_000;

/// The longest lease that a broker grants.
const VISIBILITY_TIMEOUT_MS_MAX: u64 = 12 * 60 * 60 * 1_000;

pub(crate) struct Options {
    /// The queue, unless its name is missing or wrong.
    pub(crate) queue: Option<LitStr>,
    pub(crate) group: Option<Group>,
    /// The path to the lock file.
    pub(crate) schema: Option<LitStr>,
    /// Whether the message type is accepted without comparing it with the contract.
    pub(crate) unchecked: bool,
    /// Whether the function receives the queue's dead letters instead of its messages.
    pub(crate) dead_letters: bool,
    /// Whether the function receives batches.
    pub(crate) takes_batches: bool,
    /// `.group("billing").concurrency(8)`
    pub(crate) calls: TokenStream,
}

impl Options {
    pub(crate) fn read(tokens: TokenStream, errors: &mut Diagnostics) -> Options {
        let arguments = Arguments::read_with_numbers(
            tokens,
            (TEXTS, &["group"], &["unchecked", "dead_letters", "key_runs", "broadcast"]),
            NUMBERS,
            errors,
        );
        let usage = "missing queue name, as in `#[qwerq::consumer(\"orders.created\", group = \
             \"billing\")]`";
        let queue = arguments.required_name(usage, errors).cloned();
        let queue = queue.and_then(|queue| errors.keep(name::check(&queue).map(|()| queue)));

        let mut calls = TokenStream::new();
        let group = Group::read(&arguments, errors);
        if let Some(group) = &group {
            calls.extend(quote!(.group(#group)));
        }

        if arguments.has("broadcast") {
            if group.is_some() {
                errors.at(Span::call_site(), "a broadcast has no group; remove one of the two");
            }
            calls.extend(quote!(.broadcast()));
        }

        if let Some(messages) = arguments.positive("concurrency", errors) {
            calls.extend(quote!(.concurrency(#messages)));
        }
        if let Some(messages) = arguments.positive("prefetch", errors) {
            calls.extend(quote!(.prefetch(#messages)));
        }
        if let Some(weight) = arguments.positive_up_to("weight", WEIGHT_MAX, errors) {
            calls.extend(quote!(.weight(#weight)));
        }

        let dead_letters = arguments.has("dead_letters");
        if dead_letters {
            calls.extend(quote!(.dead_letters()));
        }

        let batches = batches(&arguments, errors);
        let takes_batches = batches.is_some();
        calls.extend(batches);

        let timeout = arguments.text("visibility_timeout").map(visibility_timeout_ms);
        if let Some(ms) = timeout.and_then(|ms| errors.keep(ms)) {
            calls.extend(quote!(.visibility_timeout_ms(#ms)));
        }
        if let Some(ms) =
            arguments.text("timeout").and_then(|timeout| errors.keep(timeout_ms(timeout)))
        {
            calls.extend(quote!(.timeout_ms(#ms)));
        }

        let starts = [("beginning", quote!(Beginning)), ("end", quote!(End))];
        if let Some(start) =
            arguments.text("start_at").and_then(|start| errors.keep(one_of(start, &starts)))
        {
            calls.extend(quote!(.start_at(::qwerq::StartAt::#start)));
        }

        let policies = [("reject", quote!(Reject)), ("nack", quote!(Nack))];
        if let Some(policy) =
            arguments.text("undecodable").and_then(|policy| errors.keep(one_of(policy, &policies)))
        {
            calls.extend(quote!(.on_undecodable(::qwerq::worker::OnUndecodable::#policy)));
        }

        Options {
            queue,
            group,
            schema: arguments.text("schema").cloned(),
            unchecked: arguments.has("unchecked"),
            dead_letters,
            takes_batches,
            calls,
        }
    }

    /// Whether the function handles one job, whose ack can carry its return value.
    pub(crate) fn may_return_results(&self) -> bool {
        !self.dead_letters && !self.takes_batches
    }
}

/// Returns the call `.batches(..)`, if the consumer has the option `batch`.
fn batches(arguments: &Arguments, errors: &mut Diagnostics) -> Option<TokenStream> {
    let wait = arguments.text("batch_wait");
    let key_runs = arguments.has("key_runs");
    if !arguments.has_number("batch") {
        if wait.is_some() || key_runs {
            let what = "`batch_wait` and `key_runs` need a batch size, as in `batch = 100`";
            errors.at(Span::call_site(), what);
        }
        return None;
    }
    if arguments.has("dead_letters") {
        errors.at(Span::call_site(), "a dead letter handler cannot take batches");
    }

    let size = arguments.positive_up_to("batch", BATCH_MAX, errors).unwrap_or(1);
    let parse = |text: &LitStr| {
        duration::parse_ms(&text.value()).map_err(|what| syn::Error::new(text.span(), what))
    };
    let wait_ms = wait.and_then(|text| errors.keep(parse(text))).unwrap_or(BATCH_WAIT_MS_DEFAULT);
    Some(quote!(.batches(#size, #wait_ms, #key_runs)))
}

fn visibility_timeout_ms(text: &LitStr) -> syn::Result<u64> {
    let wrong = |what| syn::Error::new(text.span(), what);
    let ms = duration::parse_ms(&text.value()).map_err(wrong)?;
    match ms {
        1..=VISIBILITY_TIMEOUT_MS_MAX => Ok(ms),
        _ => Err(wrong("`visibility_timeout` must be between \"1ms\" and \"12h\"".to_owned())),
    }
}

fn timeout_ms(text: &LitStr) -> syn::Result<u64> {
    match duration::parse_ms(&text.value()) {
        Ok(0) => Err(syn::Error::new(
            text.span(),
            "`timeout` must be at least \"1ms\"; omit it for no limit",
        )),
        ms => ms.map_err(|what| syn::Error::new(text.span(), what)),
    }
}

fn one_of(text: &LitStr, known: &[(&str, TokenStream)]) -> syn::Result<TokenStream> {
    let value = text.value();
    let found = known.iter().find(|(word, _)| *word == value);
    found.map(|(_, tokens)| tokens.clone()).ok_or_else(|| {
        let hint = suggestion::hint(&value, known.iter().map(|(word, _)| *word));
        syn::Error::new(text.span(), format!("unknown value `{value}`; {hint}"))
    })
}
