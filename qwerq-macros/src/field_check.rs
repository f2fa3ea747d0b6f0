//! Checks a member with a complete `#[prost(..)]` attribute against its field in the contract.
//!
//! The attribute determines the wire format, and prost checks that the Rust type matches it. Checks
//! that need type information become an [`assertion`](crate::assertion).

use proc_macro2::{Span, TokenStream};
use syn::Type;

use crate::assertion;
use crate::definition::Definition;
use crate::diagnostics::{Diagnostics, code};
use crate::lock::schema::{Cardinality, Field, FieldType, Message, Scalar};
use crate::member::Member;
use crate::prost_attribute::ProstType;
use crate::rust_type::{RustType, Wrapper};

/// Reports mismatches between `member` and `field`, and returns assertions for the compiler.
pub(crate) fn check(
    member: &Member<'_>,
    field: &Field,
    definition: &Definition<'_, Message>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let shown = &definition.shown;
    let prost = &member.prost;
    let expectation = format!("field {} `{}` is {field} in {shown}", field.number, field.name);
    let Some((kind_span, kind)) = &prost.kind else {
        errors.at(
            prost.span.unwrap_or_else(|| member.span()),
            format!("{expectation}; `#[prost(..)]` specifies no type"),
        );
        return TokenStream::new();
    };

    let same_kind = kind.is(&field.kind);
    if !same_kind || !has_cardinality(member, field) {
        let span = if same_kind {
            prost.label.as_ref().map_or(*kind_span, |(span, _)| *span)
        } else {
            *kind_span
        };
        errors.at(span, format!("{expectation}; the {} has {prost}", member.owner()));
        return TokenStream::new();
    }

    if prost.is_packed() != field.packed {
        let span = prost.packed.as_ref().map_or(*kind_span, |(span, _)| *span);
        let (is, has) = if field.packed {
            ("packed", "`packed = \"false\"`")
        } else {
            ("not packed", "no `packed = \"false\"`")
        };
        errors.at(
            span,
            format!(
                "field {} `{}` is {is} in {shown}; the {} has {has}",
                field.number,
                field.name,
                member.owner()
            ),
        );
    }
    check_default(member, field, *kind_span, shown, errors);
    nested_assertions(member, field, &field.kind, kind, definition, errors)
}

/// Whether the member's label matches the contract. Variants of a oneof have no label.
fn has_cardinality(member: &Member<'_>, field: &Field) -> bool {
    member.is_variant() || member.prost.cardinality() == field.cardinality
}

fn check_default(
    member: &Member<'_>,
    field: &Field,
    kind_span: Span,
    shown: &str,
    errors: &mut Diagnostics,
) {
    let (what, span) = match (&field.default, &member.prost.default) {
        (None, None) => return,
        (Some(_), Some(_)) if !matches!(field.kind, FieldType::Scalar(scalar) if scalar != Scalar::Bytes) =>
        {
            return;
        }
        (Some(default), Some((_, own))) if is_same_value(default, own) => return,
        (Some(default), Some((span, own))) => {
            (format!("has the default {default} in {shown}; the struct has {own}"), *span)
        }
        (Some(default), None) => {
            (format!("has the default {default} in {shown}; the struct has none"), kind_span)
        }
        // prost-build writes one where an enum's first value is not its zero.
        (None, Some(_)) if matches!(field.kind, FieldType::Enum(_)) => return,
        (None, Some((span, own))) => {
            (format!("has no default in {shown}; the struct has {own}"), *span)
        }
    };
    errors.at(span, format!("field {} `{}` {what}", field.number, field.name));
}

/// Compares default values, treating `1`, `1.0` and `1e0` as equal.
pub(crate) fn is_same_value(one: &str, other: &str) -> bool {
    one == other
        || matches!((one.parse::<f64>(), other.parse::<f64>()), (Ok(one), Ok(other)) if one.to_bits() == other.to_bits())
}

/// Returns assertions on the message and enum types that a member refers to.
pub(crate) fn nested_assertions(
    member: &Member<'_>,
    field: &Field,
    kind: &FieldType,
    written: &ProstType,
    definition: &Definition<'_, Message>,
    errors: &mut Diagnostics,
) -> TokenStream {
    let shown = &definition.shown;
    if member.unchecked {
        return TokenStream::new();
    }
    let expectation = format!("field {} `{}` is {field} in {shown}", field.number, field.name);
    match (kind, written) {
        (FieldType::Map(_, value), ProstType::Map(_, written)) => {
            nested_assertions(member, field, value, written, definition, errors)
        }
        (FieldType::Enum(name), ProstType::Enumeration(path)) => {
            let mut checks = assertion::is_enum(path, definition.scope(), name, &expectation);
            checks.extend(assertion::has_exact_accessor(path, member, field));
            checks
        }
        (FieldType::Message(name) | FieldType::Group(name), _) => match value_type(member, field) {
            Some(ty) => assertion::is_message(ty, definition.scope(), name, &expectation),
            None => {
                let what = format!(
                    "{expectation}; cannot resolve the type alias `{}`: write the type out, or \
                     add `#[qwerq(unchecked)]`",
                    code(member.ty)
                );
                errors.on(member.ty, what);
                TokenStream::new()
            }
        },
        _ => TokenStream::new(),
    }
}

/// Returns the assertion on the enum type of a member that holds `oneof`.
pub(crate) fn oneof_assertion(
    member: &Member<'_>,
    oneof: &str,
    definition: &Definition<'_, Message>,
) -> TokenStream {
    if member.unchecked {
        return TokenStream::new();
    }

    let scope = definition.scope();
    let name = format!("{}.{oneof}", definition.of.name);
    let expectation = format!("`{oneof}` is the oneof {name} in {}", definition.shown);
    match &member.prost.kind {
        Some((_, ProstType::Oneof(path))) => assertion::is_oneof(path, scope, &name, &expectation),
        _ => assertion::is_oneof(RustType::of(member.ty).inner, scope, &name, &expectation),
    }
}

/// Returns the type inside the member's `Option`, `Vec` or map, or `None` if an alias hides it.
fn value_type<'i>(member: &Member<'i>, field: &Field) -> Option<&'i Type> {
    let ty = RustType::of(member.ty);
    let wrapper = match (&field.kind, field.cardinality) {
        _ if member.is_variant() => Wrapper::Plain,
        (FieldType::Map(..), _) => Wrapper::Map,
        (_, Cardinality::Repeated) => Wrapper::Vec,
        (_, Cardinality::Optional) => Wrapper::Option,
        (_, Cardinality::Required | Cardinality::Implicit) => Wrapper::Plain,
    };
    (ty.wrapper == wrapper).then_some(ty.inner)
}
