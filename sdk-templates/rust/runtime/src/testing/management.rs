//! The pauses, counts and schedules of a [`StandIn`](super::StandIn). Schedules are stored, but
//! never run.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use prost::Message;
use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use crate::testing::kept::Kept;

/// The requests that this module answers.
pub(super) const REQUESTS: [Opcode; 7] = [
    Opcode::Control,
    Opcode::ControlsGet,
    Opcode::QueueInfo,
    Opcode::ScheduleCreate,
    Opcode::ScheduleInfo,
    Opcode::ScheduleList,
    Opcode::ScheduleDelete,
];

/// Answers management requests.
#[derive(Debug, Default)]
pub(super) struct Management {
    /// By queue and name.
    schedules: BTreeMap<(String, String), wire::ScheduleInfo>,
}

impl Management {
    /// Returns the frame that answers one of [`REQUESTS`].
    pub(super) fn answer(
        &mut self,
        kept: &mut Kept,
        opcode: Opcode,
        id: Option<u32>,
        payload: Bytes,
    ) -> Result<BytesMut, prost::DecodeError> {
        let no_schedule = || {
            let error = ErrorCode::ScheduleNotFound.with("the test's queue has no such schedule");
            frame(Opcode::Error, id, &error)
        };
        Ok(match opcode {
            Opcode::Control => control(kept, wire::Control::decode(payload)?, id),
            Opcode::ControlsGet => {
                let queue = wire::QueueName::decode(payload)?.name;
                let is_paused = kept.pauses.contains(&(queue.clone(), String::new(), None));
                let pause = is_paused.then(wire::Pause::default);
                frame(Opcode::Controls, id, &wire::Controls { queue, pause, ..Default::default() })
            }
            Opcode::QueueInfo => {
                let queue = wire::QueueName::decode(payload)?.name;
                frame(Opcode::QueueInfoResponse, id, &kept.info(&queue))
            }
            Opcode::ScheduleCreate => {
                let info = schedule(wire::ScheduleSet::decode(payload)?);
                self.schedules.insert((info.queue.clone(), info.name.clone()), info.clone());
                frame(Opcode::ScheduleInfoResponse, id, &info)
            }
            Opcode::ScheduleInfo => {
                let wire::ScheduleName { queue, name, .. } = wire::ScheduleName::decode(payload)?;
                let info = self.schedules.get(&(queue, name));
                info.map_or_else(no_schedule, |info| frame(Opcode::ScheduleInfoResponse, id, info))
            }
            Opcode::ScheduleList => {
                let queue = wire::ScheduleList::decode(payload)?.queue;
                let is_listed =
                    |info: &&wire::ScheduleInfo| queue.is_empty() || info.queue == queue;
                let schedules = self.schedules.values().filter(is_listed).cloned().collect();
                let list = wire::ScheduleListResponse { schedules, next: String::new() };
                frame(Opcode::ScheduleListResponse, id, &list)
            }
            Opcode::ScheduleDelete => {
                let wire::ScheduleName { queue, name, .. } = wire::ScheduleName::decode(payload)?;
                let info = self.schedules.remove(&(queue, name));
                info.map_or_else(no_schedule, |_| frame(Opcode::Done, id, &wire::Done::default()))
            }
            _ => unsupported(id, opcode.name()),
        })
    }
}

fn control(kept: &mut Kept, control: wire::Control, id: Option<u32>) -> BytesMut {
    let target = (control.queue, control.group, control.lane);
    match control.change {
        Some(Change::Pause(_)) => kept.pauses.insert(target),
        Some(Change::Resume(_)) => kept.pauses.remove(&target),
        _ => return unsupported(id, "changes of options or owners"),
    };
    frame(Opcode::Controlled, id, &wire::Controlled::default())
}

fn schedule(request: wire::ScheduleSet) -> wire::ScheduleInfo {
    let message = wire::PublishItem {
        payload: request.payload.unwrap_or_default(),
        headers: request.headers,
        ordering_key: request.ordering_key.unwrap_or_else(|| request.name.clone()),
        lane: request.lane.unwrap_or_default(),
        priority: request.priority,
        ttl_ms: request.ttl_ms,
        ..wire::PublishItem::default()
    };
    wire::ScheduleInfo {
        queue: request.queue,
        name: request.name,
        cron: request.cron.unwrap_or_default(),
        every_ms: request.every_ms.unwrap_or_default(),
        tz: request.tz.unwrap_or_else(|| "UTC".to_owned()),
        missed: request.missed.unwrap_or_else(|| "last".to_owned()),
        jitter_ms: request.jitter_ms.unwrap_or_default(),
        message: Some(message),
        from_code: request.from_code,
        ..wire::ScheduleInfo::default()
    }
}

/// Returns the frame that refuses a request.
pub(super) fn unsupported(id: Option<u32>, what: &str) -> BytesMut {
    let text = format!("the test stand-in does not support {what}");
    frame(Opcode::Error, id, &ErrorCode::Unsupported.with(text))
}

/// Encodes a frame.
pub(super) fn frame(opcode: Opcode, id: Option<u32>, message: &impl Message) -> BytesMut {
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, opcode, id, message);
    frame
}
