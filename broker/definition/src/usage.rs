//! [`Usage`]: the clients and messages that a change meets. The broker collects it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Candidate, Difference};
use qwerq_contracts::registry::QueueContract;
use qwerq_proto::wire;

/// How a queue is used. Only the parts that its change can affect need to be filled.
#[derive(Debug, Default)]
pub struct Usage {
    /// The wall clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// The counts of the queue, its groups and its records.
    pub info: wire::QueueInfo,
    /// What the new limits and filters do to the stored messages.
    pub effect: wire::ChangeEffect,
    /// Whether the new filters could not be tried on all stored messages.
    pub has_untried_filters: bool,
    /// The users of the queue's own contract.
    pub own: ContractUsage,
    /// Those of its copies from `create_named`, which get a new contract at their next startup.
    pub copies: Vec<ContractUsage>,
    /// The descriptor files of the new version.
    pub new_files: Vec<Bytes>,
    /// Whether the queue or its `.dlq` has any message.
    pub holds_messages: bool,
    /// Why the list of clients may be incomplete, or an empty string.
    pub untrusted_because: String,
    /// The fields without which the requester's code cannot read a message, each with a text of
    /// the form `PROBLEM; REMEDY`.
    pub required_fields: BTreeMap<String, String>,
}

/// The users of the contract of one queue. All version numbers are those of this queue.
#[derive(Debug, Default)]
pub struct ContractUsage {
    /// The name of the queue.
    pub queue: String,
    /// Its registered versions.
    pub versions: Arc<QueueContract>,
    /// The descriptor files of the versions that may have to be compared.
    pub files: BTreeMap<u32, Vec<Bytes>>,
    /// Its known clients.
    pub clients: Vec<wire::SchemaClient>,
    /// What a [`Probe`](crate::Probe) has found in its messages.
    pub stored: Stored,
}

/// What is known about the waiting, delayed and dead messages of a queue.
#[derive(Debug, Default)]
pub struct Stored {
    /// Their numbers by version.
    pub counts: wire::SchemaCounts,
    /// Why the values of some were not examined.
    pub unread: Option<Unread>,
    /// The messages whose values suffer from a difference, by version, path and old declaration.
    pub(crate) hits: BTreeMap<(u32, String, String), (Difference, wire::SchemaCount)>,
    /// The messages that a first contract cannot decode.
    pub(crate) invalid: wire::SchemaCount,
}

/// Why the values of stored messages were not examined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unread {
    /// The token may not read messages.
    Forbidden,
    /// The field with this full name is masked.
    Masked(String),
}

impl ContractUsage {
    /// Returns a registered version in the form in which it is compared.
    pub(crate) fn candidate(&self, version: u32) -> Option<Candidate> {
        Some(candidate(
            version,
            &self.versions.version(version)?.contract,
            self.files.get(&version)?,
        ))
    }
}

/// Pairs a compiled contract, which may have given up its files, with those files.
pub(crate) fn candidate(version: u32, contract: &Contract, files: &[Bytes]) -> Candidate {
    Candidate { files: files.to_vec(), ..Candidate::of(version, contract) }
}
