//! The filters of tails. A tail keeps the contract version that was active when it began.
//!
//! The core's reader is unaware of filters: it hands out every message, and its credit is refunded
//! for those that do not match.

use std::collections::BTreeMap;

use qwerq_core::dispatch::Reading;
use qwerq_core::{SessionId, SubscriptionKey};
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use super::matcher::Matcher;
use crate::limits::ALLOWANCE_BYTES;
use crate::session::wire_number;
use crate::shard::{Fault, Shard};

/// The maximum number of filtered tails per connection. Each keeps its compiled patterns in memory.
const OF_SESSION_MAX: usize = 64;

/// The tails that have a filter.
#[derive(Default)]
pub(in crate::shard) struct Tails {
    open: BTreeMap<SubscriptionKey, Matcher>,
    /// The messages that each tail's filter could not evaluate in this turn.
    unevaluated: BTreeMap<SubscriptionKey, wire::Searched>,
}

impl Tails {
    fn subscriptions_of(&self, session: SessionId) -> impl Iterator<Item = SubscriptionKey> {
        self.open
            .range(SubscriptionKey { session, number: 0 }..)
            .map(|(key, _)| *key)
            .take_while(move |key| key.session == session)
    }

    /// Forgets a subscription of any role that has ended.
    pub(in crate::shard) fn ended(&mut self, key: SubscriptionKey) {
        self.open.remove(&key);
    }

    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        for key in self.subscriptions_of(session).collect::<Vec<_>>() {
            self.ended(key);
        }
    }
}

impl Shard {
    /// Installs the filter of a new tail, if its request has one.
    pub(in crate::shard) fn filter_tail(
        &mut self,
        key: SubscriptionKey,
        consume: &wire::Consume,
    ) -> Result<(), wire::Error> {
        if consume.filter.is_empty() {
            return Ok(());
        }
        if self.leader.filters.tails.subscriptions_of(key.session).count() >= OF_SESSION_MAX {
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
            .insert(key, Matcher::new(&self.deps.registry, &consume.queue, &consume.filter)?);
        Ok(())
    }

    /// Whether the filters of tails have used up this turn's budget.
    pub(in crate::shard) fn is_tail_budget_spent(&self) -> bool {
        self.leader.filters.of_tails.is_spent()
    }

    /// Whether a reader should receive the message that dispatch has just assigned to it. If not,
    /// the reader skips it without using credit.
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

    /// Reports to each tail how many messages its filter could not evaluate in this turn.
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
