//! Decodes a PUBLISH as prost does, only faster: it allocates the list of items once, and takes
//! each payload as a slice of the frame.
//!
//! It decodes two fields itself. prost decodes the others, and reports the error for a malformed
//! request.

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost::{DecodeError, Message};
use qwerq_proto::wire::{Publish, PublishItem};

use super::lists::delimited;

/// The tag of `Publish.items`.
const ITEM: u8 = 2 << 3 | 2;

/// The tag of `PublishItem.payload`.
const PAYLOAD: u8 = 1 << 3 | 2;

/// Decodes a PUBLISH that has `items` items.
pub(crate) fn decode(request: Bytes, items: usize) -> Result<Publish, DecodeError> {
    decode_usual(&request, items).map_or_else(|| Publish::decode(request), Ok)
}

/// The fast path. Returns `None` if the request is malformed or unusually encoded.
fn decode_usual(request: &Bytes, count: usize) -> Option<Publish> {
    let mut publish = Publish::default();
    let mut items = Vec::with_capacity(count);
    let mut rest = &request[..];
    while !rest.is_empty() {
        if let [ITEM, after @ ..] = rest {
            let mut fields;
            (fields, rest) = delimited(after)?;
            items.push(PublishItem::default());
            let item = items.last_mut()?;
            if let [PAYLOAD, after @ ..] = fields {
                let payload;
                (payload, fields) = delimited(after)?;
                item.payload = request.slice_ref(payload);
            }
            if !fields.is_empty() {
                item.merge(fields).ok()?;
            }
        } else {
            let field = rest;
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
            publish.merge(&field[..field.len() - rest.len()]).ok()?;
        }
    }
    publish.items.is_empty().then_some(Publish { items, ..publish })
}

#[cfg(test)]
mod tests {
    use qwerq_proto::wire::Header;

    use super::*;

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
            full,
        ];
        let usual = Publish {
            queue: "orders".to_owned(),
            items,
            atomic: true,
            contract: vec![1; 4].into(),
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
                    decode(request.clone(), 3),
                    Publish::decode(request.clone()),
                    "{request:?}"
                );
            }
        }
    }
}
