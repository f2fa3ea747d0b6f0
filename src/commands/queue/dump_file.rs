//! The file of `queue dump` and `queue load`: a header, one line of JSON for each message, and an
//! end mark with the message count.
//!
//! The file is ASCII, so that a shell that re-encodes text cannot corrupt keys.
//! docs/operations/moving.md describes the format.

use std::io;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq::{Message, Peeked, PublishOptions, Schema, StoredMessage};
use qwerq_contracts::json::Json;
use qwerq_contracts::{Answer, Contract};
use qwerq_proto::{PRIORITY_DEFAULT, excerpt};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::dump_relations::{self, DumpedPart, DumpedParts};
use super::load_keys::Identity;
use crate::broker::contract::JsonContract;
use crate::failure::Failure;
use crate::input::time;
use crate::output;

/// The version of the format.
const VERSION: u64 = 1;

/// The header that carries a message's attachment in base64. It is a header because older versions
/// skip it with a warning, whereas they would refuse a new key.
const ATTACHMENT_HEADER: &str = "qwerq-sqs";

/// The first line.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Head {
    qwerq_dump: u64,
    queue: String,
    dumped_at: String,
    /// The data that the dump lacks. Only early versions wrote this, and such a dump has no times to
    /// live.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) missing: Vec<String>,
}

impl Head {
    pub(super) fn new(queue: &str) -> Head {
        Head {
            qwerq_dump: VERSION,
            queue: queue.to_owned(),
            dumped_at: time::format(SystemTime::now()),
            missing: Vec::new(),
        }
    }
}

/// The last line.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct End {
    /// The number of messages.
    pub(super) end_of_dump: u64,
    /// The contracts of the payloads that the dump has as bytes. They are listed here because older
    /// versions would refuse a new key in a message's line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) contracts: Vec<DumpedContract>,
}

/// A contract version in the end mark. The default value stands for an unknown contract.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DumpedContract {
    pub(super) message_type: String,
    pub(super) version: u32,
    /// In hexadecimal.
    pub(super) fingerprint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    descriptors_base64: Option<String>,
}

impl DumpedContract {
    pub(super) fn new(schema: &Schema, with_descriptors: bool) -> DumpedContract {
        DumpedContract {
            message_type: schema.version.message_type.clone(),
            version: schema.version.version,
            fingerprint: hex::encode(&schema.version.fingerprint),
            descriptors_base64: with_descriptors.then(|| BASE64.encode(&schema.descriptor_set)),
        }
    }

    /// Returns the contract, or `None` if its descriptors are missing or damaged.
    pub(super) fn restore(&self) -> Option<Contract> {
        let descriptors = BASE64.decode(self.descriptors_base64.as_ref()?).ok()?;
        Contract::restore(&descriptors, &self.message_type, Answer::None).ok()
    }
}

/// A payload in JSON.
pub(super) type Body = Box<RawValue>;

/// The line of a message.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    id: String,
    /// Only identifies the message: a loaded message is published anew.
    #[serde(default)]
    published_at: String,
    /// Name and value, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ordering_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lane: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unique_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    latest_due_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parts: Option<DumpedParts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<DumpedPart>,
    /// It lets a script tell the shapes of bodies apart, and `load` find the type of bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<u32>,
    #[serde(default, deserialize_with = "keep_null", skip_serializing_if = "Option::is_none")]
    body: Option<Box<RawValue>>,
    #[serde(serialize_with = "long_text", skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

/// Serializes a string with optimised code. Escaping it in this crate would take 15 times as long.
fn long_text<S: Serializer>(text: &Option<String>, to: S) -> Result<S::Ok, S::Error> {
    let json = text.clone().map_or(Json::Null, Json::String);
    qwerq_json::Body::text_of(&json).map_err(ser::Error::custom)?.serialize(to)
}

/// Reads a body. `null` does not mean that it is absent, because it is a `google.protobuf.Value`.
fn keep_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(from).map(Some)
}

/// A message read from a dump. Its options have no time to live yet, because that counts from the
/// publish.
pub(super) struct Dumped {
    pub(super) message: Message,
    pub(super) identity: Identity,
    pub(super) expires_at: Option<SystemTime>,
    pub(super) latest_due_at: Option<SystemTime>,
    /// SQS-specific data stored with the message.
    pub(super) attachment: Option<Vec<u8>>,
    /// Whether the dump has its payload as bytes instead of a body.
    pub(super) is_bytes: bool,
    /// The version that accepted it, if its line has one.
    pub(super) schema_version: Option<u32>,
}

impl Entry {
    pub(super) fn new(message: Peeked, body: Option<Body>) -> Entry {
        Entry {
            id: message.id.to_string(),
            published_at: time::format(message.published_at),
            headers: message
                .headers
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            ordering_key: message.ordering_key,
            lane: message.lane,
            priority: Some(message.priority).filter(|priority| *priority != PRIORITY_DEFAULT),
            delay_key: message.delay_key,
            unique_key: message.unique_key,
            due_at: None,
            expires_at: None,
            latest_due_at: None,
            parts: None,
            part: None,
            payload_base64: body.is_none().then(|| BASE64.encode(&message.payload)),
            schema_version: Some(message.schema_version).filter(|version| *version != 0),
            body,
        }
    }

    pub(super) fn of_stored(stored: StoredMessage, body: Option<Body>) -> Entry {
        Entry {
            due_at: stored.due_at.map(time::format),
            expires_at: stored.expires_at.map(time::format),
            latest_due_at: stored.latest_due_at.map(time::format),
            parts: stored.parts.map(DumpedParts::new),
            part: stored.part.map(DumpedPart::new),
            ..Entry::new(stored.message, body).with_attachment(&stored.attachment)
        }
    }

    fn with_attachment(mut self, attachment: &[u8]) -> Entry {
        self.headers.extend(
            (!attachment.is_empty())
                .then(|| (ATTACHMENT_HEADER.to_owned(), BASE64.encode(attachment))),
        );
        self
    }

    /// Converts an entry of `queue` to a message. `keeps` selects the headers to keep, by name.
    fn read(
        mut self,
        queue: &str,
        payload: Vec<u8>,
        keeps: &mut dyn FnMut(&str) -> bool,
    ) -> Result<Dumped, String> {
        let id = self.id.parse().map_err(|error| format!("id: {error}"))?;
        let identity = Identity::new(queue, id, &self.published_at, &self.headers);

        let attachment = self
            .headers
            .iter()
            .position(|(name, _)| name == ATTACHMENT_HEADER)
            .map(|at| BASE64.decode(self.headers.remove(at).1));
        let attachment =
            attachment.transpose().map_err(|error| format!("{ATTACHMENT_HEADER}: {error}"))?;
        let at = |text: Option<String>| text.map(|text| time::parse(&text)).transpose();
        let ended = dump_relations::take_headers(&mut self.headers)?;

        // A message whose parts have ended during the dump is listed with its deadline.
        let due_at = self.due_at.filter(|_| ended.is_none());
        let mut options = PublishOptions {
            id: Some(id),
            headers: self.headers.into_iter().filter(|(name, _)| keeps(name)).collect(),
            ordering_key: self.ordering_key,
            deliver_at: at(due_at)?,
            ..PublishOptions::default()
        };
        if let Some(lane) = self.lane {
            options = options.lane(lane);
        }

        if let Some(priority) = self.priority {
            options = options.priority(priority);
        }
        if let Some(key) = self.delay_key {
            options = options.delay_key(key);
        }
        if let Some(key) = self.unique_key {
            options = options.unique_key(key);
        }

        if let Some(parts) = self.parts.map(DumpedParts::read).transpose()?.or(ended) {
            options = options.raw_parts(parts);
        }
        if let Some(part) = self.part {
            options = options.raw_part(part.read()?);
        }

        Ok(Dumped {
            message: Message::new(payload).with(options),
            identity,
            expires_at: at(self.expires_at)?,
            latest_due_at: at(self.latest_due_at)?,
            attachment,
            is_bytes: self.body.is_none(),
            schema_version: self.schema_version,
        })
    }
}

/// Appends a line.
pub(super) fn put_line(out: &mut String, line: &impl Serialize) {
    let json = serde_json::to_string(line).expect("strings and numbers always serialise");
    output::push_as_ascii(out, &json);
    out.push('\n');
}

/// A parsed line of a dump.
pub(super) enum Read {
    Head(Head),
    Message(Box<Dumped>),
    /// The end mark, with the contracts of the payloads that were bytes.
    End(Vec<DumpedContract>),
}

/// Parses a dump line by line, and checks that it is complete. Several dumps may be concatenated.
#[derive(Debug)]
pub(super) struct Reader {
    /// The contract that encodes bodies, or the reason why there is none.
    encoder: Result<JsonContract, String>,
    /// The queue that the last header names.
    queue: String,
    /// Whether a message since the last header had bytes instead of a body.
    has_bytes: bool,
    /// Number of messages since the last header, or `None` between dumps.
    open: Option<u64>,
    /// The number of the last line.
    line: u64,
}

impl Reader {
    pub(super) fn new(encoder: Result<JsonContract, String>) -> Reader {
        Reader { encoder, queue: String::new(), has_bytes: false, open: None, line: 0 }
    }

    /// Parses a non-blank line. `keeps` selects the headers to keep, by name.
    pub(super) fn read(
        &mut self,
        number: u64,
        text: io::Result<String>,
        keeps: &mut dyn FnMut(&str) -> bool,
    ) -> Result<Read, Failure> {
        self.line = number;
        let wrong = |why: &str| {
            Failure::failed(format!("line {number} of the dump cannot be read: {}", excerpt(why)))
                .next_step("correct the line, or create a new dump")
        };
        let text = text.map_err(|error| match number {
            1 => wrong(&error.to_string()).next_step(
                "if the file is compressed, unpack it: `gzip -dc FILE | qwer-q queue load QUEUE`",
            ),
            _ => wrong(&error.to_string()),
        })?;
        let Some(count) = &mut self.open else { return self.begin(&text) };
        let error = match serde_json::from_str::<Entry>(&text) {
            Ok(entry) => {
                *count += 1;
                self.has_bytes |= entry.body.is_none();
                let payload = match (&entry.body, &entry.payload_base64) {
                    (Some(body), None) => self.encode(body)?,
                    (None, Some(text)) => BASE64
                        .decode(text)
                        .map_err(|error| wrong(&format!("payload_base64: {error}")))?,
                    _ => return Err(wrong("a message needs either `body` or `payload_base64`")),
                };
                return entry
                    .read(&self.queue, payload, keeps)
                    .map(|dumped| Read::Message(Box::new(dumped)))
                    .map_err(|why| wrong(&why));
            }
            Err(error) => error,
        };
        match serde_json::from_str::<End>(&text) {
            Ok(End { end_of_dump, mut contracts }) if end_of_dump == *count => {
                self.open = None;
                if !std::mem::take(&mut self.has_bytes) {
                    contracts.clear();
                } else if contracts.is_empty() {
                    contracts.push(DumpedContract::default());
                }
                Ok(Read::End(contracts))
            }
            Ok(End { end_of_dump, .. }) => Err(Failure::failed(format!(
                "the end mark in line {number} counts {end_of_dump} \
                    messages, but the dump has {count}"
            ))
            .next_step(
                "create a new dump; if you have added or removed lines on purpose, correct \
                 `end_of_dump`",
            )),
            Err(_) if error.is_eof() || text.contains("\"qwerq_dump\"") => Err(self.cut()),
            // The position is always in line 1 of this text.
            Err(_) => Err(wrong(&error.to_string().replace(" at line 1 column", " at column"))),
        }
    }

    fn encode(&self, body: &RawValue) -> Result<Vec<u8>, Failure> {
        let (why, remedy) = match &self.encoder {
            Ok(encoder) => match encoder.encode(body.get()) {
                Ok(payload) => return Ok(payload),
                Err(why) => (why, "convert the body to the queue's type, for example with jq"),
            },
            Err(why) => (why.clone(), "register the queue's contract, or dump without --bodies"),
        };
        let what = format!("the body in line {} of the dump cannot be encoded: {why}", self.line);
        Err(Failure::failed(what).next_step(remedy))
    }

    fn begin(&mut self, text: &str) -> Result<Read, Failure> {
        // Parse it as an object first, because serde would also accept an array as a header.
        match serde_json::from_str(text)
            .and_then(|object: Map<String, Value>| serde_json::from_value::<Head>(object.into()))
        {
            Ok(head @ Head { qwerq_dump: VERSION, .. }) => {
                self.open = Some(0);
                self.queue.clone_from(&head.queue);
                Ok(Read::Head(head))
            }
            found @ (Ok(Head { qwerq_dump: 0, .. }) | Err(_)) => {
                let why = found
                    .err()
                    .map(|error| excerpt(&error.to_string()).to_string())
                    .unwrap_or_default();
                let next = match text.trim_start().as_bytes() {
                    bytes if bytes.contains(&b'\r') => {
                        "its lines end in CR alone; save it with LF or CRLF"
                    }
                    [b'{'] => "each line must be one object; `jq -c .` converts the file",
                    [b'[', ..] => "each line must be one object; `jq -c '.[]'` converts the file",
                    [b'{', ..] => {
                        "create the file with `qwer-q queue dump QUEUE`; to publish plain \
                         payloads, use `qwer-q publish`"
                    }
                    _ => {
                        "give the file as `qwer-q queue dump QUEUE` wrote it: not compressed, and \
                         without lines from stderr"
                    }
                };
                Err(Failure::failed(format!("line {} is not a dump header", self.line))
                    .context(why)
                    .next_step(next))
            }
            Ok(Head { qwerq_dump, .. }) => Err(Failure::failed(format!(
                "the dump has format {qwerq_dump}, and this version reads format {VERSION}"
            ))
            .next_step("load it with the version of qwer-q that wrote it")),
        }
    }

    /// Checks that the input ended after a complete dump.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        match (self.line, self.open) {
            (0, _) => Err(Failure::failed("the input is empty")
                .next_step("pipe the output of `qwer-q queue dump QUEUE` to stdin")),
            (_, Some(_)) => Err(self.cut()),
            (_, None) => Ok(()),
        }
    }

    fn cut(&self) -> Failure {
        Failure::failed(format!(
            "the dump is cut off at line {}: its end mark is missing",
            self.line
        ))
        .next_step("copy the file again, or create a new dump")
    }
}
