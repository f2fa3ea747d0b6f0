//! Length-bounded untrusted text. The broker stores, counts and quotes unvalidated client strings
//! only as an [`Excerpt`].
//!
//! The text is not escaped. `error.rs` uses this type to truncate every error.

use std::fmt;
use std::ops::Deref;

/// Marks the omitted middle of a string.
const GAP: &str = "[...]";

/// A string limited to `BYTES` bytes by removing its middle. The default limit fits every valid
/// name.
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

/// Shortens an untrusted name for quoting in a message.
#[must_use]
pub fn excerpt(name: &str) -> Excerpt {
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_in_the_middle_at_character_boundaries() {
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
