//! Writes an audit record for each request that has got the real values of masked fields.
//!
//! Handlers that only read cannot add to the batch, so they leave notes here. The shard turns them
//! into records in the same turn, and the reply waits for that batch.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use qwerq_core::{MessageId, SessionId};
use qwerq_proto::wire;

use crate::shard::audit::{RECORD_BYTES_MAX, value};
use crate::shard::{Fault, Shard};

/// The action in the audit trail.
pub(super) const ACTION: &str = "message.reveal";

/// The maximum number of messages that a record lists by id. For more, it has their positions.
const IDS_MAX: usize = 20;

/// Something with secrets that a request has read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Read {
    Message {
        id: Bytes,
        seq: u64,
    },
    /// The name and the value for the record.
    Other(&'static str, String),
}

/// The notes that have no record yet. Clones share them.
#[derive(Debug, Clone, Default)]
pub(in crate::shard) struct Reveals(Arc<Mutex<Vec<Reading>>>);

/// What one session has read in one queue.
#[derive(Debug)]
struct Reading {
    session: SessionId,
    queue: Arc<str>,
    reads: Vec<Read>,
}

impl Reveals {
    pub(super) fn note(&self, session: SessionId, queue: &Arc<str>, read: Read) {
        let mut readings = self.lock();
        match readings.last_mut().filter(|last| last.session == session && last.queue == *queue) {
            Some(last) if matches!(read, Read::Other(..)) && last.reads.contains(&read) => {}
            Some(last) => last.reads.push(read),
            None => readings.push(Reading { session, queue: Arc::clone(queue), reads: vec![read] }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Reading>> {
        // Only the shard's thread takes the lock; it is there because a job must be `Send`.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reading {
    fn into_record(self) -> wire::AuditRecord {
        let mut values = Vec::new();
        let mut messages = Vec::new();
        for read in self.reads {
            match read {
                Read::Message { id, seq } => {
                    messages.extend(id.as_ref().try_into().ok().map(|id| (seq, MessageId(id))));
                }
                Read::Other(name, text) => values.push(value(name, "", text)),
            }
        }
        messages.sort_by_key(|(seq, _)| *seq);
        messages.dedup();

        match &messages[..] {
            [(first_seq, first), .., (last_seq, last)] if messages.len() > IDS_MAX => {
                values.push(value("messages", "", messages.len()));
                values.push(value("first", "", format!("{first} at position {first_seq}")));
                values.push(value("last", "", format!("{last} at position {last_seq}")));
            }
            few => values.extend(few.iter().map(|(_, id)| value("message", "", id))),
        }
        wire::AuditRecord {
            action: ACTION.to_owned(),
            queue: self.queue.to_string(),
            values,
            ..wire::AuditRecord::default()
        }
    }
}

impl Shard {
    /// Adds the audit records of the secrets that were revealed since the last call to the batch.
    pub(in crate::shard) fn audit_reveals(&mut self) -> Result<(), Fault> {
        let readings = std::mem::take(&mut *self.leader.reveals.lock());
        for reading in readings {
            self.make_room(RECORD_BYTES_MAX)?;
            self.audit_log(reading.session.into()).push_record(reading.into_record());
        }
        Ok(())
    }
}
