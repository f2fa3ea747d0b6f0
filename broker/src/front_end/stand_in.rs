//! A broker without a shard, for the unit tests of front ends.

use std::sync::Arc;

use super::Broker;
use crate::config::Config;
use crate::metrics::{QueueStats, Stats};
use crate::net::{Phase, Shared};
use crate::shard::Command;

/// A broker that stores nothing. It answers [`Broker::stats`], but no session requests.
#[derive(Debug)]
pub struct StandIn(Arc<Shared>);

impl StandIn {
    /// A broker that is starting, and reports `queues`.
    #[must_use]
    pub fn new(config: Config, queues: Vec<QueueStats>) -> StandIn {
        let (commands, inbox) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for command in inbox {
                if let Command::Query(query) = command {
                    let in_flight = queues.iter().map(|queue| queue.in_flight).sum();
                    query.answer_with(Stats {
                        queues: queues.clone(),
                        in_flight,
                        ..Stats::default()
                    });
                }
            }
        });
        StandIn(Arc::new(Shared::in_tests(config, commands)))
    }

    /// The handle that a front end gets.
    #[must_use]
    pub fn broker(&self) -> Broker {
        Broker::new(Arc::clone(&self.0))
    }

    /// Moves the broker on to a later phase.
    pub fn advance_to(&self, phase: Phase) {
        self.0.lifecycle.advance_to(phase);
    }
}
