//! [`Excerpt`]: text from outside whose length is bounded by construction. The broker keeps, counts and quotes only this type of a client's
//! text that it has not checked.
//!
//! It does not know where the text is shown, so it changes no character. `error.rs` cuts every
//! error with it.

use std::fmt;
use std::ops::Deref;

/// Stands where a part is left out.
const GAP: &str = "[...]";

/// A text of at most `BYTES` bytes. A longer text keeps its beginning and its end. By default every
/// valid name stays whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Excerpt<const BYTES: usize = 256>(String);

impl<const BYTES: usize> From<&str> for Excerpt<BYTES> {
    fn from(text: &str) -> Excerpt<BYTES> {
        if text.len() <= BYTES {
            return Excerpt(text.to_owned());
        }
        let half = const { (BYTES - GAP.len()) / 2 };
        Excerpt(
            [
                &text[..text.floor_char_boundary(half)],
                GAP,
                &text[text.ceil_char_boundary(text.len() - half)..],
            ]
            .concat(),
        )
    }
}

impl<const BYTES: usize> From<String> for Excerpt<BYTES> {
    fn from(text: String) -> Excerpt<BYTES> {
        if text.len() <= BYTES { Excerpt(text) } else { text.as_str().into() }
    }
}

impl<const BYTES: usize> From<Excerpt<BYTES>> for String {
    fn from(excerpt: Excerpt<BYTES>) -> String {
        excerpt.0
    }
}

impl<const BYTES: usize> Deref for Excerpt<BYTES> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<const BYTES: usize> fmt::Display for Excerpt<BYTES> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The excerpt of a name, for a sentence that quotes it.
#[must_use]
pub fn excerpt(name: &str) -> Excerpt {
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_keeps_its_ends_and_no_half_character() {
        for (text, kept) in [
            ("", ""),
            ("abcdefghijk", "abcdefghijk"),
            ("abcdefghijkl", "abc[...]jkl"),
            ("äöüäöü", "ä[...]ü"),
        ] {
            assert_eq!(&*Excerpt::<11>::from(text.to_owned()), kept);
        }
    }
}
