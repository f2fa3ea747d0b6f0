//! Optional lists and maps, and serde's defaults. Every field of `Backup` except `name` was added
//! to an existing message, and `tests/contracts/infer_defaults.rs` infers the contract from this file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use qwerq::payload::Encode;
use serde::Deserialize;
use uuid::Uuid;

use super::enums::{assert_encoding, assert_undecodable, decode};

#[qwerq::queue("backups", schema = "tests/backups")]
#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Backup {
    name: String,
    tables: Option<Vec<String>>,
    ports: Option<BTreeSet<u16>>,
    targets: Option<HashMap<String, Target>>,
    #[serde(skip_deserializing)]
    #[qwerq(string)]
    hosts: Option<Box<[std::net::IpAddr]>>,
    #[serde(default)]
    retries: u32,
    #[serde(rename(deserialize = "mail"), default = "yes")]
    notify: bool,
    #[serde(default)]
    level: Level,
    #[serde(skip_deserializing, default)]
    owner: Uuid,
    timeout: Option<Duration>,
    #[cfg_attr(test, serde(default = "thirty"))]
    keep_days: Option<u32>,
    #[serde(default = "disks")]
    disks: Vec<String>,
    #[serde(default = "some_disks")]
    spares: Option<Vec<String>>,
}

#[qwerq::enumeration(schema = "tests/backups")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
enum Level {
    Low = 1,
    #[default]
    Normal = 2,
}

#[qwerq::message(schema = "tests/backups")]
#[derive(Clone, Debug, PartialEq, Deserialize)]
enum Target {
    Disks(Option<Vec<u32>>),
    Bucket {
        limits: Option<BTreeMap<String, Limits>>,
        #[serde(default = "yes")]
        private: bool,
    },
}

#[qwerq::message(schema = "tests/backups")]
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default)]
struct Limits {
    files: u32,
    note: Option<String>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { files: 100, note: None }
    }
}

fn yes() -> bool {
    true
}

fn thirty() -> Option<u32> {
    Some(30)
}

fn disks() -> Vec<String> {
    vec!["sda".to_owned()]
}

fn some_disks() -> Option<Vec<String>> {
    Some(disks())
}

#[track_caller]
fn assert_survives(sent: &Backup) {
    assert_eq!(decode(&sent.encode_payload().expect("it encodes")).as_ref(), Ok(sent));
}

#[test]
fn an_older_message_gets_the_defaults_that_serde_would_apply() {
    let from_json: Backup = serde_json::from_str(r#"{"name": "a"}"#).unwrap();
    assert_eq!(decode(b"\x0a\x01a"), Ok(from_json));
    assert_eq!(decode(b""), Ok(Limits::default()));
    assert_eq!(decode(b"\x12\0"), Ok(Target::Bucket { limits: None, private: true }));
}

#[test]
fn a_sent_none_zero_or_empty_list_survives() {
    let mut backup = Backup {
        notify: false,
        level: Level::Low,
        timeout: Some(Duration::ZERO),
        keep_days: None,
        disks: Vec::new(),
        spares: None,
        ..decode(b"").unwrap()
    };
    assert_survives(&backup);

    backup.keep_days = Some(0);
    backup.spares = Some(Vec::new());
    backup.tables = Some(Vec::new());
    backup.ports = Some(BTreeSet::new());
    backup.targets = Some(HashMap::new());
    assert_survives(&backup);

    let limits = Some([("a".to_owned(), Limits { files: 0, note: None })].into());
    backup.targets = Some([("b".to_owned(), Target::Bucket { limits, private: false })].into());
    backup.ports = Some([80, 443].into());
    backup.hosts = Some([[192, 0, 2, 1].into()].into());
    assert_survives(&backup);
}

#[test]
fn an_optional_list_has_the_bytes_of_its_wrapper() {
    assert_encoding(Target::Disks(None), b"\x0a\0");
    assert_encoding(Target::Disks(Some(Vec::new())), b"\x0a\x02\x0a\0");
    assert_encoding(Target::Disks(Some(vec![7])), b"\x0a\x05\x0a\x03\x0a\x01\x07");
    assert_undecodable::<Backup>(b"\x1a\x05\x0a\x03\x80\x80\x04", "`ports.value[0]`");
}

#[test]
fn a_default_never_replaces_a_value_that_is_sent_as_absent() {
    #[qwerq::message(subset, schema = "tests/backups")]
    #[derive(Debug, PartialEq, Deserialize)]
    struct Backup {
        #[serde(default = "seven")]
        retries: u32,
        #[serde(default = "some_disks")]
        tables: Option<Vec<String>>,
    }

    #[qwerq::message("backups.v1.Backup", subset, schema = "tests/backups")]
    #[derive(Debug, PartialEq)]
    struct WithoutDefaults {
        keep_days: Option<u32>,
        disks: Vec<String>,
    }

    fn seven() -> u32 {
        7
    }

    assert_encoding(Backup { retries: 0, tables: None }, b"");
    assert_eq!(decode(b"\x62\0"), Ok(WithoutDefaults { keep_days: None, disks: Vec::new() }));
    assert_undecodable::<WithoutDefaults>(b"", "field `disks`: the field is missing");
}

#[test]
fn a_subset_inside_an_optional_map_is_found() {
    use qwerq::MessageType;

    #[qwerq::message(subset, schema = "tests/backups")]
    enum Target {
        Bucket { limits: Option<BTreeMap<String, Limits>>, private: Option<bool> },
    }

    #[qwerq::message(subset, schema = "tests/backups")]
    struct Limits {
        note: Option<String>,
    }

    let limits = Some([(String::new(), Limits { note: None })].into());
    let omitted = Target::Bucket { limits, private: None }.omitted_field();
    assert_eq!(omitted.as_deref(), Some("bucket.limits.files"));
}

#[test]
fn a_required_message_ignores_its_serde_default() {
    #[qwerq::message(subset, schema = "tests/backups")]
    #[derive(Debug, PartialEq)]
    struct Backup {
        #[cfg_attr(not(test), serde(default = "only_with_serde"))]
        timeout: Duration,
    }

    assert_undecodable::<Backup>(b"", "field `timeout`: the field is missing");
}

#[test]
fn a_message_that_is_named_like_a_wrapper_may_have_its_own_struct() {
    #[qwerq::message(subset, schema = "tests/backups")]
    #[derive(Debug, PartialEq)]
    struct Backup {
        keep_days: Option<Days>,
    }

    #[qwerq::message("backups.v1.Backup.KeepDaysOrNull", schema = "tests/backups")]
    #[derive(Debug, PartialEq)]
    struct Days {
        value: Option<u16>,
    }

    assert_encoding(Backup { keep_days: Some(Days { value: None }) }, b"\x5a\0");
}
