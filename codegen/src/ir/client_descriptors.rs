//! What a generated client tells a broker that does not know its fingerprint, so that the broker
//! can still check its messages.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use qwerq_contracts::StoredFiles;

use crate::contract::{ContractSource, UNKNOWN_FINGERPRINT};

/// The description of one contract.
#[derive(Debug, Clone, Default)]
pub(crate) struct Description {
    /// The encoded descriptors. Only Rust needs them, because the other clients read them from
    /// their message types.
    pub(crate) descriptors: Vec<u8>,
    /// Whether its messages have fields with `debug_redact`.
    pub(crate) has_secrets: bool,
}

/// Describes each contract that has a fingerprint. A descriptor set that several contracts share is
/// linked once.
pub(super) fn by_queue<'c>(
    contracts: &[&'c ContractSource],
    needs_descriptors: bool,
) -> BTreeMap<&'c str, Description> {
    let mut by_set: BTreeMap<&Bytes, Vec<&'c ContractSource>> = BTreeMap::new();
    for contract in contracts.iter().filter(|it| it.fingerprint != UNKNOWN_FINGERPRINT) {
        by_set.entry(&contract.descriptor_set).or_default().push(contract);
    }

    let mut descriptions = BTreeMap::new();
    for (set, contracts) in by_set {
        // A broker would refuse such a contract, so it has no messages to check.
        let Ok(files) = StoredFiles::of_set(set.clone()) else { continue };
        for contract in contracts {
            let has_secrets = files.has_secrets(&contract.message_type);
            let mut descriptors = Vec::new();
            if needs_descriptors {
                let answer = contract.reply_type.as_deref().or(contract.result_type.as_deref());
                descriptors =
                    files.client_descriptors(&contract.message_type, answer).unwrap_or_default();
            }
            descriptions.insert(contract.queue.as_str(), Description { descriptors, has_secrets });
        }
    }
    descriptions
}
