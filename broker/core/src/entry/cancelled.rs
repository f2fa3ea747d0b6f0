//! Identifies a cancelled delayed message within an entry.

use crate::delayed::DelayedKey;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};

/// A delayed message that is cancelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cancelled {
    /// The last message that was published with this delay key, which must not be empty.
    ByDelayKey(String),
    /// The message with this key. The shard has looked it up by its id.
    At(DelayedKey),
}

impl Cancelled {
    /// Appends the delay key, or an empty text followed by the message's key.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Cancelled::ByDelayKey(delay_key) => put_bytes(out, delay_key.as_bytes()),
            Cancelled::At(DelayedKey { due, number }) => {
                put_bytes(out, b"");
                put_varint(out, *due);
                put_varint(out, *number);
            }
        }
    }

    /// Decodes the output of [`Cancelled::encode`].
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Cancelled, DecodeError> {
        Ok(match from.text()? {
            "" => Cancelled::At(DelayedKey { due: from.varint()?, number: from.varint()? }),
            delay_key => Cancelled::ByDelayKey(delay_key.to_owned()),
        })
    }
}
