//! Every supported field type has the bytes of the generated type, in both directions.
//!
//! Each strategy builds the same value twice, without the conversions under test. Maps have at most
//! one entry, because a generated map is encoded in random order.

use std::collections::HashMap;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use qwerq::payload::Payload;
use qwerq::prost::Message;
use qwerq::prost_types::value::Kind;
use qwerq::prost_types::{self, ListValue, Struct, Timestamp};
use serde_json::Value as Json;
use uuid::Uuid;

use super::generated::ledger::v1 as generated;
use super::model::{Account, Cents, Entry, Host, Id, Method, Scalars, Status, entry};

#[track_caller]
pub(super) fn assert_same<M: Payload + Debug + PartialEq>(own: &M, generated: &impl Message) {
    let bytes = generated.encode_to_vec();
    assert_eq!(own.encode_payload().as_ref(), Ok(&bytes));
    assert_eq!(M::decode_payload(bytes.into()).as_ref(), Ok(own));
}

fn uuid() -> impl Strategy<Value = (Uuid, String)> {
    any::<u128>().prop_map(|bits| {
        let hex = format!("{bits:032x}");
        let parts = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
        (Uuid::from_u128(bits), parts.join("-"))
    })
}

fn status() -> impl Strategy<Value = (Status, i32)> {
    prop_oneof![
        Just((Status::Unspecified, 0)),
        Just((Status::Open, 1)),
        Just((Status::Paid, 2)),
        prop_oneof![i32::MIN..0, 3..].prop_map(|number| (Status::Other(number), number)),
    ]
}

fn account() -> impl Strategy<Value = (Account, generated::Account)> {
    (uuid(), option::of(".{0,3}")).prop_map(|((id, text), name)| {
        (Account { id, name: name.clone() }, generated::Account { id: text, name })
    })
}

fn method() -> impl Strategy<Value = (Method, generated::entry::Method)> {
    use generated::entry::Method as Wire;

    prop_oneof![
        uuid().prop_map(|(id, text)| (Method::Card(id), Wire::Card(text))),
        account().prop_map(|(own, wire)| (Method::Transfer(own.into()), Wire::Transfer(wire))),
        status().prop_map(|(own, number)| (Method::Pending(own), Wire::Pending(number))),
    ]
}

fn json() -> impl Strategy<Value = (Json, prost_types::Value)> {
    let value = |kind| prost_types::Value { kind: Some(kind) };
    let leaf = prop_oneof![
        Just((Json::Null, value(Kind::NullValue(0)))),
        any::<bool>().prop_map(move |flag| (flag.into(), value(Kind::BoolValue(flag)))),
        (-1_i64 << 53..=1 << 53)
            .prop_map(move |whole| (whole.into(), value(Kind::NumberValue(whole as f64)))),
        any::<i32>()
            .prop_map(|whole| f64::from(whole) + 0.25)
            .prop_map(move |double| { (double.into(), value(Kind::NumberValue(double))) }),
        ".{0,3}".prop_map(move |text| (text.clone().into(), value(Kind::StringValue(text)))),
    ];
    leaf.prop_recursive(3, 8, 3, move |inner| {
        prop_oneof![
            array(inner.clone()).prop_map(move |(own, list)| (own, value(Kind::ListValue(list)))),
            object(inner).prop_map(move |(own, fields)| (own, value(Kind::StructValue(fields)))),
        ]
    })
}

fn array(
    values: impl Strategy<Value = (Json, prost_types::Value)>,
) -> impl Strategy<Value = (Json, ListValue)> {
    list(values).prop_map(|(own, values)| (Json::Array(own), ListValue { values }))
}

fn object(
    values: impl Strategy<Value = (Json, prost_types::Value)>,
) -> impl Strategy<Value = (Json, Struct)> {
    btree_map(".{0,3}", values, 0..3).prop_map(|entries| {
        let split = |(key, (own, wire)): (String, _)| ((key.clone(), own), (key, wire));
        let (own, fields) = entries.into_iter().map(split).unzip();
        (Json::Object(own), Struct { fields })
    })
}

fn list<A: Debug, B: Debug>(
    values: impl Strategy<Value = (A, B)>,
) -> impl Strategy<Value = (Vec<A>, Vec<B>)> {
    vec(values, 0..3).prop_map(|pairs| pairs.into_iter().unzip())
}

fn optional<A: Debug, B: Debug>(
    value: impl Strategy<Value = (A, B)>,
) -> impl Strategy<Value = (Option<A>, Option<B>)> {
    option::of(value).prop_map(Option::unzip)
}

/// Returns the generated equivalent of [`entry`].
pub(super) fn generated_entry() -> generated::Entry {
    generated::Entry {
        id: "00000000-0000-0000-0000-000000000000".to_owned(),
        raw_id: vec![0; 16],
        host: "127.0.0.1".to_owned(),
        digest: vec![0; 4],
        owner: Some(generated::Account {
            id: "00000000-0000-0000-0000-000000000007".to_owned(),
            name: Some("Ada".to_owned()),
        }),
        method: Some(generated::entry::Method::Pending(0)),
        metadata: Some(Struct::default()),
        extra: Some(Kind::NullValue(0).into()),
        scalars: Some(generated::Scalars::default()),
        ..generated::Entry::default()
    }
}

/// Checks a `Times` struct with the given element types.
macro_rules! assert_times {
    ($instant:ty, $span:ty, $instants:expr, $spans:expr, $generated:expr) => {{
        #[qwerq::message("ledger.v1.Times", schema = "tests/ledger")]
        #[derive(Debug, PartialEq)]
        struct Times {
            instants: Vec<$instant>,
            spans: Vec<$span>,
        }
        assert_same(&Times { instants: vec![$instants], spans: vec![$spans] }, $generated);
    }};
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn ids_and_newtypes_convert_to_and_from_the_wire(
        id in uuid(),
        raw_id: u128,
        parent in optional(uuid()),
        related in list(uuid()),
        wrapped_id in optional(uuid()),
        cents in prop_oneof![Just(0), any::<i64>()],
        splits in vec(any::<i64>(), 0..3),
        host: [u8; 4],
        blob in vec(any::<u8>(), 0..3),
    ) {
        let own = Entry {
            id: id.0,
            raw_id: Uuid::from_u128(raw_id),
            parent: parent.0.map(|id| Id(id, PhantomData)),
            related: related.0,
            wrapped_id: wrapped_id.0,
            amount: Cents { value: cents },
            splits: splits.iter().map(|&value| Cents { value }).collect(),
            host: host.into(),
            digest: host,
            blob: blob.clone().into(),
            ..entry()
        };
        let generated = generated::Entry {
            id: id.1,
            raw_id: raw_id.to_be_bytes().into(),
            parent: parent.1,
            related: related.1,
            wrapped_id: wrapped_id.1,
            cents,
            splits,
            host: host.map(|part| part.to_string()).join("."),
            digest: host.into(),
            blob,
            ..generated_entry()
        };
        assert_same(&own, &generated);
    }

    #[test]
    fn enums_maps_messages_and_oneofs_convert_to_and_from_the_wire(
        status in status(),
        history in list(status()),
        review in status(),
        key in uuid(),
        value in account(),
        owner in account(),
        payee in optional(account()),
        signers in list(account()),
        method in method(),
    ) {
        let own = Entry {
            status: status.0,
            history: history.0,
            reviews: [(Host(Ipv4Addr::BROADCAST), review.0)].into(),
            accounts: [(key.0, value.0)].into(),
            owner: owner.0,
            payee: payee.0.map(Box::new),
            signers: signers.1.clone(),
            method: method.0,
            ..entry()
        };
        let generated = generated::Entry {
            status: status.1,
            history: history.1,
            reviews: HashMap::from([("255.255.255.255".to_owned(), review.1)]),
            accounts: [(key.1, value.1)].into(),
            owner: Some(owner.1),
            payee: payee.1,
            signers: signers.1,
            method: Some(method.1),
            ..generated_entry()
        };
        assert_same(&own, &generated);
    }

    #[test]
    fn json_values_convert_to_and_from_the_wire(metadata in object(json()), extra in json(), tags in optional(array(json()))) {
        let own = Entry { metadata: metadata.0, extra: extra.0, tags: tags.0, ..entry() };
        let generated = generated::Entry {
            metadata: Some(metadata.1),
            extra: Some(extra.1),
            tags: tags.1,
            ..generated_entry()
        };
        assert_same(&own, &generated);
    }

    #[test]
    fn scalars_convert_to_and_from_the_wire(
        small in prop_oneof![Just(0), any::<i32>()],
        large in prop_oneof![Just(0), any::<i64>()],
        unpacked in vec(any::<i32>(), 0..3),
        maybe in option::of(0..2_u32),
    ) {
        type Number = i32;

        /// An alias makes the macro encode this struct in place, without prost's derive.
        #[qwerq::message("ledger.v1.Scalars", schema = "tests/ledger")]
        #[derive(PartialEq)]
        struct InPlace {
            a_double: f64,
            a_float: f32,
            an_int32: Number,
            an_int64: i64,
            a_uint32: u32,
            a_uint64: u64,
            a_sint32: Number,
            a_fixed32: u32,
            a_fixed64: u64,
            a_sfixed32: Number,
            a_sfixed64: i64,
            a_bool: bool,
            unpacked: Vec<Number>,
            maybe: Option<u32>,
        }

        macro_rules! filled {
            ($($name:ident)::+) => {
                $($name)::+ {
                    a_double: large as f64,
                    a_float: small as f32,
                    an_int32: small,
                    an_int64: large,
                    a_uint32: small.cast_unsigned(),
                    a_uint64: large.cast_unsigned(),
                    a_sint32: small,
                    a_fixed32: small.cast_unsigned(),
                    a_fixed64: large.cast_unsigned(),
                    a_sfixed32: small,
                    a_sfixed64: large,
                    a_bool: small != 0,
                    unpacked: unpacked.clone(),
                    maybe,
                }
            };
        }
        let generated = filled!(generated::Scalars);
        assert_same(&filled!(Scalars), &generated);
        assert_same(&filled!(InPlace), &generated);
        assert_eq!(filled!(InPlace).encoded_len(), generated.encoded_len());
    }

    #[test]
    fn times_convert_to_and_from_the_wire(
        // jiff's range ends about a day before that of the contract.
        seconds in prop_oneof![-1..=1_i64, -62_135_596_800..253_402_200_000_i64],
        length in prop_oneof![Just(0), 0..315_576_000_000_i64],
        nanos in prop_oneof![Just(0), 0..1_000_000_000],
        sign in prop_oneof![Just(1), Just(-1)],
    ) {
        let generated = |sign: i32| generated::Times {
            instants: vec![Timestamp { seconds, nanos }],
            spans: vec![prost_types::Duration { seconds: i64::from(sign) * length, nanos: sign * nanos }],
        };
        let whole = Duration::from_secs(seconds.unsigned_abs());
        let epoch = SystemTime::UNIX_EPOCH;
        let instant = if seconds < 0 { epoch - whole } else { epoch + whole };
        let instant = instant + Duration::new(0, nanos.unsigned_abs());
        let span = Duration::new(length.unsigned_abs(), nanos.unsigned_abs());
        let signed = generated(sign);

        assert_times!(SystemTime, Duration, instant, span, &generated(1));
        assert_times!(
            chrono::DateTime<chrono::Utc>,
            chrono::TimeDelta,
            instant.into(),
            chrono::TimeDelta::from_std(span).unwrap() * sign,
            &signed
        );
        let time_span = time::Duration::try_from(span).unwrap() * sign;
        assert_times!(time::OffsetDateTime, time::Duration, instant.into(), time_span, &signed);
        assert_times!(time::UtcDateTime, time::Duration, instant.into(), time_span, &signed);
        assert_times!(
            jiff::Timestamp,
            jiff::SignedDuration,
            instant.try_into().unwrap(),
            jiff::SignedDuration::try_from(span).unwrap() * sign,
            &signed
        );
    }
}

#[test]
fn a_skipped_field_is_not_sent() {
    use qwerq::payload::Encode;

    let bytes = Entry { cached_total: Some(3), ..entry() }.encode_payload().unwrap();
    assert_eq!(bytes, generated_entry().encode_to_vec());
}

#[test]
fn a_message_that_arrives_in_parts_is_merged_before_it_is_converted() {
    let part = |name: &str| generated::Account { id: String::new(), name: Some(name.to_owned()) };
    let transfer = |account| Some(generated::entry::Method::Transfer(account));
    let first = generated::Entry {
        method: transfer(generated_entry().owner.unwrap()),
        ..generated_entry()
    };
    let second = generated::Entry {
        owner: Some(part("Grace")),
        method: transfer(part("Edsger")),
        ..generated::Entry::default()
    };

    let bytes = [first.encode_to_vec(), second.encode_to_vec()].concat();
    let named = |name: &str| Account { id: Uuid::from_u128(7), name: Some(name.to_owned()) };
    let expected = Entry {
        owner: named("Grace"),
        method: Method::Transfer(named("Edsger").into()),
        ..entry()
    };
    assert_eq!(Entry::decode_payload(bytes.into()).unwrap(), expected);
}
