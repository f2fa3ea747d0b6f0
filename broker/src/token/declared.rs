//! A token that stands in the broker's settings. It is changed there, not by requests.

use qwerq_proto::wire;

use super::grant::Grants;
use super::record::{Record, check_name, checked};

/// Such a token.
#[derive(Debug, Clone, PartialEq)]
pub struct Declared {
    name: String,
    pub(super) record: Record,
}

impl Declared {
    /// A token with a hash of its secret; it ends then, if that is said.
    ///
    /// # Errors
    /// What is wrong with its name, its hash or its rights.
    pub fn new(
        name: String,
        rights: Vec<wire::TokenRight>,
        secret_hash: [u8; 32],
        expires_at_ms: Option<u64>,
    ) -> Result<Declared, wire::Error> {
        check_name(&name)?;
        let rights = Grants::parse(&rights)?.to_wire();
        // It counts from the beginning of time, and is valid for at least a millisecond of that.
        let valid_ms = expires_at_ms.map_or(0, |end| end.max(1));
        let record =
            Record { secret_hash: checked(&secret_hash)?, rights, valid_ms, created_by: "settings".to_owned(), ..Record::default() };
        Ok(Declared { name, record })
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether both have the same secret.
    #[must_use]
    pub fn shares_secret(&self, other: &Declared) -> bool {
        self.record.secret_hash == other.record.secret_hash
    }

    /// Whether it can stand in for another admin's token.
    #[must_use]
    pub fn outlasts(&self, other: &Record) -> bool {
        self.record.outlasts(other)
    }

    /// As lists have it.
    #[must_use]
    pub fn to_wire(&self) -> wire::Token {
        self.record.to_wire(&self.name, true)
    }
}
