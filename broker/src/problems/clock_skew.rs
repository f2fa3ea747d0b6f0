//! Describes the nodes of a cluster whose wall clocks differ from the others.

use qwerq_proto::wire;

use super::{Report, remedy};
use crate::clock::SKEW_MS;
use crate::cluster::ClusterStatus;
use crate::quantity::age;

/// Returns one problem for each node whose clock is off.
pub(super) fn clock_problems(cluster: &ClusterStatus) -> impl Iterator<Item = wire::Trouble> {
    cluster.members.iter().filter_map(|member| {
        let skew_ms = *cluster.details.clock_skews.get(&member.id)?;
        if skew_ms.unsigned_abs() < SKEW_MS {
            return None;
        }

        // `age` rounds down, which would show a skew of almost exactly 2 h as 1 h.
        let rounded_ms = skew_ms.unsigned_abs().saturating_add(500);
        let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
        let mut report = Report::new("clock-skew", "warn");
        report.text(format!("The clock of node {} at ", member.id)).name(&member.raft_address);
        report.text(" is ").highlight(age(rounded_ms));
        report.text(format!(" {direction} the other nodes")).end_title(". ");
        report.text(
            "Schedules and timestamps follow that clock while the node leads. Synchronize the \
             clocks, for example with NTP.",
        );
        report.detail("node", member.id).detail("skew_ms", skew_ms);
        Some(report.remedy(remedy::plain("cluster-status", "Show the nodes")).finish())
    })
}
