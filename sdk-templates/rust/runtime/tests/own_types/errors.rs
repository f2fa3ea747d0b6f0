//! A value that does not convert is an error with the field's path, and never a default.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use qwerq::Field;
use qwerq::payload::{Encode, Payload};
use qwerq::prost::Message;
use qwerq::prost_types::{self, Timestamp};
use serde_json::json;

use super::generated::ledger::v1 as generated;
use super::model::{Entry, entry};
use super::wire::generated_entry;

#[track_caller]
fn assert_undecodable(change: impl FnOnce(&mut generated::Entry), expected: &str) {
    let mut wire = generated_entry();
    change(&mut wire);
    let decoded = Entry::decode_payload(wire.encode_to_vec().into());
    let error = decoded.expect_err("it is undecodable").to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn a_malformed_or_missing_value_is_undecodable() {
    let nameless = generated::Account::default;
    let id = "0a000000-0000-0000-0000-000000000000";

    assert_undecodable(|wire| wire.id.clear(), "field `id`: not a UUID");
    assert_undecodable(|wire| wire.raw_id.truncate(3), "`raw_id`: expected 16 bytes, found 3");
    assert_undecodable(|wire| wire.related = vec![id.into(), "x".into()], "field `related[1]`: ");
    assert_undecodable(|wire| wire.host = "nowhere".into(), "field `host`: invalid IPv4");
    assert_undecodable(|wire| wire.owner = None, "field `owner`: the field is missing");
    assert_undecodable(|wire| wire.metadata = None, "field `metadata`: the field is missing");
    assert_undecodable(|wire| wire.payee = Some(nameless()), "field `payee.id`: ");
    assert_undecodable(|wire| wire.method = None, "field `method`: no known member is set");
    assert_undecodable(|wire| wire.extra = Some(f64::NAN.into()), "`extra`: JSON has no NaN");
    assert_undecodable(
        |wire| wire.method = Some(generated::entry::Method::Transfer(nameless())),
        "field `transfer.id`: ",
    );
    assert_undecodable(
        |wire| wire.accounts = [(id.to_owned(), nameless())].into(),
        &format!("field `accounts[\"{id}\"].id`: "),
    );
}

#[test]
fn keys_that_convert_to_the_same_key_are_undecodable() {
    let id = "0a000000-0000-0000-0000-000000000000";
    let account = generated_entry().owner.unwrap();
    let accounts = [(id.to_owned(), account.clone()), (id.to_uppercase(), account)];
    assert_undecodable(|wire| wire.accounts = accounts.into(), "two keys convert to the same key");
}

#[test]
fn a_map_key_in_an_error_is_escaped_and_shortened() {
    let expected = format!("field `reviews[\"\\n{}...]`: ", "x".repeat(61));
    let key = format!("\n{}", "x".repeat(100_000));
    assert_undecodable(|wire| wire.reviews = [(key, 1)].into(), &expected);
}

#[test]
fn json_that_the_contract_cannot_hold_is_not_encoded() {
    for (metadata, path) in [
        (json!([1]), "metadata"),
        (json!({"ids": [1, (1_u64 << 53) + 1]}), "metadata[\"ids\"][1]"),
        (json!({"id": u64::MAX}), "metadata[\"id\"]"),
        (json!({"id": i64::MIN}), "metadata[\"id\"]"),
    ] {
        let error = Entry { metadata, ..entry() }.encode_payload().unwrap_err();
        assert_eq!(error.path(), path);
    }
}

#[test]
fn only_an_exact_json_number_becomes_an_integer() {
    for (double, expected) in [(3.0, "3"), (-0.0, "-0.0"), (0.5, "0.5")] {
        let json = serde_json::Value::from_wire(prost_types::Value::from(double)).unwrap();
        assert_eq!(json.to_string(), expected);
    }
    assert!(serde_json::Value::from_wire(prost_types::Value::from(1e18)).unwrap().is_f64());
}

#[test]
fn a_time_outside_the_range_of_protobuf_is_refused() {
    for (seconds, nanos) in [(i64::MAX, 0), (i64::MIN, 0), (0, -1), (59, 1_000_000_000)] {
        let wire = Timestamp { seconds, nanos };
        assert!(SystemTime::from_wire(wire).is_err(), "{wire:?}");
        assert!(DateTime::<Utc>::from_wire(wire).is_err(), "{wire:?}");
        assert!(time::OffsetDateTime::from_wire(wire).is_err(), "{wire:?}");
        assert!(jiff::Timestamp::from_wire(wire).is_err(), "{wire:?}");
    }
    for (seconds, nanos) in [(i64::MAX, 0), (1, -1), (0, i32::MIN)] {
        let wire = prost_types::Duration { seconds, nanos };
        assert!(chrono::TimeDelta::from_wire(wire).is_err(), "{wire:?}");
        assert!(time::Duration::from_wire(wire).is_err(), "{wire:?}");
        assert!(jiff::SignedDuration::from_wire(wire).is_err(), "{wire:?}");
    }

    assert!(Duration::from_wire(prost_types::Duration { seconds: -1, nanos: 0 }).is_err());
    assert!(Duration::MAX.to_wire().is_err());
    assert!(DateTime::<Utc>::MAX_UTC.to_wire().is_err());
}

#[test]
fn a_leap_second_is_sent_as_the_end_of_its_minute() {
    let leap = DateTime::from_timestamp(59, 1_500_000_000).unwrap();
    assert_eq!(leap.to_wire(), Ok(Timestamp { seconds: 59, nanos: 999_999_999 }));
}
