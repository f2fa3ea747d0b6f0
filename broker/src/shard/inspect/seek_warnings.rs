//! Warns of the two ways in which a replay after a seek can produce a wrong result: a part of the
//! history is gone, or a later redrive repeats a message that the replay has delivered.

use qwerq_core::options::Mode;
use qwerq_core::stored::Fields;
use qwerq_core::{Queue, QueueId, Seq, Space};
use qwerq_proto::wire::start_at::At;

use super::Reader;
use crate::dead_letter::{GROUP, REDRIVE_OFFSET, SOURCE_QUEUE, SOURCE_SEQ};
use crate::shard::Fault;

/// A seek reads at most this many dead letters, because the shard waits for it.
const READ_MAX: usize = 10_000;

/// The maximum total size of those dead letters.
const READ_BYTES_MAX: usize = 64 << 20;

/// The maximum number of offsets that a warning lists.
const OFFSETS_LISTED_MAX: usize = 5;

/// The dead letters of a group, as far as a seek has read them.
#[derive(Default)]
struct DeadLetters {
    /// The offsets of their original messages that the seek replays, in ascending order.
    replayed: Vec<Seq>,
    /// Whether the group has dead letters that the seek does not replay.
    has_others: bool,
    /// Whether the limits ended the scan early.
    is_partial: bool,
}

impl Reader<'_> {
    /// Returns the warnings for moving `group` to `to`, the position that `wanted` resolves to.
    pub(in crate::shard) fn seek_warnings(
        &mut self,
        queue: QueueId,
        group: &str,
        wanted: At,
        to: Seq,
    ) -> Result<Vec<String>, Fault> {
        let queue = self.view.state.queue(queue).expect("the caller has found it");
        let mut warnings = Vec::from_iter(missing_history(queue, group, wanted, to));
        if to < queue.next_seq() {
            let dead_letters = self.dead_letters_of(queue, group, to)?;
            warnings.extend(dead_letters.warning(&queue.name, group));
        }
        Ok(warnings)
    }

    /// Reads the dead letters of a group, and finds those whose messages are stored from `from` on.
    fn dead_letters_of(
        &mut self,
        queue: &Queue,
        group: &str,
        from: Seq,
    ) -> Result<DeadLetters, Fault> {
        let view = self.view;
        let starts = std::iter::once(0).chain(view.next_holder_at(&queue.name, 0));
        let holders = starts.filter_map(|start| view.holder(&queue.name, start));
        let stored = holders.flat_map(|(holder, _)| {
            let messages = holder.messages();
            std::iter::successors(messages.next_at(0), move |seq| messages.next_at(seq + 1))
                .map(move |seq| (holder.id, seq))
        });

        let mut found = DeadLetters::default();
        let mut bytes = 0;
        for (count, (holder, seq)) in stored.enumerate() {
            if count >= READ_MAX || bytes >= READ_BYTES_MAX {
                found.is_partial = true;
                break;
            }
            self.read_message((holder, Space::Live), seq, |stored| {
                bytes += stored.len();
                let fields = Fields::of(stored);
                if fields.header(SOURCE_QUEUE) != Some(&*queue.name)
                    || fields.header(GROUP) != Some(group)
                {
                    return;
                }
                match original_offset(fields) {
                    Some(offset) if offset >= from && queue.messages().get(offset).is_some() => {
                        found.replayed.push(offset);
                    }
                    _ => found.has_others = true,
                }
            })?;
        }
        found.replayed.sort_unstable();
        Ok(found)
    }
}

/// Returns the offset of a dead letter's message. A redriven copy that failed again has two.
pub(super) fn original_offset(dead_letter: Fields<'_>) -> Option<Seq> {
    dead_letter.header(REDRIVE_OFFSET).or_else(|| dead_letter.header(SOURCE_SEQ))?.parse().ok()
}

/// Returns a warning if a stream has deleted messages that the seek asks for.
fn missing_history(queue: &Queue, group: &str, wanted: At, to: Seq) -> Option<String> {
    if queue.options.mode != Mode::Stream {
        return None;
    }
    let start = queue.messages().next_at(to).unwrap_or(queue.next_seq());
    let before = match wanted {
        At::End(_) => 0,
        At::Offset(offset) => queue.count_in_history(offset..start),
        At::Beginning(_) => queue.count_in_history(0..start),
        // The times of deleted messages are not stored, so those after the previous one may count.
        At::TimeMs(_) => {
            let previous = queue.messages().last_below(start);
            queue.count_in_history(previous.map_or(0, |seq| seq + 1)..start)
        }
    };
    let later = queue.count_deleted(start..queue.next_seq());

    let gone = match wanted {
        At::TimeMs(_) => {
            "the messages before it, which may include some since that time".to_owned()
        }
        _ => format!("the {} before it", messages(before)),
    };
    let starts = format!("starts at offset {start}, because the stream has deleted {gone}");
    let effect = match (before, later) {
        (0, 0) => return None,
        (_, 0) => starts,
        (0, _) => {
            format!("misses {} that the stream has deleted after offset {start}", messages(later))
        }
        _ => format!("{starts}, and misses {} after it", messages(later)),
    };
    Some(format!(
        "group {group} {effect}; to keep more history, raise `max_bytes`, `max_messages` or \
         `max_age` of {}",
        queue.name
    ))
}

fn messages(count: u64) -> String {
    if count == 1 { "1 message".to_owned() } else { format!("{count} messages") }
}

impl DeadLetters {
    fn warning(&self, queue: &str, group: &str) -> Option<String> {
        let selection = format!("{queue} -g {group}");
        let remedy = if self.has_others || self.is_partial {
            format!(
                "`qwer-q dlq list {selection}` shows the group's dead letters, and `qwer-q dlq \
                 purge {selection} --id ID` removes one"
            )
        } else {
            format!("run `qwer-q dlq purge {selection}` before the group's workers start")
        };

        let replayed = match self.replayed.as_slice() {
            [] if self.is_partial => "may replay the messages of dead letters".to_owned(),
            [] => return None,
            [offset] if !self.is_partial => {
                format!("replays the message of 1 dead letter (offset {offset})")
            }
            offsets => {
                let listed: Vec<String> =
                    offsets.iter().take(OFFSETS_LISTED_MAX).map(Seq::to_string).collect();
                let more = if offsets.len() > listed.len() { ", ..." } else { "" };
                let at_least = if self.is_partial { "at least " } else { "" };
                format!(
                    "replays the messages of {at_least}{} dead letters (offsets {}{more})",
                    offsets.len(),
                    listed.join(", ")
                )
            }
        };
        Some(format!("group {group} {replayed}, so a redrive would deliver duplicates; {remedy}"))
    }
}
