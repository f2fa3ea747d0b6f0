//! Token secrets. The broker stores only their hashes.

use std::fmt;

use qwerq_proto::secret::{PREFIX, RANDOM_DIGITS, Secret};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// The admin's token, `--auth-token`. Holds digests only.
#[derive(Clone)]
pub struct Token {
    digest: [u8; 32],
    /// The digest of its trimmed lines, joined. An HTTP header cannot carry a line end.
    joined: [u8; 32],
}

impl Token {
    /// The token with this text.
    #[must_use]
    pub fn new(text: &str) -> Token {
        let joined: String = text.split(['\r', '\n']).map(str::trim).collect();
        Token {
            digest: hash_of(text),
            joined: hash_of(if joined.is_empty() { text } else { &joined }),
        }
    }

    /// Whether `presented` is the token. It compares digests, so its timing reveals neither a
    /// correct prefix nor the token's length.
    #[must_use]
    pub fn matches(&self, presented: &str) -> bool {
        let presented = hash_of(presented);
        (self.digest.ct_eq(&presented) | self.joined.ct_eq(&presented)).into()
    }
}

/// A new secret for the token of that name. The name in it lets people tell secrets apart, and the
/// prefix lets scanners find leaked ones.
#[must_use]
pub fn new_secret(name: &str) -> Secret {
    let random: [u8; RANDOM_DIGITS / 2] = rand::random();
    let random = hex::encode(random);
    format!("{PREFIX}{name}_{random}").into()
}

/// Returns whether `hash` is that of an empty or blank line, as a script produces from an unset
/// variable.
pub(super) fn is_hash_of_nothing(hash: &[u8]) -> bool {
    ["", "\n", "\r\n", " \r\n", " "].into_iter().any(|nothing| hash_of(nothing) == hash)
}

/// Returns the SHA-256 of a secret, which is all that the broker stores. It needs no salt, because
/// a secret has too many random bits to be guessed.
#[must_use]
pub fn hash_of(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// The prefix of a hash in settings.
const SHA256: &str = "sha256:";

/// Formats a hash for the settings file: `sha256:` and 64 hexadecimal digits.
#[must_use]
pub fn format_hash(hash: &[u8; 32]) -> String {
    format!("{SHA256}{}", hex::encode(hash))
}

/// Parses a hash from the settings file.
#[must_use]
pub fn parse_hash(words: &str) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(words.trim().strip_prefix(SHA256)?).ok()
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_read_as_it_was_written() {
        let hash = hash_of("s3cret");
        assert_eq!(parse_hash(&format_hash(&hash)), Some(hash));
        let zeros = "0".repeat(64);
        for wrong in [
            String::new(),
            zeros.clone(),
            "sha256:00".to_owned(),
            format!("sha256:{}", zeros.replace("00", "+0")),
        ] {
            assert_eq!(parse_hash(&wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_the_whole_token_matches_and_debug_hides_it() {
        let token = Token::new("s3cret");
        assert!(token.matches("s3cret"));
        for wrong in ["", "s3cre", "s3crets", "S3cret", "s3cret "] {
            assert!(!token.matches(wrong), "{wrong:?}");
        }
        assert_eq!(format!("{token:?}"), "Token(..)");
    }
}
