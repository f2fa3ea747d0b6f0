//! The controls that operators set on a queue or group. The narrowest setting applies. A lane of
//! `None` means the whole group.

use std::collections::BTreeMap;

use qwerq_core::controls::{Control, GroupOptions, LaneException, Limits};
use qwerq_core::stored::key_hash;
use qwerq_core::{Applied, GroupId, Millis, QueueId};

use super::group::Idle;
use super::{Group, Model, Queue};

/// The last of each kind of [`Control`].
#[derive(Default)]
pub(crate) struct Controls {
    paused_until: Millis,
    options: GroupOptions,
    pub(crate) lanes: BTreeMap<u64, LaneException>,
}

impl Model {
    pub(super) fn control(
        &mut self,
        id: QueueId,
        group: Option<GroupId>,
        control: &Control,
    ) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let controls = match group {
            None => {
                queue.reset_idle_times();
                &mut queue.controls
            }
            Some(group) => {
                let Some(group) = queue.groups.get_mut(&group) else { return Applied::Nothing };
                group.idle = Idle::Unknown;
                &mut group.controls
            }
        };
        match control {
            Control::Pause(pause) => controls.paused_until = pause.0,
            Control::Options(options) => controls.options = *options,
            Control::Lane(lane) => {
                controls.lanes.insert(key_hash(&lane.name), lane.clone());
            }
        }
        queue.forget_other_rates();
        Applied::Controlled(id, group)
    }
}

impl Queue {
    pub(super) fn limits(&self, group: &Group, lane: Option<u64>) -> Limits {
        let options = &self.options;
        let own = group.controls.options;
        let (narrowest_first, max_in_flight, rate, burst) = match lane {
            None => {
                ([Some(own.limits), None, None], options.max_in_flight, options.rate, options.burst)
            }
            Some(lane) => {
                let exception = |controls: &Controls| {
                    controls.lanes.get(&lane).map(|exception| exception.limits)
                };
                let all =
                    [exception(&group.controls), exception(&self.controls), Some(own.lane_limits)];
                (all, options.lane_max_in_flight, options.lane_rate, options.lane_burst)
            }
        };
        let set = || narrowest_first.iter().flatten();
        Limits {
            max_in_flight: set().find_map(|own| own.max_in_flight).unwrap_or(max_in_flight),
            rate: set().find_map(|own| own.rate).unwrap_or(rate),
            burst: set().find_map(|own| own.burst).unwrap_or(burst),
        }
    }

    /// Returns the limits of a group, of a lane without an exception, and of each lane with one.
    pub(super) fn all_limits(&self, group: &Group) -> Vec<Limits> {
        let named =
            self.controls.lanes.keys().chain(group.controls.lanes.keys()).copied().map(Some);
        [None, Some(key_hash("any other"))]
            .into_iter()
            .chain(named)
            .map(|lane| self.limits(group, lane))
            .collect()
    }

    pub(super) fn has_limits(&self, group: &Group) -> bool {
        !self.options.lane_by.is_empty()
            || self
                .all_limits(group)
                .iter()
                .any(|limits| limits.max_in_flight != 0 || limits.rate.is_some())
    }

    /// The queue's pause or the group's, whichever is longer.
    pub(super) fn paused_until(&self, group: &Group, lane: Option<u64>) -> Millis {
        let until = |controls: &Controls| match lane {
            None => controls.paused_until,
            Some(lane) => controls.lanes.get(&lane).map_or(0, |exception| exception.pause.0),
        };
        until(&self.controls).max(until(&group.controls))
    }

    pub(super) fn max_deliveries(&self, group: &Group) -> u32 {
        group.controls.options.max_deliveries.unwrap_or(self.options.max_deliveries)
    }

    pub(super) fn retry_backoff_ms(&self, group: &Group) -> (u64, u64) {
        group
            .controls
            .options
            .retry_backoff_ms
            .unwrap_or((self.options.retry_backoff_first_ms, self.options.retry_backoff_max_ms))
    }
}
