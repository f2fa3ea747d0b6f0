//! Lists tokens and audit records, and identifies the caller of a request.

use prost::Message;
use qwerq_proto::wire;

use super::View;
use crate::limits::LISTED_BYTES_MAX;
use crate::session::Requester;
use crate::shard::connections::reply::{Handled, NoReply};
use crate::token::{Declared, Principal, Record};

/// The maximum number of records that one request examines.
const EXAMINED_MAX: usize = 10_000;

/// The default and the maximum number of records that AUDIT returns.
const LISTED: (u32, u32) = (100, 1_000);

impl<'a> View<'a> {
    /// Handles AUDIT.
    pub(in crate::shard) fn audit(&self, request: &wire::Audit) -> wire::AuditRecords {
        let limit =
            if request.limit == 0 { LISTED.0 } else { request.limit.min(LISTED.1) } as usize;
        let is_wanted = |record: &wire::AuditRecord| {
            (request.queue.is_empty() || record.queue == request.queue)
                && request.since_ms.is_none_or(|since| record.at_ms.max(record.until_ms) >= since)
        };

        // The refusal totals that are not written yet are newer than all records.
        let mut records =
            if request.before.is_none() { self.deps.metrics.denials.so_far() } else { Vec::new() };
        records.retain(is_wanted);
        let mut last = 0;
        let mut bytes = 0;
        let mut is_more = false;
        for (examined, (number, _, record)) in
            self.state.audited_before(request.before.unwrap_or(u64::MAX)).enumerate()
        {
            if examined >= EXAMINED_MAX || records.len() >= limit || bytes >= LISTED_BYTES_MAX {
                is_more = true;
                break;
            }
            last = number;
            // Skip a record from a newer release that does not decode.
            let Ok(decoded) = wire::AuditRecord::decode(record) else { continue };
            if is_wanted(&decoded) {
                bytes += record.len();
                records.push(wire::AuditRecord { number: Some(number), ..decoded });
            }
        }
        wire::AuditRecords { records, next: is_more.then_some(last) }
    }

    pub(in crate::shard) fn token_list(&self) -> wire::TokenListResponse {
        let declared = self.deps.tokens.all_declared().iter().map(Declared::to_wire);
        let stored =
            self.state.tokens().filter(|(name, _)| self.deps.tokens.declared(name).is_none());
        let mut tokens: Vec<_> = declared
            .chain(stored.map(|(name, facts)| Record::read(facts).to_wire(name, false)))
            .collect();
        tokens.sort_by(|one, other| one.name.cmp(&other.name));
        wire::TokenListResponse { tokens, open: self.deps.tokens.are_none() }
    }

    /// The identity behind a request. A session that has closed gets no reply.
    pub(in crate::shard) fn principal(&self, requester: Requester) -> Handled<&'a Principal> {
        self.sessions
            .get(requester.session)
            .map(|session| &session.caller.principal)
            .ok_or(NoReply::Deferred)
    }
}
