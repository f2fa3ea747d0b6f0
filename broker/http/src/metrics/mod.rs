//! `/metrics`: what the broker counts and holds, as text for Prometheus.
//!
//! It reads [`Metrics`](qwerq_broker::metrics::Metrics) and [`Stats`](qwerq_broker::metrics::Stats)
//! and counts nothing that a message does. docs/monitoring.md explains every name. Read on in
//! `families.rs`.

mod cluster;
mod controls;
mod families;
mod page;
mod process;

pub(super) use cluster::Leaders;
pub(super) use families::{LABELLED_QUEUES_MAX, render, render_node};
pub(super) use page::CONTENT_TYPE;
