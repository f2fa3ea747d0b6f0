//! Sends the edits of all plans to the broker as DEFINE requests.
//!
//! The broker commits each request as a whole. Queues that `dead_letter_queue` links travel together,
//! because either may be valid only with the other's change.

use std::collections::BTreeMap;

use prost::Message as _;
use qwerq_proto::{ErrorCode, queue_option, wire};

use super::plan::{Plan, Run};
use crate::broker::setup::{Found, pipelined};

/// A request takes no further queues from this size on, so that it fits into a frame.
const BYTES_MAX: usize = 4 << 20;

/// A request takes no further unlinked queues from this number on, so that it is answered in time.
const QUEUES_MAX: usize = 16;

/// One request, with the index of the plan of each edit that it is sent for.
#[derive(Default)]
struct Request {
    define: wire::Define,
    plans: Vec<Option<usize>>,
}

impl Request {
    fn add(&mut self, index: Option<usize>, plan: &Plan) {
        let mut edit = plan.edit.clone();
        if let Some((contract, files)) = edit.contract.as_mut().zip(plan.files.as_ref()) {
            let all = &mut self.define.files;
            let position = all.iter().position(|known| known == files).unwrap_or_else(|| {
                all.push(files.clone());
                all.len() - 1
            });
            contract.files = u32::try_from(position).expect("a request has few files");
        }
        self.define.queues.push(edit);
        self.plans.push(index);
    }
}

/// Sends the plans that change something, and returns the verdicts with the index of their plan.
/// Returns `None` if another client has changed one of the queues since it was read.
pub(super) async fn send(
    run: &Run<'_>,
    plans: &[Plan],
    found: &Found,
    dry_run: bool,
) -> Result<Option<Vec<(usize, wire::QueueVerdict)>>, qwerq::Error> {
    let mut requests = pack(plans, found, dry_run);
    for Request { define, .. } in &mut requests {
        define.dry_run = dry_run;
        define.is_rehearsal = dry_run && !run.is_dry;
    }
    let replies =
        pipelined(requests.iter().map(|request| run.broker.define(&request.define))).await;

    let mut verdicts = Vec::new();
    for (request, reply) in requests.iter().zip(replies) {
        let reply = match reply {
            Err(error) if error.code() == Some(ErrorCode::DefinitionChanged) => return Ok(None),
            reply => reply?,
        };
        // The dry run has passed, so something has happened since.
        if reply.refused && !dry_run && run.broker.client().is_some() {
            return Ok(None);
        }
        let pairs = request.plans.iter().zip(reply.verdicts);
        verdicts.extend(pairs.filter_map(|(index, verdict)| Some(((*index)?, verdict))));
    }
    Ok(Some(verdicts))
}

/// Packs the edits into requests. A linked set that is too large for one is split after its dead
/// letter queues. A dry run does not change those, so it repeats them in each part.
fn pack(plans: &[Plan], found: &Found, dry_run: bool) -> Vec<Request> {
    let mut requests: Vec<Request> = Vec::new();
    for set in linked_sets(plans, found) {
        let is_target =
            |index: &usize| set.iter().any(|source| plans[*source].target() == plans[*index].queue);
        let (targets, sources): (Vec<usize>, Vec<usize>) =
            set.iter().partition(|index| is_target(index));
        let is_full = |last: &Request| {
            last.plans.len() >= QUEUES_MAX || last.define.encoded_len() >= BYTES_MAX
        };
        let mut request = requests.pop_if(|last| !is_full(last)).unwrap_or_default();
        for &index in &targets {
            request.add(Some(index), &plans[index]);
        }
        for index in sources {
            if request.define.encoded_len() >= 2 * BYTES_MAX {
                requests.push(std::mem::take(&mut request));
                for &target in targets.iter().filter(|_| dry_run) {
                    request.add(None, &plans[target]);
                }
            }
            request.add(Some(index), &plans[index]);
        }
        requests.push(request);
    }
    requests
}

/// Groups the indexes of the plans with an edit by the links between their queues, both before and
/// after the run.
fn linked_sets(plans: &[Plan], found: &Found) -> Vec<Vec<usize>> {
    fn root<'a>(parents: &BTreeMap<&str, &'a str>, queue: &'a str) -> &'a str {
        parents.get(queue).map_or(queue, |parent| root(parents, parent))
    }
    let before = found
        .all()
        .filter_map(|it| Some((&*it.info.name, queue_option::dead_letter_queue(&it.options)?)));
    let after = plans.iter().map(|plan| (&*plan.queue, plan.target()));
    let mut parents = BTreeMap::new();
    for (source, target) in before.chain(after).filter(|(_, target)| !target.is_empty()) {
        let (source, target) = (root(&parents, source), root(&parents, target));
        if source != target {
            parents.insert(source, target);
        }
    }

    let mut sets: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, plan) in plans.iter().enumerate().filter(|(_, plan)| plan.has_edit()) {
        sets.entry(root(&parents, &plan.queue)).or_default().push(index);
    }
    let mut sets: Vec<_> = sets.into_values().collect();
    sets.sort();
    sets
}
