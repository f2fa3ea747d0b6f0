//! The contract decides which values are omitted on the wire, whatever prost would assume from the
//! Rust types.

use std::collections::HashMap;
use std::fmt;

use qwerq::prost::{Enumeration, Message};

/// The contract's order is `Unspecified`, `Open`, `Paid`.
#[qwerq::enumeration("shop.v1.Status", schema = "tests/contracts")]
#[derive(Clone, Copy, Debug, PartialEq, Enumeration)]
#[prost(prost_path = "::qwerq::prost")]
enum Reordered {
    Paid = 2,
    Unspecified = 0,
    Open = 1,
}

/// Has no variant for zero.
#[qwerq::enumeration("shop.v1.Sample.Color", subset, schema = "tests/contracts")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum OnlyGreen {
    Green = 1,
}

#[test]
fn an_enum_in_its_own_order_has_the_values_of_the_contract() {
    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    struct Order {
        #[prost(enumeration = "Reordered")]
        status: i32,
    }

    assert_eq!(Reordered::default(), Reordered::Unspecified);
    assert!(Reordered::is_valid(2) && !Reordered::is_valid(3));
    for (status, bytes) in [
        (Reordered::Unspecified, &b""[..]),
        (Reordered::Open, b"\x28\x01"),
        (Reordered::Paid, b"\x28\x02"),
    ] {
        assert_eq!(Order { status: status.into() }.encode_to_vec(), bytes);
        assert_eq!(Order::decode(bytes).unwrap().status(), status);
    }
    assert_eq!(Order { status: 9 }.status(), Reordered::Unspecified);
}

#[test]
fn a_subset_enum_without_zero_changes_no_number() {
    #[qwerq::queue("samples", subset, schema = "tests/contracts")]
    struct Inferred {
        #[prost(map = "string, enumeration(OnlyGreen)")]
        by_name: HashMap<String, i32>,
    }

    let mut green = Inferred::default();
    green.insert_by_name("a".to_owned(), OnlyGreen::Green);
    assert_eq!(green.encode_to_vec(), b"\xaa\x01\x05\x0a\x01a\x10\x01");
    assert_eq!(format!("{green:?}"), r#"Inferred { by_name: {"a": Green} }"#);

    let red = Inferred::decode(&b"\xaa\x01\x03\x0a\x01a"[..]).unwrap();
    assert_eq!((red.by_name["a"], red.get_by_name("a")), (0, None));
}

#[test]
fn a_subset_enum_reads_a_value_that_it_lacks_as_its_placeholder() {
    #[qwerq::enumeration("shop.v1.Status", subset, schema = "tests/contracts")]
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum OnlyPaid {
        Paid = 2,
        Unspecified = 0,
    }

    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    #[derive(Message)]
    #[prost(prost_path = "::qwerq::prost")]
    struct Tagged(#[prost(enumeration = "OnlyPaid", tag = "5")] i32);

    assert_eq!(Tagged(2).encode_to_vec(), b"\x28\x02");
    assert_eq!([Tagged(2).get_0(), Tagged(1).get_0()], [OnlyPaid::Paid, OnlyPaid::Unspecified]);
    assert_eq!(format!("{:?}", Tagged(1)), "Tagged(1)");
}

#[test]
fn skip_debug_keeps_the_structs_own_debug() {
    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    #[prost(skip_debug)]
    struct Secret {
        id: String,
        #[prost(enumeration = "Reordered")]
        status: i32,
    }

    impl fmt::Debug for Secret {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.debug_struct("Secret").finish_non_exhaustive()
        }
    }

    assert_eq!(format!("{:?}", Secret { id: "t-1".to_owned(), status: 0 }), "Secret { .. }");
}

#[test]
fn defaults_and_numbers_that_match_the_contract_compile() {
    use qwerq::payload::Encode;

    #[qwerq::enumeration("ledger.legacy.Level", schema = "tests/ledger")]
    #[derive(Clone, Copy, Debug)]
    #[repr(i32)]
    enum Level {
        Low = 1,
        #[cfg(unix)]
        High,
        #[cfg(not(unix))]
        High,
    }

    #[qwerq::enumeration("shop.v1.Status", subset, schema = "tests/contracts")]
    #[derive(Clone, Copy, Debug)]
    enum OnlyPaid {
        Unspecified,
        Paid = 2,
    }

    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    struct Order {
        #[prost(enumeration = "OnlyPaid", default = "Unspecified")]
        status: i32,
    }

    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    struct Record {
        #[prost(default = "-1.5_f64")]
        rate: f64,
        #[prost(default = "High")]
        level: Option<Level>,
    }

    assert_eq!(Order::default().encode_to_vec(), b"");
    let record = Record { rate: 0.0, level: Some(Level::High) };
    assert!(record.encode_payload().unwrap().ends_with(b"\x20\x02"));
}
