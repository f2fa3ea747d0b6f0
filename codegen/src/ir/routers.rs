//! Groups job types into routers, and names both.

use std::collections::BTreeMap;

use qwerq_proto::router;

use super::QueueContract;
use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    groups::Groups,
    ir::naming::{self, Names},
    settings::Settings,
};

/// Maps the queue of each job type to the full name of its service. Contracts do not record this.
pub type Routers = BTreeMap<String, String>;

/// The members that a router has besides its jobs, in every language.
const ROUTER_MEMBERS: &[&str] = &["pause", "resume", "counts", "implement", "queues"];

/// A service whose rpcs are job types.
pub(crate) struct Router<'s> {
    /// The prefix of its queue names, such as `photos`.
    pub(crate) name: &'s str,
    /// The service's full name. It contains only identifiers and dots.
    pub(crate) service: &'s str,
    /// The snake case name of the client's member.
    pub(crate) words: String,
    /// Sorted by queue. Never empty.
    pub(crate) jobs: Vec<Job>,
    /// The consumer groups that are declared on all of its jobs.
    pub(crate) groups: Vec<&'s str>,
}

/// One job type of a router.
pub(crate) struct Job {
    /// The snake case name of its accessor and handler, which is unique in the router even when
    /// underscores are ignored.
    pub(crate) words: String,
    /// The index of its queue among the client's members.
    pub(crate) member: usize,
}

/// Returns the routers, sorted by name. Each must still [claim its name](Router::claim_name).
pub(super) fn find<'s>(
    contracts: &'s [QueueContract],
    settings: &'s Settings,
    diagnostics: &mut Diagnostics,
) -> Vec<Router<'s>> {
    let mut routers: BTreeMap<&str, Router<'s>> = BTreeMap::new();
    for (member, QueueContract { queue, reply_type, .. }) in contracts.iter().enumerate() {
        let is_job = |service: &&String| reply_type.is_none() && router::is_valid(queue, service);
        let service = settings.routers.get(queue).filter(is_job);
        let (Some(service), Some((name, job))) = (service, router::split(queue)) else { continue };

        let groups: Vec<&str> =
            settings.groups.get(queue).into_iter().flatten().map(String::as_str).collect();
        let router = routers.entry(name).or_insert_with(|| Router {
            name,
            service,
            words: naming::words(name),
            jobs: Vec::new(),
            groups: groups.clone(),
        });
        router.groups.retain(|group| groups.contains(group));
        router.jobs.push(Job { words: naming::words(job), member });
    }
    for router in routers.values_mut() {
        router.name_jobs(diagnostics);
    }
    routers.into_values().collect()
}

/// Returns `groups` plus each router's groups under the router's name, unless a queue has it.
pub(crate) fn with_their_groups(groups: &Groups, routers: &[Router<'_>]) -> Groups {
    let mut all = groups.clone();
    for router in routers.iter().filter(|router| !router.groups.is_empty()) {
        let names = router.groups.iter().map(|group| (*group).to_owned());
        all.entry(router.name.to_owned()).or_insert_with(|| names.collect());
    }
    all
}

impl Router<'_> {
    /// Claims a member name of the client, with a suffix if the router's own name is taken.
    pub(super) fn claim_name(&mut self, names: &mut Names, diagnostics: &mut Diagnostics) {
        let preferred = self.words.clone();
        while !names.take(&self.words, || format!("router {} has that name", self.name)) {
            self.words.push_str("_jobs");
        }
        if self.words != preferred {
            let warning = Diagnostic::warning(format!(
                "the router of {} is emitted as `{}`, because the client has a member \
                 `{preferred}`",
                self.service, self.words
            ));
            diagnostics.push(warning.help("`name` beside `jobs` gives a new router another name"));
        }
    }

    /// Adds a suffix to each job whose name is taken.
    fn name_jobs(&mut self, diagnostics: &mut Diagnostics) {
        let mut names = Names::new(ROUTER_MEMBERS);
        let colliding: Vec<&mut Job> =
            self.jobs.iter_mut().filter(|job| !names.take(&job.words, String::new)).collect();
        for job in colliding {
            let preferred = job.words.clone();
            while !names.take(&job.words, String::new) {
                job.words.push_str("_job");
            }
            diagnostics.push(Diagnostic::warning(format!(
                "job {preferred} of {} is emitted as `{}`, because the router has another member \
                 of that name",
                self.name, job.words
            )));
        }
    }
}
