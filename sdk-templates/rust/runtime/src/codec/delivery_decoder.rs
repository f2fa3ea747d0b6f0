//! Messages as they arrive, in MESSAGE and FETCHED: decoded by hand, since this is the hot path of
//! every consumer. The payload is a slice of the frame; everything else is copied. The tests
//! compare the result with prost's.

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::wire;

use crate::codec::fields::{Fields, Value, low_32, malformed, text};
use crate::error::Error;
use crate::id::{LeaseId, MessageId};

/// Protobuf field of `Deliver.messages`.
const DELIVER_MESSAGES_FIELD: u32 = 2;

/// Protobuf field of `Fetched.messages`.
const FETCHED_MESSAGES_FIELD: u32 = 1;

/// Protobuf field of `Fetched.next_seq`.
const FETCHED_NEXT_SEQ_FIELD: u32 = 2;

/// Protobuf field `searched` of `Deliver` and of `Fetched`.
const SEARCHED_FIELD: u32 = 3;

/// Protobuf field of `Deliver.report_begun`.
const REPORT_BEGUN_FIELD: u32 = 4;

/// The fields of `wire::Delivered`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Arrival {
    /// None for a reader that follows the tail, and for PEEK.
    pub(crate) lease: Option<LeaseId>,
    pub(crate) lease_ms: u64,
    pub(crate) id: MessageId,
    pub(crate) seq: u64,
    pub(crate) attempt: u32,
    pub(crate) last_attempt: bool,
    pub(crate) skipped: u64,
    pub(crate) published_at_ms: u64,
    pub(crate) schema_version: u32,
    pub(crate) headers: Vec<wire::Header>,
    pub(crate) ordering_key: Option<String>,
    pub(crate) lane: Option<String>,
    pub(crate) priority: Option<u8>,
    pub(crate) delay_key: Option<String>,
    pub(crate) unique_key: Option<Box<str>>,
    pub(crate) payload: Bytes,
    pub(crate) warning: String,
    pub(crate) follows: Option<u64>,
    pub(crate) unreadable: bool,
    /// The `report_begun` flag of the enclosing frame.
    pub(crate) report_begun: bool,
}

/// Decodes a MESSAGE frame into its subscription number, messages and filter statistics.
pub(crate) fn decode_deliver(
    frame: &Bytes,
) -> Result<(u32, Vec<Arrival>, Option<wire::Searched>), Error> {
    let mut subscription = 0;
    let mut searched = None;
    let mut report_begun = false;
    let mut arrivals: Vec<Arrival> = Vec::new();
    let mut fields = Fields::new(frame);
    while let Some(field) = fields.next()? {
        match field {
            (1, Value::Varint(number)) => subscription = low_32(number),
            (DELIVER_MESSAGES_FIELD, Value::Bytes(message)) => {
                arrivals.push(Arrival::decode(frame, message)?)
            }
            (SEARCHED_FIELD, Value::Bytes(bytes)) => {
                searched = Some(wire::Searched::decode(bytes).map_err(malformed)?)
            }
            (REPORT_BEGUN_FIELD, Value::Varint(flag)) => report_begun = flag != 0,
            _ => {}
        }
    }

    if report_begun {
        for arrival in &mut arrivals {
            arrival.report_begun = true;
        }
    }
    Ok((subscription, arrivals, searched))
}

/// A FETCHED frame.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Fetched {
    pub(crate) arrivals: Vec<Arrival>,
    /// The start of the next page, if any.
    pub(crate) next_seq: Option<u64>,
    /// The filter's scan statistics.
    pub(crate) searched: Option<wire::Searched>,
}

impl Fetched {
    pub(crate) fn decode(frame: &Bytes) -> Result<Fetched, Error> {
        let mut fetched = Fetched::default();
        let mut fields = Fields::new(frame);
        while let Some(field) = fields.next()? {
            match field {
                (FETCHED_MESSAGES_FIELD, Value::Bytes(message)) => {
                    fetched.arrivals.push(Arrival::decode(frame, message)?)
                }
                (FETCHED_NEXT_SEQ_FIELD, Value::Varint(seq)) => fetched.next_seq = Some(seq),
                (SEARCHED_FIELD, Value::Bytes(bytes)) => {
                    fetched.searched = Some(wire::Searched::decode(bytes).map_err(malformed)?)
                }
                _ => {}
            }
        }
        Ok(fetched)
    }
}

impl Arrival {
    pub(crate) fn decode(frame: &Bytes, message: &[u8]) -> Result<Arrival, Error> {
        let mut arrival = Arrival::default();
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next()? {
            match field {
                (1, Value::Bytes(lease)) => arrival.lease = lease.try_into().ok(),
                (2, Value::Varint(seq)) => arrival.seq = seq,
                (3, Value::Varint(attempt)) => arrival.attempt = low_32(attempt),
                (4, Value::Varint(skipped)) => arrival.skipped = skipped,
                (5, Value::Varint(lease_ms)) => arrival.lease_ms = lease_ms,
                (6, Value::Bytes(id)) => arrival.id = MessageId::from_slice(id).unwrap_or_default(),
                (7, Value::Varint(ms)) => arrival.published_at_ms = ms,
                (8, Value::Varint(version)) => arrival.schema_version = low_32(version),
                (9, Value::Bytes(header)) => {
                    arrival.headers.push(wire::Header::decode(header).map_err(malformed)?)
                }
                (10, Value::Bytes(key)) => {
                    arrival.ordering_key = Some(text(key)?).filter(|key| !key.is_empty())
                }
                (11, Value::Bytes(lane)) => {
                    arrival.lane = Some(text(lane)?).filter(|lane| !lane.is_empty())
                }
                (12, Value::Varint(priority)) => arrival.priority = u8::try_from(priority).ok(),
                (13, Value::Bytes(key)) => {
                    arrival.delay_key = Some(text(key)?).filter(|key| !key.is_empty())
                }
                (15, Value::Bytes(payload)) => arrival.payload = frame.slice_ref(payload),
                (16, Value::Varint(flag)) => arrival.last_attempt = flag != 0,
                (17, Value::Bytes(warning)) => arrival.warning = text(warning)?,
                (18, Value::Varint(seq)) => arrival.follows = Some(seq),
                (19, Value::Bytes(key)) => arrival.unique_key = Some(text(key)?.into()),
                (20, Value::Varint(flag)) => arrival.unreadable = flag != 0,
                _ => {}
            }
        }
        Ok(arrival)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn from_wire(message: wire::Delivered) -> Arrival {
        Arrival {
            lease: LeaseId::try_from(&message.lease_id[..]).ok(),
            lease_ms: message.lease_ms,
            id: MessageId::from_slice(&message.id).unwrap_or_default(),
            seq: message.seq,
            attempt: message.attempt,
            last_attempt: message.last_attempt,
            skipped: message.skipped,
            published_at_ms: message.published_at_ms,
            schema_version: message.schema_version,
            headers: message.headers,
            ordering_key: Some(message.ordering_key).filter(|key| !key.is_empty()),
            lane: Some(message.lane).filter(|lane| !lane.is_empty()),
            priority: message.priority.and_then(|priority| u8::try_from(priority).ok()),
            delay_key: Some(message.delay_key).filter(|key| !key.is_empty()),
            unique_key: (!message.unique_key.is_empty()).then(|| message.unique_key.into()),
            payload: message.payload,
            warning: message.warning,
            follows: message.follows,
            unreadable: message.unreadable,
            report_begun: false,
        }
    }

    fn delivered() -> impl Strategy<Value = wire::Delivered> {
        let ids =
            (prop::option::of(any::<[u8; 24]>()), prop::option::of(any::<[u8; 16]>()), ".{0,3}");
        let numbers = any::<[u64; 4]>();
        let small = any::<[u32; 2]>();
        let rest = (
            prop::collection::vec((".{0,3}", ".{0,3}"), 0..3),
            prop::collection::vec(any::<u8>(), 0..40),
        );
        let flow = (".{0,3}", prop::option::of(0..=9_u32), ".{0,3}");
        (ids, numbers, small, rest, flow).prop_map(
            |((lease, id, key), numbers, small, (headers, payload), flow)| wire::Delivered {
                lease_id: lease.map_or_else(Bytes::new, |lease| Bytes::copy_from_slice(&lease)),
                id: id.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(&id)),
                ordering_key: key,
                lane: flow.0,
                priority: flow.1,
                delay_key: flow.2,
                seq: numbers[0],
                skipped: numbers[1],
                lease_ms: numbers[2],
                published_at_ms: numbers[3],
                attempt: small[0],
                schema_version: small[1],
                headers: headers
                    .into_iter()
                    .map(|(name, value)| wire::Header { name, value })
                    .collect(),
                payload: payload.into(),
                last_attempt: small[0] % 2 == 0,
                warning: "w".repeat(small[1] as usize % 3),
                unique_key: "u".repeat(small[0] as usize % 3),
                follows: numbers[0].checked_sub(numbers[1]),
                unreadable: small[1] % 2 == 0,
            },
        )
    }

    proptest! {
        #[test]
        fn deliveries_decode_as_with_prost(messages in prop::collection::vec(delivered(), 0..4), subscription: u32, next_seq: Option<u64>) {
            let expected: Vec<Arrival> = messages.iter().cloned().map(from_wire).collect();
            let fetched = wire::Fetched { messages: messages.clone(), next_seq, searched: None, skipped: 0 }.encode_to_vec().into();
            let fetched = Fetched::decode(&fetched).unwrap();
            prop_assert_eq!((&fetched.arrivals, fetched.next_seq), (&expected, next_seq));
            let deliver = wire::Deliver { subscription, messages, searched: None, report_begun: false }.encode_to_vec().into();
            prop_assert_eq!(decode_deliver(&deliver).unwrap(), (subscription, expected, None));
        }

        #[test]
        fn garbage_is_refused_or_read_but_never_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = decode_deliver(&bytes.clone().into());
            let _ = Fetched::decode(&bytes.into());
        }
    }
}
