//! The byte encoding of entries and rows: LEB128 varints and length-prefixed bytes. Every format
//! starts with a version byte of its own.

/// The error for an entry or row that is corrupt, or was written by a newer version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes end inside a value.
    #[error("unexpected end of data")]
    Truncated,
    /// A field has an invalid value.
    #[error("{field} has the invalid value {value}")]
    Invalid {
        /// The field's name.
        field: &'static str,
        /// The invalid value.
        value: u64,
    },
    /// A format version or entry type of a newer release.
    #[error(
        "{what} {number} is unknown to this version; a newer qwer-q wrote it, so start that one"
    )]
    Newer {
        /// The name of the version or type field.
        what: &'static str,
        /// The number.
        number: u64,
    },
    /// Bytes remain after the last field.
    #[error("{0} unexpected trailing bytes")]
    Trailing(usize),
    /// Text that is not UTF-8.
    #[error("a name is not UTF-8")]
    Utf8,
}

#[inline]
pub(crate) fn put_varint(out: &mut Vec<u8>, value: u64) {
    if value < 0x80 {
        out.push(value.to_le_bytes()[0]);
    } else if value < 1 << 56 {
        let (word, length) = varint_word(value);
        put_word(out, word, length);
    } else {
        put_long_varint(out, value);
    }
}

/// Encodes a varint of two to eight bytes as a little-endian word, and returns its length too.
/// Every message has several varints, and writing a word is faster than a loop over its bytes.
#[inline(always)]
pub(super) fn varint_word(value: u64) -> (u64, usize) {
    let length = crate::stored::varint_len(value);
    (spread(value) | CONTINUATIONS >> (8 * (9 - length)), length)
}

/// Appends the `length` low bytes of `word`.
#[inline(always)]
pub(super) fn put_word(out: &mut Vec<u8>, word: u64, length: usize) {
    let end = out.len() + length;
    out.extend_from_slice(&word.to_le_bytes());
    out.truncate(end);
}

/// Appends a varint of nine or ten bytes.
#[cold]
fn put_long_varint(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&(spread(value) | CONTINUATIONS).to_le_bytes());
    put_varint(out, value >> 56);
}

/// The high bit of every byte, which says that another byte of the varint follows.
const CONTINUATIONS: u64 = 0x8080_8080_8080_8080;

/// Moves each group of seven of the low 56 bits into a byte of its own.
#[inline]
fn spread(value: u64) -> u64 {
    let halves = value & 0x0fff_ffff | (value & 0x00ff_ffff_f000_0000) << 4;
    let quarters = halves & 0x0000_3fff_0000_3fff | (halves & 0x0fff_c000_0fff_c000) << 2;
    quarters & 0x007f_007f_007f_007f | (quarters & 0x3f80_3f80_3f80_3f80) << 1
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Decodes the output of the `put_` functions.
#[derive(Debug, Clone)]
pub(crate) struct Decoder<'a> {
    whole: &'a [u8],
    at: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Decoder<'a> {
        Decoder { whole: bytes, at: 0 }
    }

    /// Returns the offset of the next byte.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.at == self.whole.len()
    }

    pub(crate) fn finish(&self) -> Result<(), DecodeError> {
        match self.whole.len() - self.at {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DecodeError> {
        let byte = *self.whole.get(self.at).ok_or(DecodeError::Truncated)?;
        self.at += 1;
        Ok(byte)
    }

    pub(crate) fn version(&mut self, what: &'static str, newest: u8) -> Result<u8, DecodeError> {
        let version = self.byte()?;
        if version > newest {
            return Err(DecodeError::Newer { what, number: u64::from(version) });
        }
        Ok(version)
    }

    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::Invalid { field: "varint", value })
    }

    pub(crate) fn u32(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        let value = self.varint()?;
        u32::try_from(value).map_err(|_| DecodeError::Invalid { field, value })
    }

    /// Reads the length of a list whose items take at least one byte each. It rejects a count above
    /// the remaining input, so corrupt data cannot cause a huge allocation.
    pub(crate) fn count(&mut self, field: &'static str) -> Result<usize, DecodeError> {
        let value = self.varint()?;
        usize::try_from(value)
            .ok()
            .filter(|n| *n <= self.whole.len() - self.at)
            .ok_or(DecodeError::Invalid { field, value })
    }

    pub(crate) fn take(&mut self, n: usize) -> Result<&'a [u8], DecodeError> {
        let end = self
            .at
            .checked_add(n)
            .filter(|end| *end <= self.whole.len())
            .ok_or(DecodeError::Truncated)?;
        let bytes = &self.whole[self.at..end];
        self.at = end;
        Ok(bytes)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        Ok(self.take(N)?.try_into().expect("take gives N bytes"))
    }

    /// Consumes and returns the remaining bytes.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        let bytes = &self.whole[self.at..];
        self.at = self.whole.len();
        bytes
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let n = self.varint()?;
        self.take(usize::try_from(n).map_err(|_| DecodeError::Truncated)?)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| DecodeError::Utf8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_varint_of_any_length_has_seven_bits_in_each_byte() {
        let patterns = [u64::MAX, 1 << 63, 0xa5c3_96e1_7b2d_48f0];
        let values = patterns.into_iter().flat_map(|bits| (0..64).map(move |shift| bits >> shift));
        for value in values.chain([0]) {
            let mut expected = vec![7];
            let mut rest = value;
            while rest >= 0x80 {
                expected.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            expected.push(rest.to_le_bytes()[0]);

            let mut written = vec![7];
            put_varint(&mut written, value);
            assert_eq!(written, expected, "{value:#x}");

            expected[0] = 1 << 3;
            written.clear();
            crate::stored::field_varint(&mut written, 1, value);
            assert_eq!(written, expected, "{value:#x} with a tag");
        }
    }
}
