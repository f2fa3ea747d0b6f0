//! Builds the result entries for a matched message: its state in each group, or its final outcome.

use bytes::Bytes;
use prost::Message;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::Mode;
use qwerq_core::record::PAYLOAD_BYTES_MAX;
use qwerq_core::{Group, Millis, Queue, QueueId, Seq, Set};
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

use super::FOUND_BYTES_MAX;
use super::scan::{Hit, Place, Source};
use crate::dead_letter::{ATTEMPTS, ERROR, FAILED_AT, GROUP, REASON, SOURCE_SEQ};
use crate::shard::Fault;
use crate::shard::dead_letters::version_in_source;
use crate::shard::inspect::messages::SETTLED;
use crate::shard::inspect::{Reader, View, records};
use crate::shard::publish::relations::wire_parts;
use crate::shard::screen::Screen;

/// The groups for which a message in the queue gets an entry.
#[derive(Debug, Clone, Copy)]
pub(super) enum Groups<'a> {
    /// All groups, up to `max`. A group that has settled the message is omitted if the queue keeps
    /// records, which have more detail.
    All { max: usize },
    /// The group with this name.
    One(&'a str),
}

impl Reader<'_> {
    /// Returns the entries of a hit in the queue `id`, which must exist. A message that is gone has
    /// none.
    pub(super) fn entries(
        &mut self,
        id: QueueId,
        screen: &Screen,
        hit: &Hit,
        groups: Groups<'_>,
    ) -> Result<Vec<wire::Tracked>, Fault> {
        let holder = self.view.holder_at(id, hit.place);
        let read = |stored: &[u8]| {
            if let Place::Stored(Source::Records, _, number) = hit.place {
                let mut record = records::tracked(number, stored)?;
                screen.record(&mut record);
                return Some(record);
            }
            let mut message = wire::Delivered::decode(stored).ok()?;
            screen.message(holder, &mut message);
            Some(message_entry(message))
        };
        let Some(entry) = self.read_at(id, hit.place, read)?.flatten() else {
            return Ok(Vec::new());
        };

        let entry = wire::Tracked { matched: hit.matched.to_owned(), ..entry };
        let queue = self.view.state.queue(id).expect("the caller has found it");
        Ok(match hit.place {
            Place::Delayed(key) => {
                let due_at_ms = Some(self.view.clock.wall_deadline(key.due));
                let set = queue.relations().set(key);
                let (percent, progress_text) = set.map(|set| progress_of(&set)).unwrap_or_default();
                vec![wire::Tracked {
                    state: state::DELAYED.to_owned(),
                    attempt: 1,
                    due_at_ms,
                    percent,
                    progress_text,
                    ..entry
                }]
            }
            Place::Stored(Source::Queue, _, seq) => {
                let mut entries = self.view.in_groups(queue, seq, entry, groups);
                for entry in &mut entries {
                    screen.failure(&mut entry.error);
                    for failure in &mut entry.failures {
                        screen.failure(&mut failure.error);
                    }
                }
                entries
            }
            Place::Stored(Source::NamedDeadLetters | Source::OwnDeadLetters, holder, _) => {
                vec![dead_letter_entry(
                    queue,
                    self.view.state.queue(holder).expect("its message was just read"),
                    entry,
                )]
            }
            Place::Stored(Source::Records, ..) => vec![entry],
        })
    }
}

impl View<'_> {
    fn in_groups(
        &self,
        queue: &Queue,
        seq: Seq,
        mut entry: wire::Tracked,
        groups: Groups<'_>,
    ) -> Vec<wire::Tracked> {
        entry.message.get_or_insert_default().seq = seq;
        if queue.groups().is_empty() {
            let word =
                if queue.options.mode == Mode::Stream { state::STORED } else { state::WAITING };
            return vec![wire::Tracked { state: word.to_owned(), attempt: 1, ..entry }];
        }

        let in_group = |group: &Group| {
            self.in_group(GroupKey { queue: queue.id, group: group.id }, seq, entry.clone())
        };
        match groups {
            Groups::One(name) => queue.group(name).map(in_group).into_iter().collect(),
            Groups::All { max } => {
                let fitting = FOUND_BYTES_MAX / entry.encoded_len() + 1;
                let shown = queue
                    .groups()
                    .values()
                    .filter(|group| !(queue.keeps_records() && group.is_settled(seq)));
                shown.take(max.min(fitting)).map(in_group).collect()
            }
        }
    }

    fn in_group(&self, key: GroupKey, seq: Seq, entry: wire::Tracked) -> wire::Tracked {
        let now = self.message_state(key, seq, usize::MAX);
        wire::Tracked {
            group: now.group,
            state: if now.state == SETTLED { state::FINISHED.to_owned() } else { now.state },
            attempt: now.attempt,
            consumer: now.consumer,
            delivered_at_ms: now.held_since_ms,
            due_at_ms: now.next_try_ms,
            error: now.failures.last().map(|last| last.error.clone()).unwrap_or_default(),
            failures: now.failures,
            percent: now.percent,
            progress_text: now.progress_text,
            ..entry
        }
    }
}

/// The progress of a message that waits for parts, as a percentage and a text.
fn progress_of(set: &Set) -> (Option<u32>, String) {
    let tally = set.tally();
    (((tally.count - tally.missing()) * 100).checked_div(tally.count), wire_parts(set).summary())
}

/// An entry that has only its message.
fn message_entry(mut message: wire::Delivered) -> wire::Tracked {
    let payload_bytes = message.payload.len() as u64;
    let payload_left_out = message.payload.len() > PAYLOAD_BYTES_MAX;
    if payload_left_out {
        message.payload = Bytes::new();
    }
    wire::Tracked {
        message: Some(message),
        payload_bytes,
        payload_left_out,
        ..wire::Tracked::default()
    }
}

/// Builds the entry of a dead letter of `source` in `holder` from its headers.
fn dead_letter_entry(source: &Queue, holder: &Queue, mut entry: wire::Tracked) -> wire::Tracked {
    let message = entry.message.take().unwrap_or_default();
    let header = |name: &str| {
        message
            .headers
            .iter()
            .find(|header| header.name == name)
            .map_or("", |header| header.value.as_str())
    };
    let failed_at = header(FAILED_AT)
        .parse::<jiff::Timestamp>()
        .ok()
        .and_then(|at| u64::try_from(at.as_millisecond()).ok());
    let entry = wire::Tracked {
        group: header(GROUP).to_owned(),
        state: state::DEAD_LETTER.to_owned(),
        outcome: outcome::DEAD_LETTERED.to_owned(),
        attempt: header(ATTEMPTS).parse().unwrap_or(0),
        ended_at_ms: failed_at,
        reason: header(REASON).to_owned(),
        error: header(ERROR).to_owned(),
        dead_letter_queue: holder.name.to_string(),
        ..entry
    };
    let seq = header(SOURCE_SEQ).parse().unwrap_or(0);
    let schema_version = version_in_source(source, holder, &message);
    wire::Tracked { message: Some(wire::Delivered { seq, schema_version, ..message }), ..entry }
}

/// Returns the sort key of an entry: its publish time, then its position. A delayed message sorts
/// last.
pub(super) fn place_in_time(entry: &wire::Tracked) -> (Millis, Seq) {
    let (published_at, seq) =
        entry.message.as_ref().map_or((0, 0), |message| (message.published_at_ms, message.seq));
    (published_at, if entry.state == state::DELAYED { Seq::MAX } else { seq })
}

/// Merges each dead letter with the entry which shows that its group has finished the message.
pub(super) fn merged(entries: Vec<wire::Tracked>) -> Vec<wire::Tracked> {
    let identity = |entry: &wire::Tracked| {
        (
            entry.message.as_ref().map(|message| message.id.clone()),
            place_in_time(entry),
            entry.group.clone(),
        )
    };
    let (letters, mut others): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|entry| entry.state == state::DEAD_LETTER);
    let may_be_dead = |entry: &wire::Tracked| {
        entry.state == state::FINISHED
            && ["", outcome::DEAD_LETTERED].contains(&entry.outcome.as_str())
    };
    let mut ended: FxHashMap<_, _> = others
        .iter()
        .enumerate()
        .filter(|(_, entry)| may_be_dead(entry))
        .map(|(at, entry)| (identity(entry), at))
        .collect();
    for letter in letters {
        match ended.remove(&identity(&letter)).map(|at| &mut others[at]) {
            Some(record) if record.record.is_some() => {
                record.state = letter.state;
                record.dead_letter_queue = letter.dead_letter_queue;
            }
            Some(settled) => *settled = letter,
            None => others.push(letter),
        }
    }
    others
}
