//! Refuses a `#[prost(default = ..)]` that differs from the contract, and would therefore be ignored.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Lit;

use crate::definition::Definition;
use crate::enumeration::find_value;
use crate::field_check::is_same_value;
use crate::lock::schema::{Enum, Field, FieldType, Message, Scalar};
use crate::member::Member;

/// Returns the compile error for a member whose `default` argument cannot apply.
pub(crate) fn error(
    member: &Member<'_>,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    let (span, text) = member.prost.default.as_ref()?;
    let field = member.field_in(definition.of)?;

    let differs = match &field.kind {
        FieldType::Enum(name) => {
            enum_differs(text, field, definition.lock.enumeration(definition.contract, name)?)?
        }
        kind => scalar_differs(text, kind, field.default.as_deref()),
    };
    if !differs {
        return None;
    }

    let what = format!(
        "the default {text:?} cannot apply, because `{}` has another default in {}
remove it, and \
         set the value where you create the message",
        field.name, definition.shown
    );
    let error = syn::Error::new(*span, what).to_compile_error();
    let cfgs = &member.cfgs;
    Some(quote!(#(#cfgs)* #error))
}

/// Returns whether the variant or number `text` differs from the default of `field`, or `None` if
/// the contract has no such value. The Rust enum is not used, because it may lack the variant.
fn enum_differs(text: &str, field: &Field, enumeration: &Enum) -> Option<bool> {
    let values = &enumeration.values;
    let declared = values.iter().find(|(value, _)| Some(value) == field.default.as_ref());
    let (_, default) = declared.or(values.first())?;

    let last = enumeration.name.rsplit('.').next()?;
    let number = match find_value(enumeration, last, text) {
        Some((_, number)) => *number,
        None => text.parse().ok()?,
    };
    Some(number != *default)
}

/// Returns whether `text` differs from the contract's default by more than its spelling.
fn scalar_differs(text: &str, kind: &FieldType, declared: Option<&str>) -> bool {
    if *kind == FieldType::Scalar(Scalar::String) {
        return text != declared.unwrap_or("");
    }

    let (value, zero) = match syn::parse_str(text) {
        Ok(Lit::Int(number)) => (number.base10_digits().to_owned(), "0"),
        Ok(Lit::Float(number)) => (number.base10_digits().to_owned(), "0"),
        Ok(Lit::Bool(flag)) => (flag.value.to_string(), "false"),
        Ok(Lit::ByteStr(bytes)) => (bytes.value().into_iter().map(escape_byte).collect(), ""),
        _ => (text.to_owned(), ""),
    };
    let declared = declared.unwrap_or(zero);

    // Different decimal numbers can round to the same `f32`.
    if *kind == FieldType::Scalar(Scalar::Float)
        && let (Ok(declared), Ok(value)) = (declared.parse::<f32>(), value.parse::<f32>())
    {
        return declared.to_bits() != value.to_bits();
    }
    !is_same_value(declared, &value)
}

/// Escapes a byte as a descriptor does, which uses octal where Rust uses hexadecimal.
fn escape_byte(byte: u8) -> String {
    match byte {
        b'\t' | b'\n' | b'\r' | b' '..=b'~' => byte.escape_ascii().to_string(),
        _ => format!("\\{byte:03o}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_spelling_of_the_default_does_not_differ() {
        for (scalar, declared, same, other) in [
            (Scalar::Bytes, r"\001\377\na", r#"b"\x01\xff\na""#, r#"b"\x01\xfe\na""#),
            (Scalar::Float, "3.14159265358979", "3.1415927", "3.14"),
            (Scalar::Uint32, "255", "0xFF", "0xFE"),
        ] {
            let kind = FieldType::Scalar(scalar);
            assert!(!scalar_differs(same, &kind, Some(declared)), "{same}");
            assert!(scalar_differs(other, &kind, Some(declared)), "{other}");
        }
    }
}
