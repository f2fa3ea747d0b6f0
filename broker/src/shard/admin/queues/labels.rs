//! Creates and updates queues with labels, on behalf of front ends.
//!
//! Labels are opaque to the broker. `manage.rs` validates the options.

use qwerq_core::options::Labels;
use qwerq_core::wire_options::merged;
use qwerq_core::{Body, Queue, QueueOptions};
use qwerq_proto::{ErrorCode, excerpt, wire};

use crate::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::session::local::QueueChange;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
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
        self.planner().check_dead_letter_queue(&change.name, &options.dead_letter_queue)?;
        // Create the receipt key now, which saves the first fetch with receipts a commit.
        let options = self.planner().with_labels(
            QueueOptions { receipt_key: Some(rand::random()), ..options },
            &change.labels,
        )?;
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
        let queue = queue_of(self.state(), &change.name)?;
        let options = self
            .planner()
            .with_labels(self.planner().plan_update(queue, &change.options)?, &change.labels)?;
        let updated = Body::QueueUpdated { queue: queue.id, options };
        if let Some(body) = Planner::plan_ttl_extension(queue, change) {
            self.push(body);
        }
        self.commit_change(updated)?;
        self.planner().follow_policy(&change.name);
        Ok(wire::Done::default())
    }
}

impl Planner<'_> {
    /// Returns the entry that applies a front end's time to live to the stored messages too, unless
    /// it is shorter than before.
    fn plan_ttl_extension(queue: &Queue, change: &QueueChange) -> Option<Body> {
        let ttl_ms = change.options.message_ttl_ms?;
        let extends = ttl_ms >= queue.options.message_ttl_ms.max(1) && queue.stored_messages() > 0;
        extends.then_some(Body::TtlExtended { queue: queue.id, ttl_ms })
    }

    /// `options` with each of these labels set or removed.
    pub(in crate::shard::admin) fn with_labels(
        &self,
        mut options: QueueOptions,
        labels: &[(String, Option<String>)],
    ) -> Result<QueueOptions, wire::Error> {
        for (name, value) in labels {
            match value {
                Some(value) => options.labels.insert(name.clone(), value.clone()),
                None => options.labels.remove(name),
            };
        }
        check_labels(&options.labels)?;
        Ok(options)
    }
}

/// Returns the labels that a QUEUE_UPDATE sets and removes. A front end includes them in its
/// replies, so they must be text that XML can carry.
pub(in crate::shard::admin) fn changed_labels(
    update: &wire::QueueUpdate,
) -> Result<Vec<(String, Option<String>)>, wire::Error> {
    let is_odd = |character| matches!(character, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}');
    if let Some(label) = update
        .labels
        .iter()
        .find(|label| label.name.contains(is_odd) || label.value.contains(is_odd))
    {
        let text =
            format!("the label `{}` has a control character; remove it", excerpt(&label.name));
        return Err(ErrorCode::InvalidArgument.with(text).detail("field", "labels"));
    }
    let removed = update.removed_labels.iter().map(|name| (name.clone(), None));
    Ok(removed
        .chain(update.labels.iter().map(|label| (label.name.clone(), Some(label.value.clone()))))
        .collect())
}

fn check_labels(labels: &Labels) -> Result<(), wire::Error> {
    let count = labels.len();
    let bytes = labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if count <= LABELS_MAX && bytes <= LABEL_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "the queue would have {count} labels of {bytes} bytes, and may have {LABELS_MAX} of \
         {LABEL_BYTES_MAX} bytes; remove some"
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("field", "labels"))
}
