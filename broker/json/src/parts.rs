//! A fan-in set, as shown on its waiting message and on its parts.

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{id_text, non_empty};

/// The parts that a message waits for.
#[derive(Debug, Serialize, ToSchema)]
pub struct Parts {
    /// The total number of parts.
    pub count: u32,
    /// Parts that were acknowledged.
    pub acknowledged: u32,
    /// Parts that were dead-lettered, dropped or expired.
    pub failed: u32,
    /// Parts that have not ended yet.
    pub missing: u32,
    /// The consumer group whose settlement ends a part. If absent, it is the oldest group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// If true, the message becomes a dead letter unless all parts are acknowledged. Absent means
    /// false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub require_success: Option<bool>,
}

impl From<&wire::Parts> for Parts {
    fn from(parts: &wire::Parts) -> Parts {
        let acknowledged = parts.acknowledged();
        let failed = parts.failed();
        let missing = parts.missing();
        Parts {
            count: parts.count,
            acknowledged,
            failed,
            missing,
            group: non_empty(parts.group.clone()),
            require_success: parts.require_success.then_some(true),
        }
    }
}

/// The result of releasing a set.
#[derive(Debug, Serialize, ToSchema)]
pub struct Released {
    /// The set at the time of its release.
    pub parts: Parts,
    /// Whether the message became a dead letter because the set required success. Otherwise the
    /// message is now due.
    pub dead_lettered: bool,
}

impl From<&wire::Parts> for Released {
    fn from(parts: &wire::Parts) -> Released {
        Released { parts: parts.into(), dead_lettered: parts.is_unmet() }
    }
}

/// The message that waits for a part.
#[derive(Debug, Serialize, ToSchema)]
pub struct Part {
    /// The queue of the waiting message. If absent, it is the part's own queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Its delay key.
    pub delay_key: String,
    /// Its id.
    pub id: String,
    /// The zero-based index of the part in its set.
    pub index: u32,
}

impl From<&wire::Part> for Part {
    fn from(part: &wire::Part) -> Part {
        Part {
            queue: non_empty(part.queue.clone()),
            delay_key: part.delay_key.clone(),
            id: id_text(&part.id),
            index: part.index,
        }
    }
}
