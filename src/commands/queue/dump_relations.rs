//! The fan-in fields of a dump file. `dump_file.rs` has the rest of a message's line.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq::MessageId;
use qwerq_json::id_text;
use qwerq_proto::parts::{
    ACKNOWLEDGED_HEADER, COUNT_HEADER, FAILED_HEADER, MISSING_HEADER, PARTS_MAX,
};
use qwerq_proto::wire;
use serde::{Deserialize, Serialize};

/// The parts that a message waits for.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DumpedParts {
    count: u32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    group: String,
    #[serde(default)]
    ended_base64: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    require_success: bool,
}

impl DumpedParts {
    pub(super) fn new(parts: wire::Parts) -> DumpedParts {
        DumpedParts {
            count: parts.count,
            group: parts.group,
            ended_base64: BASE64.encode(parts.ended),
            require_success: parts.require_success,
        }
    }

    pub(super) fn read(self) -> Result<wire::Parts, String> {
        let ended =
            BASE64.decode(self.ended_base64).map_err(|error| format!("ended_base64: {error}"))?;
        Ok(wire::Parts {
            require_success: self.require_success,
            ..restored(self.count, self.group, ended)
        })
    }
}

/// The message that waits for a part.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DumpedPart {
    /// The queue of the waiting message. If empty, it is the queue that the part is loaded into.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    queue: String,
    delay_key: String,
    id: String,
    index: u32,
}

impl DumpedPart {
    pub(super) fn new(part: wire::Part) -> DumpedPart {
        DumpedPart {
            id: id_text(&part.id),
            queue: part.queue,
            delay_key: part.delay_key,
            index: part.index,
        }
    }

    pub(super) fn read(self) -> Result<wire::Part, String> {
        let id: MessageId =
            self.id.parse().map_err(|error| format!("id of the waiting message: {error}"))?;
        Ok(wire::Part {
            queue: self.queue,
            delay_key: self.delay_key,
            index: self.index,
            id: id.as_bytes().to_vec().into(),
        })
    }
}

/// Removes the fan-in headers of a released message, and returns the parts from which the broker
/// recreates them.
pub(super) fn take_headers(
    headers: &mut Vec<(String, String)>,
) -> Result<Option<wire::Parts>, String> {
    let mut take = |wanted: &str| {
        headers
            .iter()
            .position(|(name, _)| name == wanted)
            .map(|at| headers.remove(at).1.parse::<u32>().ok())
    };
    match [COUNT_HEADER, ACKNOWLEDGED_HEADER, FAILED_HEADER, MISSING_HEADER].map(&mut take) {
        [None, None, None, None] => Ok(None),
        [Some(Some(count)), Some(Some(acknowledged)), Some(Some(failed)), _]
            if count <= PARTS_MAX && acknowledged.saturating_add(failed) <= count =>
        {
            let mut ended = vec![0; count.div_ceil(4) as usize];
            for index in 0..acknowledged + failed {
                ended[index as usize / 4] |=
                    (1 + u8::from(index >= acknowledged)) << (index % 4 * 2);
            }
            Ok(Some(restored(count, String::new(), ended)))
        }
        _ => Err(format!(
            "the headers {COUNT_HEADER}, {ACKNOWLEDGED_HEADER} and {FAILED_HEADER} are \
             inconsistent"
        )),
    }
}

/// Builds a restored set. `ended` is never empty, which is how the broker tells it from a new one.
fn restored(count: u32, group: String, ended: Vec<u8>) -> wire::Parts {
    wire::Parts {
        count,
        group,
        ended: if ended.is_empty() { vec![0] } else { ended }.into(),
        require_success: false,
    }
}
