//! Consumer groups, lanes, and their pauses.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::controls::{InForce, filtered_group};
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::QueueOptions;
use crate::non_empty;

/// A consumer group, as it is now.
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
    /// Messages that consumers hold.
    pub in_flight: u64,
    /// Messages that are retrying: they wait for their next attempt.
    pub backing_off: u64,
    /// Its subscriptions and waiting fetches.
    pub consumers: u32,
    /// Ordering keys whose next message waits for the one before it.
    pub blocked_keys: u64,
    /// The options that a group can have, as they are in force.
    pub options: QueueOptions,
    /// The names of those whose value is the group's own.
    pub own_options: Vec<&'static str>,
    /// It gets no messages, because it or its queue is paused.
    pub paused: bool,
    /// The pauses that apply to it.
    pub pauses: Vec<Pause>,
    /// Its filter: it gets only messages whose payload matches this CEL expression.
    #[serde(rename = "where")]
    pub filter: Option<String>,
    /// Messages that did not match its filter, and were settled.
    pub filtered: u64,
    /// Messages that its filter could not evaluate since the broker's start. The group gets them.
    pub unevaluated: u64,
    /// Why its filter does not compile. The group then gets all messages.
    pub where_error: Option<String>,
    /// Only after a change of its filter: warnings about its effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
    /// Only after a seek: what it has done to messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<GroupEffect>,
}

impl Group {
    /// The groups of a queue, by name.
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

/// What a seek or the deletion of a group does to messages.
#[derive(Debug, Serialize, ToSchema)]
pub struct GroupEffect {
    /// Messages that the group has not settled and no longer gets.
    pub dropped: u64,
    /// Messages that leave the queue, because no group waits for them any more.
    pub removed: u64,
    /// Messages that the group has settled or skipped, and now gets.
    pub repeated: u64,
}

impl From<wire::Done> for GroupEffect {
    fn from(done: wire::Done) -> GroupEffect {
        GroupEffect { dropped: done.dropped(), removed: done.removed(), repeated: done.repeated() }
    }
}

/// A lane with its numbers. Delayed messages are not counted.
#[derive(Debug, Serialize, ToSchema)]
pub struct Lane {
    /// Empty: the unnamed lane.
    #[schema(example = "acme")]
    pub name: String,
    /// Messages that a group has neither settled nor leased.
    pub waiting: u64,
    /// Messages that consumers hold.
    pub in_flight: u64,
    /// How long the oldest of the waiting messages has waited.
    pub oldest_age_ms: Option<u64>,
    /// `max_in_flight` and `rate` as they are in force for this lane.
    pub options: QueueOptions,
    /// The names of those options that come from an exception.
    pub own_options: Vec<String>,
    /// The lane itself is paused.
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

/// A pause that has not ended.
#[derive(Debug, Serialize, ToSchema)]
pub struct Pause {
    /// The group that it was set for; null: it holds for all groups.
    pub group: Option<String>,
    /// When it ends; null: when somebody resumes.
    #[schema(format = DateTime)]
    pub until: Option<String>,
}

impl From<wire::Pause> for Pause {
    fn from(pause: wire::Pause) -> Pause {
        Pause { group: non_empty(pause.group), until: pause.until_ms.map(format_ms) }
    }
}
