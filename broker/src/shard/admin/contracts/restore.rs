//! Compiles the stored contracts at startup.

use std::sync::Arc;

use qwerq_contracts::registry::ContractVersion;
use qwerq_contracts::{Answer, Contract, Fingerprint, SchemaError, StoredFiles};
use qwerq_core::{Queue, SchemaRecord};
use rustc_hash::FxHashMap;

use crate::shard::Fault;
use crate::shard::admin::Planner;

impl Planner<'_> {
    /// Compiles all stored contracts at startup. Each is compiled once, however many queues use it,
    /// and shared files are linked once.
    pub(in crate::shard) fn restore_contracts(&self) -> Result<(), Fault> {
        let mut stored: Vec<(&Queue, &SchemaRecord)> = Vec::new();
        for queue in self.view.state.queues() {
            self.view.deps.policies.set(&queue.name, Some(&queue.options));
            self.view.deps.registry.set_origin(&queue.name, &queue.options.origin);
            stored.extend(queue.schemas().versions().iter().map(|record| (queue, &**record)));
        }

        stored.sort_by(|(_, a), (_, b)| a.files.cmp(&b.files));
        let mut compiled: FxHashMap<Fingerprint, (&[[u8; 32]], Contract)> = FxHashMap::default();
        let mut linked: Option<(&[[u8; 32]], Arc<StoredFiles>)> = None;
        for (queue, record) in stored {
            let fault = |error: SchemaError| Fault::Contract {
                queue: queue.name.to_string(),
                version: record.version,
                reason: error.to_string(),
            };
            let contract = match compiled.get(&record.fingerprint) {
                Some((files, contract))
                    if *files == record.files || !contract.value_rules().depends_on_files() =>
                {
                    contract.clone()
                }
                _ => {
                    let files = match linked.take().filter(|(files, _)| *files == record.files) {
                        Some((_, files)) => files,
                        None => {
                            StoredFiles::link(&self.view.schema_files(record)).map_err(fault)?
                        }
                    };
                    let answer =
                        Answer::either(record.reply_type.as_deref(), record.result_type.as_deref());
                    let contract = files
                        .contract(&record.message_type, answer, record.fingerprint)
                        .map_err(fault)?;
                    linked = Some((&record.files, files));
                    compiled.insert(record.fingerprint, (&record.files, contract.clone()));
                    contract
                }
            };
            let active =
                queue.schemas().active().is_some_and(|active| active.version == record.version);
            let SchemaRecord { version, registered_at, .. } = *record;
            let installed = ContractVersion { version, registered_at, contract };
            self.view.deps.registry.install(&queue.name, installed, active);
            self.view.deps.registry.set_rules(&queue.name, queue.options.rules);
            if queue.schemas().is_retired(record.version) {
                self.view.deps.registry.retire(&queue.name, record.version);
            }
        }
        Ok(())
    }
}
