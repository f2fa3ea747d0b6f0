//! Every family of /metrics: its name, its help text and the source of its values.
//!
//! A released name never changes. docs/operations/monitoring.md, docs/grafana-dashboard.json and
//! docs/alerts.yml use the names, and a test compares them.

use std::sync::atomic::Ordering;

use qwerq_broker::front_end::ClusterStatus;
use qwerq_broker::metrics::{DELETED_QUEUES, GroupStats, Metrics, QueueStats, Stats, Transport};

use super::cluster::{self, LeaderChanges};
use super::page::{Page, plain, seconds, seconds_of_ms};
use super::process;

/// By default, queues get their own series only if there are at most this many. Otherwise only
/// totals are exported.
pub(crate) const LABELLED_QUEUES_MAX: usize = 1_000;

/// The same limit for groups.
const LABELLED_GROUPS_MAX: u64 = 5_000;

/// The label value of an aggregate over all queues or groups. It cannot clash with a name, because
/// names begin with a letter or a digit.
pub(super) const ALL: &str = "_all";

/// Renders the counters and `stats` in the Prometheus text format. `per_queue` sets whether each
/// queue and group gets its own series. With `None`, they do unless there are too many.
pub(crate) fn render(metrics: &Metrics, stats: &Stats, per_queue: Option<bool>) -> String {
    let queues_labelled = per_queue.unwrap_or(stats.queues.len() <= LABELLED_QUEUES_MAX);
    let groups_labelled =
        queues_labelled && per_queue.unwrap_or(stats.groups <= LABELLED_GROUPS_MAX);
    let mut page = Page::default();
    messages(&mut page, metrics, stats);
    queues(&mut page, stats, queues_labelled);
    groups(&mut page, stats, groups_labelled);
    super::controls::families(&mut page, stats, groups_labelled);
    schedules(&mut page, stats, queues_labelled);
    unmatched(&mut page, stats, queues_labelled);
    refusals(&mut page, metrics, stats, queues_labelled);
    warnings(&mut page, metrics, stats, queues_labelled);
    super::calls::families(&mut page, metrics, stats, queues_labelled);
    clients(&mut page, metrics, stats);
    tls(&mut page, metrics);
    latencies(&mut page, metrics);
    storage(&mut page, stats);
    memory(&mut page, stats);
    process(&mut page, metrics);
    page.text
}

/// Like [`render`], followed by the families of a cluster node.
pub(crate) fn render_node(
    metrics: &Metrics,
    stats: &Stats,
    per_queue: Option<bool>,
    status: &ClusterStatus,
    leader_changes: &LeaderChanges,
) -> String {
    let mut page = Page { text: render(metrics, stats, per_queue) };
    cluster::families(&mut page, status, leader_changes);
    page.text
}

fn messages(page: &mut Page, metrics: &Metrics, stats: &Stats) {
    page.counter(
        "qwerq_messages_published_total",
        "Messages accepted and durable.",
        &metrics.published,
    );
    page.counter(
        "qwerq_messages_duplicate_total",
        "Publishes whose idempotency key was known.",
        &metrics.duplicates,
    );
    page.counter(
        "qwerq_messages_consumed_total",
        "Deliveries, repeats included.",
        &metrics.consumed,
    );
    page.counter("qwerq_messages_acked_total", "Deliveries settled by an ack.", &metrics.acked);
    page.counter(
        "qwerq_messages_nacked_total",
        "Deliveries given back by a nack.",
        &metrics.nacked,
    );
    page.counter(
        "qwerq_messages_dead_lettered_total",
        "Messages that became dead letters.",
        &metrics.dead_lettered,
    );
    page.counter(
        "qwerq_messages_redriven_total",
        "Dead letters that were redriven.",
        &metrics.redriven,
    );
    page.counter(
        "qwerq_messages_replaced_total",
        "Delayed messages that a publish has replaced.",
        &metrics.replaced,
    );
    page.counter(
        "qwerq_messages_cancelled_total",
        "Delayed messages that were cancelled.",
        &metrics.cancelled,
    );
    page.counter(
        "qwerq_messages_dropped_total",
        "Messages that an operator dropped, and failed ones that their queue dropped.",
        &metrics.dropped,
    );
    page.counter(
        "qwerq_messages_expired_total",
        "Messages whose time to live passed.",
        &metrics.expired,
    );
    page.counter(
        "qwerq_messages_filtered_total",
        "Messages that did not match the filter of a group.",
        &metrics.filtered,
    );
    page.counter(
        "qwerq_messages_unevaluated_total",
        "Messages that the filter of a group could not evaluate.",
        &metrics.unevaluated,
    );
    page.counter(
        "qwerq_messages_damaged_total",
        "Stored messages that the disk has damaged.",
        &metrics.damaged,
    );
    page.counter(
        "qwerq_records_missed_total",
        "Finished messages for which no record was stored.",
        &metrics.records_missed,
    );
    page.counter(
        "qwerq_records_evicted_total",
        "Records that were deleted early to free disk space.",
        &metrics.records_evicted,
    );
    page.gauge("qwerq_in_flight_count", "Messages leased to consumers.", stats.in_flight);
    let dead_letters: u64 = stats
        .queues
        .iter()
        .filter(|queue| queue.holds_dead_letters())
        .map(|queue| queue.depth)
        .sum();
    page.gauge("qwerq_dead_letters", "Messages in dead letter queues.", dead_letters);
}

fn refusals(page: &mut Page, metrics: &Metrics, stats: &Stats, is_labelled: bool) {
    page.family("qwerq_refusals_total", "counter", "Errors returned to clients, by code.");
    for (code, count) in metrics.refusals() {
        page.sample("qwerq_refusals_total", &[("code", code.name())], count);
    }
    const VIOLATIONS: &str = "qwerq_validation_failures_total";
    page.family(VIOLATIONS, "counter", "Payloads that a contract refused, by queue and code.");
    if is_labelled {
        let is_shown = |queue: &str| {
            !stats.are_some_hidden || stats.queues.iter().any(|known| *known.name == *queue)
        };
        metrics.violations(|queue, code, count| {
            if queue != DELETED_QUEUES && is_shown(queue) {
                page.sample(VIOLATIONS, &[("queue", queue), ("code", code)], count);
            }
        });
        return;
    }

    let mut sums = std::collections::BTreeMap::<String, u64>::new();
    metrics.violations(|_, code, count| *sums.entry(code.to_owned()).or_default() += count);
    for (code, count) in sums {
        page.sample(VIOLATIONS, &[("queue", ALL), ("code", &code)], count);
    }
}

fn warnings(page: &mut Page, metrics: &Metrics, stats: &Stats, is_labelled: bool) {
    for (name, help, warnings) in [
        (
            "qwerq_messages_unknown_contract_total",
            "Accepted messages of clients whose contract the queue does not have.",
            &metrics.unknown_contracts,
        ),
        (
            "qwerq_rule_warnings_total",
            "Accepted messages that break a value rule of the contract.",
            &metrics.rule_warnings,
        ),
    ] {
        page.family(name, "counter", help);
        let mut counts = warnings.counts();
        counts.retain(|(queue, _)| {
            !stats.are_some_hidden || stats.queues.iter().any(|known| *known.name == **queue)
        });
        if !is_labelled {
            counts = vec![(ALL.to_owned(), counts.iter().map(|(_, count)| count).sum())];
        }
        for (queue, count) in counts.into_iter().filter(|(queue, _)| queue != DELETED_QUEUES) {
            page.sample(name, &[("queue", &queue)], count);
        }
    }
}

/// Only queues that have filters, or have had unmatched messages, are shown.
fn unmatched(page: &mut Page, stats: &Stats, is_labelled: bool) {
    const NAME: &str = "qwerq_messages_unmatched_total";
    page.family(
        NAME,
        "counter",
        "Messages that matched the filter of no group, by what became of them.",
    );
    let counts = |queue: &QueueStats| {
        [queue.activity.unmatched_dropped.count, queue.activity.unmatched_kept]
    };
    for (at, outcome) in ["dropped", "dead-letter"].into_iter().enumerate() {
        let queues =
            stats.queues.iter().filter(|queue| queue.has_filters || counts(queue) != [0, 0]);
        if is_labelled {
            for queue in queues {
                page.sample(
                    NAME,
                    &[("queue", &queue.name), ("outcome", outcome)],
                    counts(queue)[at],
                );
            }
        } else {
            page.sample(
                NAME,
                &[("queue", ALL), ("outcome", outcome)],
                queues.map(|queue| counts(queue)[at]).sum::<u64>(),
            );
        }
    }
}

/// Only queues that have schedules, or have had some, are shown.
fn schedules(page: &mut Page, stats: &Stats, is_labelled: bool) {
    let queues = || {
        stats.queues.iter().filter(|queue| queue.schedules > 0 || queue.activity.schedule_runs > 0)
    };
    let mut family = |name: &str, kind: &str, help: &str, value: fn(&QueueStats) -> u64| {
        page.family(name, kind, help);
        if is_labelled {
            for queue in queues() {
                page.sample(name, &[("queue", &queue.name)], value(queue));
            }
        } else {
            page.sample(name, &[("queue", ALL)], queues().map(value).sum::<u64>());
        }
    };
    family("qwerq_schedules", "gauge", "Schedules, paused ones included.", |queue| queue.schedules);
    family(
        "qwerq_schedules_waiting",
        "gauge",
        "Schedules that are due and cannot publish, or that wait for a clock that was set back.",
        |queue| queue.schedules_waiting,
    );
    family(
        "qwerq_schedule_runs_total",
        "counter",
        "Messages that schedules have published.",
        |queue| queue.activity.schedule_runs,
    );
    family(
        "qwerq_schedule_missed_total",
        "counter",
        "Scheduled runs that published no message.",
        |queue| queue.activity.schedule_missed,
    );
}

fn clients(page: &mut Page, metrics: &Metrics, stats: &Stats) {
    page.family("qwerq_connections", "gauge", "Open client connections, by transport.");
    for transport in Transport::ALL {
        page.sample(
            "qwerq_connections",
            &[("transport", transport.label())],
            metrics.open(transport),
        );
    }

    page.family(
        "qwerq_connections_opened_total",
        "counter",
        "Client connections since startup, by transport.",
    );
    for transport in Transport::ALL {
        page.sample(
            "qwerq_connections_opened_total",
            &[("transport", transport.label())],
            metrics.opened(transport),
        );
    }

    page.gauge("qwerq_consumers", "Open subscriptions and waiting fetches.", stats.consumers);
    page.gauge(
        "qwerq_consumer_credit",
        "Additional messages that consumers can accept.",
        stats.credit,
    );
    page.gauge(
        "qwerq_outbox_bytes",
        "Bytes of frames that clients have not read yet.",
        stats.outbox_bytes,
    );
}

fn tls(page: &mut Page, metrics: &Metrics) {
    for (name, help, times) in [
        (
            "qwerq_tls_certificate_expiry_timestamp_seconds",
            "Certificate expiry time, by type of peer.",
            &metrics.tls_valid_until,
        ),
        (
            "qwerq_tls_certificate_start_timestamp_seconds",
            "Time from which the certificate is valid, by type of peer.",
            &metrics.tls_valid_from,
        ),
        (
            "qwerq_tls_chain_expiry_timestamp_seconds",
            "First expiry time of the certificate and its intermediates, by type of peer.",
            &metrics.tls_chain_valid_until,
        ),
    ] {
        page.family(name, "gauge", help);
        for (peers, time) in ["clients", "nodes"].into_iter().zip(times) {
            // Without a certificate, export no sample, so that no expiry alert fires.
            if let seconds @ 1.. = time.get() {
                page.sample(name, &[("peers", peers)], seconds);
            }
        }
    }

    page.counter(
        "qwerq_tls_reload_failures_total",
        "New certificates that could not be used.",
        &metrics.tls_reloads_failed,
    );
    page.counter(
        "qwerq_tls_handshake_failures_total",
        "Failed TLS handshakes.",
        &metrics.tls_handshakes_failed,
    );
}

fn latencies(page: &mut Page, metrics: &Metrics) {
    page.histogram(
        "qwerq_publish_seconds",
        "Time from a PUBLISH to its answer.",
        &metrics.publish_us,
        seconds,
    );
    let deliver = "Time from a message becoming available to its first delivery.";
    page.histogram("qwerq_deliver_seconds", deliver, &metrics.deliver_ms, seconds_of_ms);
    page.histogram(
        "qwerq_journal_sync_seconds",
        "Time of a journal write and, with fsync, its sync.",
        &metrics.journal_sync_us,
        seconds,
    );
    page.histogram(
        "qwerq_journal_batch_entries",
        "Entries in a journal batch.",
        &metrics.journal_batch_entries,
        plain,
    );
    page.histogram(
        "qwerq_journal_batch_bytes",
        "Bytes of a journal batch.",
        &metrics.journal_batch_bytes,
        plain,
    );
    page.counter(
        "qwerq_journal_slow_commits_total",
        "Journal commits that took 10 ms or more.",
        &metrics.journal_slow_commits,
    );
    page.histogram(
        "qwerq_checkpoint_seconds",
        "Duration of a checkpoint.",
        &metrics.checkpoint_us,
        seconds,
    );
    page.counter(
        "qwerq_job_steps_total",
        "Steps of long requests, such as explain.",
        &metrics.job_steps,
    );
}

fn process(page: &mut Page, metrics: &Metrics) {
    page.counter(
        "qwerq_spans_exported_total",
        "Trace spans accepted by the collector.",
        &metrics.spans_exported,
    );
    page.counter(
        "qwerq_spans_dropped_total",
        "Trace spans that were dropped.",
        &metrics.spans_dropped,
    );
    page.family(
        "qwerq_log_lines_dropped_total",
        "counter",
        "Lines of the log that could not be written.",
    );
    page.sample(
        "qwerq_log_lines_dropped_total",
        &[],
        metrics.log_lines_dropped.load(Ordering::Relaxed),
    );
    if let Some(bytes) = process::resident_bytes() {
        page.gauge("qwerq_memory_resident_bytes", "Memory of the process in RAM.", bytes);
    }

    page.gauge("qwerq_uptime_seconds", "Time since startup.", metrics.uptime().as_secs());
    page.family("qwerq_build_info", "gauge", "The running version.");
    page.sample("qwerq_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
}

fn queues(page: &mut Page, stats: &Stats, is_labelled: bool) {
    page.gauge(
        "qwerq_queues",
        "Queues and streams, dead letter queues included.",
        stats.queues.len(),
    );
    let mut family = |name: &str, help: &str, value: fn(&QueueStats) -> u64| {
        page.family(name, "gauge", help);
        if is_labelled {
            for queue in &stats.queues {
                page.sample(name, &[("queue", &queue.name)], value(queue));
            }
        } else {
            page.sample(name, &[("queue", ALL)], stats.queues.iter().map(value).sum::<u64>());
        }
    };
    family("qwerq_queue_depth", "Messages not settled by all groups.", |queue| queue.depth);
    family("qwerq_queue_bytes", "Bytes of those messages.", |queue| queue.bytes);
    family("qwerq_queue_memory_bytes", "Estimated memory that a queue holds.", |queue| {
        queue.memory_bytes
    });
    family("qwerq_queue_ready", "Messages that could be delivered now.", |queue| queue.ready);
    family("qwerq_queue_delayed", "Messages that are not due yet.", |queue| queue.delayed);
    family("qwerq_queue_backing_off", "Messages that wait for their next attempt.", |queue| {
        queue.backing_off
    });
    family("qwerq_queue_in_flight", "Messages leased to consumers, by queue.", |queue| {
        queue.in_flight
    });
    family(
        "qwerq_queue_blocked_keys",
        "Ordering keys that wait for an earlier message.",
        |queue| queue.blocked_keys,
    );
    family("qwerq_queue_consumers", "Open subscriptions and waiting fetches, by queue.", |queue| {
        queue.consumers
    });
    family("qwerq_queue_paused", "1: an operator has paused the whole queue.", |queue| {
        u64::from(queue.is_paused)
    });
    family("qwerq_queue_over_limit", "1: a dead letter queue beyond its limits.", |queue| {
        u64::from(queue.over_limit)
    });
    family(
        "qwerq_queue_misread_recently",
        "1: a client has misread a payload in the last 10 min.",
        |queue| u64::from(queue.misreads.iter().any(|misread| misread.is_recent)),
    );
    fill_ratios(page, stats, is_labelled);
}

fn fill_ratios(page: &mut Page, stats: &Stats, is_labelled: bool) {
    let mut ratio = |name: &str, help: &str, value: fn(&QueueStats) -> f64| {
        page.family(name, "gauge", help);
        if is_labelled {
            for queue in &stats.queues {
                page.sample(name, &[("queue", &queue.name)], rounded(value(queue)));
            }
        } else {
            page.sample(
                name,
                &[("queue", ALL)],
                rounded(stats.queues.iter().map(value).fold(0.0, f64::max)),
            );
        }
    };
    ratio(
        "qwerq_queue_fill_ratio",
        "Fraction of a queue's closest limit in use, where 1 is full; the maximum when aggregated.",
        |queue| queue.fill,
    );
    let refusing =
        |queue: &QueueStats| if queue.refuses && !queue.is_dlq() { queue.fill } else { 0.0 };
    ratio(
        "qwerq_queue_refusing_fill_ratio",
        "The fill ratio of a queue that refuses publishes when it is full; 0 for others.",
        refusing,
    );
}

/// Four decimals are enough for a ratio.
fn rounded(ratio: f64) -> f64 {
    (ratio * 10_000.0).round() / 10_000.0
}

fn groups(page: &mut Page, stats: &Stats, is_labelled: bool) {
    page.gauge("qwerq_groups", "Consumer groups.", stats.groups);
    const LAG: &str = "qwerq_group_lag";
    const CONSUMERS: &str = "qwerq_group_consumers";
    const BEHIND: &str = "qwerq_group_behind_seconds";
    page.family(LAG, "gauge", "Messages that a group has not settled.");
    if !is_labelled {
        page.sample(LAG, &[("queue", ALL), ("group", ALL)], stats.lag);
    }

    for (queue, group) in labelled_groups(stats, is_labelled) {
        page.sample(LAG, &[("queue", queue), ("group", &group.name)], group.lag);
    }

    page.family(CONSUMERS, "gauge", "Open subscriptions and waiting fetches of a group.");
    if !is_labelled {
        page.sample(CONSUMERS, &[("queue", ALL), ("group", ALL)], stats.consumers);
    }
    for (queue, group) in labelled_groups(stats, is_labelled) {
        page.sample(CONSUMERS, &[("queue", queue), ("group", &group.name)], group.consumers);
    }

    page.family(
        BEHIND,
        "gauge",
        "How long the oldest message waits for a group that has \
        consumers; of all groups, the longest.",
    );
    if !is_labelled {
        let longest = stats.queues.iter().map(|queue| queue.behind_ms).max().unwrap_or(0);
        page.sample(BEHIND, &[("queue", ALL), ("group", ALL)], longest / 1_000);
    }

    for (queue, group) in labelled_groups(stats, is_labelled) {
        page.sample(BEHIND, &[("queue", queue), ("group", &group.name)], group.behind_ms() / 1_000);
    }
    const SETTLEMENT: &str = "qwerq_group_settlement_seconds";
    page.family(
        SETTLEMENT,
        "summary",
        "Time from a delivery to its settlement, failed attempts included.",
    );
    let mut summary = |labels: &[(&str, &str)], sum_ms: u64, count: u64| {
        page.sample(&format!("{SETTLEMENT}_sum"), labels, seconds_of_ms(sum_ms));
        page.sample(&format!("{SETTLEMENT}_count"), labels, count);
    };
    if !is_labelled {
        let sum = |of: fn(&QueueStats) -> u64| stats.queues.iter().map(of).sum();
        summary(
            &[("queue", ALL), ("group", ALL)],
            sum(|queue| queue.settlement_ms),
            sum(|queue| queue.settlements),
        );
    }

    for (queue, group) in labelled_groups(stats, is_labelled) {
        summary(
            &[("queue", queue), ("group", &group.name)],
            group.settlement_ms,
            group.settlements,
        );
    }
}

/// Returns each group with its queue's name, or nothing if the metrics are aggregated.
fn labelled_groups(stats: &Stats, is_labelled: bool) -> impl Iterator<Item = (&str, &GroupStats)> {
    stats
        .queues
        .iter()
        .filter(move |_| is_labelled)
        .flat_map(|queue| queue.groups.iter().map(move |group| (&*queue.name, group)))
}

fn memory(page: &mut Page, stats: &Stats) {
    page.gauge(
        "qwerq_memory_used_bytes",
        "Anonymous memory of the process, which counts against the limit.",
        stats.memory.used_bytes,
    );
    page.gauge(
        "qwerq_memory_limit_bytes",
        "The memory limit; 0 if there is none.",
        stats.memory.limit_bytes.unwrap_or(0),
    );
}

fn storage(page: &mut Page, stats: &Stats) {
    page.gauge("qwerq_journal_bytes", "Disk space used by the journal.", stats.journal_bytes);
    page.gauge(
        "qwerq_journal_tail_bytes",
        "Bytes of the journal's last batches in memory.",
        stats.tail_bytes,
    );
    page.gauge("qwerq_store_bytes", "Size of the store.", stats.store_bytes);
    page.gauge("qwerq_store_bytes_max", "Maximum size of the store.", stats.store_bytes_max);
    page.gauge("qwerq_disk_free_bytes", "Free space on the data disk.", stats.disk_free_bytes);
    page.gauge(
        "qwerq_storage_full",
        "1 if publishes are refused because storage is full.",
        u64::from(stats.storage_full),
    );
    page.gauge(
        "qwerq_last_backup_timestamp_seconds",
        "When the last complete backup finished; 0 if there was none.",
        stats.last_backup_ms / 1_000,
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str, prefix: &str) -> Vec<String> {
        text.lines().filter(|line| line.starts_with(prefix)).map(str::to_owned).collect()
    }

    fn queue(name: &str, depth: u64) -> QueueStats {
        let group = GroupStats {
            name: "billing".into(),
            lag: depth,
            consumers: 1,
            ..GroupStats::default()
        };
        QueueStats {
            name: name.into(),
            depth,
            fill: 0.25,
            groups: vec![group],
            ..QueueStats::default()
        }
    }

    fn stats(queues: Vec<QueueStats>) -> Stats {
        let groups = queues.len() as u64;
        Stats {
            groups,
            lag: queues.iter().map(|queue| queue.depth).sum(),
            queues,
            ..Stats::default()
        }
    }

    #[test]
    fn counters_are_exported_as_zero_at_startup() {
        let text = render(&Metrics::new(), &Stats::default(), None);
        for name in ["published", "consumed", "acked", "nacked"] {
            let line = format!("qwerq_messages_{name}_total");
            assert_eq!(lines(&text, &line), [format!("{line} 0")]);
        }
        assert_eq!(lines(&text, "qwerq_in_flight_count"), ["qwerq_in_flight_count 0"]);
        assert_eq!(lines(&text, "# TYPE qwerq_queue_depth"), ["# TYPE qwerq_queue_depth gauge"]);
        assert!(lines(&text, "qwerq_queue_depth").is_empty());
        assert!(
            lines(&text, "qwerq_refusals_total")
                .contains(&"qwerq_refusals_total{code=\"queue-full\"} 0".to_owned())
        );
    }

    #[test]
    fn every_sample_follows_its_family_and_families_are_unique() {
        let metrics = Metrics::new();
        metrics.checked("orders", &qwerq_proto::ErrorCode::SchemaViolation.with("bad"));
        for per_queue in [true, false] {
            let text = render(&metrics, &stats(vec![queue("orders.created", 3)]), Some(per_queue));
            let mut families: Vec<&str> = Vec::new();
            for line in text.lines() {
                if let Some(rest) = line.strip_prefix("# TYPE ") {
                    let (name, _) = rest.split_once(' ').unwrap();
                    assert!(!families.contains(&name), "{name} twice");
                    families.push(name);
                } else if !line.starts_with('#') {
                    let family = families.last().expect("a sample has a family");
                    assert!(line.starts_with(family), "{line} in {family}");
                }
            }
        }
    }

    #[test]
    fn more_than_a_thousand_queues_are_exported_as_totals() {
        let queues = |count: usize| stats((0..count).map(|n| queue(&format!("q{n}"), 2)).collect());
        let metrics = Metrics::new();
        let few = render(&metrics, &queues(1_000), None);
        assert_eq!(lines(&few, "qwerq_queue_depth{").len(), 1_000);
        assert_eq!(lines(&few, "qwerq_group_lag{").len(), 1_000);

        let many = render(&metrics, &queues(1_001), None);
        assert_eq!(lines(&many, "qwerq_queue_depth"), ["qwerq_queue_depth{queue=\"_all\"} 2002"]);
        assert_eq!(
            lines(&many, "qwerq_queue_fill_ratio"),
            ["qwerq_queue_fill_ratio{queue=\"_all\"} 0.25"]
        );
        assert_eq!(
            lines(&many, "qwerq_group_lag"),
            ["qwerq_group_lag{queue=\"_all\",group=\"_all\"} 2002"]
        );
        assert_eq!(
            lines(&render(&metrics, &queues(1_001), Some(true)), "qwerq_queue_depth{").len(),
            1_001
        );
        assert_eq!(
            lines(&render(&metrics, &queues(2), Some(false)), "qwerq_queue_depth{").len(),
            1
        );
        assert!(render(&metrics, &queues(20_000), None).len() < 1_000_000);
    }

    #[test]
    fn a_full_stream_does_not_hide_the_fullest_queue_that_refuses() {
        let filled = |name, fill, refuses| QueueStats { fill, refuses, ..queue(name, 1) };
        let stats = stats(vec![
            filled("events", 1.0, false),
            filled("orders", 0.95, true),
            filled("orders.dlq", 2.0, true),
        ]);
        let values = |is_labelled| {
            let lines = lines(
                &render(&Metrics::new(), &stats, Some(is_labelled)),
                "qwerq_queue_refusing_fill_ratio",
            );
            lines
                .iter()
                .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
                .collect::<Vec<f64>>()
        };
        assert_eq!((values(true), values(false)), (vec![0.0, 0.95, 0.0], vec![0.95]));
    }

    #[test]
    fn dead_letter_gauge_sums_dead_letter_queue_depths() {
        let text = render(
            &Metrics::new(),
            &stats(vec![queue("a", 1), queue("a.dlq", 2), queue("b.dlq", 3)]),
            None,
        );
        assert_eq!(lines(&text, "qwerq_dead_letters"), ["qwerq_dead_letters 5"]);
    }
}
