//! Limits the length of lists in requests. The broker counts a list before it decodes it, because
//! an entry of two bytes in a frame takes up to several hundred in memory.
//!
//! Stricter rules are enforced by the code that uses a list. A new list of a request needs a row in
//! [`check`]. tests/http/bounds/ sends every list of wire.proto with millions of entries.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use qwerq_proto::{ErrorCode, LEASE_ID_BYTES, MAX_FRAME_BYTES, Opcode, wire};

use crate::limits::{LIST_ENTRIES_MAX, PUBLISH_HEADERS_MAX, PUBLISH_ITEMS_MAX};

/// Bytes of an empty entry: its tag and its length.
const ENTRY_BYTES_MIN: usize = 2;

/// A list of a request.
#[derive(Debug, Clone, Copy)]
struct List {
    /// What its entries are called.
    name: &'static str,
    /// The path of field numbers that leads to it.
    path: &'static [u32],
    /// The maximum number of entries in one request.
    max: usize,
}

impl List {
    /// The messages of a PUBLISH.
    const ITEMS: List = List { name: "items", path: &[2], max: PUBLISH_ITEMS_MAX };

    /// The headers of all messages of a PUBLISH.
    const HEADERS: List = List { name: "headers", path: &[2, 2], max: PUBLISH_HEADERS_MAX };

    /// The limit is the number of real lease ids that fit into a frame, because clients renew all
    /// their leases at once.
    const LEASES: List = List {
        name: "lease ids",
        path: &[1],
        max: MAX_FRAME_BYTES as usize / (LEASE_ID_BYTES + ENTRY_BYTES_MIN),
    };

    const fn of(name: &'static str, path: &'static [u32]) -> List {
        List { name, path, max: LIST_ENTRIES_MAX }
    }

    /// Returns `entries`, or an error if it exceeds the limit.
    fn limit(self, opcode: Opcode, entries: usize) -> Result<usize, wire::Error> {
        let List { name, max, .. } = self;
        match entries {
            entries if entries <= max => Ok(entries),
            entries => {
                let text = format!(
                    "{entries} {name}, at most {max} fit in one {}; send fewer",
                    opcode.name()
                );
                Err(ErrorCode::InvalidArgument.with(text).detail("limit", max))
            }
        }
    }
}

const DEFINE_LISTS: &[List] = &[
    List::of("queues", &[1]),
    List::of("labels", &[1, 4]),
    List::of("names of labels", &[1, 5]),
    List::of("required fields", &[1, 7, 5]),
    List::of("groups", &[1, 8]),
    List::of("names of options", &[1, 8, 2, 2]),
    List::of("schedules", &[1, 9]),
    List::of("headers", &[1, 9, 1, 8]),
    List::of("names of schedules", &[1, 10]),
    List::of("sets of files", &[2]),
    List::of("source files", &[2, 2]),
];

/// Checks the lengths of a request's lists. [`check_publish`] checks those of PUBLISH.
///
/// # Errors
/// `invalid-argument` if a list has too many entries.
#[inline]
pub(crate) fn check(opcode: Opcode, request: &[u8]) -> Result<(), wire::Error> {
    let lists: &[List] = match opcode {
        Opcode::Ack
        | Opcode::Nack
        | Opcode::Reject
        | Opcode::Release
        | Opcode::ExtendVisibility => &[List::LEASES],
        Opcode::Consume => const { &[List::of("fields", &[11, 1])] },
        Opcode::Fetch => const { &[List::of("fields", &[9, 1])] },
        Opcode::Call => const { &[List::of("headers", &[3])] },
        Opcode::Control => {
            const {
                &[
                    List::of("names of options", &[6, 2]),
                    List::of("groups", &[8]),
                    List::of("names of options", &[8, 2, 2]),
                ]
            }
        }
        Opcode::ChangePreview => {
            const { &[List::of("groups", &[2]), List::of("names of options", &[2, 2, 2])] }
        }
        Opcode::Define => DEFINE_LISTS,
        Opcode::CallResponse => {
            const { &[List::of("headers", &[3]), List::of("details", &[4, 4])] }
        }
        Opcode::SchemaRegister => const { &[List::of("source files", &[5])] },
        Opcode::ScheduleCreate | Opcode::ScheduleUpdate => const { &[List::of("headers", &[8])] },
        Opcode::QueueUpdate => {
            const { &[List::of("labels", &[3]), List::of("names of labels", &[4])] }
        }
        Opcode::TokenCreate => const { &[List::of("rights", &[2])] },
        _ => &[],
    };
    let mut may_be_too_long =
        lists.iter().filter(|list| request.len() > list.max * ENTRY_BYTES_MIN);
    may_be_too_long.try_for_each(|list| list.limit(opcode, entries(request, list.path)).map(drop))
}

/// Counts the items of a PUBLISH and all their headers, in one pass.
///
/// # Errors
/// `invalid-argument` if there are too many.
pub(crate) fn check_publish(request: &[u8]) -> Result<(usize, usize), wire::Error> {
    let mut items = 0;
    let mut headers = 0;
    each_entry(request, List::ITEMS.path[0], |item| {
        items += 1;
        each_entry(item, List::HEADERS.path[1], |_| headers += 1);
    });
    check_publish_counts(items, headers)
}

/// Like [`check_publish`], for a PUBLISH whose items and headers are counted already.
///
/// # Errors
/// `invalid-argument` if there are too many.
pub(crate) fn check_publish_counts(
    items: usize,
    headers: usize,
) -> Result<(usize, usize), wire::Error> {
    Ok((List::ITEMS.limit(Opcode::Publish, items)?, List::HEADERS.limit(Opcode::Publish, headers)?))
}

/// Counts the entries of the list at `path` in an encoded message.
fn entries(message: &[u8], path: &[u32]) -> usize {
    let Some((wanted, further)) = path.split_first() else { return 1 };
    let mut found = 0;
    each_entry(message, *wanted, |entry| found += entries(entry, further));
    found
}

/// Visits the entries of one field of a message, as far as the decoder could read it.
#[inline]
pub(super) fn each_entry(mut message: &[u8], wanted: u32, mut visit: impl FnMut(&[u8])) {
    while let Some((&first, after)) = message.split_first() {
        // Fast path for one-byte tags, which prost decodes more slowly.
        let field = if (8..0x80).contains(&first) && first & 7 == WireType::LengthDelimited as u8 {
            message = after;
            u32::from(first >> 3)
        } else {
            match decode_key(&mut message) {
                Ok((field, WireType::LengthDelimited)) => field,
                Ok((field, other))
                    if skip_field(other, field, &mut message, DecodeContext::default()).is_ok() =>
                {
                    continue;
                }
                _ => return,
            }
        };
        let Some((value, rest)) = delimited(message) else { return };
        if field == wanted {
            visit(value);
        }
        message = rest;
    }
}

/// Splits a length-delimited field after its tag into the value and the rest. Returns `None` if it
/// is truncated.
#[inline]
pub(super) fn delimited(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    match *bytes {
        [length @ ..0x80, ref rest @ ..] => rest.split_at_checked(length.into()),
        [low, high @ ..0x80, ref rest @ ..] => {
            rest.split_at_checked(usize::from(low & 0x7f) | usize::from(high) << 7)
        }
        _ => long_delimited(bytes),
    }
}

/// [`delimited`] for a value of 16 KiB or more. It is separate, so that the usual case is inlined.
#[inline(never)]
fn long_delimited(mut bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
    bytes.split_at_checked(length)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn list_entries_are_counted_correctly_despite_unknown_fields() {
        let headers = vec![wire::Header::default(); 3];
        let item = wire::PublishItem {
            payload: vec![7; 200].into(),
            headers,
            ttl_ms: Some(300),
            ..wire::PublishItem::default()
        };
        let publish = wire::Publish {
            queue: "orders".to_owned(),
            items: vec![item; 300],
            atomic: true,
            contract: vec![1; 32].into(),
            ..wire::Publish::default()
        };

        // Field 15 as a number of 32 bits, and as a group.
        let unknown = [0x7d, 0xff, 0xff, 0xff, 0xff, 0x7b, 0x12, 0, 0x7c];
        let encoded = [&unknown[..], &publish.encode_to_vec()].concat();
        assert_eq!(wire::Publish::decode(&*encoded).unwrap(), publish);
        assert_eq!(
            [List::ITEMS, List::HEADERS].map(|list| entries(&encoded, list.path)),
            [300, 900]
        );
        assert_eq!(check_publish(&encoded), Ok((300, 900)));
        assert!(entries(&encoded[..encoded.len() / 2], List::ITEMS.path) < 300);
        assert_eq!(entries(&[0xff; 40], List::ITEMS.path), 0);
    }
}
