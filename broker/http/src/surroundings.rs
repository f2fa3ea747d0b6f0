//! Facts about a queue that the shard's figures do not have: its responders, and its recent refusals.

use std::collections::HashMap;
use std::sync::Arc;

use qwerq_broker::front_end::Broker;
use qwerq_broker::metrics::QueueStats;
use qwerq_contracts::registry::Registry;

/// What is known of one queue besides its figures.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Beside {
    /// Messages that became dead letters in the last ten seconds.
    pub(crate) dead_lettered_lately: u64,
    /// Messages that it has refused in the last ten minutes.
    pub(crate) refused_lately: u64,
    /// The number of responders. `None`: the contract has no reply type, and there is no responder.
    pub(crate) responders: Option<u64>,
}

/// The same of all queues, at one moment.
#[derive(Default)]
pub(crate) struct Surroundings {
    registry: Arc<Registry>,
    refused: HashMap<String, u64>,
    responders: HashMap<String, u64>,
}

impl Surroundings {
    /// Collects the current facts.
    pub(crate) fn of(broker: &Broker) -> Surroundings {
        let mut responders = HashMap::new();
        for (_, queue, ..) in broker.responders() {
            *responders.entry(queue).or_default() += 1;
        }
        Surroundings { registry: Arc::clone(broker.contracts()), refused: broker.metrics().publishes_refused_lately(), responders }
    }

    /// The facts about `queue`.
    pub(crate) fn beside(&self, queue: &QueueStats, dead_lettered_lately: u64) -> Beside {
        let can_be_called = || {
            let contract = self.registry.get(&queue.name).filter(|_| queue.schema_version != 0);
            contract.is_some_and(|contract| contract.active().is_some_and(|active| active.contract.reply_type().is_some()))
        };
        let responders = self.responders.get(&*queue.name).copied().or_else(|| can_be_called().then_some(0));
        Beside { dead_lettered_lately, refused_lately: self.refused.get(&*queue.name).copied().unwrap_or(0), responders }
    }
}
