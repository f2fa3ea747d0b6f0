//! What a broker that has nothing against it answers.

use qwerq_proto::Opcode;
use serde_json::{Map, Value, json};

use crate::connection::Received;

/// The answer to a frame: its opcode and fields; nothing for what wants no answer.
pub(crate) fn to(frame: &Received) -> Option<(Opcode, Map<String, Value>)> {
    let said = &frame.fields;
    let confirmed = said.get("confirm") == Some(&Value::Bool(true));
    let settled = || json!({"settled": said["lease_ids"].as_array().map_or(0, Vec::len)});
    let (opcode, fields) = match frame.opcode {
        Opcode::Publish => (
            Opcode::PublishAck,
            json!({"durability": "DURABILITY_FSYNC", "results": results(said)}),
        ),
        Opcode::Consume => {
            let group =
                said["group"].as_str().filter(|group| !group.is_empty()).unwrap_or("default");
            (
                Opcode::ConsumeAck,
                json!({"subscription": said["subscription"], "group": group, "visibility_timeout_ms": 60_000}),
            )
        }
        Opcode::Ack | Opcode::Nack | Opcode::Reject | Opcode::Release if confirmed => {
            (Opcode::Settled, settled())
        }
        Opcode::ExtendVisibility if confirmed => (Opcode::ExtendVisibilityAck, settled()),
        Opcode::Unsubscribe => {
            (Opcode::SubscriptionEnded, json!({"subscription": said["subscription"]}))
        }
        Opcode::Fetch => (Opcode::Fetched, json!({})),
        Opcode::QueueInfo | Opcode::QueueCreate => {
            (Opcode::QueueInfoResponse, json!({"name": said["name"]}))
        }
        Opcode::Call => (
            Opcode::Error,
            json!({"code": 2004, "name": "no-responders", "message": "nobody serves the queue"}),
        ),
        _ if frame.request_id.is_some() => (Opcode::Done, json!({})),
        _ => return None,
    };
    match fields {
        Value::Object(fields) => Some((opcode, fields)),
        _ => None,
    }
}

/// One result for each item of a PUBLISH.
fn results(publish: &Map<String, Value>) -> Value {
    let count = publish["items"].as_array().map_or(0, Vec::len);
    (0..count).map(|seq| json!({"id": format!("message-{seq}"), "seq": seq})).collect()
}
