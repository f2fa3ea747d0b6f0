//! The encoding of schedules in entries and rows. A schedule needs format 4, or format 9 if it has
//! a jitter, or format 10 if an application manages it.

use std::sync::Arc;

use super::{
    Change, Definition, Jitter, Key, LastRun, Missed, Progress, Reason, Run, Schedule, Skip,
    Template, Timing,
};
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::ids::QueueId;
use crate::messages::properties::Priority;

/// The version of both rows.
const VERSION: u8 = 1;

/// A flag in the byte of the policy for missed runs: a jitter follows.
const HAS_JITTER: u8 = 0x80;

/// A flag in the same byte: an application manages the schedule.
const FROM_CODE: u8 = 0x40;

fn put_optional(out: &mut Vec<u8>, value: Option<u64>) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put_varint(out, value);
    }
}

fn optional(from: &mut Decoder<'_>) -> Result<Option<u64>, DecodeError> {
    (from.byte()? != 0).then(|| from.varint()).transpose()
}

fn put_key(out: &mut Vec<u8>, (queue, name): &Key) {
    put_varint(out, u64::from(queue.0));
    put_bytes(out, name.as_bytes());
}

fn key(from: &mut Decoder<'_>) -> Result<Key, DecodeError> {
    Ok((QueueId(from.u32("queue id")?), from.text()?.into()))
}

fn newer(what: &'static str, number: u8) -> DecodeError {
    DecodeError::Newer { what, number: u64::from(number) }
}

impl Definition {
    fn encode(&self, out: &mut Vec<u8>) {
        let Definition {
            timing,
            zone,
            missed,
            jitter,
            is_from_code,
            message: Template { payload, headers, ordering_key, lane, priority, ttl_ms },
        } = self;
        match timing {
            Timing::Cron(expression) => {
                out.push(1);
                put_bytes(out, expression.as_bytes());
            }
            Timing::Every(interval) => {
                out.push(2);
                put_varint(out, *interval);
            }
        }

        put_bytes(out, zone.as_bytes());
        let jitter_flag = if jitter.max_ms > 0 { HAS_JITTER } else { 0 };
        let code_flag = if *is_from_code { FROM_CODE } else { 0 };
        out.push(u8::from(*missed == Missed::All) | jitter_flag | code_flag);
        if jitter.max_ms > 0 {
            put_varint(out, jitter.max_ms);
            put_varint(out, jitter.delay_ms);
        }

        put_bytes(out, payload);
        put_varint(out, headers.len() as u64);
        for text in
            headers.iter().flat_map(|(name, value)| [name, value]).chain([ordering_key, lane])
        {
            put_bytes(out, text.as_bytes());
        }
        out.push(priority.number());
        put_optional(out, *ttl_ms);
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Definition, DecodeError> {
        let text = |from: &mut Decoder<'_>| from.text().map(str::to_owned);
        let timing = match from.byte()? {
            1 => Timing::Cron(text(from)?),
            2 => Timing::Every(from.varint()?),
            other => return Err(newer("timing of a schedule", other)),
        };
        let zone = text(from)?;
        let flags = from.byte()?;
        Ok(Definition {
            timing,
            zone,
            jitter: if flags & HAS_JITTER == 0 {
                Jitter::default()
            } else {
                Jitter { max_ms: from.varint()?, delay_ms: from.varint()? }
            },
            is_from_code: flags & FROM_CODE != 0,
            missed: match flags & !(HAS_JITTER | FROM_CODE) {
                0 => Missed::Last,
                1 => Missed::All,
                other => return Err(newer("rule for missed times", other)),
            },
            message: Template {
                payload: from.bytes()?.into(),
                headers: (0..from.count("headers")?)
                    .map(|_| Ok((text(from)?, text(from)?)))
                    .collect::<Result<_, DecodeError>>()?,
                ordering_key: text(from)?,
                lane: text(from)?,
                priority: Priority::decode(from)?,
                ttl_ms: optional(from)?,
            },
        })
    }
}

impl Skip {
    fn encode(self, out: &mut Vec<u8>) {
        put_varint(out, self.through);
        put_varint(out, self.dropped);
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Skip, DecodeError> {
        Ok(Skip { through: from.varint()?, dropped: from.varint()? })
    }
}

impl Change {
    pub(crate) fn encode(&self, key: &Key, out: &mut Vec<u8>) {
        put_key(out, key);
        match self {
            Change::Set { definition, begins } => {
                out.push(if begins.is_some() { 1 } else { 2 });
                definition.encode(out);
                if let Some(skip) = begins {
                    skip.encode(out);
                }
            }
            Change::Pause => out.push(3),
            Change::Resume(skip) => {
                out.push(4);
                skip.encode(out);
            }
            Change::Delete => out.push(5),
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<(Key, Change), DecodeError> {
        let key = key(from)?;
        let change = match from.byte()? {
            1 => Change::Set {
                definition: Arc::new(Definition::decode(from)?),
                begins: Some(Skip::decode(from)?),
            },
            2 => Change::Set { definition: Arc::new(Definition::decode(from)?), begins: None },
            3 => Change::Pause,
            4 => Change::Resume(Skip::decode(from)?),
            5 => Change::Delete,
            other => return Err(newer("change of a schedule", other)),
        };
        Ok((key, change))
    }
}

impl Run {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, &self.key);
        put_optional(out, self.after);
        for value in [self.time, self.at, self.missed] {
            put_varint(out, value);
        }
        out.push(self.reason as u8);
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Run, DecodeError> {
        let reason = |number: u8| {
            Reason::ALL
                .get(usize::from(number))
                .copied()
                .ok_or(newer("reason for missed times", number))
        };
        Ok(Run {
            key: key(from)?,
            after: optional(from)?,
            time: from.varint()?,
            at: from.varint()?,
            missed: from.varint()?,
            reason: reason(from.byte()?)?,
        })
    }
}

impl Schedule {
    /// Appends its row. The progress is stored separately.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        put_varint(out, self.start);
        out.push(u8::from(self.is_paused));
        self.definition.encode(out);
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Schedule, DecodeError> {
        from.version("schedule version", VERSION)?;
        let start = from.varint()?;
        let is_paused = from.byte()? != 0;
        Ok(Schedule {
            start,
            is_paused,
            definition: Arc::new(Definition::decode(from)?),
            progress: Progress::default(),
        })
    }
}

impl Progress {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let Progress { through, last_run, runs, missed, dropped } = *self;
        out.push(VERSION);
        let last_run = last_run.into_iter().flat_map(|LastRun { time, at, seq }| [time, at, seq]);
        [through, runs, dropped]
            .into_iter()
            .chain(missed)
            .chain(last_run)
            .for_each(|value| put_varint(out, value));
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Progress, DecodeError> {
        from.version("schedule progress version", VERSION)?;
        Ok(Progress {
            through: from.varint()?,
            runs: from.varint()?,
            dropped: from.varint()?,
            missed: [from.varint()?, from.varint()?, from.varint()?],
            last_run: if from.is_empty() {
                None
            } else {
                Some(LastRun { time: from.varint()?, at: from.varint()?, seq: from.varint()? })
            },
        })
    }
}
