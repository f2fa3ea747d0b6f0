//! The predefined rules of contracts. A fingerprint lacks their expressions, so `apply` and
//! `export` compare them separately.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use qwerq::Schema;
use qwerq_contracts::{Answer, StoredFiles};

/// The name of each rule that a contract uses, with a hash of its expressions.
pub type Rules = Vec<(String, [u8; 32])>;

/// Extracts predefined rules from contracts, and caches the linked files that contracts share.
#[derive(Default)]
pub struct Predefined(RefCell<BTreeMap<Bytes, Option<Arc<StoredFiles>>>>);

impl Predefined {
    /// Returns the predefined rules of a contract. Unreadable descriptors yield no rules; compiling
    /// them reports the error.
    pub fn of(&self, set: &Bytes, message_type: &str, answer: Answer<'_>) -> Rules {
        let mut linked = self.0.borrow_mut();
        let files =
            linked.entry(set.clone()).or_insert_with(|| StoredFiles::of_set(set.clone()).ok());
        files
            .as_ref()
            .and_then(|files| files.predefined_rules(message_type, answer).ok())
            .unwrap_or_default()
    }

    pub fn of_stored(&self, Schema { version, descriptor_set, .. }: &Schema) -> Rules {
        self.of(
            descriptor_set,
            &version.message_type,
            Answer::of(&version.reply_type, &version.result_type),
        )
    }
}
