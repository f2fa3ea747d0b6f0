//! Tracks the callers and responders of each queue by connection, with the contract that each was
//! generated from.
//!
//! SCHEMA_CLIENTS reports it. The shard (`shard/clients/seen.rs`) has the clients' names, and
//! takes a connection's entries over when it closes.

use qwerq_core::SessionId;
use rustc_hash::FxHashMap;

/// The most queues that are recorded for one connection.
const QUEUES_MAX: usize = 1_000;

/// The maximum number of uses recorded per connection and queue. Uses differ in their contract, and
/// a client has only a few of those.
const USES_MAX: usize = 16;

/// One way in which a connection uses a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CallUse {
    /// True for a responder, false for a caller.
    pub(crate) serves: bool,
    /// The declared contract fingerprint, or `None` if it is absent or malformed.
    pub(crate) contract: Option<[u8; 32]>,
}

/// The uses of all connections, by session and queue.
#[derive(Debug, Default)]
pub(super) struct Uses {
    of: FxHashMap<SessionId, FxHashMap<String, Vec<CallUse>>>,
}

impl Uses {
    pub(super) fn used(&mut self, session: SessionId, queue: &str, serves: bool, contract: &[u8]) {
        let what = CallUse { serves, contract: contract.try_into().ok() };
        let queues = self.of.entry(session).or_default();
        let room = queues.len() < QUEUES_MAX;
        match queues.get_mut(queue) {
            Some(uses) if uses.len() >= USES_MAX || uses.contains(&what) => {}
            Some(uses) => uses.push(what),
            None if room => {
                queues.insert(queue.to_owned(), vec![what]);
            }
            None => {}
        }
    }

    pub(super) fn of_queue(&self, queue: &str) -> Vec<(SessionId, CallUse)> {
        let of_session = |(session, queues): (&SessionId, &FxHashMap<String, Vec<CallUse>>)| {
            let uses: &[CallUse] = queues.get(queue).map_or(&[], Vec::as_slice);
            uses.iter().map(|what| (*session, *what)).collect::<Vec<_>>()
        };
        self.of.iter().flat_map(of_session).collect()
    }

    /// Returns the uses of all queues for which `select` returns a key, each with that key.
    pub(super) fn by<K: Copy>(
        &self,
        select: impl Fn(&str) -> Option<K>,
    ) -> Vec<(SessionId, K, CallUse)> {
        let mut selected = Vec::new();
        #[expect(clippy::iter_over_hash_type, reason = "the caller sorts the uses")]
        for (session, queues) in &self.of {
            for (queue, uses) in queues {
                if let Some(key) = select(queue) {
                    selected.extend(uses.iter().map(|what| (*session, key, *what)));
                }
            }
        }
        selected
    }

    /// Removes and returns all uses of a connection, each with its queue.
    pub(super) fn take(&mut self, session: SessionId) -> Vec<(String, CallUse)> {
        let queues = self.of.remove(&session).unwrap_or_default();
        queues
            .into_iter()
            .flat_map(|(queue, uses)| uses.into_iter().map(move |what| (queue.clone(), what)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_uses_of_a_queue_are_recorded_once() {
        let mut uses = Uses::default();
        for contract in [[7; 32], [7; 32], [8; 32]] {
            uses.used(SessionId(1), "pricing", false, &contract);
        }
        uses.used(SessionId(1), "pricing", true, b"no fingerprint");
        uses.used(SessionId(2), "orders", false, b"");
        assert_eq!(uses.of_queue("pricing").len(), 3);
        assert_eq!(
            uses.of_queue("orders"),
            [(SessionId(2), CallUse { serves: false, contract: None })]
        );
        assert_eq!(uses.take(SessionId(1)).len(), 3);
        assert_eq!(uses.of_queue("pricing"), []);
    }

    #[test]
    fn recorded_queues_per_connection_are_limited() {
        let mut uses = Uses::default();
        (0..QUEUES_MAX + 5)
            .for_each(|number| uses.used(SessionId(1), &format!("q{number}"), false, b""));
        assert_eq!(uses.take(SessionId(1)).len(), QUEUES_MAX);
    }
}
