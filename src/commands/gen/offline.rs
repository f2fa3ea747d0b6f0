//! Runs `gen` for `init` and `dev`: from the project's files and lock, without a remote broker.

use std::path::Path;

use qwerq_codegen::lock::LOCK;
use qwerq_codegen::routers::Routers;
use qwerq_proto::wire::SchemaRegister;

use super::contracts::Input;
use super::emission::Emission;
use super::folder_locks::FolderLocks;
use super::plan::{self, Plan};
use super::repository::registration;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::Output;

/// A project whose contracts are compiled.
pub(crate) struct Project {
    plan: Plan,
    input: Input,
    /// Whether it has an `[[infer]]` table. Rust's macros need the lock even without an output.
    has_models: bool,
}

impl Project {
    /// `local` is asked for contracts only if the project has neither .proto files nor a lock.
    pub(crate) fn load(config: &Path, local: &BrokerArgs) -> Result<Project, Failure> {
        let config = plan::config(config)?;
        let is_offline = config.from().is_some() || config.folder().join(LOCK).exists();
        let plan = Plan::of_config(&config, is_offline)?;
        let input = plan.contracts(local)?;
        Ok(Project { plan, input, has_models: !config.infer_tables().is_empty() })
    }

    /// Returns the contracts of other projects' queues, which come from the lock.
    pub(crate) fn foreign_contracts(&self) -> Vec<SchemaRegister> {
        let Input { contracts, sources, .. } = &self.input;
        contracts.iter().filter(|it| !sources.contains_key(&it.queue)).map(registration).collect()
    }

    /// Returns the job types among the foreign contracts.
    pub(crate) fn foreign_jobs(&self) -> Routers {
        self.input.own_and_foreign_jobs().1
    }

    /// Writes the outputs and the lock, and reports the changes to `output`.
    pub(crate) fn generate(&self, output: Output) -> Result<(), Failure> {
        if self.plan.targets.is_empty() && !self.has_models {
            return Ok(());
        }
        let mut locks = FolderLocks::acquire(&self.plan);
        Emission::compile(&self.plan, &self.input, false)?.write(&mut locks, output)
    }
}
