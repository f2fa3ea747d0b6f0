//! The form in which the broker shows secrets, and the features with which a connection asks for
//! their real values. docs/adr/security/0105-masks.md explains the design.

/// The text in place of a secret. A payload that is hidden as a whole consists of this text.
pub const MASK: &str = "[masked]";

/// The field in which a masked message lists the numbers of its masked fields, as packed varints.
/// Protobuf reserves this number, so no contract can declare it.
pub const NUMBERS_FIELD: u32 = 19_998;

/// The field that ends a masked payload.
pub const SIGNATURE_FIELD: u32 = 19_999;

/// [`SIGNATURE_FIELD`] with the value [`MASK`], encoded.
pub const SIGNATURE: &[u8] = b"\xfa\xe1\x09\x08[masked]";

/// Returns whether the broker has masked a payload, in part or as a whole.
#[must_use]
pub fn is_masked(payload: &[u8]) -> bool {
    payload == MASK.as_bytes() || payload.ends_with(SIGNATURE)
}

/// Whether a connection asks for the real values of masked fields. They need the `manage`
/// permission for their queue, and the audit trail records each use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Reveal {
    /// Secrets are masked.
    #[default]
    Never,
    /// Secrets are masked in the queues that the token does not manage.
    IfPermitted,
    /// Requests for the messages of such a queue are refused, if its contract has secrets.
    Always,
}

impl Reveal {
    /// Returns the feature that asks for this in HELLO.
    #[must_use]
    pub fn feature(self) -> Option<&'static str> {
        match self {
            Reveal::Never => None,
            Reveal::IfPermitted => Some("reveal-if-permitted"),
            Reveal::Always => Some("reveal"),
        }
    }

    /// Reads the features of a HELLO or HELLO_ACK.
    #[must_use]
    pub fn of(features: &[String]) -> Reveal {
        let is_listed =
            |reveal: &Reveal| features.iter().any(|name| reveal.feature() == Some(name));
        [Reveal::Always, Reveal::IfPermitted].into_iter().find(is_listed).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_the_mask_in_its_field() {
        let mut encoded = Vec::new();
        prost::encoding::string::encode(SIGNATURE_FIELD, &MASK.to_owned(), &mut encoded);
        assert_eq!(encoded, SIGNATURE);
    }
}
