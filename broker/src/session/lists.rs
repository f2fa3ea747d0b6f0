//! The lists that requests can have, and their limits. The broker counts a list before it decodes it, because an entry of two bytes in a
//! frame takes up to some hundred in memory.
//!
//! It does not know what an entry means: stricter rules stand beside the code that uses a list. A new list of a request needs a row in
//! [`check`]. tests/http/bounds/ sends every list of wire.proto with millions of entries.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use qwerq_proto::{ErrorCode, LEASE_ID_BYTES, MAX_FRAME_BYTES, Opcode, wire};

use crate::limits::{LIST_ENTRIES_MAX, PUBLISH_HEADERS_MAX, PUBLISH_ITEMS_MAX};

/// Bytes of an empty entry: its tag and its length.
const ENTRY_BYTES_MIN: usize = 2;

/// A list of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct List {
    /// What its entries are called.
    name: &'static str,
    /// The numbers of the fields that lead to it.
    path: &'static [u32],
    /// Most entries in one request.
    max: usize,
}

impl List {
    /// The messages of a PUBLISH.
    pub(crate) const ITEMS: List = List { name: "items", path: &[2], max: PUBLISH_ITEMS_MAX };

    /// The headers of all messages of a PUBLISH.
    pub(crate) const HEADERS: List = List { name: "headers", path: &[2, 2], max: PUBLISH_HEADERS_MAX };

    /// As many as a frame can hold of real ones, because clients renew all their leases at once.
    const LEASES: List = List { name: "lease ids", path: &[1], max: MAX_FRAME_BYTES as usize / (LEASE_ID_BYTES + ENTRY_BYTES_MIN) };

    const fn of(name: &'static str, path: &'static [u32]) -> List {
        List { name, path, max: LIST_ENTRIES_MAX }
    }

    /// The number of its entries in a request.
    ///
    /// # Errors
    /// `invalid-argument` if there are too many.
    pub(crate) fn count(self, opcode: Opcode, request: &[u8]) -> Result<usize, wire::Error> {
        let List { name, path, max } = self;
        match entries(request, path) {
            entries if entries <= max => Ok(entries),
            entries => {
                let text = format!("{entries} {name}, at most {max} fit one {}; send fewer", opcode.name());
                Err(ErrorCode::InvalidArgument.with(text).detail("limit", max))
            }
        }
    }
}

/// Checks the lists of a request. Those of PUBLISH are counted where it takes its memory.
///
/// # Errors
/// `invalid-argument` if one has too many entries.
#[inline]
pub(crate) fn check(opcode: Opcode, request: &[u8]) -> Result<(), wire::Error> {
    let lists: &[List] = match opcode {
        Opcode::Ack | Opcode::Nack | Opcode::Reject | Opcode::Release | Opcode::ExtendVisibility => &[List::LEASES],
        Opcode::Consume => const { &[List::of("fields", &[11, 1])] },
        Opcode::Fetch => const { &[List::of("fields", &[9, 1])] },
        Opcode::Call => const { &[List::of("headers", &[3])] },
        Opcode::Control => const { &[List::of("names of options", &[6, 2])] },
        Opcode::CallResponse => const { &[List::of("headers", &[3]), List::of("details", &[4, 4])] },
        Opcode::SchemaRegister => const { &[List::of("source files", &[5])] },
        Opcode::ScheduleCreate | Opcode::ScheduleUpdate => const { &[List::of("headers", &[8])] },
        Opcode::TokenCreate => const { &[List::of("rights", &[2])] },
        _ => &[],
    };
    let mut may_be_too_long = lists.iter().filter(|list| request.len() > list.max * ENTRY_BYTES_MIN);
    may_be_too_long.try_for_each(|list| list.count(opcode, request).map(drop))
}

/// How many entries a message has at the end of `path`, as far as the decoder could read it.
fn entries(mut message: &[u8], path: &[u32]) -> usize {
    let Some((wanted, further)) = path.split_first() else { return 1 };
    let mut found = 0;
    while !message.is_empty()
        && let Ok((field, wire_type)) = decode_key(&mut message)
    {
        if wire_type == WireType::LengthDelimited {
            let length = decode_varint(&mut message).ok().and_then(|length| usize::try_from(length).ok());
            let Some((value, rest)) = length.and_then(|length| message.split_at_checked(length)) else { break };
            if field == *wanted {
                found += entries(value, further);
            }
            message = rest;
        } else if skip_field(wire_type, field, &mut message, DecodeContext::default()).is_err() {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn entries_are_counted_without_decoding_them_and_unknown_fields_hide_none() {
        let headers = vec![wire::Header::default(); 3];
        let item = wire::PublishItem { payload: vec![7; 200].into(), headers, ttl_ms: Some(300), ..wire::PublishItem::default() };
        let publish = wire::Publish { queue: "orders".to_owned(), items: vec![item; 300], atomic: true, contract: vec![1; 32].into() };
        // Field 15 as a number of 32 bits, and as a group.
        let unknown = [0x7d, 0xff, 0xff, 0xff, 0xff, 0x7b, 0x12, 0, 0x7c];
        let encoded = [&unknown[..], &publish.encode_to_vec()].concat();
        assert_eq!(wire::Publish::decode(&*encoded).unwrap(), publish);
        assert_eq!([List::ITEMS, List::HEADERS].map(|list| entries(&encoded, list.path)), [300, 900]);
        assert!(entries(&encoded[..encoded.len() / 2], List::ITEMS.path) < 300);
        assert_eq!(entries(&[0xff; 40], List::ITEMS.path), 0);
    }
}
