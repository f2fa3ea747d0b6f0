//! The accessors and enum conversions that the macros generate in place of prost's derives have
//! the same signatures and results.

use std::collections::HashMap;
use std::iter::{Cloned, FilterMap};
use std::slice;

use qwerq::prost::{Message, UnknownEnumValue};

/// The first variant is not the default, so the macro generates the conversions.
#[qwerq::enumeration("ledger.v1.Status", subset, schema = "tests/ledger")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Status {
    #[qwerq(name = "Paid")]
    Error = 2,
    Unspecified = 0,
    #[cfg(any())]
    Open = 1,
}

#[qwerq::enumeration("ledger.legacy.Level", schema = "tests/ledger")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Level {
    #[deprecated]
    High = 2,
    Low = 1,
}

/// The macro cannot see through an alias, so it generates the accessors of a struct that has one.
type Text = String;

#[test]
#[expect(deprecated, reason = "`from_i32` and `Level::High` are deprecated")]
fn an_enum_converts_from_and_to_the_numbers_of_its_variants() {
    const VALID: [bool; 3] = [Status::is_valid(0), Status::is_valid(1), Status::is_valid(2)];
    assert_eq!(VALID, [true, false, true]);

    assert_eq!(Status::try_from(2), Ok(Status::Error));
    assert_eq!(Status::try_from(1), Err(UnknownEnumValue(1)));
    assert_eq!([Level::from_i32(2), Level::from_i32(-1)], [Some(Level::High), None]);
    assert_eq!([i32::from(Status::Error), i32::from(Level::Low)], [2, 1]);
}

#[test]
fn an_absent_scalar_is_read_as_the_contracts_default() {
    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    struct Record {
        id: Text,
        currency: Option<String>,
        level: Option<i32>,
        user_id: Option<Text>,
    }

    #[qwerq::queue("samples", subset, schema = "tests/contracts")]
    struct Sample {
        a_string: Text,
        maybe: Option<i32>,
    }

    let mut record = Record { id: Text::new(), currency: None, level: None, user_id: None };
    assert_eq!((record.currency(), record.level(), record.user_id()), ("EUR", 2, ""));

    record.currency = Some(String::new());
    record.level = Some(9);
    record.user_id = Some("u-1".to_owned());
    assert_eq!((record.currency(), record.level(), record.user_id()), ("", 9, "u-1"));

    let maybe = |maybe| Sample { a_string: Text::new(), maybe }.maybe();
    assert_eq!([maybe(None), maybe(Some(-4))], [0, -4]);
}

#[test]
#[expect(deprecated, reason = "`Level::High` is deprecated")]
fn an_absent_or_unknown_enum_is_read_as_the_contracts_default() {
    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    struct Record {
        id: Text,
        #[prost(enumeration = "Level")]
        level: Option<i32>,
    }

    let mut record = Record { id: Text::new(), level: None };
    assert_eq!(record.level(), Level::High);
    record.level = Some(9);
    assert_eq!(record.level(), Level::High);
    record.set_level(Level::Low);
    assert_eq!((record.level, record.level()), (Some(1), Level::Low));
}

#[test]
fn lists_and_maps_of_enums_skip_unknown_numbers() {
    type Variants<'a> = FilterMap<Cloned<slice::Iter<'a, i32>>, fn(i32) -> Option<Status>>;

    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    struct Entry {
        id: Text,
        #[prost(enumeration = "Status")]
        history: Vec<i32>,
        #[prost(map = "string, enumeration(Status)")]
        reviews: HashMap<String, i32>,
    }

    let mut entry = Entry { id: Text::new(), history: vec![0, 9], reviews: HashMap::new() };
    entry.push_history(Status::Error);
    let history: Variants<'_> = entry.history();
    assert_eq!(history.collect::<Vec<_>>(), [Status::Unspecified, Status::Error]);
    assert_eq!(entry.history, [0, 9, 2]);

    entry.reviews.insert("a".to_owned(), 9);
    assert_eq!([entry.get_reviews("a"), entry.get_reviews("b")], [None, None]);
    assert_eq!(entry.insert_reviews("a".to_owned(), Status::Error), None);
    assert_eq!(entry.insert_reviews("a".to_owned(), Status::Unspecified), Some(Status::Error));
    assert_eq!(entry.get_reviews("a"), Some(Status::Unspecified));
}

#[test]
fn a_map_with_number_keys_takes_them_by_value() {
    #[qwerq::enumeration("imports.v1.Format", subset, schema = "tests/imports")]
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Format {
        Csv = 1,
    }

    #[qwerq::message("imports.v1.Export", subset, schema = "tests/imports")]
    struct Export {
        #[prost(map = "int32, enumeration(Format)")]
        formats: HashMap<i32, i32>,
    }

    let mut export = Export { formats: HashMap::new() };
    assert_eq!(export.insert_formats(-1, Format::Csv), None);
    assert_eq!([export.get_formats(-1), export.get_formats(1)], [Some(Format::Csv), None]);
}

#[test]
fn an_unchecked_enum_needs_only_the_traits_that_prost_needs() {
    #[derive(Clone, Copy, Debug, Default, PartialEq)]
    enum Color {
        #[default]
        Red,
        Green,
    }

    impl TryFrom<i32> for Color {
        type Error = ();

        fn try_from(number: i32) -> Result<Color, ()> {
            [Color::Red, Color::Green].into_iter().find(|color| *color as i32 == number).ok_or(())
        }
    }

    #[derive(Message)]
    #[prost(prost_path = "::qwerq::prost")]
    struct Derived(#[prost(enumeration = "Color", tag = "16")] i32);

    #[qwerq::queue("samples", subset, schema = "tests/contracts")]
    struct Sample {
        #[qwerq(unchecked)]
        #[prost(enumeration = "Color")]
        color: i32,
    }

    let mut derived = Derived::default();
    derived.set_0(Color::Green);
    let mut sample = Sample::default();
    sample.set_color(Color::Green);
    assert_eq!(sample.encode_to_vec(), derived.encode_to_vec());
    assert_eq!(sample.color(), derived.get_0());
}
