//! Merges the items that a plan would print repeatedly. A router's job types share their table and
//! their .proto files, so one edit to either affects them all.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use qwerq_proto::router;

use super::plan::Plan;

/// A plan item, and the other job types of its router that have the same item.
pub(super) struct Shared<'a, T> {
    pub(super) plan: &'a Plan,
    pub(super) item: &'a T,
    /// The name of the router, or empty if the queue is not a job type.
    pub(super) router: &'a str,
    /// The other job types, without the router's name.
    pub(super) others: Vec<&'a str>,
}

/// Merges the items of a router's job types that have the same key, keeping the order of the first
/// ones. An item without a key stays alone.
pub(super) fn merge<'a, T, K: Ord>(
    plans: &'a [Plan],
    items: impl Fn(&'a Plan) -> &'a [T],
    key: impl Fn(&Plan, &T) -> Option<K>,
) -> Vec<Shared<'a, T>> {
    let mut merged: Vec<Shared<'a, T>> = Vec::new();
    let mut positions: BTreeMap<(&str, K), usize> = BTreeMap::new();
    for plan in plans {
        let (router, job) = router::split(&plan.queue).filter(|_| plan.is_job).unwrap_or_default();
        for item in items(plan) {
            let key = plan.is_job.then(|| key(plan, item)).flatten();
            match key.map(|key| positions.entry((router, key))) {
                Some(Entry::Occupied(first)) => {
                    merged[*first.get()].others.push(job);
                    continue;
                }
                Some(Entry::Vacant(position)) => {
                    position.insert(merged.len());
                }
                None => {}
            }
            merged.push(Shared { plan, item, router, others: Vec::new() });
        }
    }
    merged
}

/// The file diffs that a plan has printed.
#[derive(Debug, Default)]
pub(super) struct PrintedDiffs(BTreeSet<String>);

impl PrintedDiffs {
    /// Records a diff, and returns whether it is new. The version numbers in its two header lines
    /// differ between queues, so they do not count.
    pub(super) fn insert(&mut self, diff: &str) -> bool {
        let header = diff
            .lines()
            .take(2)
            .map(|line| line.rsplit_once(" (version ").map_or(line, |(path, _)| path));
        self.0.insert(header.chain(diff.lines().skip(2)).collect::<Vec<_>>().join("\n"))
    }
}
