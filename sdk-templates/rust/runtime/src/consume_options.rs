//! The options of a subscription, and the CONSUME request that carries them.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::wire;

use crate::codec::wire_time::{epoch_millis, millis};

/// The default prefetch.
const PREFETCH_DEFAULT: u32 = 32;

/// The broker's maximum prefetch.
pub(crate) const PREFETCH_MAX: u32 = 65_536;

/// Options for [`Client::consume`](crate::Client::consume).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumeOptions {
    /// The consumer group. If empty, a queue uses the `default` group and a stream is read without
    /// a group.
    pub group: String,
    /// The maximum number of unsettled messages. If 0, defaults to 32 or twice `concurrency`,
    /// whichever is greater.
    pub prefetch: u32,
    /// The maximum total payload size of unsettled messages, in bytes. Defaults to 16 MiB if 0.
    pub prefetch_bytes: u64,
    /// The number of messages processed concurrently, up to 65,536. After a disconnect, only the
    /// oldest `concurrency` messages use up an attempt. Defaults to 1 if 0.
    pub concurrency: u32,
    /// How long a lease lasts between renewals. Defaults to the queue's visibility timeout.
    pub visibility_timeout: Option<Duration>,
    /// The start position. Defaults to the beginning for a new group, and to the end for a stream
    /// reader without a group.
    pub start_at: Option<StartAt>,
    /// Whether to observe newly published messages without a group or leases. Defaults to `false`.
    pub tail: bool,
    /// The fingerprint of the contract that the consumer was generated from.
    pub contract: Option<[u8; 32]>,
}

impl ConsumeOptions {
    /// Creates the default options: the queue's default group, a prefetch of 32 and a concurrency
    /// of 1.
    #[must_use]
    pub fn new() -> ConsumeOptions {
        ConsumeOptions::default()
    }

    /// Sets the consumer group. Defaults to `default` on a queue and to no group on a stream.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> ConsumeOptions {
        self.group = group.into();
        self
    }

    /// Sets the maximum number of unsettled messages. Defaults to 32 or twice the concurrency,
    /// whichever is greater.
    #[must_use]
    pub fn prefetch(mut self, messages: u32) -> ConsumeOptions {
        self.prefetch = messages;
        self
    }

    /// Sets the maximum total payload size of unsettled messages. Defaults to 16 MiB.
    #[must_use]
    pub fn prefetch_bytes(mut self, bytes: u64) -> ConsumeOptions {
        self.prefetch_bytes = bytes;
        self
    }

    /// Sets the number of messages that the consumer processes concurrently. Defaults to 1.
    #[must_use]
    pub fn concurrency(mut self, messages: u32) -> ConsumeOptions {
        self.concurrency = messages;
        self
    }

    /// Sets how long a lease lasts between renewals. Defaults to the queue's visibility timeout.
    #[must_use]
    pub fn visibility_timeout(mut self, timeout: Duration) -> ConsumeOptions {
        self.visibility_timeout = Some(timeout);
        self
    }

    /// Sets the start position of a new group or of a reader without a group.
    #[must_use]
    pub fn start_at(mut self, start: StartAt) -> ConsumeOptions {
        self.start_at = Some(start);
        self
    }

    /// Observes newly published messages without a group or leases.
    #[must_use]
    pub fn tail(mut self) -> ConsumeOptions {
        self.tail = true;
        self
    }

    /// Returns the effective prefetch. The default scales with the concurrency.
    pub(crate) fn prefetch_or_default(&self) -> u32 {
        match self.prefetch {
            0 => self.concurrency.saturating_mul(2).clamp(PREFETCH_DEFAULT, PREFETCH_MAX),
            messages => messages,
        }
    }

    /// Builds the CONSUME request. A reader without a group resumes at `position` after a
    /// reconnect. A tail can only begin at the end.
    pub(crate) fn to_wire(
        &self,
        number: u32,
        queue: &str,
        serve: bool,
        position: Option<u64>,
    ) -> wire::Consume {
        let own_position = position.filter(|_| !self.tail && self.group.is_empty());
        let start_at = own_position.map(StartAt::Offset).or(self.start_at);
        let role = match (serve, self.tail) {
            (true, _) => wire::Role::Serve,
            (false, true) => wire::Role::Tail,
            (false, false) => wire::Role::Consume,
        };
        wire::Consume {
            subscription: number,
            queue: queue.to_owned(),
            group: self.group.clone(),
            prefetch: if serve { self.prefetch } else { self.prefetch_or_default() },
            prefetch_bytes: self.prefetch_bytes,
            concurrency: self.concurrency.min(PREFETCH_MAX),
            visibility_timeout_ms: self.visibility_timeout.map(millis).unwrap_or_default(),
            start_at: start_at.map(StartAt::into_wire),
            role: role.into(),
            contract: self
                .contract
                .map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract)),
            reads: None,
            adaptive: false,
            filter: String::new(),
            follows_controls: !serve && !self.tail,
            returns_results: false,
            shared_limit_id: 0,
            shared_limit: 0,
            claims: false,
            resumes: false,
            weight: 0,
            batch_size: 0,
            key_runs: false,
            descriptors: Bytes::new(),
            limits_handlers: false,
            worker: 0,
        }
    }
}

/// The start position of a consumer group or reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The oldest stored message.
    Beginning,
    /// The next message to be published.
    End,
    /// The message with this sequence number or stream offset.
    Offset(u64),
    /// The first message published at or after this time.
    Time(SystemTime),
}

impl StartAt {
    pub(crate) fn into_wire(self) -> wire::StartAt {
        use wire::start_at::At;
        let at = match self {
            StartAt::Beginning => At::Beginning(true),
            StartAt::End => At::End(true),
            StartAt::Offset(offset) => At::Offset(offset),
            StartAt::Time(time) => At::TimeMs(epoch_millis(time)),
        };
        wire::StartAt { at: Some(at) }
    }
}

/// The options of a batch handler.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Batching {
    pub(crate) size: u32,
    /// How long the first message waits for others.
    pub(crate) wait: Duration,
    pub(crate) key_runs: bool,
}
