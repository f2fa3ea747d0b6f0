//! Consumer groups, lanes, and their pauses.

use qwerq_proto::controls::{InForce, filtered_group};
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::QueueOptions;
use crate::non_empty;

/// The current state of a consumer group.
#[derive(Debug, Serialize, ToSchema)]
pub struct Group {
    /// Its name.
    #[schema(example = "billing")]
    pub name: String,
    /// The `owner` of the qwerq.toml that declares it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The first position that the group has not settled.
    pub ack_floor: u64,
    /// Its backlog: the messages that it has not settled.
    pub lag: u64,
    /// Messages leased to consumers.
    pub in_flight: u64,
    /// Messages in backoff, waiting for their next attempt.
    pub backing_off: u64,
    /// The number of subscriptions and waiting fetches.
    pub consumers: u32,
    /// Ordering keys whose next message is blocked by an earlier one.
    pub blocked_keys: u64,
    /// The effective values of the per-group options.
    pub options: QueueOptions,
    /// The names of the options that the group overrides.
    pub own_options: Vec<&'static str>,
    /// Whether delivery is paused, for this group or for the whole queue.
    pub paused: bool,
    /// The pauses that apply to it.
    pub pauses: Vec<Pause>,
    /// The group's filter, a CEL expression. The group receives only messages whose payload matches
    /// it.
    #[serde(rename = "where")]
    pub filter: Option<String>,
    /// Messages that did not match its filter, and were settled, since its last replay.
    pub filtered: u64,
    /// Messages on which the filter could not be evaluated since the broker started. They become
    /// dead letters of the group.
    pub unevaluated: u64,
    /// The filter's compile error, if any. The group then receives no messages.
    pub where_error: Option<String>,
    /// Warnings about the effect of a new filter or of a seek. Present only after such a change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
    /// The effect of a seek on messages. Present only after a seek.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<GroupEffect>,
}

impl Group {
    /// Returns the groups of a queue, sorted by name.
    #[must_use]
    pub fn all(queue: &wire::QueueInfo, controls: &wire::Controls) -> Vec<Group> {
        let group = |group: &wire::GroupInfo| {
            let wire::GroupInfo {
                name,
                ack_floor,
                lag,
                in_flight,
                backing_off,
                consumers,
                blocked_keys,
                owner,
            } = group.clone();
            let InForce { options, own: own_options, pauses } = InForce::of(queue, controls, &name);
            let options = options.into();
            let paused = !pauses.is_empty();
            let pauses = pauses.into_iter().map(Pause::from).collect();
            let set = filtered_group(controls, &name).cloned().unwrap_or_default();
            Group {
                name,
                owner: non_empty(owner),
                ack_floor,
                lag,
                in_flight,
                backing_off,
                consumers,
                blocked_keys,
                options,
                own_options,
                paused,
                pauses,
                filter: non_empty(set.filter),
                filtered: set.filtered,
                unevaluated: set.unevaluated,
                where_error: non_empty(set.filter_error),
                notes: Vec::new(),
                effect: None,
            }
        };
        queue.groups.iter().map(group).collect()
    }
}

/// The effect on messages of seeking or deleting a group.
#[derive(Debug, Serialize, ToSchema)]
pub struct GroupEffect {
    /// Unsettled messages that the group will no longer receive.
    pub dropped: u64,
    /// Messages removed from the queue because no group needs them any more.
    pub removed: u64,
    /// Settled or skipped messages that the group will now receive.
    pub repeated: u64,
    /// In the preview of a filter: the harms for which the broker would refuse it without `force`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub harms: Vec<crate::Harm>,
    /// Warnings about the effect of a seek. Present only in a preview; after a seek, they are the
    /// group's `notes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
}

impl From<wire::Done> for GroupEffect {
    fn from(done: wire::Done) -> GroupEffect {
        GroupEffect {
            dropped: done.dropped(),
            removed: done.removed(),
            repeated: done.repeated(),
            harms: Vec::new(),
            notes: done.warnings.iter().map(|warning| format!("warning: {warning}")).collect(),
        }
    }
}

/// A lane and its message counts. Delayed messages are not counted.
#[derive(Debug, Serialize, ToSchema)]
pub struct Lane {
    /// The name of the lane, or an empty string for the unnamed lane.
    #[schema(example = "acme")]
    pub name: String,
    /// Messages that a group has neither settled nor leased.
    pub waiting: u64,
    /// Messages leased to consumers.
    pub in_flight: u64,
    /// How long the oldest of the waiting messages has waited.
    pub oldest_age_ms: Option<u64>,
    /// The effective `max_in_flight` and `rate` of this lane.
    pub options: QueueOptions,
    /// The names of the options that an exception for this lane overrides.
    pub own_options: Vec<String>,
    /// Whether the lane itself is paused.
    pub paused: bool,
    /// The pauses that apply to it.
    pub pauses: Vec<Pause>,
}

impl From<wire::Lane> for Lane {
    fn from(lane: wire::Lane) -> Lane {
        Lane {
            name: lane.name,
            waiting: lane.waiting,
            in_flight: lane.in_flight,
            oldest_age_ms: lane.oldest_age_ms,
            options: lane.options.unwrap_or_default().into(),
            own_options: lane.own_options,
            paused: !lane.pauses.is_empty(),
            pauses: lane.pauses.into_iter().map(Pause::from).collect(),
        }
    }
}

/// An active pause.
#[derive(Debug, Serialize, ToSchema)]
pub struct Pause {
    /// The paused group, or null if the pause applies to all groups.
    pub group: Option<String>,
    /// When the pause ends, or null if it lasts until it is resumed.
    #[schema(format = DateTime)]
    pub until: Option<String>,
}

impl From<wire::Pause> for Pause {
    fn from(pause: wire::Pause) -> Pause {
        Pause { group: non_empty(pause.group), until: pause.until_ms.map(format_ms) }
    }
}
