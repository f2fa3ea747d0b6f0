//! Counts the entries of a JSON body before it is parsed, because a two-byte entry can take several
//! hundred bytes of memory.
//!
//! It is independent of routes, and does not validate the JSON. A front end counts every body, so a
//! new route needs no extra code.

use qwerq_broker::front_end::{ENTRY_MEMORY_BYTES, PUBLISH_HEADERS_MAX};
use qwerq_proto::{ErrorCode, PUBLISH_ITEMS_MAX, wire};

/// Maximum total entries of all arrays and objects in a body that is a single object.
const OBJECT_ENTRIES_MAX: usize = 100_000;

/// Maximum entries in a body that is an array of messages, and in a payload that a contract
/// converts.
const ENTRIES_MAX: usize = PUBLISH_HEADERS_MAX;

/// Memory overhead of each message in an array, including its result.
const MESSAGE_MEMORY_BYTES: u64 = 1 << 10;

/// Bodies up to this length are not counted, because they cannot hold enough entries to matter.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// The key of a payload. Its value stays text, unless a contract converts it.
const PAYLOAD_KEY: &[u8] = b"body";

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    /// Elements of the top-level array, or 0 if the body is not an array.
    elements: usize,
    /// Total entries of all arrays and objects. An empty array or object counts as one entry.
    entries: usize,
}

/// Checks a request body, and returns the memory needed to parse its entries.
///
/// # Errors
/// Returns `invalid-argument` if there are too many entries.
pub fn check_body(json: &[u8]) -> Result<u64, wire::Error> {
    let Counts { elements, entries } = count(json, Some(PAYLOAD_KEY));
    at_most(elements, PUBLISH_ITEMS_MAX, "the array", "send them in several requests")?;
    at_most(
        entries,
        if elements > 0 { ENTRIES_MAX } else { OBJECT_ENTRIES_MAX },
        "the body",
        "send them in several requests",
    )?;
    Ok(elements as u64 * MESSAGE_MEMORY_BYTES + entries as u64 * ENTRY_MEMORY_BYTES)
}

/// Like [`check_body`], for a body that is a single object without a JSON payload.
///
/// # Errors
/// Returns `invalid-argument` if there are too many entries.
pub fn check_object(json: &[u8]) -> Result<u64, wire::Error> {
    let entries = count(json, None).entries;
    at_most(entries, OBJECT_ENTRIES_MAX, "the body", "send them in several requests")?;
    Ok(entries as u64 * ENTRY_MEMORY_BYTES)
}

/// Checks a payload before its contract converts it.
pub(crate) fn check_payload(json: &[u8]) -> Result<(), wire::Error> {
    at_most(
        count(json, None).entries,
        ENTRIES_MAX,
        "the message",
        "send it as protobuf, with Content-Type: application/x-protobuf",
    )
}

fn at_most(entries: usize, max: usize, what: &str, advice: &str) -> Result<(), wire::Error> {
    if entries <= max {
        return Ok(());
    }
    Err(ErrorCode::InvalidArgument
        .with(format!("{what} has {entries} entries, at most {max} are allowed; {advice}"))
        .detail("limit", max))
}

/// Counts everything but the values of the key `skipped`.
fn count(json: &[u8], skipped: Option<&[u8]>) -> Counts {
    let mut counts = Counts::default();
    if json.len() <= UNCOUNTED_BYTES {
        return counts;
    }
    // `skipping` has the depth of the key whose value is being passed over.
    let mut at = 0;
    let mut depth = 0_usize;
    let mut skipping = None;
    let mut is_array = false;
    let mut last_string: &[u8] = &[];
    while let Some(&byte) = json.get(at) {
        at += 1;
        match byte {
            b'"' => {
                let start = at;
                while let Some(&byte) = json.get(at).filter(|byte| **byte != b'"') {
                    at += if byte == b'\\' { 2 } else { 1 };
                }
                last_string = json.get(start..at).unwrap_or_default();
                at += 1;
            }
            b':' if skipping.is_none() && Some(last_string) == skipped => skipping = Some(depth),
            b'[' | b'{' | b',' => {
                if byte == b',' {
                    skipping = skipping.filter(|of_key| *of_key < depth);
                } else {
                    is_array |= depth == 0 && byte == b'[';
                    depth += 1;
                }
                counts.entries += usize::from(skipping.is_none());
                counts.elements += usize::from(is_array && depth == 1);
            }
            b']' | b'}' => {
                depth = depth.saturating_sub(1);
                skipping = skipping.filter(|of_key| *of_key <= depth);
            }
            _ => {}
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_counted_outside_of_strings_and_payloads() {
        for (json, elements, entries) in [
            (r#"{"ids": ["a", "b,[\"{,", "c\\"], "max": 1}"#, 0, 5),
            (r#"{"body": {"a": [1, 2, 3]}, "headers": {"body": "x", "b": "y"}}"#, 0, 4),
            (r#"[{"body": [1, 2]}, {"payload_text": "body", "ids": [1, 2]}, 3]"#, 3, 8),
            ("\u{feff}[1, 2, \"never ends\\", 3, 3),
        ] {
            let padded = " ".repeat(UNCOUNTED_BYTES) + json;
            assert_eq!(
                count(padded.as_bytes(), Some(PAYLOAD_KEY)),
                Counts { elements, entries },
                "{json}"
            );
        }
    }
}
