//! The idempotency keys that a queue remembers.
//!
//! Memory holds a keyed 128-bit hash of each key, in blocks in order of arrival (`block.rs`), and
//! a [`TagIndex`] into those blocks. The store holds the text (`rows.rs`). Hashes never leave
//! the process, so the secret changes at each startup. See docs/adr/storage/0080.
//!
//! A key may outlast its window. `lifetime.rs` has that rule, and `old_keys.rs` counts such keys.

pub(crate) mod block;
pub(crate) mod lifetime;
pub(crate) mod old_keys;
pub(crate) mod retries;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use siphasher::sip128::SipHasher13;

use crate::collections::tag_index::{self, TagIndex};
use crate::encoding::packed_rows::BLOCK_SLOTS;
use crate::ids::{MessageId, Millis, Seq};
use block::{Base, Block, Relative};
use lifetime::Lifetime;
use old_keys::OldKeys;

/// The maximum memory of a slot, including its index entry.
const SLOT_BYTES: u64 = 56;

/// The additional memory for the key of a delayed message, not counting its text.
const DELAYED_BYTES: u64 = 96;

/// The keyed hash that stands for an idempotency key.
pub(crate) type KeyHash = [u8; 16];

/// The first message that was published with an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Remembered {
    /// Its id.
    pub id: MessageId,
    /// Its position, or `None` while it is delayed.
    pub seq: Option<Seq>,
    /// When its window ends. The queue's [`Lifetime`] may keep it longer.
    pub until: Millis,
}

/// A queue's share of the totals that the state keeps for all keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The number of keys that are not counted as old.
    pub keys: u64,
    /// The memory of all keys.
    pub bytes: u64,
    /// The part of `bytes` that old keys take.
    pub old_bytes: u64,
    /// When a key next becomes old, or is gone.
    pub next_change: Option<Millis>,
}

/// An index into [`Dedup::blocks`], and a slot of that block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Address(u32);

impl tag_index::Address for Address {
    const NONE: Address = Address::MAX;
}

impl Address {
    const MAX: Address = Address(u32::MAX);

    fn new(block: usize, slot: usize) -> Address {
        Address(u32::try_from(block * BLOCK_SLOTS + slot).expect("that many keys take 200 GB"))
    }

    fn block(self) -> usize {
        self.0 as usize / BLOCK_SLOTS
    }

    fn slot(self) -> usize {
        self.0 as usize % BLOCK_SLOTS
    }
}

/// The idempotency keys of one queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Dedup {
    /// The key of the hash function.
    pub(crate) secret: [u8; 16],
    /// The usage that the state's totals include.
    pub(crate) counted: Usage,
    pub(crate) lifetime: Lifetime,
    old: OldKeys,
    index: TagIndex<Address>,
    /// A slab. An empty block is reused after the checkpoint that deletes its rows.
    blocks: Vec<Block>,
    unused: Vec<usize>,
    /// The block that takes new keys.
    open: Option<usize>,
    next_number: u64,
    /// The blocks that have keys, by their first expiry.
    expiries: BTreeSet<(Millis, usize)>,
    /// The keys of delayed messages. The entry that makes such a message due repeats the text.
    delayed: BTreeMap<(MessageId, Address), Box<str>>,
    bytes: u64,
    /// The blocks whose rows are out of date.
    dirty: BTreeSet<usize>,
    has_single_rows: bool,
    /// Keys from single rows, until all of them are loaded.
    unsorted: Vec<(Box<str>, Remembered)>,
}

impl Dedup {
    pub(crate) fn hash(&self, key: &str) -> KeyHash {
        // Unlike `new_with_key` and `as_bytes`, these functions are inlined.
        let halves = self.secret.as_chunks::<8>().0;
        let [key0, key1] = [halves[0], halves[1]].map(u64::from_le_bytes);
        SipHasher13::new_with_keys(key0, key1).hash(key.as_bytes()).as_u128().to_le_bytes()
    }

    pub(crate) fn get(&self, hash: KeyHash, now: Millis) -> Option<Remembered> {
        self.stored(hash).filter(|remembered| remembered.until > self.lifetime.cutoff(now))
    }

    /// Like [`Dedup::get`], but also finds a key that is gone and not freed yet.
    pub(crate) fn stored(&self, hash: KeyHash) -> Option<Remembered> {
        self.at(self.find(hash)?)
    }

    /// Loads the index entries of these keys into the CPU cache.
    pub(crate) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a str>) {
        self.index.prefetch(keys.map(|key| tag(self.hash(key))));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.index.len() == 0
    }

    /// Returns the ids of the delayed messages that have a key.
    pub(crate) fn delayed_ids(&self) -> impl Iterator<Item = MessageId> {
        self.delayed.keys().map(|(id, _)| *id)
    }

    pub(crate) fn usage(&self) -> Usage {
        let next_old = self.old.next.first().map(|(at, _)| *at);
        let next_gone = self.expiries.first().map(|(at, _)| self.lifetime.end_of(*at));
        Usage {
            keys: self.index.len() as u64 - self.old.keys,
            bytes: self.bytes,
            old_bytes: self.old.bytes,
            next_change: next_old.into_iter().chain(next_gone).min(),
        }
    }

    /// Returns the memory for the new slots that the keys of delayed messages take when those fall
    /// due. An old slot is freed only with its whole block.
    pub(crate) fn due_bytes(&self) -> u64 {
        self.delayed.len() as u64 * SLOT_BYTES
    }

    /// Adds or replaces a key. `next_seq` is the queue's next position.
    pub(crate) fn record(&mut self, key: &str, remembered: Remembered, next_seq: Seq) {
        let hash = self.hash(key);
        if let Some(former) = self.find(hash) {
            self.forget(former);
        }

        let open = self.open.filter(|open| !self.blocks[*open].is_full());
        let fitting =
            open.and_then(|open| Some((open, self.blocks[open].base.relative(remembered)?)));
        let (block, relative) = fitting.unwrap_or_else(|| {
            let base = Base::around(remembered.seq.unwrap_or(next_seq), remembered.until);
            let relative = base.relative(remembered).expect("the base was chosen for this key");
            (self.open_block(self.next_number, base), relative)
        });

        // A block with unsaved keys is dirty already.
        if self.blocks[block].unsaved.segment().is_empty() {
            self.dirty.insert(block);
        }
        self.blocks[block].encode(key, relative);
        self.insert(Address::new(block, self.blocks[block].len()), key, hash, relative);
    }

    /// Returns the key of a delayed message.
    pub(crate) fn key_of_delayed(&self, id: MessageId) -> Option<&str> {
        let (_, key) = self.delayed.range((id, Address(0))..=(id, Address::MAX)).next()?;
        Some(key)
    }

    /// Stores the position of a delayed message that has fallen due, if it still owns its key.
    pub(crate) fn fell_due(&mut self, key: &str, id: MessageId, seq: Seq) {
        let known = self.stored(self.hash(key));
        if let Some(known) = known.filter(|known| known.id == id && known.seq.is_none()) {
            self.record(key, Remembered { seq: Some(seq), ..known }, seq);
        }
    }

    /// Returns the position and id of each message in `seqs` whose key is remembered.
    pub(crate) fn messages(&self, seqs: Range<Seq>) -> impl Iterator<Item = (Seq, MessageId)> {
        self.within(seqs).map(|(_, seq, id)| (seq, id))
    }

    /// Deletes the keys of the purged messages in `seqs`, so that they can be published again.
    pub(crate) fn forget_positions(&mut self, seqs: Range<Seq>, is_purged: impl Fn(Seq) -> bool) {
        let purged = self.within(seqs).filter(|(_, seq, _)| is_purged(*seq));
        let purged: Vec<_> = purged.map(|(address, ..)| address).collect();
        for address in purged {
            self.forget(address);
        }
    }

    /// Deletes the keys of the delayed messages with this id, or of all delayed messages.
    pub(crate) fn forget_delayed(&mut self, id: Option<MessageId>) {
        let purged = match id {
            Some(id) => self.delayed.range((id, Address(0))..=(id, Address::MAX)),
            None => self.delayed.range(..),
        };
        let purged: Vec<_> = purged.map(|((_, address), _)| *address).collect();
        for address in purged {
            self.forget(address);
        }
    }

    /// Frees the keys that are gone at `now` in the block that expires first, and returns how many
    /// there were.
    pub(crate) fn evict(&mut self, now: Millis) -> usize {
        let cutoff = self.lifetime.cutoff(now);
        let first = self.expiries.first().filter(|(at, _)| *at <= cutoff);
        let Some(&(_, block)) = first else { return 0 };
        let expired: Vec<_> = self.blocks[block].expired(cutoff).collect();
        // Packed rows need no tombstones for these keys, because they are still gone when they load.
        for slot in &expired {
            self.remove(Address::new(block, *slot));
        }
        self.dirty.insert(block);

        if let Some(next) = self.blocks[block].next_expiry() {
            self.set_first_expiry(block, next);
        }
        expired.len()
    }

    fn find(&self, hash: KeyHash) -> Option<Address> {
        self.index
            .find(tag(hash), |address| self.blocks[address.block()].hash(address.slot()) == hash)
    }

    fn at(&self, address: Address) -> Option<Remembered> {
        self.blocks[address.block()].get(address.slot())
    }

    fn within(&self, seqs: Range<Seq>) -> impl Iterator<Item = (Address, Seq, MessageId)> {
        let Range { start, end } = seqs;
        let blocks = self.blocks.iter().enumerate();
        blocks
            .filter(move |(_, block)| block.seqs.start < end && start < block.seqs.end)
            .flat_map(|(at, block)| (0..block.len()).map(move |slot| Address::new(at, slot)))
            .filter_map(move |address| {
                let Remembered { id, seq, .. } = self.at(address)?;
                Some((address, seq.filter(|seq| seqs.contains(seq))?, id))
            })
    }

    fn open_block(&mut self, number: u64, base: Base) -> usize {
        let at = self.unused.pop().unwrap_or_else(|| {
            // Most queues need only one block.
            self.blocks.reserve_exact(usize::from(self.blocks.is_empty()));
            self.blocks.push(Block::default());
            self.blocks.len() - 1
        });
        self.blocks[at] = Block::new(number, base);
        self.next_number = self.next_number.max(number.saturating_add(1));
        self.open = Some(at);
        at
    }

    /// Adds a key that is not remembered yet.
    fn insert(&mut self, address: Address, key: &str, hash: KeyHash, relative: Relative) {
        self.old.bytes -= self.old_slot_bytes(address.block());
        let block = &mut self.blocks[address.block()];
        let remembered = block.base.absolute(relative);
        self.bytes += (address.slot() + 1 - block.len()) as u64 * SLOT_BYTES;
        block.put(address.slot(), hash, relative);
        if block.live == 1 || remembered.until < block.first_expiry {
            self.set_first_expiry(address.block(), remembered.until);
        }

        self.index.insert(tag(hash), address);
        if remembered.seq.is_none() {
            self.bytes += DELAYED_BYTES + key.len() as u64;
            self.delayed.insert((remembered.id, address), key.into());
        }

        let block = &mut self.blocks[address.block()];
        if remembered.until <= self.old.through {
            block.old += 1;
            self.old.keys += 1;
            self.old.bytes += self.delayed_bytes(address);
        } else if block.next_old.is_none_or(|at| remembered.until < at) {
            self.set_next_old(address.block(), Some(remembered.until));
        }
        self.old.bytes += self.old_slot_bytes(address.block());
    }

    /// Removes a key from memory, and from the store with the next checkpoint.
    fn forget(&mut self, address: Address) {
        self.remove(address);
        self.blocks[address.block()].unsaved.has_removals = true;
        self.dirty.insert(address.block());
    }

    fn remove(&mut self, address: Address) {
        let remembered = self.at(address).expect("only remembered keys are removed");
        self.old.bytes -= self.old_slot_bytes(address.block());
        if remembered.until <= self.old.through {
            self.blocks[address.block()].old -= 1;
            self.old.keys -= 1;
            self.old.bytes -= self.delayed_bytes(address);
        }
        if remembered.seq.is_none()
            && let Some(key) = self.delayed.remove(&(remembered.id, address))
        {
            self.bytes -= DELAYED_BYTES + key.len() as u64;
        }

        let block = &mut self.blocks[address.block()];
        self.index.remove(tag(block.hash(address.slot())), address);
        if block.live == 1 {
            self.bytes -= block.len() as u64 * SLOT_BYTES;
            self.expiries.remove(&(block.first_expiry, address.block()));
            self.open.take_if(|open| *open == address.block());
        }
        block.remove(address.slot());
        if block.live == 0 {
            self.set_next_old(address.block(), None);
        }
        self.old.bytes += self.old_slot_bytes(address.block());
    }

    fn set_first_expiry(&mut self, block: usize, at: Millis) {
        let former = std::mem::replace(&mut self.blocks[block].first_expiry, at);
        self.expiries.remove(&(former, block));
        self.expiries.insert((at, block));
    }
}

fn tag(hash: KeyHash) -> u32 {
    u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]])
}
