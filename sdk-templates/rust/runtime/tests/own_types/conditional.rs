//! Attributes inside `cfg_attr`, whose conditions the macros ignore as `contract infer` does.

use super::enums::decode;

#[qwerq::queue("backups", schema = "tests/backups", subset)]
#[derive(Clone, Debug, PartialEq)]
struct Backup {
    #[cfg_attr(false, qwerq(name = "name"))]
    title: String,
    #[cfg_attr(test, qwerq(skip))]
    #[cfg_attr(not(test), qwerq(skip))]
    cache: Vec<char>,
    #[cfg_attr(test, cfg_attr(false, unknown_attribute, qwerq(string)))]
    owner: Option<std::net::IpAddr>,
    level: Option<Level>,
    #[cfg_attr(test, cfg(false))]
    notify: Option<bool>,
    #[cfg_attr(false, cfg(false))]
    retries: u32,
}

#[qwerq::enumeration(schema = "tests/backups")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Level {
    #[cfg_attr(false, qwerq(name = "LEVEL_LOW"))]
    Quiet,
    Normal,
    #[cfg_attr(true, qwerq(other))]
    Other(i32),
}

#[qwerq::queue("backups", schema = "tests/backups", subset)]
#[derive(Clone, PartialEq, qwerq::prost::Message)]
struct Tagged {
    #[cfg_attr(false, prost(string, tag = "1"))]
    name: String,
    #[cfg_attr(true, prost(uint32, tag = "6"))]
    retries: u32,
}

const ENCODED: &[u8] = b"\x0a\x01a\x30\x03\x40\x01\x4a\x03::1";

#[test]
fn options_of_fields_and_variants_apply_whatever_the_condition() {
    let backup = Backup {
        title: "a".to_owned(),
        cache: Vec::new(),
        owner: Some(std::net::Ipv6Addr::LOCALHOST.into()),
        level: Some(Level::Quiet),
        retries: 3,
    };
    assert_eq!(decode(ENCODED), Ok(backup));
    assert_eq!(decode::<Backup>(b"\x40\x09").unwrap().level, Some(Level::Other(9)));
}

#[test]
fn prost_attributes_apply_whatever_the_condition() {
    let Tagged { name, retries } = decode(ENCODED).unwrap();
    assert_eq!((name.as_str(), retries), ("a", 3));
}
