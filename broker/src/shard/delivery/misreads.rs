//! Checks each delivery against the contract version that its consumer was generated from.
//!
//! A message that the consumer would misread is dead-lettered, or delivered with a warning if the
//! queue has `on_incompatible = "deliver"`. The check runs while the message is copied into its
//! frame, so it needs no further read. docs/adr/contracts/0090 explains the design.

use std::borrow::Cow;
use std::sync::Arc;

use prost::Message;
use qwerq_contracts::Fingerprint;
use qwerq_contracts::registry::{
    ContractVersion, MISREAD_WARNING_BYTES_MAX, Misread, Registry, Route,
};
use qwerq_core::dispatch::Reading;
use qwerq_core::options::OnIncompatible;
use qwerq_core::stored::Fields;
use qwerq_core::{
    Delivery, LeaseId, Millis, Queue, QueueId, Seq, SessionId, State, SubscriptionKey,
};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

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
    /// Whether this turn has proposed dead letters, which the next turn must commit.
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
}

/// The parts of the shard that a check reads.
#[derive(Clone, Copy)]
pub(super) struct Surroundings<'a> {
    pub(super) state: &'a State,
    pub(super) registry: &'a Registry,
    pub(super) clients: &'a Clients,
}

impl Outgoing {
    /// Whether it can become a dead letter of `queue`, which holds it.
    fn can_withhold(self, queue: &Queue) -> bool {
        self.lease.is_some() && !queue.is_dlq() && queue.handler().is_none()
    }
}

impl From<&Delivery> for Outgoing {
    fn from(delivery: &Delivery) -> Outgoing {
        let Delivery { subscription, queue, seq, lease_id, .. } = *delivery;
        Outgoing { to: subscription, queue, seq, lease: Some(lease_id) }
    }
}

impl From<&Reading> for Outgoing {
    fn from(reading: &Reading) -> Outgoing {
        Outgoing { to: reading.subscription, queue: reading.queue, seq: reading.seq, lease: None }
    }
}

struct Found {
    message: Outgoing,
    misread: Misread,
    is_withheld: bool,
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
        let source = source_name(&public_queue(state, queue).name);
        let client = (outgoing.to.session, source, &self.fingerprint);
        let (reader, writer) =
            versions_to_compare(state, registry, client, numbering_queue(state, queue), message)?;

        let reading = registry.reading(&reader.contract, &writer.contract, self.fields.as_ref());
        if let Some(version) = own_version
            && !reading.may_misread()
        {
            self.readable.push(version);
        }
        let payload = message.payload().0;
        let mut difference = reading.misread(payload)?;

        let mut is_withheld =
            outgoing.can_withhold(queue) && queue.options.on_incompatible == OnIncompatible::Dlq;
        if is_withheld && reader.version == 0 {
            // Nobody has approved this break, so only a proven change keeps a message from its
            // handler. A publisher with the same contract stores its messages under the active
            // version, although this consumer reads them correctly.
            let fields = self.fields.as_deref();
            let change = reader.contract.first_change(&writer.contract, &reading, fields, payload);
            is_withheld = change.is_some() && !clients.has_publisher(queue.id, self.fingerprint);
            difference = change.unwrap_or(difference);
        }

        let misread = Misread {
            route: Route::Message,
            written: writer.version,
            read: reader.version,
            difference: difference.clone(),
        };
        Some(Found { message: outgoing, misread, is_withheld })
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
        let Some(found) = consumer.check(around, message, Fields::of(stored)) else {
            return unchanged;
        };

        let bytes = if found.is_withheld {
            None
        } else if consumer.warned.admits(found.misread.written, stored.len()) {
            let queue = around.state.queue(message.queue).expect("a message comes from a queue");
            let name = &public_queue(around.state, queue).name;
            let warning = found.misread.warning(name);
            let field = wire::Delivered { warning, ..wire::Delivered::default() };
            Some(Cow::Owned([stored, &field.encode_to_vec()].concat()))
        } else {
            unchanged
        };
        self.found.push(found);
        bytes
    }
}

/// Returns the queue that users know. A dead letter handler's own queue is internal.
fn public_queue<'a>(state: &'a State, queue: &'a Queue) -> &'a Queue {
    queue.handler().and_then(|handler| state.queue(handler.source)).unwrap_or(queue)
}

impl Shard {
    /// Dead-letters the messages that were withheld, and records the others for `status`. Returns
    /// the number of dead letters.
    pub(super) fn handle_misreads(&mut self, now: Millis) -> usize {
        let mut withheld = 0;
        for Found { message, misread, is_withheld } in
            std::mem::take(&mut self.leader.misreads.found)
        {
            let Some(lease) = message.lease.filter(|_| is_withheld) else {
                self.note_misread(now, message, misread);
                continue;
            };
            let dispatch = &mut self.leader.dispatch;
            let session = message.to.session;
            if let Ok(proposal) =
                dispatch.withhold(&self.state, now, session, lease, &misread.error())
            {
                self.propose(now, proposal);
                withheld += 1;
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
