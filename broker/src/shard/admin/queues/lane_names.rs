//! Resolves the lane name in an operator's request. Lanes from enum or integer fields are stored by
//! number, but operators may use the enum value's name.

use qwerq_contracts::LaneField;
use qwerq_core::Queue;
use qwerq_core::controls::OwnLimits;
use qwerq_core::stored::key_hash;
use qwerq_proto::queue_option::given;
use qwerq_proto::wire::control::Change;
use qwerq_proto::{excerpt, wire};

use crate::shard::admin::Planner;

/// The maximum number of enum values that a note lists.
const LISTED_MAX: usize = 10;

impl Planner<'_> {
    /// Returns the request with its lane in stored form, and a note if that differs from the given
    /// name or no message can have it.
    pub(in crate::shard::admin) fn with_stored_lane(
        &self,
        request: &wire::Control,
    ) -> (wire::Control, Option<String>) {
        let (lane, note) = self.stored_lane(request).unzip();
        (wire::Control { lane: lane.or_else(|| request.lane.clone()), ..request.clone() }, note)
    }

    /// Converts a lane name as users write it to the form that the queue's messages store.
    pub(in crate::shard::admin) fn lane_of_messages(&self, queue: &Queue, name: &str) -> String {
        let contract = self.view.deps.registry.get(&queue.name);
        let lane = contract.and_then(|contract| {
            contract.active()?.contract.lane_field(&queue.options.lane_by).ok()?.lane_named(name)
        });
        lane.unwrap_or_else(|| name.to_owned())
    }

    /// Returns the stored lane and a note, or `None` if the request needs neither.
    fn stored_lane(&self, request: &wire::Control) -> Option<(String, String)> {
        let name = request.lane.as_deref()?;
        let queue = self.view.state.queue_named(&request.queue)?;
        let path = &queue.options.lane_by;
        let contract = self.view.deps.registry.get(&queue.name)?;
        let field = contract.active()?.contract.lane_field(path).ok()?;
        let lane = field.lane_named(name);
        let shown = excerpt(name);

        // An exception may be older than `lane_by`, and must stay removable.
        let removes = |lane: &str| self.removes_something(queue, request, lane);
        if removes(name) && !lane.as_deref().is_some_and(removes) {
            return None;
        }

        match lane {
            Some(lane) if lane == name => None,
            Some(lane) if lane.is_empty() => Some((
                lane,
                format!("`{shown}` is the unnamed lane, as is every message without `{path}`"),
            )),
            Some(lane) => Some((
                lane.clone(),
                format!("`{shown}` is lane {lane} in `qwer-q lane list {}`", queue.name),
            )),
            None => Some((
                name.to_owned(),
                format!(
                    "no new message has the lane `{shown}`: lanes come from `{path}`; {}",
                    advice(&field)
                ),
            )),
        }
    }

    /// Whether a request only ends a pause or removes overrides, and this lane has them.
    fn removes_something(&self, queue: &Queue, request: &wire::Control, lane: &str) -> bool {
        let controls = queue.controls(queue.group(&request.group).map(|group| group.id));
        let Some(exception) = controls.and_then(|controls| controls.lanes.get(&key_hash(lane)))
        else {
            return false;
        };
        match &request.change {
            Some(Change::Resume(_)) => exception.pause.holds(self.view.clock.now()),
            Some(Change::Update(changes)) => {
                exception.limits != OwnLimits::default()
                    && changes.set.as_ref().is_none_or(|set| given(set).is_empty())
            }
            Some(Change::Pause(_) | Change::Owner(_) | Change::Declare(_)) | None => false,
        }
    }
}

fn advice(field: &LaneField<'_>) -> String {
    let names: Vec<_> =
        field.values().take(LISTED_MAX).map(|(name, _)| excerpt(name).to_string()).collect();
    if names.is_empty() {
        "give a number".to_owned()
    } else {
        format!("give a value such as {}", names.join(", "))
    }
}
