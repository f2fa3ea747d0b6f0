//! Keeps the idempotency keys of all queues within their memory budget.

use qwerq_core::KeyMemory;

use crate::shard::Shard;

impl Shard {
    /// Updates the level of free key memory that admission uses.
    pub(super) fn update_key_memory(&mut self) {
        let budget = self.deps.config.key_memory;
        if self.state.key_memory(budget) == KeyMemory::Low {
            // A refused publish writes no entry, so nothing else may evict the expired keys.
            self.state.evict_keys(self.clock.now());
        }
        self.leader.pending.key_memory = self.state.key_memory(budget);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use prost::Message;
    use qwerq_proto::wire;

    use super::*;
    use crate::config::Config;
    use crate::shard::tests::Stepped;

    /// Publishes with a key, and returns the name of the error.
    async fn refusal(stepped: &mut Stepped, queue: &str) -> Option<String> {
        let idempotency_key = "order-1".to_owned();
        stepped.publish(1, queue, wire::PublishItem { idempotency_key, ..Default::default() });
        while stepped.turn() {}
        let frame = stepped.frames().await.remove(0);
        let mut ack = wire::PublishAck::decode(frame.payload).expect("a PUBLISH_ACK");
        ack.results.remove(0).error.map(|error| error.name)
    }

    #[tokio::test]
    async fn keys_of_one_queue_do_not_block_the_keys_of_another() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let config = Config { key_memory: 10, ..Config::clone(&stepped.shard.deps.config) };
        stepped.shard.deps.config = Arc::new(config);

        assert_eq!(refusal(&mut stepped, "clicks").await, None);
        assert_eq!(refusal(&mut stepped, "payments").await, None);
        assert_eq!(stepped.shard.leader.pending.key_memory, KeyMemory::Low);

        // Old keys stop counting although their queues are idle.
        stepped.shard.clock.skip(300_000);
        assert_eq!(refusal(&mut stepped, "orders").await, None);
        assert_eq!(stepped.shard.leader.pending.key_memory, KeyMemory::Ample);
    }
}
