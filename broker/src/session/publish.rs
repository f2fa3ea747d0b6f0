//! Decodes a PUBLISH as prost does, only faster: it allocates each list once, and leaves the
//! payloads in the frame.
//!
//! It decodes three fields itself. prost decodes the others, and reports the error for a malformed
//! request.

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost::{DecodeError, Message};
use qwerq_proto::wire::{self, PublishItem};

use super::items::{BareItems, Items};
use super::lists::delimited;
use crate::limits::KEY_BYTES_MAX;

/// The tag of `Publish.items`.
const ITEM: u8 = 2 << 3 | 2;

/// The tag of `PublishItem.payload`.
const PAYLOAD: u8 = 1 << 3 | 2;

/// The tag of `PublishItem.idempotency_key`.
const IDEMPOTENCY_KEY: u8 = 4 << 3 | 2;

/// A decoded PUBLISH. [`wire::Publish`] describes its fields.
#[derive(Debug)]
pub struct Publish {
    pub(crate) queue: String,
    pub(crate) items: Items,
    pub(crate) atomic: bool,
    pub(crate) contract: Bytes,
}

impl Publish {
    /// Joins the two results of [`decode`].
    pub(crate) fn new(bare: BareItems, rest: wire::Publish) -> Publish {
        let wire::Publish { queue, items, atomic, contract, descriptors: _ } = rest;
        Publish { queue, items: Items::new(bare, items), atomic, contract }
    }
}

impl From<wire::Publish> for Publish {
    fn from(publish: wire::Publish) -> Publish {
        Publish::new(BareItems::default(), publish)
    }
}

/// Decodes a PUBLISH that has `items` items. Returns its leading items that have only a payload
/// and an idempotency key, and the rest of the request.
pub(crate) fn decode(
    request: Bytes,
    items: usize,
) -> Result<(BareItems, wire::Publish), DecodeError> {
    match decode_usual(&request, items) {
        Some(decoded) => Ok(decoded),
        None => Ok((BareItems::default(), wire::Publish::decode(request)?)),
    }
}

/// The fast path. Returns `None` if the request is malformed or unusually encoded.
fn decode_usual(request: &Bytes, count: usize) -> Option<(BareItems, wire::Publish)> {
    let mut publish = wire::Publish::default();
    let mut bare = BareItems::of(request.clone());
    let mut items = Vec::new();
    let mut rest = &request[..];
    while !rest.is_empty() {
        let [ITEM, after @ ..] = rest else {
            let field = rest;
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
            publish.merge(&field[..field.len() - rest.len()]).ok()?;
            continue;
        };

        let fields;
        (fields, rest) = delimited(after)?;
        let (payload, options) = match fields {
            [PAYLOAD, after @ ..] => delimited(after)?,
            _ => (&[][..], fields),
        };
        if items.is_empty()
            && let Some(key) = only_key(options)
        {
            let end = request.len() - rest.len() - options.len();
            bare.push(end - payload.len()..end, key, count);
        } else {
            if items.is_empty() {
                items.reserve_exact(count.saturating_sub(bare.len()));
            }
            items.push(PublishItem::default());
            let item = items.last_mut()?;
            item.payload = request.slice_ref(payload);
            item.merge(options).ok()?;
        }
    }
    publish.items.is_empty().then_some((bare, wire::Publish { items, ..publish }))
}

/// Reads the fields that follow an item's payload. Returns its idempotency key if that is the only
/// one, and `""` if there are none. With other fields or an invalid key it returns `None`, and the
/// item takes the general path, which also reports the error.
#[inline]
fn only_key(options: &[u8]) -> Option<&str> {
    match options {
        [] => Some(""),
        [IDEMPOTENCY_KEY, after @ ..] => match delimited(after)? {
            (key, []) if key.len() <= KEY_BYTES_MAX => str::from_utf8(key).ok(),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use qwerq_proto::wire::Header;

    use super::*;
    use crate::session::Item;

    /// Decodes a request, and converts the result to prost's type.
    fn read(request: Bytes) -> Result<wire::Publish, DecodeError> {
        let (bare, rest) = decode(request, 3)?;
        let descriptors = rest.descriptors.clone();
        let Publish { queue, items, atomic, contract } = Publish::new(bare, rest);
        let owned = |item: Item<'_>| PublishItem {
            payload: item.payload.to_vec().into(),
            idempotency_key: item.idempotency_key.to_owned(),
            ..item.options().clone()
        };
        let items = items.iter().map(owned).collect();
        Ok(wire::Publish { queue, items, atomic, contract, descriptors })
    }

    #[test]
    fn any_request_is_read_as_prost_reads_it() {
        let headers = vec![Header { name: "a".to_owned(), value: "1".to_owned() }];
        let full = PublishItem {
            payload: "x".into(),
            headers,
            ordering_key: "k".to_owned(),
            priority: Some(0),
            ..PublishItem::default()
        };
        let items = vec![
            PublishItem { payload: vec![7; 130].into(), ..PublishItem::default() },
            PublishItem::default(),
            PublishItem {
                payload: "y".into(),
                idempotency_key: "é-1".to_owned(),
                ..PublishItem::default()
            },
            PublishItem { idempotency_key: "2".to_owned(), ..PublishItem::default() },
            full,
            PublishItem { payload: "last".into(), ..PublishItem::default() },
        ];
        let usual = wire::Publish {
            queue: "orders".to_owned(),
            items,
            atomic: true,
            contract: vec![1; 4].into(),
            ..wire::Publish::default()
        }
        .encode_to_vec();
        assert!(decode_usual(&usual.clone().into(), 3).is_some());

        // An item with two payloads, an item whose tag takes two bytes, and an unknown group.
        let odd: [&[u8]; 4] = [
            &[],
            &[ITEM, 6, PAYLOAD, 1, 1, PAYLOAD, 1, 2],
            &[ITEM | 0x80, 0, 0],
            &[0x7b, ITEM, 0, 0x7c],
        ];
        for request in odd.map(|odd| [odd, &usual].concat()) {
            let cut = (0..=request.len()).map(|end| request[..end].to_vec());
            let flipped = (0..request.len() * 8).map(|bit| {
                let mut flipped = request.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                flipped
            });
            for request in cut.chain(flipped).map(Bytes::from) {
                assert_eq!(
                    read(request.clone()),
                    wire::Publish::decode(request.clone()),
                    "{request:?}"
                );
            }
        }
    }
}
