//! The rules for job routers that depend on their compiled rpcs.

use qwerq_proto::{name, router};
use similar::get_close_matches;

use super::Folder;
use crate::{config::Config, diagnostic::Diagnostic, routers::Routers, service::ServiceQueues};

/// The return type of a job without a result.
pub(super) const NO_RESULT: &str = "google.protobuf.Empty";

/// The minimum similarity, from 0 to 1, for suggesting a job's queue. The prefix always matches.
const SIMILARITY_MIN: f32 = 0.85;

impl Config {
    /// Returns the job types of `folder`, which must have been read with this configuration.
    #[must_use]
    pub fn routers(&self, folder: &Folder) -> Routers {
        let contracts = folder.contracts.iter().zip(&folder.tables);
        contracts
            .filter_map(|(contract, table)| {
                Some((contract.queue.clone(), self.router_service(*table)?.to_owned()))
            })
            .collect()
    }
}

/// Rejects rpcs whose queue names cannot be those of job types.
pub(super) fn check_job_names(queues: &ServiceQueues) -> Result<(), Diagnostic> {
    let mut names = queues.rpcs.iter().map(|rpc| &rpc.queue);
    match names.find(|queue| name::is_dlq(queue) || router::split(queue).is_none()) {
        None => Ok(()),
        Some(queue) => {
            Err(Diagnostic::error(format!("`{queue}` cannot be the queue of a job type"))
                .help("rename the rpc"))
        }
    }
}

/// Declares each router's groups on all of its job types.
pub(super) fn add_groups(folder: &mut Folder, config: &Config) {
    for (contract, table) in folder.contracts.iter().zip(&folder.tables) {
        for group in &config.queues()[*table].groups {
            let groups = folder.groups.entry(contract.queue.clone()).or_default();
            groups.insert(group.name.get_ref().clone());
        }
    }
}

/// Warns about tables that look like the override of a job type, but match no rpc.
pub(super) fn stray_overrides(jobs: &Routers, config: &Config) -> Vec<Diagnostic> {
    let takes_dead_letters = |queue: &String| {
        let mut options = config.queues().iter().flat_map(|table| &table.options);
        options
            .any(|(option, value)| option.name == "dead_letter_queue" && value.get_ref() == queue)
    };
    let known: Vec<&str> = jobs.keys().map(String::as_str).collect();
    let untyped = config.queues().iter().filter(|table| table.carried.is_none());

    let mut warnings = Vec::new();
    for name in untyped.filter_map(|table| table.name.as_ref()) {
        let queue = name.get_ref();
        if config.router_table(queue).is_none()
            || jobs.contains_key(queue)
            || takes_dead_letters(queue)
        {
            continue;
        }
        let help = match get_close_matches(queue.as_str(), &known, 1, SIMILARITY_MIN).first() {
            Some(meant) => format!("did you mean `{meant}`?"),
            None => "if the rpc was removed or renamed, do the same with this table".to_owned(),
        };
        let warning = Diagnostic::warning(format!(
            "`{queue}` matches no rpc of its router, so this table declares a separate queue"
        ));
        warnings.push(Diagnostic { place: Some(config.place(name)), ..warning }.help(help));
    }
    warnings
}
