//! Creates and updates queues with labels, on behalf of front ends.
//!
//! Labels are opaque to the broker. A front end does not ask for the harms of its changes.

use qwerq_core::wire_options::merged;
use qwerq_core::{Body, Queue, QueueOptions};
use qwerq_proto::{ErrorCode, wire};

use crate::change::edit::check_labels;
use crate::session::local::QueueChange;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::check_mistakes;
use crate::shard::admin::define::draft::ContractChange;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{check_new_queue, queue_of};

impl Committer<'_> {
    pub(in crate::shard) fn create_with_labels(
        &mut self,
        change: &QueueChange,
    ) -> Handled<wire::Done> {
        // The batch may have a queue of that name.
        self.commit()?;
        check_new_queue(&change.name)?;
        if self.state().queue_named(&change.name).is_some() {
            let text = format!("queue `{0}` exists; see `qwer-q queue info {0}`", change.name);
            return Err(ErrorCode::QueueExists.with(text).detail("queue", &change.name).into());
        }

        let options = merged(&self.deps().config.sqs_queue_defaults, &change.options, true)?;
        self.planner().check_new_link(&change.name, &options)?;
        // Create the receipt key now, which saves the first fetch with receipts a commit.
        let labels =
            change.labels.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
        let options =
            QueueOptions { receipt_key: Some(rand::random()), labels: labels.collect(), ..options };
        check_labels(&options.labels)?;
        self.commit_alone(self.state().create_queue(&change.name, options))?;
        self.planner().follow_policy(&change.name);
        Ok(wire::Done::default())
    }

    pub(in crate::shard) fn update_with_labels(
        &mut self,
        change: &QueueChange,
    ) -> Handled<wire::Done> {
        // Commit first, so that a longer time to live also applies to earlier publishes.
        self.commit()?;
        let mut edit = self.planner().options_edit(&change.name, Some(&change.options), false)?;
        for (name, value) in change.labels.iter().cloned() {
            match value {
                Some(value) => edit.labels.push(wire::Header { name, value }),
                None => edit.removed_labels.push(name),
            }
        }
        let draft = self.planner().draft(&edit, ContractChange::Keep)?;
        let case = self.judge_one(draft, None, &mut Review::default())?;
        check_mistakes(&case, false)?;
        if let Some(body) = ttl_extension(queue_of(self.state(), &change.name)?, change) {
            self.push(body);
        }
        self.commit_changes(&[case.change], &[])?;
        Ok(wire::Done::default())
    }
}

/// Returns the entry that applies a front end's time to live to the stored messages too, unless
/// it is shorter than before.
fn ttl_extension(queue: &Queue, change: &QueueChange) -> Option<Body> {
    let ttl_ms = change.options.message_ttl_ms?;
    let extends = ttl_ms >= queue.options.message_ttl_ms.max(1) && queue.stored_messages() > 0;
    extends.then_some(Body::TtlExtended { queue: queue.id, ttl_ms })
}
