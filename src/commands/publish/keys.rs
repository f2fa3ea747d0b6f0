//! Derives the idempotency key of each line of stdin from `--idempotency-key`.
//!
//! A key depends on the line's text and on how often that text came before, and not on the line's
//! number. So other input under the same key is stored, and repeated input is not, even if lines were
//! added or removed. The payload would not do, because its maps have no fixed order.

use std::collections::HashMap;

use qwerq_proto::numbered_key;
use sha2::{Digest, Sha256};

/// The keys of one input.
pub(super) struct LineKeys<'a> {
    key: Option<&'a str>,
    /// How often each text has occurred, by its digest.
    occurrences: HashMap<[u8; 16], u64>,
}

impl<'a> LineKeys<'a> {
    pub(super) fn new(key: Option<&'a str>) -> LineKeys<'a> {
        LineKeys { key, occurrences: HashMap::new() }
    }

    /// Returns the key of the next line, or `None` if the command has no key.
    pub(super) fn next(&mut self, text: &str) -> Option<String> {
        let key = self.key?;
        let digest = *Sha256::digest(text).first_chunk().expect("SHA-256 has 32 bytes");
        let occurrences = self.occurrences.entry(digest).or_default();
        let earlier = *occurrences;
        *occurrences += 1;
        Some(numbered_key(&format!("{key}#{:032x}", u128::from_be_bytes(digest)), earlier))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An import may be repeated with a later release.
    #[test]
    fn a_key_has_the_digest_of_its_line_and_the_number_of_a_repetition() {
        let mut keys = LineKeys::new(Some("k"));
        assert_eq!(
            ["a", "b", "a"].map(|text| keys.next(text).expect("a key")),
            [
                "k#ca978112ca1bbdcafac231b39a23dc4d",
                "k#3e23e8160039594a33894f6564e1b134",
                "k#ca978112ca1bbdcafac231b39a23dc4d#1"
            ]
        );
        assert_eq!(LineKeys::new(None).next("a"), None);
    }
}
