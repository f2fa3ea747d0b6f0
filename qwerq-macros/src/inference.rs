//! Infers the `#[prost(..)]` attribute of an untagged member from the contract, and checks its Rust
//! type.
//!
//! Arguments that the user wrote, such as `enumeration = "Status"`, are kept and checked too.

use proc_macro2::{Ident, Literal, Span, TokenStream};
use quote::quote;
use syn::Type;

use crate::assertion;
use crate::casing;
use crate::definition::Definition;
use crate::diagnostics::{Diagnostics, code};
use crate::field_check;
use crate::lock::schema::{Cardinality, Field, FieldType, Message, Scalar};
use crate::member::Member;
use crate::prost_attribute::ProstType;
use crate::rust_type::{RustType, Wrapper, is_builtin, is_bytes, name_of, scalar_name};

/// The attribute and assertions generated for a member.
#[derive(Debug, Default)]
pub(crate) struct Inferred {
    pub(crate) attribute: TokenStream,
    pub(crate) assertions: TokenStream,
}

/// Infers one member's attribute. Reports an error and returns `None` on a mismatch.
pub(crate) fn infer(
    member: &Member<'_>,
    field: &Field,
    definition: &Definition<'_, Message>,
    errors: &mut Diagnostics,
) -> Option<Inferred> {
    let expectation =
        format!("field {} `{}` is {field} in {}", field.number, field.name, definition.shown);
    if let Some((span, written)) = &member.prost.kind
        && !written.is(&field.kind)
    {
        errors.at(*span, format!("{expectation}; the {} has {written}", member.owner()));
        return None;
    }

    let ty = RustType::of(member.ty);
    let Some(aliases) = fits(member, &ty, field) else {
        let what = format!(
            "{expectation}; the {} has {}: write `{}`",
            member.owner(),
            code(member.ty),
            expected(member, &ty, field)
        );
        let of_enum = matches!(field.kind, FieldType::Enum(_)) && member.prost.kind.is_none();
        let advice = if of_enum {
            ", and add `#[prost(enumeration = \"Type\")]` for typed accessors".to_owned()
        } else {
            widening_advice(ty.inner, &field.kind).unwrap_or_default()
        };
        errors.on(member.ty, what + &advice);
        return None;
    };

    let mut inferred = Inferred { attribute: TokenStream::new(), assertions: aliases };
    let own = member.prost.kind.as_ref().map(|(_, written)| written);
    let mut parts: Vec<TokenStream> = Vec::new();
    if own.is_none() {
        parts.push(kind_part(&field.kind, &ty));
    }

    if !member.is_variant() && member.prost.label.is_none() {
        match field.cardinality {
            Cardinality::Optional => parts.push(quote!(optional)),
            Cardinality::Required => parts.push(quote!(required)),
            Cardinality::Repeated if !matches!(field.kind, FieldType::Map(..)) => {
                parts.push(quote!(repeated))
            }
            Cardinality::Repeated | Cardinality::Implicit => {}
        }
    }

    if ty.pointer.is_some() && !member.prost.boxed {
        parts.push(quote!(boxed));
    }
    if field.cardinality == Cardinality::Repeated && is_packable(&field.kind) && !field.packed {
        parts.push(quote!(packed = "false"));
    }

    if member.prost.default.is_none()
        && let Some(default) = default(member, field, definition, errors)
    {
        parts.push(quote!(default = #default));
    }

    let tag = Literal::string(&field.number.to_string());
    inferred.attribute = quote!(#[prost(#(#parts,)* tag = #tag)]);
    let implied = match &field.kind {
        FieldType::Map(key, value) => ProstType::Map(*key, Box::new(implied(value))),
        kind => implied(kind),
    };
    let written = own.unwrap_or(&implied);
    inferred.assertions.extend(field_check::nested_assertions(
        member,
        field,
        &field.kind,
        written,
        definition,
        errors,
    ));
    Some(inferred)
}

/// Explains how to keep a 64-bit Rust type for a 32-bit field, which `gen` never widens by itself.
fn widening_advice(ty: &Type, kind: &FieldType) -> Option<String> {
    let scalar = match kind {
        FieldType::Scalar(scalar) => *scalar,
        FieldType::Map(_, value) => return widening_advice(ty, value),
        _ => return None,
    };
    let wider = match (scalar, name_of(ty)?.as_str()) {
        (Scalar::Uint32, "u64") => Scalar::Uint64,
        (Scalar::Uint32 | Scalar::Int32, "i64") => Scalar::Int64,
        (Scalar::Sint32, "i64") => Scalar::Sint64,
        (Scalar::Float, "f64") | (Scalar::Fixed32, "u64") | (Scalar::Sfixed32, "i64") => {
            let advice = "\nto widen the field, add one with a new name, because the wider type \
                has another encoding";
            return Some(advice.to_owned());
        }
        _ => return None,
    };
    Some(format!(
        "\nto widen the field, change it to {wider} in the .proto file, and run `qwer-q gen`\n\
         its JSON becomes a string, so `apply` will ask you to approve the change"
    ))
}

/// Returns the prost type that applies if the user specified none.
fn implied(kind: &FieldType) -> ProstType {
    match kind {
        FieldType::Message(_) => ProstType::Message,
        FieldType::Group(_) => ProstType::Group,
        FieldType::Scalar(scalar) => ProstType::Scalar(*scalar),
        // An enum is stored as `i32` unless the user names its Rust type.
        FieldType::Enum(_) | FieldType::Map(..) => ProstType::Scalar(Scalar::Int32),
    }
}

fn is_packable(kind: &FieldType) -> bool {
    matches!(kind, FieldType::Enum(_))
        || matches!(kind, FieldType::Scalar(scalar) if scalar.is_numeric())
}

/// Generates prost's type argument, such as `int64`, `message` or `map = "string, int32"`.
fn kind_part(kind: &FieldType, ty: &RustType<'_>) -> TokenStream {
    let scalar = |scalar: Scalar| Ident::new(scalar.name(), Span::call_site());
    match kind {
        FieldType::Scalar(Scalar::Bytes) if name_of(ty.inner).as_deref() == Some("Bytes") => {
            quote!(bytes = "bytes")
        }
        FieldType::Scalar(Scalar::Bytes) => quote!(bytes = "vec"),
        FieldType::Scalar(kind) => {
            let kind = scalar(*kind);
            quote!(#kind)
        }
        FieldType::Message(_) => quote!(message),
        FieldType::Group(_) => quote!(group),
        FieldType::Enum(_) => quote!(int32),
        FieldType::Map(key, value) => {
            let value = match &**value {
                FieldType::Scalar(value) => value.name(),
                FieldType::Enum(_) => "int32",
                FieldType::Message(_) | FieldType::Group(_) | FieldType::Map(..) => "message",
            };
            let types = Literal::string(&format!("{key}, {value}"));
            quote!(map = #types)
        }
    }
}

/// Returns `None` if the Rust type does not match the field, and otherwise the assertions needed to
/// check type aliases.
fn fits(member: &Member<'_>, ty: &RustType<'_>, field: &Field) -> Option<TokenStream> {
    if ty.wrapper != wrapper(member, field) {
        return None;
    }
    match &field.kind {
        FieldType::Map(key, value) => {
            let mut aliases = scalar_fits(ty.key?, *key)?;
            aliases.extend(value_fits(ty.inner, value)?);
            Some(aliases)
        }
        kind => value_fits(ty.inner, kind),
    }
}

/// Returns the container that prost uses for a field.
pub(crate) fn wrapper(member: &Member<'_>, field: &Field) -> Wrapper {
    match (&field.kind, field.cardinality) {
        _ if member.is_variant() => Wrapper::Plain,
        (FieldType::Map(..), _) => Wrapper::Map,
        (_, Cardinality::Repeated) => Wrapper::Vec,
        (_, Cardinality::Optional) => Wrapper::Option,
        (_, Cardinality::Implicit | Cardinality::Required) => Wrapper::Plain,
    }
}

fn value_fits(ty: &Type, kind: &FieldType) -> Option<TokenStream> {
    match kind {
        FieldType::Scalar(scalar) => scalar_fits(ty, *scalar),
        // Any other name is probably the enum itself, not an alias of `i32`.
        FieldType::Enum(_) => (name_of(ty).as_deref() == Some("i32")).then(TokenStream::new),
        FieldType::Message(name) if name.starts_with("google.protobuf.") => {
            Some(TokenStream::new())
        }
        FieldType::Message(_) | FieldType::Group(_) => (!is_builtin(ty)).then(TokenStream::new),
        FieldType::Map(..) => None,
    }
}

fn scalar_fits(ty: &Type, scalar: Scalar) -> Option<TokenStream> {
    if scalar == Scalar::Bytes {
        return is_bytes(ty).then(TokenStream::new);
    }
    let rust = scalar_name(scalar);
    if name_of(ty).as_deref() == Some(rust) {
        return Some(TokenStream::new());
    }
    let rust: TokenStream = rust.parse().expect("a name is a token");
    (!is_builtin(ty)).then(|| assertion::is_type(ty, &rust))
}

/// Returns the Rust type to suggest in an error.
fn expected(member: &Member<'_>, ty: &RustType<'_>, field: &Field) -> String {
    let value = |kind: &FieldType| match kind {
        FieldType::Scalar(scalar) => scalar_name(*scalar).to_owned(),
        FieldType::Enum(_) => "i32".to_owned(),
        FieldType::Message(_) | FieldType::Group(_) if !is_builtin(ty.inner) => code(ty.inner),
        FieldType::Message(name) | FieldType::Group(name) => rust_message_name(name),
        FieldType::Map(..) => String::new(),
    };
    match (&field.kind, wrapper(member, field)) {
        (FieldType::Map(key, kind), _) => {
            format!("HashMap<{}, {}>", scalar_name(*key), value(kind))
        }
        (kind, Wrapper::Option) if ty.pointer.is_some() => format!("Option<Box<{}>>", value(kind)),
        (kind, Wrapper::Option) => format!("Option<{}>", value(kind)),
        (kind, Wrapper::Vec) => format!("Vec<{}>", value(kind)),
        (kind, Wrapper::Plain | Wrapper::Map) => value(kind),
    }
}

/// Returns the usual Rust type name for a protobuf message.
fn rust_message_name(name: &str) -> String {
    let last = name.rsplit('.').next().unwrap_or(name);
    if name.starts_with("google.protobuf.") {
        format!("qwerq::prost_types::{last}")
    } else {
        casing::camel(last)
    }
}

/// Returns prost's `default` argument: the field's explicit default, or else an enum's first value
/// if that is not zero.
fn default(
    member: &Member<'_>,
    field: &Field,
    definition: &Definition<'_, Message>,
    errors: &mut Diagnostics,
) -> Option<Literal> {
    if matches!(field.cardinality, Cardinality::Repeated) || member.is_variant() {
        return None;
    }
    match (&field.kind, &field.default) {
        (FieldType::Scalar(Scalar::Bytes), Some(_)) => {
            let what = format!(
                "field {} `{}` has a default bytes value in {}",
                field.number, field.name, definition.shown
            );
            errors.on(member.ty, format!("{what}: specify it with `#[prost(bytes = \"vec\", .., default = \"b\\\"..\\\"\")]`"));
            None
        }
        (FieldType::Scalar(_), Some(default)) => Some(Literal::string(default)),
        (FieldType::Enum(name), default) => {
            let enumeration = definition.lock.enumeration(definition.contract, name)?;
            let value = match default {
                Some(default) => enumeration.values.iter().find(|(value, _)| value == default),
                None => enumeration.values.first().filter(|(_, number)| *number != 0),
            };
            let (value, number) = value?;
            let last = name.rsplit('.').next().unwrap_or(name);
            Some(match &member.prost.kind {
                Some((_, ProstType::Enumeration(_))) => {
                    Literal::string(&casing::variant(last, value))
                }
                _ => Literal::string(&number.to_string()),
            })
        }
        _ => None,
    }
}
