//! Encodes the descriptors that a generated consumer sends, so that a broker that does not know its
//! fingerprint can still check its messages.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use qwerq_contracts::StoredFiles;

use crate::contract::{ContractSource, UNKNOWN_FINGERPRINT};

/// Returns the descriptors of each contract that has a fingerprint. A descriptor set that several
/// contracts share is linked once.
pub(super) fn by_queue<'c>(contracts: &[&'c ContractSource]) -> BTreeMap<&'c str, Vec<u8>> {
    let mut by_set: BTreeMap<&Bytes, Vec<&'c ContractSource>> = BTreeMap::new();
    for contract in contracts.iter().filter(|it| it.fingerprint != UNKNOWN_FINGERPRINT) {
        by_set.entry(&contract.descriptor_set).or_default().push(contract);
    }

    let mut descriptors = BTreeMap::new();
    for (set, contracts) in by_set {
        // A broker would refuse such a contract, so it has no messages to check.
        let Ok(files) = StoredFiles::of_set(set.clone()) else { continue };
        for contract in contracts {
            let answer = contract.reply_type.as_deref().or(contract.result_type.as_deref());
            if let Ok(encoded) = files.client_descriptors(&contract.message_type, answer) {
                descriptors.insert(contract.queue.as_str(), encoded);
            }
        }
    }
    descriptors
}
