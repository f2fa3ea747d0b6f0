//! Whether the shard may store something in a new format: in a cluster, only if every node reads it.
//!
//! The leader asks before the first use. The state then has the format, so a later leader does not need to hear from every node.

use qwerq_core::{Format, QueueOptions, State};
use qwerq_proto::wire;

use super::Parts;

/// Refuses a feature of flow control that a node cannot read. `what` names it for the user.
pub(super) fn check_flow_control(parts: &Parts, state: &State, what: &str) -> Result<(), wire::Error> {
    check(parts, state, Format::FLOW_CONTROL, what)
}

/// Refuses options that a node cannot read.
pub(super) fn check_options(parts: &Parts, state: &State, options: &QueueOptions) -> Result<(), wire::Error> {
    check(parts, state, options.format(), "one of these options")
}

fn check(parts: &Parts, state: &State, format: Format, what: &str) -> Result<(), wire::Error> {
    match &parts.cluster {
        Some(cluster) if format > state.format() => cluster.status().check_format(format.0, what),
        _ => Ok(()),
    }
}
