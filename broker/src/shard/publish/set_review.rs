//! Reviews a request that may retry a fan-in set, before any of its parts is stored.
//!
//! A retry may change the content of its parts, for example a timestamp. It is refused only if its
//! rows are in another order, or if its waiting message has changed too. The core's `SetRetries`
//! carries these findings from one request to the next.

use std::collections::BTreeSet;

use qwerq_core::stored::Fields;
use qwerq_core::{Millis, PartConflict, PartVerdict, QueueId, RetryKey, SessionId, Space};
use qwerq_proto::excerpt;
use qwerq_proto::wire;

use super::given_id;
use super::parts::{ADVICE, digest, normalized_payload, opened_set, waiting_set};
use super::relations::invalid;
use crate::session::{Item, Items};
use crate::shard::command::PublishCommand;
use crate::shard::{Fault, Shard};

/// The request under review.
#[derive(Clone, Copy)]
struct Request {
    queue: QueueId,
    session: SessionId,
    now: Millis,
}

/// A part that is new or has changed, and is therefore refused if its retry has a conflict.
struct Candidate<'a> {
    /// Its position in the request.
    position: usize,
    part: &'a wire::Part,
    /// The queue of the waiting message.
    waits_in: QueueId,
    /// The set has no part at this index.
    is_new: bool,
    conflict: Option<PartConflict>,
}

impl Shard {
    /// Compares all parts of a request with their sets. If one conflicts, all new and changed parts
    /// of that set become violations: they may be rows that have already run under another index.
    #[cold]
    pub(super) fn review_parts(
        &mut self,
        queue: QueueId,
        command: &mut PublishCommand,
    ) -> Result<(), Fault> {
        let session = command.requester.session;
        let request = Request { queue, session, now: self.clock.now() };
        let items = &command.publish.items;

        let candidates = self.find_candidates(request, items)?;
        for candidate in &candidates {
            self.block_on_conflict(request, candidate, items.get(candidate.position));
        }

        let retries = &self.leader.set_retries;
        for Candidate { position, part, waits_in, .. } in candidates {
            if let Some(conflict) = retries.conflict(waits_in, &part.delay_key, session) {
                command.violations.push((position, refusal(part, conflict)));
            }
        }

        command.violations.sort_by_key(|(position, _)| *position);
        command.violations.dedup_by_key(|(position, _)| *position);
        Ok(())
    }

    /// Whether the set has no part at this index yet.
    fn find_candidates<'a>(
        &mut self,
        request: Request,
        items: &'a Items,
    ) -> Result<Vec<Candidate<'a>>, Fault> {
        let Request { queue: id, session, now } = request;
        let mut candidates = Vec::new();
        // The delay keys that this request passes to a new message. Their rosters are obsolete.
        let mut replaced = BTreeSet::new();

        for (position, item) in items.iter().enumerate() {
            let queue = self.state.queue(id).expect("just found or created");
            let repeated = opened_set(item)
                .filter(|_| queue.has_known_parts(&self.leader.pending, now, &item.delay_key));
            if let Some(parts) = repeated {
                let is_changed = self.is_changed_waiting_message(request, item, parts)?;
                self.leader.set_retries.reopened(now, id, &item.delay_key, session, is_changed);
            } else if !item.delay_key.is_empty() {
                self.leader.set_retries.opened(id, &item.delay_key);
                replaced.insert((id, item.options().delay_key.as_str()));
            }

            candidates.extend(self.compare_part(request, position, item, &replaced));
        }
        Ok(candidates)
    }

    /// Whether a repeated waiting message differs from the one that holds its delay key. A payload
    /// that is not applied yet, or is damaged, counts as equal.
    fn is_changed_waiting_message(
        &mut self,
        request: Request,
        item: Item<'_>,
        parts: &wire::Parts,
    ) -> Result<bool, Fault> {
        let queue = self.state.queue(request.queue).expect("just found or created");
        let holder = queue.holder_relation(&self.leader.pending, request.now, &item.delay_key);
        let Some(set) = &holder.set else { return Ok(false) };
        if holder.repeated_by(parts.count, &parts.group).is_none()
            || set.requires_success != parts.require_success
        {
            return Ok(true);
        }

        let Some(waiting) = queue.delayed().holder(&item.delay_key, request.now) else {
            return Ok(false);
        };
        let deps = &self.deps;
        let differs = |stored: &[u8]| {
            let fields = Fields::of(stored);
            let (payload, _) = fields.payload();
            fields.id() == Some(set.id.0)
                && normalized_payload(deps, queue, payload)
                    != normalized_payload(deps, queue, item.payload)
        };
        let compared =
            self.payloads.with_in((queue.id, Space::Delayed), waiting.number, differs)?;
        Ok(compared == Some(true))
    }

    /// Compares an item with the part that its set has at the same index. Returns `None` unless the
    /// item is a new or changed part of an open set.
    fn compare_part<'a>(
        &mut self,
        request: Request,
        position: usize,
        item: Item<'a>,
        replaced: &BTreeSet<(QueueId, &str)>,
    ) -> Option<Candidate<'a>> {
        let now = request.now;
        let state = &self.state;
        let pending = &self.leader.pending;
        let retries = &mut self.leader.set_retries;
        let queue = state.queue(request.queue).expect("just found or created");

        let part = item.options().part.as_deref()?;
        let key = part.delay_key.as_str();
        let (waits_in, set) = waiting_set(state, pending, queue, part, now)?;
        if replaced.contains(&(waits_in.id, key)) {
            return None;
        }

        let new = Candidate { position, part, waits_in: waits_in.id, is_new: true, conflict: None };
        let Some(known) = waits_in.known_part(state, pending, now, key, &set, part.index) else {
            return Some(new);
        };
        let digest = digest(&self.deps, queue, item);
        if known.verdict(queue.id, given_id(&item.id), digest) != PartVerdict::Changed {
            retries.confirm(waits_in.id, key, part.index, known.identity.digest);
            return None;
        }

        let conflict = match waits_in.index_of_content(state, pending, now, key, &set, digest) {
            Some(from) => Some(PartConflict::Moved { from, to: part.index }),
            None if retries.has_other_opening(waits_in.id, key) => {
                Some(PartConflict::OtherRun { index: part.index })
            }
            None => None,
        };

        // A row that has failed or is lost may run under another index once this part replaces it.
        // An idempotency key could prevent the replacement.
        let is_replaced = known.is_replaceable() && conflict.is_none() && !has_own_key(item);
        if !is_replaced {
            retries.displace(now, waits_in.id, key, part.index, known.identity.digest);
        }
        Some(Candidate { is_new: false, conflict, ..new })
    }

    /// Blocks the session if a changed part has a conflict, or if a new part has the content of a
    /// displaced one.
    fn block_on_conflict(&mut self, request: Request, candidate: &Candidate<'_>, item: Item<'_>) {
        let Candidate { part, waits_in, is_new, mut conflict, .. } = *candidate;
        let retries = &mut self.leader.set_retries;

        if is_new {
            let queue = self.state.queue(request.queue).expect("just found or created");
            let digest = || digest(&self.deps, queue, item);
            let from = retries.displaced_index(waits_in, &part.delay_key, digest);
            conflict = from.map(|from| PartConflict::Moved { from, to: part.index });
        }
        if let Some(conflict) = conflict {
            retries.block(request.now, waits_in, &part.delay_key, request.session, conflict);
        }
    }
}

/// Whether the user chose the item's idempotency key. Clients generate one for other items.
fn has_own_key(item: Item<'_>) -> bool {
    !item.idempotency_key.is_empty() && RetryKey::parse(item.idempotency_key).is_none()
}

/// Builds the error for a part of a retry that has a conflict.
fn refusal(part: &wire::Part, conflict: PartConflict) -> wire::Error {
    let key = excerpt(&part.delay_key);
    let (index, text) = match conflict {
        PartConflict::Moved { from, to } => (
            from,
            format!(
                "the set `{key}` was first published with different content: part {to} was part \
                 {from} then"
            ),
        ),
        PartConflict::OtherRun { index } => (
            index,
            format!(
                "part {index} of the set `{key}` was first published with different content, and \
                 so was the waiting message"
            ),
        ),
    };
    invalid(format!("{text}; {ADVICE}")).detail("delay_key", key).detail("index", index)
}
