//! The message store of a [`StandIn`](super::StandIn). It does not simulate time.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, wire};

use crate::codec::wire_time::epoch_millis;
use crate::consume::progress::Watched;
use crate::id::MessageId;
use crate::sync::unpoisoned::Unpoisoned;
use crate::testing::{Fate, Outgoing, Parcel};

#[derive(Debug, Default)]
pub(super) struct Kept {
    /// In publish order. The index is the sequence number.
    messages: Vec<Stored>,
}

#[derive(Debug)]
struct Stored {
    id: MessageId,
    outgoing: Outgoing,
    published_at: SystemTime,
    stage: Stage,
    /// The index of the message that waits for this part, and the part's index.
    part_of: Option<(usize, u32)>,
    /// For each part that this message waits for: whether it was acknowledged, once it has ended.
    parts: Vec<Option<bool>>,
}

#[derive(Debug)]
enum Stage {
    Delayed,
    /// Replaced or cancelled.
    Removed,
    Waiting,
    Begun(Arc<Unpoisoned<Watched>>),
    Ended {
        attempts: u32,
        fate: Fate,
        result: Option<Bytes>,
    },
}

impl Stored {
    fn waits_for(&self) -> Option<&wire::Parts> {
        self.outgoing.message.options.flow()?.parts.as_ref()
    }

    /// Whether it requires all of its parts to succeed, and one has failed.
    fn is_unmet(&self) -> bool {
        self.waits_for().is_some_and(|parts| parts.require_success)
            && self.parts.contains(&Some(false))
    }

    fn receipt(&self, place: usize) -> wire::PublishResult {
        wire::PublishResult {
            id: Bytes::copy_from_slice(self.id.as_bytes()),
            seq: Some(place as u64),
            ..wire::PublishResult::default()
        }
    }

    fn parcel(&self, place: usize) -> Parcel {
        let parcel = Parcel::published(&self.outgoing.message)
            .id(self.id)
            .seq(place as u64)
            .published_at(self.published_at);
        let count =
            |end: Option<bool>| self.parts.iter().map(|part| u32::from(*part == end)).sum::<u32>();
        if self.waits_for().is_some() {
            parcel.parts(count(Some(true)), count(Some(false)), count(None))
        } else {
            parcel
        }
    }
}

impl Kept {
    pub(super) fn published(&self) -> Vec<Outgoing> {
        self.messages.iter().map(|stored| stored.outgoing.clone()).collect()
    }

    pub(super) fn delayed(&self) -> Vec<Outgoing> {
        self.messages
            .iter()
            .filter(|stored| matches!(stored.stage, Stage::Delayed))
            .map(|stored| stored.outgoing.clone())
            .collect()
    }

    /// The index of the delayed message of a queue that has this delay key or this id.
    fn holder(&self, queue: &str, delay_key: Option<&str>, id: Option<MessageId>) -> Option<usize> {
        if delay_key.is_none() && id.is_none() {
            return None;
        }
        self.messages.iter().position(|Stored { id: own, outgoing, stage, .. }| {
            let is_meant = (delay_key.is_some()
                && outgoing.message.options.get_delay_key() == delay_key)
                || Some(*own) == id;
            matches!(stage, Stage::Delayed) && outgoing.queue == queue && is_meant
        })
    }

    /// Removes that message. Returns whether there was one.
    pub(super) fn remove(
        &mut self,
        queue: &str,
        delay_key: Option<&str>,
        id: Option<MessageId>,
    ) -> bool {
        let Some(place) = self.holder(queue, delay_key, id) else { return false };
        self.messages[place].stage = Stage::Removed;
        true
    }

    /// The index of the message that makes a publish a duplicate: by its unique key, or because it
    /// waits for the same parts.
    fn original(&self, outgoing: &Outgoing) -> Option<usize> {
        let flow = outgoing.message.options.flow()?;
        if let Some(key) = &flow.unique_key {
            return self.messages.iter().position(|stored| {
                let has_key =
                    stored.outgoing.message.options.get_unique_key() == Some(key.as_str());
                has_key
                    && stored.outgoing.queue == outgoing.queue
                    && matches!(stored.stage, Stage::Waiting)
            });
        }
        let parts = flow.parts.as_ref()?;
        self.holder(&outgoing.queue, flow.delay_key.as_deref(), None)
            .filter(|place| self.messages[*place].waits_for() == Some(parts))
    }

    /// The index of the message that waits for a part. `None` if the part is late.
    fn bind(
        &self,
        own_queue: &str,
        part: &wire::Part,
    ) -> Result<Option<(usize, u32)>, Box<wire::Error>> {
        let queue = if part.queue.is_empty() { own_queue } else { part.queue.as_str() };
        let id = MessageId::from_slice(&part.id);
        let waits = |place: &usize| {
            self.messages[*place].waits_for().is_some()
                && id.is_none_or(|id| id == self.messages[*place].id)
        };
        match self.holder(queue, Some(part.delay_key.as_str()), None).filter(waits) {
            Some(place) if part.index as usize >= self.messages[place].parts.len() => {
                Err(Box::new(
                    ErrorCode::InvalidArgument.with(format!(
                        "the set has no part {}; count the parts from 0",
                        part.index
                    )),
                ))
            }
            Some(place) => Ok(Some((place, part.index))),
            None if id.is_some() => Ok(None),
            None => Err(Box::new(ErrorCode::MessageNotFound.with(format!(
                "no message of {queue} waits for this part; publish that one first"
            )))),
        }
    }

    pub(super) fn publish(&mut self, outgoing: Outgoing) -> wire::PublishResult {
        if let Some(place) = self.original(&outgoing) {
            return wire::PublishResult { duplicate: true, ..self.messages[place].receipt(place) };
        }
        let place = self.messages.len();
        let options = &outgoing.message.options;
        let part = options.flow().and_then(|flow| flow.part.as_ref());
        let part_of = match part.map(|part| self.bind(&outgoing.queue, part)).transpose() {
            Ok(bound) => bound.flatten(),
            Err(error) => {
                return wire::PublishResult {
                    error: Some(*error),
                    ..wire::PublishResult::default()
                };
            }
        };
        let late = part.is_some() && part_of.is_none();
        let replaced = self.remove(&outgoing.queue, options.get_delay_key(), None);
        let count = options.flow().and_then(|flow| flow.parts.as_ref()).map(|parts| parts.count);
        let is_later = options.delay.is_some_and(|delay| !delay.is_zero())
            || options.deliver_at.is_some_and(|at| at > SystemTime::now());
        let stage = if is_later && count != Some(0) { Stage::Delayed } else { Stage::Waiting };
        let id = options.id.unwrap_or(MessageId((place as u128).to_be_bytes()));
        let parts = vec![None; count.unwrap_or(0) as usize];
        self.messages.push(Stored {
            id,
            outgoing,
            published_at: SystemTime::now(),
            stage,
            part_of,
            parts,
        });
        wire::PublishResult { replaced, late, ..self.messages[place].receipt(place) }
    }

    /// Marks a queue's waiting messages as started and returns their indexes and parcels.
    pub(super) fn begin(&mut self, queue: &str) -> Vec<(usize, Parcel)> {
        let mut begun = Vec::new();
        for (place, stored) in self.messages.iter_mut().enumerate() {
            if matches!(stored.stage, Stage::Waiting) && stored.outgoing.queue == queue {
                let watched =
                    Arc::new(Unpoisoned::new(Watched { attempt: 1, progress: Vec::new() }));
                begun.push((place, stored.parcel(place).watched(Arc::clone(&watched))));
                stored.stage = Stage::Begun(watched);
            }
        }
        begun
    }

    /// A worker has ended a message. After the last part of a set, the message that follows it is
    /// due.
    pub(super) fn end(&mut self, place: usize, fate: Fate, result: Option<Bytes>) {
        let stored = &mut self.messages[place];
        let attempts =
            if let Stage::Begun(watched) = &stored.stage { watched.lock().attempt } else { 0 };
        let is_acknowledged = fate == Fate::Acked;
        stored.stage = Stage::Ended { attempts, fate, result };
        let Some((place, index)) = stored.part_of else { return };
        let waiting = &mut self.messages[place];
        if matches!(waiting.stage, Stage::Delayed) {
            let part = &mut waiting.parts[index as usize];
            *part = Some(is_acknowledged || *part == Some(true));
            if waiting.parts.iter().all(Option::is_some) {
                waiting.stage = Stage::Waiting;
                if waiting.is_unmet() {
                    self.end(place, Fate::Rejected("not all parts succeeded".to_owned()), None);
                }
            }
        }
    }

    /// The answer to MESSAGE_STATUS.
    pub(super) fn status(
        &self,
        question: &wire::MessageStatus,
    ) -> Result<wire::MessageStatusResponse, Box<wire::Error>> {
        let id = MessageId::from_slice(&question.id);
        let stored = self
            .messages
            .iter()
            .rfind(|stored| Some(stored.id) == id && stored.outgoing.queue == question.queue);
        let mut status = wire::MessageStatusResponse {
            group: question.group.clone(),
            attempt: 1,
            ..Default::default()
        };
        status.published_at_ms = stored.map_or(0, |stored| epoch_millis(stored.published_at));
        let word = match stored.map(|stored| &stored.stage) {
            None | Some(Stage::Removed) if question.waits => {
                return Err(Box::new(
                    ErrorCode::MessageNotFound
                        .with(format!("the test's queue {} has no such message", question.queue)),
                ));
            }
            None | Some(Stage::Removed) => state::UNKNOWN,
            Some(Stage::Delayed) => state::DELAYED,
            Some(Stage::Waiting) => state::WAITING,
            Some(Stage::Begun(watched)) => {
                let watched = watched.lock();
                status.attempt = watched.attempt;
                if let Some(last) = watched.progress.last() {
                    (status.percent, status.progress_text) =
                        (Some(last.percent.into()), last.text.clone());
                }
                state::IN_FLIGHT
            }
            Some(Stage::Ended { attempts, fate: Fate::Acked, result }) => {
                (status.attempt, status.result, status.outcome) =
                    (*attempts, result.clone(), outcome::ACKNOWLEDGED.to_owned());
                state::FINISHED
            }
            Some(Stage::Ended {
                attempts,
                fate: fate @ (Fate::Rejected(error) | Fate::OutOfAttempts(error)),
                ..
            }) => {
                let reason = match fate {
                    _ if stored.is_some_and(Stored::is_unmet) => "parts-failed",
                    Fate::Rejected(_) => "rejected",
                    _ => "max-deliveries",
                };
                if question.waits {
                    let failed = ErrorCode::MessageFailed
                        .with(format!("the message became a dead letter: {error}"));
                    let failed = failed
                        .detail("outcome", outcome::DEAD_LETTERED)
                        .detail("reason", reason)
                        .detail("error", error);
                    return Err(Box::new(failed.detail("attempt", attempts)));
                }

                (status.attempt, status.error, status.reason) =
                    (*attempts, error.clone(), reason.to_owned());
                outcome::DEAD_LETTERED.clone_into(&mut status.outcome);
                state::DEAD_LETTER
            }
        };
        Ok(wire::MessageStatusResponse { state: word.to_owned(), ..status })
    }
}
