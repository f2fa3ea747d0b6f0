//! Matches an app's dead letter handlers with the workers whose failures they handle.

use std::collections::BTreeSet;

use qwerq_proto::ErrorCode;

use crate::codec::wire_time::YEAR;
use crate::error::Error;
use crate::handler::ctx::{Ctx, FromCtx};
use crate::handler::failure::Failure;
use crate::queue::dead_letter::DeadLetterInfo;
use crate::worker::Worker;

impl Worker {
    /// Gives a dead letter handler without a group the group in which `workers` consume its queue.
    /// Otherwise it would create the group `default`, whose backlog nobody consumes.
    pub(crate) fn inherit_group<'w>(
        &mut self,
        workers: impl IntoIterator<Item = &'w Worker>,
    ) -> Result<(), Error> {
        if !self.options.group.is_empty() {
            return Ok(());
        }

        let siblings =
            workers.into_iter().filter(|worker| worker.queue_name() == self.queue_name());
        let mut groups: BTreeSet<_> = siblings.map(|worker| &worker.options.group).collect();
        if groups.len() > 1 {
            let text = "the app consumes this queue in several groups; give the dead letter \
                        handler a `group`";
            return Err(Error::local(ErrorCode::InvalidArgument, text.to_owned()));
        }
        self.options.group = groups.pop_first().cloned().unwrap_or_default();
        Ok(())
    }

    /// Records the timeout of the worker whose failures this dead letter handler handles.
    pub(crate) fn note_job_timeout(&mut self, workers: &[Worker]) {
        let job = workers.iter().find(|worker| {
            worker.queue_name() == self.queue_name() && worker.options.group == self.options.group
        });
        self.job_timeout = job.and_then(|job| job.timeout).map(|timeout| timeout.min(YEAR));
    }
}

impl FromCtx for DeadLetterInfo {
    fn from_ctx(ctx: &Ctx) -> Result<DeadLetterInfo, Failure> {
        ctx.headers().dead_letter().ok_or_else(|| {
            Failure::retry("the message is not a dead letter; add `dead_letters` to the attribute")
        })
    }
}
