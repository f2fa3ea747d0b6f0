//! The rows of the overview's table. The job types of a router are folded into one expandable row.

use std::cmp::Reverse;
use std::collections::HashMap;

use qwerq_broker::metrics::QueueStats;
use qwerq_broker::problems::{Checked, worse_first};
use qwerq_broker::quantity::{age, count, counted};
use qwerq_broker::token::Right;
use qwerq_http::dashboard::{ProblemView, RouterTotals};
use qwerq_json::Progress;

use super::visit::Visit;
use super::{chart, pager, running};

/// Maximum number of job types per page whose progress is looked up. Each lookup is a request to
/// the shard.
const PROGRESS_LOOKUPS_MAX: usize = 60;

type CheckedQueue<'a> = (&'a QueueStats, &'a Checked);

/// One queue, or all job types of a router.
pub(super) struct Fold<'a> {
    router: Option<&'a str>,
    queues: Vec<CheckedQueue<'a>>,
}

/// The rows of a [`Fold`].
pub(super) struct Entry {
    pub(super) router: Option<RouterView>,
    pub(super) rows: Vec<Row>,
}

pub(super) struct RouterView {
    pub(super) row: Row,
    /// `paused`, `3 paused`, or empty.
    pub(super) paused: String,
    /// The label, the field in live events, and the value of each count.
    pub(super) counts: [(&'static str, &'static str, String); 5],
    /// The queues of all job types, separated by spaces.
    pub(super) queues: String,
    /// The states whose jobs the visitor may list, each with the text of its link.
    pub(super) job_lists: &'static [(&'static str, &'static str)],
    pub(super) can_pause: bool,
    pub(super) can_resume: bool,
    /// Whether it has more job types than rows.
    pub(super) is_truncated: bool,
}

/// The cells of a queue, or of a router's totals.
#[derive(Default)]
pub(super) struct Row {
    /// Unique on the page. A queue and a router can have the same name.
    pub(super) id: String,
    pub(super) name: String,
    /// The text beside the name, such as the contract.
    pub(super) about: String,
    /// Whether the queue is a job type whose rpc was removed.
    pub(super) has_left_router: bool,
    /// The progress of a job type's oldest running job.
    pub(super) progress: Option<Progress>,
    /// A label with the number of responders, if there are any.
    pub(super) served: String,
    pub(super) worst: Option<ProblemView>,
    /// The queue's other problems.
    pub(super) others: Vec<String>,
    pub(super) oldest_wait: String,
    pub(super) backlog: String,
    /// The sparkline path of the backlog over the last hour.
    pub(super) trend: String,
    pub(super) dead_letters: String,
    /// The number of consumers and responders.
    pub(super) consumers: String,
}

/// Sorts queues that are given in name order, and folds the routers if `folds_routers` is set.
pub(super) fn arrange<'a>(
    mut queues: Vec<CheckedQueue<'a>>,
    sort: &str,
    folds_routers: bool,
) -> Vec<Fold<'a>> {
    let by_backlog = matches!(sort, "backlog" | "depth");
    match sort {
        "name" => {}
        "wait" => queues.sort_by_key(|(queue, _)| Reverse(queue.oldest_wait_ms)),
        _ if by_backlog => queues.sort_by_key(|(queue, _)| Reverse(queue.backlog)),
        _ => queues.sort_by(|(_, one), (_, other)| worse_first(&one.problems, &other.problems)),
    }

    // A router takes the place of its first job type.
    let mut folds = Vec::new();
    let mut index_of = HashMap::new();
    for (queue, checked) in queues {
        let router = queue.router().filter(|_| folds_routers);
        let index = router.map_or(folds.len(), |name| *index_of.entry(name).or_insert(folds.len()));
        if index == folds.len() {
            folds.push(Fold { router, queues: Vec::new() });
        }
        folds[index].queues.push((queue, checked));
    }

    if by_backlog {
        folds.sort_by_cached_key(|fold| {
            Reverse(fold.queues.iter().map(|(queue, _)| queue.backlog).sum::<u64>())
        });
    }
    folds
}

/// Builds the rows of one page.
pub(super) async fn entries(visit: &mut Visit, folds: Vec<Fold<'_>>) -> Vec<Entry> {
    let all = folds.iter().flat_map(|fold| &fold.queues);
    let names: Vec<String> = all.map(|(queue, _)| queue.name.to_string()).collect();
    let mut backlogs = Vec::new();
    for names in names.chunks(pager::ROWS) {
        backlogs.extend(visit.broker().backlog_trends(visit.caller(), names.to_vec()).await);
    }

    let mut backlogs = backlogs.into_iter();
    let mut lookups = 0;
    let mut entries = Vec::new();
    for Fold { router, queues } in folds {
        let backlogs: Vec<_> = backlogs.by_ref().take(queues.len()).collect();
        let mut rows = Vec::new();
        for ((queue, checked), backlog) in queues.iter().zip(&backlogs).take(pager::ROWS) {
            let mut row = queue_row(visit, queue, checked, backlog);
            if router.is_some() {
                let mean_ms = queue.handler_ms.checked_div(queue.settlements).filter(|ms| *ms > 0);
                row.about = mean_ms
                    .map_or_else(String::new, |_| format!("{} each", chart::handler_time(mean_ms)));
            }
            if router.is_some() && queue.in_flight > 0 && lookups < PROGRESS_LOOKUPS_MAX {
                lookups += 1;
                let oldest = running::with_progress(visit, &queue.name).await.into_iter().next();
                row.progress = oldest.map(|job| job.progress);
            }
            rows.push(row);
        }
        let router = router.map(|name| router_view(visit, name, &queues, &backlogs));
        entries.push(Entry { router, rows });
    }
    entries
}

fn queue_row(visit: &Visit, queue: &QueueStats, checked: &Checked, backlog: &[u64]) -> Row {
    let served = checked.responders.filter(|responders| *responders > 0);
    let mut troubles = checked.kinds().map(ProblemView::from);
    let contract = visit.broker().contracts().get(&queue.name);
    let contract = match contract.as_ref().and_then(|contract| contract.active()) {
        Some(active) => format!("{} v{}", active.contract.message_type(), active.version),
        None => "no contract".to_owned(),
    };
    Row {
        id: queue.name.to_string(),
        name: queue.name.to_string(),
        about: contract + if queue.is_stream { " · stream" } else { "" },
        has_left_router: queue.is_former_job,
        progress: None,
        served: served
            .map_or_else(String::new, |responders| format!("served by {}", count(responders))),
        worst: troubles.next(),
        others: troubles.map(|trouble| trouble.text).collect(),
        backlog: count(queue.backlog),
        oldest_wait: wait(queue.oldest_wait_ms),
        trend: chart::trend(backlog),
        dead_letters: count(checked.dead_letters),
        consumers: count(queue.consumers + checked.responders.unwrap_or(0)),
    }
}

fn router_view(
    visit: &Visit,
    name: &str,
    jobs: &[CheckedQueue<'_>],
    backlogs: &[Vec<u64>],
) -> RouterView {
    let totals = RouterTotals::of(jobs.iter().copied());
    let queues: Vec<&str> = jobs.iter().map(|(queue, _)| &*queue.name).collect();
    let may_manage = queues.iter().all(|queue| visit.caller().principal.may(Right::Manage, queue));

    // All histories end now, but those of new job types are shorter.
    let mut backlog = vec![0; backlogs.iter().map(Vec::len).max().unwrap_or(0)];
    for values in backlogs {
        for (sum, value) in backlog.iter_mut().rev().zip(values.iter().rev()) {
            *sum += value;
        }
    }

    RouterView {
        row: Row {
            id: format!("router:{name}"),
            name: name.to_owned(),
            about: counted(totals.jobs, "job type", "job types"),
            worst: totals.troubles.first().cloned(),
            oldest_wait: wait(jobs.iter().filter_map(|(queue, _)| queue.oldest_wait_ms).max()),
            backlog: count(totals.backlog),
            trend: chart::trend(&backlog),
            dead_letters: count(totals.dead_letters),
            consumers: count(totals.consumers),
            ..Row::default()
        },
        paused: match totals.paused {
            0 => String::new(),
            all if all == totals.jobs => "paused".to_owned(),
            some => format!("{} paused", count(some)),
        },
        counts: [
            ("delayed", "delayed", count(totals.delayed)),
            ("ready", "ready", count(totals.ready)),
            ("in flight", "in_flight", count(totals.in_flight)),
            ("retrying", "backing_off", count(totals.backing_off)),
            ("dead", "dead_letters", count(totals.dead_letters)),
        ],
        queues: queues.join(" "),
        job_lists: if queues.iter().all(|queue| visit.may_look(queue)) {
            &[("dead", "Dead jobs"), ("finished", "Finished jobs")]
        } else {
            &[]
        },
        can_pause: may_manage && totals.paused < totals.jobs,
        can_resume: may_manage && totals.paused > 0,
        is_truncated: jobs.len() > pager::ROWS,
    }
}

fn wait(ms: Option<u64>) -> String {
    ms.map_or_else(|| "–".to_owned(), age)
}
