//! The spans that the shard records for messages whose publisher records a trace. Without a tracer
//! it records none.
//!
//! It keeps the context of a delivery in memory until the ack, up to a limit. Beyond it a trace may
//! lack its last span. Messages are not affected.

use std::sync::Arc;
use std::time::Instant;

use qwerq_core::stored::Fields;
use qwerq_core::{Delivery, LeaseId, MessageId};
use rustc_hash::FxHashMap;

use crate::runtime;
use crate::traces::{Context, Span, TRACEPARENT, Tracer, Work, new_id};

use crate::shard::command::Traced;
use crate::shard::connections::reply::ItemReply;

/// The most traced deliveries without an ack. Beyond it all are forgotten.
const UNACKED_MAX: usize = 10_000;

/// A delivery that is traced.
struct TracedDelivery {
    /// The span of the delivery.
    parent: Context,
    queue: Arc<str>,
    message: [u8; 16],
    attempt: u32,
}

pub(in crate::shard) struct Traces {
    tracer: Option<Arc<Tracer>>,
    /// By the number of the lease.
    handed: FxHashMap<u64, TracedDelivery>,
    /// Deliveries of this turn, which end when it does.
    delivering: Vec<Span>,
    /// Acks that wait for the commit.
    acking: Vec<Span>,
    /// When the last batch was written, from and to.
    committed: Option<(Instant, Instant)>,
}

impl Traces {
    pub(in crate::shard) fn new(tracer: Option<Arc<Tracer>>) -> Traces {
        Traces {
            tracer,
            handed: FxHashMap::default(),
            delivering: Vec::new(),
            acking: Vec::new(),
            committed: None,
        }
    }

    pub(in crate::shard) fn are_on(&self) -> bool {
        self.tracer.is_some()
    }

    /// A batch is durable, and with it the acks that it holds.
    pub(in crate::shard) fn committed(&mut self, started: Instant) {
        let Some(tracer) = &self.tracer else { return };
        let ended = runtime::now();
        self.committed = Some((started, ended));
        self.acking.drain(..).for_each(|span| tracer.ended(Span { ended, ..span }));
    }

    /// Takes the acks of a batch whose commit overlaps. They are given back right before it is
    /// committed.
    pub(in crate::shard) fn take_acks(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.acking)
    }

    /// A batch whose commit overlapped is durable, and with it the acks that it holds.
    pub(in crate::shard) fn arrived(&mut self, started: Instant, acks: Vec<Span>) {
        let later = std::mem::replace(&mut self.acking, acks);
        self.committed(started);
        self.acking = later;
    }

    /// A publish is answered.
    pub(in crate::shard) fn published(
        &mut self,
        queue: &Arc<str>,
        traced: &[Traced],
        items: &[ItemReply],
        received: Instant,
        ended: Instant,
    ) {
        let Some(tracer) = &self.tracer else { return };
        for Traced { at, parent, checked } in traced {
            let (message, error, is_stored) = match &items[*at] {
                ItemReply::Stored { id, .. } | ItemReply::Delayed { id, .. } => {
                    (Some(*id), None, true)
                }
                ItemReply::Duplicate { id, .. } | ItemReply::DuplicateOfPending { id, .. } => {
                    (Some(*id), None, false)
                }
                ItemReply::DeadLettered { id, error } => {
                    (Some(*id), Some(error.name.clone()), true)
                }
                ItemReply::Refused(error) => (None, Some(error.name.clone()), false),
            };
            let message = message.map(|MessageId(id)| id);
            let publish = Span {
                work: Work::Publish,
                parent: *parent,
                id: new_id(),
                started: received,
                ended,
                queue: Arc::clone(queue),
                message,
                attempt: 0,
                error,
            };
            let part = |work, (started, ended)| Span {
                work,
                parent: publish.context(),
                id: new_id(),
                started,
                ended,
                error: if work == Work::Validate { publish.error.clone() } else { None },
                ..publish.clone()
            };
            checked.iter().for_each(|times| tracer.ended(part(Work::Validate, *times)));
            self.committed
                .iter()
                .filter(|_| is_stored)
                .for_each(|times| tracer.ended(part(Work::Commit, *times)));
            tracer.ended(publish);
        }
    }

    /// A message is on its way to a consumer.
    pub(in crate::shard) fn delivering(
        &mut self,
        queue: impl FnOnce() -> Arc<str>,
        delivery: &Delivery,
        stored: &[u8],
    ) {
        let fields = Fields::of(stored);
        let Some(parent) = fields.header(TRACEPARENT).and_then(Context::sampled) else { return };
        let now = runtime::now();
        let span = Span {
            work: Work::Deliver,
            parent,
            id: new_id(),
            started: now,
            ended: now,
            queue: queue(),
            message: fields.id(),
            attempt: delivery.attempt,
            error: None,
        };
        if self.handed.len() >= UNACKED_MAX {
            self.handed.clear();
        }

        let handed = TracedDelivery {
            parent: span.context(),
            queue: Arc::clone(&span.queue),
            message: span.message.unwrap_or_default(),
            attempt: delivery.attempt,
        };
        self.handed.insert(delivery.lease_id.counter, handed);
        self.delivering.push(span);
    }

    /// The turn's deliveries have been handed to their connections.
    pub(in crate::shard) fn delivered(&mut self) {
        let Some(tracer) = &self.tracer else { return };
        if !self.delivering.is_empty() {
            let ended = runtime::now();
            self.delivering.drain(..).for_each(|span| tracer.ended(Span { ended, ..span }));
        }
    }

    /// A lease was acknowledged; the span ends with the next commit.
    pub(in crate::shard) fn acking(&mut self, lease: LeaseId) {
        let Some(TracedDelivery { parent, queue, message, attempt }) =
            self.handed.remove(&lease.counter)
        else {
            return;
        };

        let now = runtime::now();
        let span = Span {
            work: Work::Ack,
            parent,
            id: new_id(),
            started: now,
            ended: now,
            queue,
            message: Some(message),
            attempt,
            error: None,
        };
        self.acking.push(span);
    }
}
