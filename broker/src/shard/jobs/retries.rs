//! Schedules the steps of MESSAGES_RETRY and DELAYED_RUN, and queues their replies. The changes
//! themselves are in `admin/messages/`.

use qwerq_core::MessageId;
use qwerq_proto::{ErrorCode, MESSAGE_ID_BYTES, Opcode, excerpt, wire};

use super::budget::Meter;
use super::delayed_search::{DelayedSearch, Stop, check_name};
use super::{Job, Remainder};
use crate::session::Requester;
use crate::shard::admin::messages::bulk_retry::BulkRetry;
use crate::shard::connections::reply::{self, Handled, deferred};
use crate::shard::lookup::queue_of;
use crate::shard::{Fault, Shard};

/// A MESSAGES_RETRY request.
struct RetryAll {
    requester: Requester,
    retry: BulkRetry,
}

impl Job for RetryAll {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let mut committer = shard.committer(self.requester.into());
        let Some(retried) = committer.bulk_retry_step(&mut self.retry, meter)? else {
            return Ok(Some(self));
        };
        shard.leader.replies.push(reply::frame(self.requester, Opcode::MessagesRetried, &retried));
        Ok(None)
    }
}

/// A DELAYED_RUN request that names an id.
struct RunById {
    requester: Requester,
    search: DelayedSearch,
    /// The reply if the search finds nothing.
    not_found: wire::Error,
}

impl Job for RunById {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let handled = match self.search.resume(shard, meter)? {
            Stop::Yield => return Ok(Some(self)),
            Stop::End => Err(self.not_found.into()),
            Stop::Found(key) => {
                match shard.committer(self.requester.into()).run_delayed(self.search.queue, key) {
                    Ok(false) => return Ok(Some(self)),
                    ran => ran.map(|_| wire::Done::default()),
                }
            }
        };
        shard.respond(self.requester, Opcode::Done, handled).map(|_| None)
    }
}

impl Shard {
    /// Handles MESSAGES_RETRY.
    pub(in crate::shard) fn retry_all(
        &mut self,
        requester: Requester,
        request: &wire::RetryingMessages,
    ) -> Handled<wire::MessagesRetried> {
        let retry = self.committer(requester.into()).begin_bulk_retry(request)?;
        deferred(self.start_job(requester.session, Box::new(RetryAll { requester, retry })))
    }

    /// Handles DELAYED_RUN.
    pub(in crate::shard) fn run_delayed(
        &mut self,
        requester: Requester,
        name: &wire::CancelDelayed,
    ) -> Handled<wire::Done> {
        check_name(name, "run")?;
        // The message may be in a batch that is not applied yet.
        self.commit()?;
        let queue = queue_of(&self.state, &name.queue)?;

        if let Ok(id) = <[u8; MESSAGE_ID_BYTES]>::try_from(name.id.as_ref()) {
            let search = DelayedSearch::new(queue, id);
            let not_found = not_delayed(&queue.name, &format!("id {}", MessageId(id)));
            let job = RunById { requester, search, not_found };
            return deferred(self.start_job(requester.session, Box::new(job)));
        }

        let id = queue.id;
        if let Some(key) = queue.delayed().holder(&name.delay_key, self.clock.now())
            && self.committer(requester.into()).run_delayed(id, key)?
        {
            return Ok(wire::Done::default());
        }
        Err(not_delayed(&name.queue, &format!("delay key `{}`", excerpt(&name.delay_key))).into())
    }
}

fn not_delayed(queue: &str, name: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` has no delayed message with the {name}; it may be due, or cancelled"
    );
    ErrorCode::MessageNotFound.with(text).detail("queue", queue)
}
