//! Finds the clients to which a new field's number means something else, as after a rollback.
//!
//! A field that returns under a corrected name looks the same, so that change must be forced.
//! `apply` runs the same check as the broker, so that it also works with a token that may only look.

use std::collections::BTreeMap;

use qwerq_proto::wire;

use super::Difference;
use crate::Contract;
use crate::registry::Side;

/// The id of the finding about a reused number.
pub const REUSED_NUMBER_RULE: &str = "number-reused";

/// The maximum number of clients that a finding names.
const NAMED_MAX: usize = 20;

/// A registered version other than the active one.
#[derive(Debug, Clone, Copy)]
pub struct OtherVersion<'a> {
    /// Its number.
    pub version: u32,
    /// Its compiled contract.
    pub contract: &'a Contract,
    /// Whether the broker refuses its publishers and callers.
    pub is_retired: bool,
}

/// A number that a candidate and another version use for different things.
#[derive(Debug, Clone)]
pub struct ReusedNumber {
    /// The other version.
    pub version: u32,
    /// The two declarations. `written` is that of the other version.
    pub difference: Difference,
    /// The clients of that version that write or read the field, the connected ones first.
    pub clients: Vec<wire::SchemaClient>,
}

impl OtherVersion<'_> {
    /// Returns the numbers that `candidate` adds to `active`, and that one of the `clients` uses
    /// with the meaning that they have in this version.
    #[must_use]
    pub fn reused_numbers(
        self,
        candidate: &Contract,
        active: &Contract,
        clients: &[wire::SchemaClient],
    ) -> Vec<ReusedNumber> {
        // Retiring a version states that its clients were replaced, and refuses its writers.
        let is_gone = |client: &wire::SchemaClient| {
            self.is_retired
                && (!client.connected || matches!(client.role.as_str(), "publish" | "call"))
        };
        let mut users: Vec<_> =
            clients.iter().filter(|it| it.version == self.version && !is_gone(it)).collect();
        users.sort_by_key(|client| !client.connected);
        if users.is_empty() {
            return Vec::new();
        }

        let mut found = Vec::new();
        for side in [Side::Message, Side::Reply] {
            let reused = |reads| candidate.additions(side, active, self.contract, reads).reused;
            let mut by_subset = BTreeMap::new();
            for difference in reused(None) {
                let mut clients = Vec::new();
                for client in &users {
                    // A subset selects fields of the message, not of the reply.
                    let subset = client.reads.as_ref().filter(|_| side == Side::Message);
                    let reads = subset.map(|reads| reads.fields.as_slice());
                    if by_subset.entry(reads).or_insert_with(|| reused(reads)).contains(&difference)
                    {
                        clients.push((*client).clone());
                    }
                }

                let is_new = found.iter().all(|it: &ReusedNumber| it.difference != difference);
                if is_new && !clients.is_empty() {
                    found.push(ReusedNumber { version: self.version, difference, clients });
                }
            }
        }
        found
    }
}

impl ReusedNumber {
    /// Lists the ways to resolve the conflict on `queue`.
    #[must_use]
    pub fn remedy(&self, queue: &str) -> String {
        let version = self.version;
        format!(
            "give it another number in the .proto file, and reserve this one; or return to version \
             {version}; or replace the clients of that version, and run `qwer-q contract retire \
             {queue} --version {version}`"
        )
    }

    /// Describes it as a warning. `now_ms` is the time since 1970.
    #[must_use]
    pub fn warning(&self, queue: &str, now_ms: u64) -> wire::SchemaFinding {
        let named = self.clients.iter().take(NAMED_MAX).map(|client| wire::FindingClient {
            client: client.client.clone(),
            client_version: client.client_version.clone(),
            role: client.role.clone(),
            group: client.group.clone(),
            tokens: client.tokens.clone(),
            breaks: true,
            reads: String::new(),
            connected: client.connected,
            unseen_ms: if client.connected {
                0
            } else {
                now_ms.saturating_sub(client.last_seen_ms)
            },
        });
        let further = self.clients.len().saturating_sub(NAMED_MAX);
        wire::SchemaFinding {
            rule: REUSED_NUMBER_RULE.to_owned(),
            path: self.difference.path.clone(),
            before: self.difference.written.clone(),
            after: self.difference.read.clone(),
            what: format!(
                "Its number may have another meaning for the clients of version {}. If you \
                 have only corrected its name, it is safe to force.",
                self.version
            ),
            instead: self.remedy(queue),
            version: self.version,
            clients: named.collect(),
            further_clients: u32::try_from(further).unwrap_or(u32::MAX),
            ..wire::SchemaFinding::default()
        }
    }
}
