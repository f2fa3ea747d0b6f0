//! The flow control steps of a scenario. `rules/flow.rs` lists them.

use qwerq_core::controls::{Control, GroupOptions, LaneException, OwnLimits, Pause};
use qwerq_core::dispatch::Obstacle;
use qwerq_core::stored::key_hash;
use qwerq_core::{Body, Priority, Properties, SessionId, SubscriptionKey};

use super::{QUEUE, Scenario, millis};

impl Scenario {
    pub(super) fn control(&mut self, words: &[&str]) {
        let own = self
            .queue("q")
            .and_then(|queue| queue.controls(Some(queue.group("g")?.id)))
            .map(|controls| controls.options);
        let own = own.unwrap_or_default();
        let most = |count: &str| OwnLimits {
            max_in_flight: Some(count.parse().expect("a number")),
            ..OwnLimits::default()
        };
        match words {
            ["stop", whom] => self.pause(whom, Pause::UNTIL_RESUMED),
            ["stop", whom, time] => self.pause(whom, Pause(self.now + millis(time))),
            ["resume", whom] => self.pause(whom, Pause::default()),
            ["limit", "g", count] => {
                self.set("g", Control::Options(GroupOptions { limits: most(count), ..own }))
            }
            ["limit", lane, count] => {
                self.set(
                    "g",
                    Control::Lane(LaneException {
                        name: (*lane).to_owned(),
                        limits: most(count),
                        pause: Pause::default(),
                    }),
                );
            }
            ["deliveries", count] => self.set(
                "g",
                Control::Options(GroupOptions { max_deliveries: count.parse().ok(), ..own }),
            ),
            ["backoff", time] => {
                self.set(
                    "g",
                    Control::Options(GroupOptions {
                        retry_backoff_ms: Some((millis(time), millis(time))),
                        ..own
                    }),
                );
            }
            ["roomy", session] => {
                let key = SubscriptionKey {
                    session: SessionId(session.parse().expect("a session")),
                    number: 1,
                };
                assert!(self.dispatch.credit(key, super::parse_bounds("x100")), "it is open");
            }
            ["adaptive"] => self.dispatch.adapt(self.newest),
            ["disk", names @ ..] => {
                self.on_disk = names.iter().map(|name| (*name).to_owned()).collect();
                self.dispatch.payloads_ready(QUEUE);
            }
            ["lookahead", bytes] => {
                self.dispatch.set_lookahead(bytes.parse().ok());
                self.dispatch.next_step();
            }
            ["blocked_lookahead", bytes] => {
                self.dispatch.set_blocked_lookahead(bytes.parse().expect("a number"))
            }
            ["unindex"] => {
                self.dispatch.free_index(&self.state, self.now, self.group(QUEUE, "g"));
                self.dispatch.next_step();
            }
            ["steps", looks] => self.dispatch.set_step(looks.parse().expect("a number")),
            ["blocked"] => self.seen.push(format!(
                "{} blocked",
                self.dispatch.group_stats(self.group(QUEUE, "g")).blocked_keys
            )),
            ["mark"] => self.seen.push("mark".to_owned()),
            _ => panic!("no step is called {words:?}"),
        }
    }

    fn pause(&mut self, whom: &str, pause: Pause) {
        match whom {
            "q" | "g" => self.set(whom, Control::Pause(pause)),
            lane => self.set(
                "g",
                Control::Lane(LaneException {
                    name: lane.to_owned(),
                    limits: OwnLimits::default(),
                    pause,
                }),
            ),
        }
    }

    fn set(&mut self, whose: &str, control: Control) {
        self.commit(Body::Controlled {
            queue: QUEUE,
            group: (whose != "q").then(|| self.group(QUEUE, whose).group),
            control,
        });
    }
}

/// Parses `a:A^9` into the name, and the properties with its lane and priority.
pub(super) fn parse_lane_and_priority(item: &str) -> (&str, Properties) {
    let (item, priority) = item.split_once('^').unwrap_or((item, "4"));
    let (name, lane) = item.split_once(':').unwrap_or((item, ""));
    let priority = priority.parse().ok().and_then(Priority::new).expect("a priority");
    (name, Properties { lane: key_hash(lane), priority, ..Properties::PLAIN })
}

/// Formats the numbers of a flow control obstacle.
pub(super) fn numbers(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::PausedByOperator { scope, remaining_ms: None } => format!(" {scope:?}"),
        Obstacle::PausedByOperator { scope, remaining_ms: Some(ms) }
        | Obstacle::OverRate { scope, remaining_ms: ms, .. } => {
            format!(" {scope:?} {ms}ms")
        }
        Obstacle::AtLimit { scope, in_flight, limit } => {
            format!(" {scope:?} {in_flight} of {limit}")
        }
        Obstacle::LowerPriority { ahead, .. } | Obstacle::OtherLanes { ahead, .. } => {
            format!(" {ahead}")
        }
        _ => String::new(),
    }
}
