//! Describes and lists queues, and explains why a queue rejects a message.

use std::sync::Arc;

use prost::Message;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::{DedupWindow, Mode, UnknownWord};
use qwerq_core::wire_options::options_on_wire;
use qwerq_core::{Millis, Obstacle, Queue, Rejection};
use qwerq_definition::owners;
use qwerq_proto::{ErrorCode, wire};

use super::router_failures::RouterFailures;
use super::{View, contracts};
use crate::limits::{GROUPS_LISTED_MAX, LISTED_BYTES_MAX, LISTED_WHOLE_BYTES_MAX};
use crate::policies::QueueView;
use crate::session::Requester;
use crate::session::local::QueueNames;
use crate::shard::connections::reply::{self, Handled};
use crate::shard::lookup::queue_of;
use crate::token::Right;

/// The maximum number of names that one turn lists.
const NAMES_AT_ONCE: usize = 4_096;

/// Tag and length of a queue in a list.
const QUEUE_TAGS_BYTES: usize = 8;

impl View<'_> {
    pub(in crate::shard) fn queue_info(&self, name: &str) -> Handled<wire::QueueInfo> {
        Ok(self.info(queue_of(self.state, name)?, &mut RouterFailures::default()))
    }

    /// The requested queues that the caller may see. A long list comes in pages, because the shard
    /// does nothing else while it builds one.
    pub(in crate::shard) fn queue_list(
        &self,
        requester: Requester,
        list: &wire::QueueList,
    ) -> Handled<wire::QueueListResponse> {
        let principal = self.principal(requester)?;
        let mode = Some(&list.mode).filter(|mode| !mode.is_empty());
        let mode: Option<Mode> = mode
            .map(|mode| mode.parse())
            .transpose()
            .map_err(|error: UnknownWord| ErrorCode::InvalidArgument.with(error.to_string()))?;
        let limit = match list.limit {
            0 => usize::MAX,
            limit => usize::try_from(limit).expect("32 bits fit"),
        };
        // Labels hold arbitrary text, and a setup without its filters would be misleading.
        let needed = if list.with_setup { Right::Check } else { Right::Monitor };
        let mut found = self
            .state
            .queues_after(&list.after)
            .filter(|queue| {
                queue.name.contains(&list.search)
                    && mode.is_none_or(|mode| queue.options.mode == mode)
            })
            .filter(|queue| principal.may(needed, &queue.name));
        let mut queues = Vec::new();
        let mut controls = Vec::new();
        let mut labels = Vec::new();
        let mut declarations = Vec::new();
        let mut bytes = 0;
        let mut routers = RouterFailures::default();
        let config = &self.deps.config;
        let defaults =
            list.with_setup.then(|| options_on_wire(&self.queue_defaults(), config.schema_mode));
        let bytes_max = if list.limit == 0 && list.after.is_empty() {
            LISTED_WHOLE_BYTES_MAX
        } else {
            LISTED_BYTES_MAX
        };

        // End the reply before it outgrows a frame. The first queue is always included.
        while queues.len() < limit
            && let Some(queue) = found.next()
        {
            let info = self.info(queue, &mut routers);
            let set = Some(self.controls_for(principal, queue))
                .filter(|set| set.pause.is_some() || !set.groups.is_empty());
            bytes += info.encoded_len()
                + QUEUE_TAGS_BYTES
                + set.as_ref().map_or(0, |set| set.encoded_len() + QUEUE_TAGS_BYTES);
            let own_labels = list.with_setup.then(|| labels_on_wire(queue)).flatten();
            bytes +=
                own_labels.as_ref().map_or(0, |labels| labels.encoded_len() + QUEUE_TAGS_BYTES);
            let declared = list.with_setup.then(|| declarations_on_wire(queue)).flatten();
            bytes += declared.as_ref().map_or(0, |it| it.encoded_len() + QUEUE_TAGS_BYTES);
            if bytes > bytes_max && !queues.is_empty() {
                let next = queues
                    .last()
                    .map_or_else(String::new, |queue: &wire::QueueInfo| queue.name.clone());
                return Ok(wire::QueueListResponse {
                    queues,
                    next,
                    controls,
                    labels,
                    defaults,
                    declarations,
                });
            }

            queues.push(info);
            controls.extend(set);
            labels.extend(own_labels);
            declarations.extend(declared);
        }

        let is_more = found.next().is_some();
        let next =
            queues.last().filter(|_| is_more).map_or_else(String::new, |queue| queue.name.clone());
        Ok(wire::QueueListResponse { queues, next, controls, labels, defaults, declarations })
    }

    fn info(&self, queue: &Queue, routers: &mut RouterFailures) -> wire::QueueInfo {
        let stats = self.stats_in_pass(queue, true, routers);
        let group_owners = owners::group_owners(queue);
        let owner_of_group = |name: &str| group_owners.get(&queue.group(name)?.id).copied();
        let groups =
            stats.groups.into_iter().take(GROUPS_LISTED_MAX).map(|group| wire::GroupInfo {
                owner: owner_of_group(&group.name).unwrap_or_default().to_owned(),
                name: group.name,
                ack_floor: group.ack_floor,
                lag: group.lag,
                in_flight: group.in_flight,
                backing_off: group.backing_off,
                consumers: u32::try_from(group.consumers).unwrap_or(u32::MAX),
                blocked_keys: group.blocked_keys,
            });
        wire::QueueInfo {
            name: queue.name.to_string(),
            options: Some(options_on_wire(&queue.options, self.deps.config.schema_mode)),
            depth: stats.depth,
            bytes: stats.bytes,
            ready: stats.ready,
            delayed: stats.delayed,
            backing_off: stats.backing_off,
            in_flight: stats.in_flight,
            next_seq: queue.next_seq(),
            first_seq: queue.first_seq(),
            next_delayed: queue.next_delayed(),
            groups: groups.collect(),
            contract: queue
                .schemas()
                .active()
                .map(|record| contracts::version_on_wire(queue, record)),
            created_at_ms: self.clock.wall_at(queue.created_at),
            oldest_wait_ms: self.oldest_wait_ms(queue, self.clock.now()),
            unmatched: stats.activity.unmatched_kept + stats.activity.unmatched_dropped.count,
            unmatched_dropped: stats.activity.unmatched_dropped.count,
            records: self.records_info(queue),
            owner: owners::owner_of(queue).to_owned(),
            origin: queue.options.origin.clone(),
            is_placeholder: queue.options.is_placeholder,
            keys_last_ms: (queue.options.dedup_window == DedupWindow::Auto)
                .then(|| queue.keys_last_ms(self.clock.now())),
        }
    }

    /// Returns the view of a queue. Only a node that `leads` learns of changes, so only that node
    /// caches the view.
    pub(in crate::shard) fn view_of(&self, name: &str, leads: bool) -> Option<Arc<QueueView>> {
        let queue = self.state.queue_named(name)?;
        let view = Arc::new(QueueView {
            name: Arc::clone(&queue.name),
            created_at_ms: self.clock.wall_at(queue.created_at),
            options: options_on_wire(&queue.options, self.deps.config.schema_mode),
            labels: queue.options.labels.clone(),
        });
        if leads {
            self.deps.policies.views.add(Arc::clone(&view));
        }
        Some(view)
    }

    /// Returns the next page of names, without checking permissions. It is empty after the last
    /// name.
    pub(in crate::shard) fn names(&self, wanted: &QueueNames) -> Vec<Arc<str>> {
        let state = self.state;
        let QueueNames { prefix, after, .. } = wanted;
        let has_prefix = |queue: &&Queue| queue.name.starts_with(prefix);
        let queues: Box<dyn Iterator<Item = &Queue>> = match &wanted.dead_letter_queue {
            Some(target) => Box::new(state.dead_letter_sources(target).filter(has_prefix)),
            None => Box::new(
                state
                    .queue_named(prefix)
                    .into_iter()
                    .chain(state.queues_after(after.max(prefix)).take_while(has_prefix)),
            ),
        };
        queues
            .filter(|queue| *queue.name > **after)
            .take(NAMES_AT_ONCE)
            .map(|queue| Arc::clone(&queue.name))
            .collect()
    }

    /// Converts a rejection to an error. If a group keeps the queue full, the error includes how
    /// long that group has had no consumer.
    pub(in crate::shard) fn refused(
        &self,
        queue: &Queue,
        now: Millis,
        rejection: &Rejection,
    ) -> wire::Error {
        let error = reply::refusal(rejection);
        let Rejection::QueueFull { obstacle: Obstacle::Group(holder), .. } = rejection else {
            return error;
        };
        let group = queue.group(holder).map(|group| GroupKey { queue: queue.id, group: group.id });
        let Some(idle_ms) = group.and_then(|key| self.dispatch.idle_ms(key, now)) else {
            return error;
        };
        let message =
            format!("{}, and has had no consumer for {}", error.message, seconds(idle_ms));
        wire::Error { message, ..error }.detail("idle_ms", idle_ms)
    }
}

fn seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1_000, ms % 1_000 / 100)
}

/// Returns a queue's labels, or `None` if it has none.
pub(in crate::shard) fn labels_on_wire(queue: &Queue) -> Option<wire::QueueLabels> {
    let labels: Vec<_> = queue
        .options
        .labels
        .iter()
        .map(|(name, value)| wire::Header { name: name.clone(), value: value.clone() })
        .collect();
    (!labels.is_empty()).then(|| wire::QueueLabels { queue: queue.name.to_string(), labels })
}

/// Returns a queue's records of `apply`, or `None` if it has none.
fn declarations_on_wire(queue: &Queue) -> Option<wire::QueueDeclarations> {
    let declarations: Vec<_> = queue
        .declarations()
        .map(|(slot, declaration)| wire::Declaration {
            slot: slot.to_owned(),
            content: bytes::Bytes::from_owner(Arc::clone(&declaration.content)),
            rpc_removed: declaration.is_rpc_removed,
            undone_groups: declaration.undone_groups.clone(),
        })
        .collect();
    let queue = queue.name.to_string();
    (!declarations.is_empty()).then_some(wire::QueueDeclarations { queue, declarations })
}
