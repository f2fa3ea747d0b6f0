//! Detects problems with the broker's disk, cluster and certificates. It needs only statistics from
//! the shard.

use qwerq_core::dispatch::GRACE_MS;
use qwerq_proto::wire;

use super::clock_skew::clock_problems;
use super::history::history_problem;
use super::memory::memory_problem;
use super::notes::NOTE;
use super::{Report, remedy};
use crate::cluster::{ClusterStatus, Member, Role};
use crate::metrics::{Metrics, Stats};
use crate::quantity::{age, bytes, counted};

const DAY_MS: u64 = 24 * 3_600_000;

/// A certificate is reported in its last two weeks. Short-lived certificates are renewed later, so
/// they are reported in the last quarter of their lifetime.
const CERTIFICATE_NOTICE_MS: u64 = 14 * DAY_MS;

/// Whom each certificate is for, in the order of the gauges.
const PEERS: [&str; 2] = ["clients", "nodes"];

/// Returns the problems of the broker itself, worst first.
pub(crate) fn of_broker(
    stats: &Stats,
    cluster: Option<&ClusterStatus>,
    metrics: &Metrics,
) -> Vec<wire::Trouble> {
    let mut problems =
        cluster.map(|cluster| cluster_problems(cluster, stats.at_ms)).unwrap_or_default();
    problems.extend(disk_problem(stats));
    problems.extend(memory_problem(stats));
    problems.extend(history_problem(stats));
    problems.extend(eviction_problem(stats));
    for (at, peers) in PEERS.into_iter().enumerate() {
        problems.extend(certificate_problem(peers, validity(metrics, at), stats.at_ms));
    }
    problems.sort_by_key(|problem| problem.severity != "bad");
    problems
}

/// Returns a note for each certificate that has an intermediate which expires before it.
pub(crate) fn chain_notes(metrics: &Metrics, now: u64) -> Vec<wire::Trouble> {
    let mut notes = Vec::new();
    for (at, peers) in PEERS.into_iter().enumerate() {
        let chain_until = metrics.tls_chain_valid_until[at].get().saturating_mul(1_000);
        notes.extend(intermediate_note(peers, validity(metrics, at), chain_until, now));
    }
    notes
}

/// Returns when a certificate's validity begins and ends, in milliseconds since 1970.
fn validity(metrics: &Metrics, at: usize) -> (u64, u64) {
    let [from, until] = [&metrics.tls_valid_from[at], &metrics.tls_valid_until[at]];
    (from.get().saturating_mul(1_000), until.get().saturating_mul(1_000))
}

/// Summarises the cluster's health in a few words.
pub(crate) fn cluster_text(cluster: &ClusterStatus) -> String {
    if cluster.role != Role::Leader {
        return "no leader".to_owned();
    }
    if let Some(waits) = &cluster.waits {
        return waits.clone();
    }
    let answering = cluster.members.iter().filter(|member| answers(cluster, member)).count();
    format!(
        "{answering} of {} nodes reachable, leader is node {}",
        cluster.members.len(),
        cluster.node_id
    )
}

fn answers(cluster: &ClusterStatus, member: &Member) -> bool {
    member.id == cluster.node_id || member.answers()
}

fn cluster_problems(cluster: &ClusterStatus, now: u64) -> Vec<wire::Trouble> {
    let voters = || cluster.members.iter().filter(|member| member.voter);
    if cluster.role != Role::Leader
        || cluster.waits.is_some()
        || voters().filter(|member| answers(cluster, member)).count() <= voters().count() / 2
    {
        let mut report = Report::new("no-majority", "bad");
        report.text("The cluster ").highlight("is unavailable").end_title(": ");
        report.text(format!(
            "node {} cannot reach a majority of the nodes. Start the others, and check their \
             network.",
            cluster.node_id
        ));
        return vec![report.detail("node", cluster.node_id).remedy(show_nodes()).finish()];
    }

    let mut problems = Vec::new();
    for member in &cluster.members {
        // `disk_health.rs` reports a node that runs but cannot write.
        if cluster.details.disks.get(&member.id).is_some_and(|disk| disk.is_stalled) {
            continue;
        }
        if let Some(problem) = missing_node_problem(cluster, member, now) {
            problems.push(problem);
        } else if member.missing_bytes > 0 {
            problems.push(full_node_problem(member));
        }
    }
    problems.extend(clock_problems(cluster));
    problems
}

fn missing_node_problem(
    cluster: &ClusterStatus,
    member: &Member,
    now: u64,
) -> Option<wire::Trouble> {
    let silent_ms =
        member.last_contact_ms.filter(|ms| member.id != cluster.node_id && *ms >= GRACE_MS)?;
    let mut report = Report::new("node-missing", if member.voter { "bad" } else { "warn" });
    report
        .text(format!("Node {} at ", member.id))
        .name(&member.raft_address)
        .text(" has been unreachable for ")
        .highlight(age(silent_ms));
    report
        .end_title(". ")
        .text("Start it, or remove it from the cluster.")
        .since(now.saturating_sub(silent_ms));
    Some(report.detail("node", member.id).remedy(show_nodes()).finish())
}

fn full_node_problem(member: &Member) -> wire::Trouble {
    let mut report = Report::new("node-disk-full", if member.voter { "bad" } else { "warn" });
    report
        .text(format!("Node {} at ", member.id))
        .name(&member.raft_address)
        .text(" cannot catch up")
        .end_title(": ")
        .text("its disk needs ");
    report
        .highlight(bytes(member.missing_bytes))
        .text(" more space. Enlarge the disk, or purge messages.");
    report
        .detail("node", member.id)
        .detail("missing_bytes", member.missing_bytes)
        .remedy(show_nodes())
        .finish()
}

fn show_nodes() -> wire::Remedy {
    remedy::plain("cluster-status", "Show the nodes")
}

fn disk_problem(stats: &Stats) -> Option<wire::Trouble> {
    let (mut report, text) = match (stats.storage_full, stats.storage_nearly_full) {
        (true, _) => (
            Report::new("disk-full", "bad"),
            "The broker refuses all publishes because its storage is full",
        ),
        (false, true) => {
            (Report::new("disk-near-full", "warn"), "The broker's storage is nearly full")
        }
        (false, false) => return None,
    };
    let in_store = stats.store_bytes_max.saturating_sub(stats.store_bytes);
    let (free, place) = if in_store < stats.disk_free_bytes {
        (in_store, "in the store")
    } else {
        (stats.disk_free_bytes, "on its disk")
    };
    report.text(text).end_title(": ").highlight(bytes(free)).text(format!(" are free {place}. "));
    if stats.dead_letters_without_room > 0 {
        let waiting = counted(
            stats.dead_letters_without_room,
            "dead letter is waiting",
            "dead letters are waiting",
        );
        report
            .text("At least ")
            .highlight(waiting)
            .text(" for disk space. ")
            .detail("dead_letters_waiting", stats.dead_letters_without_room);
    }

    if stats.has_delayed_without_room {
        report.text("Delayed messages are due and waiting for disk space. ");
    }
    let record_bytes: u64 = stats.queues.iter().map(|queue| queue.record_bytes).sum();
    if record_bytes > 0 {
        report.text("Records of finished messages take at least ").highlight(bytes(record_bytes));
        report.text("; a purge with --finished erases them. ").detail("record_bytes", record_bytes);
    }

    report.text("Free disk space, or consume or purge the largest queues.");
    Some(
        report
            .detail("free_bytes", free)
            .remedy(remedy::plain("queue-list", "Show the queues"))
            .finish(),
    )
}

fn eviction_problem(stats: &Stats) -> Option<wire::Trouble> {
    let evicted: u64 = stats.queues.iter().map(|queue| queue.records_evicted_lately).sum();
    if evicted == 0 {
        return None;
    }

    let mut report = Report::new("records-evicted", "warn");
    report
        .text("The broker has evicted ")
        .highlight(counted(evicted, "record", "records"))
        .text(" of finished messages")
        .end_title(": ");
    report.text(
        "disk space was short, so it deleted the oldest ones early. Enlarge the disk, or \
        lower --keep-finished-bytes.",
    );
    Some(
        report
            .detail("records_evicted", evicted)
            .remedy(remedy::plain("queue-list", "Show the queues"))
            .finish(),
    )
}

fn certificate_problem(peers: &str, (from, until): (u64, u64), now: u64) -> Option<wire::Trouble> {
    let severity = if until < now + DAY_MS { "bad" } else { "warn" };
    let subject = format!("The broker's certificate for {peers}");
    let mut report = expiry_report(&subject, severity, until.saturating_sub(from), until, now)?;
    report.text("Replace its files; the broker reloads them automatically.");
    Some(report.remedy(remedy::help("cert", "How to make a certificate")).finish())
}

/// Reports an intermediate that expires before the certificate. It is only a note, because clients
/// may not need it: they may have a newer copy, or trust it directly, as with a cross-signed root.
fn intermediate_note(
    peers: &str,
    (from, until): (u64, u64),
    chain_until: u64,
    now: u64,
) -> Option<wire::Trouble> {
    if chain_until >= until {
        return None;
    }
    // The certificate's lifetime decides the notice, because a renewal also replaces the chain.
    let subject = format!("An intermediate of the broker's certificate for {peers}");
    let mut report = expiry_report(&subject, NOTE, until.saturating_sub(from), chain_until, now)?;
    report.text(
        "Clients that need it refuse the broker once it has expired. Put the CA's current \
         intermediate into the certificate file, or remove it if your clients trust it as a root.",
    );
    Some(report.detail("intermediate", true).finish())
}

/// Begins the report of an expiry at `until`, or returns `None` if it is too early for one.
fn expiry_report(
    subject: &str,
    severity: &str,
    lifetime_ms: u64,
    until: u64,
    now: u64,
) -> Option<Report> {
    let since = until.saturating_sub(CERTIFICATE_NOTICE_MS.min(lifetime_ms / 4));
    if until == 0 || now < since {
        return None;
    }
    let mut report = Report::new("certificate-expires", severity);
    report.text(format!("{subject} "));
    match until.checked_sub(now) {
        Some(left) => report.text("expires in ").highlight(age(left)).since(since),
        None => report.text("expired ").highlight(age(now - until)).text(" ago").since(until),
    };
    report.end_title(". ").detail("valid_until_ms", until);
    Some(report)
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_proto::report_text::sentence;

    #[test]
    fn a_certificate_is_reported_shortly_before_it_expires() {
        const HOUR_MS: u64 = DAY_MS / 24;
        for (life, left, severity) in [
            (90 * DAY_MS, 15 * DAY_MS, None),
            (90 * DAY_MS, 13 * DAY_MS, Some("warn")),
            (90 * DAY_MS, HOUR_MS, Some("bad")),
            (DAY_MS, 8 * HOUR_MS, None),
            (DAY_MS, 5 * HOUR_MS, Some("bad")),
        ] {
            let problem =
                certificate_problem("clients", (DAY_MS, DAY_MS + life), DAY_MS + life - left);
            assert_eq!(
                problem.as_ref().map(|problem| &*problem.severity),
                severity,
                "{left} of {life}"
            );
        }

        assert_eq!(certificate_problem("clients", (0, 0), DAY_MS), None);
        let expired =
            certificate_problem("nodes", (0, DAY_MS), 4 * DAY_MS).expect("it has expired");
        assert!(
            sentence(&expired)
                .starts_with("The broker's certificate for nodes expired 3 days ago.")
        );
    }

    #[test]
    fn an_intermediate_is_a_note_if_it_expires_soon_and_before_the_certificate() {
        let valid = (DAY_MS, 366 * DAY_MS);
        for (chain_until_day, today, severity) in
            [(100, 85, None), (100, 87, Some(NOTE)), (100, 101, Some(NOTE)), (366, 365, None)]
        {
            let problem =
                intermediate_note("clients", valid, chain_until_day * DAY_MS, today * DAY_MS);
            assert_eq!(problem.as_ref().map(|problem| &*problem.severity), severity, "day {today}");
        }
        assert_eq!(intermediate_note("clients", (0, 0), 0, DAY_MS), None);
    }

    #[test]
    fn unreachable_nodes_are_reported_after_the_grace_period_or_without_a_majority() {
        let member = |(id, silent_ms)| Member {
            id,
            raft_address: format!("node{id}:9878"),
            client_address: String::new(),
            http_address: String::new(),
            voter: true,
            role: None,
            matched_index: None,
            lag: None,
            last_contact_ms: Some(silent_ms),
            format: None,
            missing_bytes: 0,
        };
        let kinds = |silent_ms: [u64; 3]| {
            let cluster = ClusterStatus {
                cluster_id: String::new(),
                node_id: 1,
                role: Role::Leader,
                term: 1,
                leader: Some(1),
                last_log_index: 0,
                last_log_term: 0,
                committed_index: 0,
                applied_index: 0,
                announced: Default::default(),
                is_current: false,
                data_format: qwerq_core::Format::FIRST,
                snapshot_index: 0,
                purged_index: 0,
                healing: false,
                waits: None,
                state: None,
                members: (1..).zip(silent_ms).map(member).collect(),
                details: Default::default(),
            };
            cluster_problems(&cluster, DAY_MS)
                .into_iter()
                .map(|problem| (problem.kind, problem.since_ms))
                .collect::<Vec<_>>()
        };
        assert_eq!(kinds([DAY_MS, 0, GRACE_MS - 1]), []);
        assert_eq!(kinds([0, 0, GRACE_MS]), [("node-missing".to_owned(), Some(DAY_MS - GRACE_MS))]);
        assert_eq!(kinds([0, 5_000, GRACE_MS]), [("no-majority".to_owned(), None)]);
    }

    #[test]
    fn a_nearly_full_disk_is_a_warning_and_a_full_one_is_bad() {
        let stats =
            Stats { disk_free_bytes: 1 << 20, store_bytes_max: 1 << 40, ..Stats::default() };
        assert_eq!(disk_problem(&stats), None);
        let near =
            disk_problem(&Stats { storage_nearly_full: true, ..stats.clone() }).expect("a problem");
        assert!(
            near.severity == "warn" && sentence(&near).contains("1.0 MiB are free on its disk"),
            "{near:?}"
        );
        assert_eq!(
            disk_problem(&Stats { storage_full: true, ..stats }).expect("a problem").severity,
            "bad"
        );
    }
}
