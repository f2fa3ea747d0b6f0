//! The connections that a shard serves, and the replies that it sends them.
//!
//! The shard never touches a socket: it appends frames to outboxes. `sessions.rs` has the
//! connections, `reply.rs` the replies that wait for a commit, and `large_replies.rs` the requests
//! that wait until their reply fits.

pub(super) mod large_replies;
pub(super) mod reply;
pub(super) mod sessions;

use qwerq_core::SessionId;
use qwerq_proto::wire;

use super::records::SettleDetails;
use super::{Fault, Shard};
use crate::config::Durability;
use crate::runtime;
use crate::shard::delivery::failed_attempts::FailureReport;
use reply::{ItemReply, PendingOriginal, PublishReply, Reply, ResultFlag};

impl Shard {
    /// Sends the replies that waited for the commit.
    pub(super) fn send_replies(&mut self) -> Result<(), Fault> {
        let mut replies = std::mem::take(&mut self.leader.replies);
        self.leader.replies_sent += replies.len();
        let now = runtime::now();
        for reply in replies.drain(..) {
            match reply {
                Reply::Frames { session, bytes } => {
                    self.count_refusal(&bytes);
                    self.send(session, |out| out.extend_from_slice(&bytes));
                }
                Reply::Publish(reply) => {
                    self.latencies.published(reply.received, now);
                    if let Some((queue, traced)) = &reply.traced {
                        self.traces.published(queue, traced, &reply.items, reply.received, now);
                    }
                    self.send_publish_ack(reply);
                }
                Reply::Fetch(fetch) => self.begin_fetch(fetch)?,
                Reply::End(session) => {
                    // Its frames are sent now and not at the end of the turn, so check the leader's
                    // lease now.
                    self.confirm_leadership()?;
                    self.sessions.end(session);
                }
            }
        }
        self.leader.replies = replies;
        Ok(())
    }

    /// Counts an ERROR frame in the metrics. Every ERROR among the replies passes through here.
    fn count_refusal(&self, frames: &[u8]) {
        if let Some(error) = reply::refusal_in(frames) {
            self.deps.metrics.refused(&error);
        }
    }

    /// Encodes and sends a PUBLISH_ACK, now that the positions of its messages are known.
    fn send_publish_ack(&mut self, reply: PublishReply) {
        let mut results = std::mem::take(&mut self.scratch);
        results.clear();
        let mut duplicates = 0;
        for (position, item) in reply.items.into_iter().enumerate() {
            let version =
                reply.item_versions.get(position).copied().unwrap_or(reply.schema_version);
            let is_duplicate =
                matches!(item, ItemReply::Duplicate { .. } | ItemReply::DuplicateOfPending { .. });
            duplicates += u64::from(is_duplicate);
            self.put_item_result(&mut results, item, version);
        }
        if duplicates > 0 {
            self.deps.metrics.duplicates.add(duplicates);
        }

        let durability = match self.deps.config.durability {
            _ if self.in_cluster.is_some() => wire::Durability::Quorum,
            Durability::Fsync => wire::Durability::Fsync,
            Durability::Interval(_) => wire::Durability::Interval,
            Durability::None => wire::Durability::None,
        };

        // Release the permit before the reply is sent, because the client may publish again at
        // once.
        drop(reply.permit);
        self.send(reply.requester.session, |out| {
            reply::put_publish_ack(
                out,
                reply.requester,
                &mut results,
                durability,
                reply.contract_unknown,
            );
        });
        self.scratch = results;
    }

    /// Appends the result of one item to a PUBLISH_ACK, and counts it if it is a refusal.
    #[inline]
    fn put_item_result(&self, results: &mut Vec<u8>, item: ItemReply, version: u32) {
        let (id, seq, flags) = match item {
            ItemReply::Stored { id, entry, at, replaced, late } => {
                let seq = self.leader.first_seqs[entry] + u64::from(at);
                (id, Some(seq), ResultFlag::of(replaced, late))
            }
            ItemReply::Delayed { id, replaced, late } => (id, None, ResultFlag::of(replaced, late)),
            ItemReply::Duplicate { id, seq, resent } => (id, seq, ResultFlag::of_duplicate(resent)),
            ItemReply::DuplicateOfPending { id, original, resent } => {
                let PendingOriginal { queue, key, unique } = *original;
                let seq = self.state.queue(queue).and_then(|queue| {
                    let keys = queue.messages().unique_keys();
                    let newest = unique.and_then(|unique| keys.numbers(unique).next());
                    newest
                        .filter(|seq| keys.get(*seq).is_some_and(|original| original.id == id))
                        .or_else(|| queue.remembered(&key))
                });
                (id, seq, ResultFlag::of_duplicate(resent))
            }
            ItemReply::Refused(error) => {
                self.deps.metrics.refused(&error);
                return reply::put_refused_result(results, *error);
            }
            ItemReply::DeadLettered { id, error } => {
                return reply::put_dead_lettered_result(results, id, *error);
            }
        };
        reply::put_stored_result(results, id, seq, version, flags);
    }

    /// Appends frames to a connection's outbox, if it is still open. Returns the number of bytes
    /// that its client has yet to read.
    pub(super) fn send(&mut self, id: SessionId, write: impl FnOnce(&mut Vec<u8>)) -> u64 {
        self.sessions.send(id, write)
    }

    /// Cleans up after a closed connection: ends its fetches, jobs, subscriptions and leases.
    pub(super) fn close_session(&mut self, session: SessionId, graceful: bool) {
        let now = self.clock.now();
        self.detect_pause(now);
        self.client_gone(session, now);
        self.forget_fetches(session);
        self.leader.early.closed(session, now);
        self.leader.workers.closed(session);
        self.leader.jobs.end(session);
        self.leader.backups.closed(session);
        self.leader.cursors.dumps.closed(session);
        if !graceful {
            self.mark_lost_consumers(session);
        }

        self.leader.filters.tails.closed(session);
        self.leader.misreads.closed(session);
        for proposal in self.leader.dispatch.disconnect(&self.state, now, session, graceful) {
            self.note_failure(&proposal, FailureReport::default());
            self.propose_with(
                now,
                proposal,
                SettleDetails::error("the consumer's connection ended"),
            );
        }
        // The outbox is closed after the replies that still wait for the commit.
        self.leader.replies.push(Reply::End(session));
    }

    /// Pauses deliveries to a connection with many unread frames, until it catches up.
    pub(super) fn throttle_if_behind(&mut self, session: SessionId) {
        if self.sessions.get(session).is_some_and(|session| session.outbox.falls_behind()) {
            self.leader.dispatch.throttle(session);
        }
    }

    /// Resumes deliveries to a throttled connection that has shown activity. Activity does not
    /// count while the client has unread frames, because it would only receive more.
    pub(super) fn resume_if_throttled(&mut self, session: SessionId) {
        if self.leader.dispatch.is_throttled(session)
            && self.sessions.get(session).is_none_or(|session| session.outbox.has_read())
        {
            self.leader.dispatch.unthrottle(session);
        }
    }
}
