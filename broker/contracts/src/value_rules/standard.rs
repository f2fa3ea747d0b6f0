//! The predicates behind the standard rules. Numbers, times and counts share one numeric
//! representation, so a few predicates cover all types.

use std::sync::Arc;

use memchr::memmem::Finder;

use crate::pattern::Pattern;
use crate::validator::tables::{FieldKind, Tables};
use crate::values::{
    Evaluated,
    reader::{integer, real},
    steps::Steps,
};

/// The ordinal of NaN. It is in no range and in no list.
pub(super) const NAN: i128 = i128::MIN;

/// The bounds of an unbounded range. They lie beyond all values, and adding 1 does not overflow.
pub(super) const LOWEST: i128 = -HIGHEST;
pub(super) const HIGHEST: i128 = 1 << 120;

#[derive(Debug)]
pub(super) enum Test {
    Number(NumberTest),
    Text(TextTest),
    /// A field mask must have exactly these paths.
    PathsEqual(Vec<Box<[u8]>>),
    /// If `wanted`, each path must be in this sorted list, or below one of its paths. Otherwise
    /// none may be.
    PathsWithin {
        paths: Vec<Box<[u8]>>,
        wanted: bool,
    },
    Unique,
}

#[derive(Debug)]
pub(super) enum NumberTest {
    /// The value must be in this inclusive range.
    Between(i128, i128),
    /// The value must be at least the first number, or at most the second.
    Outside(i128, i128),
    /// The value must be in the sorted list if `wanted`, and absent from it otherwise.
    Listed { list: Vec<i128>, wanted: bool },
    /// The enum with this index must define the value.
    Defined(u32),
    /// The time minus `now` must be in this inclusive range.
    FromNow(i128, i128),
}

#[derive(Debug)]
pub(super) enum TextTest {
    /// The number of characters must be in this inclusive range.
    Chars(usize, usize),
    Bytes(usize, usize),
    Listed {
        list: Vec<Box<[u8]>>,
        wanted: bool,
    },
    Prefix(Box<[u8]>),
    Suffix(Box<[u8]>),
    Contains {
        part: Box<Finder<'static>>,
        wanted: bool,
    },
    Pattern(Arc<Pattern>),
    Format(fn(&[u8]) -> bool),
    /// Like `Format`, but the empty string passes, because it has its own rule.
    FormatOrEmpty(fn(&[u8]) -> bool),
}

/// Maps a wire value to an integer with the same ordering. `0.0` and `-0.0` map to the same one.
#[inline]
pub(super) fn ordinal(kind: FieldKind, bits: u64) -> i128 {
    if !matches!(kind, FieldKind::Float | FieldKind::Double) {
        return integer(kind, bits);
    }
    let number = real(kind, bits);
    let size = i128::from(number.abs().to_bits());
    match number {
        _ if number.is_nan() => NAN,
        ..0.0 => -size,
        _ => size,
    }
}

impl NumberTest {
    #[inline]
    pub(super) fn passes(&self, number: i128, tables: &Tables, now: i128) -> bool {
        match self {
            NumberTest::Between(low, high) => (*low..=*high).contains(&number),
            NumberTest::Outside(low, high) => number != NAN && (number >= *low || number <= *high),
            NumberTest::Listed { list, wanted } => list.binary_search(&number).is_ok() == *wanted,
            NumberTest::Defined(index) => {
                i32::try_from(number).is_ok_and(|number| tables.enum_has(*index, number))
            }
            NumberTest::FromNow(low, high) => (*low..=*high).contains(&(number - now)),
        }
    }
}

impl TextTest {
    /// Only a pattern takes steps. The other tests read the text a few times at most, and a field
    /// has each of them once.
    #[inline]
    pub(super) fn passes(&self, text: &[u8], steps: &mut Steps) -> Evaluated<bool> {
        Ok(match self {
            // A character has one to four bytes, so the length often decides.
            TextTest::Chars(min, max) => {
                text.len().div_ceil(4) >= *min && text.len() <= *max
                    || (*min..=*max)
                        .contains(&text.iter().filter(|byte| *byte & 0xc0 != 0x80).count())
            }
            TextTest::Bytes(min, max) => (*min..=*max).contains(&text.len()),
            TextTest::Listed { list, wanted } => is_listed(list, text) == *wanted,
            TextTest::Prefix(prefix) => text.starts_with(prefix),
            TextTest::Suffix(suffix) => text.ends_with(suffix),
            TextTest::Contains { part, wanted } => part.find(text).is_some() == *wanted,
            TextTest::Pattern(pattern) => pattern.is_match(text, steps)?,
            TextTest::Format(has_format) => has_format(text),
            TextTest::FormatOrEmpty(has_format) => text.is_empty() || has_format(text),
        })
    }
}

/// Whether a path of a field mask is in the ordered list, or lies below one that is.
pub(super) fn is_within(list: &[Box<[u8]>], path: &[u8], steps: &mut Steps) -> Evaluated<bool> {
    for end in memchr::memchr_iter(b'.', path).chain([path.len()]) {
        steps.charge(4 + end / 4)?;
        if is_listed(list, &path[..end]) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[inline]
fn is_listed(list: &[Box<[u8]>], text: &[u8]) -> bool {
    list.binary_search_by(|listed| (**listed).cmp(text)).is_ok()
}
