//! Rebuilds the state from the readable part of the store. Lost message rows are reconstructed from
//! the stored messages, which contain most of the same data.
//!
//! `losses.rs` reports the defects found here.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message as _;
use qwerq_core::record::Record;
use qwerq_core::stored::{Fields, key_hash};
use qwerq_core::{
    Body, DecodeError, DelayedKey, MessageId, MessageMeta, Millis, Priority, Properties, QueueId,
    Space, State, UniqueKey, Uniqueness,
};
use qwerq_proto::wire;
use qwerq_storage::store::{About, MessageKey, Piece, StoreFlaw};

use super::delays::DelayLoss;
use super::examination::Examination;
use super::report::Finding;
use super::{DoctorError, on};
use crate::cluster::{self, AppliedState, KnownMembers};
use crate::dead_letter::REASON;

/// The length of the prefix of a stored message that contains its id.
pub(super) const ID_BYTES: usize = 64;

/// The store's inventory of messages, and its defects.
#[derive(Default)]
pub(super) struct Stored {
    /// The ranges of message numbers for each queue and number space, in ascending order.
    numbers: BTreeMap<(QueueId, Space), Vec<Range<u64>>>,
    pub(super) flaws: Vec<StoreFlaw>,
    /// The beginnings of damaged messages.
    pub(super) rests: BTreeMap<MessageKey, Vec<u8>>,
}

impl Stored {
    fn add(&mut self, key: MessageKey) {
        let runs = self.numbers.entry(numbering(key)).or_default();
        match runs.last_mut() {
            Some(run) if run.end == key.number => run.end += 1,
            _ => runs.push(key.number..key.number + 1),
        }
    }

    pub(super) fn has(&self, at: (QueueId, Space), number: u64) -> bool {
        let Some(runs) = self.numbers.get(&at) else { return false };
        let after = runs.partition_point(|run| run.start <= number);
        after.checked_sub(1).is_some_and(|at| runs[at].contains(&number))
    }

    /// Returns the subjects of the flaws that could not be corrected.
    pub(super) fn lost(&self) -> impl Iterator<Item = &About> {
        self.flaws.iter().filter(|flaw| !flaw.mended).map(|flaw| &flaw.about)
    }
}

/// Finds the messages of a state by their keys in the store.
pub(super) struct Index(BTreeMap<(QueueId, u64), DelayedKey>);

impl Index {
    pub(super) fn of(state: &State) -> Index {
        Index(
            state
                .queues()
                .flat_map(|queue| {
                    queue.delayed().iter().map(|(key, _)| ((queue.id, key.number), key))
                })
                .collect(),
        )
    }

    pub(super) fn delayed(&self, queue: QueueId, number: u64) -> Option<DelayedKey> {
        self.0.get(&(queue, number)).copied()
    }

    pub(super) fn has(&self, state: &State, key: MessageKey) -> bool {
        match numbering(key) {
            (queue, Space::Live) => {
                state.queue(queue).is_some_and(|queue| queue.messages().get(key.number).is_some())
            }
            (queue, Space::Delayed) => self.delayed(queue, key.number).is_some(),
        }
    }
}

pub(super) fn numbering(key: MessageKey) -> (QueueId, Space) {
    (QueueId(key.queue), if key.space == MessageKey::LIVE { Space::Live } else { Space::Delayed })
}

impl Examination {
    pub(super) fn read_store(&mut self, data_dir: &Path) -> Result<Stored, DoctorError> {
        let mut stored = Stored::default();
        let store_dir = data_dir.join("store");
        let flaws = self.store.read(&mut |piece| match piece {
            Piece::Row(key, value) if cluster::is_cluster_row(key) => {
                self.applied_state = Some(AppliedState::read(value).unwrap_or_default())
            }
            Piece::Row(key, value) => {
                self.rows.insert(key.to_vec(), value.to_vec());
            }
            Piece::Message(key, _) => stored.add(key),
            Piece::Damaged(key, rest) => {
                stored.add(key);
                stored.rests.insert(key, rest[..rest.len().min(ID_BYTES)].to_vec());
            }
        });
        stored.flaws = flaws.map_err(on(&store_dir))?;
        if self.applied_state.is_none() && KnownMembers::of(data_dir).is_some() {
            self.applied_state = Some(AppliedState::default());
        }

        let lacks_rows = stored.lost().any(|about| {
            matches!(about, About::Rows) || matches!(about, About::Row(key) if gives_positions(key))
        });
        let unreadable = self.load(data_dir)?;
        let lacks_rows = lacks_rows || !unreadable.is_empty();
        if lacks_rows {
            let named = stored.lost().filter_map(|about| match about {
                About::Row(key) => Some(key),
                _ => None,
            });
            self.suspect_sets(
                named.chain(&unreadable).filter_map(|key| relation_owner(key)).collect(),
            );
            self.suspect_sets(self.state.final_steps());
        }

        // `repair` settles messages that no row lists, so the messages of lost rows must be adopted
        // first.
        if !lacks_rows {
            self.state.repair();
        }

        let has_adopted = self.adopt(&stored, lacks_rows).map_err(on(&store_dir))?;
        self.progress.only_adds = lacks_rows || has_adopted;
        self.is_inventory_lost = lacks_rows && stored.lost().any(|about| *about == About::Messages);
        if lacks_rows && self.state.epoch() == 0 {
            // Use an epoch above any earlier one, so that old leases stay stale.
            self.decide(Body::Epoch { epoch: now() });
        }
        Ok(stored)
    }

    /// Loads the rows, and returns the keys of those that cannot be read.
    fn load(&mut self, data_dir: &Path) -> Result<Vec<Vec<u8>>, DoctorError> {
        let mut unreadable = Vec::new();
        // Load the queues first, so that a generated name cannot collide with a queue that is
        // loaded later.
        let (queues, others): (Vec<_>, Vec<_>) =
            self.rows.iter().partition(|(key, _)| matches!(part_of(key), Some((_, 0))));
        for (key, value) in queues.into_iter().chain(others) {
            if let Some((queue, 1..)) = part_of(key) {
                self.state.adopt_queue(now(), queue);
            }
            match self.state.load(key, value) {
                Ok(()) => {}
                Err(DecodeError::Newer { .. }) => {
                    return Err(DoctorError::Newer(data_dir.to_owned()));
                }
                Err(error) => unreadable.push((key.clone(), error)),
            }
        }

        for (key, error) in &unreadable {
            self.rows.remove(key);
            let (queue, lost) = self.name_of_row(key);
            self.find(Finding {
                queue,
                what: format!("a row cannot be read: {error}"),
                lost: Some(lost),
                ..Finding::default()
            });
        }
        Ok(unreadable.into_iter().map(|(key, _)| key).collect())
    }

    /// Adopts the stored messages that no row lists, if rows were lost or the messages are newer
    /// than the rows. Returns whether it found any.
    fn adopt(&mut self, stored: &Stored, lacks_rows: bool) -> io::Result<bool> {
        let state = &self.state;
        let is_newer = |(queue, space), number| {
            state.queue(queue).is_some_and(|queue| {
                number >= if space == Space::Live { queue.next_seq() } else { queue.next_delayed() }
            })
        };
        if !lacks_rows
            && !stored
                .numbers
                .iter()
                .any(|(at, runs)| runs.last().is_some_and(|run| is_newer(*at, run.end - 1)))
        {
            return Ok(false);
        }

        let index = Index::of(state);
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let mut delay_keys = BTreeMap::new();
        let mut unique_keys = Vec::new();
        let mut may_be_final_steps = BTreeSet::new();
        let has_unknown_losses = stored.lost().any(|about| *about == About::Rows);
        self.store.read(&mut |piece| {
            let (key, bytes) = match piece {
                Piece::Row(..) => return,
                Piece::Message(key, bytes) => (key, bytes),
                Piece::Damaged(key, _) => (key, &[][..]),
            };
            if !index.has(state, key) && (lacks_rows || is_newer(numbering(key), key.number)) {
                let facts = if QueueId(key.queue).is_records() {
                    facts_of_record(bytes)
                } else {
                    facts_of(bytes)
                };
                found.entry(numbering(key)).or_default().push((key.number, facts));
                let uniqueness = uniqueness_of(bytes).filter(|_| !QueueId(key.queue).is_records());
                unique_keys.extend(uniqueness.map(|found| (numbering(key), key.number, found)));

                if let (queue, Space::Delayed) = numbering(key) {
                    // Every final step has a delay key. Its relation may be in a lost or later row.
                    let delay_key = wire::Delivered::decode(bytes).unwrap_or_default().delay_key;
                    let may_lack_relation =
                        has_unknown_losses || is_newer(numbering(key), key.number);
                    if may_lack_relation && !delay_key.is_empty() {
                        may_be_final_steps.insert((queue, key.number));
                    }
                    delay_keys.insert((queue, key.number), delay_key);
                }
            }
        })?;
        self.suspect_sets(may_be_final_steps);

        let has_found = !found.is_empty();
        for ((queue, space), messages) in found {
            self.state.adopt_queue(now(), queue);
            let (what, lost) = match space {
                Space::Live if queue.is_records() => {
                    ("records", "nothing else; the records are kept")
                }
                Space::Live => ("messages", "their times to live; the messages are kept"),
                Space::Delayed => {
                    ("delayed messages", "their times to live; the messages are kept")
                }
            };
            let what = format!("the rows of stored {what} are lost ({} in all)", messages.len());
            self.find(Finding {
                queue: Some(self.name_of(queue)),
                what,
                lost: Some(lost.to_owned()),
                ..Finding::default()
            });
            match space {
                Space::Live => self.state.adopt_messages(queue, messages),
                Space::Delayed => {
                    let with_key = |(number, facts)| {
                        (number, facts, delay_keys.remove(&(queue, number)).unwrap_or_default())
                    };
                    let messages = messages.into_iter().map(with_key).collect();
                    for number in self.state.adopt_delayed(queue, messages) {
                        self.lost_due_times.insert((queue, number));
                        self.delay_losses.entry((queue, number)).or_insert(DelayLoss::DueTime);
                    }
                }
            }
        }
        for (at, number, uniqueness) in unique_keys {
            self.state.adopt_unique_key(at, number, uniqueness);
        }
        self.state.repair();
        Ok(has_found)
    }

    /// Returns the queue name and a description of the row with this key. The core's `row.rs`
    /// documents the key format.
    pub(super) fn name_of_row(&self, key: &[u8]) -> (Option<String>, String) {
        let what = match (key.first(), part_of(key)) {
            (Some(b'A'), _) => "the format version, which is recomputed",
            (Some(b'S'), _) => "counters, which are counted again",
            (Some(b'F'), _) => {
                "a file of a contract, a known client, a list of handled messages, or a record of \
                 the audit trail"
            }
            (Some(b'T'), _) => "a token, which is no longer valid; create it again",
            (_, Some((queue, _))) if queue.is_records() => "a list of records, which is restored",
            (_, Some((_, 0))) => {
                "the name and the options of a queue; its messages are in a queue named \
                 recovered-N"
            }
            (_, Some((_, 1 | 30))) => "a part of the queue's contract",
            (_, Some((_, 2))) => {
                "a consumer group and what it had acknowledged; if it had a filter, create it \
                 again before a consumer does"
            }
            (_, Some((_, 3))) => "times to live of up to 1,024 messages; the rest is restored",
            (_, Some((_, 4 | 6))) => "idempotency keys",
            (_, Some((_, 5))) => "the delay and the delay key of a message",
            (_, Some((_, 14))) => "up to 1,024 idempotency keys, or which of them were purged",
            (_, Some((_, 15))) => {
                "the delays and delay keys of up to 1,024 messages, or which of them are gone"
            }
            (_, Some((_, 17))) => "how long idempotency keys last, which is a day again",
            (_, Some((_, 7))) => {
                "a pause, the own options of a group, or exceptions for lanes; set them again"
            }
            (_, Some((_, 10))) => "a schedule; create it again",
            (_, Some((_, 11))) => "the counters and pending runs of a schedule",
            (_, Some((_, 12))) => "the max_delay of a message, or its role in a fan-in",
            (_, Some((_, 13))) => "the record that a fan-in part was published",
            (_, Some((_, 18))) => {
                "which unmatched messages were held back; they stay until you seek a group back to \
                 them, or purge them"
            }
            _ => "a row whose key cannot be read",
        };
        (part_of(key).map(|(id, _)| self.name_of(id)), what.to_owned())
    }
}

/// The queue of a row, and which part of the queue the row is.
fn part_of(key: &[u8]) -> Option<(QueueId, u8)> {
    let (id, rest) = key.strip_prefix(b"Q")?.split_first_chunk::<4>()?;
    Some((QueueId(u32::from_be_bytes(*id)), *rest.first()?))
}

/// Returns the queue and number of the delayed message whose relation is in the row with this key.
fn relation_owner(key: &[u8]) -> Option<(QueueId, u64)> {
    let (queue, 12) = part_of(key)? else { return None };
    let (rest, number) = key.split_last_chunk::<8>()?;
    let due = u64::from_be_bytes(*rest.last_chunk::<8>()?);
    (due != 0).then(|| (queue, u64::from_be_bytes(*number)))
}

/// Returns whether losing this row can make positions in later journal records refer to other
/// messages.
fn gives_positions(key: &[u8]) -> bool {
    !matches!(
        (key.first(), part_of(key)),
        (Some(b'A' | b'F' | b'T'), _) | (_, Some((_, 1 | 4 | 6 | 7 | 14 | 18 | 30)))
    )
}

/// Reconstructs a message's metadata from its stored form, which does not include the expiry time.
fn facts_of(stored: &[u8]) -> MessageMeta {
    let message = wire::Delivered::decode(stored).unwrap_or_default();
    let headers =
        message.headers.iter().map(|header| header.name.len() + header.value.len()).sum::<usize>();
    let size = u32::try_from(
        message.payload.len()
            + headers
            + message.unique_key.len()
            + qwerq_core::stored::split_attachment(stored).0.len(),
    )
    .unwrap_or(u32::MAX - 1);
    let at = if stored.is_empty() { now() } else { message.published_at_ms };
    let priority = message.priority.and_then(Priority::new).unwrap_or(Priority::DEFAULT);
    MessageMeta {
        size,
        properties: Properties {
            key: key_hash(&message.ordering_key),
            lane: key_hash(&message.lane),
            priority,
            ..Properties::PLAIN
        },
        at,
    }
}

/// Reconstructs a message's unique key from its stored form. A dead letter holds none.
fn uniqueness_of(stored: &[u8]) -> Option<Uniqueness> {
    let fields = Fields::of(stored);
    let key = UniqueKey::of(fields.unique_key()).filter(|_| fields.header(REASON).is_none())?;
    Some(Uniqueness { key, id: MessageId(fields.id()?) })
}

/// Like [`facts_of`], for the record of a finished message.
fn facts_of_record(stored: &[u8]) -> MessageMeta {
    MessageMeta {
        size: u32::try_from(stored.len()).unwrap_or(u32::MAX - 1),
        properties: facts_of(stored).properties.of_record(),
        at: Record::decode(stored).map_or_else(|_| now(), |record| record.ended_at),
    }
}

fn now() -> Millis {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}
