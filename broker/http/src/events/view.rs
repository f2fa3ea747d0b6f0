//! The JSON types of events and watch requests, as documented in docs/reference/events.md.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use qwerq_broker::metrics::{Activity, QueueStats};
use qwerq_proto::wire;
use serde::{Deserialize, Serialize};

use crate::problem_view::ProblemView;
use crate::router_totals::RouterTotals;

use super::feed::Sample;
use super::rates::QueueRates;

/// Default number of busiest queues in an event.
const TOP_DEFAULT: usize = 50;

/// Maximum number of busiest queues that a client can watch.
const TOP_MAX: usize = 200;

/// Maximum number of queues that a client can watch by name.
const NAMED_MAX: usize = 200;

/// Maximum number of queues whose groups a client can watch.
const WITH_GROUPS_MAX: usize = 10;

/// A client's subscription.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Watch {
    /// How many of the busiest queues to include.
    top: usize,
    /// Queues to include even if they are idle.
    queues: BTreeSet<String>,
    /// Queues to include with their groups. They need not be listed in `queues` too.
    groups: BTreeSet<String>,
    /// Routers whose totals to include.
    routers: BTreeSet<String>,
    #[serde(skip)]
    with_groups: Vec<String>,
}

impl Default for Watch {
    fn default() -> Watch {
        Watch {
            top: TOP_DEFAULT,
            queues: BTreeSet::new(),
            groups: BTreeSet::new(),
            routers: BTreeSet::new(),
            with_groups: Vec::new(),
        }
    }
}

/// A client's message.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    watch: Watch,
}

impl Watch {
    /// Parses a client's message.
    ///
    /// # Errors
    /// Returns a description if the message is malformed or exceeds a limit.
    pub(super) fn parse(text: &str) -> Result<Watch, String> {
        let request: Request = serde_json::from_str(text).map_err(|error| {
            format!("expected {{\"watch\": {{\"top\", \"queues\", \"groups\"}}}}: {error}")
        })?;
        let mut watch = request.watch;
        for (what, value, max) in [
            ("top", watch.top, TOP_MAX),
            ("queues", watch.queues.len(), NAMED_MAX),
            ("groups", watch.groups.len(), WITH_GROUPS_MAX),
            ("routers", watch.routers.len(), NAMED_MAX),
        ] {
            if value > max {
                return Err(format!("`{what}` requests {value}, but at most {max} are allowed"));
            }
        }
        watch.with_groups = watch.groups.iter().cloned().collect();
        Ok(watch)
    }

    /// Queues whose groups are wanted.
    pub(super) fn with_groups(&self) -> &[String] {
        &self.with_groups
    }

    fn names(&self, queue: &QueueStats) -> bool {
        self.queues.contains(&*queue.name) || self.groups.contains(&*queue.name)
    }
}

/// An event for a client.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Event<'a> {
    /// Sent first, and whenever the client has changed what it watches.
    Snapshot(State<'a>),
    /// Sent every second.
    Tick(State<'a>),
    /// A contract's active version has changed.
    Schema { queue: &'a str, version: u32, before: u32 },
    /// The client's message was invalid.
    Error { message: &'a str },
}

/// The part of a sample that the client subscribed to.
#[derive(Serialize)]
pub(super) struct State<'a> {
    at_ms: u64,
    totals: Totals,
    /// The named queues, followed by the busiest.
    queues: Vec<QueueView<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    routers: Vec<RouterView<'a>>,
}

#[derive(Serialize)]
struct RouterView<'a> {
    name: &'a str,
    #[serde(flatten)]
    totals: RouterTotals,
    rates: QueueRates,
}

/// Sums over all queues.
#[derive(Default, Serialize)]
struct Totals {
    queues: usize,
    groups: u64,
    depth: u64,
    backlog: u64,
    bytes: u64,
    ready: u64,
    delayed: u64,
    backing_off: u64,
    in_flight: u64,
    consumers: u64,
    blocked_keys: u64,
    dead_letters: u64,
    /// The number of queues that have a problem.
    troubled: usize,
    storage_full: bool,
    rates: QueueRates,
}

#[derive(Serialize)]
struct QueueView<'a> {
    name: &'a str,
    mode: &'static str,
    depth: u64,
    /// Messages that wait for a group. A stream may keep more than these.
    backlog: u64,
    bytes: u64,
    ready: u64,
    delayed: u64,
    backing_off: u64,
    in_flight: u64,
    blocked_keys: u64,
    consumers: u64,
    /// The number of responders, if the queue accepts calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    responders: Option<u64>,
    /// The fill ratio, from 0 (empty) to 1 (full).
    fill: f64,
    /// Messages in its dead letter queue.
    dead_letters: u64,
    /// Its problems, most severe first.
    troubles: Vec<ProblemView>,
    /// The active contract version, or 0 if there is no contract.
    schema_version: u32,
    rates: QueueRates,
    counts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<Vec<GroupView>>,
}

/// Counters since the broker started.
#[derive(Serialize)]
struct Counts {
    published: u64,
    delivered: u64,
    acked: u64,
    dead_lettered: u64,
}

impl From<Activity> for Counts {
    fn from(activity: Activity) -> Counts {
        let Activity { published, delivered, acked, dead_lettered, .. } = activity;
        Counts { published, delivered, acked, dead_lettered }
    }
}

/// A group of a queue.
#[derive(Serialize)]
pub(super) struct GroupView {
    name: String,
    ack_floor: u64,
    lag: u64,
    in_flight: u64,
    backing_off: u64,
    blocked_keys: u64,
    consumers: u32,
}

impl From<wire::GroupInfo> for GroupView {
    fn from(group: wire::GroupInfo) -> GroupView {
        let wire::GroupInfo {
            name,
            ack_floor,
            lag,
            in_flight,
            backing_off,
            consumers,
            blocked_keys,
            owner: _,
        } = group;
        GroupView { name, ack_floor, lag, in_flight, backing_off, blocked_keys, consumers }
    }
}

impl<'a> State<'a> {
    /// Selects the part of a sample that `watch` asks for. `groups` holds the groups of the queues
    /// in `watch.groups`.
    pub(super) fn of(
        sample: &'a Sample,
        watch: &Watch,
        groups: Vec<(String, Vec<GroupView>)>,
    ) -> State<'a> {
        let queues = &sample.stats.queues;
        let mut groups: BTreeMap<String, Vec<GroupView>> = groups.into_iter().collect();
        let (mut named, mut others): (Vec<usize>, Vec<usize>) =
            (0..queues.len()).partition(|at| watch.names(&queues[*at]));
        if watch.top < others.len() && watch.top > 0 {
            others.select_nth_unstable_by(watch.top - 1, |a, b| by_activity(sample, *a, *b));
        }

        others.truncate(watch.top);
        others.sort_by(|a, b| by_activity(sample, *a, *b));
        named.extend(others);
        let view = |at: usize| {
            let queue = &queues[at];
            QueueView {
                name: &queue.name,
                mode: if queue.is_stream { "stream" } else { "queue" },
                depth: queue.depth,
                backlog: queue.backlog,
                bytes: queue.bytes,
                ready: queue.ready,
                delayed: queue.delayed,
                backing_off: queue.backing_off,
                in_flight: queue.in_flight,
                blocked_keys: queue.blocked_keys,
                consumers: queue.consumers,
                responders: sample.checked[at].responders,
                fill: (queue.fill * 10_000.0).round() / 10_000.0,
                dead_letters: sample.checked[at].dead_letters,
                troubles: sample.checked[at].kinds().map(ProblemView::from).collect(),
                schema_version: queue.schema_version,
                rates: sample.rates[at],
                counts: queue.activity.into(),
                groups: groups.remove(&*queue.name),
            }
        };
        State {
            at_ms: sample.at_ms,
            totals: Totals::of(sample),
            queues: named.into_iter().map(view).collect(),
            routers: watched_routers(sample, watch),
        }
    }
}

fn watched_routers<'a>(sample: &'a Sample, watch: &Watch) -> Vec<RouterView<'a>> {
    let queues = &sample.stats.queues;
    let mut jobs: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, queue) in queues.iter().enumerate() {
        if let Some(router) = queue.router().filter(|router| watch.routers.contains(*router)) {
            jobs.entry(router).or_default().push(at);
        }
    }

    let view = |(name, jobs): (&'a str, Vec<usize>)| {
        let totals = RouterTotals::of(jobs.iter().map(|at| (&queues[*at], &sample.checked[*at])));
        let mut rates = QueueRates::default();
        for at in jobs {
            rates.add(&sample.rates[at]);
        }
        RouterView { name, totals, rates }
    };
    jobs.into_iter().map(view).collect()
}

/// Orders queues by activity, then by depth, both descending, and then by name.
fn by_activity(sample: &Sample, a: usize, b: usize) -> Ordering {
    let busy = |at: usize| {
        let QueueRates { published, delivered, acked, dead_lettered, calls, .. } = sample.rates[at];
        published + delivered + acked + dead_lettered + calls
    };
    let left = &sample.stats.queues[a];
    let right = &sample.stats.queues[b];
    busy(b)
        .total_cmp(&busy(a))
        .then(right.depth.cmp(&left.depth))
        .then_with(|| left.name.cmp(&right.name))
}

impl Totals {
    fn of(sample: &Sample) -> Totals {
        let stats = &sample.stats;
        let mut totals = Totals {
            queues: stats.queues.len(),
            groups: stats.groups,
            in_flight: stats.in_flight,
            consumers: stats.consumers,
            storage_full: stats.storage_full,
            troubled: sample.checked.iter().filter(|checked| !checked.problems.is_empty()).count(),
            ..Totals::default()
        };
        for (queue, rates) in stats.queues.iter().zip(&sample.rates) {
            totals.depth += queue.depth;
            totals.backlog += if queue.holds_dead_letters() { 0 } else { queue.backlog };
            totals.bytes += queue.bytes;
            totals.ready += queue.ready;
            totals.delayed += queue.delayed;
            totals.backing_off += queue.backing_off;
            totals.blocked_keys += queue.blocked_keys;
            totals.dead_letters += if queue.holds_dead_letters() { queue.depth } else { 0 };
            totals.rates.add(rates);
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use qwerq_broker::metrics::Stats;
    use qwerq_broker::problems::{Surroundings, check};

    use super::*;

    fn sample(queues: &[(&str, u64, f64)]) -> Sample {
        let queue = |(name, depth, _): &(&str, u64, f64)| QueueStats {
            name: (*name).into(),
            depth: *depth,
            ..QueueStats::default()
        };
        let rates = |(_, _, published): &(&str, u64, f64)| QueueRates {
            published: *published,
            ..QueueRates::default()
        };
        let stats = Stats { queues: queues.iter().map(queue).collect(), ..Stats::default() };
        Sample {
            at_ms: 0,
            checked: check(&stats.queues, &Surroundings::default()),
            stats,
            rates: queues.iter().map(rates).collect(),
            changes: Vec::new(),
        }
    }

    fn names(sample: &Sample, request: &str) -> Vec<String> {
        let watch = Watch::parse(request).unwrap();
        State::of(sample, &watch, Vec::new())
            .queues
            .iter()
            .map(|queue| queue.name.to_owned())
            .collect()
    }

    #[test]
    fn state_lists_named_queues_and_then_the_busiest() {
        let sample = sample(&[
            ("idle", 0, 0.0),
            ("deep", 9, 0.0),
            ("busy", 1, 50.0),
            ("busier", 0, 70.0),
            ("busy.dlq", 3, 0.0),
        ]);
        for (request, seen) in [
            (r#"{"watch":{"top":2}}"#, vec!["busier", "busy"]),
            (r#"{"watch":{"top":4}}"#, vec!["busier", "busy", "deep", "busy.dlq"]),
            (r#"{"watch":{"top":0,"queues":["idle","gone"]}}"#, vec!["idle"]),
            (r#"{"watch":{"top":1,"groups":["busier"]}}"#, vec!["busier", "busy"]),
            (r#"{"watch":{}}"#, vec!["busier", "busy", "deep", "busy.dlq", "idle"]),
        ] {
            assert_eq!(names(&sample, request), seen, "{request}");
        }
    }

    #[test]
    fn dead_letters_count_for_their_source_queue_and_the_totals() {
        let sample = sample(&[("orders", 1, 0.0), ("orders.dlq", 4, 0.0)]);
        let state = State::of(&sample, &Watch::default(), Vec::new());
        let orders = state.queues.iter().find(|queue| queue.name == "orders").unwrap();
        assert_eq!((orders.dead_letters, state.totals.dead_letters, state.totals.depth), (4, 4, 5));
        assert_eq!((orders.troubles.len(), state.totals.troubled), (1, 1));
    }

    #[test]
    fn invalid_watch_request_names_its_error() {
        let many = format!(
            r#"{{"watch":{{"queues":{:?}}}}}"#,
            (0..=NAMED_MAX).map(|n| n.to_string()).collect::<Vec<_>>()
        );
        for (request, says) in [
            ("hello", "watch"),
            (r#"{"subscribe":1}"#, "subscribe"),
            (r#"{"watch":{"top":201}}"#, "201"),
            (r#"{"watch":{"top":-1}}"#, "-1"),
            (many.as_str(), "at most 200"),
        ] {
            let error = Watch::parse(request).unwrap_err();
            assert!(error.contains(says), "{request}: {error}");
        }
    }
}
