//! Schedules the steps of the long reads in `inspect/`, and queues their replies.

use super::budget::Meter;
use super::{Job, Remainder};
use crate::session::Requester;
use crate::shard::connections::reply::{Handled, Reply, deferred};
use crate::shard::inspect::Step;
use crate::shard::inspect::diagnosis::explain::ExplainJob;
use crate::shard::inspect::find::scan::FindJob;
use crate::shard::inspect::lanes::LaneListJob;
use crate::shard::inspect::retrying::RetryingCount;
use crate::shard::inspect::version_counts::CountJob;
use crate::shard::{Fault, Shard};

impl Job for ExplainJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let step = shard.reader().explain_step(self, meter)?;
        Ok(finish_step(step, &mut shard.leader.replies))
    }
}

impl Job for FindJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let step = shard.reader().find_step(self, meter)?;
        Ok(finish_step(step, &mut shard.leader.replies))
    }
}

impl Job for CountJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let step = shard.reader().count_step(self, meter)?;
        Ok(finish_step(step, &mut shard.leader.replies))
    }
}

impl Job for RetryingCount {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let step = shard.view().retrying_step(self, meter);
        Ok(finish_step(step, &mut shard.leader.replies))
    }
}

impl Job for LaneListJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let (mut reader, cursors) = shard.reader_with_cursors();
        let reply = reader.lane_list_step(cursors, &self, meter)?;
        shard.leader.replies.extend(reply);
        Ok(if self.is_answered() { None } else { Some(self) })
    }
}

fn finish_step<J: Job + 'static>(step: Step<J>, replies: &mut Vec<Reply>) -> Remainder {
    match step {
        Step::Continue(job) => return Some(job),
        Step::Done(reply) => replies.push(reply),
        Step::Abandoned => {}
    }
    None
}

impl Shard {
    /// Starts the job of a read request, unless the request was refused.
    pub(in crate::shard) fn start_read<T>(
        &mut self,
        requester: Requester,
        job: Handled<impl Job + 'static>,
    ) -> Handled<T> {
        deferred(self.start_job(requester.session, Box::new(job?)))
    }
}
