//! Finds the types that convert stored messages, results and replies to JSON.

use std::collections::HashMap;
use std::sync::Arc;

use prost_reflect::MessageDescriptor;
use qwerq_broker::front_end::LocalSession;
use qwerq_contracts::registry::{ContractVersion, Side};
use qwerq_contracts::{Fingerprint, json};
use qwerq_proto::{name, wire};

use crate::contracts::{TypeCache, Types};

/// The types of one response. Each contract version is loaded at most once, even if that fails.
#[derive(Debug, Default)]
pub struct StoredTypes(HashMap<Fingerprint, Option<Arc<Types>>>);

/// The contract version of a stored message.
#[derive(Debug, Clone)]
pub struct MessageType {
    /// The version that validated it.
    pub version: Arc<ContractVersion>,
    /// The type that converts its payload, or `None` if it cannot be built.
    pub descriptor: Option<MessageDescriptor>,
    /// Whether the version belongs to another queue than the one that was read, or its source.
    pub is_foreign: bool,
}

impl StoredTypes {
    /// Returns the type of a message that was read from `queue`. Returns `None` if it had no
    /// contract, if its version no longer exists, or if the caller may not know that version's queue.
    pub async fn of_message(
        &mut self,
        cache: &TypeCache,
        session: &LocalSession,
        queue: &str,
        message: &wire::Delivered,
    ) -> Option<MessageType> {
        let (owner, version) =
            session.broker().contracts().written_version(queue, message.into())?;
        if !session.caller().principal.knows(owner) {
            return None;
        }
        let payload = (Side::Message, &message.payload[..]);
        let descriptor = self.for_payload(cache, session, owner, &version, payload).await;
        let is_foreign = owner != queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue);
        Some(MessageType { version, descriptor, is_foreign })
    }

    /// Returns the type of a reply or result that a version of `queue` has accepted.
    pub async fn of_answer(
        &mut self,
        cache: &TypeCache,
        session: &LocalSession,
        queue: &str,
        version: u32,
        payload: &[u8],
    ) -> Option<MessageDescriptor> {
        let version = Arc::clone(session.broker().contracts().get(queue)?.version(version)?);
        self.for_payload(cache, session, queue, &version, (Side::Reply, payload)).await
    }

    /// Returns the type in `written`, or the active one if that shows more of the payload.
    async fn for_payload(
        &mut self,
        cache: &TypeCache,
        session: &LocalSession,
        queue: &str,
        written: &ContractVersion,
        (side, payload): (Side, &[u8]),
    ) -> Option<MessageDescriptor> {
        let own = self.load(cache, session, queue, written, side).await?;
        let contract = session.broker().contracts().get(queue);
        if let Some(active) = contract.as_ref().and_then(|contract| contract.active())
            && active.version != written.version
            && !written.contract.declares_all_of(side, payload)
            && let Some(active) = self.load(cache, session, queue, active, side).await
            && json::can_replace(&own, &active, payload)
        {
            return Some(active);
        }
        Some(own)
    }

    async fn load(
        &mut self,
        cache: &TypeCache,
        session: &LocalSession,
        queue: &str,
        version: &ContractVersion,
        side: Side,
    ) -> Option<MessageDescriptor> {
        let fingerprint = version.contract.fingerprint();
        if !self.0.contains_key(fingerprint) {
            let typed = cache.version(session, queue, version.version).await;
            self.0.insert(*fingerprint, typed.map(|typed| typed.types));
        }
        let types = self.0.get(fingerprint)?.as_ref()?;
        match side {
            Side::Message => Some(types.message.clone()),
            Side::Reply => types.reply.clone().or_else(|| types.result.clone()),
        }
    }
}
