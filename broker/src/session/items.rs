//! [`Items`]: the messages of a publish, on their way from the connection to the shard.
//!
//! A decoded `PublishItem` takes 360 bytes, so a window of small messages would fill the CPU's cache
//! with empty options. A message without options needs only the range of its payload in the frame.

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
    /// The messages from the first one with an option on.
    decoded: Vec<PublishItem>,
}

/// The first messages of a frame, as far as they consist only of a payload.
#[derive(Debug, Default)]
pub(crate) struct BareItems {
    pub(super) frame: Bytes,
    /// The range of each payload in `frame`.
    pub(super) payloads: Vec<Range<usize>>,
}

/// One message of a publish. It dereferences to its options, as in `item.ordering_key`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item<'a> {
    pub(crate) payload: &'a [u8],
    options: &'a PublishItem,
}

impl Items {
    /// Returns the messages of `bare`, followed by those of `decoded`.
    pub(crate) fn new(bare: BareItems, decoded: Vec<PublishItem>) -> Items {
        Items { bare, decoded }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bare.payloads.len() + self.decoded.len()
    }

    /// Returns the message at `position`.
    ///
    /// # Panics
    /// Panics if there is no such message.
    #[inline]
    pub(crate) fn get(&self, position: usize) -> Item<'_> {
        match self.bare.payloads.get(position) {
            Some(range) => Item { payload: &self.bare.frame[range.clone()], options: &NO_OPTIONS },
            None => Item::from(&self.decoded[position - self.bare.payloads.len()]),
        }
    }

    #[inline]
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Item<'_>> + Clone {
        (0..self.len()).map(|position| self.get(position))
    }

    /// Returns the decoded messages with their positions. It omits the leading ones that have only a
    /// payload, so a search for an option need not visit them.
    #[inline]
    pub(crate) fn with_options(&self) -> impl Iterator<Item = (usize, Item<'_>)> {
        (self.bare.payloads.len()..).zip(self.decoded.iter().map(Item::from))
    }

    /// Returns the decoded messages for editing. It omits the leading ones that have only a payload.
    pub(crate) fn with_options_mut(&mut self) -> &mut [PublishItem] {
        &mut self.decoded
    }

    /// Decodes the messages that have only a payload, and returns all messages for editing.
    pub(crate) fn all_mut(&mut self) -> &mut [PublishItem] {
        let BareItems { frame, payloads } = std::mem::take(&mut self.bare);
        let decode = |range| PublishItem { payload: frame.slice(range), ..PublishItem::default() };
        self.decoded.splice(..0, payloads.into_iter().map(decode));
        &mut self.decoded
    }
}

impl<'a> Item<'a> {
    /// Returns the options, for a borrow that must outlive this `Item`. Their `payload` may be
    /// empty.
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
        Item { payload: &item.payload, options: item }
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
    fn bare_messages_keep_their_place_and_payload_when_they_get_options() {
        let bare = BareItems { frame: "-one-two".into(), payloads: vec![1..4, 5..8] };
        let keyed = PublishItem {
            payload: "three".into(),
            ordering_key: "k".to_owned(),
            ..PublishItem::default()
        };
        let mut items = Items::new(bare, vec![keyed]);
        assert_eq!(*items.get(0).options(), PublishItem::default());
        assert_eq!(items.with_options().map(|(position, _)| position).collect::<Vec<_>>(), [2]);

        items.all_mut()[1].ordering_key = "j".to_owned();
        let read: Vec<_> =
            items.iter().map(|item| (item.payload, item.options().ordering_key.as_str())).collect();
        assert_eq!(read, [(&b"one"[..], ""), (b"two", "j"), (b"three", "k")]);
    }
}
