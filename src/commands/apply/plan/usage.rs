//! Loads who uses a queue whose contract changes, and the versions that they use.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use qwerq::SchemaVersion;
use qwerq_contracts::compatibility::{OtherVersion, ReusedNumber};
use qwerq_proto::{COMMAND_LINE, wire};

use super::{Planner, Run, Typed};
use crate::commands::contract::stored_counts;

/// The clients and stored messages that a new contract meets.
#[derive(Debug)]
pub(in crate::commands::apply) struct Usage {
    /// The file's contract.
    pub(in crate::commands::apply) candidate: Rc<Typed>,
    /// The number of the active version.
    pub(in crate::commands::apply) active: u32,
    /// The active version, and those of the clients and the counted messages.
    pub(super) versions: BTreeMap<u32, Rc<Typed>>,
    pub(super) retired: BTreeSet<u32>,
    /// The known clients that were not generated from the candidate.
    pub(in crate::commands::apply) clients: Vec<wire::SchemaClient>,
    /// Whether the broker had to forget clients.
    pub(super) forgot_clients: bool,
    /// The stored messages by version, unless the token may not count them.
    pub(in crate::commands::apply) counts: Option<wire::SchemaCounts>,
    /// The same for each copy of the queue, by name.
    pub(in crate::commands::apply) copies: Vec<(String, Usage)>,
    /// The number of further copies, which the token may not look at.
    pub(in crate::commands::apply) unlisted_copies: u64,
}

impl Usage {
    /// Returns one of the loaded versions.
    pub(in crate::commands::apply) fn version(&self, number: u32) -> Option<&Typed> {
        self.versions.get(&number).map(Rc::as_ref)
    }

    pub(in crate::commands::apply) fn active_version(&self) -> &Typed {
        &self.versions[&self.active]
    }

    /// Returns the version that a client is judged by: its own, or else the active one.
    pub(in crate::commands::apply) fn version_of(&self, client: &wire::SchemaClient) -> u32 {
        if self.versions.contains_key(&client.version) { client.version } else { self.active }
    }

    /// Whether the broker refuses the publishers and callers of a version.
    pub(in crate::commands::apply) fn is_retired(&self, version: u32) -> bool {
        self.retired.contains(&version)
    }

    /// Returns the numbers that the candidate reuses, with the clients that this affects.
    pub(in crate::commands::apply) fn reused_numbers(&self) -> Vec<ReusedNumber> {
        let candidate = &self.candidate.contract;
        let active = &self.active_version().contract;
        let mut reused = Vec::new();
        for (&version, typed) in self.versions.iter().filter(|(it, _)| **it != self.active) {
            let is_retired = self.is_retired(version);
            let other = OtherVersion { version, contract: &typed.contract, is_retired };
            reused.extend(other.reused_numbers(candidate, active, &self.clients));
        }
        reused
    }
}

impl Planner<'_> {
    /// Returns `None` if there is no broker or no active version.
    /// `known` is the number of the file's contract if it is among the `versions`.
    pub(super) async fn usage(
        &self,
        run: &Run<'_>,
        versions: &[SchemaVersion],
        known: Option<u32>,
    ) -> Result<Option<Usage>, qwerq::Error> {
        let queue = &self.wanted.name;
        let active = self.found.and_then(|found| found.info.contract.as_ref());
        let (Some(client), Some(active), Some(candidate), Some(before)) =
            (run.broker.client(), active, &self.contract, &self.contract_before)
        else {
            return Ok(None);
        };
        let wire::SchemaClients { mut clients, forgot_clients, copies, unlisted_copies } =
            client.known_clients(queue).await?;
        remove_replaced_builds(&mut clients);
        clients.retain(|it| {
            Some(it.version) != known && it.contract != candidate.contract.fingerprint()[..]
        });

        let counts = stored_counts(client, queue).await?;
        let mut used: BTreeSet<u32> = clients.iter().map(|it| it.version).collect();
        used.extend(counts.iter().flat_map(|counts| &counts.versions).map(|it| it.version));

        let mut compiled = BTreeMap::from([(active.version, Rc::clone(before))]);
        for version in versions.iter().map(|it| it.version) {
            if version != active.version
                && used.contains(&version)
                && let Ok(typed) =
                    run.compiled.stored_contract(&run.broker.get(queue, version).await?)
            {
                compiled.insert(version, typed);
            }
        }

        let mut usage = Usage {
            candidate: Rc::clone(candidate),
            active: active.version,
            versions: compiled,
            retired: versions.iter().filter(|it| it.retired).map(|it| it.version).collect(),
            clients,
            forgot_clients,
            counts,
            copies: Vec::new(),
            unlisted_copies,
        };
        usage.copies = usage.of_copies(run, client, &copies).await?;
        Ok(Some(usage))
    }
}

/// Removes the stopped clients that will not return: the command line, and each build whose service
/// is connected in the same role and group. The broker does the same.
pub(super) fn remove_replaced_builds(clients: &mut Vec<wire::SchemaClient>) {
    let service = |it: &wire::SchemaClient| (it.client.clone(), it.role.clone(), it.group.clone());
    let running: BTreeSet<_> = clients.iter().filter(|it| it.connected).map(service).collect();
    clients
        .retain(|it| it.connected || it.client != COMMAND_LINE && !running.contains(&service(it)));
}
