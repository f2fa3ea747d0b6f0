//! Checks each delivery against the contract version that its consumer was generated from.
//!
//! A message that the consumer would misread is dead-lettered, or delivered with a warning if the
//! queue has `on_incompatible = "deliver"`. One with a oneof member or a value of a closed enum
//! that the consumer lacks is retried. A stream delivers it, and warns a group's consumer once. The
//! check runs while the message is copied into its frame, so it needs no further read.
//! A dead letter handler gets such messages marked as unreadable.
//! docs/adr/contracts/0090 explains the design.

use std::borrow::Cow;
use std::sync::Arc;

use prost::Message;
use qwerq_contracts::Fingerprint;
use qwerq_contracts::registry::{
    ContractVersion, MISREAD_WARNING_BYTES_MAX, Misread, Registry, Route,
};
use qwerq_core::dispatch::Reading;
use qwerq_core::options::{Mode, OnIncompatible};
use qwerq_core::stored::Fields;
use qwerq_core::{
    Delivery, LeaseId, Millis, Queue, QueueId, Seq, SessionId, State, SubscriptionKey,
};
use qwerq_proto::{Opcode, wire};
use rustc_hash::FxHashMap;

use super::settle::Settlement;
use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::metrics::MisreadStats;
use crate::shard::clients::seen::{Clients, DeclaredContract};
use crate::shard::inspect::dead_letters::source_name;
use crate::shard::storage::payloads::Payloads;
use crate::shard::{Fault, Shard};
use crate::written_version::{Versioned, contract_queue, written_version};

/// The maximum number of warnings for one subscription or reply.
const WARNINGS_MAX: usize = 16;

/// The space that a frame must leave for warnings, with their tags and lengths.
pub(super) const WARNINGS_BYTES: usize = WARNINGS_MAX * (MISREAD_WARNING_BYTES_MAX + 8);

/// The consumers that have declared a contract version, and what their checks have found.
#[derive(Default)]
pub(in crate::shard) struct Misreads {
    consumers: FxHashMap<SessionId, FxHashMap<u64, TypedConsumer>>,
    /// The findings that [`Shard::handle_misreads`] has not seen yet.
    found: Vec<Found>,
    /// The position in `found` of each message that is to be retried.
    retried: FxHashMap<(SubscriptionKey, Seq), usize>,
    /// Whether this turn has proposed dead letters or retries, which the next turn must commit.
    pub(super) has_withheld: bool,
}

/// A subscription or fetch that has declared a contract version.
#[derive(Debug, Clone)]
pub(super) struct TypedConsumer {
    fingerprint: Fingerprint,
    fields: Option<Arc<[String]>>,
    /// The versions of its queue that it always reads correctly.
    readable: Vec<u32>,
    warned: Warned,
}

/// The versions that a client has been warned about.
#[derive(Debug, Clone, Default)]
pub(in crate::shard) struct Warned(Vec<u32>);

impl Warned {
    /// Whether a message of that version and size gets a warning. If so, later ones get none.
    pub(in crate::shard) fn admits(&mut self, version: u32, message_bytes: usize) -> bool {
        let admits = !self.0.contains(&version)
            && self.0.len() < WARNINGS_MAX
            && message_bytes + WARNINGS_BYTES <= MESSAGE_BYTES_MAX as usize;
        if admits {
            self.0.push(version);
        }
        admits
    }
}

/// A message that is about to be sent.
#[derive(Clone, Copy)]
pub(super) struct Outgoing {
    pub(super) to: SubscriptionKey,
    pub(super) queue: QueueId,
    pub(super) seq: Seq,
    /// `None` for a reader without a group.
    pub(super) lease: Option<LeaseId>,
    /// The previous message of its key run.
    follows: Option<Seq>,
}

/// The parts of the shard that a check reads.
#[derive(Clone, Copy)]
pub(super) struct Surroundings<'a> {
    pub(super) state: &'a State,
    pub(super) registry: &'a Registry,
    pub(super) clients: &'a Clients,
}

impl Outgoing {
    /// Whether its body can be kept from the consumer. `queue` holds the message.
    fn can_withhold(self, queue: &Queue) -> bool {
        self.lease.is_some() && (queue.handler().is_some() || !queue.is_dlq())
    }
}

impl From<&Delivery> for Outgoing {
    fn from(delivery: &Delivery) -> Outgoing {
        let Delivery { subscription, queue, seq, lease_id, follows, .. } = *delivery;
        Outgoing { to: subscription, queue, seq, lease: Some(lease_id), follows }
    }
}

impl From<&Reading> for Outgoing {
    fn from(reading: &Reading) -> Outgoing {
        let Reading { subscription, queue, seq, .. } = *reading;
        Outgoing { to: subscription, queue, seq, lease: None, follows: None }
    }
}

struct Found {
    message: Outgoing,
    misread: Misread,
    action: Action,
}

/// What happens to a message that its consumer does not read correctly.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    /// It is delivered with a warning.
    Warn,
    /// Like `Warn`, but `status` does not report it, because readers of events ignore types on
    /// purpose.
    Mention,
    /// Like `Warn`, but it is marked as unreadable. A dead letter handler must learn of every dead
    /// letter, so nothing is withheld from it.
    Mark,
    DeadLetter,
    /// Its attempt fails, so that another consumer can get it.
    Retry,
}

impl TypedConsumer {
    /// Returns `None` if the consumer declares no version.
    pub(super) fn new(declared: DeclaredContract<'_>) -> Option<TypedConsumer> {
        Some(TypedConsumer {
            fingerprint: declared.contract.try_into().ok()?,
            fields: declared.fields(),
            readable: Vec::new(),
            warned: Warned::default(),
        })
    }

    /// Returns `None` if the message is read correctly, or if either version is unknown.
    fn check(
        &mut self,
        Surroundings { state, registry, clients }: Surroundings<'_>,
        outgoing: Outgoing,
        message: Fields<'_>,
    ) -> Option<Found> {
        // A dead letter may still have the version number from the queue in which it failed, so
        // the cache of this queue's readable versions does not apply to it.
        let own_version = message.schema_version_unless(&[CONTRACT_QUEUE, FAILED_AT]);
        if own_version.is_some_and(|version| version == 0 || self.readable.contains(&version)) {
            return None;
        }

        let queue = state.queue(outgoing.queue)?;
        let public = public_queue(state, queue);
        let source = source_name(&public.name);
        let client = (outgoing.to.session, source, &self.fingerprint);
        let (reader, writer) =
            versions_to_compare(state, registry, client, numbering_queue(state, queue), message)?;

        let reading = registry.reading(&reader.contract, &writer.contract, self.fields.as_ref());
        let is_stream = public.options.mode == Mode::Stream;
        let awaits_mention = outgoing.lease.is_some() && !self.warned.0.contains(&writer.version);
        let may_lack_member = reading.lacks_members() && (!is_stream || awaits_mention);
        if let Some(version) = own_version
            && !reading.may_misread()
            && !may_lack_member
        {
            self.readable.push(version);
        }

        let payload = message.payload().0;
        let can_withhold = outgoing.can_withhold(queue);
        let mut misread = reading.misread(payload);
        let mut is_dead_letter = misread.is_some()
            && can_withhold
            && public.options.on_incompatible == OnIncompatible::Dlq;
        if is_dead_letter && reader.version == 0 {
            // Nobody has approved this break, so only a proven change keeps a message from its
            // handler. A publisher with the same contract may store its messages under the active
            // version, although this consumer reads them correctly.
            let fields = self.fields.as_deref();
            let change = reader.contract.first_change(&writer.contract, &reading, fields, payload);
            is_dead_letter =
                change.is_some() && !clients.has_publisher(public.id, self.fingerprint);
            misread = change.or(misread);
        }

        let member = if may_lack_member { reading.unknown_member(payload) } else { None };
        let (action, difference) = match member {
            _ if is_dead_letter => (Action::DeadLetter, misread?),
            Some(member) if is_stream && misread.is_none() => (Action::Mention, member),
            Some(member) if can_withhold && !is_stream => (Action::Retry, member),
            _ => (Action::Warn, misread.or(member)?),
        };
        let action = match action {
            Action::DeadLetter | Action::Retry if queue.handler().is_some() => Action::Mark,
            other => other,
        };
        let misread = Misread {
            route: Route::Message,
            written: writer.version,
            read: reader.version,
            difference: difference.clone(),
        };
        Some(Found { message: outgoing, misread, action })
    }
}

/// Returns the versions with which a client reads a message of `holder`, and with which it was
/// written. The client is given by its connection, the queue that it names, and its fingerprint.
pub(in crate::shard) fn versions_to_compare<'a>(
    state: &State,
    registry: &Registry,
    (session, named, declared): (SessionId, &str, &Fingerprint),
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<(Arc<ContractVersion>, Arc<ContractVersion>)> {
    let writer = written_version(state, registry, holder, message)?;
    let owner = contract_queue(holder, message)?;
    let registered = [owner, &holder.name]
        .into_iter()
        .find_map(|name| registry.get(name)?.by_fingerprint(declared).cloned());
    if let Some(reader) = registered {
        return Some((reader, writer));
    }

    // A warning quotes the writer's contract, and the client may have no permission for other
    // queues.
    if owner != named && owner != &*holder.name {
        return None;
    }
    Some((registry.declared_version(session.0, named, declared)?, writer))
}

/// Returns the queue by which the version numbers of a queue's messages are resolved. The reports
/// of a dead letter handler are copies from the dead letter queue.
fn numbering_queue<'a>(state: &'a State, queue: &'a Queue) -> &'a Queue {
    let source = queue.handler().and_then(|handler| state.queue(handler.source));
    source.and_then(|source| state.named_dead_letter_queue(source)).unwrap_or(queue)
}

impl Misreads {
    pub(super) fn opened(&mut self, key: SubscriptionKey, consumer: Option<TypedConsumer>) {
        match consumer {
            Some(consumer) => {
                self.consumers.entry(key.session).or_default().insert(key.number, consumer);
            }
            None => self.ended(key),
        }
    }

    pub(super) fn ended(&mut self, key: SubscriptionKey) {
        if let Some(consumers) = self.consumers.get_mut(&key.session) {
            consumers.remove(&key.number);
        }
    }

    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        self.consumers.remove(&session);
    }

    /// Passes a stored message to `send`, and returns `true`, unless it is withheld or damaged.
    /// Call [`Shard::handle_misreads`] before the next command runs.
    pub(super) fn read(
        &mut self,
        around: Surroundings<'_>,
        payloads: &mut Payloads,
        message: Outgoing,
        send: impl FnOnce(&[u8]),
    ) -> Result<bool, Fault> {
        if !self.consumers.contains_key(&message.to.session) {
            return Ok(payloads.with(message.queue, message.seq, send)?.is_some());
        }

        let sent = payloads.with(message.queue, message.seq, |stored| {
            self.screen(around, message, stored).map(|bytes| send(&bytes))
        })?;
        Ok(sent.flatten().is_some())
    }

    /// Returns the bytes to send for a stored message, which may include a warning, or `None` if it
    /// must be withheld.
    fn screen<'a>(
        &mut self,
        around: Surroundings<'_>,
        message: Outgoing,
        stored: &'a [u8],
    ) -> Option<Cow<'a, [u8]>> {
        let unchanged = Some(Cow::Borrowed(stored));
        let session = self.consumers.get_mut(&message.to.session);
        let Some(consumer) = session.and_then(|session| session.get_mut(&message.to.number)) else {
            return unchanged;
        };
        // A message must not overtake the previous one of its ordering key. Its nack is released
        // like any other that follows a failure in a key run, and costs no attempt.
        let found = match message.follows.and_then(|seq| self.retried.get(&(message.to, seq))) {
            Some(&at) => Some(Found {
                message,
                misread: self.found[at].misread.clone(),
                action: Action::Retry,
            }),
            None => consumer.check(around, message, Fields::of(stored)),
        };
        let Some(found) = found else { return unchanged };
        if found.action == Action::Retry {
            self.retried.insert((message.to, message.seq), self.found.len());
        }

        if matches!(found.action, Action::DeadLetter | Action::Retry) {
            self.found.push(found);
            return None;
        }

        let mut fields =
            wire::Delivered { unreadable: found.action == Action::Mark, ..Default::default() };
        if consumer.warned.admits(found.misread.written, stored.len()) {
            let queue = around.state.queue(message.queue).expect("a message comes from a queue");
            let name = &public_queue(around.state, queue).name;
            fields.warning = if found.action == Action::Mention {
                found.misread.member_warning(name)
            } else {
                found.misread.warning(name)
            };
        }
        self.found.push(found);
        if fields.encoded_len() == 0 {
            return unchanged;
        }
        Some(Cow::Owned([stored, &fields.encode_to_vec()].concat()))
    }
}

/// Returns the queue that users know. A dead letter handler's own queue is internal.
fn public_queue<'a>(state: &'a State, queue: &'a Queue) -> &'a Queue {
    queue.handler().and_then(|handler| state.queue(handler.source)).unwrap_or(queue)
}

impl Shard {
    /// Dead-letters or retries the messages that were withheld, and records the others for `status`.
    /// Returns the number of withheld messages.
    pub(super) fn handle_misreads(&mut self, now: Millis) -> usize {
        if self.leader.misreads.found.is_empty() {
            return 0;
        }
        self.leader.misreads.retried.clear();

        let mut withheld = 0;
        for Found { message, misread, action } in std::mem::take(&mut self.leader.misreads.found) {
            let session = message.to.session;
            match (action, message.lease) {
                (Action::DeadLetter, Some(lease)) => {
                    let dispatch = &mut self.leader.dispatch;
                    if let Ok(proposal) =
                        dispatch.withhold(&self.state, now, session, lease, &misread.error())
                    {
                        self.propose(now, proposal);
                        withheld += 1;
                    }
                }
                (Action::Retry, Some(lease)) => {
                    let nack =
                        wire::Settle { reason: misread.member_error(), ..Default::default() };
                    let settlement = Settlement::new(now, session, Opcode::Nack, &nack, false);
                    // An error means that the lease has ended, or that its dead letter waits for
                    // disk space.
                    _ = self.apply_settlement(&settlement, lease);
                    withheld += 1;
                }
                (Action::Mention, _) => {}
                _ => self.note_misread(now, message, misread),
            }
        }
        self.leader.misreads.has_withheld |= withheld > 0;
        withheld
    }

    fn note_misread(&mut self, now: Millis, message: Outgoing, misread: Misread) {
        let Some(queue) = self.state.queue(message.queue) else { return };
        let queue = public_queue(&self.state, queue);
        let session = message.to.session;
        let mut group = String::new();
        if let Some(lease) = message.lease
            && let Ok((key, _)) = self.leader.dispatch.leased_message(session, lease)
            && key.queue == queue.id
        {
            group.clone_from(&queue.groups()[&key.group].name);
        }

        let client = self.leader.clients.who(session).map(|who| who.name.to_string());
        let stats = MisreadStats {
            group,
            client: client.unwrap_or_default(),
            ..MisreadStats::new(misread, self.clock.wall_at(now))
        };
        self.activities.misreads.add(queue.id, stats);
    }
}
