//! Finds the annotated items in code that is not read, such as a macro, so that they can be reported.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::Attribute;
use syn::parse::Parser;

use super::item::{Attributes, Body, Item};

/// Adds each attributed struct, enum or trait in `tokens` to `found`, without its fields. A name that
/// a macro fills in keeps its `$`.
pub(super) fn find(tokens: TokenStream, module: usize, found: &mut Vec<Item>) {
    let mut attributes = Attributes::default();
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        match &token {
            TokenTree::Punct(sign) if sign.as_char() == '#' => {
                if let Some(group) = tokens.next_if(|next| matches!(next, TokenTree::Group(_))) {
                    let source = TokenStream::from_iter([token, group]);
                    let parsed = Attribute::parse_outer.parse2(source).unwrap_or_default();
                    attributes.arguments.extend(Attributes::read(&parsed).arguments);
                }
            }
            TokenTree::Punct(sign) if sign.as_char() == ';' => attributes = Attributes::default(),
            TokenTree::Ident(keyword)
                if ["struct", "enum", "trait"].iter().any(|it| keyword == it) =>
            {
                let mut name = tokens.next().map(|name| name.to_string()).unwrap_or_default();
                if name == "$" {
                    name.extend(tokens.next().map(|variable| variable.to_string()));
                }
                let attributes = std::mem::take(&mut attributes);
                if !attributes.arguments.is_empty() && !attributes.is_test_only() {
                    found.push(Item { name, module, attributes, body: Body::Struct(Vec::new()) });
                }
            }
            TokenTree::Group(group) => {
                if !attributes.is_test_only() {
                    find(group.stream(), module, found);
                }
                if group.delimiter() == Delimiter::Brace {
                    attributes = Attributes::default();
                }
            }
            _ => {}
        }
    }
}
