//! Compares a payload's lane with the field that `DynamicMessage::decode` finds, and checks the
//! errors for invalid paths.

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};
use qwerq_contracts::{Contract, Unknown};

use super::{payloads::payloads, schemas::subjects};
use crate::compile::compile_sources;

const MAIL: &str = r#"
syntax = "proto2";
package post;
enum Plan { FREE = 1; PAID = 2; }
message Customer { optional string id = 1 [default = "nobody"]; optional Plan plan = 2; optional Customer parent_company = 3; }
message Mail {
  optional Customer customer = 1;
  optional sint32 shop_id = 2;
  repeated string tags = 3;
  map<string, Customer> copies = 4;
  optional bytes body = 5;
  optional double price = 6;
  optional bool urgent = 7;
  oneof sender { Customer person = 8; uint32 robot = 9; }
  optional group Route = 10 { optional fixed64 hop = 1; }
}
"#;

fn mail() -> Contract {
    Contract::compile(&compile_sources(&[("mail.proto", MAIL)]), "post.Mail", None)
        .expect("it compiles")
}

/// Returns every path through singular fields, up to `levels` deep, and whether it is a valid lane
/// field.
fn paths(message: &MessageDescriptor, levels: u32) -> Vec<(String, bool)> {
    let mut all = Vec::new();
    for field in message.fields() {
        let is_singular = !field.is_list() && !field.is_map();
        let is_lane = !matches!(
            field.kind(),
            Kind::Message(_) | Kind::Bool | Kind::Bytes | Kind::Float | Kind::Double
        );
        all.push((field.name().to_owned(), is_singular && is_lane));
        if let (Kind::Message(inner), true) = (field.kind(), is_singular && levels > 1) {
            all.extend(
                paths(&inner, levels - 1)
                    .into_iter()
                    .map(|(path, is_lane)| (format!("{}.{path}", field.name()), is_lane)),
            );
        }
    }
    all
}

fn decoded_lane(message: &DynamicMessage, path: &str) -> String {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    if !message.has_field_by_name(name) {
        return String::new();
    }
    let number = match &*message.get_field_by_name(name).expect("the path is of this type") {
        Value::Message(inner) => return decoded_lane(inner, rest),
        Value::String(text) => return text[..text.floor_char_boundary(128)].to_owned(),
        Value::I32(number) | Value::EnumNumber(number) => i128::from(*number),
        Value::I64(number) => i128::from(*number),
        Value::U32(number) => i128::from(*number),
        Value::U64(number) => i128::from(*number),
        other => panic!("{other:?} gives no lane"),
    };
    if number == 0 { String::new() } else { number.to_string() }
}

#[test]
fn lane_of_a_merged_message_matches_the_decoded_field() {
    let mut named = 0;
    for subject in subjects() {
        let mut paths = paths(&subject.descriptor, 3);
        paths.retain(|(path, is_lane)| {
            assert_eq!(subject.contract.lane_field(path).is_ok(), *is_lane, "{subject:?} {path}");
            *is_lane
        });
        let parts: Vec<_> = (0..24).map(|seed| payloads(&subject.descriptor, seed).valid).collect();
        for payload in (1..=3).flat_map(|count| parts.windows(count)).map(<[Vec<u8>]>::concat) {
            let message = DynamicMessage::decode(subject.descriptor.clone(), payload.as_slice())
                .expect("each part is valid");
            for (path, _) in &paths {
                let lane = subject.contract.lane_field(path).expect("checked above").lane(&payload);
                assert_eq!(lane, decoded_lane(&message, path), "{subject:?} {path} {payload:02x?}");
                named += usize::from(!lane.is_empty());
            }
        }
    }
    assert!(named > 500, "only {named} payloads had a lane");
}

#[test]
fn the_last_value_wins_and_absent_empty_and_zero_are_the_unnamed_lane() {
    let contract = mail();
    let cases: [(&str, &[u8], &str); 13] = [
        // Neither a declared default nor an enum's first value counts as a lane.
        ("customer.id", b"\x0a\x00", ""),
        ("customer.plan", b"\x0a\x00", ""),
        ("customer.plan", b"\x0a\x02\x10\x02", "2"),
        ("customer.plan", b"\x0a\x02\x10\x07", "7"),
        ("customer.id", b"\x0a\x03\x0a\x010", "0"),
        ("customer.id", b"\x0a\x03\x0a\x01a\x0a\x02\x10\x02", "a"),
        ("customer.id", b"\x0a\x03\x0a\x01a\x0a\x02\x0a\x00", ""),
        ("shop_id", b"\x10\x02\x10\x03", "-2"),
        ("shop_id", b"\x10\x02\x10\x00", ""),
        // A 32-bit field takes the low bits of its varint.
        ("robot", b"\x48\x85\x80\x80\x80\x10", "5"),
        ("person.id", b"\x42\x03\x0a\x01a\x48\x01\x42\x02\x10\x02", ""),
        (
            "route.hop",
            b"\x53\x09\xff\xff\xff\xff\xff\xff\xff\xff\x54\x53\x54",
            "18446744073709551615",
        ),
        // Fields inside an unknown group do not belong to the message.
        ("shop_id", b"\x10\x02\x7b\x10\x04\x7c", "1"),
    ];
    for (path, payload, lane) in cases {
        assert_eq!(contract.validate(payload, Unknown::Accept), Ok(()), "{payload:02x?}");
        assert_eq!(
            contract.lane_field(path).expect(path).lane(payload),
            lane,
            "{path} {payload:02x?}"
        );
    }

    let long = [b"\x0a\x85\x01\x0a\x82\x01a", "€".repeat(43).as_bytes()].concat();
    let field = contract.lane_field("customer.id").expect("a string");
    assert_eq!(field.lane(&long), format!("a{}", "€".repeat(42)));
    for broken in [&long[..50], b"\x08\x01", b"\x0a\x03\x0a\x01\xff"] {
        assert_eq!(field.lane(broken), "", "{broken:02x?}");
    }
}

#[test]
fn a_wrong_path_gets_its_cause_and_a_suggestion() {
    let contract = mail();
    let needs = "and a lane needs one string, integer or enum";
    let some = "use a field such as `shop_id`, `robot`, `customer.id`";
    for (path, cause, suggestion) in [
        (
            "custmer.id",
            "post.Mail has no field `custmer`".to_owned(),
            "did you mean `customer.id`?",
        ),
        (
            "customer.ID",
            "post.Customer has no field `ID`".to_owned(),
            "did you mean `customer.id`?",
        ),
        ("id", "post.Mail has no field `id`".to_owned(), "did you mean `customer.id`?"),
        ("shopId", "post.Mail has no field `shopId`".to_owned(), "did you mean `shop_id`?"),
        (
            "customer.parentCompany.id",
            "post.Customer has no field `parentCompany`".to_owned(),
            "did you mean `customer.parent_company.id`?",
        ),
        ("tenant", "post.Mail has no field `tenant`".to_owned(), some),
        (
            "customer",
            format!("`customer` is a message, {needs}"),
            "use a field such as `customer.id`, `customer.plan`",
        ),
        ("tags", format!("`tags` is repeated, {needs}"), some),
        ("copies.value.id", format!("`copies` is a map, {needs}"), some),
        ("body", format!("`body` has the type bytes, {needs}"), some),
        ("price", format!("`price` has the type double, {needs}"), some),
        ("urgent", format!("`urgent` has the type bool, {needs}"), some),
        ("shop_id.x", "`shop_id` has the type sint32, so it has no fields".to_owned(), some),
    ] {
        let wrong = contract.lane_field(path).expect_err(path);
        assert_eq!(wrong.cause(), cause);
        assert!(wrong.suggestion().starts_with(suggestion), "{path}: {}", wrong.suggestion());
    }
}
