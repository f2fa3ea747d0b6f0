//! A message inside an entry: its metadata for the state, and its stored form, which is written
//! directly into a journal batch.

use std::ops::Range;

use super::encoding::put_head;
use super::finished::Endings;
use super::key_text::KeyText;
use super::moved::Origin;
use crate::dedup::retries::RetryKey;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::extension;
use crate::fan_in::relation::{self, NewRelation};
use crate::ids::{MessageId, Millis, QueueId};
use crate::messages::find::{self, FindHashes};
use crate::messages::properties::{Priority, Properties};
use crate::messages::unique_keys::{self, Uniqueness};

const ITEM_HAS_KEY: u8 = 1;
const ITEM_HAS_DEDUP: u8 = 2;
const ITEM_HAS_DUE: u8 = 4;
const ITEM_HAS_EXPIRY: u8 = 8;
const ITEM_HAS_LANE: u8 = 16;
const ITEM_HAS_PRIORITY: u8 = 32;
const ITEM_HAS_DELAY_KEY: u8 = 64;
/// The last available flag. Newer fields are [extensions](crate::encoding::extension).
const ITEM_HAS_EXTENSIONS: u8 = 128;

/// The metadata that the state keeps for a message. The rest is in its stored form, in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// The size of the payload and headers in bytes, which limits count.
    pub size: u32,
    /// Its key, expiry, lane and priority.
    pub properties: Properties,
    /// When it is due, or 0 if it is not delayed and gets its position with this entry.
    pub due: Millis,
    /// The byte range of the stored form within the journal record's payload.
    pub stored: Range<u32>,
    /// The idempotency key, and the id to return for a duplicate.
    pub dedup: Option<ItemKey>,
    /// The message replaces the delayed message with this key, and holds the key while it is
    /// delayed. Only a publish sets it.
    pub delay_key: Option<Box<str>>,
    /// Its relation to other messages. Only a publish sets it; the state carries it along when the
    /// message moves.
    pub relation: Option<Box<NewRelation>>,
    /// Its unique key. A move names it again, so a dead letter has none.
    pub uniqueness: Option<Box<Uniqueness>>,
}

/// The idempotency key of an item, and the id of its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ItemKey {
    /// A key that a user chose.
    Own(KeyText, MessageId),
    /// A key that the client generated.
    Retry(RetryKey, MessageId),
}

impl ItemKey {
    /// Classifies an idempotency key as a retry key or a user's own.
    fn new(text: &str, id: MessageId) -> ItemKey {
        match RetryKey::parse(text) {
            Some(key) => ItemKey::Retry(key, id),
            None => ItemKey::Own(text.into(), id),
        }
    }

    /// Returns the key and the id, if a user chose the key.
    #[must_use]
    pub fn own(&self) -> Option<(&str, MessageId)> {
        match self {
            ItemKey::Own(text, id) => Some((text.as_str(), *id)),
            ItemKey::Retry(..) => None,
        }
    }
}

/// The metadata of an item to write. It has no default, so that each writer must name every field.
#[derive(Debug, Clone)]
pub struct ItemHead<Key = String> {
    /// The size of the payload and headers, in bytes.
    pub size: u32,
    /// Its key, expiry, lane and priority.
    pub properties: Properties,
    /// When it is due, or 0 if it is not delayed.
    pub due: Millis,
    /// The idempotency key, and the id to return for a duplicate.
    pub dedup: Option<(Key, MessageId)>,
}

/// Writes a Publish, Moved or Finished entry straight into a journal batch, so that a payload is
/// copied once.
#[derive(Debug)]
pub struct ItemWriter {
    start: usize,
    items: Vec<Item>,
    /// The number of items that are not delayed.
    positioned: u32,
}

impl ItemWriter {
    /// Begins a Publish entry at the end of `out`.
    pub fn begin_publish(
        out: &mut Vec<u8>,
        now: Millis,
        queue: QueueId,
        capacity: usize,
    ) -> ItemWriter {
        let start = out.len();
        put_head(out, now);
        put_varint(out, u64::from(queue.0));
        ItemWriter { start, items: Vec::with_capacity(capacity), positioned: 0 }
    }

    /// Begins a Moved entry at the end of `out`. It needs one item for each message of `origin`, in
    /// the same order.
    pub fn begin_moved(out: &mut Vec<u8>, now: Millis, origin: &Origin) -> ItemWriter {
        let start = out.len();
        put_head(out, now);
        origin.encode(out);
        ItemWriter { start, items: Vec::with_capacity(origin.count()), positioned: 0 }
    }

    /// Begins a Finished entry at the end of `out`. See [`Finished::new`](super::Finished::new) for
    /// the items that it needs.
    pub fn begin_finished(out: &mut Vec<u8>, now: Millis, endings: &Endings) -> ItemWriter {
        let start = out.len();
        put_head(out, now);
        endings.encode(out);
        ItemWriter { start, items: Vec::with_capacity(endings.seqs.len()), positioned: 0 }
    }

    /// Appends a message. `store` must append its stored form.
    ///
    /// # Panics
    /// Panics if the entry reaches 4 GiB. Frames are far smaller.
    pub fn item(&mut self, out: &mut Vec<u8>, head: ItemHead, store: impl FnOnce(&mut Vec<u8>)) {
        self.item_with_delay_key(out, head, "", store);
    }

    /// Like [`ItemWriter::item`], for a published message with a delay key, which may be empty.
    ///
    /// # Panics
    /// See [`ItemWriter::item`].
    #[inline]
    pub fn item_with_delay_key(
        &mut self,
        out: &mut Vec<u8>,
        head: ItemHead,
        delay_key: &str,
        store: impl FnOnce(&mut Vec<u8>),
    ) {
        self.item_of_publish(out, head, delay_key, None, store);
    }

    /// Like [`ItemWriter::item_with_delay_key`], for a message that may also have a relation, and
    /// whose idempotency key may be borrowed.
    ///
    /// # Panics
    /// See [`ItemWriter::item`].
    #[inline(always)]
    pub fn item_of_publish(
        &mut self,
        out: &mut Vec<u8>,
        head: ItemHead<impl AsRef<str>>,
        delay_key: &str,
        relation: Option<Box<NewRelation>>,
        store: impl FnOnce(&mut Vec<u8>),
    ) {
        self.item_with(out, head, delay_key, relation, None, store);
    }

    /// Like [`ItemWriter::item_of_publish`], for a message that may also have a unique key.
    ///
    /// # Panics
    /// See [`ItemWriter::item`].
    #[inline(always)]
    pub fn item_with(
        &mut self,
        out: &mut Vec<u8>,
        head: ItemHead<impl AsRef<str>>,
        delay_key: &str,
        relation: Option<Box<NewRelation>>,
        uniqueness: Option<Box<Uniqueness>>,
        store: impl FnOnce(&mut Vec<u8>),
    ) {
        let delay_key: Option<Box<str>> = (!delay_key.is_empty()).then(|| delay_key.into());
        let ItemHead { size, properties, due, dedup } = head;
        let Properties { key, expires_at, lane, priority, find } = properties;
        let has_extensions = find.are_some() || relation.is_some() || uniqueness.is_some();
        let flag = |given: bool, flag: u8| if given { flag } else { 0 };
        out.push(
            flag(key != 0, ITEM_HAS_KEY)
                | flag(dedup.is_some(), ITEM_HAS_DEDUP)
                | flag(due != 0, ITEM_HAS_DUE)
                | flag(expires_at != 0, ITEM_HAS_EXPIRY)
                | flag(lane != 0, ITEM_HAS_LANE)
                | flag(priority != Priority::DEFAULT, ITEM_HAS_PRIORITY)
                | flag(delay_key.is_some(), ITEM_HAS_DELAY_KEY)
                | flag(has_extensions, ITEM_HAS_EXTENSIONS),
        );
        put_varint(out, u64::from(size));
        if key != 0 {
            out.extend_from_slice(&key.to_le_bytes());
        }

        if due != 0 {
            put_varint(out, due);
        }
        if expires_at != 0 {
            put_varint(out, expires_at);
        }

        if lane != 0 {
            out.extend_from_slice(&lane.to_le_bytes());
        }
        if priority != Priority::DEFAULT {
            out.push(priority.number());
        }

        if let Some((text, id)) = &dedup {
            put_bytes(out, text.as_ref().as_bytes());
            out.extend_from_slice(&id.0);
        }
        if let Some(text) = &delay_key {
            put_bytes(out, text.as_bytes());
        }

        if has_extensions {
            find.put_extension(out);
            if let Some(relation) = &relation {
                relation.put_extension(out);
            }
            if let Some(uniqueness) = &uniqueness {
                out.push(unique_keys::EXTENSION);
                uniqueness.encode(out);
            }
            out.push(extension::MARK);
        }

        // The stored form's length is known only once it is written, so its four bytes are filled
        // in afterwards.
        let length_at = out.len();
        out.extend_from_slice(&[0; 4]);
        let from = out.len();
        store(out);
        let length = u32::try_from(out.len() - from).expect("a stored message is far below 4 GiB");
        out[length_at..from].copy_from_slice(&length.to_le_bytes());
        let offset = u32::try_from(from - self.start).expect("an entry is far below 4 GiB");
        self.positioned += u32::from(due == 0);
        let dedup = dedup.map(|(text, id)| ItemKey::new(text.as_ref(), id));
        self.items.push(Item {
            size,
            properties,
            due,
            stored: offset..offset + length,
            dedup,
            delay_key,
            relation,
            uniqueness,
        });
    }

    /// Returns how many of the items so far are not delayed, and so get a position immediately.
    #[must_use]
    pub fn positioned(&self) -> u32 {
        self.positioned
    }

    /// Whether there is no item yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the items, as `Entry::decode` would decode them, except that they also have the
    /// unique keys that are not durable.
    #[must_use]
    pub fn finish(self) -> Vec<Item> {
        self.items
    }
}

/// Decodes the items up to the end of the entry.
pub(super) fn items(from: &mut Decoder<'_>) -> Result<Vec<Item>, DecodeError> {
    let mut items = Vec::new();
    while !from.is_empty() {
        let flags = from.byte()?;
        let has = |flag: u8| flags & flag != 0;
        let size = from.u32("size")?;
        let key = if has(ITEM_HAS_KEY) { u64::from_le_bytes(from.array()?) } else { 0 };
        let due = if has(ITEM_HAS_DUE) { from.varint()? } else { 0 };
        let expires_at = if has(ITEM_HAS_EXPIRY) { from.varint()? } else { 0 };
        let lane = if has(ITEM_HAS_LANE) { u64::from_le_bytes(from.array()?) } else { 0 };
        let priority =
            if has(ITEM_HAS_PRIORITY) { Priority::decode(from)? } else { Priority::DEFAULT };
        let dedup = if has(ITEM_HAS_DEDUP) {
            Some(ItemKey::new(from.text()?, MessageId(from.array()?)))
        } else {
            None
        };
        let delay_key = if has(ITEM_HAS_DELAY_KEY) { Some(from.text()?.into()) } else { None };
        let mut find = FindHashes::NONE;
        let mut relation = None;
        let mut uniqueness = None;
        if has(ITEM_HAS_EXTENSIONS) {
            extension::read_all(from, |tag, from| {
                match tag {
                    find::EXTENSION => find = FindHashes::decode(from)?,
                    relation::EXTENSION => relation = Some(Box::new(NewRelation::from_item(from)?)),
                    unique_keys::EXTENSION => {
                        uniqueness = Some(Box::new(Uniqueness::decode(from)?))
                    }
                    _ => return Ok(false),
                }
                Ok(true)
            })?;
        }

        let length = u32::from_le_bytes(from.array()?);
        let start = u32::try_from(from.at()).map_err(|_| DecodeError::Truncated)?;
        from.take(length as usize)?;
        items.push(Item {
            size,
            properties: Properties { key, expires_at, lane, priority, find },
            due,
            stored: start..start + length,
            dedup,
            delay_key,
            relation,
            uniqueness,
        });
    }
    Ok(items)
}
