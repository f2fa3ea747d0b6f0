//! The filters of tails. A tail keeps the version of the contract that was active when it began.
//!
//! The core's reader knows no filter: it hands out each message, and gets the credit back for one
//! that does not match.

use std::collections::BTreeMap;

use qwerq_core::dispatch::Reading;
use qwerq_core::{SessionId, SubscriptionKey};
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use super::matcher::Matcher;
use crate::limits::ALLOWANCE_BYTES;
use crate::session::wire_number;
use crate::shard::{Fault, Shard};

/// Most tails with a filter that one connection has. Each keeps its compiled patterns in memory.
const OF_SESSION_MAX: usize = 64;

/// The tails that have a filter.
#[derive(Default)]
pub(in crate::shard) struct Tails {
    open: BTreeMap<SubscriptionKey, Matcher>,
    /// What their filters could not evaluate in this turn.
    unevaluated: BTreeMap<SubscriptionKey, wire::Searched>,
}

impl Tails {
    fn of(&self, session: SessionId) -> impl Iterator<Item = SubscriptionKey> {
        self.open
            .range(SubscriptionKey { session, number: 0 }..)
            .map(|(key, _)| *key)
            .take_while(move |key| key.session == session)
    }

    /// A subscription of any role has ended.
    pub(in crate::shard) fn ended(&mut self, key: SubscriptionKey) {
        self.open.remove(&key);
    }

    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        self.of(session).collect::<Vec<_>>().into_iter().for_each(|key| self.ended(key));
    }
}

impl Shard {
    /// Gives a new tail the filter of its request, if that has one.
    pub(in crate::shard) fn filter_tail(
        &mut self,
        key: SubscriptionKey,
        consume: &wire::Consume,
    ) -> Result<(), wire::Error> {
        if consume.filter.is_empty() {
            return Ok(());
        }
        if self.leader.filters.tails.of(key.session).count() >= OF_SESSION_MAX {
            let text = format!(
                "this connection has {OF_SESSION_MAX} tails with a filter; end one, or open \
                 another connection"
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("limit", OF_SESSION_MAX));
        }

        self.leader
            .filters
            .tails
            .open
            .insert(key, Matcher::new(&self.parts.registry, &consume.queue, &consume.filter)?);
        Ok(())
    }

    /// Whether the filters of tails have done enough for this turn.
    pub(in crate::shard) fn tails_have_enough(&self) -> bool {
        self.leader.filters.of_tails.is_spent()
    }

    /// Whether a reader is to get the message that dispatch has just given it. If not, the reader
    /// goes on as if there had been none.
    pub(in crate::shard) fn reader_takes(&mut self, reading: &Reading) -> Result<bool, Fault> {
        let Some(matcher) = self.leader.filters.tails.open.get(&reading.subscription) else {
            return Ok(true);
        };
        let mut meter = self.leader.filters.of_tails.meter();
        let verdict = self.payloads.with(reading.queue, reading.seq, |stored| {
            meter.count(stored.len());
            matcher.matches(stored, self.clock.wall())
        })?;
        self.leader.filters.of_tails.charge(&meter);
        match verdict {
            Some(Ok(true)) => return Ok(true),
            Some(Ok(false)) | None => {}
            Some(Err(reason)) => {
                let first =
                    || wire::Searched { reason: reason.into(), ..wire::Searched::default() };
                self.leader
                    .filters
                    .tails
                    .unevaluated
                    .entry(reading.subscription)
                    .or_insert_with(first)
                    .unevaluated += 1;
            }
        }
        self.leader.dispatch.pass_over(reading);
        Ok(false)
    }

    /// Tells the tails how many messages their filters could not evaluate in this turn.
    pub(in crate::shard) fn report_to_tails(&mut self) {
        while let Some((key, searched)) = self.leader.filters.tails.unevaluated.pop_first() {
            let report = wire::Deliver {
                subscription: wire_number(key),
                messages: Vec::new(),
                searched: Some(searched),
                report_begun: false,
            };
            if self.send(key.session, |out| encode_frame(out, Opcode::Message, None, &report))
                > ALLOWANCE_BYTES
            {
                self.throttle_if_behind(key.session);
            }
        }
    }
}
