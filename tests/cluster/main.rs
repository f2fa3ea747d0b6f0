//! Clusters of real processes on this machine. Nodes reach each other through proxies that the test
//! can cut. The record of acknowledged messages is kept in the test, outside the brokers.

// `apply` and `export`.
mod apply;
// The audit trail.
mod audit;
// Bootstrapping a cluster.
mod beginning;
// Calls through deploys, stops and failovers.
mod calls;
// Clients in three languages, the command line, REST and the dashboard.
mod clients;
// A node whose wall clock is wrong.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod clocks;
// `qwer-q compact` on the directory of a node.
mod compaction;
// Nodes that lose files, and nodes that are far behind.
mod damage;
// Dead letter handlers after a leader change.
mod dead_letter_handlers;
// Delay keys and cancellations after a leader change.
mod delay_keys;
// Data files that are deleted under a running process.
mod deleted_files;
// Nodes with little free disk space.
mod disks;
// Failover after the leader is killed or paused.
mod failover;
// The next leader has the filters of groups.
mod filters;
// A new format needs nodes that read it.
mod formats;
// REST requests that followers forward to the leader.
mod forwarding;
// Each node keeps its own history and refusals.
mod history;
// A retry, a reject and a drop of one message under a new leader.
mod interventions;
// Large messages stay in the journal of each node.
mod large_messages;
// Adding, removing and stopping nodes.
mod members;
// Nodes with names instead of numbers.
mod names;
// Network partitions.
mod partitions;
// Sets of parts and unique keys when another node leads.
mod parts;
// Projections of a stream through deploys, kills, restarts, failovers and redrives.
mod projections;
// Records of finished messages through a failover and a snapshot.
mod records;
// Recovery after the permanent loss of a majority.
mod recovery;
// Long jobs keep their leases through restarts and failovers.
mod running_jobs;
// Schedules when the leader changes.
mod schedules;
// `qwer-q status` with and without a majority.
mod status;
// A leader whose machine is suspended.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod suspend;
// How long clients wait during a leader change.
mod takeover;
// TLS between nodes.
mod tls;
// Tokens, which all nodes know.
mod tokens;

// The load generator and its checks.
mod checker;
// Builds client programs in TypeScript and Go.
mod programs;

mod compat {
    // The features of the last release during an upgrade.
    mod features;
    // A rolling upgrade from an older binary, and a rollback.
    mod upgrade;
}

mod release {
    // Random failures under load.
    pub(crate) mod soak;
}

mod slow {
    // The manual's REST worker through failovers.
    mod rest_worker;
    // Slow and stalled disks.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    mod slow_disks;
    // All features in one queue, through kills, a full disk and a restore.
    mod together;
}

mod slow_compat {
    // An ordinary fleet through deploys and failures, compared with the last release.
    pub(crate) mod fleet;
}

use qwerq_test_support as support;
