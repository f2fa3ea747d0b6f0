//! Generates const assertions that a field's type converts to the contract's type.
//!
//! The conversions use probes, which compile for any type. So an unsupported type causes only the
//! error that is written here.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::Ident;
use syn::spanned::Spanned;

use super::layout::HOPS_MAX;
use super::value::{Value, Via};
use crate::assertion;
use crate::definition::Definition;
use crate::diagnostics::code;
use crate::lock::schema::{FieldType, Message};
use crate::rust_type::{RustType, last_name};
use crate::slot::{Content, Slot};

/// The conversions behind Cargo features of `qwerq`: the feature and crate, the crate's major
/// version, the names of the Rust types, and the names of the protobuf types.
const FEATURES: [(&str, &str, &[&str], &[&str]); 6] = [
    ("uuid", "1", &["Uuid"], &["string", "bytes", "StringValue", "BytesValue"]),
    ("chrono", "0.4", &["DateTime", "TimeDelta"], &["Timestamp", "Duration"]),
    (
        "chrono",
        "0.4",
        &["DateTime", "NaiveDate", "NaiveDateTime", "NaiveTime"],
        &["string", "StringValue"],
    ),
    ("time", "0.3", &["OffsetDateTime", "UtcDateTime"], &["Timestamp"]),
    ("jiff", "1", &["Timestamp", "SignedDuration"], &["Timestamp", "Duration"]),
    ("serde_json", "1", &["Value", "Map"], &["Struct", "Value", "ListValue"]),
];

/// A constant condition, and the parts of the error message if it holds.
type Fault = (TokenStream, TokenStream);

/// Generates the assertions for one member of the item `owner`.
pub(crate) fn assertions(
    owner: &Ident,
    slot: &Slot<'_>,
    definition: &Definition<'_, Message>,
) -> TokenStream {
    if slot.member.with.is_some() {
        // `adapter` checks the module's type instead of the member's.
        return TokenStream::new();
    }

    let expectation = expectation(slot, definition);
    let mut checks: TokenStream = Value::all(slot)
        .map(|value| value_check(owner, &value, definition, &expectation))
        .collect();
    if let Some(path) = slot.member.prost.enumeration()
        && let Some(name) = slot.field().and_then(|field| field.kind.type_name())
        && !slot.member.unchecked
    {
        checks.extend(assertion::is_enum(path, definition.scope(), name, &expectation));
        if let Some(field) = slot.field() {
            checks.extend(assertion::has_exact_accessor(path, slot.member, field));
        }
    }

    let cfgs = &slot.member.cfgs;
    quote! {
        #(#cfgs)*
        const _: () = {
            use ::qwerq::__private::probe::Fallback as _;
            #checks
        };
    }
}

/// Describes a member's part of the contract, to start an error message.
pub(crate) fn expectation(slot: &Slot<'_>, definition: &Definition<'_, Message>) -> String {
    let shown = &definition.shown;
    match &slot.content {
        Content::Field(field) => {
            format!("field {} `{}` is {field} in {shown}", field.number, field.name)
        }
        Content::Oneof(oneof, _) => {
            format!("`{oneof}` is the oneof {}.{oneof} in {shown}", definition.of.name)
        }
    }
}

/// Explains the compiler's error about a hand-written impl of `name`, which conflicts with the one
/// that the item gets if its types are prost's.
pub(super) fn not_implemented(ident: &Ident, name: &str) -> TokenStream {
    let probe = format_ident!("Has{name}");
    let what = format!(
        "`{ident}` has its own field types and its own `{name}`: add the option `own_types` to \
         its `qwerq` attribute"
    );
    let fault = quote!(__CONVERTS && ::qwerq::__private::probe::#probe::<#ident>::SUPPORTED);
    report_first(ident, &[(fault, quote!(#what))])
}

fn value_check(
    owner: &Ident,
    value: &Value<'_>,
    definition: &Definition<'_, Message>,
    expectation: &str,
) -> TokenStream {
    let ty = value.ty;
    let subject = format!("{expectation}; `{}`", code(ty));
    let converter = value.converter();
    let unsupported = quote!(!#converter::SUPPORTED);
    let text = |rest: &str| {
        let text = format!("{subject} {rest}");
        quote!(#text)
    };

    if let Via::String = value.via {
        let what = text("must implement `Display` and `FromStr` for `#[qwerq(string)]`");
        return report_first(ty, &[(unsupported, what)]);
    }

    let binding = match &value.kind {
        Some(FieldType::Enum(name)) => {
            Some((quote!(::qwerq::__private::probe::Enum::<#ty>), name.clone()))
        }
        _ => value.binding(definition),
    };
    let Some((probe, name)) = binding else {
        return report_first(ty, &[(unsupported, remedy(&subject, value))]);
    };

    let is_bound = quote!(!#probe::NAME.is_empty());
    let is_expected = quote!(::qwerq::__private::is_same(#probe::NAME, #name));
    let is_verb = text("is ");
    let other_type = (quote!(#is_bound && !#is_expected), quote!(#is_verb, #probe::NAME));
    let unbound = |attribute: &str, otherwise: &str| {
        text(&format!("is not bound to it: add `#[qwerq::{attribute}(\"{name}\")]`{otherwise}"))
    };

    let faults = match (&value.via, &value.kind) {
        (Via::Oneof(..), _) if value.is_unchecked => Vec::new(),
        (Via::Oneof(..), _) => {
            let what = " to its enum, or `#[qwerq(unchecked)]` to the field if it is generated";
            vec![other_type, (quote!(!#is_expected), unbound("oneof", what))]
        }
        (Via::Payload, _) if value.is_unchecked => {
            vec![(unsupported, text("is not a message: implement `prost::Message` and `Default`"))]
        }
        (Via::Payload, _) => {
            let what = " to its struct, or `#[qwerq(unchecked)]` to the field if it is a prost \
                        type from another crate";
            vec![other_type, (quote!(!#is_expected || #unsupported), unbound("message", what))]
        }
        (_, Some(FieldType::Enum(_))) => {
            let mut faults = vec![
                other_type,
                (unsupported, unbound("enumeration", " to its enum, or write `i32`")),
            ];
            faults.drain(..usize::from(value.is_unchecked));
            faults
        }
        // A well-known type. A struct that does not convert may also hold a message bound to it.
        _ => {
            let what = remedy(&subject, value);
            let converts = quote!(::qwerq::__private::probe::Within::<#owner, #HOPS_MAX>::CONVERTS);
            vec![(quote!(#unsupported && (#converts || !#is_expected)), what)]
        }
    };

    let mut checks = report_first(ty, &faults);
    if !value.is_unchecked {
        let outlined = if value.kind.is_some() { &name } else { &definition.of.name };
        let expected = definition.scope().expected(outlined);
        checks.extend(assertion::has_outline(ty, &probe, &expected, expectation));
    }
    checks
}

/// Generates the message that explains how to make a type convert.
fn remedy(subject: &str, value: &Value<'_>) -> TokenStream {
    let wire = code(&value.wire_type());
    let wire = wire.trim_start_matches("::").replace("std::string::", "").replace("std::vec::", "");
    let kind = value.kind.as_ref().map(ToString::to_string).unwrap_or_default();
    let kind = kind.trim_start_matches("google.protobuf.");
    let rust = last_name(RustType::single(value.ty).inner).unwrap_or_default();

    let message = |advice: &str| {
        format!(
            "{subject} does not convert to it: {advice}, add `#[qwerq(with = module)]`, or write \
             `{wire}`"
        )
    };

    let feature = FEATURES
        .iter()
        .find(|(.., types, kinds)| types.contains(&rust.as_str()) && kinds.contains(&kind));
    let Some((feature, version, ..)) = feature else {
        let mut advice = format!("derive or implement `qwerq::Field<{wire}>`");
        if wire == "String" {
            advice += ", add `#[qwerq(string)]` to use its `Display` and `FromStr`";
        }
        let message = message(&advice);
        return quote!(#message);
    };

    let supported = if rust == "DateTime" { "DateTime<Utc>" } else { &rust };
    let is_enabled = format_ident!("{}", feature.to_uppercase());
    let enabled = message(&format!(
        "use `{supported}` of {feature} {version} (`cargo tree -i {feature}` shows your version)"
    ));
    let disabled = message(&format!("enable the `{feature}` feature of `qwerq` for `{supported}`"));
    quote!(if ::qwerq::__private::features::#is_enabled { #enabled } else { #disabled })
}

/// Fails the compilation at `place` with the message of the first fault that applies.
pub(super) fn report_first(place: &impl Spanned, faults: &[Fault]) -> TokenStream {
    let branches = faults.iter().map(|(holds, parts)| quote!(if #holds { &[#parts] } else));
    let parts = quote!(#(#branches)* { &[] });
    let failure =
        quote_spanned!(place.span()=> ::core::panic!("{}", ::qwerq::__private::text(TEXT)));
    quote! {
        const _: () = {
            const PARTS: &[&str] = #parts;
            const TEXT: &[u8] = &::qwerq::__private::joined::<{ ::qwerq::__private::length(PARTS) }>(PARTS);
            if !TEXT.is_empty() {
                #failure;
            }
        };
    }
}
