//! A message as a broker would deliver it, made by a test.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use qwerq_proto::parts::{ACKNOWLEDGED_HEADER, COUNT_HEADER, FAILED_HEADER, MISSING_HEADER};
use qwerq_proto::wire;

use crate::codec::delivery_decoder::Arrival;
use crate::codec::wire_time::epoch_millis;
use crate::handler::ctx::Ctx;
use crate::id::MessageId;
use crate::lease::delivery::Delivery;
use crate::lease::progress::Watched;
use crate::message::Message;
use crate::message::flow_control::FlowOptions;
use crate::payload::Encode;
use crate::stop::{Stop, Stopper};
use crate::sync::unpoisoned::Unpoisoned;
use crate::worker::States;

/// A test message: a payload and its delivery metadata.
#[derive(Debug, Clone)]
#[must_use = "a parcel is nothing until it is delivered"]
pub struct Parcel {
    payload: Bytes,
    id: MessageId,
    seq: u64,
    attempt: u32,
    last_attempt: bool,
    published_at: SystemTime,
    headers: Vec<wire::Header>,
    schema_version: u32,
    ordering_key: Option<String>,
    flow: FlowOptions,
    skipped: u64,
    /// The sequence number of the previous message in its key run.
    pub(super) follows: Option<u64>,
    /// Where a stand-in sees the attempt that runs.
    watched: Option<Arc<Unpoisoned<Watched>>>,
}

impl Parcel {
    /// Creates a parcel by encoding `message`.
    ///
    /// # Panics
    /// Panics if a field of the message does not convert to the contract's type.
    pub fn of(message: &impl Encode) -> Parcel {
        Parcel::raw(message.encode_payload().unwrap_or_else(|error| panic!("{}", error.unsent())))
    }

    /// Creates a parcel from raw bytes, for example to test an undecodable payload.
    pub fn raw(payload: impl Into<Bytes>) -> Parcel {
        Parcel {
            payload: payload.into(),
            id: MessageId::default(),
            seq: 0,
            attempt: 1,
            last_attempt: false,
            published_at: SystemTime::now(),
            headers: Vec::new(),
            schema_version: 0,
            ordering_key: None,
            flow: FlowOptions::default(),
            skipped: 0,
            follows: None,
            watched: None,
        }
    }

    /// Sets the message id. Defaults to all zeros.
    pub fn id(mut self, id: MessageId) -> Parcel {
        self.id = id;
        self
    }

    /// Sets the position in the queue. Defaults to 0.
    pub fn seq(mut self, seq: u64) -> Parcel {
        self.seq = seq;
        self
    }

    /// Sets the attempt number. Defaults to 1.
    pub fn attempt(mut self, attempt: u32) -> Parcel {
        self.attempt = attempt;
        self
    }

    /// Marks this delivery as the last attempt. A test worker also does that when the attempt
    /// number reaches its `max_deliveries`.
    pub fn last_attempt(mut self) -> Parcel {
        self.last_attempt = true;
        self
    }

    /// Sets the publish time, with millisecond resolution. Defaults to now.
    pub fn published_at(mut self, time: SystemTime) -> Parcel {
        self.published_at = time;
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Parcel {
        self.headers.push(wire::Header { name: name.into(), value: value.into() });
        self
    }

    /// Sets the contract version. Defaults to 0, meaning no contract.
    pub fn schema_version(mut self, version: u32) -> Parcel {
        self.schema_version = version;
        self
    }

    /// Sets the ordering key. Unset by default.
    pub fn ordering_key(mut self, key: impl Into<String>) -> Parcel {
        self.ordering_key = Some(key.into());
        self
    }

    /// Sets the lane. Unset by default.
    pub fn lane(mut self, lane: impl Into<String>) -> Parcel {
        self.flow.lane = Some(lane.into());
        self
    }

    /// Sets the priority. Defaults to 4.
    pub fn priority(mut self, priority: u8) -> Parcel {
        self.flow.priority = Some(priority);
        self
    }

    /// Sets the delay key. Unset by default.
    pub fn delay_key(mut self, key: impl Into<String>) -> Parcel {
        self.flow.delay_key = Some(key.into());
        self
    }

    /// Sets the number of preceding messages that retention deleted. Defaults to 0.
    pub fn skipped(mut self, messages: u64) -> Parcel {
        self.skipped = messages;
        self
    }

    /// Makes this a fan-in message whose parts had these outcomes.
    pub fn parts(self, acknowledged: u32, failed: u32, missing: u32) -> Parcel {
        let count = acknowledged.saturating_add(failed).saturating_add(missing);
        let numbers = [
            (COUNT_HEADER, count),
            (ACKNOWLEDGED_HEADER, acknowledged),
            (FAILED_HEADER, failed),
            (MISSING_HEADER, missing),
        ];
        numbers
            .into_iter()
            .fold(self, |parcel, (name, number)| parcel.header(name, number.to_string()))
    }

    /// Builds the [`Ctx`] for this message, for calling a handler directly.
    #[must_use]
    pub fn ctx(self) -> Ctx {
        let (_, stop) = Stopper::new();
        self.open("test", "test", Arc::default(), stop)
    }

    /// A message that was published to a stand-in.
    pub(crate) fn published(Message { payload, options }: &Message) -> Parcel {
        Parcel {
            headers: options.headers.wire().to_vec(),
            ordering_key: options.ordering_key.clone(),
            flow: options.flow().cloned().unwrap_or_default(),
            ..Parcel::raw(payload.clone())
        }
    }

    pub(crate) fn watched(mut self, watched: Arc<Unpoisoned<Watched>>) -> Parcel {
        self.watched = Some(watched);
        self
    }

    /// Where the attempt that begins now reports its progress.
    pub(crate) fn watch(&self) -> Arc<Unpoisoned<Watched>> {
        let watched = self.watched.clone().unwrap_or_default();
        watched.lock().progress.clear();
        watched
    }

    pub(crate) fn next_attempt(&self) -> Parcel {
        let attempt = self.attempt + 1;
        self.clone().attempt(attempt)
    }

    pub(crate) fn is_last_of(&self, max_deliveries: u32) -> bool {
        self.last_attempt || self.attempt >= max_deliveries
    }

    pub(crate) fn open(self, queue: &str, group: &str, states: Arc<States>, stop: Stop) -> Ctx {
        let arrival = Arrival {
            lease: None,
            lease_ms: 0,
            id: self.id,
            seq: self.seq,
            last_attempt: self.last_attempt,
            attempt: self.attempt,
            skipped: self.skipped,
            published_at_ms: epoch_millis(self.published_at),
            schema_version: self.schema_version,
            headers: self.headers,
            ordering_key: self.ordering_key,
            lane: self.flow.lane,
            priority: self.flow.priority,
            delay_key: self.flow.delay_key,
            unique_key: None,
            payload: self.payload,
            follows: self.follows,
            report_begun: false,
            unreadable: false,
            warning: String::new(),
        };
        Ctx::new(Delivery::new(queue.into(), arrival, None), group.into(), states, stop)
    }
}
