//! A token declared in the broker's settings file. Requests cannot change it.

use qwerq_proto::wire;

use super::grant::Grants;
use super::record::{Record, check_name, checked};

/// A token of the settings file.
#[derive(Debug, Clone, PartialEq)]
pub struct Declared {
    name: String,
    pub(super) record: Record,
}

impl Declared {
    /// Creates a token from the hash of its secret, with an optional expiry time.
    ///
    /// # Errors
    /// Fails if its name, its hash or its permissions are invalid.
    pub fn new(
        name: String,
        rights: Vec<wire::TokenRight>,
        secret_hash: [u8; 32],
        expires_at_ms: Option<u64>,
    ) -> Result<Declared, wire::Error> {
        check_name(&name)?;
        let rights = Grants::parse(&rights)?.to_wire();
        // It is stored as created at time 0. A duration of 0 would mean that it never expires.
        let valid_ms = expires_at_ms.map_or(0, |end| end.max(1));
        let record = Record {
            secret_hash: checked(&secret_hash)?,
            rights,
            valid_ms,
            created_by: "settings".to_owned(),
            ..Record::default()
        };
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

    /// Whether it is an admin token that expires no earlier than the other one.
    #[must_use]
    pub fn outlasts(&self, other: &Record) -> bool {
        self.record.outlasts(other)
    }

    /// The token for TOKEN_LIST.
    #[must_use]
    pub fn to_wire(&self) -> wire::Token {
        self.record.to_wire(&self.name, true)
    }
}
