//! Requests whose replies may be large, such as PEEK. A turn makes a limited number of bytes of
//! such replies, so that other clients do not wait long. A request also waits while its reply does
//! not fit: its client has not read earlier replies, or other clients have left much unread. The
//! broker does not read from the connection meanwhile, so no later request overtakes it.

use std::time::{Duration, Instant};

use qwerq_proto::wire;
use tokio::sync::oneshot;

use super::reply::Reply;
use crate::limits::{ALLOWANCE_BYTES, ANSWER_BYTES_MAX};
use crate::runtime;
use crate::session::{Operation, Requester};
use crate::shard::jobs::budget::Meter;
use crate::shard::jobs::{Job, Rest};
use crate::shard::lookup::peeked;
use crate::shard::{Fault, Shard};

/// Bytes of such answers after which a turn makes no more.
const MADE_PER_TURN: usize = 1 << 20;

/// How often the shard checks whether there is room again.
const AGAIN: Duration = Duration::from_millis(5);

/// A request that waits.
struct Request {
    requester: Requester,
    operation: Box<Operation>,
    /// The connection is read from again when this is dropped.
    taken: oneshot::Sender<()>,
    /// Bytes of its answer, as far as they are known.
    bytes: u64,
    /// How many came before it.
    number: u64,
}

/// The requests that wait.
#[derive(Default)]
pub(in crate::shard) struct LargeReplies {
    /// They wait until their reply fits.
    blocked: Vec<Request>,
    last_try: Option<Instant>,
    /// How many have come.
    count: u64,
    /// The next search among the blocked requests begins with the newest.
    from_the_end: bool,
    /// Bytes of answers that this turn has made.
    made: usize,
}

impl LargeReplies {
    /// How long until the blocked requests are tried again.
    pub(in crate::shard) fn until_next_try(&self) -> Option<Duration> {
        let since = self.last_try.map_or(AGAIN, runtime::since);
        (!self.blocked.is_empty()).then(|| AGAIN.saturating_sub(since))
    }

    /// Whether this turn has made as much as it should.
    pub(in crate::shard) fn are_enough(&self) -> bool {
        self.made >= MADE_PER_TURN
    }

    /// Counts an answer that was made.
    pub(in crate::shard) fn made(&mut self, bytes: usize) {
        self.made += bytes;
    }
}

impl Job for Request {
    fn step(self: Box<Self>, shard: &mut Shard, _: &mut Meter) -> Result<Rest, Fault> {
        shard.make(*self).map(|()| None)
    }
}

impl Shard {
    /// Answers such a request, or lets it wait.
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

        // Usually there is room for the largest possible reply, and its size need not be estimated.
        if !self.leader.large_replies.are_enough() && self.has_room(&request) {
            return self.make(request);
        }
        request.bytes = if let Operation::Peek(peek) = &*request.operation {
            self.peeked_bytes(peek)
        } else {
            0
        };
        if !self.has_room(&request) {
            self.leader.large_replies.blocked.push(request);
        } else if self.leader.large_replies.are_enough() && request.bytes > ALLOWANCE_BYTES {
            self.leader.jobs.push_first(requester.session, Box::new(request));
        } else {
            self.make(request)?;
        }
        Ok(())
    }

    /// Begins a turn: turns a blocked request whose reply fits now into a job.
    pub(in crate::shard) fn retry_large_replies(&mut self) {
        self.leader.large_replies.made = 0;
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

    fn has_room(&self, request: &Request) -> bool {
        self.sessions
            .get(request.requester.session)
            .is_none_or(|session| session.outbox.takes_answer(request.bytes))
    }

    /// Makes an answer. If it turns out that there is no room for it, it is made again when there
    /// is.
    fn make(&mut self, mut request: Request) -> Result<(), Fault> {
        let before = self.leader.replies.len();
        self.operate(request.requester.into(), request.requester, &request.operation)?;
        let bytes = self.leader.replies[before..].iter().map(Reply::bytes).sum();
        self.leader.large_replies.made(bytes);
        request.bytes = bytes as u64;
        if !self.has_room(&request) {
            self.leader.replies.truncate(before);
            self.leader.large_replies.blocked.push(request);
        }
        Ok(())
    }

    /// Bytes of the messages that a PEEK shows, without reading them.
    fn peeked_bytes(&self, peek: &wire::Peek) -> u64 {
        let Some(queue) = self.state.queue_named(&peek.queue) else { return 0 };
        peeked(queue, &self.clock, peek).map(|(_, size)| size as u64).sum()
    }
}
