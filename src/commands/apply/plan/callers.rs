//! Finds the clients that still use an rpc which the file does not declare, as after a rename.
//!
//! The broker does not record which file declared a queue. So an rpc counts as removed only if it
//! resembles the file's own rpcs. Any other may be another team's, and causes no warning.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_codegen::diagnostic::Place;
use qwerq_proto::{COMMAND_LINE, excerpt, router, wire};

use super::owners::is_another_owner;
use super::removed_jobs::former_router;
use crate::broker::setup::{Found, is_rpc, pipelined};
use crate::commands::apply::wanted;

/// Maximum number of clients that a line names.
const NAMES_MAX: usize = 10;

/// The clients that call an undeclared rpc, or publish its jobs.
#[derive(Debug)]
pub(in crate::commands::apply) struct Callers {
    pub(in crate::commands::apply) names: BTreeSet<String>,
    /// The location of the service that had the rpc, if the file declares it.
    pub(in crate::commands::apply) removed_from: Option<Place>,
}

impl Callers {
    /// Formats the names for a line of text.
    pub(in crate::commands::apply) fn list(&self) -> String {
        let shown: Vec<_> =
            self.names.iter().take(NAMES_MAX).map(|name| format!("`{}`", excerpt(name))).collect();
        match self.names.len() - shown.len() {
            0 => shown.join(", "),
            more => format!("{} and {more} more", shown.join(", ")),
        }
    }

    /// Returns the warning for a removed rpc.
    pub(in crate::commands::apply) fn warning(&self, queue: &str) -> String {
        format!(
            "new workers will not serve {queue}, which is used by {}; keep its rpc until `qwer-q \
             contract clients {queue}` shows that they have stopped, then delete the queue",
            self.list()
        )
    }
}

/// Returns the callers of each undeclared rpc that has any, by queue.
pub(in crate::commands::apply) async fn find(
    client: &Client,
    queues: &[wanted::Queue],
    found: &Found,
) -> BTreeMap<String, Callers> {
    let rpcs = undeclared_rpcs(queues, found);
    let lists = pipelined(rpcs.iter().map(|(info, _)| client.schema_clients(&info.name))).await;
    let mut callers = BTreeMap::new();
    for ((info, removed_from), clients) in rpcs.into_iter().zip(lists) {
        let mut names = BTreeSet::new();
        // The queue may have been deleted since the listing, which must not fail the run.
        for known in clients.unwrap_or_default() {
            let is_caller = matches!(known.role.as_str(), "call" | "publish");
            // The run that took a job type out of its router has named its past publishers.
            let is_relevant = known.connected || is_rpc(info);
            if is_caller && is_relevant && known.client != COMMAND_LINE {
                names.insert(known.client);
            }
        }
        if !names.is_empty() {
            callers
                .insert(info.name.clone(), Callers { names, removed_from: removed_from.cloned() });
        }
    }
    callers
}

/// Returns the rpcs that are neither in the file nor another owner's, each with its former service.
pub(in crate::commands::apply) fn undeclared_rpcs<'a>(
    queues: &'a [wanted::Queue],
    found: &'a Found,
) -> Vec<(&'a wire::QueueInfo, Option<&'a Place>)> {
    let owner = queues.first().and_then(|queue| queue.owner.as_deref());
    let declared: BTreeSet<_> = queues
        .iter()
        .filter(|queue| queue.contract.is_some() || queue.has_downloaded_contract)
        .map(|queue| &queue.name)
        .collect();

    let mut rpcs = Vec::new();
    for info in found.queues.values().map(|setup| &setup.info).chain(&found.other_rpcs) {
        let is_foreign = owner.is_some() && is_another_owner(&info.owner, owner);
        if is_foreign || declared.contains(&info.name) {
            continue;
        }
        let removed_from = former_service(queues, found, info);
        if removed_from.is_some() || is_rpc(info) {
            rpcs.push((info, removed_from));
        }
    }
    rpcs
}

/// Returns the location of the declared service or router that seems to have had this queue's rpc.
fn former_service<'a>(
    queues: &'a [wanted::Queue],
    found: &'a Found,
    info: &wire::QueueInfo,
) -> Option<&'a Place> {
    if let Some(setup) = found.queues.get(&info.name)
        && let Some(place) = former_router(queues, found, setup)
    {
        return Some(place);
    }

    let old = info.contract.as_ref().filter(|_| is_rpc(info))?;
    let (old_prefix, old_method) = router::split(&info.name)?;
    for queue in queues.iter().filter(|queue| queue.is_rpc) {
        let (Some(contract), Some((prefix, method))) =
            (&queue.contract, router::split(&queue.name))
        else {
            continue;
        };
        let (new, _) = &contract.value;
        let shares_package = is_same_package(&old.message_type, &new.message_type)
            || is_same_package(&old.reply_type, &new.reply_type);

        let is_sibling_call = prefix == old_prefix && old.router.is_empty();
        let is_renamed_service = method == old_method
            && old.message_type == new.message_type
            && !found.queues.contains_key(&queue.name);
        if shares_package && (is_sibling_call || is_renamed_service) {
            return Some(&queue.place);
        }
    }
    None
}

/// Returns whether two types share a package, other than that of the well-known types.
fn is_same_package(left: &str, right: &str) -> bool {
    let [first, second] =
        [left, right].map(|name| name.rsplit_once('.').map_or("", |(package, _)| package));
    !left.is_empty() && first == second && first != "google.protobuf"
}
