//! Checks each delivery against the contract version that its consumer was generated from.
//!
//! A message that the consumer would misread is delivered with a warning, or dead-lettered if the
//! queue has `on_incompatible = "dlq"`. The check runs while the message is copied into its frame,
//! so it needs no further read. docs/adr/contracts/0090 explains the design.

use std::borrow::Cow;
use std::sync::Arc;

use prost::Message;
use qwerq_contracts::Fingerprint;
use qwerq_contracts::compatibility::Difference;
use qwerq_contracts::registry::Registry;
use qwerq_core::dispatch::Reading;
use qwerq_core::options::OnIncompatible;
use qwerq_core::stored::Fields;
use qwerq_core::{
    Delivery, LeaseId, Millis, Queue, QueueId, Seq, SessionId, State, SubscriptionKey,
};
use qwerq_proto::{Excerpt, wire};
use rustc_hash::FxHashMap;

use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::metrics::MisreadStats;
use crate::shard::clients::seen::DeclaredContract;
use crate::shard::storage::payloads::Payloads;
use crate::shard::{Fault, Shard};
use crate::written_version::{contract_queue, written_version};

/// The maximum size of a warning, and the maximum number of them for one subscription.
const WARNING_BYTES_MAX: usize = 1_500;
const WARNINGS_MAX: usize = 16;

/// The space that a frame must leave for warnings, with their tags and lengths.
pub(super) const WARNINGS_BYTES: usize = WARNINGS_MAX * (WARNING_BYTES_MAX + 8);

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
    /// The versions that it has been warned about.
    warned: Vec<u32>,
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

/// A pair of versions, and why one misreads the other.
#[derive(Debug, Clone)]
struct Misread {
    written: u32,
    read: u32,
    /// The field, with its two declarations.
    difference: Difference,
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
            warned: Vec::new(),
        })
    }

    /// Returns `None` if the message is read correctly, or if either version is unknown.
    fn check(
        &mut self,
        state: &State,
        registry: &Registry,
        queue: QueueId,
        message: Fields<'_>,
    ) -> Option<Misread> {
        // A dead letter may still have the version number from the queue in which it failed, so
        // the cache of this queue's readable versions does not apply to it.
        let own_version = message.schema_version_unless(&[CONTRACT_QUEUE, FAILED_AT]);
        if own_version.is_some_and(|version| version == 0 || self.readable.contains(&version)) {
            return None;
        }

        let holder = numbering_queue(state, state.queue(queue)?);
        let writer = written_version(state, registry, holder, message)?;
        let owners = [contract_queue(holder, message)?, &holder.name];
        let reader = owners
            .into_iter()
            .find_map(|name| registry.get(name)?.by_fingerprint(&self.fingerprint).cloned())?;

        let reading = registry.reading(&reader.contract, &writer.contract, self.fields.as_ref());
        if let Some(version) = own_version
            && !reading.may_misread()
        {
            self.readable.push(version);
        }
        let difference = reading.misread(message.payload().0)?.clone();
        Some(Misread { written: writer.version, read: reader.version, difference })
    }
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
        state: &State,
        registry: &Registry,
        payloads: &mut Payloads,
        message: Outgoing,
        send: impl FnOnce(&[u8]),
    ) -> Result<bool, Fault> {
        if !self.consumers.contains_key(&message.to.session) {
            return Ok(payloads.with(message.queue, message.seq, send)?.is_some());
        }

        let sent = payloads.with(message.queue, message.seq, |stored| {
            self.screen(state, registry, message, stored).map(|bytes| send(&bytes))
        })?;
        Ok(sent.flatten().is_some())
    }

    /// Returns the bytes to send for a stored message, which may include a warning, or `None` if it
    /// must be withheld.
    fn screen<'a>(
        &mut self,
        state: &State,
        registry: &Registry,
        message: Outgoing,
        stored: &'a [u8],
    ) -> Option<Cow<'a, [u8]>> {
        let unchanged = Some(Cow::Borrowed(stored));
        let session = self.consumers.get_mut(&message.to.session);
        let Some(consumer) = session.and_then(|session| session.get_mut(&message.to.number)) else {
            return unchanged;
        };
        let Some(misread) = consumer.check(state, registry, message.queue, Fields::of(stored))
        else {
            return unchanged;
        };

        let queue = state.queue(message.queue).expect("a message comes from a queue");
        let can_withhold = message.lease.is_some() && !queue.is_dlq() && queue.handler().is_none();
        let is_withheld = can_withhold && queue.options.on_incompatible == OnIncompatible::Dlq;
        let warns = !consumer.warned.contains(&misread.written)
            && consumer.warned.len() < WARNINGS_MAX
            && stored.len() + WARNINGS_BYTES <= MESSAGE_BYTES_MAX as usize;
        let bytes = if is_withheld {
            None
        } else if warns {
            consumer.warned.push(misread.written);
            let warning = misread.warning(&public_queue(state, queue).name, can_withhold);
            let field = wire::Delivered { warning, ..wire::Delivered::default() };
            Some(Cow::Owned([stored, &field.encode_to_vec()].concat()))
        } else {
            unchanged
        };
        self.found.push(Found { message, misread, is_withheld });
        bytes
    }
}

/// Returns the queue that users know. A dead letter handler's own queue is internal.
fn public_queue<'a>(state: &'a State, queue: &'a Queue) -> &'a Queue {
    queue.handler().and_then(|handler| state.queue(handler.source)).unwrap_or(queue)
}

impl Misread {
    fn error(&self) -> String {
        let Misread { written, read, difference } = self;
        format!(
            "the message has contract version {written}, which a consumer of version {read} \
             misreads: {difference}"
        )
    }

    fn warning(&self, queue: &str, can_withhold: bool) -> String {
        let Misread { written, read, difference } = self;
        let mut text = format!(
            "this consumer of `{queue}` has contract version {read}, and misreads messages of \
             version {written}: {difference}. Handle them with a consumer of version {written}"
        );
        if can_withhold {
            text.push_str(&format!(
                ", or dead-letter them: qwer-q queue update {queue} --on-incompatible dlq"
            ));
        }
        Excerpt::<WARNING_BYTES_MAX>::from(text).into()
    }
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
            written: misread.written,
            read: misread.read,
            field: misread.difference.path,
            deliveries: 1,
            last_ms: self.clock.wall_at(now),
        };
        self.activities.misreads.add(queue.id, stats);
    }
}
