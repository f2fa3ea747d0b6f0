//! Records the shard's spans for messages whose publisher records a trace, if there is a tracer.
//!
//! The context of a delivery is kept in memory until its ack, up to a limit. Beyond that limit a
//! trace may lack its last span. Messages are not affected.

use std::sync::Arc;
use std::time::Instant;

use qwerq_core::stored::Fields;
use qwerq_core::{Delivery, LeaseId, MessageId};
use rustc_hash::FxHashMap;

use crate::runtime;
use crate::traces::{Context, Span, TRACEPARENT, Tracer, Work, new_id};

use crate::shard::command::Traced;
use crate::shard::connections::reply::ItemReply;

/// The maximum number of traced deliveries that await an ack. Beyond it, all of them are forgotten.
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
    /// The unacknowledged deliveries, by lease counter.
    handed: FxHashMap<u64, TracedDelivery>,
    /// Deliveries of this turn, which end when it does.
    delivering: Vec<Span>,
    /// Acks that wait for the commit.
    acking: Vec<Span>,
    /// The start and end of the last batch's commit.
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

    /// Ends the ack spans of a batch that has become durable.
    pub(in crate::shard) fn committed(&mut self, started: Instant) {
        let Some(tracer) = &self.tracer else { return };
        let ended = runtime::now();
        self.committed = Some((started, ended));
        for span in self.acking.drain(..) {
            tracer.ended(Span { ended, ..span });
        }
    }

    /// Takes the ack spans of a batch whose commit overlaps. Pass them to [`Self::arrived`] once it
    /// is committed.
    pub(in crate::shard) fn take_acks(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.acking)
    }

    /// Ends the ack spans of an overlapped batch that has become durable.
    pub(in crate::shard) fn arrived(&mut self, started: Instant, acks: Vec<Span>) {
        let later = std::mem::replace(&mut self.acking, acks);
        self.committed(started);
        self.acking = later;
    }

    /// Records the spans of a publish that is being answered.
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
            if let Some(times) = checked {
                tracer.ended(part(Work::Validate, *times));
            }
            self.committed
                .iter()
                .filter(|_| is_stored)
                .for_each(|times| tracer.ended(part(Work::Commit, *times)));
            tracer.ended(publish);
        }
    }

    /// Begins the span of a delivery, if its message is traced.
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

    /// Ends the spans of this turn's deliveries, which have been handed to their connections.
    pub(in crate::shard) fn delivered(&mut self) {
        let Some(tracer) = &self.tracer else { return };
        if !self.delivering.is_empty() {
            let ended = runtime::now();
            for span in self.delivering.drain(..) {
                tracer.ended(Span { ended, ..span });
            }
        }
    }

    /// Begins the span of an ack, which ends with the next commit.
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
