//! Finds the job routers to export, and the settings that their job types share.

use std::collections::BTreeMap;

use qwerq::Schema;
use qwerq_codegen::service::default_prefix;
use qwerq_proto::router;

use crate::broker::setup::Setup;
use crate::commands::toml_keys::{self, Keys};

#[derive(Debug, Clone)]
pub(super) struct Router {
    pub(super) name: String,
    pub(super) service: String,
    /// Sorted by name. Never empty.
    pub(super) queues: Vec<String>,
}

/// Groups the job types among `queues` by their router.
pub(super) fn find(
    queues: &BTreeMap<String, Setup>,
    contracts: &BTreeMap<String, Schema>,
) -> Vec<Router> {
    let mut routers = BTreeMap::new();
    for (queue, setup) in queues.iter().filter(|(queue, _)| contracts.contains_key(*queue)) {
        let service = setup.labels.get(router::LABEL).filter(|it| router::is_valid(queue, it));
        let (Some(service), Some((name, _))) = (service, router::split(queue)) else { continue };
        let new = || Router { name: name.to_owned(), service: service.clone(), queues: Vec::new() };
        routers.entry(name).or_insert_with(new).queues.push(queue.clone());
    }
    routers.into_values().collect()
}

impl Router {
    /// Renders the router's table. `chosen` has the `proto` key of the queues that need one.
    pub(super) fn table(&self, chosen: &BTreeMap<String, String>, settings: Keys) -> String {
        let identity = [
            ("name", Some(&self.name).filter(|name| **name != default_prefix(&self.service))),
            ("jobs", Some(&self.service)),
            ("proto", chosen.get(&self.queues[0])),
        ];
        let identity = identity
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?.as_str().into())));
        let lines = identity
            .chain(settings)
            .map(|(key, value)| format!("{key} = {}\n", toml_keys::written(&value)));
        format!("[[queue]]\n{}", lines.collect::<String>())
    }
}

/// The options of one job type, or of one of its groups.
pub(super) struct JobOptions {
    /// The options that a standalone table would list.
    pub(super) listed: Keys,
    /// All options, including those at their defaults.
    pub(super) all: Keys,
}

impl JobOptions {
    /// Returns the options that most jobs list with the same value, and that the rest can override.
    pub(super) fn shared(jobs: &[JobOptions]) -> Keys {
        let mut shared = Keys::new();
        for option in jobs.iter().flat_map(|job| &job.listed) {
            if !shared.contains(option)
                && jobs.iter().filter(|job| job.listed.contains(option)).count() * 2 > jobs.len()
                && jobs.iter().all(|job| job.all.iter().any(|(key, _)| *key == option.0))
            {
                shared.push(option.clone());
            }
        }
        shared.sort_by_key(|(key, _)| jobs[0].all.iter().position(|(other, _)| other == key));
        shared
    }

    /// Returns the options that this job must set if its router sets `shared`.
    pub(super) fn overrides(mut self, shared: &Keys) -> Keys {
        self.all.retain(|option| match shared.iter().find(|(key, _)| *key == option.0) {
            Some(inherited) => inherited != option,
            None => self.listed.contains(option),
        });
        self.all
    }
}

/// Removes the keys that have the same value in all `tables`, and returns them.
pub(super) fn take_common(tables: &mut [Keys]) -> Keys {
    let mut common = tables.first().cloned().unwrap_or_default();
    common.retain(|key| tables.iter().all(|keys| keys.contains(key)));
    for keys in tables {
        keys.retain(|key| !common.contains(key));
    }
    common
}

/// Returns the groups that all jobs have, and leaves each job only its differences.
pub(super) fn take_common_groups(jobs: &mut [BTreeMap<String, Keys>]) -> BTreeMap<String, Keys> {
    let mut names: Vec<String> = jobs.iter().take(1).flat_map(BTreeMap::keys).cloned().collect();
    names.retain(|name| jobs.iter().all(|groups| groups.contains_key(name)));

    let mut common = BTreeMap::new();
    for name in names {
        let of_job = |groups: &BTreeMap<String, Keys>| JobOptions {
            listed: groups[&name].clone(),
            all: groups[&name].clone(),
        };
        let shared = JobOptions::shared(&jobs.iter().map(of_job).collect::<Vec<_>>());
        for keys in jobs.iter_mut().filter_map(|groups| groups.get_mut(&name)) {
            keys.retain(|key| !shared.contains(key));
        }
        common.insert(name, shared);
    }

    for groups in jobs {
        groups.retain(|name, keys| !keys.is_empty() || !common.contains_key(name));
    }
    common
}
