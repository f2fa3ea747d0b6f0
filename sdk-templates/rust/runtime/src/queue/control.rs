//! Pauses and resumes a typed queue, and counts its messages. `controls` has the untyped requests.

use std::time::Duration;

use qwerq_proto::{ErrorCode, queue_option};

use crate::admin::controls::Target;
use crate::client::Client;
use crate::error::Error;
use crate::payload::Payload;
use crate::queue::Queue;
use crate::queue::dead_letter::QUEUE_SUFFIX;

/// Options for [`Queue::pause_with`] and [`Queue::resume_with`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PauseOptions {
    group: String,
    lane: Option<String>,
    pub(crate) duration: Option<Duration>,
}

impl PauseOptions {
    /// Creates options that pause the whole queue until it is resumed.
    #[must_use]
    pub fn new() -> PauseOptions {
        PauseOptions::default()
    }

    /// Selects one consumer group.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> PauseOptions {
        self.group = group.into();
        self
    }

    /// Selects one lane. An empty name selects the unnamed lane.
    #[must_use]
    pub fn lane(mut self, lane: impl Into<String>) -> PauseOptions {
        self.lane = Some(lane.into());
        self
    }

    /// Ends the pause automatically after `duration`.
    #[must_use]
    pub fn duration(mut self, duration: Duration) -> PauseOptions {
        self.duration = Some(duration);
        self
    }

    pub(crate) fn target(&self, queue: &str) -> Target {
        let target = Target::queue(queue).group(&self.group);
        match &self.lane {
            Some(lane) => target.lane(lane),
            None => target,
        }
    }
}

/// The number of a queue's messages in each state, returned by [`Queue::counts`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// Messages that are waiting for a consumer.
    pub ready: u64,
    /// Messages that are not due yet.
    pub delayed: u64,
    /// Messages that are leased to consumers.
    pub in_flight: u64,
    /// Messages that are waiting for their next attempt.
    pub backing_off: u64,
    /// Messages in the dead letter queue, including those of other queues that share it.
    pub dead: u64,
    /// Whether the whole queue is paused.
    pub paused: bool,
}

impl<M: Payload> Queue<M> {
    /// Pauses deliveries until [`Queue::resume`]. Publishes and running handlers are unaffected.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn pause(&self) -> Result<(), Error> {
        self.pause_with(PauseOptions::new()).await
    }

    /// Like [`Queue::pause`], for one group or lane, or for a limited time.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn pause_with(&self, options: PauseOptions) -> Result<(), Error> {
        let target = options.target(self.queue_name());
        self.publisher().client().pause(&target, options.duration).await.map(drop)
    }

    /// Ends the pause of the whole queue. Pauses of single groups and lanes remain.
    ///
    /// # Errors
    /// See [`Client::resume`].
    pub async fn resume(&self) -> Result<(), Error> {
        self.resume_with(PauseOptions::new()).await
    }

    /// Ends the pause of the group or lane in `options`. Their duration is ignored.
    ///
    /// # Errors
    /// See [`Client::resume`].
    pub async fn resume_with(&self, options: PauseOptions) -> Result<(), Error> {
        self.publisher().client().resume(&options.target(self.queue_name())).await.map(drop)
    }

    /// Counts the queue's messages by state. Dead letters are counted by a separate request, so the
    /// result is not an atomic snapshot.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        let (counts, _) = count(self.publisher().client(), self.queue_name()).await?;
        Ok(counts)
    }
}

/// Returns a queue's counts and the name of its dead letter queue.
pub(crate) async fn count(
    client: &Client,
    queue: &str,
) -> Result<(QueueCounts, Option<String>), Error> {
    let info = client.queue_info(queue).await?;
    let paused = client.controls(queue).await?.pause.is_some();

    let dead_letter_queue = match info.options.as_ref().and_then(queue_option::dead_letter_queue) {
        Some(named) => Some(named.to_owned()),
        None if queue.ends_with(QUEUE_SUFFIX) => None,
        None => Some(format!("{queue}{QUEUE_SUFFIX}")),
    };
    let dead = match &dead_letter_queue {
        Some(name) => depth_of(client, name).await?,
        None => 0,
    };
    let counts = QueueCounts {
        ready: info.ready,
        delayed: info.delayed,
        in_flight: info.in_flight,
        backing_off: info.backing_off,
        dead,
        paused,
    };
    Ok((counts, dead_letter_queue))
}

async fn depth_of(client: &Client, queue: &str) -> Result<u64, Error> {
    match client.queue_info(queue).await {
        Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => Ok(0),
        info => Ok(info?.depth),
    }
}
