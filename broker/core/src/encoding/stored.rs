//! The stored form of a message: fields 6 to 15 and 19 of `qwerq.v1.Delivered`, already in wire form, so
//! that a delivery copies it verbatim.
//!
//! The journal, the store and the MESSAGE frame hold the same bytes. A test in the broker compares
//! this encoder with prost's.
//!
//! An *attachment* may precede them, as field 14: bytes that a front end keeps with the message.
//! Only a delivery with a receipt has it.

use crate::encoding::codec::{put_bytes, put_varint, put_word, varint_word};
use crate::ids::{MessageId, Millis};
use crate::messages::properties::Priority;

/// The borrowed fields of a message to encode.
#[derive(Debug, Clone)]
pub struct Content<'a, H> {
    /// The message id, which the broker or the client assigned.
    pub id: MessageId,
    /// The time of admission.
    pub published_at: Millis,
    /// The version of the contract that accepted the payload, or 0 if there is none.
    pub schema_version: u32,
    /// The headers, as pairs of name and value.
    pub headers: H,
    /// The ordering key, or an empty string.
    pub ordering_key: &'a str,
    /// The lane's name, or an empty string for the unnamed lane.
    pub lane: &'a str,
    /// The priority.
    pub priority: Priority,
    /// The delay key, or an empty string.
    pub delay_key: &'a str,
    /// The payload, exactly as it was published.
    pub payload: &'a [u8],
}

impl<'a, H: Iterator<Item = (&'a str, &'a str)>> Content<'a, H> {
    /// Appends the stored form.
    #[inline(always)]
    pub fn encode(self, out: &mut Vec<u8>) {
        field_bytes(out, 6, &self.id.0);
        field_varint(out, 7, self.published_at);
        if self.schema_version != 0 {
            field_varint(out, 8, u64::from(self.schema_version));
        }

        for (name, value) in self.headers {
            header(out, name, value);
        }
        if !self.ordering_key.is_empty() {
            field_bytes(out, 10, self.ordering_key.as_bytes());
        }

        if !self.lane.is_empty() {
            field_bytes(out, 11, self.lane.as_bytes());
        }
        if self.priority != Priority::DEFAULT {
            priority(out, self.priority);
        }

        if !self.delay_key.is_empty() {
            field_bytes(out, 13, self.delay_key.as_bytes());
        }
        if !self.payload.is_empty() {
            field_bytes(out, 15, self.payload);
        }
    }
}

const ATTACHMENT: u8 = 14;

/// Appends an attachment, unless it is empty. The rest of the stored form follows.
#[inline]
pub fn attachment(out: &mut Vec<u8>, attachment: &[u8]) {
    if !attachment.is_empty() {
        field_bytes(out, ATTACHMENT, attachment);
    }
}

/// Splits a stored form into its attachment, which is usually empty, and the rest.
#[must_use]
#[inline]
pub fn split_attachment(stored: &[u8]) -> (&[u8], &[u8]) {
    if stored.first() != Some(&(ATTACHMENT << 3 | 2)) {
        return (&[], stored);
    }
    let mut rest = &stored[1..];
    read_varint(&mut rest)
        .and_then(|length| rest.split_at_checked(usize::try_from(length).ok()?))
        .unwrap_or((&[], stored))
}

/// Appends a header. It may also be appended to a complete stored form, to add a header to that
/// message.
pub fn header(out: &mut Vec<u8>, name: &str, value: &str) {
    let length = header_field_len(name) + header_field_len(value);
    field_length(out, 9, length);
    if !name.is_empty() {
        field_bytes(out, 1, name.as_bytes());
    }
    if !value.is_empty() {
        field_bytes(out, 2, value.as_bytes());
    }
}

/// Appends a priority to a stored form. It overrides an earlier one, as with any protobuf field.
#[inline]
pub fn priority(out: &mut Vec<u8>, priority: Priority) {
    field_varint(out, 12, u64::from(priority.number()));
}

/// The field that holds the unique key.
const UNIQUE_KEY: u64 = 19;

/// Appends a unique key to a stored form, unless it is empty.
#[inline]
pub fn unique_key(out: &mut Vec<u8>, key: &str) {
    if !key.is_empty() {
        varint(out, UNIQUE_KEY << 3 | 2);
        put_bytes(out, key.as_bytes());
    }
}

/// The field that holds the `find_by` value in a record without a payload. `qwerq.v1.Delivered`
/// does not use this number.
const FIND_VALUE: u64 = 2_046;

/// Appends the `find_by` value to a record that omits its payload, so that it can still be found.
pub fn find_value(out: &mut Vec<u8>, value: &str) {
    varint(out, FIND_VALUE << 3 | 2);
    put_bytes(out, value.as_bytes());
}

fn header_field_len(text: &str) -> usize {
    if text.is_empty() { 0 } else { 1 + varint_len(text.len() as u64) + text.len() }
}

/// Returns the encoded length of `value` as a varint.
#[must_use]
#[inline]
pub fn varint_len(value: u64) -> usize {
    (70 - (value | 1).leading_zeros() as usize) / 7
}

/// Appends a protobuf varint.
#[inline]
pub fn varint(out: &mut Vec<u8>, value: u64) {
    put_varint(out, value);
}

/// Appends a tag and a value or length. The field number is at most 15, so the tag takes one byte.
#[inline(always)]
fn tagged_varint(out: &mut Vec<u8>, number: u8, wire_type: u8, value: u64) {
    debug_assert!(number < 16, "one-byte tags only");
    let tag = number << 3 | wire_type;
    if value < 0x80 {
        out.extend_from_slice(&[tag, value.to_le_bytes()[0]]);
    } else if value < 1 << 49 {
        // Up to seven bytes fit into one word with the tag.
        let (word, length) = varint_word(value);
        put_word(out, word << 8 | u64::from(tag), 1 + length);
    } else {
        out.push(tag);
        put_varint(out, value);
    }
}

/// Appends a varint field with a number of at most 15.
#[inline(always)]
pub fn field_varint(out: &mut Vec<u8>, number: u8, value: u64) {
    tagged_varint(out, number, 0, value);
}

/// Appends a length-delimited field with a number of at most 15.
#[inline(always)]
pub fn field_bytes(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    field_length(out, number, bytes.len());
    out.extend_from_slice(bytes);
}

/// Begins a length-delimited field with a number of at most 15. The caller appends its `length`
/// bytes.
#[inline(always)]
pub fn field_length(out: &mut Vec<u8>, number: u8, length: usize) {
    tagged_varint(out, number, 2, length as u64);
}

/// A zero-copy view of a stored form. Malformed fields read as empty.
#[derive(Debug, Clone, Copy)]
pub struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Wraps a stored form.
    #[must_use]
    pub fn of(stored: &'a [u8]) -> Fields<'a> {
        Fields(stored)
    }

    /// Returns the message id.
    #[must_use]
    #[inline]
    pub fn id(self) -> Option<[u8; 16]> {
        // The id is the first field unless the message has an attachment.
        if let Some(rest) = self.0.strip_prefix(&[6 << 3 | 2, 16]) {
            return rest.first_chunk().copied();
        }
        self.all().find(|(number, _)| *number == 6)?.1.try_into().ok()
    }

    /// Returns the ordering key, or an empty string.
    #[must_use]
    pub fn ordering_key(self) -> &'a str {
        std::str::from_utf8(self.field(10)).unwrap_or_default()
    }

    /// Returns the unique key, or an empty string.
    #[must_use]
    pub fn unique_key(self) -> &'a str {
        std::str::from_utf8(self.field(UNIQUE_KEY)).unwrap_or_default()
    }

    /// Returns the name of the lane.
    #[must_use]
    pub fn lane(self) -> &'a str {
        std::str::from_utf8(self.field(11)).unwrap_or_default()
    }

    /// Returns the payload, and whether a contract version has accepted it.
    #[must_use]
    pub fn payload(self) -> (&'a [u8], bool) {
        let mut is_accepted = false;
        let payload = self
            .all()
            .inspect(|(number, _)| is_accepted |= *number == 8)
            .find(|(number, _)| *number == 15);
        (payload.map_or(&[], |(_, bytes)| bytes), is_accepted)
    }

    /// Returns the contract version that accepted the payload, or 0 if there is none.
    #[must_use]
    pub fn schema_version(self) -> u32 {
        u32::try_from(self.varint(8)).unwrap_or(0)
    }

    /// Returns the wall-clock time at which the broker accepted the message.
    #[must_use]
    pub fn published_at(self) -> Millis {
        self.varint(7)
    }

    /// Returns the value that [`find_value`] appended, or an empty string.
    #[must_use]
    pub fn find_value(self) -> &'a str {
        std::str::from_utf8(self.field(FIND_VALUE)).unwrap_or_default()
    }

    /// Returns a varint field with a one-byte tag, or 0 if it is absent.
    fn varint(self, wanted: u64) -> u64 {
        self.whole()
            .find(|(number, ..)| *number == wanted)
            .and_then(|(_, _, whole)| read_varint(&mut &whole[1..]))
            .unwrap_or(0)
    }

    /// Returns the value of the first header with exactly this name.
    #[must_use]
    pub fn header(self, name: &str) -> Option<&'a str> {
        let headers =
            self.all().filter(|(number, _)| *number == 9).map(|(_, header)| Fields(header));
        let mut named = headers.filter(|header| header.field(1) == name.as_bytes());
        std::str::from_utf8(named.next()?.field(2)).ok()
    }

    /// Returns the contract version, or `None` if the message has one of these headers. It reads
    /// the message only once, because it runs for each delivery.
    #[must_use]
    pub fn schema_version_unless(self, headers: &[&str]) -> Option<u32> {
        let mut version = 0;
        for (number, bytes, whole) in self.whole() {
            if number == 8 {
                version = Fields(whole).schema_version();
            } else if number == 9 {
                let name = Fields(bytes).field(1);
                if headers.iter().any(|header| header.as_bytes() == name) {
                    return None;
                }
            }
        }
        Some(version)
    }

    /// Returns a length-delimited field, or an empty slice if it is absent.
    pub(crate) fn field(self, wanted: u64) -> &'a [u8] {
        self.all().find(|(number, _)| *number == wanted).map_or(&[], |(_, bytes)| bytes)
    }

    /// Appends all fields except those numbered `unwanted`.
    pub(crate) fn copy_without(self, unwanted: u64, out: &mut Vec<u8>) {
        self.whole()
            .filter(|(number, ..)| *number != unwanted)
            .for_each(|(_, _, whole)| out.extend_from_slice(whole));
    }

    /// Returns the number and content of each field. The content of a varint field is empty.
    fn all(self) -> impl Iterator<Item = (u64, &'a [u8])> {
        self.whole().map(|(number, bytes, _)| (number, bytes))
    }

    /// Like [`Fields::all`], and also returns each field's complete encoding, including its tag.
    fn whole(self) -> impl Iterator<Item = (u64, &'a [u8], &'a [u8])> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let start = rest;
            let tag = read_varint(&mut rest)?;
            let bytes = match tag & 7 {
                0 => {
                    read_varint(&mut rest)?;
                    &[][..]
                }
                2 => {
                    let length = usize::try_from(read_varint(&mut rest)?).ok()?;
                    let bytes;
                    (bytes, rest) = rest.split_at_checked(length)?;
                    bytes
                }
                _ => return None,
            };
            Some((tag >> 3, bytes, &start[..start.len() - rest.len()]))
        })
    }
}

fn read_varint(from: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = from.split_first()?;
        *from = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// The hash that stands for an ordering key or a lane in state and dispatch: FNV-1a of its bytes,
/// never 0. Two keys with the same hash are merely delivered one after the other, and two such
/// lanes are one. It is stored, so the function must not change.
#[must_use]
#[inline]
pub fn key_hash(key: &str) -> u64 {
    if key.is_empty() {
        return 0;
    }
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    hash.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varint_len_matches_the_encoded_length() {
        for value in [0, 1, 127, 128, 16_383, 16_384, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            varint(&mut out, value);
            assert_eq!(out.len(), varint_len(value), "{value}");
        }
    }

    #[test]
    fn a_stored_form_is_read_as_it_was_written() {
        let content = Content {
            id: MessageId([9; 16]),
            published_at: 1_700_000_000_000,
            schema_version: 3,
            headers: [("empty", ""), ("trace", "1"), ("trace", "2")].into_iter(),
            ordering_key: "k",
            lane: "acme",
            priority: Priority::MAX,
            delay_key: "d",
            payload: b"payload",
        };
        let mut stored = Vec::new();
        content.encode(&mut stored);
        let fields = Fields::of(&stored);
        assert_eq!((fields.id(), fields.lane()), (Some([9; 16]), "acme"));
        assert_eq!(fields.payload(), (&b"payload"[..], true));
        assert_eq!(
            (fields.header("trace"), fields.header("empty"), fields.header("trac")),
            (Some("1"), Some(""), None)
        );

        assert_eq!(fields.schema_version_unless(&["trac"]), Some(3));
        assert_eq!(fields.schema_version_unless(&["trac", "empty"]), None);

        let mut with_attachment = Vec::new();
        attachment(&mut with_attachment, &[6; 200]);
        with_attachment.extend_from_slice(&stored);
        assert_eq!(
            (split_attachment(&with_attachment), split_attachment(&stored)),
            ((&[6; 200][..], &stored[..]), (&[][..], &stored[..]))
        );
        assert_eq!(
            (Fields::of(&with_attachment).id(), Fields::of(&with_attachment).payload()),
            (fields.id(), fields.payload())
        );
        for cut in 0..stored.len() {
            let _ = Fields::of(&stored[..cut]).header("nothing");
        }
    }

    #[test]
    fn key_hash_is_pinned() {
        assert_eq!(key_hash(""), 0);
        assert_eq!(key_hash("a"), 0xaf63_dc4c_8601_ec8c);
    }
}
