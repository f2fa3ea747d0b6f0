//! Encodes and decodes a value from one list of its fields, so that the two cannot disagree.
//! `queue/stored_options.rs` has such a list.

use super::codec::{DecodeError, Decoder, put_bytes, put_varint};
use super::format::Format;

/// The type of a stored field.
pub(crate) trait Field: Sized {
    fn write(&self, out: &mut Vec<u8>);

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

/// What to do with each field of a value.
pub(crate) enum Codec<'a, 'bytes> {
    /// Appends the fields that this format has.
    Write(Format, &'a mut Vec<u8>),
    /// Reads the fields that this format has, and leaves the others unchanged.
    Read(Format, &'a mut Decoder<'bytes>),
}

impl Codec<'_, '_> {
    /// Handles a field that the format `since` introduced.
    pub(crate) fn field<T: Field>(
        &mut self,
        since: Format,
        value: &mut T,
    ) -> Result<(), DecodeError> {
        match self {
            Codec::Write(format, out) if since <= *format => value.write(out),
            Codec::Read(format, from) if since <= *format => *value = T::read(from)?,
            _ => {}
        }
        Ok(())
    }

    /// Handles a field whose presence an earlier field states.
    pub(crate) fn optional<T: Field + Default>(
        &mut self,
        since: Format,
        value: &mut Option<T>,
        is_present: bool,
    ) -> Result<(), DecodeError> {
        if is_present {
            self.field(since, value.get_or_insert_default())?;
        }
        Ok(())
    }

    /// Handles a list whose length an earlier field states.
    pub(crate) fn list<T: Field + Default>(
        &mut self,
        since: Format,
        items: &mut Vec<T>,
        length: usize,
    ) -> Result<(), DecodeError> {
        items.resize_with(length, T::default);
        for item in items {
            self.field(since, item)?;
        }
        Ok(())
    }
}

impl Field for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        put_varint(out, *self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.varint()
    }
}

impl Field for u32 {
    fn write(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(*self));
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.u32("32-bit field")
    }
}

impl Field for usize {
    fn write(&self, out: &mut Vec<u8>) {
        put_varint(out, *self as u64);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.count("length of a list")
    }
}

impl Field for bool {
    fn write(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(*self));
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(from.varint()? != 0)
    }
}

impl Field for String {
    fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.text().map(str::to_owned)
    }
}

impl Field for (String, String) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok((String::read(from)?, String::read(from)?))
    }
}

impl Field for [u8; 16] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.array()
    }
}
