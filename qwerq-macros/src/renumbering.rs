//! Refuses an enum whose implicit discriminants differ from the contract's numbers.
//!
//! A macro cannot see the application's `as` casts. Giving `Plan::Free` the contract's number 1
//! would silently change what `Plan::Free as i32` stores in a database, and leaving it 0 would change
//! what it means in a message. So the application must choose.

use syn::ItemEnum;

use crate::diagnostics::Diagnostics;
use crate::enum_impls::number_of;

/// Reports an enum that was `written` without discriminants that it needs to equal `numbered`.
pub(crate) fn check(written: &ItemEnum, numbered: &ItemEnum, errors: &mut Diagnostics) {
    let mut seen = Vec::new();
    let mut first_changed = None;
    let mut explicit = Vec::new();
    let mut next = 0;
    for (variant, renumbered) in written.variants.iter().zip(&numbered.variants) {
        let name = &variant.ident;
        // Variants with the same name are alternatives under `#[cfg]`.
        if seen.contains(&name) {
            continue;
        }
        seen.push(name);

        let own = number_of(variant).unwrap_or(next);
        next = own.saturating_add(1);
        let Some(number) = number_of(renumbered) else { continue };
        explicit.push(format!("{name} = {number}"));
        if number != own {
            first_changed.get_or_insert((name, own, number));
        }
    }

    let Some((variant, own, number)) = first_changed else { return };
    let what = format!(
        "`{}::{variant} as i32` is {own}, but its number in the contract is {number}\nto use the \
         contract's numbers, write `{}`; to keep yours, add the option `own_numbers` to the attribute",
        written.ident,
        explicit.join(", ")
    );
    errors.on(&written.ident, what);
}
