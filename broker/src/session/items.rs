//! [`Items`]: the messages of a publish, on their way from the connection to the shard.
//!
//! A decoded `PublishItem` takes 360 bytes, so a window of small messages would fill the CPU's cache
//! with empty options. A message whose only option is an idempotency key, as every `submit` has,
//! needs only that text and the range of its payload in the frame.

use std::ops::{Deref, Range};

use bytes::Bytes;
use qwerq_contracts::Unknown;
use qwerq_contracts::registry::{ContractVersion, QueueContract, Side};
use qwerq_proto::wire::{self, PublishItem};

/// The options of a message that has none.
static NO_OPTIONS: PublishItem = PublishItem {
    payload: Bytes::new(),
    headers: Vec::new(),
    ordering_key: String::new(),
    idempotency_key: String::new(),
    delay_ms: None,
    deliver_at_ms: None,
    ttl_ms: None,
    id: Bytes::new(),
    lane: String::new(),
    priority: None,
    delay_key: String::new(),
    attachment: Bytes::new(),
    max_delay_ms: None,
    unique_key: String::new(),
    parts: None,
    part: None,
    contract: Bytes::new(),
    was_stored: false,
};

/// The messages of a publish, in order.
#[derive(Debug, Default)]
pub(crate) struct Items {
    bare: BareItems,
    /// The messages from the first one that is not bare on.
    decoded: Vec<PublishItem>,
}

/// The first messages of a frame, as far as they have only a payload and an idempotency key.
#[derive(Debug, Default)]
pub(crate) struct BareItems {
    frame: Bytes,
    /// The idempotency keys, concatenated.
    keys: String,
    items: Vec<BareItem>,
}

#[derive(Debug)]
struct BareItem {
    /// A range of [`BareItems::frame`].
    payload: Range<usize>,
    /// A range of [`BareItems::keys`].
    key: Range<usize>,
}

/// One message of a publish. It dereferences to its options, as in `item.ordering_key`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item<'a> {
    pub(crate) payload: &'a [u8],
    pub(crate) idempotency_key: &'a str,
    options: &'a PublishItem,
}

impl BareItems {
    /// Returns an empty list for the messages of `frame`.
    pub(super) fn of(frame: Bytes) -> BareItems {
        BareItems { frame, ..BareItems::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    /// Adds a message whose payload is this range of the frame. `count` is the number of all
    /// messages in the frame.
    #[inline]
    pub(super) fn push(&mut self, payload: Range<usize>, key: &str, count: usize) {
        if self.items.is_empty() {
            self.items.reserve_exact(count);
        }
        let start = self.keys.len();
        if !key.is_empty() {
            self.keys.push_str(key);
        }
        self.items.push(BareItem { payload, key: start..self.keys.len() });
    }
}

impl Items {
    /// Returns the messages of `bare`, followed by those of `decoded`.
    pub(crate) fn new(bare: BareItems, decoded: Vec<PublishItem>) -> Items {
        Items { bare, decoded }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bare.len() + self.decoded.len()
    }

    /// Returns the message at `position`.
    ///
    /// # Panics
    /// Panics if there is no such message.
    #[inline(always)]
    pub(crate) fn get(&self, position: usize) -> Item<'_> {
        match self.bare.items.get(position) {
            Some(BareItem { payload, key }) => Item {
                payload: &self.bare.frame[payload.clone()],
                idempotency_key: &self.bare.keys[key.clone()],
                options: &NO_OPTIONS,
            },
            None => Item::from(&self.decoded[position - self.bare.len()]),
        }
    }

    #[inline]
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Item<'_>> + Clone {
        (0..self.len()).map(|position| self.get(position))
    }

    /// Returns the decoded messages with their positions. It omits the bare ones, so a search for
    /// an option other than the idempotency key need not visit them.
    #[inline]
    pub(crate) fn with_options(&self) -> impl Iterator<Item = (usize, Item<'_>)> {
        (self.bare.len()..).zip(self.decoded.iter().map(Item::from))
    }

    /// Returns the idempotency keys of the messages that have one.
    pub(crate) fn idempotency_keys(&self) -> impl Iterator<Item = &str> {
        let first = if self.bare.keys.is_empty() { self.bare.len() } else { 0 };
        (first..self.len()).map(|at| self.get(at).idempotency_key).filter(|key| !key.is_empty())
    }

    /// Returns the decoded messages for editing. It omits the bare ones.
    pub(crate) fn with_options_mut(&mut self) -> &mut [PublishItem] {
        &mut self.decoded
    }

    /// Decodes the bare messages, and returns all messages for editing.
    pub(crate) fn all_mut(&mut self) -> &mut [PublishItem] {
        let BareItems { frame, keys, items } = std::mem::take(&mut self.bare);
        let decode = |BareItem { payload, key }| PublishItem {
            payload: frame.slice(payload),
            idempotency_key: keys[key].to_owned(),
            ..PublishItem::default()
        };
        self.decoded.splice(..0, items.into_iter().map(decode));
        &mut self.decoded
    }
}

impl<'a> Item<'a> {
    /// Returns the options, for a borrow that must outlive this `Item`. Their `payload` and
    /// `idempotency_key` may be empty: use the fields of this `Item`.
    #[inline]
    pub(crate) fn options(self) -> &'a PublishItem {
        self.options
    }

    /// Validates the structure of the payload.
    #[inline]
    pub(crate) fn validate(
        self,
        version: &ContractVersion,
        unknown: Unknown,
    ) -> Result<(), wire::Error> {
        let checked = if self.was_stored {
            version.contract.validate_stored(self.payload, unknown)
        } else {
            version.contract.validate(self.payload, unknown)
        };
        checked.map_err(|violation| violation.to_error(version.version))
    }

    /// Validates the structure and the value rules, as [`QueueContract::check`] does.
    #[inline]
    pub(crate) fn check(
        self,
        contract: &QueueContract,
        version: &ContractVersion,
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<Option<wire::Error>, wire::Error> {
        if self.was_stored {
            contract.check_stored(version, self.payload, unknown, now_ms)
        } else {
            contract.check(version, Side::Message, self.payload, unknown, now_ms)
        }
    }
}

impl<'a> From<&'a PublishItem> for Item<'a> {
    #[inline]
    fn from(item: &'a PublishItem) -> Item<'a> {
        Item { payload: &item.payload, idempotency_key: &item.idempotency_key, options: item }
    }
}

impl Deref for Item<'_> {
    type Target = PublishItem;

    #[inline]
    fn deref(&self) -> &PublishItem {
        self.options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_messages_keep_their_place_payload_and_key_when_they_get_options() {
        let mut bare = BareItems::of("-one-two".into());
        bare.push(1..4, "", 3);
        bare.push(5..8, "é", 3);
        let keyed = PublishItem {
            payload: "three".into(),
            ordering_key: "k".to_owned(),
            ..PublishItem::default()
        };
        let mut items = Items::new(bare, vec![keyed]);
        assert_eq!(*items.get(0).options(), PublishItem::default());
        assert_eq!(items.with_options().map(|(position, _)| position).collect::<Vec<_>>(), [2]);

        assert!(items.idempotency_keys().eq(["é"]));

        items.all_mut()[1].ordering_key = "j".to_owned();
        assert!(items.iter().map(|item| item.idempotency_key).eq(["", "é", ""]));
        let read: Vec<_> =
            items.iter().map(|item| (item.payload, item.options().ordering_key.as_str())).collect();
        assert_eq!(read, [(&b"one"[..], ""), (b"two", "j"), (b"three", "k")]);
    }
}
