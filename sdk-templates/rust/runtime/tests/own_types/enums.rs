//! Enums with data as messages, and plain enums as fields.

#![forbid(deprecated)]

use std::convert::Infallible;
use std::fmt::Debug;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use chrono::{DateTime, Utc};
use qwerq::payload::{Encode, Payload};
use qwerq::testing::{self, Parcel, StandIn};
use qwerq::{Bytes, ContractInfo, Field, FieldError, Settlement};

use super::generated::ledger::v1::Status;

#[qwerq::queue("imports", schema = "tests/imports")]
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Import {
    Everything,
    User { id: String, since: Option<DateTime<Utc>> },
    File(Upload),
}

#[qwerq::message(schema = "tests/imports")]
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Upload {
    pub(super) path: PathBuf,
    pub(super) format: Format,
}

#[qwerq::enumeration(schema = "tests/imports")]
#[derive(Clone, Debug, Default, PartialEq, PartialOrd)]
pub(super) enum Format {
    Csv = 1,
    #[default]
    Json = 2,
}

#[qwerq::message(schema = "tests/imports")]
#[derive(Debug, PartialEq)]
enum Step {
    Copy(u8, String),
    All(Vec<Self>),
    Retry(Box<Self>),
    PingIP(#[qwerq(string)] IpAddr),
    #[qwerq(name = "upload")]
    Send {
        r#type: Option<String>,
        file: Option<Arc<Upload>>,
        #[qwerq(skip)]
        attempts: u32,
    },
    Error(Format),
    Import(Import),
    #[qwerq(other)]
    Unknown,
}

pub(super) fn decode<M: Payload>(bytes: &[u8]) -> Result<M, String> {
    M::decode_payload(Bytes::copy_from_slice(bytes)).map_err(|error| error.to_string())
}

#[track_caller]
pub(super) fn assert_encoding<M: Payload + Debug + PartialEq>(message: M, bytes: &[u8]) {
    assert_eq!(message.encode_payload().as_deref(), Ok(bytes));
    assert_eq!(decode(bytes), Ok(message));
}

#[track_caller]
pub(super) fn assert_undecodable<M: Payload + Debug>(bytes: &[u8], expected: &str) {
    let error = decode::<M>(bytes).expect_err("the message is undecodable");
    assert!(error.contains(expected), "{error}");
}

#[test]
fn each_form_of_variant_has_the_bytes_of_its_member() {
    let upload = Upload { path: "a".into(), format: Format::default() };
    assert_encoding(Import::Everything, b"\x0a\0");
    assert_encoding(Import::User { id: String::new(), since: None }, b"\x12\0");
    assert_encoding(Import::User { id: "u".into(), since: None }, b"\x12\x03\x0a\x01u");
    assert_encoding(Import::File(upload), b"\x1a\x05\x0a\x01a\x10\x02");

    assert_encoding(Step::Copy(7, "x".into()), b"\x0a\x05\x0a\x01x\x10\x07");
    assert_encoding(Step::All(vec![Step::Error(Format::Csv)]), b"\x12\x04\x0a\x02\x30\x01");
    assert_encoding(Step::Retry(Step::All(Vec::new()).into()), b"\x1a\x02\x12\0");
    assert_encoding(Step::PingIP([1, 2, 3, 4].into()), b"\x22\x071.2.3.4");
    assert_encoding(Step::Import(Import::Everything), b"\x3a\x02\x0a\0");

    let send = Step::Send { r#type: Some(String::new()), file: None, attempts: 0 };
    assert_encoding(send, b"\x2a\x02\x0a\0");
}

#[test]
fn members_merge_as_protobuf_requires() {
    assert_eq!(decode(b"\x12\0\x0a\0"), Ok(Import::Everything));
    assert_eq!(decode(b"\x0a\x02\x08\x01\x78\x01"), Ok(Import::Everything));
    assert_eq!(decode(b"\x0a\x03\x0a\x01x\x0a\x02\x10\x07"), Ok(Step::Copy(7, "x".into())));
}

#[test]
fn other_stands_only_for_an_unknown_member_and_is_never_sent() {
    assert_eq!(decode(b"\x7a\x01x"), Ok(Step::Unknown));
    assert_undecodable::<Step>(b"", "field `action`: no member is set");
    assert_undecodable::<Step>(b"\x3a\x02\x7a\0", "field `import.kind`: no known member is set");
    assert_undecodable::<Step>(b"\x0a\x03\x10\x80\x02", "field `copy.field_0`: the number is");

    let error = Step::All(vec![Step::Unknown]).encode_payload().unwrap_err();
    assert_eq!(error.path(), "all.steps[0]");
}

#[test]
fn a_recursive_enum_has_a_depth_limit() {
    let mut bytes = b"\x12\0".to_vec();
    for _ in 0..2000 {
        let inner = std::mem::take(&mut bytes);
        qwerq::prost::encoding::bytes::encode(3, &inner, &mut bytes);
    }
    assert_undecodable::<Step>(&bytes, "nested too deeply");
}

#[tokio::test]
async fn a_worker_names_the_retry_option_for_unknown_values_and_members() {
    #[qwerq::consumer("imports", schema = "tests/imports")]
    async fn run(_import: Import) -> Result<(), Infallible> {
        Ok(())
    }

    for (payload, cause, can_retry) in [
        ("\x7a\0", "field `kind`: no known member", true),
        ("\x1a\x02\x10\x09", "Format` has no variant for the value 9", true),
        ("\x1a\0", "field `file.format`: the value is 0 or unset", false),
    ] {
        let handled = testing::worker(run).deliver(Parcel::raw(payload)).await;
        let Settlement::Reject { reason } = handled.settlement else { panic!("{cause}") };
        assert!(reason.contains(cause), "{reason}");
        assert_eq!(reason.contains("undecodable = \"nack\""), can_retry, "{reason}");
    }
}

#[tokio::test]
async fn a_subset_sends_only_its_complete_variants() {
    #[qwerq::queue("imports", subset, schema = "tests/imports")]
    enum Partial {
        Everything(),
        User { id: String },
    }

    assert_eq!(ContractInfo::of::<Partial>().reads, Some(&["everything", "user"][..]));
    let (client, _outbox) = StandIn::new().connect().await;
    let queue = client.queue::<Partial>();
    queue.publish(&Partial::Everything()).await.unwrap();
    let error = queue.publish(&Partial::User { id: "u".into() }).await.unwrap_err();
    assert!(error.to_string().contains("`user.since` would be lost"), "{error}");
}

#[test]
fn a_oneof_in_a_struct_can_have_the_same_variants() {
    #[qwerq::oneof("imports.v1.Import.kind", schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    enum Kind {
        Everything,
        #[cfg(any())]
        User {
            id: Missing,
            since: Missing,
        },
        File(String, Format),
    }

    #[qwerq::message(schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    struct Import {
        kind: Option<Kind>,
    }

    let file = Kind::File("a".into(), Format::Csv);
    assert_encoding(Import { kind: Some(file) }, b"\x1a\x05\x0a\x01a\x10\x01");
    assert_encoding(Import { kind: Some(Kind::Everything) }, b"\x0a\0");
    assert_encoding(Import { kind: None }, b"");
}

#[test]
fn own_numbers_stay_off_the_wire() {
    #[qwerq::enumeration(own_numbers, schema = "tests/imports")]
    #[derive(Debug, PartialEq, PartialOrd)]
    #[repr(i16)]
    #[expect(clippy::upper_case_acronyms, reason = "applications have such variants")]
    enum Format {
        JSON,
        #[qwerq(name = "FORMAT_CSV")]
        Table = 10,
    }

    #[qwerq::message(subset, schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    struct Upload {
        format: Format,
    }

    assert_eq!((Format::JSON as i16, Format::Table as i16), (0, 10));
    assert_encoding(Upload { format: Format::JSON }, b"\x10\x02");
    assert_encoding(Upload { format: Format::Table }, b"\x10\x01");
}

#[test]
fn a_plain_enum_keeps_its_hand_written_conversion() {
    #[qwerq::enumeration("imports.v1.Format", subset, schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    enum Lenient {
        Csv = 1,
    }

    impl Field<i32> for Lenient {
        fn to_wire(&self) -> Result<i32, FieldError> {
            Ok(1)
        }

        fn from_wire(_: i32) -> Result<Lenient, FieldError> {
            Ok(Lenient::Csv)
        }
    }

    #[qwerq::message(subset, schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    struct Upload {
        format: Lenient,
    }

    assert_eq!(decode(b"\x10\x09"), Ok(Upload { format: Lenient::Csv }));
}

#[test]
fn a_generated_enum_can_be_a_field() {
    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    #[derive(Debug, PartialEq)]
    struct Entry {
        status: Status,
    }

    let bytes = |status| {
        let entry = super::generated::ledger::v1::Entry { status, ..Default::default() };
        entry.encode_payload().unwrap()
    };
    assert_encoding(Entry { status: Status::Paid }, &bytes(Status::Paid.into()));
    assert_undecodable::<Entry>(&bytes(9), "no variant for the value 9");
}

#[test]
fn a_derived_default_is_not_the_default_of_a_number_on_the_wire() {
    #[qwerq::enumeration(schema = "tests/imports")]
    #[derive(Clone, Debug, Default, PartialEq)]
    enum Format {
        Unspecified,
        Csv,
        #[default]
        Json,
    }

    #[qwerq::message("imports.v1.Upload", subset, schema = "tests/imports")]
    #[derive(PartialEq)]
    struct Untagged {
        #[prost(enumeration = "Format")]
        format: i32,
    }

    #[qwerq::message("imports.v1.Export", subset, schema = "tests/imports")]
    #[derive(PartialEq, qwerq::prost::Message)]
    #[prost(prost_path = "::qwerq::prost")]
    struct Tagged {
        #[prost(map = "int32, enumeration(Format)", tag = "5")]
        formats: std::collections::HashMap<i32, i32>,
    }

    let format = Format::default().into();
    assert_encoding(Untagged { format }, b"\x10\x02");
    assert_encoding(Untagged { format: 0 }, b"");
    assert_encoding(Tagged { formats: [(3, format)].into() }, b"\x2a\x04\x08\x03\x10\x02");
}
