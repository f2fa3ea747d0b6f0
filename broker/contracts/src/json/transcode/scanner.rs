//! Reads JSON tokens. Every method returns `None` if the text does not continue as expected.
//!
//! It handles punctuation, plain strings and small integers. Escapes and all other numbers go to
//! `serde_json`, so they mean exactly what they mean in a [`Json`] tree.

use std::borrow::Cow;

use serde::de::DeserializeOwned;

use crate::json::number;
use crate::json::tree::Json;

/// The most decimal digits that always fit a `u64`.
const INTEGER_DIGITS_MAX: usize = 19;

/// A position in JSON text.
pub(super) struct Scanner<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0 }
    }

    /// Skips whitespace, and returns the first byte of the next token.
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Consumes `token` if it comes next.
    #[inline]
    pub(super) fn accept(&mut self, token: &str) -> bool {
        let found = self.peek().is_some() && self.rest().starts_with(token.as_bytes());
        if found {
            self.at += token.len();
        }
        found
    }

    /// Consumes `token`, which must come next.
    #[inline]
    pub(super) fn require(&mut self, token: &str) -> Option<()> {
        self.accept(token).then_some(())
    }

    /// Reads a string. It is borrowed from the text unless it has escapes.
    pub(super) fn string(&mut self) -> Option<Cow<'a, str>> {
        self.require("\"")?;
        let start = self.at;
        let end = start + plain_length(self.rest())?;
        if self.text.as_bytes()[end] == b'"' {
            self.at = end + 1;
            return self.text.get(start..end).map(Cow::Borrowed);
        }

        self.at = start - 1;
        self.parse().map(Cow::Owned)
    }

    /// Reads a number or a boolean.
    pub(super) fn literal(&mut self) -> Option<Json> {
        match self.peek()? {
            b't' => self.require("true").map(|()| Json::Bool(true)),
            b'f' => self.require("false").map(|()| Json::Bool(false)),
            b'0'..=b'9' | b'-' => self.small_integer().or_else(|| self.tree()),
            _ => None,
        }
    }

    /// Reads any value as [`Json::parse`] does.
    pub(super) fn tree(&mut self) -> Option<Json> {
        let start = self.at;
        let mut json = self.parse()?;
        number::restore_digits(&mut json, &self.text.as_bytes()[start..self.at]);
        Some(json)
    }

    /// Reads any value with `serde_json`. `T` must limit its own nesting, as [`Json`] does.
    fn parse<T: DeserializeOwned>(&mut self) -> Option<T> {
        let mut deserializer = serde_json::Deserializer::from_str(self.text.get(self.at..)?);
        deserializer.disable_recursion_limit();
        let mut values = deserializer.into_iter();
        let value = values.next()?.ok()?;
        self.at += values.byte_offset();
        Some(value)
    }

    /// Reads an unsigned integer. It consumes nothing if the number has any other form.
    fn small_integer(&mut self) -> Option<Json> {
        let rest = self.rest();
        let (digits, after) = rest.split_at(rest.iter().position(|byte| !byte.is_ascii_digit())?);
        if !matches!(digits, [b'0'] | [b'1'..=b'9', ..])
            || digits.len() > INTEGER_DIGITS_MAX
            || matches!(after, [b'.' | b'e' | b'E', ..])
        {
            return None;
        }

        self.at += digits.len();
        let number = digits.iter().fold(0, |number, digit| number * 10 + u64::from(digit - b'0'));
        Some(Json::Number(number.into()))
    }

    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }
}

/// Returns the offset of the first quote, backslash or control character.
fn plain_length(bytes: &[u8]) -> Option<usize> {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    // Sets the top bit of the first byte that is less than `limit`, and of no byte before it.
    let below = |word: u64, limit: u8| word.wrapping_sub(each(limit)) & !word & each(0x80);

    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found = below(word, b' ') | below(word ^ each(b'"'), 1) | below(word ^ each(b'\\'), 1);
        if found != 0 {
            return Some(index * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    let in_tail = tail.iter().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\'))?;
    Some(words.len() * 8 + in_tail)
}
