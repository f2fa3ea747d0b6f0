//! Keeps a handler that replays a stream without a group from losing events.
//!
//! The broker cannot redeliver them. So a snoozed event waits in the client, and a failure ends the
//! worker.

use std::time::Duration;

use qwerq_proto::ErrorCode;
use tokio::time::Instant;

use crate::codec::wire_time::YEAR;
use crate::error::Error;
use crate::handler::ctx::Ctx;
use crate::lease::delivery::Delivery;
use crate::lease::settlement::Settlement;
use crate::log::Log;
use crate::worker::Worker;

/// The snoozed events and the failure of one worker.
#[derive(Default)]
pub(super) struct Replay {
    /// The snoozed events of each attempt, and when they are due. They keep the attempt's place.
    snoozed: Vec<(Instant, Vec<Delivery>)>,
    error: Option<Error>,
}

impl Worker {
    /// Whether it drops a message that fails or is snoozed without a group.
    pub(super) fn may_drop(&self) -> bool {
        self.is_broadcast || self.options.tail
    }
}

impl Replay {
    /// Records the outcomes of an attempt that has ended or was cancelled.
    pub(super) fn conclude(&mut self, worker: &Worker, attempt: &Ctx) {
        if !attempt.group().is_empty() || worker.may_drop() {
            return;
        }

        let mut snoozed = Vec::new();
        let mut longest = Duration::ZERO;
        for message in attempt.messages() {
            match message.take_unsent() {
                Some(Settlement::Snooze { delay }) => {
                    longest = longest.max(delay);
                    snoozed.push(message.delivery().without_lease());
                }
                Some(Settlement::Nack { reason, .. } | Settlement::Reject { reason }) => {
                    self.error.get_or_insert_with(|| failure(message, &reason));
                }
                Some(Settlement::Ack | Settlement::Release) | None => {}
            }
        }
        if !snoozed.is_empty() {
            self.snoozed.push((Instant::now() + longest.min(YEAR), snoozed));
        }
    }

    /// Returns the number of attempts whose events are snoozed.
    pub(super) fn waiting(&self) -> usize {
        self.snoozed.len()
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.snoozed.iter().map(|(due, _)| *due).min()
    }

    /// Removes the events whose snooze is over.
    pub(super) fn take_due(&mut self) -> Vec<Delivery> {
        let due = self.snoozed.extract_if(.., |(due, _)| *due <= Instant::now());
        due.flat_map(|(_, events)| events).collect()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// Returns the failure, if any, and logs the events that are still snoozed.
    pub(super) fn finish(self, log: &Log) -> Result<(), Error> {
        for first in self.snoozed.iter().filter_map(|(_, events)| events.first()) {
            log.warn(format_args!(
                "queue {}: the replay has stopped while offset {} was snoozed",
                first.queue(),
                first.seq
            ));
        }
        self.error.map_or(Ok(()), Err)
    }
}

fn failure(message: &Ctx, reason: &str) -> Error {
    let text = format!(
        "the handler of stream {} failed at offset {}, and has no group to retry it: {reason}",
        message.queue(),
        message.seq()
    );
    Error::local(ErrorCode::GroupRequired, text)
}
