//! The range of a `Timestamp` and a `Duration`, wherever a payload has one.

use prost::Message as _;
use prost::encoding::bytes;
use prost_reflect::prost_types::Duration;
use qwerq_contracts::{Contract, Unknown, ViolationKind};

use crate::compile::compile_sources;

const PROTO: &str = r#"syntax = "proto3";
import "google/protobuf/duration.proto";
import "google/protobuf/timestamp.proto";
message Job {
  google.protobuf.Timestamp at = 1;
  repeated google.protobuf.Duration waits = 2;
  string id = 4;
}"#;

fn contract(message_type: &str) -> Contract {
    Contract::compile(&compile_sources(&[("job.proto", PROTO)]), message_type, None)
        .expect("it compiles")
}

fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut payload = Vec::new();
    bytes::encode(number, &content.to_vec(), &mut payload);
    payload
}

#[test]
fn a_new_time_must_be_in_range_and_a_stored_one_need_not() {
    let job = contract("Job");
    let root = contract("google.protobuf.Timestamp");
    for (seconds, nanos, is_timestamp, is_duration) in [
        (0, 0, true, true),
        (253_402_300_799, 999_999_999, true, true),
        (253_402_300_800, 0, false, true),
        (-62_135_596_800, 1, true, false),
        (-62_135_596_801, 0, false, true),
        (-315_576_000_000, -999_999_999, false, true),
        (315_576_000_001, 0, false, false),
        (0, 1_000_000_000, false, false),
        (1, -1, false, false),
        (i64::MIN, i32::MIN, false, false),
    ] {
        let time = Duration { seconds, nanos }.encode_to_vec();
        for (contract, payload, path, is_valid) in [
            (&job, field(1, &time), "at", is_timestamp),
            (&job, [field(2, &[]), field(2, &time)].concat(), "waits[1]", is_duration),
            (&root, time.clone(), "", is_timestamp),
        ] {
            for unknown in [Unknown::Accept, Unknown::Refuse] {
                let checked = contract.validate(&payload, unknown);
                assert_eq!(checked, contract.validate_exactly(&payload, unknown));
                let found = checked.err().map(|violation| (violation.kind, violation.path));
                let expected = (!is_valid).then(|| (ViolationKind::TimeRange, path.to_owned()));
                assert_eq!(found, expected, "{seconds} s and {nanos} ns");
                assert_eq!(contract.validate_stored(&payload, unknown), Ok(()));
            }
        }
    }
}

#[test]
fn a_bad_time_hides_no_other_violation_of_a_stored_payload() {
    let time = Duration { seconds: i64::MAX, nanos: 0 }.encode_to_vec();
    let payload = [field(1, &time), field(4, &[0xff])].concat();
    let violation =
        contract("Job").validate_stored(&payload, Unknown::Accept).expect_err("bad text");
    assert_eq!(violation.kind, ViolationKind::Utf8);
}
