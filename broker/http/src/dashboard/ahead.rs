//! The summary of a queue's lanes, delayed messages and schedules on its page. Each of them also has a page of its own.

use qwerq_broker::quantity::{count, counted};
use qwerq_proto::controls::lane_name;
use qwerq_proto::{name, op, wire};

use super::time::{Dated, Time};
use super::visit::Visit;

/// Lines of one summary.
const LINES: u32 = 3;

/// The broker reads all messages to count lanes, and this page renews itself. So it counts only a queue that is this small.
const COUNTED_DEPTH_MAX: u64 = 10_000;

pub(super) struct Summary {
    pub(super) title: &'static str,
    /// The page, below that of the queue.
    pub(super) page: &'static str,
    pub(super) words: String,
    pub(super) lines: Vec<Dated>,
}

/// What the broker refuses to list is left out. The page behind the link says why.
pub(super) async fn summaries(visit: &mut Visit, queue: &wire::QueueInfo, is_stream: bool) -> Vec<Summary> {
    let mut all = Vec::new();
    if name::is_dlq(&queue.name) {
        return all;
    }
    if !is_stream {
        all.push(lanes(visit, queue).await);
    }
    all.push(delayed(visit, queue).await);
    all.push(schedules(visit, queue).await);
    all
}

async fn lanes(visit: &mut Visit, queue: &wire::QueueInfo) -> Summary {
    let mut summary = Summary { title: "Lanes", page: "lanes", words: "Open the page to count them.".to_owned(), lines: Vec::new() };
    let request = wire::LaneList { queue: queue.name.clone(), group: String::new(), limit: LINES };
    if queue.depth <= COUNTED_DEPTH_MAX
        && let Ok(wire::Lanes { mut lanes, total, .. }) = visit.try_ask(op::LaneList, &request).await
    {
        lanes.retain(|lane| !lane.name.is_empty());
        summary.words = if lanes.is_empty() { "No message waits in a named lane.".to_owned() } else { counted(total, "lane", "lanes") };
        let line =
            |lane: &wire::Lane| Dated { before: format!("{}: {} waiting", lane_name(&lane.name), count(lane.waiting)), ..Dated::default() };
        summary.lines = lanes.iter().take(LINES as usize).map(line).collect();
    }
    summary
}

async fn delayed(visit: &mut Visit, queue: &wire::QueueInfo) -> Summary {
    let request = wire::PeekDelayed { queue: queue.name.clone(), max: 1, ..wire::PeekDelayed::default() };
    let first = visit.try_ask(op::PeekDelayed, &request).await.unwrap_or_default();
    let line =
        |stored: &wire::StoredMessage| Dated { before: "next due ".to_owned(), time: Time::at(stored.due_at_ms()), ..Dated::default() };
    let words = if queue.delayed == 0 { "No message is delayed.".to_owned() } else { counted(queue.delayed, "message", "messages") };
    Summary { title: "Delayed messages", page: "delayed", words, lines: first.messages.iter().map(line).collect() }
}

async fn schedules(visit: &mut Visit, queue: &wire::QueueInfo) -> Summary {
    let request = wire::ScheduleList { queue: queue.name.clone(), after: String::new() };
    let listed = visit.try_ask(op::ScheduleList, &request).await.unwrap_or_default();
    let line = |schedule: &wire::ScheduleInfo| match schedule.next.first().filter(|_| !schedule.paused) {
        Some(next) => Dated { before: format!("{}: next ", schedule.name), time: Time::short(next.at_ms), ..Dated::default() },
        None => {
            Dated { before: format!("{}: {}", schedule.name, if schedule.paused { "paused" } else { "no next time" }), ..Dated::default() }
        }
    };
    let words = match (listed.schedules.len() as u64, listed.next.is_empty()) {
        (0, _) => "It has no schedule.".to_owned(),
        (all, true) => counted(all, "schedule", "schedules"),
        (some, false) => format!("more than {} schedules", count(some)),
    };
    Summary { title: "Schedules", page: "schedules", words, lines: listed.schedules.iter().take(LINES as usize).map(line).collect() }
}
