//! A nested message or a oneof in its encoded form.
//!
//! A wire type holds these instead of the user's types, which may not be prost messages. Decoding
//! appends each field as it arrives, so a message that is split over several occurrences is merged
//! as protobuf requires.

use std::cell::Cell;

use bytes::{Buf, BufMut};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType};

use crate::field::FieldError;
use crate::field::unknown::unknown_member;
use crate::payload::Payload;

/// How deep messages may be nested. prost has the same limit, but restarts it for each [`Encoded`].
const DEPTH_MAX: u32 = 100;

thread_local! {
    /// The number of nested messages that this thread is decoding.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// A sequence of encoded fields.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Encoded(Vec<u8>);

impl Encoded {
    pub(crate) fn from_message(message: &impl Payload) -> Result<Encoded, FieldError> {
        message.encode_payload().map(Encoded)
    }

    pub(crate) fn into_message<M: Payload>(self) -> Result<M, FieldError> {
        let _level = Level::enter()?;
        M::decode_nested(self.0.into())
    }

    /// Encodes a oneof with its inherent method `encode`.
    pub fn from_oneof<T>(oneof: &T, encode: impl FnOnce(&T, &mut Vec<u8>)) -> Encoded {
        let mut bytes = Vec::new();
        encode(oneof, &mut bytes);
        Encoded(bytes)
    }

    /// Decodes a oneof with its inherent method `merge`.
    ///
    /// # Errors
    /// Fails if a field is malformed, or the oneof has a variant for none of them.
    pub fn to_oneof<T>(
        &self,
        merge: impl Fn(&mut Option<T>, u32, WireType, &mut &[u8], DecodeContext) -> Merged,
    ) -> Result<T, FieldError> {
        self.known_member(merge)?.ok_or_else(unknown_member)
    }

    /// Decodes a message that has only the oneof `name`, and converts its member. Returns `other`
    /// if the member is unknown.
    ///
    /// # Errors
    /// Fails if the message is malformed or empty, or its member is unknown and there is no `other`.
    pub fn to_variant<W, T>(
        &self,
        name: &str,
        other: Option<T>,
        merge: impl Fn(&mut Option<W>, u32, WireType, &mut &[u8], DecodeContext) -> Merged,
        convert: impl FnOnce(W) -> Result<T, FieldError>,
    ) -> Result<T, FieldError> {
        match self.known_member(merge)? {
            Some(member) => convert(member),
            None if self.0.is_empty() => Err(FieldError::new("no member is set").within(name)),
            None => other.ok_or_else(|| unknown_member().within(name)),
        }
    }

    fn known_member<T>(
        &self,
        merge: impl Fn(&mut Option<T>, u32, WireType, &mut &[u8], DecodeContext) -> Merged,
    ) -> Result<Option<T>, FieldError> {
        let mut oneof = None;
        let mut rest = self.0.as_slice();
        while !rest.is_empty() {
            let (tag, wire_type) = encoding::decode_key(&mut rest).map_err(FieldError::new)?;
            merge(&mut oneof, tag, wire_type, &mut rest, DecodeContext::default())
                .map_err(FieldError::new)?;
        }
        Ok(oneof)
    }

    /// Writes the fields, like the method of a prost oneof.
    pub fn encode(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    /// Appends a field, like the method of a prost oneof.
    ///
    /// # Errors
    /// Fails if the field is malformed.
    pub fn merge(
        oneof: &mut Option<Encoded>,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Merged {
        prost::Message::merge_field(oneof.get_or_insert_default(), tag, wire_type, buf, ctx)
    }

    /// Returns the number of bytes, like the method of a prost oneof.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.0.len()
    }
}

/// The result of decoding one field.
pub(crate) type Merged = Result<(), DecodeError>;

impl prost::Message for Encoded {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Merged {
        macro_rules! copy {
            ($module:ident, $value:expr $(, $tag:ident)?) => {{
                let mut value = $value;
                encoding::$module::merge($($tag,)? wire_type, &mut value, buf, ctx)?;
                encoding::$module::encode(tag, &value, &mut self.0);
                Ok(())
            }};
        }

        match wire_type {
            WireType::Varint => copy!(uint64, 0),
            WireType::ThirtyTwoBit => copy!(fixed32, 0),
            WireType::SixtyFourBit => copy!(fixed64, 0),
            WireType::LengthDelimited => copy!(bytes, bytes::Bytes::new()),
            WireType::StartGroup => copy!(group, Encoded::default(), tag),
            // This returns prost's error for a stray end tag.
            WireType::EndGroup => encoding::skip_field(wire_type, tag, buf, ctx),
        }
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// One level of [`DEPTH`]. It is also left if a user's conversion panics.
struct Level;

impl Level {
    fn enter() -> Result<Level, FieldError> {
        if DEPTH.get() >= DEPTH_MAX {
            return Err(FieldError::new("messages are nested too deeply"));
        }
        DEPTH.set(DEPTH.get() + 1);
        Ok(Level)
    }
}

impl Drop for Level {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}
