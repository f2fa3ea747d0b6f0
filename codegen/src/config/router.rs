//! The `[[queue]]` tables that declare a job router with `jobs`.
//!
//! Such a table applies to every job type. A table that names one job's queue overrides it.

use std::collections::BTreeSet;

use qwerq_proto::{excerpt, router};

use super::table::{ConfigError, Table};
use super::{Carried, Config, QueueConfig};
use crate::routers::Routers;
use crate::service::default_prefix;

/// A `[[queue]]` table with `jobs`.
#[derive(Debug, Clone)]
pub(super) struct RouterTable {
    /// Its index among all `[[queue]]` tables.
    index: usize,
    /// The prefix of its queue names.
    name: String,
    service: String,
}

/// Returns whether the table declares a router, and reports the keys that a router cannot have.
pub(super) fn check_keys(table: &mut Table<'_, '_>) -> bool {
    if !table.has("jobs") {
        return false;
    }
    let types_help = "remove it; each rpc defines the message and result of its job";
    for (key, help) in [
        ("message", types_help),
        ("reply", types_help),
        ("result", types_help),
        ("service", "keep `jobs` for durable jobs, or `service` for calls"),
        (
            "schedule",
            "put it below a [[queue]] that names one job type, such as `name = \"photos.erase\"`",
        ),
    ] {
        if table.has(key) {
            table.note(table.span.start, format!("`{key}` cannot be used with `jobs`"), help);
        }
    }
    true
}

/// Collects the tables that are flagged as routers, and reports routers that share a name.
pub(super) fn tables(
    queues: &[(QueueConfig, bool)],
    mistakes: &mut Vec<ConfigError>,
) -> Vec<RouterTable> {
    let mut routers: Vec<RouterTable> = Vec::new();
    for (index, (queue, is_router)) in queues.iter().enumerate() {
        let (Some(Carried::Service(service)), true) = (&queue.carried, is_router) else { continue };
        let name = match &queue.name {
            Some(name) => name.get_ref().clone(),
            None => default_prefix(service.get_ref()),
        };
        if routers.iter().any(|other| other.name == name) {
            mistakes.push(ConfigError {
                at: service.span().start,
                what: format!("the router `{}` is declared twice", excerpt(&name)),
                help: "join the two tables, or give one another `name`".to_owned(),
            });
        }
        routers.push(RouterTable { index, name, service: service.get_ref().clone() });
    }
    routers
}

impl Config {
    /// Returns the name of the router that the `[[queue]]` with this index declares, if any.
    #[must_use]
    pub fn router_name(&self, table: usize) -> Option<&str> {
        self.routers.iter().find(|router| router.index == table).map(|router| router.name.as_str())
    }

    /// Returns the service of the router that the `[[queue]]` with this index declares, if any.
    pub(crate) fn router_service(&self, table: usize) -> Option<&str> {
        let router = self.routers.iter().find(|router| router.index == table)?;
        Some(&router.service)
    }

    /// Returns the table of the router that `queue` belongs to, judging by its name alone.
    #[must_use]
    pub fn router_table(&self, queue: &str) -> Option<&QueueConfig> {
        let (name, _) = router::split(queue)?;
        let router = self.routers.iter().find(|router| router.name == name)?;
        Some(&self.queues[router.index])
    }

    /// Like [`Config::without_records`], for those of `jobs` whose router is declared here.
    #[must_use]
    pub fn jobs_without_records(&self, jobs: &Routers) -> BTreeSet<String> {
        let lacks_records = |queue: &&String| {
            let Some(router) = self.router_table(queue) else { return false };
            let is_named = |table: &&QueueConfig| {
                table.name.as_ref().is_some_and(|name| name.get_ref() == *queue)
            };
            let mut tables = self.queues.iter().filter(is_named).chain([router]);
            tables.find_map(QueueConfig::keeps_records) != Some(true)
        };
        jobs.keys().filter(lacks_records).cloned().collect()
    }
}
