//! The contracts that clients have described because the broker does not know their fingerprints.
//!
//! The fingerprint is only the client's claim, so a description applies to its own connection alone,
//! and ends with it. Connections that send the same descriptors share the compiled contract.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{ContractVersion, Registry};
use crate::{Contract, Fingerprint};

/// The memory for the descriptions of all connections, and of one. Further ones are ignored.
const BYTES_MAX: usize = 8 << 20;
const CONNECTION_BYTES_MAX: usize = 2 << 20;

/// The memory of a connection's entry, and that of a contract without its tables.
const ENTRY_BYTES: usize = 128;
const CONTRACT_BYTES: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct Unregistered(Mutex<Described>);

#[derive(Debug, Default)]
struct Described {
    connections: HashMap<u64, Connection>,
    /// Each contract with its number of entries, by the hash of its descriptors.
    shared: HashMap<Fingerprint, (Arc<ContractVersion>, usize)>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Connection {
    /// By declared fingerprint. `None` stands for descriptors that were unusable or did not fit.
    entries: HashMap<Fingerprint, Option<Arc<ContractVersion>>>,
    bytes: usize,
}

impl Unregistered {
    fn lock(&self) -> MutexGuard<'_, Described> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Described {
    fn has_room(&self, connection: u64, bytes: usize) -> bool {
        let own = self.connections.get(&connection).map_or(0, |connection| connection.bytes);
        self.bytes + bytes <= BYTES_MAX && own + bytes <= CONNECTION_BYTES_MAX
    }

    fn lacks(&self, connection: u64, declared: &Fingerprint) -> bool {
        let known = self.connections.get(&connection);
        known.is_none_or(|known| !known.entries.contains_key(declared))
            && self.has_room(connection, ENTRY_BYTES)
    }

    /// Returns the shared copy of a contract for a new entry, or `None` if it does not fit.
    fn share(&mut self, connection: u64, contract: Contract) -> Option<Arc<ContractVersion>> {
        let bytes = memory_bytes(&contract);
        if !self.shared.contains_key(contract.fingerprint()) {
            if !self.has_room(connection, bytes + ENTRY_BYTES) {
                return None;
            }
            self.bytes += bytes;
        }
        self.connections.entry(connection).or_default().bytes += bytes;

        let (shared, entries) = self.shared.entry(*contract.fingerprint()).or_insert_with(|| {
            (Arc::new(ContractVersion { version: 0, registered_at: 0, contract }), 0)
        });
        *entries += 1;
        Some(Arc::clone(shared))
    }

    fn release(&mut self, contract: &Contract) {
        let Some((_, entries)) = self.shared.get_mut(contract.fingerprint()) else { return };
        *entries -= 1;
        if *entries == 0 {
            self.shared.remove(contract.fingerprint());
            self.bytes -= memory_bytes(contract);
        }
    }
}

fn memory_bytes(contract: &Contract) -> usize {
    CONTRACT_BYTES + contract.table_bytes()
}

impl Registry {
    /// Whether [`Registry::describe`] would record a description, so that compiling it is worthwhile.
    #[must_use]
    pub fn wants_description(&self, connection: u64, declared: &Fingerprint) -> bool {
        self.unregistered.lock().lacks(connection, declared)
    }

    /// Records what a connection means by a fingerprint: the result of [`Contract::from_descriptors`].
    /// Only its first description counts.
    pub fn describe(&self, connection: u64, declared: Fingerprint, contract: Option<Contract>) {
        let mut described = self.unregistered.lock();
        if !described.lacks(connection, &declared) {
            return;
        }
        let shared = contract.and_then(|contract| described.share(connection, contract));
        described.bytes += ENTRY_BYTES;
        let own = described.connections.entry(connection).or_default();
        own.bytes += ENTRY_BYTES;
        own.entries.insert(declared, shared);
    }

    /// Returns the version of `queue` that a connection has declared. If the queue lacks it, returns
    /// the contract that the connection has described, which has the version number 0.
    #[must_use]
    pub fn declared_version(
        &self,
        connection: u64,
        queue: &str,
        declared: &[u8],
    ) -> Option<Arc<ContractVersion>> {
        let declared: &Fingerprint = declared.try_into().ok()?;
        if let Some(known) = self.get(queue).and_then(|it| it.by_fingerprint(declared).cloned()) {
            return Some(known);
        }
        self.unregistered.lock().connections.get(&connection)?.entries.get(declared)?.clone()
    }

    /// Frees the descriptions of a closed connection.
    pub fn forget_descriptions(&self, connection: u64) {
        let mut described = self.unregistered.lock();
        let Some(closed) = described.connections.remove(&connection) else { return };
        described.bytes -= closed.entries.len() * ENTRY_BYTES;
        for version in closed.entries.into_values().flatten() {
            described.release(&version.contract);
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use qwerq_proto::wire;

    use super::*;

    fn contract(name: &str) -> Option<Contract> {
        let message = wire::TypeDescriptor { name: name.to_owned(), ..Default::default() };
        let descriptors = wire::Descriptors { messages: vec![message], ..Default::default() };
        Contract::from_descriptors(&descriptors.encode_to_vec())
    }

    fn fingerprint(number: u64) -> Fingerprint {
        std::array::from_fn(|index| number.to_le_bytes()[index % 8])
    }

    #[test]
    fn a_description_applies_only_to_its_connection() {
        let registry = Registry::new();
        registry.describe(1, [7; 32], contract("A"));
        registry.describe(2, [7; 32], contract("B"));
        let name = |connection| {
            let version = registry.declared_version(connection, "q", &[7; 32])?;
            Some(version.contract.message_type().to_owned())
        };
        assert_eq!([1, 2, 3].map(name), [Some("A".to_owned()), Some("B".to_owned()), None]);
    }

    #[test]
    fn descriptions_are_bounded_and_freed_with_their_connections() {
        let registry = Registry::new();
        for connection in 0..6 {
            for number in 0..600 {
                let name = format!("M{connection}_{number}");
                registry.describe(connection, fingerprint(number), contract(&name));
            }
        }
        let is_kept = |connection, number| {
            registry.declared_version(connection, "q", &fingerprint(number)).is_some()
        };
        assert!(is_kept(0, 0) && !is_kept(0, 599), "one connection cannot fill the cache");
        assert!(is_kept(1, 0) && !is_kept(5, 0));
        assert!(registry.unregistered.lock().bytes <= BYTES_MAX);

        (0..6).for_each(|connection| registry.forget_descriptions(connection));
        let described = registry.unregistered.lock();
        assert_eq!((described.bytes, described.shared.len()), (0, 0));
    }
}
