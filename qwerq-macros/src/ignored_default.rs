//! Warns about a `#[prost(default = ..)]` that differs from the contract, and is therefore ignored.
//!
//! A macro cannot emit a warning on stable Rust, so the generated code uses a deprecated constant.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{Ident, Lit};

use crate::accessors;
use crate::definition::Definition;
use crate::field_check::is_same_value;
use crate::lock::schema::{Field, FieldType, Message, Scalar};
use crate::member::Member;

/// Returns the warning for a member whose `default` argument, if it has one, does not reach prost.
pub(crate) fn warning(
    member: &Member<'_>,
    definition: &Definition<'_, Message>,
) -> Option<TokenStream> {
    let (span, text) = member.prost.default.as_ref()?;
    let field = member.field_in(definition.of)?;

    // Only the compiler knows the number of a variant.
    let differs = match (member.prost.enumeration(), syn::parse_str::<Ident>(text)) {
        (Some(path), Ok(variant)) => {
            let number = accessors::default(field, definition)?;
            quote!(#path::#variant as i32 != #number)
        }
        _ if is_default(text, field) => return None,
        _ => quote!(true),
    };

    let note = format!(
        "the default {text:?} is ignored, because `{}` has another default in {}; remove it, and \
         set the value where you create the message",
        field.name, definition.shown
    );
    let constant = quote_spanned!(*span=> IGNORED);
    let cfgs = &member.cfgs;
    Some(quote! {
        #(#cfgs)*
        const _: () = {
            struct __Default<const DIFFERS: bool>;
            impl __Default<false> {
                const IGNORED: () = ();
            }
            impl __Default<true> {
                #[deprecated(note = #note)]
                const IGNORED: () = ();
            }
            __Default::<{ #differs }>::#constant
        };
    })
}

/// Returns whether `text` spells the default that `field` has in the contract.
fn is_default(text: &str, field: &Field) -> bool {
    if let Some(declared) = &field.default {
        return is_same_value(declared, text);
    }
    if field.kind == FieldType::Scalar(Scalar::String) || text.is_empty() {
        return text.is_empty();
    }
    match syn::parse_str(text) {
        Ok(Lit::Int(number)) => number.base10_digits().parse() == Ok(0_i64),
        Ok(Lit::Float(number)) => number.base10_digits().parse() == Ok(0.0_f64),
        Ok(Lit::Bool(flag)) => !flag.value,
        Ok(Lit::ByteStr(bytes)) => bytes.value().is_empty(),
        _ => false,
    }
}
