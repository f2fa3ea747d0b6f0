//! Converts a payload to JSON for a person to read.
//!
//! Unlike protobuf's mapping, this form shows `false` and 0, and does not fail because of one value
//! that has no JSON form. `encode.rs` does the conversion.

use std::cell::{Cell, OnceCell};

use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _,
};

use super::encode::{self, Level};
use super::error::JsonError;
use super::scalar;
use super::tree::Json;

/// The maximum number of zeros added to one payload. They take no space in it, so a long list of
/// empty messages could otherwise expand without bounds.
const ZEROS_MAX: usize = 2_000;

/// A payload in readable form.
#[derive(Debug)]
pub struct Displayed {
    /// The payload, including the fields that are `false`, 0 or an enum's default.
    pub json: Json,
    /// Why a value has no JSON form, such as an `Any` of an unknown type. `json` then shows the
    /// value's own fields instead, and cannot be converted back to the payload.
    pub unmapped: Option<JsonError>,
}

/// Converts a payload for display.
///
/// # Errors
/// Fails if the payload does not match the type.
pub fn display(descriptor: &MessageDescriptor, payload: &[u8]) -> Result<Displayed, JsonError> {
    let viewer = Viewer { zeros_left: Cell::new(ZEROS_MAX), unmapped: OnceCell::new() };
    let json = encode::payload(descriptor, payload, Level::root(Some(&viewer)))?;
    Ok(Displayed { json, unmapped: viewer.unmapped.into_inner() })
}

/// The state of one conversion for display.
pub(super) struct Viewer {
    zeros_left: Cell<usize>,
    unmapped: OnceCell<JsonError>,
}

impl Viewer {
    /// Records the first value that has no JSON form.
    pub(super) fn note_unmapped(&self, error: JsonError) {
        self.unmapped.get_or_init(|| error);
    }

    /// Returns the booleans, numbers and enums that are absent only because they are zero. A field
    /// with presence that is unset has no value, and stays absent.
    pub(super) fn zeros(&self, message: &DynamicMessage) -> Vec<(FieldDescriptor, Json)> {
        let mut zeros = Vec::new();
        for field in message.descriptor().fields() {
            if self.zeros_left.get() == 0 {
                break;
            }
            let kind = field.kind();
            let has_zero = !matches!(kind, Kind::Message(_) | Kind::String | Kind::Bytes)
                && !field.is_list()
                && !field.supports_presence();
            if has_zero
                && !message.has_field(&field)
                && let Some(json) = scalar::json(&kind, &message.get_field(&field))
            {
                self.zeros_left.set(self.zeros_left.get() - 1);
                zeros.push((field, json));
            }
        }
        zeros
    }
}
