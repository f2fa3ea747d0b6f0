//! Where contracts come from: a broker, a folder of .proto files, or the lock.
//!
//! All three sources produce the same representation. Fingerprints of a folder are computed as the
//! registry computes them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use qwerq::{Client, Schema, SourceFile};
use qwerq_codegen::compile::Breach;
use qwerq_codegen::config::Config;
use qwerq_codegen::contract::{ContractSource, TypeSource};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics, Severity};
use qwerq_codegen::folder::{self, SharedFolder, Texts};
use qwerq_codegen::groups::Groups;
use qwerq_codegen::lock::{DeclaredGroups, Lock};
use qwerq_codegen::routers::Routers;
use qwerq_contracts::{Answer, SchemaError, StoredFiles};
use qwerq_proto::wire::SchemaRegister;

use super::repository::registration;
use super::{failure, routers, warn};
use crate::broker::BrokerArgs;
use crate::broker::downloads::Downloads;
use crate::failure::Failure;
use crate::output;

/// The contracts that a run generates code from.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) contracts: Vec<ContractSource>,
    /// All types of a folder.
    pub(super) types: Option<TypeSource>,
    /// The .proto source files of each of the project's own queues. The list is empty for a
    /// contract from a descriptor set.
    pub(super) sources: BTreeMap<String, Texts>,
    pub(super) groups: DeclaredGroups,
    pub(super) routers: Routers,
    /// The lock as it was before the run; empty where there is none.
    pub(super) before: Lock,
    /// When the broker registered each contract. Empty if no broker was asked.
    pub(super) registered_at_ms: BTreeMap<String, u64>,
    /// The queues that had a contract and are still wanted, but whose contract is unavailable.
    pub(super) lost: Vec<String>,
}

impl Input {
    fn new(contracts: Vec<ContractSource>) -> Input {
        Input {
            contracts,
            types: None,
            sources: BTreeMap::new(),
            groups: DeclaredGroups::default(),
            routers: Routers::new(),
            before: Lock::default(),
            registered_at_ms: BTreeMap::new(),
            lost: Vec::new(),
        }
    }

    pub(super) fn has_contract(&self, queue: &str) -> bool {
        self.contracts.iter().any(|contract| contract.queue == queue)
    }

    /// Numbers the contracts as the existing output in `out` does, because each broker counts its
    /// own versions. The code of another contract still differs, at least by its fingerprint.
    pub(super) fn keep_version_numbers(&mut self, out: &Path) {
        let versions = qwerq_codegen::output::contract_versions(out);
        for contract in &mut self.contracts {
            if let Some(version) = versions.get(&contract.queue) {
                contract.version = *version;
            }
        }
    }

    /// Splits the job types into the project's own and those of other projects.
    pub(super) fn own_and_foreign_jobs(&self) -> (Routers, Routers) {
        self.routers.clone().into_iter().partition(|(queue, _)| self.sources.contains_key(queue))
    }

    /// Returns the requests that register the project's own contracts.
    pub(super) fn candidates(&self) -> Vec<SchemaRegister> {
        let of = |contract: &ContractSource| {
            let sources = self.sources.get(&contract.queue).into_iter().flatten();
            SchemaRegister {
                sources: sources
                    .map(|(path, text)| SourceFile { path: path.clone(), text: text.to_string() })
                    .collect(),
                ..registration(contract)
            }
        };
        self.contracts.iter().filter(|it| self.sources.contains_key(&it.queue)).map(of).collect()
    }
}

/// Downloads the active contract and the declared groups of each wanted queue. `lock` has the files
/// and the groups from an earlier run.
pub(super) async fn of_broker(
    broker: &BrokerArgs,
    wants: impl Fn(&str) -> bool,
    lock: &Lock,
) -> Result<Input, Failure> {
    let client = broker.connect().await?;
    let mut versions = client.list_schemas().await?;
    versions.retain(|version| wants(&version.queue));
    let queues = client.list_queues().await?;
    let routers = routers::of_broker(&versions);
    let registered_at_ms =
        versions.iter().map(|version| (version.queue.clone(), version.registered_at_ms)).collect();

    let mut contracts = Vec::new();
    for Schema { version, descriptor_set, .. } in downloads(&client, lock).all(&versions).await? {
        let fingerprint = <[u8; 32]>::try_from(&*version.fingerprint).map_err(|_| {
            Failure::failed(format!("the fingerprint of {} is not 32 bytes long", version.queue))
        })?;
        contracts.push(ContractSource {
            queue: version.queue,
            version: version.version,
            message_type: version.message_type,
            reply_type: Some(version.reply_type).filter(|name| !name.is_empty()),
            result_type: Some(version.result_type).filter(|name| !name.is_empty()),
            fingerprint,
            descriptor_set,
        });
    }

    client.close().await?;
    let mut of_broker = Groups::new();
    for (queue, groups) in &lock.groups.of_broker {
        // A queue with a contract exists, so if it is not listed, the token may not inspect it.
        if contracts.iter().any(|contract| contract.queue == *queue)
            && !queues.iter().any(|listed| listed.name == *queue)
        {
            output::note(format!(
                "note: the token lacks the `check` permission for {queue}, so its groups in \
                 qwerq.lock were not updated"
            ));
            of_broker.insert(queue.clone(), groups.clone());
        }
    }

    // Only declared groups are stable. On other queues consumers create groups, which may be
    // temporary or mistyped.
    let declared = queues.into_iter().filter(|queue| {
        queue.options.as_ref().is_some_and(|options| options.groups() == "declared")
    });
    for queue in declared.filter(|queue| wants(&queue.name) && !queue.groups.is_empty()) {
        of_broker.insert(queue.name, queue.groups.into_iter().map(|group| group.name).collect());
    }

    Ok(Input {
        groups: DeclaredGroups { of_broker, ..DeclaredGroups::default() },
        routers,
        registered_at_ms,
        ..Input::new(contracts)
    })
}

/// Returns the means to download the descriptors that `lock` lacks.
pub(super) fn downloads<'a>(client: &'a Client, lock: &Lock) -> Downloads<'a> {
    Downloads::of_descriptors(client, lock.contracts().iter().map(|it| &it.descriptor_set))
}

/// Loads a directory of .proto files. With `all_types`, it includes types that no queue uses.
/// Version numbers come from `known` if the content matches, and are otherwise 0.
pub(super) fn of_folder(
    dir: &Path,
    includes: &[PathBuf],
    queues: &Config,
    all_types: bool,
    known: &Lock,
) -> Result<Input, Failure> {
    let read = if all_types { SharedFolder::read_with } else { SharedFolder::read_queues };
    let shared = read(dir, includes, queues).map_err(|found| failure(&found))?;
    let routers = queues.routers(&shared.folder);
    Ok(Input { routers, ..of_compiled(shared, all_types, known)? })
}

/// Like `of_folder`, for a directory that is already compiled.
pub(super) fn of_compiled(
    shared: SharedFolder,
    all_types: bool,
    known: &Lock,
) -> Result<Input, Failure> {
    let SharedFolder { folder, sources, .. } = shared;
    warn(&folder.warnings);
    let mut contracts = folder.contracts;
    let mut linked = Linked::default();
    let mut known_files = BTreeSet::new();
    let mut new_files = BTreeSet::new();
    for contract in &mut contracts {
        contract.fingerprint = fingerprint(linked.files(contract)?, contract)?;
        let locked = known.contract(&contract.queue);
        let recorded = locked.filter(|old| old.fingerprint == contract.fingerprint);
        contract.version = recorded.map_or(0, |old| old.version);

        if folder.breaches.is_empty() {
            continue;
        }
        let is_known =
            recorded.is_some() || locked.and_then(sorted_fingerprint) == Some(contract.fingerprint);
        let files = if is_known { &mut known_files } else { &mut new_files };
        files.extend(linked.files(contract)?.names().map(str::to_owned));
    }

    let mut warnings = Vec::new();
    let mut refused = Vec::new();
    for Breach { file, diagnostic } in folder.breaches {
        match (new_files.contains(&file), known_files.contains(&file)) {
            // A broker refuses a new contract with such a file.
            (true, _) => refused.push(diagnostic),
            (false, false) if all_types && folder.types.roots.len() == 1 => {
                refused.push(diagnostic)
            }
            (false, false) if all_types => refused.push(folder::with_exclude(diagnostic)),
            // The file was accepted before this rule existed, or no contract needs it.
            _ => warnings.push(Diagnostic { severity: Severity::Warning, ..diagnostic }),
        }
    }

    warn(&Diagnostics(warnings));
    if !refused.is_empty() {
        return Err(failure(&Diagnostics(refused)));
    }
    let groups = DeclaredGroups { of_config: folder.groups, ..DeclaredGroups::default() };
    Ok(Input { types: all_types.then_some(folder.types), sources, groups, ..Input::new(contracts) })
}

/// Loads the contracts from the lock, and verifies that it has not been edited.
pub(super) fn of_lock(lock: &Lock) -> Result<Input, Failure> {
    let mut linked = Linked::default();
    for contract in lock.contracts() {
        if fingerprint(linked.files(contract)?, contract)? != contract.fingerprint {
            let failure = Failure::failed(format!(
                "qwerq.lock: the fingerprint of {} does not match its descriptors",
                contract.queue
            ));
            return Err(failure.next_step(
                "restore qwerq.lock from version control, or regenerate it with `qwer-q gen`",
            ));
        }
    }
    Ok(Input {
        groups: lock.groups.clone(),
        routers: lock.routers.clone(),
        ..Input::new(lock.contracts().to_vec())
    })
}

/// The fingerprint of each contract.
pub(super) fn fingerprints(contracts: &[ContractSource]) -> Result<Vec<[u8; 32]>, Failure> {
    let mut linked = Linked::default();
    contracts.iter().map(|contract| fingerprint(linked.files(contract)?, contract)).collect()
}

/// Returns the fingerprint that the contract has if the maps in its options are sorted.
pub(super) fn sorted_fingerprint(contract: &ContractSource) -> Option<[u8; 32]> {
    let files = StoredFiles::of_set(contract.descriptor_set.clone()).ok()?;
    files.sorted_fingerprint(&contract.message_type, answer(contract)).ok()
}

/// Links contracts as the registry does. Contracts often share files, which are linked only once.
#[derive(Default)]
pub(super) struct Linked(BTreeMap<usize, Vec<(Bytes, Arc<StoredFiles>)>>);

impl Linked {
    /// Returns whether the contract's descriptors have the fingerprint that it states.
    pub(super) fn is_intact(&mut self, contract: &ContractSource) -> bool {
        let computed = self.files(contract).and_then(|files| fingerprint(files, contract));
        computed == Ok(contract.fingerprint)
    }

    pub(super) fn files(&mut self, contract: &ContractSource) -> Result<&StoredFiles, Failure> {
        self.of_set(&contract.descriptor_set).map_err(|error| refused(contract, &error))
    }

    pub(super) fn of_set(&mut self, set: &Bytes) -> Result<&StoredFiles, SchemaError> {
        let known = self.0.entry(set.len()).or_default();
        // Queues whose messages are in one file share the bytes.
        let at = match known
            .iter()
            .position(|(other, _)| other.as_ptr() == set.as_ptr() || other == set)
        {
            Some(at) => at,
            None => {
                known.push((set.clone(), StoredFiles::of_set(set.clone())?));
                known.len() - 1
            }
        };
        Ok(&known[at].1)
    }
}

fn fingerprint(files: &StoredFiles, contract: &ContractSource) -> Result<[u8; 32], Failure> {
    let computed = files.fingerprint(&contract.message_type, answer(contract));
    computed.map_err(|error| refused(contract, &error))
}

pub(super) fn answer(contract: &ContractSource) -> Answer<'_> {
    Answer::either(contract.reply_type.as_deref(), contract.result_type.as_deref())
}

fn refused(contract: &ContractSource, error: &SchemaError) -> Failure {
    Failure::failed(format!("a broker would refuse the contract of {}: {error}", contract.queue))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_contract_that_protoc_refuses_is_accepted_only_if_locked() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let write = |name: &str, text: &str| {
            fs::write(folder.path().join(name), text).expect("it can be written")
        };
        write("m.proto", "syntax = \"proto3\";\nmessage M {\n  reserved 1 to 5, 3;\n}\n");
        write("qwerq.toml", "[[queue]]\nname = \"orders\"\nmessage = \"M\"\n");
        let config = Config::read(&folder.path().join("qwerq.toml"))
            .expect("it is right")
            .expect("it is there");
        let refused =
            of_folder(folder.path(), &[], &config, true, &Lock::default()).expect_err("it is new");
        assert!(format!("{refused:?}").contains("m.proto:3:20"), "{refused:?}");

        let mut contracts =
            folder::read_with(folder.path(), &[], &config).expect("it has a meaning").contracts;
        contracts[0].fingerprint =
            fingerprint(Linked::default().files(&contracts[0]).expect("it links"), &contracts[0])
                .expect("it has a meaning");
        let served = of_folder(folder.path(), &[], &config, true, &Lock::new(contracts))
            .expect("the lock has it");
        assert_eq!(served.contracts.len(), 1);
    }
}
