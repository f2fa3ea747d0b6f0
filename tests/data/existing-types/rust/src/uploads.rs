//! Every kind of field, variant and attribute that a contract can be inferred from.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use qwerq::{Field, FieldError};
use serde_json::Value as Json;

#[qwerq::message]
#[derive(Clone, Debug)]
pub struct Upload {
    /// Relative to the bucket.
    path: std::path::PathBuf,
    r#type: Format,
    level: Option<Level>,
    owner: UserId,
    size: Size,
    parts: Vec<u16>,
    digest: [u8; 4],
    title: Option<Arc<str>>,
    tags: BTreeSet<String>,
    steps: HashMap<UserId, Step>,
    day: chrono::NaiveDate,
    timeout: std::time::Duration,
    metadata: Json,
    previous: Option<Box<Self>>,
    progress: Percent,
    #[qwerq(string)]
    hits: BTreeMap<IpAddr, u32>,
    #[qwerq(string, name = "host")]
    address: Option<IpAddr>,
    #[qwerq(with = letter)]
    separator: char,
    #[qwerq(skip)]
    cache: Vec<Vec<char>>,
    target: Option<Target>,
}

type Size = u64;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Field)]
struct UserId(uuid::Uuid);

#[qwerq::enumeration]
#[derive(Clone, Copy, Debug, Default)]
enum Format {
    CSV = 1,
    #[default]
    JsonLines = 2,
}

#[qwerq::enumeration("jobs.v1.Urgency")]
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
#[repr(i32)]
enum Level {
    Low,
    High = 5,
    Highest,
}

#[qwerq::message]
#[derive(Clone, Debug)]
enum Step {
    Kind(Format),
    OCR,
    Resize(u32, usize),
    Notify(Vec<String>),
    Upload {
        copy: Box<Upload>,
    },
    #[qwerq(other)]
    Unknown,
}

#[qwerq::oneof("jobs.v1.Upload.target")]
#[derive(Clone, Debug)]
enum Target {
    Bucket(String),
    #[qwerq(string)]
    Server(IpAddr),
}

#[qwerq::queue("uploads.scan", body = Upload, result = Report)]
struct Scans;

#[qwerq::message]
#[derive(Clone, PartialEq, qwerq::prost::Message)]
#[prost(prost_path = "qwerq::prost")]
struct Report {
    #[prost(sint64, tag = "7")]
    delta: i64,
}

#[derive(Clone, Debug)]
struct Percent(u32);

impl Field<u32> for Percent {
    fn to_wire(&self) -> Result<u32, FieldError> {
        Ok(self.0)
    }

    fn from_wire(wire: u32) -> Result<Percent, FieldError> {
        Ok(Percent(wire))
    }
}

mod letter {
    use qwerq::FieldError;

    pub fn to_wire(letter: &char) -> Result<String, FieldError> {
        Ok(letter.to_string())
    }

    pub fn from_wire(wire: String) -> Result<char, FieldError> {
        wire.parse().map_err(|_| FieldError::new("not one character"))
    }
}
