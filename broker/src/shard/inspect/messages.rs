//! MESSAGE_LIST and MESSAGE_GET: the state of individual messages in their groups. Each request
//! reads a bounded number of messages and returns a cursor.

use bytes::Bytes;
use prost::Message;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::stored::Fields;
use qwerq_core::{Attempt, Group, Millis, Queue, QueueId, Seq, Space};
use qwerq_proto::tracked::state::{IN_FLIGHT, RETRYING, SNOOZED, WAITING};
use qwerq_proto::{ErrorCode, MESSAGE_ID_BYTES, excerpt, wire};

use super::{Reader, View};
use crate::limits::{LISTED_BYTES_MAX, LISTED_MAX};
use crate::shard::Fault;
use crate::shard::connections::reply::Handled;
use crate::shard::delivery::failed_attempts::OPERATOR;
use crate::shard::lookup::{group_of, queue_of};
use crate::shard::screen::Screen;

/// The default number of messages that MESSAGE_LIST returns.
const LISTED_DEFAULT: usize = 100;

/// The maximum number of groups whose stack traces MESSAGE_GET returns.
const STACKS_MAX: usize = 100;

/// The state of a message that its group has settled. The other states are those of `find`.
pub(in crate::shard) const SETTLED: &str = "settled";

/// The outcome of one step of the search for a message.
enum Search {
    Found(Seq),
    GoesOnAt(Seq),
    NotFound,
}

/// The state of a message that waits for its next delivery.
fn state_of(tried: &Attempt, now: Millis) -> &'static str {
    if tried.is_snoozed(now) { SNOOZED } else { RETRYING }
}

/// Returns the queue and the groups that a request selects, sorted by name.
pub(super) fn groups_of<'a>(
    state: &'a qwerq_core::State,
    queue: &str,
    group: &str,
) -> Result<(&'a Queue, Vec<&'a Group>), wire::Error> {
    if !group.is_empty() {
        return group_of(state, queue, group)
            .map(|(queue, group)| (queue, vec![&queue.groups()[&group]]));
    }
    let queue = queue_of(state, queue)?;
    let mut groups: Vec<_> = queue.groups().values().collect();
    groups.sort_unstable_by_key(|group| group.name.as_str());
    Ok((queue, groups))
}

/// The error for a message that a queue does not store.
pub(in crate::shard) fn not_found(name: &wire::MessageName) -> wire::Error {
    let id = <[u8; MESSAGE_ID_BYTES]>::try_from(name.id.as_ref()).ok().map(qwerq_core::MessageId);
    let (what, flag) = match (id, name.seq.unwrap_or_default()) {
        (Some(id), _) => (format!("with the id {id}"), format!("--id {id}")),
        (None, seq) => (format!("at position {seq}"), format!("--seq {seq}")),
    };
    let place = name
        .seq
        .filter(|_| id.is_some())
        .map(|seq| format!(" at position {seq}"))
        .unwrap_or_default();
    let queue = &name.queue;
    ErrorCode::MessageNotFound
        .with(format!(
            "queue `{queue}` has no message {what}{place}; `qwer-q explain {queue} {flag}` says \
             if it is delayed, settled or a dead letter"
        ))
        .detail("queue", queue)
}

pub(in crate::shard) fn check_id(name: &wire::MessageName) -> Result<(), wire::Error> {
    match name.id.len() {
        0 | MESSAGE_ID_BYTES => Ok(()),
        bytes => Err(ErrorCode::InvalidArgument
            .with(format!("a message id has {MESSAGE_ID_BYTES} bytes, this one {bytes}"))),
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn message_list(
        &mut self,
        screen: &Screen,
        list: &wire::MessageList,
    ) -> Handled<wire::MessageStates> {
        let max = if list.max == 0 { LISTED_DEFAULT } else { (list.max as usize).min(LISTED_MAX) };
        let begun = self.view.begun(list, max + 1)?;
        let mut page = wire::MessageStates::default();
        let mut bytes = 0;
        for (key, seq) in begun {
            let mut state = self.view.message_state(key, seq, 1);
            if page.states.len() == max || bytes >= LISTED_BYTES_MAX {
                page.next = format!("{seq}:{}", state.group);
                break;
            }
            // Only the stored form has the id and the key. A damaged message is listed without
            // them.
            self.read_message((key.queue, Space::Live), seq, |stored| {
                bytes += stored.len();
                let fields = Fields::of(stored);
                state.id = fields.id().map_or_else(Bytes::new, |id| Bytes::copy_from_slice(&id));
                if !fields.ordering_key().is_empty() {
                    state.ordering_key = screen.keys(&list.queue, seq, stored).ordering_key;
                }
            })?;
            page.states.push(state);
        }
        Ok(page)
    }

    pub(in crate::shard) fn message_get(
        &mut self,
        screen: &Screen,
        name: &wire::MessageName,
    ) -> Handled<wire::MessageInfo> {
        check_id(name)?;
        let (queue, groups) = groups_of(self.view.state, &name.queue, &name.group)?;
        let queue = queue.id;
        let groups = groups.iter().take(LISTED_MAX).map(|group| group.id).collect::<Vec<_>>();
        let seq = match name.seq {
            Some(seq) => seq,
            None if name.id.is_empty() => {
                return Err(ErrorCode::InvalidArgument
                    .with("name the message by its position or its id")
                    .into());
            }
            None => match self.search_id(queue, name)? {
                Search::Found(seq) => seq,
                Search::GoesOnAt(seq) => {
                    return Ok(wire::MessageInfo {
                        next_seq: Some(seq),
                        ..wire::MessageInfo::default()
                    });
                }
                Search::NotFound => return Err(not_found(name).into()),
            },
        };
        let decode = |stored: &[u8]| {
            wire::Delivered::decode(stored).expect("what is stored was encoded by us")
        };
        let Some(message) = self.read_named(queue, seq, name, decode)? else {
            return Err(not_found(name).into());
        };
        let mut message = wire::Delivered { seq, ..message };
        let masked = screen.message(&name.queue, &mut message);

        let state = |group| wire::MessageState {
            id: message.id.clone(),
            ordering_key: message.ordering_key.clone(),
            ..self.view.message_state(GroupKey { queue, group }, seq, usize::MAX)
        };
        let mut states: Vec<_> = groups.iter().copied().map(state).collect();
        let mut stacks = Vec::new();
        for (&group, state) in groups.iter().zip(&mut states) {
            let key = GroupKey { queue, group };
            let mut stack = self.view.failed_attempts.stack_of(key, seq).map(str::to_owned);
            let last = state.failures.iter_mut().rfind(|failure| failure.how != OPERATOR);
            // The message is not masked, so the request reveals its secrets.
            if masked.is_none()
                && let Some(real) = self.view.failed_attempts.unmasked(key, seq)
                && let Some(last) = last
            {
                last.error.clone_from(&real.error);
                stack = stack.and(Some(real.stack.clone()));
            }
            for failure in &mut state.failures {
                screen.failure(&mut failure.error);
            }
            stacks.extend(stack.map(|stack| (state.group.clone(), stack)));
        }
        Ok(wire::MessageInfo {
            message: Some(message),
            stacks: stacks.into_iter().take(STACKS_MAX).collect(),
            states,
            next_seq: None,
        })
    }

    /// Passes the message at `seq` to `read`. Returns `None` if it is missing or damaged, or if the
    /// request names another id.
    pub(in crate::shard) fn read_named<T>(
        &mut self,
        queue: QueueId,
        seq: Seq,
        name: &wire::MessageName,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        if self.view.state.queue(queue).and_then(|queue| queue.messages().get(seq)).is_none() {
            return Ok(None);
        }
        let is_match = |stored: &[u8]| {
            name.id.is_empty() || Fields::of(stored).id().is_some_and(|id| id == *name.id)
        };
        Ok(self
            .read_message((queue, Space::Live), seq, |stored| {
                is_match(stored).then(|| read(stored))
            })?
            .flatten())
    }

    /// Runs one step of the search for an id. A redrive gives an id a second position, so the
    /// search skips messages that the request's group has settled.
    fn search_id(&mut self, id: QueueId, name: &wire::MessageName) -> Result<Search, Fault> {
        let mut from = name.from_seq;
        let mut bytes = 0;
        for _ in 0..LISTED_MAX {
            let queue = self.view.state.queue(id).expect("the caller has found it");
            // Every message that a group has not settled is still stored.
            let unsettled =
                queue.group(&name.group).map_or(from, |group| group.next_unsettled(from));
            let Some(seq) = queue.messages().next_at(unsettled) else {
                return Ok(Search::NotFound);
            };
            bytes += queue.messages().get(seq).map_or(0, |facts| facts.size as usize);
            if self.read_named(id, seq, name, |_| ())?.is_some() {
                return Ok(Search::Found(seq));
            }
            from = seq + 1;
            if bytes >= LISTED_BYTES_MAX {
                break;
            }
        }
        Ok(Search::GoesOnAt(from))
    }
}

impl View<'_> {
    /// Returns the first `max` in-flight, retrying or snoozed messages that a request selects, by
    /// group and position.
    fn begun(
        &self,
        list: &wire::MessageList,
        max: usize,
    ) -> Result<Vec<(GroupKey, Seq)>, wire::Error> {
        let (queue, groups) = groups_of(self.state, &list.queue, &list.group)?;
        if !["", IN_FLIGHT, RETRYING, SNOOZED].contains(&list.state.as_str()) {
            let text = format!(
                "the state is `{}`; use `{IN_FLIGHT}`, `{RETRYING}` or `{SNOOZED}`, or none for \
                 all",
                excerpt(&list.state)
            );
            return Err(ErrorCode::InvalidArgument.with(text));
        }

        let place = list
            .after
            .split_once(':')
            .and_then(|(seq, group)| Some((seq.parse::<Seq>().ok()?, group)));
        let Some((first_seq, first_group)) = place.or(list.after.is_empty().then_some((0, "")))
        else {
            return Err(ErrorCode::InvalidArgument.with(
                "`after` must be the `next` cursor of a previous page; omit it for the \
                    first page",
            ));
        };

        let mut begun = Vec::new();
        let now = self.clock.now();
        let is_wanted = |state: &str| list.state.is_empty() || list.state == state;
        for group in groups.into_iter().filter(|group| group.name.as_str() >= first_group) {
            let key = GroupKey { queue: queue.id, group: group.id };
            let room = max - begun.len();
            let from = if group.name == first_group { first_seq } else { 0 };
            let mut seqs = Vec::new();
            if is_wanted(IN_FLIGHT) {
                seqs.extend(
                    self.dispatch
                        .holdings(key)
                        .map(|holding| holding.seq)
                        .filter(|seq| *seq >= from),
                );
            }

            if list.state != IN_FLIGHT {
                let tried = group
                    .attempts()
                    .range(from..)
                    .filter(|(_, tried)| is_wanted(state_of(tried, now)))
                    .map(|(seq, _)| *seq);
                seqs.extend(
                    tried.filter(|seq| self.dispatch.holding(key, *seq).is_none()).take(room),
                );
            }

            if seqs.len() > room {
                seqs.select_nth_unstable(room);
                seqs.truncate(room);
            }
            seqs.sort_unstable();
            begun.extend(seqs.into_iter().map(|seq| (key, seq)));
            if begun.len() == max {
                break;
            }
        }
        Ok(begun)
    }

    /// Returns a message's state in an existing group, with its last `failures` failed attempts,
    /// but without its id and key.
    pub(in crate::shard) fn message_state(
        &self,
        key: GroupKey,
        seq: Seq,
        failures: usize,
    ) -> wire::MessageState {
        let group =
            &self.state.queue(key.queue).expect("the caller has found it").groups()[&key.group];
        let failed = self.failed_attempts.of(key, seq);
        let failures = failed[failed.len().saturating_sub(failures)..].to_vec();
        let named = wire::MessageState {
            group: group.name.clone(),
            seq,
            failures,
            ..wire::MessageState::default()
        };
        match (self.dispatch.holding(key, seq), group.attempts().get(&seq)) {
            (Some(holding), _) => wire::MessageState {
                state: IN_FLIGHT.to_owned(),
                attempt: holding.attempt,
                consumer: self.holder_name(&holding).to_owned(),
                consumer_address: self.client_address(holding.session).to_owned(),
                held_since_ms: Some(self.clock.wall_at(holding.since)),
                waits_in_client: holding.waits,
                percent: self.progress.of(&holding).map(|(percent, _)| percent),
                progress_text: self.progress.of(&holding).map_or("", |(_, text)| text).to_owned(),
                ..named
            },
            (None, Some(tried)) => wire::MessageState {
                state: state_of(tried, self.clock.now()).to_owned(),
                attempt: tried.ended.saturating_add(1),
                next_try_ms: Some(self.clock.wall_at(tried.not_before)),
                ..named
            },
            (None, None) if group.is_settled(seq) => {
                wire::MessageState { state: SETTLED.to_owned(), ..named }
            }
            (None, None) => wire::MessageState { state: WAITING.to_owned(), attempt: 1, ..named },
        }
    }
}
