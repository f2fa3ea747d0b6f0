//! How a new message gets its lane and priority: from its publisher, or from the field that the
//! queue's `lane_by` names.
//!
//! All code that stores a message calls [`assign_lane`] or [`assign_lanes`], then [`check_lane`],
//! then the core's admission, which enforces the limits of a lane. `qwerq_definition`
//! keeps the option consistent with the contract.

use qwerq_contracts::registry::QueueContract;
use qwerq_core::options::Mode;
use qwerq_core::{Priority, Queue};
use qwerq_proto::{ErrorCode, wire};

use crate::shard::ShardDeps;
use crate::shard::command::PublishCommand;

/// Replaces the lanes that a publisher has named, if the queue has `lane_by`.
pub(super) fn assign_lanes(
    deps: &ShardDeps,
    queue: &Queue,
    command: &mut PublishCommand,
) -> Result<(), wire::Error> {
    if queue.options.lane_by.is_empty() {
        return Ok(());
    }
    // The option may have changed since the connection read the lanes.
    let lanes = match command.lanes.take().filter(|read| *read.path == *queue.options.lane_by) {
        Some(read) => read.lanes,
        None => read_lanes(deps, queue, |contract, path| command.read_lanes(contract, path))?,
    };
    for (item, lane) in command.publish.items.all_mut().iter_mut().zip(lanes) {
        item.lane = lane;
    }
    Ok(())
}

/// Replaces the lane of one message, if the queue has `lane_by`. `version` is the contract version
/// that validated the payload.
pub(in crate::shard) fn assign_lane(
    deps: &ShardDeps,
    queue: &Queue,
    version: u32,
    payload: &[u8],
    lane: &mut String,
) -> Result<(), wire::Error> {
    if !queue.options.lane_by.is_empty() {
        let lanes = read_lanes(deps, queue, |contract, path| {
            contract.lanes(version, path, [payload].into_iter())
        })?;
        *lane = lanes.concat();
    }
    Ok(())
}

/// Reads lanes from payloads with `read`. Fails if the queue has no contract with the `lane_by`
/// field.
fn read_lanes(
    deps: &ShardDeps,
    queue: &Queue,
    read: impl FnOnce(&QueueContract, &str) -> Option<Vec<String>>,
) -> Result<Vec<String>, wire::Error> {
    let name = &queue.name;
    let path = &queue.options.lane_by;
    deps.registry.get(name).and_then(|contract| read(&contract, path)).ok_or_else(|| {
        let text = format!(
            "queue `{name}` takes its lanes from the field `{path}`, and has no contract \
                with that field; register one first"
        );
        ErrorCode::ContractRequired.with(text).detail("queue", name)
    })
}

/// Refuses a lane or priority that the queue does not support.
#[inline(always)]
pub(in crate::shard) fn check_lane(
    queue: &Queue,
    lane: &str,
    priority: Priority,
) -> Result<(), wire::Error> {
    if lane.is_empty() && priority == Priority::DEFAULT {
        return Ok(());
    }
    if queue.options.mode == Mode::Stream {
        let name = &queue.name;
        let text = format!(
            "`{name}` is a stream, which delivers in order; send a message with a lane or \
             priority to a queue, or leave both out"
        );
        return Err(ErrorCode::WrongMode.with(text).detail("queue", name));
    }
    Ok(())
}
