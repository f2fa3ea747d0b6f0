//! Deletes, moves or changes consumer groups and counts the messages that this concerns, or only
//! counts them.
//!
//! A preview is a request of its own, so a broker that does not know it refuses it and changes
//! nothing. `admin.rs` has the other requests about groups.

use qwerq_proto::wire::control::Change;
use qwerq_proto::{change_effect, op, wire};

use crate::admin::group_request;
use crate::client::Client;
use crate::error::Error;
use crate::feature::Feature;
use crate::subscription::StartAt;

/// A change of a consumer group. See [`Client::change_group`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupChange {
    /// Delete it with its progress.
    Delete,
    /// Move it there.
    Seek(StartAt),
}

/// What a [`GroupChange`] does to messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupEffect {
    /// Messages that the group has not settled and no longer gets.
    pub dropped: u64,
    /// Messages that leave the queue, because no group waits for them any more.
    pub removed: u64,
    /// Messages that the group has settled or skipped, and now gets.
    pub repeated: u64,
}

impl GroupChange {
    fn request(self, queue: &str, group: &str) -> wire::GroupRequest {
        group_request(queue, group, if let GroupChange::Seek(to) = self { Some(to) } else { None })
    }
}

impl GroupEffect {
    fn of(done: wire::Done) -> Option<GroupEffect> {
        Some(GroupEffect {
            dropped: done.dropped?,
            removed: done.removed?,
            repeated: done.repeated?,
        })
    }
}

impl Client {
    /// Does what [`Client::delete_group`] or [`Client::seek_group`] does, and gives the counts.
    /// `None`: the broker is too old to count.
    ///
    /// # Errors
    /// `group-not-found`, `queue-not-found`; see [`Error`].
    pub async fn change_group(
        &self,
        queue: &str,
        group: &str,
        change: GroupChange,
    ) -> Result<Option<GroupEffect>, Error> {
        let request = change.request(queue, group);
        Ok(GroupEffect::of(match change {
            GroupChange::Delete => self.ask(op::GroupDelete, &request).await?,
            GroupChange::Seek(_) => self.ask(op::Seek, &request).await?,
        }))
    }

    /// Counts what [`Client::change_group`] would do, and changes nothing.
    ///
    /// # Errors
    /// `group-not-found`, `queue-not-found`, and `unsupported` if the broker is too old to count;
    /// see [`Error`].
    pub async fn preview_group_change(
        &self,
        queue: &str,
        group: &str,
        change: GroupChange,
    ) -> Result<GroupEffect, Error> {
        let done = self.ask(op::GroupPreview, &change.request(queue, group)).await?;
        GroupEffect::of(done)
            .ok_or_else(|| Error::protocol("the reply to GROUP_PREVIEW has no counts"))
    }

    /// Changes or creates several groups of a queue in one step, so that no message meets some of
    /// the new filters and not the others.
    ///
    /// # Errors
    /// Those of [`Client::update_own_options`], `group-exists`, and `unsupported` before version
    /// 0.1.1.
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
        };
        let needed = Feature::V0_1_1.needed_for("a change of several groups in one step");
        self.ask_needing(needed, op::Control, &request).await
    }

    /// Counts the messages that new filters or lower limits would take from groups, and changes
    /// nothing. It reads the whole backlog.
    ///
    /// # Errors
    /// Those that the change itself would have, and `unsupported` before version 0.1.1.
    pub async fn preview_change(
        &self,
        mut request: wire::ChangePreview,
    ) -> Result<wire::ChangeEffect, Error> {
        let mut effect = wire::ChangeEffect::default();
        loop {
            let step = self.ask(op::ChangePreview, &request).await?;
            if !change_effect::add_step(&mut effect, step, &mut request) {
                return Ok(effect);
            }
        }
    }
}

impl From<StartAt> for wire::StartAt {
    fn from(start: StartAt) -> wire::StartAt {
        start.into_wire()
    }
}
