//! Parses attribute arguments: a name, followed by `key = value` options and flags in any order.
//!
//! Each attribute lists the options it accepts. An unknown option is reported at its own span.

use proc_macro2::Span;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::{Ident, LitInt, LitStr, Path, Token};

use crate::diagnostics::Diagnostics;
use crate::suggestion;

/// One argument.
pub(crate) enum Argument {
    /// `"orders.created"`
    Text(LitStr),
    /// `message = "shop.v1.Order"`
    Keyed(Ident, LitStr),
    /// `reply = Quote`
    Path(Ident, Path),
    /// `concurrency = 8`
    Number(Ident, LitInt),
    /// `subset`
    Word(Ident),
}

impl Parse for Argument {
    fn parse(input: ParseStream<'_>) -> syn::Result<Argument> {
        if input.peek(LitStr) {
            return input.parse().map(Argument::Text);
        }
        let key: Ident = input.parse()?;
        if !input.peek(Token![=]) {
            return Ok(Argument::Word(key));
        }
        input.parse::<Token![=]>()?;
        if input.peek(LitStr) {
            input.parse().map(|value| Argument::Keyed(key, value))
        } else if input.peek(LitInt) {
            input.parse().map(|value| Argument::Number(key, value))
        } else {
            input.parse().map(|path| Argument::Path(key, path))
        }
    }
}

/// The arguments of one attribute.
#[derive(Default)]
pub(crate) struct Arguments {
    /// The positional argument, such as a queue or type name.
    pub(crate) name: Option<LitStr>,
    keyed: Vec<(Ident, LitStr)>,
    paths: Vec<(Ident, Path)>,
    numbers: Vec<(Ident, LitInt)>,
    words: Vec<Ident>,
}

impl Arguments {
    /// Parses the arguments. `known` lists the accepted string options, path options and flags.
    pub(crate) fn read(
        tokens: proc_macro2::TokenStream,
        known: (&[&str], &[&str], &[&str]),
        errors: &mut Diagnostics,
    ) -> Arguments {
        Arguments::read_with_numbers(tokens, known, &[], errors)
    }

    /// Like [`Self::read`], and also accepts the integer options in `numbers`.
    pub(crate) fn read_with_numbers(
        tokens: proc_macro2::TokenStream,
        (keys, paths, words): (&[&str], &[&str], &[&str]),
        numbers: &[&str],
        errors: &mut Diagnostics,
    ) -> Arguments {
        let mut arguments = Arguments::default();
        let parser = Punctuated::<Argument, Token![,]>::parse_terminated;
        let Some(parsed) = errors.keep(syn::parse::Parser::parse2(parser, tokens)) else {
            return arguments;
        };

        for argument in parsed {
            let (key, known) = match &argument {
                Argument::Text(text) if arguments.name.is_some() => {
                    errors.on(text, "expected only one name");
                    continue;
                }
                Argument::Text(_) => {
                    let Argument::Text(text) = argument else { continue };
                    arguments.name = Some(text);
                    continue;
                }
                Argument::Keyed(key, _) => (key, keys),
                Argument::Path(key, _) => (key, paths),
                Argument::Number(key, _) => (key, numbers),
                Argument::Word(key) => (key, words),
            };
            let name = key.to_string();
            if !known.contains(&&*name) {
                let all = keys
                    .iter()
                    .chain(paths.iter().filter(|path| !keys.contains(path)))
                    .chain(numbers)
                    .chain(words)
                    .copied();
                let what = match () {
                    () if keys.contains(&&*name) => {
                        format!("`{name}` must be a string: `{name} = \"..\"`")
                    }
                    () if paths.contains(&&*name) => {
                        format!("`{name}` must be a type: `{name} = Type`, without quotes")
                    }
                    () if numbers.contains(&&*name) => {
                        format!("`{name}` must be a number: `{name} = 8`")
                    }
                    () if words.contains(&&*name) => {
                        format!("`{name}` does not take a value")
                    }
                    () => format!("unknown option `{name}`; {}", suggestion::hint(&name, all)),
                };
                errors.on(key, what);
                continue;
            }

            let again = arguments.keys().any(|other| *other == *key);
            if again {
                errors.on(key, format!("duplicate option `{name}`"));
                continue;
            }

            match argument {
                Argument::Keyed(key, value) => arguments.keyed.push((key, value)),
                Argument::Path(key, path) => arguments.paths.push((key, path)),
                Argument::Number(key, number) => arguments.numbers.push((key, number)),
                Argument::Word(word) => arguments.words.push(word),
                Argument::Text(_) => {}
            }
        }
        arguments
    }

    /// Returns the positional argument. Reports its absence, unless an earlier error may be the
    /// cause.
    pub(crate) fn required_name(
        &self,
        otherwise: &str,
        errors: &mut Diagnostics,
    ) -> Option<&LitStr> {
        if self.name.is_none() && errors.is_empty() {
            errors.at(Span::call_site(), otherwise);
        }
        self.name.as_ref()
    }

    /// The text of `key = "text"`.
    pub(crate) fn text(&self, key: &str) -> Option<&LitStr> {
        self.keyed.iter().find(|(found, _)| found == key).map(|(_, value)| value)
    }

    /// The path of `key = path`.
    pub(crate) fn path(&self, key: &str) -> Option<&Path> {
        self.paths.iter().find(|(found, _)| found == key).map(|(_, value)| value)
    }

    /// The number of `key = number`, which is at least 1.
    pub(crate) fn positive(&self, key: &str, errors: &mut Diagnostics) -> Option<u32> {
        self.positive_up_to(key, u32::MAX, errors)
    }

    /// Like [`Arguments::positive`], for a number that must not exceed `max`.
    pub(crate) fn positive_up_to(
        &self,
        key: &str,
        max: u32,
        errors: &mut Diagnostics,
    ) -> Option<u32> {
        let (key, number) = self.numbers.iter().find(|(found, _)| found == key)?;
        let value = number.base10_parse().ok().filter(|value| (1..=max).contains(value));
        if value.is_none() {
            errors.on(number, format!("`{key}` must be between 1 and {max}"));
        }
        value
    }

    /// Whether `key = number` is present.
    pub(crate) fn has_number(&self, key: &str) -> bool {
        self.numbers.iter().any(|(found, _)| found == key)
    }

    /// Whether the flag is present.
    pub(crate) fn has(&self, word: &str) -> bool {
        self.flag(word).is_some()
    }

    /// The span of the flag, if it is present.
    pub(crate) fn flag(&self, word: &str) -> Option<Span> {
        self.words.iter().find(|found| *found == word).map(Ident::span)
    }

    fn keys(&self) -> impl Iterator<Item = &Ident> {
        let paths = self.paths.iter().map(|(key, _)| key);
        let numbers = self.numbers.iter().map(|(key, _)| key);
        self.keyed.iter().map(|(key, _)| key).chain(paths).chain(numbers).chain(&self.words)
    }
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    #[test]
    fn every_invalid_argument_is_reported() {
        let mut errors = Diagnostics::default();
        let tokens = quote!(
            "orders",
            mesage = "a.B",
            subset,
            subset,
            subset = "yes",
            reply = "Quote",
            message = Quote,
            "again",
            reply = a::B,
        );
        let arguments =
            Arguments::read(tokens, (&["message"], &["reply"], &["subset"]), &mut errors);
        assert_eq!(
            errors.texts(),
            [
                "unknown option `mesage`; did you mean `message`?",
                "duplicate option `subset`",
                "`subset` does not take a value",
                "`reply` must be a type: `reply = Type`, without quotes",
                "`message` must be a string: `message = \"..\"`",
                "expected only one name",
            ]
        );
        assert!(
            arguments.has("subset")
                && arguments.path("reply").is_some()
                && arguments.text("message").is_none()
        );
        assert_eq!(arguments.name.unwrap().value(), "orders");
    }
}
