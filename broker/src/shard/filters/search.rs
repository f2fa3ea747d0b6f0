//! One step of a request with a filter. The reply contains the start of the next step, so the
//! broker keeps no state between steps.
//!
//! This module handles PEEK. For dead letters, `admin/` reads the messages and passes each to a
//! [`Search`].

use prost::Message as _;
use qwerq_core::Seq;
use qwerq_core::record::Record;
use qwerq_core::stored::Fields;
use qwerq_proto::{Excerpt, Opcode, encode_payload_frame, wire};

use super::matcher::Matcher;
use crate::limits::{LISTED_BYTES_MAX, LISTED_MAX};
use crate::session::Requester;
use crate::shard::connections::reply::{self, Reply};
use crate::shard::delivery::put_peeked;
use crate::shard::inspect::View;
use crate::shard::jobs::budget::{Budget, Meter};
use crate::shard::lookup::{Gaps, queue_of, start_of, stored_from};
use crate::shard::screen::Screen;
use crate::shard::{Fault, Shard};

/// Why a filter cannot evaluate some records.
const NO_PAYLOAD: &str = "the record has no payload, because that is larger than 16 KiB";

/// Why a filter cannot evaluate some dead letters of other queues.
const IS_MASKED: &str = "the expression reads a field that the message's own queue masks, which \
    needs --reveal and the permission `manage` for that queue";

/// Replaces the reason why a payload with secrets cannot be evaluated, which could quote one.
const IS_UNREADABLE: &str = "a message with masked fields cannot be evaluated; --reveal shows why";

/// A search step in progress.
pub(in crate::shard) struct Search {
    pub(in crate::shard) matcher: Matcher,
    screen: Screen,
    now_ms: u64,
    meter: Meter,
    searched: wire::Searched,
}

impl Search {
    /// Counts a stored message as read, and returns whether it matches. It is not evaluated unless
    /// `is_wanted` is set.
    pub(in crate::shard) fn takes(&mut self, stored: &[u8], is_wanted: bool) -> bool {
        self.meter.count(stored.len());
        self.searched.read += 1;
        is_wanted
            && self.evaluate(stored).unwrap_or_else(|reason| {
                if self.searched.unevaluated == 0 {
                    self.searched.reason = reason.into();
                }
                self.searched.unevaluated += 1;
                false
            })
    }

    fn evaluate(&self, stored: &[u8]) -> Result<bool, Excerpt> {
        let holder = self.matcher.holder();
        if !self.screen.may_evaluate(holder, &self.matcher, Fields::of(stored)) {
            return Err(IS_MASKED.into());
        }
        self.matcher.matches(stored, self.now_ms).map_err(|reason| {
            if self.screen.hides_payload(holder, stored) { IS_UNREADABLE.into() } else { reason }
        })
    }

    /// Like [`Self::takes`], for a record. A record without its payload cannot be evaluated, and
    /// does not match.
    pub(in crate::shard) fn takes_record(
        &mut self,
        record: &Record<'_>,
        stored: &[u8],
        is_wanted: bool,
    ) -> bool {
        if !is_wanted || record.left_out_bytes.is_none() {
            return self.takes(stored, is_wanted);
        }
        if self.searched.unevaluated == 0 {
            NO_PAYLOAD.clone_into(&mut self.searched.reason);
        }
        self.searched.unevaluated += 1;
        self.takes(&[], false)
    }

    /// Whether the step must end. All searches of a turn share one budget, but each reads at least
    /// one message so that it makes progress.
    pub(in crate::shard) fn must_end(&self) -> bool {
        self.searched.read > 0 && self.meter.is_spent()
    }
}

impl Shard {
    /// PEEK with a filter.
    pub(in crate::shard) fn search(
        &mut self,
        requester: Requester,
        screen: &Screen,
        peek: &wire::Peek,
    ) -> Result<(), Fault> {
        let begun = queue_of(&self.state, &peek.queue).and_then(|queue| {
            Ok((
                queue.id,
                Search::begin(
                    self.view(),
                    self.leader.jobs.budget,
                    screen,
                    &queue.name,
                    &peek.filter,
                )?,
            ))
        });
        let (id, mut search) = match begun {
            Ok(begun) => begun,
            Err(error) => {
                self.leader.replies.push(reply::error(requester, &error));
                return Ok(());
            }
        };
        let queue = self.state.queue(id).expect("just found");
        let messages = queue.messages();
        let max = (peek.max as usize).clamp(1, LISTED_MAX);
        let from = peek
            .start_at
            .as_ref()
            .map_or(peek.from_seq, |start| start_of(queue, &self.clock, Some(start)));
        let mut seqs = stored_from(queue, from, peek.with_copies);
        let mut next = seqs.next();
        let mut gaps = Gaps::new(queue, peek);
        let bytes_max = self.peek_bytes_max(requester.session).min(LISTED_BYTES_MAX);
        let mut found = 0;
        let mut fetched = Vec::new();
        let size = |seq: Seq| messages.get(seq).map_or(0, |facts| facts.size as usize);
        while let Some(seq) = next
            && found < max
            && !search.must_end()
            && (found == 0 || fetched.len() + size(seq) <= bytes_max)
        {
            gaps.reach(seq);
            let read = self.payloads.with(id, seq, |stored| {
                if search.takes(stored, true) {
                    let shown = screen.stored(&queue.name, seq, stored);
                    put_peeked(&mut fetched, seq, gaps.take(), &shown);
                    found += 1;
                }
            })?;
            if read.is_none() {
                search.takes(&[], false);
            }
            next = seqs.next();
        }

        gaps.reach(next.unwrap_or(queue.next_seq()));
        let skipped = gaps.take();
        let left = next.map_or(0, |next| queue.count_in_history(next..queue.next_seq()));
        let searched = Some(search.end(&mut self.leader.jobs.budget, left));
        fetched.extend(
            wire::Fetched { messages: Vec::new(), next_seq: next, searched, skipped }
                .encode_to_vec(),
        );
        let mut bytes = Vec::with_capacity(fetched.len() + 16);
        encode_payload_frame(&mut bytes, Opcode::Fetched, requester.request_id, &fetched);
        self.leader.replies.push(Reply::Frames { session: requester.session, bytes });
        Ok(())
    }
}

impl Search {
    /// Begins a step among the messages of a queue, or among its dead letters.
    pub(in crate::shard) fn begin(
        view: View<'_>,
        budget: Budget,
        screen: &Screen,
        queue: &str,
        expression: &str,
    ) -> Result<Search, wire::Error> {
        let matcher = Matcher::new(&view.deps.registry, queue, expression)?;
        screen.permit_filter(&matcher)?;
        Ok(Search {
            matcher,
            screen: screen.clone(),
            now_ms: view.clock.wall(),
            meter: budget.meter(),
            searched: wire::Searched::default(),
        })
    }

    /// Ends a step. `left` is an upper bound for the messages that remain.
    pub(in crate::shard) fn end(self, budget: &mut Budget, left: u64) -> wire::Searched {
        budget.charge(&self.meter);
        wire::Searched { left, ..self.searched }
    }
}
