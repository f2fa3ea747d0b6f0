//! The view model of a stored message. The payload is decoded with its contract. If that fails, the
//! page explains why, and shows text or a hex dump.
//!
//! A page fetches each contract version once.

use std::sync::Arc;

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use qwerq_broker::quantity;
use qwerq_core::MessageId;
use qwerq_json::id_text;
use qwerq_proto::{name, wire};
use qwerq_web::stored_types::StoredTypes;
use serde::Serialize;

use qwerq_contracts::Unknown;
use qwerq_contracts::json::{self, Displayed};
use qwerq_contracts::registry::ContractVersion;

use super::time::Time;
use super::visit::Visit;

/// Length of a payload preview in a list, in characters.
const GLIMPSE_CHARS: usize = 200;

/// Maximum length of an ordering key or a lane in a list, in characters.
const KEY_CHARS: usize = 24;

/// Maximum bytes in the hex dump of a binary payload.
const DUMP_BYTES: usize = 4 << 10;

/// A contract violation in a payload.
pub(super) struct ViolationView {
    pub(super) path: String,
    pub(super) text: String,
}

/// An option that a message was published with.
pub(super) struct MarkView {
    pub(super) name: &'static str,
    pub(super) value: String,
    /// The short label shown in lists. Empty for the ordering key, which is shown separately.
    pub(super) tag: String,
}

/// The view model of `message.html`.
pub(super) struct MessageView {
    pub(super) seq: u64,
    pub(super) id: String,
    pub(super) published: Time,
    pub(super) size: String,
    pub(super) contract: String,
    /// The ordering key, lane, priority and delay key, where set.
    pub(super) marks: Vec<MarkView>,
    /// The ordering key, truncated for lists.
    pub(super) key: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) glimpse: String,
    pub(super) body: String,
    /// The format of `body`: `json`, `text`, `bytes` for a hex dump, or `readable` for JSON that
    /// cannot be converted back to the payload.
    pub(super) form: &'static str,
    pub(super) violation: Option<ViolationView>,
    pub(super) note: Option<String>,
}

/// A contract version, with the descriptor that decodes its payloads.
#[derive(Clone)]
pub(super) struct LoadedContract {
    pub(super) version: Arc<ContractVersion>,
    /// `None` if the descriptor library rejects the type, in which case payloads have no JSON form.
    pub(super) message: Option<MessageDescriptor>,
}

/// A per-page cache of the contract versions of one queue's messages.
pub(super) struct PageContracts {
    queue: String,
    types: StoredTypes,
    /// Whether `active` has been looked up.
    has_active: bool,
    active: Option<LoadedContract>,
}

impl PageContracts {
    /// Creates the cache for `queue`.
    pub(super) fn of(queue: &str) -> PageContracts {
        PageContracts {
            queue: queue.to_owned(),
            types: StoredTypes::default(),
            has_active: false,
            active: None,
        }
    }

    /// Builds the view model of a message.
    pub(super) async fn view(
        &mut self,
        visit: &mut Visit,
        message: wire::Delivered,
    ) -> MessageView {
        let loaded = self.of_message(visit, &message).await;
        let owner = visit.broker().contracts().version_owner(&self.queue, (&message).into());
        if loaded.is_none() && owner.is_some_and(|owner| owner != self.source()) {
            let contract = format!("version {} of another queue", message.schema_version);
            return MessageView { contract, ..view(message, None) };
        }
        view(message, loaded.as_ref())
    }

    /// Returns the version that validated a message, or the active one if none has.
    pub(super) async fn of_message(
        &mut self,
        visit: &mut Visit,
        message: &wire::Delivered,
    ) -> Option<LoadedContract> {
        if message.schema_version == 0 {
            return self.active(visit).await.cloned();
        }
        visit.contract_of(&mut self.types, &self.queue, message).await
    }

    /// Returns the active version. Dead letters use that of their source queue.
    pub(super) async fn active(&mut self, visit: &mut Visit) -> Option<&LoadedContract> {
        if !self.has_active {
            self.active = visit.active_contract(self.source()).await;
            self.has_active = true;
        }
        self.active.as_ref()
    }

    fn source(&self) -> &str {
        self.queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(&self.queue)
    }
}

fn view(message: wire::Delivered, loaded: Option<&LoadedContract>) -> MessageView {
    let stated = message.schema_version;
    let shown = body(&message.payload, stated, loaded);
    MessageView {
        seq: message.seq,
        id: id_text(&message.id),
        published: Time::at(message.published_at_ms),
        size: quantity::bytes(message.payload.len() as u64),
        contract: match (stated, loaded) {
            (0, None) => "none".to_owned(),
            (0, Some(active)) => format!(
                "accepted without one, shown by the active version {}",
                active.version.version
            ),
            (version, None) => format!("version {version}, which no longer exists"),
            (version, Some(loaded)) => {
                format!("{}, version {version}", loaded.version.contract.message_type())
            }
        },
        marks: marks(&message),
        key: shortened(&message.ordering_key, KEY_CHARS),
        headers: message.headers.into_iter().map(|header| (header.name, header.value)).collect(),
        glimpse: glimpse(&shown.brief),
        body: shown.text,
        form: shown.form,
        violation: shown.violation,
        note: shown.note,
    }
}

fn marks(message: &wire::Delivered) -> Vec<MarkView> {
    let all = [
        ("Ordering key", "", message.ordering_key.clone()),
        ("Lane", "lane", message.lane.clone()),
        (
            "Priority",
            "priority",
            message.priority.map(|priority| priority.to_string()).unwrap_or_default(),
        ),
        ("Delay key", "delay key", message.delay_key.clone()),
        ("Unique key", "unique key", message.unique_key.clone()),
    ];
    let given = all.into_iter().filter(|(.., value)| !value.is_empty());
    let tag = |short: &str, value: &str| {
        if short.is_empty() {
            String::new()
        } else {
            format!("{short} {}", shortened(value, KEY_CHARS))
        }
    };
    given.map(|(name, short, value)| MarkView { name, tag: tag(short, &value), value }).collect()
}

struct Body {
    text: String,
    /// A compact form of `text`, for lists.
    brief: String,
    form: &'static str,
    violation: Option<ViolationView>,
    note: Option<String>,
}

/// Renders a payload as JSON using its contract. If that fails, it falls back to text or a hex
/// dump, with the reason.
fn body(payload: &[u8], stated: u32, loaded: Option<&LoadedContract>) -> Body {
    let raw = |violation, note| {
        let (text, form) = as_text_or_bytes(payload);
        Body { brief: text.clone(), text, form, violation, note }
    };
    if payload == qwerq_proto::mask::MASK.as_bytes() {
        let note = "The whole payload is masked, because it may contain a secret.";
        return raw(None, Some(note.to_owned()));
    }
    let Some(loaded) = loaded else { return raw(None, None) };
    if let Err(violation) = loaded.version.contract.validate_stored(payload, Unknown::Accept) {
        // With `stated` 0, the message was accepted without a contract. A mismatch with the one
        // registered later is then a note, not a violation.
        let note = format!(
            "It is not a {}: {}",
            loaded.version.contract.message_type(),
            violation.message
        );
        return match stated {
            0 => raw(None, Some(note)),
            _ => raw(Some(ViolationView { path: violation.path, text: violation.message }), None),
        };
    }

    let Some(message) = &loaded.message else {
        return raw(
            None,
            Some("The payload is valid, but its contract has no JSON form.".to_owned()),
        );
    };

    match json::display(message, payload) {
        Ok(Displayed { json, unmapped }) => Body {
            brief: json.to_string(),
            text: pretty(&json),
            form: if unmapped.is_some() { "readable" } else { "json" },
            violation: None,
            note: match unmapped {
                Some(error) => Some(format!("A value is shown as it is stored: {error}")),
                None => omission_note(message, payload),
            },
        },
        Err(error) => raw(None, Some(format!("It cannot be represented as JSON: {error}"))),
    }
}

/// Returns a note if the payload has data that its JSON lacks, which an edit would remove.
fn omission_note(descriptor: &MessageDescriptor, payload: &[u8]) -> Option<String> {
    let omitted = json::omitted(descriptor, payload);
    Some(format!(
        "The JSON omits data that the contract does not define, such as {}.",
        omitted.first()?
    ))
}

/// Returns the text that a search matches against: the payload's JSON if the contract decodes it,
/// and otherwise its bytes as text.
pub(super) fn searched(payload: &[u8], loaded: Option<&LoadedContract>) -> String {
    let descriptor = loaded.and_then(|loaded| loaded.message.as_ref());
    match descriptor.and_then(|descriptor| json::display(descriptor, payload).ok()) {
        Some(Displayed { json, unmapped: None }) => json.to_string(),
        // Text inside an unknown `Any` appears only in the bytes.
        Some(Displayed { json, .. }) => format!("{json}\n{}", String::from_utf8_lossy(payload)),
        None => String::from_utf8_lossy(payload).into_owned(),
    }
}

fn pretty(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("a JSON value serialises")
}

/// Returns a text payload unchanged, and any other as a hex dump of its first bytes, along with the
/// format.
pub(super) fn as_text_or_bytes(payload: &[u8]) -> (String, &'static str) {
    let is_text = |text: &&str| {
        !text
            .chars()
            .any(|character| character.is_control() && !matches!(character, '\n' | '\r' | '\t'))
    };
    match std::str::from_utf8(payload).ok().filter(is_text) {
        Some(text) => (text.to_owned(), "text"),
        None => (dump(payload), "bytes"),
    }
}

fn dump(payload: &[u8]) -> String {
    let mut lines: Vec<String> = payload
        .chunks(16)
        .take(DUMP_BYTES / 16)
        .enumerate()
        .map(|(line, bytes)| {
            let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            let text: String = bytes
                .iter()
                .map(|byte| if byte.is_ascii_graphic() { char::from(*byte) } else { '.' })
                .collect();
            format!("{:06x}  {:<47}  {text}", line * 16, hex.join(" "))
        })
        .collect();
    if payload.len() > DUMP_BYTES {
        lines.push(format!("and {} more", quantity::bytes((payload.len() - DUMP_BYTES) as u64)));
    }
    lines.join("\n")
}

/// Returns a one-line preview of `text`.
pub(super) fn glimpse(text: &str) -> String {
    let line: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    shortened(&line, GLIMPSE_CHARS)
}

fn shortened(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Parses a message's id.
pub(super) fn parse_id(text: &str) -> Option<Bytes> {
    text.parse::<MessageId>().ok().map(|id| Bytes::copy_from_slice(&id.0))
}
