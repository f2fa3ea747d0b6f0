//! Detects `consume | publish`, `peek | publish` and `queue dump | publish`. Their lines are
//! envelopes, which describe messages, but `publish` treats each as a payload.
//!
//! A user may really want to store such lines, so envelopes that the queue accepts cause only a
//! warning. If it refuses all of them, the command stops reading, because `consume` acknowledges
//! every line that is read.

use serde_json::{Map, Value};

use super::Encoder;
use crate::failure::Failure;
use crate::input::reading;
use crate::output;

/// How many envelopes in a row the queue may refuse if its contract has their fields. One of them
/// may merely have an invalid value.
const REFUSED_IN_A_ROW_MAX: u32 = 10;

const REMEDY: &str = "move messages with `qwer-q queue dump QUEUE | qwer-q queue load QUEUE`";

/// What a line of the input is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Payload,
    Envelope,
    /// An envelope that begins the input, and has fields that the contract lacks.
    UnfitEnvelope,
}

/// Finds the envelopes among the lines of the input.
#[derive(Debug, Default)]
pub(super) struct Detector {
    /// Whether the first line was an envelope. `None` before that line.
    begins_with_envelope: Option<bool>,
}

impl Detector {
    /// Classifies the next line, and warns if the input begins with an envelope. `is_encoded` is
    /// whether the line could be encoded.
    pub(super) fn kind(&mut self, line: &str, is_encoded: bool, encoder: &Encoder) -> Kind {
        // Do not parse ordinary input twice.
        if is_encoded && self.begins_with_envelope == Some(false) {
            return Kind::Payload;
        }

        let is_first = self.begins_with_envelope.is_none();
        let envelope = parse(line);
        self.begins_with_envelope.get_or_insert(envelope.is_some());
        let Some(mut fields) = envelope else { return Kind::Payload };
        if !is_first {
            return Kind::Envelope;
        }

        output::note(format!(
            "warning: the input looks like the output of `peek`, `consume` or `queue dump`, and \
             each whole line becomes a payload; {REMEDY}"
        ));
        // Null is valid for every field that the contract has.
        fields.values_mut().for_each(|value| *value = Value::Null);
        if is_encoded || encoder.payload(&Value::Object(fields).to_string()).is_ok() {
            Kind::Envelope
        } else {
            Kind::UnfitEnvelope
        }
    }
}

/// Decides when refused envelopes stop the command.
#[derive(Debug, Default)]
pub(super) struct Guard {
    refused_in_a_row: u32,
    /// Whether the queue has accepted an envelope. The refused ones are then ordinary invalid lines.
    has_accepted_envelope: bool,
}

impl Guard {
    /// Notes an accepted line. Once that is an envelope, no later refusal stops the command.
    pub(super) fn accepted(&mut self, kind: Kind) {
        self.refused_in_a_row = 0;
        self.has_accepted_envelope |= kind == Kind::Envelope;
    }

    /// Notes a line that the queue will never accept.
    ///
    /// # Errors
    /// Fails if the command must stop. It continues if the input is a file or has ended, because
    /// reading the rest then acknowledges nothing.
    pub(super) fn refused(&mut self, line: u64, kind: Kind) -> Result<(), Failure> {
        if kind == Kind::Payload || self.has_accepted_envelope {
            return Ok(());
        }
        self.refused_in_a_row = self.refused_in_a_row.saturating_add(1);
        let is_hopeless =
            kind == Kind::UnfitEnvelope || self.refused_in_a_row >= REFUSED_IN_A_ROW_MAX;
        if !is_hopeless || reading::is_stdin_finite() {
            return Ok(());
        }

        Err(Failure::failed(format!(
            "stopped at line {line}, because the queue refuses these envelopes, and `consume` \
             acknowledges each message that it writes"
        ))
        .next_step(REMEDY))
    }
}

/// Returns the fields of a line if it is an envelope.
fn parse(line: &str) -> Option<Map<String, Value>> {
    if !line.contains("\"queue\"") {
        return None;
    }
    let object: Map<String, Value> = serde_json::from_str(line).ok()?;
    let is_envelope = object.contains_key("qwerq_dump")
        || ["id", "queue", "headers", "published_at"].iter().all(|key| object.contains_key(*key));
    is_envelope.then_some(object)
}
