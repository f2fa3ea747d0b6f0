//! Keeps a queue's option `lane_by` and its contract in agreement: the active version has the field, whichever of the two changes.
//!
//! A queue that is created with the option has no contract yet, and takes no message until it has one. This module reads no payload:
//! `publish/lane.rs` does.

use qwerq_contracts::Contract;
use qwerq_core::Queue;
use qwerq_proto::{ErrorCode, LANE_RULE, wire};

use crate::shard::admin::Admin;

impl Admin<'_> {
    /// Checks the `lane_by` that an update gives a queue.
    pub(in crate::shard::admin) fn check_lane_by(&self, queue: &Queue, path: &str) -> Result<(), wire::Error> {
        let name = &queue.name;
        if path.is_empty() || path == queue.options.lane_by {
            return Ok(());
        }
        let contract = self.parts().registry.get(name);
        let Some(active) = contract.as_ref().and_then(|contract| contract.active()) else {
            // The path that the queue was created with may be corrected before the first version comes.
            if !queue.options.lane_by.is_empty() {
                return Ok(());
            }
            let text = format!("lane_by names a field of the contract, and queue `{name}` has none; register one, then set lane_by");
            return Err(ErrorCode::ContractRequired.with(text).detail("queue", name));
        };
        active.contract.lane_field(path).map(drop).map_err(|wrong| {
            let text = format!("lane_by cannot be `{path}`: {}; {}", wrong.cause(), wrong.suggestion());
            ErrorCode::InvalidArgument.with(text).detail("field", "lane_by")
        })
    }

    /// Checks a registered version that is to become the active one again.
    pub(in crate::shard::admin) fn check_version_keeps_lane_field(&self, queue: &Queue, version: u32) -> Result<(), wire::Error> {
        let contract = self.parts().registry.get(&queue.name);
        let version = contract.as_ref().and_then(|contract| contract.version(version));
        version.map_or(Ok(()), |version| check_keeps_lane_field(queue, &version.contract))
    }
}

/// The finding for a contract that lacks the field.
pub(in crate::shard::admin) fn lane_field_lost_by(queue: &Queue, contract: &Contract) -> Option<wire::SchemaFinding> {
    let path = Some(&queue.options.lane_by).filter(|path| !path.is_empty())?;
    let wrong = contract.lane_field(path).err()?;
    Some(wire::SchemaFinding {
        rule: LANE_RULE.to_owned(),
        path: path.clone(),
        before: "the queue takes its lanes from this field".to_owned(),
        after: format!("{}; {}", wrong.cause(), wrong.suggestion()),
        breaks_old_readers: true,
        what: "the new version lacks the field that gives the lane".to_owned(),
        instead: format!("keep the field, or change the option first: qwer-q queue update {} --lane-by FIELD|none", queue.name),
        version: queue.schemas().active().map_or(0, |active| active.version),
        ..wire::SchemaFinding::default()
    })
}

/// Checks a contract that is to become the active one. `force` does not override this.
pub(in crate::shard::admin) fn check_keeps_lane_field(queue: &Queue, contract: &Contract) -> Result<(), wire::Error> {
    let Some(wire::SchemaFinding { path, after, instead, .. }) = lane_field_lost_by(queue, contract) else { return Ok(()) };
    let name = &queue.name;
    let text = format!(
        "queue `{name}` takes its lanes from `{path}`, so its contract must have that field, even with --force:\n  {after}\n  {instead}"
    );
    Err(ErrorCode::SchemaIncompatible.with(text).detail("queue", name).detail("rule", LANE_RULE).detail("path", path))
}

/// Checks that a queue can do without its contract.
pub(in crate::shard::admin) fn check_needs_no_contract(queue: &Queue) -> Result<(), wire::Error> {
    let (name, path) = (&queue.name, &queue.options.lane_by);
    if path.is_empty() {
        return Ok(());
    }
    let text = format!(
        "queue `{name}` takes its lanes from the field `{path}` of its contract; remove the option first: qwer-q queue update {name} --lane-by none"
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("queue", name))
}
