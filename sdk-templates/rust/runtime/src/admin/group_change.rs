//! Applies or previews changes to consumer groups and counts the affected messages.
//!
//! `mod.rs` has the other requests about groups.

use qwerq_proto::wire::control::Change;
use qwerq_proto::{op, wire};

use crate::admin::group_request;
use crate::client::Client;
use crate::consume_options::StartAt;
use crate::error::Error;

/// A change of a consumer group. See [`Client::change_group`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupChange {
    /// Deletes the group and its progress.
    Delete,
    /// Moves the group to this position.
    Seek(StartAt),
}

/// The numbers of messages affected by a [`GroupChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupEffect {
    /// The number of unsettled messages that the group will no longer receive.
    pub dropped: u64,
    /// The number of messages deleted because no group needs them any more.
    pub removed: u64,
    /// The number of settled or skipped messages that will be replayed to the group.
    pub repeated: u64,
}

impl GroupChange {
    fn request(self, queue: &str, group: &str) -> wire::GroupRequest {
        group_request(queue, group, if let GroupChange::Seek(to) = self { Some(to) } else { None })
    }
}

impl GroupEffect {
    /// Returns the counts of a reply, if it has them.
    #[doc(hidden)]
    #[must_use]
    pub fn of(done: &wire::Done) -> Option<GroupEffect> {
        Some(GroupEffect {
            dropped: done.dropped?,
            removed: done.removed?,
            repeated: done.repeated?,
        })
    }
}

impl Client {
    /// Like [`Client::delete_group`] or [`Client::seek_group`], but also returns the numbers of
    /// affected messages, if the reply has them.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `queue-not-found`; see [`Error`].
    pub async fn change_group(
        &self,
        queue: &str,
        group: &str,
        change: GroupChange,
    ) -> Result<Option<GroupEffect>, Error> {
        let done = self.request_group_change(queue, group, change, false).await?;
        for warning in &done.warnings {
            self.shared().log.warn(format_args!("queue {queue}: {warning}"));
        }
        Ok(GroupEffect::of(&done))
    }

    /// Applies or previews a change, and returns the broker's reply. The command line prints its
    /// warnings itself.
    ///
    /// # Errors
    /// See [`Client::preview_group_change`].
    #[doc(hidden)]
    pub async fn request_group_change(
        &self,
        queue: &str,
        group: &str,
        change: GroupChange,
        dry_run: bool,
    ) -> Result<wire::Done, Error> {
        let request = change.request(queue, group);
        match change {
            _ if dry_run => self.ask(op::GroupPreview, &request).await,
            GroupChange::Delete => self.ask(op::GroupDelete, &request).await,
            GroupChange::Seek(_) => self.ask(op::Seek, &request).await,
        }
    }

    /// Counts what [`Client::change_group`] would do, and changes nothing.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `queue-not-found`; see [`Error`].
    pub async fn preview_group_change(
        &self,
        queue: &str,
        group: &str,
        change: GroupChange,
    ) -> Result<GroupEffect, Error> {
        let done = self.request_group_change(queue, group, change, true).await?;
        GroupEffect::of(&done)
            .ok_or_else(|| Error::protocol("the reply to GROUP_PREVIEW has no counts"))
    }

    /// Updates or creates several groups of a queue atomically, so that no message is matched
    /// against a mix of old and new filters.
    ///
    /// # Errors
    /// Fails with `group-exists`, or any error of [`Client::update_own_options`].
    pub async fn update_groups(
        &self,
        queue: &str,
        mut groups: Vec<wire::GroupUpdate>,
    ) -> Result<wire::Controlled, Error> {
        if groups.is_empty() {
            return Ok(wire::Controlled::default());
        }
        let wire::GroupUpdate { group, update, create_at } = groups.remove(0);
        let change = Some(Change::Update(update.unwrap_or_default()));
        let request = wire::Control {
            queue: queue.to_owned(),
            group,
            lane: None,
            change,
            create_at,
            others: groups,
            refuses_harm: self.refuses_harm,
        };
        self.ask(op::Control, &request).await
    }

    /// Returns the harms of new options or filters, and counts the messages that groups would lose.
    /// It changes nothing, and may read the whole backlog.
    ///
    /// # Errors
    /// Fails as the change itself would.
    pub async fn preview_change(
        &self,
        request: wire::ChangePreview,
    ) -> Result<wire::ChangeEffect, Error> {
        self.ask(op::ChangePreview, &request).await
    }
}

impl From<StartAt> for wire::StartAt {
    fn from(start: StartAt) -> wire::StartAt {
        start.into_wire()
    }
}
