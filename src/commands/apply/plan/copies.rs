//! Loads who uses the copies of a queue, which `create_named` has made. Each copy gets the queue's
//! new contract at its next startup, so its clients and messages meet that contract too.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use qwerq::{Client, ErrorCode};
use qwerq_proto::wire;

use super::usage::remove_replaced_builds;
use super::{Run, Usage};
use crate::broker::setup::pipelined;
use crate::commands::contract::stored_counts;

impl Usage {
    /// Returns the usage of each copy that has clients or messages.
    pub(super) async fn of_copies(
        &self,
        run: &Run<'_>,
        client: &Client,
        names: &[String],
    ) -> Result<Vec<(String, Usage)>, qwerq::Error> {
        let mut listed = Vec::new();
        for clients in pipelined(names.iter().map(|name| client.schema_clients(name))).await {
            listed.push(unless_deleted(clients)?.unwrap_or_default());
        }

        // A replica's next build may run on a copy with another name.
        let mut services = BTreeSet::new();
        let all = listed.iter().flatten().chain(&self.clients);
        let running: Vec<_> = all
            .filter(|it| it.connected && services.insert((&it.client, &it.role, &it.group)))
            .cloned()
            .collect();
        for clients in &mut listed {
            clients.extend(running.iter().cloned());
            remove_replaced_builds(clients);
            clients.truncate(clients.len() - running.len());
        }

        let loads = names.iter().zip(listed).map(|(name, it)| self.of_copy(run, client, name, it));
        let mut copies = Vec::new();
        for (name, loaded) in names.iter().zip(pipelined(loads).await) {
            copies.extend(unless_deleted(loaded)?.flatten().map(|usage| (name.clone(), usage)));
        }
        Ok(copies)
    }

    /// The versions of the result have the copy's numbers. Its active version is that of the declared
    /// queue, even if the copy is behind, because only what the file changes counts.
    async fn of_copy(
        &self,
        run: &Run<'_>,
        client: &Client,
        name: &str,
        mut clients: Vec<wire::SchemaClient>,
    ) -> Result<Option<Usage>, qwerq::Error> {
        clients.retain(|it| it.contract != self.candidate.contract.fingerprint()[..]);
        let counts = if self.counts.is_some() { stored_counts(client, name).await? } else { None };
        let mut used: BTreeSet<u32> = clients.iter().map(|it| it.version).collect();
        used.extend(counts.iter().flat_map(|counts| &counts.versions).map(|it| it.version));
        if used.is_empty() {
            return Ok(None);
        }

        let versions = client.schema_versions(name).await?;
        let before = &self.versions[&self.active];
        let same = versions.iter().find(|it| it.fingerprint == before.contract.fingerprint()[..]);
        let next = versions.last().map_or(1, |last| last.version + 1);
        let active = same.map_or(next, |same| same.version);

        let mut compiled = BTreeMap::from([(active, Rc::clone(before))]);
        for version in versions.iter().map(|it| it.version) {
            if version != active
                && used.contains(&version)
                && let Ok(typed) =
                    run.compiled.stored_contract(&run.broker.get(name, version).await?)
            {
                compiled.insert(version, typed);
            }
        }

        Ok(Some(Usage {
            candidate: Rc::clone(&self.candidate),
            active,
            versions: compiled,
            retired: versions.iter().filter(|it| it.retired).map(|it| it.version).collect(),
            clients,
            forgot_clients: self.forgot_clients,
            counts,
            copies: Vec::new(),
            unlisted_copies: 0,
        }))
    }
}

/// A replica may delete its copy at any moment.
fn unless_deleted<T>(outcome: Result<T, qwerq::Error>) -> Result<Option<T>, qwerq::Error> {
    match outcome {
        Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => Ok(None),
        outcome => outcome.map(Some),
    }
}
