//! Describes a slow or stalled disk and lost data files, of this broker or of another node.

use std::path::Path;

use qwerq_proto::wire;
use qwerq_storage::disk_health::DiskReport;

use super::{Report, remedy};
use crate::cluster::ClusterStatus;

/// Returns one problem for each unhealthy disk. `own` is the disk of `data_dir`.
pub(crate) fn of_disks(
    own: &DiskReport,
    data_dir: &Path,
    cluster: Option<&ClusterStatus>,
) -> Vec<wire::Trouble> {
    let own = describe(own, cluster.map(|it| it.node_id), &data_dir.display().to_string());
    let others = cluster.into_iter().flat_map(|cluster| {
        cluster.members.iter().filter_map(|member| {
            describe(cluster.details.disks.get(&member.id)?, Some(member.id), &member.raft_address)
        })
    });
    own.into_iter().chain(others).collect()
}

fn describe(disk: &DiskReport, node: Option<u64>, place: &str) -> Option<wire::Trouble> {
    let owner = node.map_or_else(|| "the broker".to_owned(), |id| format!("node {id}"));
    let start = |kind, severity| {
        let mut report = Report::new(kind, severity);
        report.text(format!("The disk of {owner} at ")).name(place);
        report
    };

    let mut report;
    if disk.is_stalled {
        report = start("disk-stalled", "bad");
        report.text(" is stalled").end_title(": ");
        report.text("a write has not completed. Check the disk and the kernel log.");
    } else if let Some(file) = &disk.lost_file {
        report = start("data-file-lost", "bad");
        report.text(" has lost a data file").end_title(": ").name(file).detail("file", file);
        report.text(" was deleted or replaced. Take a backup before you stop the process. ");
        report.text(match node {
            Some(_) => "Then restart the node, which copies the data from the other nodes.",
            None => "Then restore the backup into an empty directory.",
        });
        report.remedy(remedy::help("backup", "How to take a backup"));
    } else if disk.is_slow {
        let sync_ms = disk.sync.unwrap_or_default().as_millis();
        report = start("disk-slow", "warn");
        report.text(" is slow").end_title(": ").text("a sync takes ");
        report.highlight(format!("{sync_ms} ms")).detail("sync_ms", sync_ms);
        report.text(". Check the disk, its I/O quota, and other programs that use it.");
    } else {
        return None;
    }

    if let Some(node) = node {
        report.detail("node", node).remedy(remedy::plain("cluster-status", "Show the nodes"));
    }
    Some(report.finish())
}
