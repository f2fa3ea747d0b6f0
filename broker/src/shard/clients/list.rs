//! CLIENT_LIST: the clients of many queues, in pages, with the names of their tokens.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use qwerq_core::{Millis, Queue, QueueId};
use qwerq_proto::{ErrorCode, wire};
use rustc_hash::FxHashMap;

use super::seen::{ClientName, SeenClient, Sighting, Use};
use crate::limits::LISTED_BYTES_MAX;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::View;
use crate::shard::lookup::queue_of;
use crate::token::Right;

/// The maximum number of queues, and of entries, on one page. The shard does nothing else while it
/// builds a page.
const PAGE_MAX: usize = 1_000;

/// Tag and length of an entry in the reply.
const TAGS_BYTES: usize = 8;

/// The entries of one queue in their order, each with whether it is connected and its last time.
type Entries<'a> = BTreeMap<(&'a ClientName, Option<&'a Arc<str>>, Use), (bool, Millis)>;

impl View<'_> {
    /// Handles CLIENT_LIST.
    pub(in crate::shard) fn client_list(
        &self,
        requester: Requester,
        list: &wire::ClientList,
    ) -> Handled<wire::ClientListResponse> {
        let principal = self.principal(requester)?;
        let (first, listed) = parse_cursor(&list.from)?;
        let mut queues: Vec<&Queue> = if list.queue.is_empty() {
            let rest =
                self.state.queue_named(first).into_iter().chain(self.state.queues_after(first));
            rest.filter(|queue| principal.may(Right::Check, &queue.name))
                .take(PAGE_MAX + 1)
                .collect()
        } else {
            vec![queue_of(self.state, &list.queue)?]
        };
        let next_queue = if queues.len() > PAGE_MAX { queues.pop() } else { None };

        let mut of_queue = self.client_entries(&queues, principal.is_admin());
        let mut uses = Vec::new();
        let mut bytes = 0;
        for queue in queues {
            let entries = of_queue.remove(&queue.id).unwrap_or_default().into_iter().enumerate();
            let skipped = if *queue.name == *first { listed } else { 0 };
            for (index, ((who, token, what), (connected, last_ms))) in entries.skip(skipped) {
                if uses.len() == PAGE_MAX || bytes >= LISTED_BYTES_MAX {
                    return Ok(wire::ClientListResponse { uses, next: cursor(queue, index) });
                }
                let seen = SeenClient::new(
                    &self.deps.registry,
                    queue,
                    (what, who.clone()),
                    (connected, last_ms),
                );
                let entry = wire::ClientUse {
                    queue: queue.name.to_string(),
                    active_version: queue.schemas().active().map_or(0, |active| active.version),
                    client: Some(seen.on_wire(self.clock)),
                    token: token.map(ToString::to_string).unwrap_or_default(),
                    application: who.application.to_string(),
                };
                bytes += entry.encoded_len() + TAGS_BYTES;
                uses.push(entry);
            }
        }
        let next = next_queue.map(|queue| cursor(queue, 0)).unwrap_or_default();
        Ok(wire::ClientListResponse { uses, next })
    }

    /// Collects the clients of `queues`. With `by_token`, each token gets an entry of its own.
    fn client_entries(&self, queues: &[&Queue], by_token: bool) -> FxHashMap<QueueId, Entries<'_>> {
        let now = self.clock.now();
        let ids: FxHashMap<&str, QueueId> =
            queues.iter().map(|queue| (&*queue.name, queue.id)).collect();
        let calls = self.deps.calls.uses_by(|queue| ids.get(queue).copied());
        let calls =
            calls.into_iter().map(|(session, queue, call)| (session, Use::of_call(queue, call)));

        let mut of_queue: FxHashMap<QueueId, Entries<'_>> = FxHashMap::default();
        for sighting in self.clients.sightings(&ids.values().copied().collect(), calls, now) {
            let mut tokens = Vec::new();
            if by_token {
                let used = self.clients.tokens_of(&sighting, now);
                tokens.extend(used.map(|(token, last)| (Some(token), last)));
            }
            let Sighting { what, who, connected, last_ms, .. } = sighting;
            if tokens.is_empty() {
                tokens.push((None, last_ms));
            }

            let entries = of_queue.entry(what.queue).or_default();
            for (token, last_ms) in tokens {
                let entry = entries.entry((who, token, what.clone())).or_default();
                *entry = (entry.0 || connected, entry.1.max(last_ms));
            }
        }
        of_queue
    }
}

/// Returns the cursor that continues in `queue`, after `listed` of its entries.
fn cursor(queue: &Queue, listed: usize) -> String {
    format!("{}/{listed}", queue.name)
}

fn parse_cursor(from: &str) -> Result<(&str, usize), wire::Error> {
    if from.is_empty() {
        return Ok(("", 0));
    }
    let parsed =
        from.split_once('/').and_then(|(queue, listed)| Some((queue, listed.parse().ok()?)));
    parsed.ok_or_else(|| {
        ErrorCode::InvalidArgument.with("`from` must be the `next` of the previous reply")
    })
}
