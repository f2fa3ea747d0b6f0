//! The stored form of a token, and updates to it. The core keeps these bytes by the token's
//! name, and does not read them.

use std::time::Duration;

use prost::Message;
use qwerq_core::Format;
use qwerq_proto::{ErrorCode, name, secret, wire};

use super::grant::Grants;
use super::named::unix_ms;
use super::right::Right;
use super::secret::is_hash_of_nothing;

/// Reserved names, which logs and lists use for callers without a named token.
const RESERVED: [&str; 3] = ["admin", "anybody", "settings"];

/// A stored token.
#[derive(Clone, PartialEq, Message)]
pub struct Record {
    /// SHA-256 of its secret.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) secret_hash: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(super) rights: Vec<wire::TokenRight>,
    #[prost(uint64, tag = "3")]
    pub(super) created_at_ms: u64,
    /// How long it is valid after its creation, or 0 if it never expires.
    #[prost(uint64, tag = "4")]
    pub(super) valid_ms: u64,
    #[prost(string, tag = "5")]
    pub(super) created_by: String,
    /// The hash of its previous secret, which stays valid until `former_until_ms`.
    #[prost(bytes = "vec", tag = "6")]
    pub(super) former_hash: Vec<u8>,
    #[prost(uint64, tag = "7")]
    pub(super) former_until_ms: u64,
}

impl Record {
    /// Decodes a stored token. An unreadable one accepts no secret, but still counts as a token, so
    /// the broker keeps requiring one.
    #[must_use]
    pub fn read(facts: &[u8]) -> Record {
        // Format 2 has no prefix. No protobuf message begins with a 0.
        let (format, content) = match facts {
            [0, format, content @ ..] => (Format(*format), content),
            content => (Format::FIRST, content),
        };
        Record::decode(content).ok().filter(|_| format <= Format::NEWEST).unwrap_or_default()
    }

    /// The bytes that are stored: a 0, the format, and the encoded record.
    #[must_use]
    pub fn stored(&self) -> Vec<u8> {
        [vec![0, Format::PREVIOUS.0], self.encode_to_vec()].concat()
    }

    /// Creates a new token.
    ///
    /// # Errors
    /// Fails if its name, its permissions or its hash are invalid.
    pub fn create(create: &wire::TokenCreate, created_by: String) -> Result<Record, wire::Error> {
        check_name(&create.name)?;
        let rights = Grants::parse(&create.rights)?.to_wire();
        let secret_hash = checked(&create.secret_hash)?;
        Ok(Record {
            secret_hash,
            rights,
            created_at_ms: unix_ms(),
            valid_ms: create.valid_ms,
            created_by,
            ..Record::default()
        })
    }

    /// Returns the token with a new secret.
    ///
    /// # Errors
    /// Fails if the hash is invalid, or if the token would have three valid secrets.
    pub fn rotate(self, rotate: &wire::TokenRotate) -> Result<Record, wire::Error> {
        let secret_hash = checked(&rotate.secret_hash)?;
        let now = unix_ms();
        if rotate.keep_former_ms > 0 && self.former_until_ms > now {
            let left = Duration::from_secs((self.former_until_ms - now).div_ceil(1_000));
            return Err(ErrorCode::InvalidArgument.with(format!(
                "`{}` was rotated before, and its former secret is still valid for {left:?}; a \
                 token has two secrets at most. Rotate it after that, or without keeping a former \
                 secret, which invalidates both",
                rotate.name
            )));
        }

        // A rotation never lets a secret live longer than it would have.
        let until =
            now.saturating_add(rotate.keep_former_ms).min(self.expires_at_ms().unwrap_or(u64::MAX));
        let (former_hash, former_until_ms) =
            if until > now { (self.secret_hash, until) } else { (Vec::new(), 0) };
        Ok(Record { secret_hash, former_hash, former_until_ms, created_at_ms: now, ..self })
    }

    /// When it expires.
    pub(super) fn expires_at_ms(&self) -> Option<u64> {
        (self.valid_ms > 0).then(|| self.created_at_ms.saturating_add(self.valid_ms))
    }

    /// Returns whether it is an unexpired admin token.
    #[must_use]
    pub fn is_valid_admin(&self) -> bool {
        let is_valid = self.expires_at_ms().is_none_or(|end| end > unix_ms());
        is_valid && self.rights.iter().any(|right| right.right == Right::Admin.name())
    }

    /// Whether it is an admin token that expires no earlier than the other one.
    #[must_use]
    pub fn outlasts(&self, other: &Record) -> bool {
        let end = |record: &Record| record.expires_at_ms().unwrap_or(u64::MAX);
        self.is_valid_admin() && end(self) >= end(other)
    }

    /// The token for TOKEN_LIST.
    #[must_use]
    pub fn to_wire(&self, name: &str, declared: bool) -> wire::Token {
        wire::Token {
            name: name.to_owned(),
            rights: self.rights.clone(),
            created_at_ms: self.created_at_ms,
            expires_at_ms: self.expires_at_ms(),
            created_by: self.created_by.clone(),
            declared,
        }
    }
}

/// Validates the name of a token.
pub(super) fn check_name(name: &str) -> Result<(), wire::Error> {
    if secret::hidden(name) != name {
        return Err(secret_as_name());
    }
    if !name::is_valid(name) {
        let text = format!(
            "`{name}`: a token's name has 1 to {} of A-Z a-z 0-9 . _ -",
            name::NAME_BYTES_MAX
        );
        return Err(ErrorCode::InvalidName.with(text));
    }
    match RESERVED.contains(&name) {
        true => Err(ErrorCode::InvalidName.with(format!(
            "`{name}` cannot be the name of a token, because it is reserved for other callers in \
             logs"
        ))),
        false => Ok(()),
    }
}

/// Builds the error for a secret used as a name. Lists, logs and the audit trail would show it.
pub(super) fn secret_as_name() -> wire::Error {
    ErrorCode::InvalidName
        .with("a secret cannot be the name of a token; use a name such as `billing`")
}

/// Validates the hash of a secret.
pub(super) fn checked(secret_hash: &[u8]) -> Result<Vec<u8>, wire::Error> {
    match secret_hash.len() {
        32 if is_hash_of_nothing(secret_hash) => Err(ErrorCode::InvalidArgument.with(
            "the hash is that of an empty secret, which would let everybody in; was a variable \
             not set? `qwer-q token hash` makes a secret and its hash",
        )),
        32 => Ok(secret_hash.to_vec()),
        length => Err(ErrorCode::InvalidArgument
            .with(format!("a secret's SHA-256 hash must have 32 bytes, got {length}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(name: &str) -> wire::TokenCreate {
        let rights =
            vec![wire::TokenRight { right: "consume".to_owned(), queues: "orders".to_owned() }];
        wire::TokenCreate {
            name: name.to_owned(),
            rights,
            secret_hash: vec![7; 32].into(),
            valid_ms: 1_000,
        }
    }

    #[test]
    fn rotation_renews_the_lifetime_and_keeps_the_former_secret_temporarily() {
        let record = Record {
            created_at_ms: 5,
            ..Record::create(&create("billing"), "admin".to_owned()).expect("a token")
        };
        assert_eq!(record.expires_at_ms(), Some(1_005));

        let rotate = |keep_former_ms| wire::TokenRotate {
            name: "billing".to_owned(),
            secret_hash: vec![8; 32].into(),
            keep_former_ms,
        };
        let rotated = record.clone().rotate(&rotate(0)).expect("a secret");
        assert!(rotated.created_at_ms > 5 && rotated.former_hash.is_empty());
        assert_eq!(rotated.expires_at_ms(), Some(rotated.created_at_ms + 1_000));
        assert!(
            record.clone().rotate(&rotate(60)).expect("a secret").former_hash.is_empty(),
            "the former secret has expired"
        );

        let ending = Record { created_at_ms: unix_ms(), valid_ms: 3_600_000, ..record.clone() };
        assert_eq!(
            Some(ending.clone().rotate(&rotate(u64::MAX)).expect("a secret").former_until_ms),
            ending.expires_at_ms()
        );

        let kept = Record { valid_ms: 0, ..record }.rotate(&rotate(60)).expect("a secret");
        assert_eq!(
            (&*kept.secret_hash, &*kept.former_hash, kept.former_until_ms),
            (&[8; 32][..], &[7; 32][..], kept.created_at_ms + 60)
        );

        let long = Record { former_until_ms: u64::MAX, ..kept };
        let twice = long.clone().rotate(&rotate(60)).expect_err("a token has two secrets at most");
        assert!(twice.message.contains("its former secret is still valid"), "{}", twice.message);
        assert!(long.rotate(&rotate(0)).is_ok());
    }

    #[test]
    fn reserved_names_and_short_hashes_are_refused() {
        for name in ["admin", "anybody", "settings", "", "my token"] {
            assert!(Record::create(&create(name), String::new()).is_err(), "{name}");
        }
        let short = wire::TokenCreate { secret_hash: vec![7; 20].into(), ..create("billing") };
        assert!(
            Record::create(&short, String::new())
                .expect_err("a refusal")
                .message
                .contains("32 bytes, got 20")
        );
    }

    #[test]
    fn a_token_is_read_with_and_without_its_format() {
        let record = Record::create(&create("billing"), String::new()).expect("a token");
        assert_eq!(Record::read(&record.stored()), record);
        assert_eq!(Record::read(&record.encode_to_vec()), record);
    }

    #[test]
    fn an_unreadable_token_accepts_no_secret() {
        let record = Record::read(&[0xff; 9]);
        assert!(record.secret_hash.is_empty() && !record.is_valid_admin());
    }
}
