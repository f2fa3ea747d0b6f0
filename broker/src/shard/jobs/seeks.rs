//! Schedules the steps of SEEK and GROUP_PREVIEW for a group with a filter, which must first try
//! the filter on the messages that it replays. The change itself is in `admin/groups/manage.rs`.

use qwerq_proto::{Opcode, wire};

use super::budget::Meter;
use super::{Job, Remainder};
use crate::session::Requester;
use crate::shard::connections::reply::{Handled, deferred};
use crate::shard::filters::replay::ReplayCount;
use crate::shard::{Fault, Shard};

/// A seek that waits for its count.
struct FilteredSeek {
    requester: Requester,
    request: wire::GroupRequest,
    dry_run: bool,
    count: ReplayCount,
}

impl Job for FilteredSeek {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let Some(replayed) = shard.count_replay(&mut self.count, meter)? else {
            return Ok(Some(self));
        };
        let FilteredSeek { requester, request, dry_run, .. } = *self;
        let mut committer = shard.committer(requester.into());
        let handled = committer.change_group(&request, request.start_at, Some(replayed), dry_run);
        shard.respond(requester, Opcode::Done, handled).map(|_| None)
    }
}

impl Shard {
    /// Handles SEEK.
    pub(in crate::shard) fn seek(
        &mut self,
        requester: Requester,
        request: &wire::GroupRequest,
    ) -> Handled<wire::Done> {
        self.start_group_change(
            requester,
            request,
            Some(request.start_at.unwrap_or_default()),
            false,
        )
    }

    /// Handles GROUP_PREVIEW, which gets the reply of a seek or a deletion.
    pub(in crate::shard) fn group_preview(
        &mut self,
        requester: Requester,
        request: &wire::GroupRequest,
    ) -> Handled<wire::Done> {
        self.start_group_change(requester, request, request.start_at, true)
    }

    fn start_group_change(
        &mut self,
        requester: Requester,
        request: &wire::GroupRequest,
        to: Option<wire::StartAt>,
        dry_run: bool,
    ) -> Handled<wire::Done> {
        // The count must include earlier settlements.
        self.commit()?;
        let Some(count) = self.begin_replay_count(request) else {
            return self.committer(requester.into()).change_group(request, to, None, dry_run);
        };
        let job = FilteredSeek { requester, request: request.clone(), dry_run, count };
        deferred(self.start_job(requester.session, Box::new(job)))
    }
}
