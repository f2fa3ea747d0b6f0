//! Requests whose replies may be large, such as PEEK. A turn builds a limited number of bytes of
//! such replies, so that other clients do not wait long. A request also waits while its reply does
//! not fit in memory, because its client or other clients have not read earlier replies. The broker
//! does not read from the connection meanwhile, so no later request overtakes it.

use std::time::{Duration, Instant};

use qwerq_core::SessionId;
use qwerq_proto::wire;
use tokio::sync::oneshot;

use super::reply::Reply;
use crate::limits::{ALLOWANCE_BYTES, ANSWER_BYTES_MAX};
use crate::runtime;
use crate::session::{Operation, Requester};
use crate::shard::jobs::budget::Meter;
use crate::shard::jobs::{Job, Remainder};
use crate::shard::lookup::peeked;
use crate::shard::{Fault, Shard};

/// Maximum bytes of large replies to build in one turn.
const REPLY_BYTES_PER_TURN: usize = 1 << 20;

/// How often blocked requests are retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// A request with a large reply.
struct Request {
    requester: Requester,
    operation: Box<Operation>,
    /// Dropping this sender resumes reading from the connection.
    taken: oneshot::Sender<()>,
    /// The size of the reply, as far as it is known.
    bytes: u64,
    /// Its position in order of arrival.
    number: u64,
}

/// The requests with large replies that are waiting.
#[derive(Default)]
pub(in crate::shard) struct LargeReplies {
    /// The requests whose replies do not fit yet.
    blocked: Vec<Request>,
    last_try: Option<Instant>,
    /// The number of requests received so far.
    count: u64,
    /// Whether the next search among the blocked requests begins with the newest.
    from_the_end: bool,
    /// The bytes of large replies built in this turn.
    built_bytes: usize,
}

impl LargeReplies {
    /// How long until the blocked requests are tried again.
    pub(in crate::shard) fn until_next_try(&self) -> Option<Duration> {
        let since = self.last_try.map_or(RETRY_INTERVAL, runtime::since);
        (!self.blocked.is_empty()).then(|| RETRY_INTERVAL.saturating_sub(since))
    }

    /// Whether this turn has reached its limit.
    pub(in crate::shard) fn is_turn_limit_reached(&self) -> bool {
        self.built_bytes >= REPLY_BYTES_PER_TURN
    }

    /// Counts a reply against this turn's limit.
    pub(in crate::shard) fn count_built(&mut self, bytes: usize) {
        self.built_bytes += bytes;
    }
}

impl Job for Request {
    fn step(self: Box<Self>, shard: &mut Shard, _: &mut Meter) -> Result<Remainder, Fault> {
        shard.build_large_reply(*self).map(|()| None)
    }
}

impl Shard {
    /// Answers a request with a large reply now, or defers it until the reply fits.
    pub(in crate::shard) fn reply_when_room(
        &mut self,
        requester: Requester,
        operation: Box<Operation>,
        taken: oneshot::Sender<()>,
    ) -> Result<(), Fault> {
        let mut request = Request {
            requester,
            operation,
            taken,
            bytes: ANSWER_BYTES_MAX,
            number: self.leader.large_replies.count,
        };
        self.leader.large_replies.count += 1;

        // Usually the largest possible reply fits, so its size need not be estimated.
        if !self.leader.large_replies.is_turn_limit_reached() && self.has_room(&request) {
            return self.build_large_reply(request);
        }
        request.bytes = if let Operation::Peek(peek) = &*request.operation {
            self.peeked_bytes(peek)
        } else {
            0
        };
        if !self.has_room(&request) {
            self.leader.large_replies.blocked.push(request);
        } else if self.leader.large_replies.is_turn_limit_reached()
            && request.bytes > ALLOWANCE_BYTES
        {
            self.leader.jobs.push_first(requester.session, Box::new(request));
        } else {
            self.build_large_reply(request)?;
        }
        Ok(())
    }

    /// Begins a turn: turns a blocked request whose reply fits now into a job.
    pub(in crate::shard) fn retry_large_replies(&mut self) {
        self.leader.large_replies.built_bytes = 0;
        if self.leader.large_replies.until_next_try() == Some(Duration::ZERO) {
            self.leader.large_replies.last_try = Some(runtime::now());
            // Drop the requests of closed connections.
            let mut blocked = std::mem::take(&mut self.leader.large_replies.blocked);
            blocked.retain(|request| !request.taken.is_closed());
            blocked.sort_by_key(|request| request.number);

            // Search from both ends alternately, because the oldest requests may belong to clients
            // that do not read.
            let found = match self.leader.large_replies.from_the_end {
                true => blocked.iter().rposition(|request| self.has_room(request)),
                false => blocked.iter().position(|request| self.has_room(request)),
            };
            if let Some(at) = found {
                self.leader.large_replies.from_the_end = !self.leader.large_replies.from_the_end;
                let request = blocked.remove(at);
                self.leader.jobs.push_first(request.requester.session, Box::new(request));
            }
            self.leader.large_replies.blocked = blocked;
        }
    }

    /// Whether the reply fits into its connection's outbox, or the connection has closed.
    fn has_room(&self, request: &Request) -> bool {
        self.sessions
            .get(request.requester.session)
            .is_none_or(|session| session.outbox.can_build_reply(request.bytes))
    }

    /// Builds a reply. If it turns out not to fit, it is dropped and built again later.
    fn build_large_reply(&mut self, mut request: Request) -> Result<(), Fault> {
        let before = self.leader.replies.len();
        self.operate(request.requester.into(), request.requester, &request.operation)?;
        let bytes = self.leader.replies[before..].iter().map(Reply::bytes).sum();
        self.leader.large_replies.count_built(bytes);
        request.bytes = bytes as u64;
        if !self.has_room(&request) {
            self.leader.replies.truncate(before);
            self.leader.large_replies.blocked.push(request);
        }
        Ok(())
    }

    /// Returns the size at which the memory limit ends a reply to PEEK. It applies only to front
    /// ends, which continue after a short page. Another client might take it for the last one.
    pub(in crate::shard) fn peek_bytes_max(&self, session: SessionId) -> usize {
        match self.sessions.get(session) {
            Some(session) if session.caller.interface.converts_replies() => {
                usize::try_from(session.outbox.page_bytes(true)).unwrap_or(usize::MAX)
            }
            _ => usize::MAX,
        }
    }

    /// Returns the total size of the messages that a PEEK would return, without reading them.
    fn peeked_bytes(&self, peek: &wire::Peek) -> u64 {
        let Some(queue) = self.state.queue_named(&peek.queue) else { return 0 };
        peeked(queue, &self.clock, peek).map(|(_, size)| size as u64).sum()
    }
}
