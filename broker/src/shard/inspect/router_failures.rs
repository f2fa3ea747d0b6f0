//! Sums the failures of a router's job types by group name, so that an outage is reported although
//! no single job type reaches the threshold.

use std::collections::HashMap;

use qwerq_core::{Group, Millis, Queue};

use super::View;
use crate::shard::lookup::router_of;

/// The sums that one pass over the queues has computed, by router and group. Without them, a pass
/// would take quadratic time in the number of job types.
#[derive(Default)]
pub(in crate::shard) struct RouterFailures(HashMap<(String, String), Sum>);

/// The failures of one group in all job types of a router.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    pub(super) is_outage: bool,
    /// The sum of [`View::long_waits`].
    pub(super) long_waits: u64,
}

impl RouterFailures {
    /// Returns the sum for the router of `queue`. It is empty if the queue is not a job type.
    pub(super) fn of(&mut self, view: &View<'_>, queue: &Queue, group: &Group, now: Millis) -> Sum {
        let Some(router) = router_of(queue) else { return Sum::default() };
        let known = self.0.entry((router.to_owned(), group.name.clone()));
        *known.or_insert_with(|| sum(view, router, &group.name, now))
    }
}

fn sum(view: &View<'_>, router: &str, group: &str, now: Millis) -> Sum {
    let prefix = format!("{router}.");
    let named = view.state.queues_after(&prefix).take_while(|it| it.name.starts_with(&prefix));
    let job_types = named.filter(|queue| router_of(queue) == Some(router));
    let groups: Vec<_> = job_types.filter_map(|queue| Some((queue, queue.group(group)?))).collect();
    Sum {
        is_outage: view.recent_outcomes.is_joint_outage(&groups, now),
        long_waits: groups.iter().map(|(queue, group)| view.long_waits(queue, group, now)).sum(),
    }
}
