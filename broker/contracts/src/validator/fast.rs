//! The validator's fast path. It checks wire bytes against the tables without allocating or
//! tracking paths and offsets.
//!
//! It only decides whether a payload is certainly valid. A violation, or a message part without its
//! required fields, makes the caller fall back to the slow `exact.rs`.

use super::tables::{Shape, Slot, Tables};
use super::time_type::TimeType;

/// How many levels of messages, groups and map entries a payload may have below its root.
pub(crate) const LEVELS_MAX: u32 = 100;

/// The maximum length of a length-delimited field.
pub(crate) const LENGTH_MAX: u32 = i32::MAX.unsigned_abs();

/// The fast walk cannot accept the payload. The exact walk decides whether it is valid.
#[derive(Debug)]
pub(crate) struct Inconclusive;

/// Whether the payload is certainly valid for the message with this index. With `STRICT`, it
/// returns `false` for unknown fields and enum numbers.
#[inline]
pub(crate) fn is_valid<const STRICT: bool>(tables: &Tables, message: u32, payload: &[u8]) -> bool {
    WireWalk::<STRICT> { tables }.fields(message, payload, NO_GROUP, LEVELS_MAX).is_ok()
}

/// The group number of a message that is not a group.
pub(crate) const NO_GROUP: u32 = 0;

pub(crate) struct WireWalk<'t, const STRICT: bool> {
    pub(crate) tables: &'t Tables,
}

impl<const STRICT: bool> WireWalk<'_, STRICT> {
    /// Walks a message's fields: to the end of `s`, or past the end tag of `group`. Returns what
    /// follows.
    pub(crate) fn fields<'a>(
        &self,
        message: u32,
        mut s: &'a [u8],
        group: u32,
        levels: u32,
    ) -> Result<&'a [u8], Inconclusive> {
        let message = &self.tables.messages[message as usize];
        let dense = self.tables.dense_of(message);
        let mut seen = 0u64;
        loop {
            let Some((&first, rest)) = s.split_first() else {
                if group != NO_GROUP {
                    return Err(Inconclusive);
                }
                break;
            };

            let tag;
            if first < 0x80 {
                tag = u32::from(first);
                s = rest;
            } else {
                (tag, s) = long_tag(s)?;
            }

            let number = tag >> 3;
            let slot = match dense.get(number as usize) {
                Some(slot) => *slot,
                None => self.tables.sparse_slot(message, number),
            };
            if u32::from(slot.wire) == tag & 7 {
                seen |= 1 << slot.bit;
                s = self.value(slot, number, s, levels)?;
            } else if tag & 7 == 4 {
                if number != group || group == NO_GROUP {
                    return Err(Inconclusive);
                }
                break;
            } else if slot.packable && tag & 7 == 2 {
                let (run, rest) = delimited(s)?;
                self.packed(slot, run)?;
                s = rest;
            } else if slot.shape == Shape::Absent && !STRICT {
                s = skip_unknown(s, tag, levels)?;
            } else {
                return Err(Inconclusive);
            }
        }
        if seen & message.need == message.need { Ok(s) } else { Err(Inconclusive) }
    }

    /// Walks one value whose tag has the wire type of its field. Returns what follows.
    #[inline(always)]
    pub(crate) fn value<'a>(
        &self,
        slot: Slot,
        number: u32,
        s: &'a [u8],
        levels: u32,
    ) -> Result<&'a [u8], Inconclusive> {
        Ok(match slot.shape {
            Shape::Varint => skip_varint(s)?,
            Shape::Enum => self.enumeration(slot, s)?,
            Shape::Fixed32 => s.get(4..).ok_or(Inconclusive)?,
            Shape::Fixed64 => s.get(8..).ok_or(Inconclusive)?,
            Shape::String => {
                let (value, rest) = delimited(s)?;
                if !is_utf8(value) {
                    return Err(Inconclusive);
                }
                rest
            }
            Shape::Bytes => delimited(s)?.1,
            Shape::Message => {
                let (value, rest) = delimited(s)?;
                self.fields(
                    slot.target,
                    value,
                    NO_GROUP,
                    levels.checked_sub(1).ok_or(Inconclusive)?,
                )?;
                rest
            }
            Shape::Timestamp => time::<STRICT>(TimeType::Timestamp, s, levels)?,
            Shape::Duration => time::<STRICT>(TimeType::Duration, s, levels)?,
            Shape::Group => {
                self.fields(slot.target, s, number, levels.checked_sub(1).ok_or(Inconclusive)?)?
            }
            Shape::Absent => return Err(Inconclusive),
        })
    }

    #[inline]
    fn enumeration<'a>(&self, slot: Slot, s: &'a [u8]) -> Result<&'a [u8], Inconclusive> {
        if STRICT {
            let (number, rest) = varint(s)?;
            if self.tables.enum_has(slot.target, enum_number(number)) {
                Ok(rest)
            } else {
                Err(Inconclusive)
            }
        } else {
            skip_varint(s)
        }
    }

    pub(crate) fn packed(&self, slot: Slot, mut run: &[u8]) -> Result<(), Inconclusive> {
        let whole = match slot.shape {
            Shape::Fixed32 => run.len().is_multiple_of(4),
            Shape::Fixed64 => run.len().is_multiple_of(8),
            Shape::Enum if STRICT => {
                while !run.is_empty() {
                    run = self.enumeration(slot, run)?;
                }
                true
            }
            _ => {
                if is_ascii(run) {
                    return Ok(());
                }
                while !run.is_empty() {
                    run = skip_varint(run)?;
                }
                true
            }
        };
        if whole { Ok(()) } else { Err(Inconclusive) }
    }
}

/// Walks a length-delimited `Timestamp` or `Duration`, and checks its range. Returns what follows.
#[inline(never)]
fn time<const STRICT: bool>(
    time_type: TimeType,
    s: &[u8],
    levels: u32,
) -> Result<&[u8], Inconclusive> {
    const SECONDS_TAG: u32 = 1 << 3;
    const NANOS_TAG: u32 = 2 << 3;

    let levels = levels.checked_sub(1).ok_or(Inconclusive)?;
    let (mut value, rest) = delimited(s)?;
    let mut seconds = 0;
    let mut nanos = 0;
    while !value.is_empty() {
        let (tag, after) = long_tag(value)?;
        match tag {
            SECONDS_TAG => (seconds, value) = varint(after)?,
            NANOS_TAG => (nanos, value) = varint(after)?,
            _ if STRICT || tag >> 3 <= 2 => return Err(Inconclusive),
            _ => value = skip_unknown(after, tag, levels)?,
        }
    }
    if time_type.contains(seconds, nanos) { Ok(rest) } else { Err(Inconclusive) }
}

/// An enum's number: the low 32 bits of its varint.
#[expect(clippy::cast_possible_truncation, reason = "bits beyond the field's width are dropped")]
pub(crate) fn enum_number(value: u64) -> i32 {
    value as i32
}

/// Skips a field that the tables do not know.
#[inline(never)]
pub(crate) fn skip_unknown(s: &[u8], tag: u32, levels: u32) -> Result<&[u8], Inconclusive> {
    if tag >> 3 == 0 {
        return Err(Inconclusive);
    }
    match tag & 7 {
        0 => skip_varint(s),
        1 => s.get(8..).ok_or(Inconclusive),
        2 => Ok(delimited(s)?.1),
        3 => {
            let levels = levels.checked_sub(1).ok_or(Inconclusive)?;
            let mut s = s;
            loop {
                let (inner, rest) = long_tag(s)?;
                if inner & 7 == 4 {
                    return if inner >> 3 == tag >> 3 { Ok(rest) } else { Err(Inconclusive) };
                }
                s = skip_unknown(rest, inner, levels)?;
            }
        }
        5 => s.get(4..).ok_or(Inconclusive),
        _ => Err(Inconclusive),
    }
}

/// A tag of one to five bytes.
#[inline]
pub(crate) fn long_tag(s: &[u8]) -> Result<(u32, &[u8]), Inconclusive> {
    short_varint(s)
}

/// A varint of at most five bytes and 32 bits: a tag or a length.
#[inline]
fn short_varint(s: &[u8]) -> Result<(u32, &[u8]), Inconclusive> {
    let mut value = 0u64;
    for i in 0..5 {
        let byte = *s.get(i).ok_or(Inconclusive)?;
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Ok((u32::try_from(value).map_err(|_| Inconclusive)?, &s[i + 1..]));
        }
    }
    Err(Inconclusive)
}

/// Reads a length-delimited value, and returns it with the remaining input.
#[inline]
pub(crate) fn delimited(s: &[u8]) -> Result<(&[u8], &[u8]), Inconclusive> {
    let (&first, rest) = s.split_first().ok_or(Inconclusive)?;
    let (len, rest) = if first < 0x80 { (u32::from(first), rest) } else { short_varint(s)? };
    // The bounds check below would catch this too, except in a payload of 2 GiB or more.
    if len > LENGTH_MAX {
        return Err(Inconclusive);
    }
    rest.split_at_checked(len as usize).ok_or(Inconclusive)
}

#[inline]
fn skip_varint(s: &[u8]) -> Result<&[u8], Inconclusive> {
    let (&first, rest) = s.split_first().ok_or(Inconclusive)?;
    if first < 0x80 { Ok(rest) } else { skip_long_varint(s) }
}

#[inline]
fn skip_long_varint(s: &[u8]) -> Result<&[u8], Inconclusive> {
    if let Some(chunk) = s.first_chunk::<8>() {
        let ends = !u64::from_le_bytes(*chunk) & CONTINUATION;
        if ends != 0 {
            return Ok(&s[ends.trailing_zeros() as usize / 8 + 1..]);
        }
    }
    let len = s.iter().take(10).position(|byte| *byte < 0x80).ok_or(Inconclusive)? + 1;
    Ok(&s[len..])
}

fn varint(s: &[u8]) -> Result<(u64, &[u8]), Inconclusive> {
    let mut value = 0u64;
    for i in 0..10 {
        let byte = *s.get(i).ok_or(Inconclusive)?;
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Ok((value, &s[i + 1..]));
        }
    }
    Err(Inconclusive)
}

/// The high bit of every byte.
const CONTINUATION: u64 = 0x8080_8080_8080_8080;

#[inline]
pub(crate) fn is_utf8(s: &[u8]) -> bool {
    is_ascii(s) || std::str::from_utf8(s).is_ok()
}

/// Checks eight bytes at a time. The last eight may overlap, which suits the short strings in most
/// messages.
#[inline]
fn is_ascii(s: &[u8]) -> bool {
    let mut seen = 0u64;
    if let Some(tail) = s.last_chunk::<8>() {
        seen |= u64::from_le_bytes(*tail);
        for chunk in s.as_chunks::<8>().0 {
            seen |= u64::from_le_bytes(*chunk);
        }
    } else if let (Some(head), Some(tail)) = (s.first_chunk::<4>(), s.last_chunk::<4>()) {
        seen |= u64::from(u32::from_le_bytes(*head) | u32::from_le_bytes(*tail));
    } else {
        for byte in s {
            seen |= u64::from(*byte);
        }
    }
    seen & CONTINUATION == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_ascii_byte_is_detected_at_every_position() {
        for len in 0..40 {
            let mut s = vec![b'a'; len];
            assert!(is_ascii(&s));
            for position in 0..len {
                s[position] = 0x80;
                assert!(!is_ascii(&s), "{len} {position}");
                s[position] = b'a';
            }
        }
    }

    #[test]
    fn varints_end_within_ten_bytes() {
        for len in 1..=10 {
            for tail in 0..12 {
                let mut s = vec![0x80; len - 1];
                s.push(1);
                s.resize(len + tail, 0xff);
                assert_eq!(skip_varint(&s).map(<[u8]>::len).ok(), Some(tail));
                assert_eq!(varint(&s).map(|(_, rest)| rest.len()).ok(), Some(tail));
            }
        }
        assert!(skip_varint(&[0x80; 10]).is_err());
        assert!(skip_varint(&[0x80; 11]).is_err());
        assert!(skip_varint(&[]).is_err());
    }

    #[test]
    fn tags_and_lengths_have_at_most_five_bytes() {
        assert!(matches!(short_varint(&[0xff, 0xff, 0xff, 0xff, 0x0f]), Ok((u32::MAX, []))));
        assert!(short_varint(&[0xff, 0xff, 0xff, 0xff, 0x1f]).is_err());
        assert!(short_varint(&[0x80, 0x80, 0x80, 0x80, 0x80, 0]).is_err());
        assert!(delimited(&[0x81, 0x80, 0x80, 0x80, 0x80, 0, 0]).is_err());
    }
}
