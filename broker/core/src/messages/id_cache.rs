//! A volatile cache that narrows a search by message id to a few candidates.
//!
//! It holds a 16-bit tag of each message's id, in chunks of 1,024 numbers. A number never changes
//! its message, so tags do not go stale. A message without a tag is always a candidate, and the
//! search adds the tag when it reads the message. So the cache affects only the speed of a search.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::collections::presence::Presence;
use crate::encoding::packed_rows::BLOCK_SLOTS;
use crate::ids::{MessageId, Millis, QueueId};
use crate::messages::find::{Candidates, FindHashes, Probe};
use crate::messages::properties::Properties;
use crate::messages::{CHUNK, split};
use crate::queue::Queue;
use crate::state::{Space, State};

/// A chunk with fewer messages is not worth its 3 KiB.
const CACHED_MESSAGES_MIN: usize = 8;

/// Tags are compared in groups of this size without branches, which the compiler vectorises.
const LANES: usize = 128;

/// The size of a chunk's Bloom filter. It rules out seven of eight chunks.
const FILTER_BYTES: usize = 1_024;

/// The maximum number of candidates that one call returns. The search then asks for the rest.
const CANDIDATES_MAX: usize = 16;

/// The maximum number of chunks that one call skips, which bounds its time.
const SKIPPED_CHUNKS_MAX: usize = 64;

/// The cached tags of all queues.
#[derive(Debug, Default)]
pub struct IdCache {
    chunks: BTreeMap<(QueueId, Space, u64), Box<Tags>>,
}

#[derive(Debug)]
struct Tags {
    known: Presence,
    filter: [u8; FILTER_BYTES],
    tags: [u16; BLOCK_SLOTS],
}

impl Default for Tags {
    fn default() -> Tags {
        Tags { known: Presence::default(), filter: [0; FILTER_BYTES], tags: [0; BLOCK_SLOTS] }
    }
}

impl Tags {
    /// Stores the tag of the message in a slot.
    #[inline]
    fn set(&mut self, slot: usize, hashes: FindHashes) {
        self.known.insert(slot);
        self.tags[slot] = hashes.id_tag();
        let (byte, mask) = filter_bit(self.tags[slot]);
        self.filter[byte] |= mask;
    }

    /// Whether the Bloom filter allows this tag to be present.
    fn may_contain(&self, wanted: u16) -> bool {
        let (byte, mask) = filter_bit(wanted);
        self.filter[byte] & mask != 0
    }

    /// Whether every slot is known to have another tag.
    fn rules_out(&self, wanted: u16) -> bool {
        self.known.is_full() && !(self.may_contain(wanted) && self.tags.contains(&wanted))
    }

    /// Returns the slots that have this tag, and those in `live` that have none.
    fn candidates(&self, live: Presence, wanted: u16) -> Presence {
        let mut slots = live.without(self.known);
        if !self.may_contain(wanted) {
            return slots;
        }

        for (group, tags) in self.tags.as_chunks::<LANES>().0.iter().enumerate() {
            if tags.iter().fold(false, |found, tag| found | (*tag == wanted)) {
                let matches = (0..LANES).filter(|at| tags[*at] == wanted);
                for at in matches {
                    slots.insert(group * LANES + at);
                }
            }
        }
        slots
    }
}

impl IdCache {
    /// Caches the ids of the messages that `queue` is about to add to `space`. It skips a short
    /// backlog, so a queue whose consumers keep up pays nothing.
    pub fn extend(
        &mut self,
        queue: &Queue,
        space: Space,
        ids: impl Iterator<Item = Option<MessageId>>,
    ) {
        let (mut next, backlog) = match space {
            Space::Live => (queue.next_seq, queue.messages.count()),
            Space::Delayed => (queue.next_delayed, queue.delayed.count()),
        };
        if backlog < CHUNK {
            return;
        }

        let mut ids = ids.peekable();
        while ids.peek().is_some() {
            let (chunk, first) = split(next);
            let tags = self.chunks.entry((queue.id, space, chunk)).or_default();
            for (slot, id) in (first..BLOCK_SLOTS).zip(&mut ids) {
                if let Some(id) = id {
                    tags.set(slot, FindHashes::of_id(id));
                }
            }
            next = (chunk + 1) * CHUNK;
        }
    }

    /// Caches the id of a candidate that a search has read.
    pub fn learn(&mut self, (queue, space): (QueueId, Space), number: u64, id: MessageId) {
        let (chunk, slot) = split(number);
        if let Some(tags) = self.chunks.get_mut(&(queue, space, chunk)) {
            tags.set(slot, FindHashes::of_id(id));
        }
    }

    /// Searches the newest chunk that overlaps `numbers` for messages that may have `id`. Returns
    /// `None` if there is no such chunk, or if its messages got their positions before `since`.
    /// A result without candidates may also cover older chunks.
    pub fn candidates(
        &mut self,
        queue: &Queue,
        space: Space,
        numbers: Range<u64>,
        since: Millis,
        id: MessageId,
    ) -> Option<Candidates> {
        let chunk = match space {
            Space::Live => queue.messages.newest_chunk(&numbers, since)?,
            Space::Delayed => queue.delayed.newest_block(&numbers)?,
        };
        let wanted = FindHashes::of_id(id).id_tag();
        if let Some(oldest) = self.skip_chunks((queue.id, space), chunk, wanted) {
            return Some(Candidates { from: oldest * CHUNK, seqs: Vec::new() });
        }

        let live = live_slots(queue, space, chunk);
        let mut tags = (live.count() >= CACHED_MESSAGES_MIN)
            .then(|| self.chunks.entry((queue.id, space, chunk)).or_default());
        let slots = tags.as_ref().map_or(live, |tags| tags.candidates(live, wanted));

        let probe = Probe::for_id(id);
        let mut seqs = Vec::new();
        let mut from = chunk * CHUNK;
        let ranges: Vec<_> = slots.seqs(chunk).collect();
        for number in ranges.into_iter().flatten().rev().filter(|number| numbers.contains(number)) {
            let Some(properties) = properties(queue, space, number) else { continue };
            if let Some(tags) = tags.as_mut().filter(|_| properties.find.are_some()) {
                tags.set(split(number).1, properties.find);
            }
            if probe.may_match(properties) {
                seqs.push(number);
            }
            if seqs.len() == CANDIDATES_MAX {
                from = number;
                break;
            }
        }
        seqs.reverse();
        Some(Candidates { from, seqs })
    }

    /// Skips consecutive chunks from `newest` downwards while their tags rule out `wanted`. Returns
    /// the oldest skipped chunk.
    fn skip_chunks(
        &self,
        (queue, space): (QueueId, Space),
        newest: u64,
        wanted: u16,
    ) -> Option<u64> {
        let mut cached = self.chunks.range((queue, space, 0)..=(queue, space, newest));
        let mut oldest = None;
        for chunk in (0..=newest).rev().take(SKIPPED_CHUNKS_MAX) {
            let Some((&(_, _, number), tags)) = cached.next_back() else { break };
            if number != chunk || !tags.rules_out(wanted) {
                break;
            }
            oldest = Some(chunk);
        }
        oldest
    }

    /// Frees the chunks that have few or no messages left.
    pub fn prune(&mut self, state: &State) {
        self.chunks.retain(|(id, space, chunk), _| {
            let live = state.queue(*id).map(|queue| live_slots(queue, *space, *chunk));
            live.is_some_and(|live| live.count() >= CACHED_MESSAGES_MIN)
        });
    }
}

/// Returns the byte index and the bit mask of a tag in the Bloom filter.
fn filter_bit(tag: u16) -> (usize, u8) {
    (usize::from(tag / 8) % FILTER_BYTES, 1 << (tag % 8))
}

/// Returns the slots of a chunk that have a message.
fn live_slots(queue: &Queue, space: Space, chunk: u64) -> Presence {
    match space {
        Space::Live => queue.messages.live_slots(chunk),
        Space::Delayed => queue.delayed.live_slots(chunk),
    }
}

/// Returns the properties of a stored or delayed message.
fn properties(queue: &Queue, space: Space, number: u64) -> Option<Properties> {
    Some(match space {
        Space::Live => queue.messages.get(number)?.properties,
        Space::Delayed => queue.delayed.get(queue.delayed.key_of(number)?)?.properties,
    })
}
