//! Flow control, in the seeds that use it: lanes and priorities of messages, limits of queues, and
//! the controls that operators set.

use qwerq_core::controls::{Control, GroupOptions, LaneException, OwnLimits, Pause};
use qwerq_core::options::Mode;
use qwerq_core::stored::key_hash;
use qwerq_core::{Body, Priority, Properties, QueueId, QueueOptions, Rate};

use super::World;

const LANES: [&str; 7] = ["", "acme", "bolt", "cora", "dune", "echo", "flux"];

/// The features that a seed uses. Each is chosen independently, so some seeds have none and some
/// have only one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Flow {
    lanes: bool,
    priorities: bool,
    limits: bool,
}

impl World {
    pub(super) fn choose_flow(&mut self) {
        if !self.dice.one_in(3) {
            self.flow = Flow {
                lanes: !self.dice.one_in(4),
                priorities: self.dice.one_in(2),
                limits: !self.dice.one_in(3),
            };
        }
    }

    /// The first lanes are the busiest.
    fn any_lane(&mut self) -> &'static str {
        let among = if self.dice.one_in(2) { 3 } else { LANES.len() };
        self.dice.pick(&LANES[..among]).expect("three or more")
    }

    /// The lane and the priority of a new message.
    pub(super) fn any_lane_and_priority(&mut self, queue: QueueId) -> Properties {
        let mut properties = Properties::PLAIN;
        if self.model.queues[&queue].options.mode == Mode::Queue {
            if self.flow.lanes {
                properties.lane = key_hash(self.any_lane());
            }
            if self.flow.priorities && self.dice.one_in(3) {
                properties.priority = Priority::new(*self.dice.pick(&[0, 3, 5, 9]).expect("four"))
                    .expect("at most 9");
            }
        }
        self.covered.with_lane_or_priority += u64::from(properties.has_lane_or_priority());
        properties
    }

    fn any_rate(&mut self) -> Option<Rate> {
        let rates = [
            (1, 1),
            (1, 700),
            (2, 1_000),
            (3, 50),
            (5, 3_000),
            (150, 1_000),
            (250, 60_000),
            (7, 2),
            (50_000, 1_000),
        ];
        let (count, span_ms) = *self.dice.pick(&rates).expect("nine");
        self.dice.one_in(3).then_some(Rate { count, span_ms })
    }

    fn any_burst(&mut self) -> u32 {
        if self.dice.one_in(3) { self.dice.within_u32(1, 6) } else { 0 }
    }

    fn any_max_in_flight(&mut self) -> u64 {
        if self.dice.one_in(3) {
            self.dice.within(1, 4) * if self.large { 50 } else { 1 }
        } else {
            0
        }
    }

    pub(super) fn with_any_limits(&mut self, options: QueueOptions) -> QueueOptions {
        if !self.flow.limits || self.dice.one_in(3) {
            return options;
        }
        let max_in_flight = 2 * self.any_max_in_flight();
        let lane_max_in_flight = self.any_max_in_flight();

        // No lane reaches this limit. It makes the queue count its lanes, and an invariant compares
        // the counts with the messages.
        let lane_max_messages = lane_max_in_flight * 1_000_000;
        let options =
            QueueOptions { burst: self.any_burst(), lane_burst: self.any_burst(), ..options };
        QueueOptions {
            max_in_flight,
            rate: self.any_rate(),
            lane_max_in_flight,
            lane_rate: self.any_rate(),
            lane_max_messages,
            ..options
        }
    }

    fn any_own_limits(&mut self) -> OwnLimits {
        let max_in_flight = self.any_max_in_flight();
        let rate = self.any_rate();
        OwnLimits {
            max_in_flight: self.dice.one_in(2).then_some(max_in_flight),
            rate: self.dice.one_in(2).then_some(rate),
            burst: self.dice.one_in(3).then(|| self.any_burst()),
        }
    }

    fn any_pause(&mut self) -> Pause {
        match self.dice.below(8) {
            0 => Pause::UNTIL_RESUMED,
            1..4 => Pause(self.now + self.dice.below(3_000)),
            _ => Pause::default(),
        }
    }

    /// Occasionally sets a control on a group or its queue.
    pub(super) fn control(&mut self) {
        if !self.flow.limits || !self.dice.one_in(12) {
            return;
        }
        let Some(key) = self.any_group() else { return };
        let group = (!self.dice.one_in(3)).then_some(key.group);
        let control = match self.dice.below(4) {
            0 => Control::Pause(self.any_pause()),
            1 if group.is_some() => Control::Options(GroupOptions {
                limits: self.any_own_limits(),
                lane_limits: self.any_own_limits(),
                max_deliveries: self.dice.one_in(2).then(|| self.dice.within_u32(1, 4)),
                retry_backoff_ms: self
                    .dice
                    .one_in(2)
                    .then(|| (self.dice.below(500), self.dice.below(2_000))),
                visibility_timeout_ms: None,
            }),
            _ => Control::Lane(LaneException {
                name: self.any_lane().to_owned(),
                limits: self.any_own_limits(),
                pause: self.any_pause(),
            }),
        };
        trace!(self, "control {:?}, {group:?}: {control:?}", key.queue);
        self.enter(Body::Controlled { queue: key.queue, group, control });
        self.covered.controls += 1;
    }

    /// Ends all limits and pauses.
    pub(super) fn lift_limits(&mut self) {
        let mut bodies = Vec::new();
        for (&queue, found) in self.model.queues.iter().filter(|_| self.flow.limits) {
            let options = QueueOptions {
                max_in_flight: 0,
                rate: None,
                lane_max_in_flight: 0,
                lane_rate: None,
                ..found.options.clone()
            };
            bodies.push(Body::QueueUpdated { queue, options });
            for (group, controls) in found
                .groups
                .iter()
                .map(|(id, group)| (Some(*id), &group.controls))
                .chain([(None, &found.controls)])
            {
                let lanes = controls.lanes.values().map(|lane| LaneException {
                    name: lane.name.clone(),
                    ..LaneException::default()
                });
                let controls = lanes.map(Control::Lane).chain([
                    Control::Pause(Pause::default()),
                    Control::Options(GroupOptions::default()),
                ]);
                bodies.extend(controls.map(|control| Body::Controlled { queue, group, control }));
            }
        }
        for body in bodies {
            self.enter(body);
        }
    }
}
