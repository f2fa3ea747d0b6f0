//! Finds dead letters whose messages a later seek has replayed, so that `status` does not advise
//! redriving them too. A group's state has no trace of a finished replay, but the audit trail has.

use prost::Message as _;
use qwerq_core::stored::Fields;
use qwerq_core::{Audited, QueueId, Seq, Space, State};
use qwerq_proto::wire;

use super::Reader;
use super::seek_warnings::original_offset;
use crate::dead_letter::{GROUP, SOURCE_QUEUE};
use crate::session::Action;
use crate::shard::Fault;

/// The maximum number of dead letters to read. Further ones from before a seek count as replayed.
const READ_MAX: usize = 200;

/// The maximum total size of those dead letters.
const READ_BYTES_MAX: usize = 4 << 20;

/// A seek that has repeated messages.
#[derive(Clone)]
pub(super) struct Seek {
    queue: String,
    group: String,
    to: Seq,
    at_ms: u64,
}

impl Seek {
    fn of(record: wire::AuditRecord) -> Option<Seek> {
        let value = |name: &str| record.values.iter().find(|value| value.name == name);
        if record.action != Action::Seek.name() || value("repeated").is_none() {
            return None;
        }
        let to = value("position")?.after.parse().ok()?;
        Some(Seek { queue: record.queue, group: record.subject, to, at_ms: record.at_ms })
    }

    fn covers(&self, dead_letter: Fields<'_>) -> bool {
        dead_letter.header(SOURCE_QUEUE) == Some(&self.queue)
            && dead_letter.header(GROUP) == Some(&self.group)
            && original_offset(dead_letter).is_some_and(|offset| offset >= self.to)
    }
}

/// Returns the seeks in the audit trail, newest first.
fn audited_seeks(state: &State) -> Vec<Seek> {
    let changes = state.audited_before(u64::MAX).filter(|(_, list, _)| *list == Audited::Change);
    changes.filter_map(|(_, _, record)| Seek::of(wire::AuditRecord::decode(record).ok()?)).collect()
}

impl Reader<'_> {
    /// Returns a group that was moved back over the message of one of its dead letters in `holder`.
    pub(super) fn group_that_replays(&mut self, holder: QueueId) -> Result<Option<String>, Fault> {
        let state = self.view.state;
        let holder = state.queue(holder).expect("the caller has found it");
        let is_source = |seek: &&Seek| {
            state.queue_named(&seek.queue).is_some_and(|source| {
                source.dlq_name() == *holder.name
                    || source.options.dead_letter_queue == *holder.name
            })
        };
        let seeks = self.seeks.get_or_init(|| audited_seeks(state));
        let mut seeks: Vec<Seek> = seeks.iter().filter(is_source).cloned().collect();

        let messages = holder.messages();
        let mut bytes = 0;
        let seqs = std::iter::successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
        for (count, seq) in seqs.enumerate() {
            let arrived = messages.get(seq).expect("it was just listed").at;
            seeks.retain(|seek| seek.at_ms >= self.view.clock.wall_at(arrived));
            let Some(newest) = seeks.first() else { break };
            if count >= READ_MAX || bytes >= READ_BYTES_MAX {
                return Ok(Some(newest.group.clone()));
            }

            let found = self.read_message((holder.id, Space::Live), seq, |stored| {
                bytes += stored.len();
                seeks.iter().find(|seek| seek.covers(Fields::of(stored)))
            })?;
            if let Some(seek) = found.flatten() {
                return Ok(Some(seek.group.clone()));
            }
        }
        Ok(None)
    }
}
