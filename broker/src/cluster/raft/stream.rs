//! Streams AppendEntries to a follower over one connection, without waiting for each answer.
//!
//! The follower answers in order, so the oldest unanswered request owns the next answer. openraft
//! may drop a stream at any time. A connection that still has unanswered requests is then never
//! used again, because their answers would confirm entries that the follower has not received.

use std::io;
use std::time::Duration;

use futures_util::future::{BoxFuture, Fuse};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::AsyncRuntime;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendError, AppendResult};
use tokio::sync::{mpsc, watch};

use super::lease::Lease;
use super::log::bytes_of;
use super::moment::Moment;
use super::rpc;
use super::types::{AppendRequest, AppendResponse, LogId, Raft, Runtime};
use crate::limits::{APPEND_TIMEOUT, UNANSWERED_BYTES_MAX};
use crate::runtime::{now, since};

/// How long a request that carries only the commit index waits for entries, which carry it too.
const COMMIT_INDEX_DELAY: Duration = Duration::from_millis(10);

/// The sending half of a connection.
pub(crate) trait Requests: Send + Sync + 'static {
    /// Writes a request to the follower without waiting for the answer. Fails if the write stalls.
    fn send(&mut self, request: &AppendRequest) -> impl Future<Output = io::Result<()>> + Send;
}

/// The receiving half of a connection.
pub(crate) trait Answers: Send + Sync + 'static {
    /// Receives the next answer, whose request was sent at `sent`.
    fn receive(&mut self, sent: Moment) -> impl Future<Output = io::Result<AppendResponse>> + Send;
}

/// A replication connection to a follower.
pub(crate) struct Connection<R, A> {
    requests: R,
    answers: A,
    /// The least that a request counts toward [`UNANSWERED_BYTES_MAX`], which limits their number.
    request_bytes_min: usize,
    /// The size of the unanswered requests.
    unanswered_bytes: watch::Sender<usize>,
    /// Whether the last request has succeeded.
    has_worked: bool,
}

/// A request that was sent.
struct Sent {
    term: u64,
    prev: Option<LogId>,
    last: Option<LogId>,
    at: Moment,
    bytes: usize,
}

/// The answers to a stream of requests, as openraft expects them.
pub(crate) type Results<'a> = BoxStream<'a, Result<AppendResult<Raft>, RPCError<Raft>>>;

impl<R: Requests, A: Answers> Connection<R, A> {
    /// Wraps a connection to a follower that works on up to `requests_max` requests at once.
    pub(crate) fn new(requests: R, answers: A, requests_max: usize) -> Connection<R, A> {
        Connection {
            requests,
            answers,
            request_bytes_min: UNANSWERED_BYTES_MAX.div_ceil(requests_max.max(1)),
            unanswered_bytes: watch::Sender::new(0),
            has_worked: false,
        }
    }

    /// Whether the connection can carry another stream.
    pub(crate) fn is_reusable(&self) -> bool {
        *self.unanswered_bytes.borrow() == 0
    }

    /// Sends the requests of `input` while the result is polled. The result ends after the last
    /// answer or the first error.
    pub(crate) fn stream<'a>(
        &'a mut self,
        input: impl Stream<Item = AppendRequest> + Send + Unpin + 'a,
        lease: &'a Lease,
        follower: u64,
    ) -> Results<'a> {
        let Connection { requests, answers, request_bytes_min, unanswered_bytes, has_worked } =
            self;
        let unanswered_bytes = &*unanswered_bytes;
        let (to_receiver, sent) = mpsc::unbounded_channel();
        let sender = Sender {
            requests,
            request_bytes_min: *request_bytes_min,
            unanswered_bytes,
            to_receiver,
            lease,
        };
        let session = Session {
            sending: sender.send_all(input.fuse()).boxed().fuse(),
            receiver: Receiver { answers, unanswered_bytes, sent, lease, follower },
            has_worked,
        };
        let results = stream::unfold(Some(session), |session| async {
            let mut session = session?;
            let result = session.next().await?;
            let rest = result.is_ok().then_some(session);
            Some((result, rest))
        });
        results.boxed()
    }
}

/// The two directions of one stream.
struct Session<'a, A> {
    sending: Fuse<BoxFuture<'a, io::Result<()>>>,
    receiver: Receiver<'a, A>,
    has_worked: &'a mut bool,
}

impl<A: Answers> Session<'_, A> {
    /// Sends requests until the next answer arrives.
    async fn next(&mut self) -> Option<Result<AppendResult<Raft>, RPCError<Raft>>> {
        let result = tokio::select! {
            biased;
            answer = self.receiver.receive() => answer?,
            Err(error) = &mut self.sending => Err(error),
        };

        let had_worked = std::mem::replace(self.has_worked, result.is_ok());
        Some(result.map_err(|error| {
            tracing::debug!(node = self.receiver.follower, %error, "a node does not answer");
            // The follower may have restarted, so openraft reconnects once without a backoff.
            match had_worked {
                true => RPCError::Network(NetworkError::new(&error)),
                false => RPCError::Unreachable(Unreachable::new(&error)),
            }
        }))
    }
}

struct Sender<'a, R> {
    requests: &'a mut R,
    request_bytes_min: usize,
    unanswered_bytes: &'a watch::Sender<usize>,
    to_receiver: mpsc::UnboundedSender<Sent>,
    lease: &'a Lease,
}

impl<R: Requests> Sender<'_, R> {
    async fn send_all(
        mut self,
        mut input: impl Stream<Item = AppendRequest> + Send + Unpin,
    ) -> io::Result<()> {
        // The first request is a heartbeat, or shows whether the logs match. So it is never delayed,
        // and the others wait for its answer.
        let Some(first) = input.next().await else { return Ok(()) };
        self.send(first, UNANSWERED_BYTES_MAX).await?;

        let mut unanswered_bytes = self.unanswered_bytes.subscribe();
        loop {
            // openraft builds a request when it is polled, so entries that wait here share one.
            drop(unanswered_bytes.wait_for(|bytes| *bytes < UNANSWERED_BYTES_MAX).await);
            let Some(request) = next_request(&mut input).await else { return Ok(()) };
            self.send(request, self.request_bytes_min).await?;
        }
    }

    /// Sends a request that counts as at least `bytes_min` bytes.
    async fn send(&mut self, request: AppendRequest, bytes_min: usize) -> io::Result<()> {
        if self.lease.is_renewal_paused() {
            return Err(io::Error::other("not sending log entries while this node's disk hangs"));
        }
        if !rpc::is_contiguous(&request) {
            return Err(io::Error::other("not sending log entries that were read incompletely"));
        }

        let sent = Sent {
            term: request.vote.leader_id.term,
            prev: request.prev_log_id,
            last: request.last_log_id(),
            at: Moment::now(),
            bytes: bytes_min.max(request.entries.iter().map(bytes_of).sum()),
        };
        self.unanswered_bytes.send_modify(|bytes| *bytes += sent.bytes);
        self.requests.send(&request).await?;
        // The receiver lives as long as this future.
        let _ = self.to_receiver.send(sent);
        Ok(())
    }
}

/// Returns the next request that is worth sending. After each commit, openraft sends the commit
/// index alone. Such a request is dropped if another one follows soon, which then replaces it.
async fn next_request(
    input: &mut (impl Stream<Item = AppendRequest> + Send + Unpin),
) -> Option<AppendRequest> {
    let mut request = input.next().await?;
    let began = now();
    while request.entries.is_empty() {
        let left = COMMIT_INDEX_DELAY.saturating_sub(since(began));
        if left.is_zero() {
            break;
        }
        let Ok(Some(later)) = Runtime::timeout(left, input.next()).await else { break };
        request = later;
    }
    Some(request)
}

struct Receiver<'a, A> {
    answers: &'a mut A,
    unanswered_bytes: &'a watch::Sender<usize>,
    sent: mpsc::UnboundedReceiver<Sent>,
    lease: &'a Lease,
    follower: u64,
}

impl<A: Answers> Receiver<'_, A> {
    /// Returns the result of the oldest unanswered request, or `None` after the last one.
    async fn receive(&mut self) -> Option<io::Result<AppendResult<Raft>>> {
        let sent = self.sent.recv().await?;
        Some(self.answer_to(sent).await)
    }

    async fn answer_to(&mut self, sent: Sent) -> io::Result<AppendResult<Raft>> {
        let answer = Runtime::timeout(APPEND_TIMEOUT, self.answers.receive(sent.at)).await;
        let response = answer.map_err(|_| io::ErrorKind::TimedOut)??;
        self.unanswered_bytes.send_modify(|bytes| *bytes -= sent.bytes);
        rpc::appended(self.lease, sent.term, self.follower, sent.at, response);
        Ok(match response {
            AppendResponse::Success => Ok(sent.last),
            AppendResponse::Conflict => {
                let log_id = sent.prev.ok_or(io::ErrorKind::InvalidData)?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendResponse::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}
