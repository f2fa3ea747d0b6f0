//! Fields with the types of the standard library, with ISO dates, and with `with`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::RandomState;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::{Arc, Once};

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use qwerq::payload::Encode;

use super::enums::{Format, Import, Upload, assert_encoding, assert_undecodable, decode};
use crate::support::log::{LINES, listen};

/// Declares `Export` with one field.
macro_rules! export {
    ($($field:tt)*) => {
        #[qwerq::message(subset, schema = "tests/imports")]
        #[derive(Debug, PartialEq)]
        struct Export { $($field)* }
    };
}

/// Asserts the encoding of one field in both directions.
macro_rules! check {
    ($(#[$option:meta])? $field:ident: $ty:ty = $value:expr, $bytes:expr) => {{
        export!($(#[$option])? $field: $ty);
        assert_encoding(Export { $field: $value }, $bytes);
    }};
}

fn upload() -> Upload {
    Upload { path: PathBuf::new(), format: Format::Csv }
}

#[test]
fn standard_types_have_the_bytes_of_their_fields() {
    check!(round: u8 = 255, b"\x08\xff\x01");
    check!(round: usize = 7, b"\x08\x07");
    check!(round: NonZeroU32 = NonZeroU32::MIN, b"\x08\x01");
    check!(title: Box<str> = "a".into(), b"\x1a\x01a");
    check!(title: Cow<'static, str> = "a".into(), b"\x1a\x01a");
    check!(title: Arc<String> = Arc::new("a".into()), b"\x1a\x01a");
    check!(#[qwerq(string)] title: Arc<u8> = Arc::new(7), b"\x1a\x017");
    check!(columns: BTreeSet<Arc<str>> = ["a".into()].into(), b"\x12\x01a");
    check!(columns: VecDeque<PathBuf> = ["a".into()].into(), b"\x12\x01a");
    check!(columns: Arc<HashSet<String>> = Arc::new(["a".into()].into()), b"\x12\x01a");
    check!(
        formats: BTreeMap<i32, Arc<Format>> = [(3, Format::Csv.into())].into(),
        b"\x2a\x04\x08\x03\x10\x01"
    );
    check!(uploads: Arc<[Upload]> = [upload()].into(), b"\x22\x02\x10\x01");
    check!(uploads: Vec<Arc<Upload>> = vec![upload().into()], b"\x22\x02\x10\x01");
    check!(source: Import = Import::Everything, b"\x42\x02\x0a\0");
    check!(
        formats: Arc<HashMap<i8, Format, RandomState>> = Arc::new([(3, Format::Csv)].into()),
        b"\x2a\x04\x08\x03\x10\x01"
    );
}

#[test]
fn own_types_may_be_named_like_standard_ones() {
    #[derive(Debug, PartialEq, qwerq::Field)]
    struct Arc<T>(T);

    #[derive(Debug, PartialEq, qwerq::Field)]
    struct HashSet<T>(T);

    #[qwerq::message(subset, schema = "tests/imports")]
    #[derive(Debug, PartialEq)]
    enum Step {
        PingIp(HashSet<String>),
    }

    check!(columns: Vec<Arc<String>> = vec![Arc("a".into())], b"\x12\x01a");
    check!(title: HashSet<String> = HashSet("a".into()), b"\x1a\x01a");
    check!(formats: BTreeMap<i32, Arc<i32>> = [(3, Arc(1))].into(), b"\x2a\x04\x08\x03\x10\x01");
    assert_encoding(Step::PingIp(HashSet("a".into())), b"\x22\x01a");
}

#[test]
fn a_generated_enum_may_be_in_an_arc() {
    use super::generated::ledger::legacy::Level;

    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    #[derive(Debug, PartialEq)]
    struct Record {
        level: Option<Arc<Level>>,
    }

    assert_encoding(Record { level: Some(Arc::new(Level::Low)) }, b"\x20\x01");
    // The macros compare this name with the contract.
    assert_eq!(qwerq::__private::probe::Enum::<Arc<Level>>::NAME, "ledger.legacy.Level");
}

#[test]
fn an_application_may_convert_an_arc_to_its_own_wire_type() {
    use qwerq::{Field, FieldError};

    struct Column(String);

    impl<T: Field<String>> Field<Column> for Arc<T> {
        fn to_wire(&self) -> Result<Column, FieldError> {
            T::to_wire(self).map(Column)
        }

        fn from_wire(wire: Column) -> Result<Arc<T>, FieldError> {
            T::from_wire(wire.0).map(Arc::new)
        }
    }

    let column: Column = Arc::new("a".to_owned()).to_wire().unwrap();
    assert_eq!(column.0, "a");
}

#[test]
fn a_trait_in_scope_may_give_lists_another_iter() {
    trait Reflect {
        fn iter(&self) {}
    }
    impl<T> Reflect for Vec<T> {}

    Vec::<u8>::new().iter();
    check!(columns: Vec<PathBuf> = vec!["a".into()], b"\x12\x01a");
}

#[test]
fn ranges_are_checked_in_both_directions() {
    export!(round: i8);
    assert_eq!(Export { round: -1 }.encode_payload().unwrap_err().path(), "round");
    assert_undecodable::<Export>(b"\x08\x80\x01", "outside the range of `i8`");
}

#[test]
fn a_set_has_one_encoding_and_drops_duplicates() {
    export!(columns: HashSet<String>);
    let letters = || Export { columns: ('a'..='z').map(String::from).collect() };
    assert_eq!(letters().encode_payload().unwrap(), letters().encode_payload().unwrap());
    assert_eq!(decode(b"\x12\x01a\x12\x01a"), Ok(Export { columns: ["a".into()].into() }));
}

#[cfg(unix)]
#[test]
fn a_path_that_is_not_utf8_is_not_sent() {
    use std::os::unix::ffi::OsStrExt;

    let path = std::ffi::OsStr::from_bytes(b"\xff").into();
    assert_eq!(Upload { path, ..upload() }.encode_payload().unwrap_err().path(), "path");
}

#[test]
fn dates_and_times_are_iso_8601() {
    let time: DateTime<FixedOffset> = "2031-05-06T07:08:09.5+02:00".parse().unwrap();
    check!(title: NaiveDate = time.date_naive(), b"\x1a\x0a2031-05-06");
    check!(title: NaiveTime = time.time(), b"\x1a\x0c07:08:09.500");
    check!(title: NaiveDateTime = time.naive_local(), b"\x1a\x172031-05-06T07:08:09.500");
    check!(title: DateTime<Utc> = time.to_utc(), b"\x1a\x182031-05-06T05:08:09.500Z");
    check!(title: Arc<DateTime<Utc>> = time.to_utc().into(), b"\x1a\x182031-05-06T05:08:09.500Z");
    check!(title: DateTime<FixedOffset> = time, b"\x1a\x1d2031-05-06T07:08:09.500+02:00");
}

#[test]
fn text_that_does_not_parse_is_sent_with_one_warning() {
    listen();
    let starts_at = Some(NaiveDateTime::default());
    let sent = b"\x32\x131970-01-01 00:00:00";
    for _ in 0..2 {
        export!(#[qwerq(string)] starts_at: Option<NaiveDateTime>);
        assert_eq!(Export { starts_at }.encode_payload().unwrap(), sent);
    }

    let subject = "field `starts_at` of imports.v1.Export";
    let warnings = LINES.lock().unwrap().iter().filter(|(_, line)| line.contains(subject)).count();
    assert_eq!(warnings, usize::from(cfg!(debug_assertions)));

    export!(starts_at: Option<NaiveDateTime>);
    assert_eq!(decode(sent), Ok(Export { starts_at }));
}

#[test]
fn sending_calls_an_own_parser_only_in_unit_tests() {
    static PARSED: Once = Once::new();

    struct Host;
    impl std::str::FromStr for Host {
        type Err = ();

        fn from_str(_: &str) -> Result<Host, ()> {
            PARSED.call_once(|| ());
            Ok(Host)
        }
    }

    // The macros pass `cfg!(test)`, which is always true here.
    for is_test in [false, true] {
        qwerq::__private::verify_text::<Host>("a", "a field", is_test, &Once::new());
        assert_eq!(PARSED.is_completed(), is_test);
    }
}

/// Converts a tuple of one element, which has no conversion of its own.
mod single {
    pub(super) fn to_wire<T: Clone>(value: &(T,)) -> Result<T, qwerq::FieldError> {
        Ok(value.0.clone())
    }

    pub(super) fn from_wire<T>(wire: T) -> Result<(T,), qwerq::FieldError> {
        Ok((wire,))
    }
}

#[test]
fn with_converts_a_whole_field_of_any_kind() {
    check!(#[qwerq(with = "single")] round: (u32,) = (7,), b"\x08\x07");
    check!(#[qwerq(with = single)] starts_at: (Option<String>,) = (None,), b"");
    check!(#[qwerq(with = single)] uploads: (Vec<Upload>,) = (vec![upload()],), b"\x22\x02\x10\x01");
    check!(
        #[qwerq(with = single)] formats: (BTreeMap<i32, Format>,) = ([(3, Format::Csv)].into(),),
        b"\x2a\x04\x08\x03\x10\x01"
    );

    export!(#[qwerq(with = single)] source: (Import,));
    assert_encoding(Export { source: (Import::Everything,) }, b"\x42\x02\x0a\0");
    assert_undecodable::<Export>(b"", "field `source`: the field is missing");
}
