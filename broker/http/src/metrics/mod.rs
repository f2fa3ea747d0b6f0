//! `/metrics`: exports the broker's metrics in the Prometheus text format.
//!
//! It reads [`Metrics`](qwerq_broker::metrics::Metrics) and [`Stats`](qwerq_broker::metrics::Stats)
//! and adds no work to the message path. docs/operations/monitoring.md explains every name. See
//! `families.rs`.

mod calls;
mod cluster;
mod controls;
mod families;
mod page;
mod process;

pub(super) use cluster::LeaderChanges;
pub(super) use families::{LABELLED_QUEUES_MAX, render, render_node};
pub(super) use page::CONTENT_TYPE;
