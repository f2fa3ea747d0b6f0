//! Secrets: the type that holds one, and how one is recognised in text that is about to be printed
//! or stored.
//!
//! It does not know which secrets a broker accepts. docs/adr/0039 says why there are both a type
//! and a filter.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use crate::wire;

/// What is shown in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// How a secret of `qwer-q token` begins. The token's name, `_` and [`RANDOM_DIGITS`] hexadecimal
/// digits follow.
pub const PREFIX: &str = "qwerq_";

/// Hexadecimal digits at the end of such a secret.
pub const RANDOM_DIGITS: usize = 48;

/// Shorter tokens are not looked for, because they are also parts of ordinary words.
const PART_BYTES_MIN: usize = 8;

/// The text of a token. It has no `Display`, and `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text, to send it or to hash it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Its parts that are worth a search in other text. Errors quote single lines, and clap quotes
    /// a word only up to its `=`.
    fn parts(&self) -> impl Iterator<Item = &str> {
        self.0.split(['\r', '\n', '=']).map(str::trim).filter(|part| part.len() >= PART_BYTES_MIN)
    }

    /// The text without this secret.
    #[must_use]
    pub fn hidden_in(&self, text: &str) -> String {
        self.parts().fold(text.to_owned(), |text, part| text.replace(part, HIDDEN))
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        Secret(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "none" } else { HIDDEN })
    }
}

impl fmt::Debug for wire::Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wire::Hello {
            min_protocol,
            max_protocol,
            client_name,
            client_version,
            token,
            features,
            client_language,
        } = self;
        f.debug_struct("Hello")
            .field("min_protocol", min_protocol)
            .field("max_protocol", max_protocol)
            .field("client_name", client_name)
            .field("client_version", client_version)
            .field("token", &Secret::from(token.as_str()))
            .field("features", features)
            .field("client_language", client_language)
            .finish()
    }
}

/// The text without what has the form of a secret: one of `qwer-q token`, a private key in PEM, and
/// the credentials and the query of a URL.
#[must_use]
pub fn hidden(text: &str) -> Cow<'_, str> {
    let tokens = without(text.into(), PREFIX, random_digits);
    let keys = without(tokens, "PRIVATE KEY-----", key_body);
    without(without(keys, "://", credentials), "://", query)
}

/// The same for an address, which need not begin with a scheme. Everything before an `@` and after
/// a `?` is hidden.
#[must_use]
pub fn hidden_in_address(address: &str) -> String {
    let is_scheme =
        |(scheme, _): &(&str, &str)| scheme.bytes().all(|byte| byte.is_ascii_alphabetic());
    let (scheme, rest) = address.split_at(
        address.split_once("://").filter(is_scheme).map_or(0, |(scheme, _)| scheme.len() + 3),
    );
    let rest = rest
        .rsplit_once('@')
        .map_or_else(|| rest.to_owned(), |(_, host)| format!("{HIDDEN}@{host}"));
    let rest =
        rest.split_once('?').map_or_else(|| rest.clone(), |(host, _)| format!("{host}?{HIDDEN}"));
    format!("{scheme}{}", hidden(&rest))
}

/// Hides what `find` finds in the text after each `marker`. `find` gives the secret, if there is
/// one, and how far it has read.
fn without<'a>(
    text: Cow<'a, str>,
    marker: &str,
    find: fn(&str) -> (Option<Range<usize>>, usize),
) -> Cow<'a, str> {
    let (mut shown, mut copied, mut at) = (String::new(), 0, 0);
    while let Some(found) = text[at..].find(marker) {
        at += found + marker.len();
        let (secret, read) = find(&text[at..]);
        if let Some(secret) = secret {
            shown.extend([&text[copied..at + secret.start], HIDDEN]);
            copied = at + secret.end;
        }
        at += read;
    }
    if copied == 0 { text } else { Cow::Owned(shown + &text[copied..]) }
}

/// The start of the text, as far as its characters fit.
fn leading(text: &str, fits: impl Fn(char) -> bool) -> &str {
    &text[..text.find(|c| !fits(c)).unwrap_or(text.len())]
}

/// A secret that has lost some digits when it was copied is still nearly the secret.
fn random_digits(text: &str) -> (Option<Range<usize>>, usize) {
    let word = leading(text, |c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'));
    let is_random =
        |at: &usize| leading(&word[*at..], |c| c.is_ascii_hexdigit()).len() > RANDOM_DIGITS * 3 / 4;
    let start = word.match_indices('_').map(|(at, _)| at + 1).find(is_random);
    (start.map(|start| start..word.trim_end_matches('.').len()), word.len())
}

fn key_body(text: &str) -> (Option<Range<usize>>, usize) {
    let body = leading(text, |c| {
        c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || matches!(c, '+' | '/' | '=' | '\\')
    });
    // Words can follow the marker too, and none is so long.
    let is_key = body.split(char::is_whitespace).any(|word| word.len() >= 24);
    (is_key.then(|| 0..body.trim_end().len()), body.len())
}

/// The rest of a URL that stands in a sentence.
fn url(text: &str) -> &str {
    leading(text, |c| !c.is_whitespace() && !c.is_control() && !matches!(c, '\'' | '"' | '`'))
}

fn credentials(text: &str) -> (Option<Range<usize>>, usize) {
    let url = url(text);
    // An `@` after a slash begins a part of the path, such as the scope of a package.
    (url.rfind('@').filter(|at| *at > 0 && !url[..*at].ends_with('/')).map(|at| 0..at), url.len())
}

fn query(text: &str) -> (Option<Range<usize>>, usize) {
    let url = url(text);
    (url.find('?').filter(|at| at + 1 < url.len()).map(|at| at + 1..url.len()), url.len())
}
