//! Limits the nesting of Rust source, because syn parses recursively and could overflow the stack.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The maximum depth of brackets, generic arguments and prefix operators together.
pub(super) const DEPTH_MAX: usize = 100;

/// Returns whether `text` exceeds [`DEPTH_MAX`]. Invalid tokens are left for the parser to report.
pub(super) fn is_too_deep(text: &str) -> bool {
    text.parse::<TokenStream>().is_ok_and(|stream| exceeds_limit(stream, 0))
}

fn exceeds_limit(stream: TokenStream, outer_depth: usize) -> bool {
    let tokens: Vec<TokenTree> = stream.into_iter().collect();
    let mut generics: usize = 0;
    let mut prefixes = 0;

    for (at, token) in tokens.iter().enumerate() {
        let previous = tokens[..at].last();
        match (previous.and_then(punctuation), punctuation(token)) {
            // A `<` that is still open at the end of a statement or a guard was a comparison.
            (_, Some(';')) | (Some('='), Some('>')) => generics = 0,
            (before, Some('>')) if before != Some('-') => generics = generics.saturating_sub(1),
            (_, Some('<')) if may_open_generics(previous, tokens.get(at + 1)) => generics += 1,
            _ => {}
        }
        prefixes = if is_prefix(previous, token) { prefixes + 1 } else { 0 };

        let depth = outer_depth + generics + prefixes;
        if depth > DEPTH_MAX {
            return true;
        }
        if let TokenTree::Group(group) = token {
            if exceeds_limit(group.stream(), depth + 1) {
                return true;
            }
            if group.delimiter() == Delimiter::Brace {
                generics = 0;
            }
        }
    }
    false
}

/// Returns whether a `<` between these tokens follows a path, and does not begin `<<` or `<=`.
fn may_open_generics(previous: Option<&TokenTree>, next: Option<&TokenTree>) -> bool {
    let follows_path = matches!(previous, Some(TokenTree::Ident(_)))
        || previous.and_then(punctuation) == Some(':');
    follows_path && !matches!(next.and_then(punctuation), Some('<' | '='))
}

/// Returns whether `token` can be part of a prefix operator, such as `!`, `*const` or `&'a mut`.
fn is_prefix(previous: Option<&TokenTree>, token: &TokenTree) -> bool {
    if let TokenTree::Ident(word) = token {
        return word == "mut" || word == "const" || previous.and_then(punctuation) == Some('\'');
    }
    matches!(punctuation(token), Some('&' | '*' | '!' | '-' | '\''))
}

fn punctuation(token: &TokenTree) -> Option<char> {
    if let TokenTree::Punct(punct) = token { Some(punct.as_char()) } else { None }
}
