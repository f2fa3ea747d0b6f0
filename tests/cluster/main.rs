//! Clusters of real processes on this machine. Nodes reach each other through links that the test
//! owns, so that any of them can be cut; the books of what was acknowledged are kept here, outside
//! of the brokers.

// `apply` and `export`.
mod apply;
// Who has changed what.
mod audit;
// How a cluster begins.
mod beginning;
// What is around a cluster: clients in three languages, the command line, REST, the dashboard.
mod clients;
// A node whose wall clock is wrong.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod clocks;
// `qwer-q compact` on the directory of a node.
mod compaction;
// Nodes that lose files, and nodes that are far behind.
mod damage;
// Delay keys and cancels under a new leader.
mod delay_keys;
// Data files that are deleted under a running process.
mod deleted_files;
// Nodes whose disks are low.
mod disks;
// What happens when the leader goes.
mod failover;
// The next leader has the filters of groups.
mod filters;
// A new format needs nodes that read it.
mod formats;
// Each node keeps its own history and refusals.
mod history;
// A retry, a reject and a drop of one message under a new leader.
mod interventions;
// Large messages stay in the journal of each node.
mod large_messages;
// Nodes come and go.
mod members;
// Nodes with names instead of numbers.
mod names;
// Nodes that do not reach each other.
mod partitions;
// Sets of parts and unique keys when another node leads.
mod parts;
// Records of finished messages through a failover and a snapshot.
mod records;
// A majority that is lost for good.
mod recovery;
// Long jobs keep their leases through restarts and failovers.
mod running_jobs;
// Schedules when the leader changes.
mod schedules;
// Slow and stalled disks.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod slow_disks;
// All of it in random order, under load.
mod soak;
// `qwer-q status` with and without a majority.
mod status;
// A leader whose machine sleeps.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod suspend;
// How long clients wait when their leader goes.
mod takeover;
// What nodes say to each other, and whom they take for a node.
mod tls;
// All features in one queue, through kills, a full disk and a restore.
mod together;
// Tokens, which all nodes know.
mod tokens;
// A rolling upgrade from an older binary, and the way back.
mod upgrade;

// Load, and the books about it.
mod checker;

use qwerq_test_support as support;
