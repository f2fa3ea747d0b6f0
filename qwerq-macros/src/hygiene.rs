//! Keeps generated code from conflicting with the names and lint levels around it.
//!
//! Every generated variable starts with `__`. Span hygiene is not enough, because a pattern still
//! resolves to a unit struct or constant of the same name, such as a Diesel column.
//!
//! A generated `#[allow]` is an error under `#![forbid]` of that lint. Most lints ignore tokens that
//! have the macro's span, so generated code uses that span instead of the attribute.

use proc_macro2::{Delimiter, Group, Span, TokenStream, TokenTree};

use crate::cfg_attr;

/// Returns a member's name with the macro's span, for declaring it in a generated type.
pub(crate) fn unlinted(member: &syn::Member) -> syn::Member {
    let mut member = member.clone();
    if let syn::Member::Named(ident) = &mut member {
        ident.set_span(Span::call_site());
    }
    member
}

/// Expands the attribute of a type, and removes the generated `#[allow(deprecated)]` unless the
/// type declares or allows something deprecated. That lint applies whatever the span is.
pub(crate) fn expand_type(
    expand: fn(TokenStream, TokenStream) -> TokenStream,
    arguments: TokenStream,
    item: TokenStream,
) -> TokenStream {
    let needs_allowance = mentions(item.clone(), "deprecated") || allows_warnings(&item);
    let expanded = expand(arguments, cfg_attr::unwrap_members(item));
    if needs_allowance { expanded } else { without_allow_deprecated(expanded) }
}

fn allows_warnings(item: &TokenStream) -> bool {
    mentions(item.clone(), "allow") && mentions(item.clone(), "warnings")
}

/// Whether the identifier `word` occurs in the tokens, at any depth.
pub(crate) fn mentions(tokens: TokenStream, word: &str) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Ident(ident) => ident == word,
        TokenTree::Group(group) => mentions(group.stream(), word),
        _ => false,
    })
}

fn without_allow_deprecated(tokens: TokenStream) -> TokenStream {
    let mut kept = Vec::new();
    for token in tokens {
        match token {
            TokenTree::Group(group) if is_allow_deprecated(&group) => {
                // The previous token is the attribute's `#`.
                kept.pop();
            }
            TokenTree::Group(group) if mentions(group.stream(), "deprecated") => {
                let inner = without_allow_deprecated(group.stream());
                kept.push(Group::new(group.delimiter(), inner).into());
            }
            token => kept.push(token),
        }
    }
    kept.into_iter().collect()
}

fn is_allow_deprecated(group: &Group) -> bool {
    group.delimiter() == Delimiter::Bracket
        && group.stream().to_string().replace(' ', "") == "allow(deprecated)"
}
