//! Sorts the entries of the maps in a payload. Many encoders write them in random order, so equal
//! messages can have different bytes.

use std::ops::Range;

use crate::Contract;
use crate::raw_fields::{RawFields, RawValue};
use crate::validator::tables::{FieldKind, Tables};

/// Maps that are nested deeper than this stay as they are.
const DEPTH_MAX: u32 = 32;

impl Contract {
    /// Returns the payload with the entries of each map sorted by their bytes. All other bytes keep
    /// their order.
    #[must_use]
    pub fn with_sorted_maps(&self, payload: &[u8]) -> Vec<u8> {
        let mut sorted = payload.to_vec();
        sort_maps(self.tables(), 0, &mut sorted, DEPTH_MAX);
        sorted
    }
}

fn sort_maps(tables: &Tables, message: u32, bytes: &mut [u8], depth: u32) {
    let mut entries: Vec<Range<usize>> = Vec::new();
    let mut end = 0;
    loop {
        let start = end;
        let mut fields = RawFields::new(&bytes[start..]);
        let Some(raw) = fields.next() else { break };
        end = bytes.len() - fields.rest().len();

        let field = tables.find_field(message, raw.number).map(|index| tables.field(index));
        let (Some(field), RawValue::Bytes(value)) = (field, raw.value) else { continue };
        let value = end - value.len()..end;
        if field.kind == FieldKind::Message && depth > 0 {
            sort_maps(tables, field.target, &mut bytes[value], depth - 1);
        }
        if field.map {
            entries.push(start..end);
        }
    }

    for adjacent in entries.chunk_by(|entry, next| entry.end == next.start) {
        let mut sorted: Vec<&[u8]> = adjacent.iter().map(|entry| &bytes[entry.clone()]).collect();
        sorted.sort_unstable();
        let sorted = sorted.concat();
        bytes[adjacent[0].start..][..sorted.len()].copy_from_slice(&sorted);
    }
}
