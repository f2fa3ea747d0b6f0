//! Detects and describes problems with queues and with the broker. STATUS, EXPLAIN, REST, the live
//! events and the dashboard all use this module.
//!
//! It has two steps (docs/adr/operations/0047-problem-diagnosis.md). [`check`] finds the problems
//! of all queues from their statistics, which is cheap. Then the shard looks for the causes of the
//! worst few, in `shard/inspect/diagnosis/causes/`. See `problem.rs`.

mod alert;
mod awaited_queues;
mod broker;
mod check;
mod clock_skew;
mod disk_health;
mod failing_calls;
mod history;
mod memory;
mod notes;
mod problem;
mod publishers;
pub(crate) mod remedy;
mod report;
mod skipped;
mod summary;
mod surroundings;

pub(crate) use alert::{Alert, CommonCause, Finding};
pub(crate) use awaited_queues::of_awaited_queues;
pub(crate) use broker::{chain_notes, cluster_text, of_broker};
pub use check::{Checked, check};
pub(crate) use check::{LATELY_MS, NEAR_FULL_PERCENT, check_queue};
pub(crate) use disk_health::of_disks;
pub(crate) use failing_calls::failing_calls;
pub(crate) use notes::{describe_gap, describe_misread, notes};
pub use problem::{Problem, worse_first};
pub(crate) use publishers::describe_publishers;
pub(crate) use report::Report;
pub use skipped::Skipped;
pub(crate) use summary::{summary, without_cause};
pub use surroundings::Surroundings;
