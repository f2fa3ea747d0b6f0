//! Publishes the message of a schedule. It is validated and admitted like any publish, and gets
//! headers with its scheduled time.
//!
//! `schedules/mod.rs` decides when a schedule runs.

use qwerq_core::Queue;
use qwerq_core::entry::{ItemHead, Origin};
use qwerq_core::options::SchemaMode;
use qwerq_core::schedule::{Run, Template};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire::{self, PublishItem};

use super::lane::{assign_lane, check_lane};
use super::{content, new_message, properties};
use crate::metrics::{Outcome, now_ms};
use crate::policies::contract_required;
use crate::replay::MovedMessage;
use crate::schedule::message::{MISSED, SCHEDULED_FOR, item_of};
use crate::session::Item;
use crate::session::item::message_size;
use crate::shard::{Shard, ShardDeps};
use crate::timestamp;

/// A schedule's message that the queue's contract has accepted.
pub(in crate::shard) struct Accepted {
    /// The message with its lane.
    item: PublishItem,
    /// The contract version, or 0 if the queue has no contract.
    version: u32,
    /// A violated value rule that the queue only warns about.
    warning: Option<wire::Error>,
}

/// Validates a schedule's message against the queue's contract, and assigns its lane.
fn validate_template(
    deps: &ShardDeps,
    queue: &Queue,
    message: &Template,
) -> Result<Accepted, wire::Error> {
    let mut item = item_of(message);
    let contract = deps.registry.get(&queue.name);
    let (version, warning) =
        match contract.as_ref().and_then(|contract| Some((contract, contract.active()?))) {
            Some((contract, active)) => {
                let payload = &item.payload;
                let unknown = deps.policies.unknown(&queue.name);
                let warning = contract.check_stored(active, payload, unknown, now_ms())?;
                (active.version, warning)
            }
            None if deps.policies.mode(&queue.name) == SchemaMode::Strict => {
                return Err(contract_required(&queue.name));
            }
            None => (0, None),
        };
    assign_lane(deps, queue, version, &item.payload, &mut item.lane)?;
    check_lane(queue, &item.lane, message.priority)?;
    Ok(Accepted { item, version, warning })
}

impl Shard {
    /// Returns the message of a run, unless the queue would refuse it now. The schedule must exist.
    /// Changes nothing.
    pub(in crate::shard) fn admit_run(&self, run: &Run) -> Result<Accepted, wire::Error> {
        self.check_space()?;
        let queue = self.state.queue(run.key.0).expect("a schedule has its queue");
        let schedule = self.state.schedules().get(&run.key).expect("the caller has just found it");
        let Accepted { mut item, version, warning } =
            validate_template(&self.deps, queue, &schedule.definition.message)?;
        let header = |name: &str, value| wire::Header { name: name.to_owned(), value };
        item.headers.push(header(SCHEDULED_FOR, timestamp::format_ms(run.time)));
        item.headers.extend((run.missed > 0).then(|| header(MISSED, run.missed.to_string())));
        let now = self.clock.now();
        let accepted = Item::from(&item);
        let message = new_message(accepted, message_size(accepted));
        queue
            .admit(&self.leader.pending, now, &message)
            .map_err(|rejection| self.view().refused(queue, now, &rejection))?;
        Ok(Accepted { item, version, warning })
    }

    /// Adds a run to the batch if it is [admitted](Shard::admit_run). The batch must have space for
    /// it.
    pub(in crate::shard) fn publish_run(&mut self, run: Run) -> Result<(), wire::Error> {
        let Accepted { item, version, warning } = self.admit_run(&run)?;
        if let Some(warning) = &warning {
            self.note_run(&run.key, Outcome::Accepted, warning);
        }
        let queue = self.state.queue(run.key.0).expect("a schedule has its queue");
        let now = self.clock.now();
        let item = Item::from(&item);
        let size = message_size(item);
        let id = self.ids.next(now, queue.id);
        self.leader.pending.add(queue, &new_message(item, size), id);
        let expires_at = match item.ttl_ms.unwrap_or(queue.options.message_ttl_ms) {
            0 => 0,
            ttl => {
                let jitter = self
                    .state
                    .schedules()
                    .get(&run.key)
                    .filter(|_| run.after.is_some())
                    .map(|it| it.definition.jitter);
                self.clock.when(jitter.unwrap_or_default().due_at(run.time)).saturating_add(ttl)
            }
        };
        let mut stored = Vec::with_capacity(item.payload.len() + 128);
        content(item, id, self.clock.wall_at(now), version).encode(&mut stored);
        let size = u32::try_from(size).expect("admission checked the size");
        let find = crate::shard::find_field::hashes_in(&self.deps, queue, &stored);
        let head = ItemHead {
            size,
            properties: qwerq_core::Properties { find, ..properties(item, expires_at) },
            due: 0,
            dedup: None,
        };
        self.log.push_moved(
            now,
            Origin::Scheduled(Box::new(run)),
            vec![MovedMessage { head, stored, uniqueness: None }],
        );
        Ok(())
    }

    /// Refuses a run while a publish would be refused for lack of space, or would wait for the
    /// disk.
    fn check_space(&self) -> Result<(), wire::Error> {
        self.memory.check_not_full()?;
        self.check_disk_for_publish()?;
        match self.checkpoints.is_behind(true) {
            true => Err(ErrorCode::Overloaded
                .with("the disk does not keep up with the publishers; try again")
                .retry_after_ms(1_000)),
            false => Ok(()),
        }
    }
}
