//! The rows of the Clients page's worker table. All consumers of a connection that have the same
//! role form one row.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_broker::quantity::{count, counted};
use qwerq_http::dashboard::Consumer;
use qwerq_proto::router;

use super::chart::handler_time;
use super::consumer::{self, ConsumerView};

/// Maximum number of names in the summary of a worker's queues.
const NAMES_MAX: usize = 3;

/// One row of the worker table.
pub(super) struct WorkerView {
    pub(super) client: String,
    pub(super) connection: u64,
    pub(super) role: &'static str,
    pub(super) is_silent: bool,
    /// Its queues in a few words, such as `30 queues: photos.*`.
    pub(super) queues: String,
    /// The group of all its consumers, or the number of groups.
    pub(super) group: String,
    pub(super) in_flight: String,
    pub(super) concurrency: String,
    /// The handler time of its slowest queue.
    pub(super) time: String,
    /// Sorted by queue.
    pub(super) consumers: Vec<ConsumerView>,
}

/// Groups consumers into workers, ordered by connection.
pub(super) fn of(consumers: Vec<Consumer>) -> Vec<WorkerView> {
    let mut workers = BTreeMap::<(u64, &'static str), Vec<Consumer>>::new();
    for consumer in consumers {
        workers.entry((consumer.session, consumer.role)).or_default().push(consumer);
    }
    workers.into_iter().map(|((connection, role), all)| view(connection, role, all)).collect()
}

fn view(connection: u64, role: &'static str, mut consumers: Vec<Consumer>) -> WorkerView {
    consumers.sort_by(|one, other| one.queue.cmp(&other.queue));

    // Dead letter handlers take no job slots, so they count only in a worker that has nothing else.
    let mut jobs: Vec<&Consumer> =
        consumers.iter().filter(|consumer| !consumer::handles_dead_letters(consumer)).collect();
    if jobs.is_empty() {
        jobs.extend(&consumers);
    }

    let groups: BTreeSet<&str> =
        jobs.iter().filter_map(|consumer| consumer.group.as_deref()).collect();
    let group = match groups.len() {
        0 | 1 => groups.into_iter().collect(),
        several => format!("{several} groups"),
    };

    WorkerView {
        client: consumers.first().map(|consumer| consumer.client.clone()).unwrap_or_default(),
        connection,
        role,
        is_silent: consumers.iter().any(|consumer| consumer.silent),
        queues: summary(&consumers.iter().map(consumer::source_queue).collect()),
        group,
        in_flight: count(consumers.iter().map(|consumer| consumer.in_flight).sum()),
        concurrency: consumer::concurrency(&jobs),
        time: handler_time(consumers.iter().filter_map(|consumer| consumer.handler_ms).max()),
        consumers: consumers.into_iter().map(ConsumerView::from).collect(),
    }
}

/// Counts and names queues. Those with a common prefix, such as a router's, become one pattern.
fn summary(queues: &BTreeSet<&str>) -> String {
    let mut by_prefix = BTreeMap::<Option<&str>, Vec<&str>>::new();
    for &queue in queues {
        by_prefix.entry(router::split(queue).map(|(prefix, _)| prefix)).or_default().push(queue);
    }

    let mut names = Vec::new();
    for (prefix, members) in by_prefix {
        match prefix {
            Some(prefix) if members.len() > 1 => names.push(format!("{prefix}.*")),
            _ => names.extend(members.into_iter().map(str::to_owned)),
        }
    }
    if names.len() > NAMES_MAX {
        names.truncate(NAMES_MAX);
        names.push("…".to_owned());
    }
    format!("{}: {}", counted(queues.len() as u64, "queue", "queues"), names.join(", "))
}
