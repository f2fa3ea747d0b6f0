//! Raises the data to the newest format. A single broker does so when it starts. A cluster has one
//! gate: an entry that the leader proposes once every member reads that format. Until then it
//! writes only what the last release reads, so that a node can still be rolled back.

use qwerq_core::options::DedupWindow;
use qwerq_core::{Body, Format, Millis, QueueOptions, State};
use qwerq_proto::queue_option::AUTO_SIZE;
use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::store::{Store, StoreError};

use super::Shard;
use super::inspect::View;

/// How often a leader checks whether it may pass the gate, in milliseconds.
const CHECK_INTERVAL_MS: Millis = 200;

/// The entry of the gate.
pub(super) const RAISE_FORMAT: Body = Body::FormatRaised { format: Format::NEWEST };

/// Returns the format in which a shard with this state writes.
pub(super) fn written_format(state: &State) -> Format {
    state.format().max(Format::PREVIOUS)
}

/// Marks the store with the newest format, so that older versions refuse the directory before they
/// change anything in it.
pub(super) fn mark_newest(store: &Store) -> Result<(), StoreError> {
    let found = store.format()?;
    if found == Format::NEWEST {
        return Ok(());
    }
    let is_new = !store.has_journal()?;
    store.raise_format(Format::NEWEST)?;
    if !is_new {
        tracing::info!(
            "upgraded the data directory from format {} to {}; going back to an older version \
             needs a backup from before this upgrade",
            found.0,
            Format::NEWEST.0
        );
    }
    Ok(())
}

impl View<'_> {
    /// Returns the options of a new queue, as far as the data format has them.
    pub(super) fn queue_defaults(&self) -> QueueOptions {
        let mut options = self.deps.config.queue_defaults.clone();
        if self.state.format() < Format::OLD_KEYS {
            options.dedup_window = DedupWindow::Fixed(options.dedup_window.min_ms());
        }
        options
    }

    /// Fits the result of applying `given` to what a cluster can store before its gate. A new
    /// stream then gets the size that `auto` stands for, unless `given` asks for `auto` itself.
    ///
    /// # Errors
    /// `unsupported`, with the option that has to wait for the gate as its `field`.
    pub(super) fn fit_to_format(
        &self,
        options: &mut QueueOptions,
        given: Option<&wire::QueueOptions>,
    ) -> Result<(), wire::Error> {
        let format = self.state.format();
        let refuse = |key, field, other| {
            let text = format!(
                "{key} cannot be `auto` until all nodes of the cluster are upgraded; finish the \
                 upgrade, or set {other}"
            );
            Err(ErrorCode::Unsupported.with(text).detail("field", field))
        };
        if format < Format::AUTO_SIZE {
            options.has_auto_size = false;
            if given.is_some_and(|given| given.max_bytes() == AUTO_SIZE) {
                return refuse("max_bytes", "max_bytes", "a size");
            }
        }
        if format < Format::OLD_KEYS && options.dedup_window == DedupWindow::Auto {
            return refuse("dedup_window", "dedup_window_ms", "a duration");
        }
        Ok(())
    }
}

impl Shard {
    /// Returns when the leader next checks whether it may pass the gate.
    pub(super) fn gate_check_due(&self) -> Option<Millis> {
        self.leader.next_gate_check.filter(|_| self.state.format() < Format::NEWEST)
    }

    /// Adds the gate's entry to the batch if every member is running a version that reads it.
    pub(super) fn check_gate(&mut self, now: Millis) {
        if self.gate_check_due().is_none_or(|due| now < due) {
            return;
        }
        let cluster = self.deps.cluster.as_ref();
        if cluster.is_none_or(|cluster| cluster.status().all_read(Format::NEWEST)) {
            self.log.push(now, RAISE_FORMAT);
            self.leader.next_gate_check = None;
        } else {
            self.leader.next_gate_check = Some(now + CHECK_INTERVAL_MS);
        }
    }

    /// Marks a node's store and updates its status, once it has applied the gate's entry.
    pub(super) fn follow_format(&mut self) {
        let Some(in_cluster) = &self.in_cluster else { return };
        if self.state.format() < Format::NEWEST || in_cluster.link.format() == Format::NEWEST {
            return;
        }
        if let Err(error) = mark_newest(&self.store) {
            tracing::warn!(%error, "the store cannot record its new format until the next \
                checkpoint; do not run an older version on it");
        }
        in_cluster.link.set_format(Format::NEWEST);
    }
}
