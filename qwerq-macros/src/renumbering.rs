//! Warns if giving an enum the contract's numbers changes how the application sees it.

use proc_macro2::TokenStream;
use quote::ToTokens;
use syn::{Ident, ItemEnum};

use crate::diagnostics;
use crate::enum_impls::number_of;
use crate::hygiene::mentions;

/// The derives that compare discriminants.
const COMPARING: [&str; 2] = ["Ord", "PartialOrd"];

/// The attributes and derives that show that discriminants are stored or exchanged.
const STORING: [&str; 4] = ["repr", "FromRepr", "FromPrimitive", "ToPrimitive"];

/// Returns the warning for an enum that was `written` without some discriminants of `numbered`.
pub(crate) fn warning(written: &ItemEnum, numbered: &ItemEnum) -> Option<TokenStream> {
    // Each variant's number without the macro, its number in the contract, and its name.
    let mut numbers = Vec::new();
    let mut next = 0;
    for (variant, renumbered) in written.variants.iter().zip(&numbered.variants) {
        // Variants with the same name are alternatives under `#[cfg]`.
        if numbers.iter().any(|(_, _, name)| *name == &variant.ident) {
            continue;
        }
        let own = number_of(variant).unwrap_or(next);
        numbers.push((own, number_of(renumbered)?, &variant.ident));
        next = own.saturating_add(1);
    }
    numbers.sort();

    let (own, number, variant) = numbers.iter().find(|(own, number, _)| own != number)?;
    let swapped = numbers.windows(2).find(|pair| pair[0].1 > pair[1].1);
    let effect = match swapped {
        Some([(.., first), (.., second)]) if has_any(written, &COMPARING) => {
            format!("`{second}` sorts before `{first}`")
        }
        _ if has_any(written, &STORING) => format!("`{variant}` is {number} instead of {own}"),
        _ => return None,
    };

    let note = format!(
        "`{}` takes the contract's numbers, so {effect}; to accept that, write them out, as in \
         `{variant} = {number}`; to leave the enum as written, add the option `own_numbers`",
        written.ident
    );
    Some(diagnostics::warning(&Ident::new("RENUMBERED", written.ident.span()), &note))
}

/// Whether the enum's attributes have one of the names, also inside a `cfg_attr`.
fn has_any(item: &ItemEnum, names: &[&str]) -> bool {
    let attributes: TokenStream = item.attrs.iter().map(ToTokens::to_token_stream).collect();
    names.iter().any(|name| mentions(attributes.clone(), name))
}
