//! A fan-in set, as shown on its waiting message and on its parts.

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{id_text, non_empty};

/// The parts that a message waits for.
#[derive(Debug, Serialize, ToSchema)]
pub struct Parts {
    /// How many there are.
    pub count: u32,
    /// Those that were acknowledged.
    pub acknowledged: u32,
    /// Those that became dead letters, were dropped or expired.
    pub failed: u32,
    /// Those that have not ended.
    pub missing: u32,
    /// The group that ends a part. Absent: the oldest one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The message becomes a dead letter unless all parts are acknowledged. Absent: false.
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
    /// The set required success, so its message became a dead letter. Otherwise the message is due.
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
    /// Its queue. Absent: that of the part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Its delay key.
    pub delay_key: String,
    /// Its id.
    pub id: String,
    /// Which of its parts this is, from 0.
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
