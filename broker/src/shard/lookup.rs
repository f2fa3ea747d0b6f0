//! Looks up the queue, group or position that a request names. If it does not exist, the error
//! explains what to do.
//!
//! This module only reads the state. Administration and delivery both use it.

use std::sync::Arc;

use qwerq_contracts::Fingerprint;
use qwerq_contracts::registry::Registry;
use qwerq_core::options::Mode;
use qwerq_core::{GroupId, Queue, SchemaRecord, Seq, State};
use qwerq_proto::wire::start_at::At;
use qwerq_proto::{ErrorCode, excerpt, name, router, wire};

pub(super) use crate::change::edit::check_name;
use crate::clock::Clock;
use crate::limits::{LISTED_BYTES_MAX, LISTED_MAX};

/// Looks up a queue by name.
pub(super) fn queue_of<'a>(state: &'a State, name: &str) -> Result<&'a Queue, wire::Error> {
    state.queue_named(name).ok_or_else(|| queue_not_found(name))
}

/// Returns the name of the router that a queue is a job type of.
pub(super) fn router_of(queue: &Queue) -> Option<&str> {
    let service = queue.options.labels.get(router::LABEL)?;
    let (router, _) = router::split(&queue.name)?;
    router::is_valid(&queue.name, service).then_some(router)
}

/// Refuses a router's name in place of a new queue, which no worker would read.
pub(super) fn check_is_no_router(state: &State, name: &str) -> Result<(), wire::Error> {
    let prefix = format!("{name}.");
    let mut below = state.queues_after(&prefix).take_while(|it| it.name.starts_with(&prefix));
    if below.any(|queue| router_of(queue) == Some(name)) {
        let text = format!("`{name}` is a job router; publish to one of its queues, `{name}.JOB`");
        return Err(ErrorCode::QueueNotFound.with(text).detail("queue", name));
    }
    Ok(())
}

/// Returns the error for a queue that does not exist.
pub(crate) fn queue_not_found(name: &str) -> wire::Error {
    let name = excerpt(name);
    ErrorCode::QueueNotFound
        .with(format!(
            "there is no queue `{name}`; create it with `qwer-q queue create {name}`, \
            or see `qwer-q queue list`"
        ))
        .detail("queue", name)
}

/// Returns the copies of a queue. Only a queue that has had one costs a search.
pub(super) fn copies_of<'a>(
    state: &'a State,
    origin: &'a Queue,
) -> impl Iterator<Item = &'a Queue> {
    let queues = origin.options.is_copied.then(|| state.queues()).into_iter().flatten();
    queues.filter(|queue| *queue.options.origin == *origin.name)
}

/// Returns the contract version that a fingerprint names. Unlike the state, the registry also knows
/// the sorted fingerprint of each version.
pub(super) fn version_with<'a>(
    registry: &Registry,
    queue: &'a Queue,
    fingerprint: &Fingerprint,
) -> Option<&'a Arc<SchemaRecord>> {
    let contract = registry.get(&queue.name);
    let compiled = contract.as_ref().and_then(|contract| contract.by_fingerprint(fingerprint));
    match compiled {
        Some(compiled) => queue.schemas().version(compiled.version),
        None => queue.schemas().by_fingerprint(fingerprint),
    }
}

/// Looks up a queue and one of its groups by name.
pub(super) fn group_of<'a>(
    state: &'a State,
    queue: &str,
    group: &str,
) -> Result<(&'a Queue, GroupId), wire::Error> {
    let queue = queue_of(state, queue)?;
    let found = queue.group(group).ok_or_else(|| {
        let group = excerpt(group);
        ErrorCode::GroupNotFound
            .with(format!(
                "queue `{0}` has no group `{group}`; see `qwer-q group list -q {0}`",
                queue.name
            ))
            .detail("queue", &queue.name)
    })?;
    Ok((queue, found.id))
}

/// Returns the position at which a new group starts.
pub(super) fn start_of(queue: &Queue, clock: &Clock, start: Option<&wire::StartAt>) -> Seq {
    match start.and_then(|start| start.at) {
        None | Some(At::Beginning(_)) => queue.first_seq(),
        Some(At::End(_)) => queue.next_seq(),
        Some(At::Offset(offset)) => offset.min(queue.next_seq()),
        Some(At::TimeMs(time)) => {
            queue.messages().first_since(clock.since(time)).unwrap_or(queue.next_seq())
        }
    }
}

/// The positions of the stored messages from `from` on. Hidden redriven copies are left out, unless
/// `with_copies` is set.
pub(super) fn stored_from(
    queue: &Queue,
    from: Seq,
    with_copies: bool,
) -> impl Iterator<Item = Seq> {
    let next_at = move |from| {
        if with_copies { queue.messages().next_at(from) } else { queue.next_in_history(from) }
    };
    std::iter::successors(next_at(from), move |seq| next_at(seq + 1))
}

/// Returns the positions and sizes of the messages for a PEEK without a filter. The first message
/// is always included, whatever its size.
pub(super) fn peeked<'a>(
    queue: &'a Queue,
    clock: &Clock,
    peek: &wire::Peek,
) -> impl Iterator<Item = (Seq, usize)> + use<'a> {
    let from =
        peek.start_at.as_ref().map_or(peek.from_seq, |start| start_of(queue, clock, Some(start)));
    let seqs =
        stored_from(queue, from, peek.with_copies).take((peek.max as usize).clamp(1, LISTED_MAX));
    let mut bytes = 0;
    seqs.map(|seq| (seq, queue.messages().get(seq).map_or(0, |facts| facts.size as usize)))
        .take_while(move |(_, size)| {
            let is_first = bytes == 0;
            bytes += (*size).max(1);
            is_first || bytes <= LISTED_BYTES_MAX
        })
}

/// Counts the messages that a PEEK misses because its stream has deleted them.
pub(super) struct Gaps<'a> {
    /// `None` for a queue, whose settled messages are no gap.
    stream: Option<&'a Queue>,
    /// The first position that is not counted yet. Only an offset in `start_at` can lie in a gap.
    from: Option<Seq>,
    unreported: u64,
}

impl<'a> Gaps<'a> {
    pub(super) fn new(queue: &'a Queue, peek: &wire::Peek) -> Gaps<'a> {
        let from = match peek.start_at.and_then(|start| start.at) {
            Some(At::Offset(offset)) => Some(offset),
            _ => None,
        };
        Gaps { stream: (queue.options.mode == Mode::Stream).then_some(queue), from, unreported: 0 }
    }

    /// Adds the gap before `seq`, which is the next stored message or the end of the stream.
    pub(super) fn reach(&mut self, seq: Seq) {
        if let Some((stream, from)) = self.stream.zip(self.from.replace(seq + 1)) {
            self.unreported += stream.count_in_history(from..seq);
        }
    }

    /// Takes the count since the last call.
    pub(super) fn take(&mut self) -> u64 {
        std::mem::take(&mut self.unreported)
    }
}

/// Checks the name of a queue that a client is about to create.
pub(super) fn check_new_queue(given: &str) -> Result<(), wire::Error> {
    check_name("queue", given)?;
    match given.strip_suffix(name::DLQ_SUFFIX) {
        None => Ok(()),
        Some(source) => Err(ErrorCode::ReservedQueue
            .with(format!(
                "`{given}`: names that end in `.dlq` are for dead letters; use \
                `{source}` or another name"
            ))
            .detail("queue", given)),
    }
}
