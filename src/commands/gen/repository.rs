//! The queues that a repository declares, each with its compiled contract, for `apply` and
//! `export`.

use std::path::{Path, PathBuf};

use qwerq_codegen::config::{CONFIG, Config};
use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::diagnostic::Diagnostics;
use qwerq_codegen::folder::{self, SharedFolder};
use qwerq_codegen::lock::Lock;
use qwerq_contracts::{Answer, Fingerprint};
use qwerq_proto::wire::SchemaRegister;

use super::contracts;
use crate::broker::predefined::{Predefined, Rules};
use crate::failure::Failure;
use crate::input::text;

#[derive(Debug, Default)]
pub(crate) struct Repository {
    /// qwerq.toml. If it names no contract, the qwerq.toml in its `from` folder follows.
    pub(crate) files: Vec<Config>,
    /// For each `[[queue]]` of the last file: its contracts, which are several for a service.
    pub(crate) contracts: Vec<Vec<(SchemaRegister, Fingerprint)>>,
    /// The folders that the names of .proto files are relative to.
    pub(crate) folders: Vec<PathBuf>,
}

/// Reads a repository's configuration files, without compiling its contracts.
pub(crate) fn read(path: &Path) -> Result<Repository, Diagnostics> {
    let read = |path: &Path| Config::of(path, text::file(path));
    let mut repository = Repository::default();
    let Some(config) = read(path)? else { return Ok(repository) };
    repository.folders = config.from().into_iter().chain(config.includes()).collect();
    let inner = config.from().map(|dir| dir.join(CONFIG));
    let inner = inner.filter(|inner| {
        !config.names_queues() && folder::real_path(inner) != folder::real_path(path)
    });
    let inner =
        inner.map(|inner| read(&inner)).transpose()?.flatten().map(|inner| inner.inside(&config));
    repository.files = std::iter::once(config).chain(inner).collect();
    Ok(repository)
}

/// Returns the request that registers a contract, without its source files.
pub(crate) fn registration(contract: &ContractSource) -> SchemaRegister {
    SchemaRegister {
        queue: contract.queue.clone(),
        descriptor_set: contract.descriptor_set.clone(),
        message_type: contract.message_type.clone(),
        reply_type: contract.reply_type.clone().unwrap_or_default(),
        result_type: contract.result_type.clone().unwrap_or_default(),
        ..SchemaRegister::default()
    }
}

impl Repository {
    /// Uses contracts that are already compiled. `tables` has the index of each one's `[[queue]]`.
    pub(crate) fn adopt(
        &mut self,
        compiled: &[ContractSource],
        tables: &[usize],
    ) -> Result<(), Failure> {
        self.contracts = vec![Vec::new(); tables.iter().max().map_or(0, |last| last + 1)];
        let fingerprints = contracts::fingerprints(compiled)?;
        for ((contract, fingerprint), table) in compiled.iter().zip(fingerprints).zip(tables) {
            self.contracts[*table].push((registration(contract), fingerprint));
        }
        Ok(())
    }

    /// Compiles the contracts. `wrong` converts compiler diagnostics into a failure.
    pub(crate) fn compile(
        &mut self,
        wrong: impl FnOnce(&Diagnostics) -> Failure,
    ) -> Result<(), Failure> {
        let (Some(config), Some(queues)) = (self.files.first(), self.files.last()) else {
            return Ok(());
        };
        self.contracts = vec![Vec::new(); queues.queues().len()];
        let Some((dir, includes)) = self.folders.split_first().filter(|_| queues.names_queues())
        else {
            return Ok(());
        };

        let compiled =
            SharedFolder::read_queues(dir, includes, queues).map_err(|found| wrong(&found))?;
        let tables = compiled.folder.tables.clone();
        let input =
            contracts::of_compiled(compiled, false, &Lock::of_earlier_run(config.folder()))?;
        for ((candidate, contract), table) in
            input.candidates().into_iter().zip(&input.contracts).zip(tables)
        {
            self.contracts[table].push((candidate, contract.fingerprint));
        }
        self.folders = folder::import_dirs(dir, includes, queues);
        Ok(())
    }
}

/// A queue with the fingerprint and the predefined rules of its contract.
pub(crate) type Identity = (String, Vec<u8>, Rules);

/// Returns the identity of each contract that `config` declares in `dir`, in order, without
/// printing warnings.
pub(crate) fn identities(dir: &Path, config: &Config) -> Result<Vec<Identity>, String> {
    let compiled = folder::read_queues(dir, &[], config).map_err(|found| found.to_string())?;
    let fingerprints =
        contracts::fingerprints(&compiled.contracts).map_err(|failure| failure.sentence())?;
    let predefined = Predefined::default();
    let identities = compiled.contracts.iter().zip(fingerprints).map(|(of, fingerprint)| {
        let rules = predefined.of(
            &of.descriptor_set,
            &of.message_type,
            Answer::either(of.reply_type.as_deref(), of.result_type.as_deref()),
        );
        (of.queue.clone(), fingerprint.to_vec(), rules)
    });
    Ok(identities.collect())
}
