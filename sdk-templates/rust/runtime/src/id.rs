//! Message ids and lease ids. A message id has 16 bytes, and is written as a ULID (26 letters of
//! Crockford's base 32) when the broker made it.
//!
//! An id is opaque to the client; it need not be unique when the publisher chose it.

use std::fmt;
use std::str::FromStr;

use qwerq_proto::{LEASE_ID_BYTES, MESSAGE_ID_BYTES};

/// An opaque lease id issued by the broker.
pub type LeaseId = [u8; LEASE_ID_BYTES];

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const TEXT_LEN: usize = 26;

/// A message's id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MessageId(pub [u8; MESSAGE_ID_BYTES]);

impl MessageId {
    /// Creates an id from a slice. Returns `None` unless it is exactly 16 bytes long.
    #[must_use]
    pub fn from_slice(bytes: &[u8]) -> Option<MessageId> {
        Some(MessageId(bytes.try_into().ok()?))
    }

    /// Returns the id's 16 bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; MESSAGE_ID_BYTES] {
        &self.0
    }
}

impl From<[u8; MESSAGE_ID_BYTES]> for MessageId {
    fn from(bytes: [u8; MESSAGE_ID_BYTES]) -> MessageId {
        MessageId(bytes)
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = u128::from_be_bytes(self.0);
        let mut text = [0_u8; TEXT_LEN];
        for letter in text.iter_mut().rev() {
            *letter = ALPHABET[usize::try_from(rest & 31).expect("five bits")];
            rest >>= 5;
        }
        f.pad(std::str::from_utf8(&text).expect("the alphabet is ASCII"))
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MessageId({self})")
    }
}

/// The error returned when a string is not a valid message id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message id must be a ULID: 26 Crockford base32 characters, starting with 0 to 7")]
pub struct ParseIdError;

impl FromStr for MessageId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<MessageId, ParseIdError> {
        if text.len() != TEXT_LEN {
            return Err(ParseIdError);
        }
        let mut value = 0_u128;
        for (i, byte) in text.bytes().enumerate() {
            let letter = byte.to_ascii_uppercase();
            let digit = ALPHABET.iter().position(|a| *a == letter).ok_or(ParseIdError)?;
            if i == 0 && digit > 7 {
                return Err(ParseIdError);
            }
            value = value << 5 | u128::try_from(digit).expect("below 32");
        }
        Ok(MessageId(value.to_be_bytes()))
    }
}

/// Serializes as a ULID in human-readable formats, such as JSON, and as 16 bytes in others.
#[cfg(feature = "serde")]
impl serde::Serialize for MessageId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for MessageId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<MessageId, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
        } else {
            serde::Deserialize::deserialize(deserializer).map(MessageId)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "serde")]
    #[test]
    fn json_holds_an_id_as_its_text() {
        let id = MessageId([0xff; 16]);
        let json = serde_json::to_string(&id).unwrap();
        assert_eq!(json, r#""7ZZZZZZZZZZZZZZZZZZZZZZZZZ""#);
        assert_eq!(serde_json::from_reader::<_, MessageId>(json.as_bytes()).unwrap(), id);

        let error = serde_json::from_str::<MessageId>(r#""o-1""#).unwrap_err();
        assert!(error.to_string().starts_with("a message id must be a ULID"), "{error}");
    }

    #[test]
    fn text_round_trips() {
        let ids = [[0; 16], [0xff; 16], *b"0123456789abcdef"];
        for bytes in ids {
            let text = MessageId(bytes).to_string();
            assert_eq!(text.parse::<MessageId>(), Ok(MessageId(bytes)), "{text}");
            assert_eq!(text.to_lowercase().parse::<MessageId>(), Ok(MessageId(bytes)));
        }
        assert_eq!(MessageId([0xff; 16]).to_string(), "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
    }

    #[test]
    fn other_text_is_refused() {
        for text in [
            "",
            "7ZZZZZZZZZZZZZZZZZZZZZZZZ",
            "8ZZZZZZZZZZZZZZZZZZZZZZZZZ",
            "UZZZZZZZZZZZZZZZZZZZZZZZZZ",
            "é12345678901234567890123X",
        ] {
            assert_eq!(text.parse::<MessageId>(), Err(ParseIdError), "{text}");
        }
    }
}
