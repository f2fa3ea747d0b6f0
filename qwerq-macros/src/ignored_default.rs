//! Warns about a `#[prost(default = ..)]` that differs from the contract, and is therefore ignored.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Ident, Lit};

use crate::definition::Definition;
use crate::diagnostics;
use crate::enumeration::find_value;
use crate::field_check::is_same_value;
use crate::lock::schema::{Enum, Field, FieldType, Message, Scalar};
use crate::member::Member;

/// Returns the warning for a member whose `default` argument, if it has one, does not reach prost.
pub(crate) fn warning(
    member: &Member<'_>,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    let (span, text) = member.prost.default.as_ref()?;
    let field = member.field_in(definition.of)?;

    let differs = match &field.kind {
        FieldType::Enum(name) => {
            enum_differs(text, field, definition.lock.enumeration(definition.contract, name)?)?
        }
        _ => scalar_differs(text, field),
    };
    if !differs {
        return None;
    }

    let note = format!(
        "the default {text:?} is ignored, because `{}` has another default in {}; remove it, and \
         set the value where you create the message",
        field.name, definition.shown
    );
    let warning = diagnostics::warning(&Ident::new("IGNORED", *span), &note);
    let cfgs = &member.cfgs;
    Some(quote!(#(#cfgs)* #warning))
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

/// Returns whether `text` differs from the default of `field` by more than its spelling.
fn scalar_differs(text: &str, field: &Field) -> bool {
    let declared = field.default.as_deref();
    if field.kind == FieldType::Scalar(Scalar::String) {
        return text != declared.unwrap_or("");
    }

    let (value, zero) = match syn::parse_str(text) {
        Ok(Lit::Int(number)) => (number.base10_digits().to_owned(), "0"),
        Ok(Lit::Float(number)) => (number.base10_digits().to_owned(), "0"),
        Ok(Lit::Bool(flag)) => (flag.value.to_string(), "false"),
        Ok(Lit::ByteStr(bytes)) => (bytes.value().escape_ascii().to_string(), ""),
        _ => (text.to_owned(), ""),
    };
    !is_same_value(declared.unwrap_or(zero), &value)
}
