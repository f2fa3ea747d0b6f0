//! Compiles the descriptors of a client whose contract the broker does not know, so that the shard
//! can check the payloads that this client sends and receives.
//!
//! The caller has checked the request's permission. Unusable descriptors are ignored, and the client
//! is then served like one that sends none.

use bytes::Bytes;
use qwerq_contracts::{Contract, Fingerprint};
use qwerq_core::SessionId;
use qwerq_proto::DESCRIPTORS_BYTES_MAX;

use super::Shared;
use crate::shard::contract_owner;

/// Takes the descriptors out of a request, and records them for its connection if they are needed.
/// Compiling them holds up only that connection.
pub(super) async fn record(
    shared: &Shared,
    session: SessionId,
    queue: &str,
    declared: &[u8],
    descriptors: &mut Bytes,
) {
    let descriptors = std::mem::take(descriptors);
    let Ok(declared) = Fingerprint::try_from(declared) else { return };
    if descriptors.is_empty() || descriptors.len() > DESCRIPTORS_BYTES_MAX {
        return;
    }

    let registry = &shared.registry;
    let contract = registry.get(contract_owner(queue));
    let is_registered =
        contract.is_some_and(|contract| contract.by_fingerprint(&declared).is_some());
    if is_registered || !registry.wants_description(session.0, &declared) {
        return;
    }
    let compiled = tokio::task::spawn_blocking(move || Contract::from_descriptors(&descriptors));
    registry.describe(session.0, declared, compiled.await.ok().flatten());
}
