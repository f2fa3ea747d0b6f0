//! Administration of consumer groups: create, delete, expire, seek, and commit an offset.
//!
//! This module does not touch leases. `delivery/new_groups.rs` creates all groups, including those
//! that consumers name.

use qwerq_core::options::Mode;
use qwerq_core::{Body, GroupEffect};
use qwerq_proto::name::HANDLER_SUFFIX;
use qwerq_proto::{ErrorCode, wire};

use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::connections::reply::Handled;
use crate::shard::filters::replay::Replayed;
use crate::shard::lookup::{check_name, group_of, queue_of, start_of};

impl Planner<'_> {
    /// Answers GROUP_CREATE. `is_made` is set if the group was created and committed for this
    /// request.
    pub(in crate::shard) fn group_create(
        &self,
        request: &wire::GroupRequest,
        is_made: bool,
    ) -> Handled<wire::Done> {
        let queue = queue_of(self.view.state, &request.queue)?;
        check_name("group", &request.group)?;
        if !is_made {
            let text = format!(
                "queue `{}` has a group `{}` already; `group seek` moves it",
                queue.name, request.group
            );
            return Err(ErrorCode::GroupExists.with(text).into());
        }
        Ok(wire::Done::default())
    }
}

impl Committer<'_> {
    pub(in crate::shard) fn group_delete(
        &mut self,
        request: &wire::GroupRequest,
    ) -> Handled<wire::Done> {
        let done = self.change_group(request, None, None, false)?;
        self.end_subscriptions();
        Ok(done)
    }

    /// Seeks a group, or deletes it if `to` is `None`. Returns the numbers of affected messages,
    /// and the warnings of a seek. `replayed` is the count of the group's filter, if it has one.
    pub(in crate::shard) fn change_group(
        &mut self,
        request: &wire::GroupRequest,
        to: Option<wire::StartAt>,
        replayed: Option<Replayed>,
        dry_run: bool,
    ) -> Handled<wire::Done> {
        // Earlier publishes and settlements come first.
        self.commit()?;
        if let Some(group) = request.group.strip_suffix(HANDLER_SUFFIX).filter(|_| to.is_none()) {
            return self.remove_handler(&request.queue, group, dry_run);
        }

        let (queue, group) = group_of(self.state(), &request.queue, &request.group)?;
        let body = match to {
            None => Body::GroupDeleted { queue: queue.id, group },
            Some(wire::StartAt { at: None }) => {
                return Err(ErrorCode::InvalidArgument
                    .with("specify where the group continues: beginning, end, a position or a time")
                    .into());
            }
            Some(to) => Body::Sought {
                queue: queue.id,
                group,
                to: start_of(queue, self.clock(), Some(&to)),
            },
        };
        let mut effect = self.view().effect_of(&body).expect("the group was just found");
        if let Some(Replayed { matched, untried }) = replayed {
            effect.repeated = matched + untried;
        }
        let mut done = counts(effect);
        if let Body::Sought { queue, to: position, .. } = body
            && let Some(wire::StartAt { at: Some(wanted) }) = to
        {
            done.warnings = self.reader().seek_warnings(queue, &request.group, wanted, position)?;
        }
        if let Some(Replayed { untried: untried @ 1.., .. }) = replayed {
            done.warnings.push(format!(
                "group {} may get fewer messages again, because there was no time to try its \
                 filter on {untried} of them",
                request.group
            ));
        }
        if !dry_run {
            self.push_group_change(body, effect);
            self.commit()?;
        }
        Ok(done)
    }

    /// Removes the dead letter handler of a group, with its reports. The dead letters stay.
    fn remove_handler(&mut self, queue: &str, group: &str, dry_run: bool) -> Handled<wire::Done> {
        let (source, id) = group_of(self.state(), queue, group)?;
        let Some(reports) = self.state().reports(source.id, id) else {
            let text = format!("group `{group}` of `{queue}` has no dead letter handler");
            return Err(ErrorCode::GroupNotFound.with(text).detail("queue", queue).into());
        };

        let dropped = reports.messages().count();
        let reports = reports.id;
        if !dry_run {
            self.commit_change(Body::QueueDeleted { queue: reports })?;
            self.forget_activity(reports);
        }
        Ok(counts(GroupEffect { dropped, ..GroupEffect::default() }))
    }

    /// COMMIT_OFFSET: settles everything up to an offset for a group of a stream.
    pub(in crate::shard) fn commit_offset(
        &mut self,
        commit: &wire::CommitOffset,
    ) -> Handled<wire::Done> {
        self.commit()?;
        let (queue, group) = group_of(self.state(), &commit.queue, &commit.group)?;
        if queue.options.mode != Mode::Stream {
            let text = format!(
                "`{}` is a queue, and only streams have positions to commit; acknowledge each \
                 message",
                queue.name
            );
            return Err(ErrorCode::WrongMode.with(text).into());
        }

        if commit.offset >= queue.next_seq() {
            let text = format!(
                "position {} is beyond the end of `{}`, which is {}",
                commit.offset,
                queue.name,
                queue.next_seq()
            );
            return Err(ErrorCode::InvalidArgument.with(text).into());
        }
        self.commit_alone(Body::SettledThrough { queue: queue.id, group, through: commit.offset })?;
        Ok(wire::Done::default())
    }
}

/// Returns the reply that reports an effect.
fn counts(GroupEffect { dropped, removed, repeated }: GroupEffect) -> wire::Done {
    wire::Done {
        dropped: Some(dropped),
        removed: Some(removed),
        repeated: Some(repeated),
        warnings: Vec::new(),
    }
}
