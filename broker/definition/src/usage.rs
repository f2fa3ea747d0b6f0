//! [`Usage`]: the clients and messages that a change meets. The broker collects it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Candidate, Difference};
use qwerq_contracts::registry::QueueContract;
use qwerq_core::dispatch::Held;
use qwerq_proto::{COMMAND_LINE, wire};

/// How a queue is used. Only the parts that its change can affect need to be filled.
#[derive(Debug, Default)]
pub struct Usage {
    /// The wall clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// The counts of the queue, its groups and its records.
    pub info: wire::QueueInfo,
    /// What the new limits and filters do to the stored messages.
    pub effect: wire::ChangeEffect,
    /// The messages that would count toward the new limits.
    pub counted: Held,
    /// The number of stored messages that are larger than the new `max_message_bytes`.
    pub oversized: u64,
    /// How long the oldest message has waited for its first delivery.
    pub longest_wait_ms: u64,
    /// The groups of a stream whose new filter matches no stored event, each with the number of
    /// events that its old one matches.
    pub starved: BTreeMap<String, u64>,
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

impl Usage {
    /// Forgets the builds that a newer one has replaced. A replica's next build may run on a copy
    /// with another name.
    pub fn drop_replaced_clients(&mut self) {
        let running: BTreeSet<_> = (self.copies.iter().chain([&self.own]))
            .flat_map(|queue| &queue.clients)
            .filter(|client| client.connected)
            .map(service)
            .collect();
        let running_here: BTreeSet<_> =
            self.own.clients.iter().filter(|client| client.connected).map(service).collect();
        self.own.drop_replaced_clients(&running_here);
        for copy in &mut self.copies {
            copy.drop_replaced_clients(&running);
        }
    }
}

/// Returns the name, the role and the group of a client.
fn service(client: &wire::SchemaClient) -> [String; 3] {
    [&client.client, &client.role, &client.group].map(String::clone)
}

impl ContractUsage {
    /// Drops each stopped client whose service is `running`, or whose group has had another consumer
    /// since.
    fn drop_replaced_clients(&mut self, running: &BTreeSet<[String; 3]>) {
        let mut last_of_group: BTreeMap<String, u64> = BTreeMap::new();
        for client in
            self.clients.iter().filter(|it| !it.group.is_empty() && it.client != COMMAND_LINE)
        {
            let seen_ms = if client.connected { u64::MAX } else { client.last_seen_ms };
            let last_ms = last_of_group.entry(client.group.clone()).or_default();
            *last_ms = seen_ms.max(*last_ms);
        }
        self.clients.retain(|client| {
            let has_successor = running.contains(&service(client))
                || last_of_group.get(&client.group).is_some_and(|it| *it > client.last_seen_ms);
            !(client.stopped && has_successor)
        });
    }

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
