//! Describes the queues that consumers wait for, because they do not exist.

use qwerq_proto::wire;

use super::{Report, remedy};
use crate::metrics::{AwaitedQueue, Stats};
use crate::quantity::age;

/// Returns a problem for each such queue.
pub(crate) fn of_awaited_queues(stats: &Stats) -> impl Iterator<Item = wire::Trouble> {
    stats.awaited_queues.iter().map(|AwaitedQueue { name, client, since_ms }| {
        Report::of_missing_queue("missing-queue", "bad", name)
            .since(*since_ms)
            .text(" ")
            .client(client)
            .text(" has waited for it for ")
            .highlight(age(stats.at_ms.saturating_sub(*since_ms)))
            .end_title(": ")
            .text("a worker handles nothing until all its queues exist. Declare the queue in ")
            .text("qwerq.toml and apply that, or correct its name in the program.")
            .remedy(remedy::plain("apply", "Apply qwerq.toml"))
            .finish()
    })
}
