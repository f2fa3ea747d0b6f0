//! Defers the sync for acks that nothing is waiting on. They stay in the batch until a publish
//! needs a sync, or for at most [`HELD_MAX`].
//!
//! A held ack is not applied, so no client sees a change that a crash could undo. Dispatch reports
//! whether a message is waiting on it. Clusters never hold acks.

use std::time::Duration;

use crate::config::Durability;
use crate::runtime;
use crate::shard::Shard;

/// How long an ack waits for another entry. docs/operations/guarantees.md documents this value.
const HELD_MAX: Duration = Duration::from_millis(5);

/// The number of held acks that justifies a sync of their own.
const ACKS_MAX: u64 = 64;

impl Shard {
    /// Whether this turn leaves its batch open for a later turn to commit.
    pub(super) fn holds_acks(&mut self) -> bool {
        let since = self.leader.acks_held_since.take();
        if since.is_some_and(|since| runtime::since(since) >= HELD_MAX)
            || !self.has_only_idle_acks()
        {
            return false;
        }
        self.leader.acks_held_since = since.or_else(|| Some(runtime::now()));
        true
    }

    /// How long until the held acks are committed.
    pub(in crate::shard) fn until_acks_are_due(&self) -> Option<Duration> {
        self.leader.acks_held_since.map(|since| HELD_MAX.saturating_sub(runtime::since(since)))
    }

    /// Whether the batch holds only a few acks, and no reply or message waits for them.
    fn has_only_idle_acks(&self) -> bool {
        let Some(mut acks) = self.log.only_settlements() else { return false };
        self.leader.replies.is_empty()
            && self.leader.first_seqs.is_empty()
            && self.in_cluster.is_none()
            && self.deps.config.durability == Durability::Fsync
            && !self.stopping
            && self.payloads.damages.is_empty()
            && self.log.settlements() < ACKS_MAX
            && !acks.any(|(group, seqs)| {
                self.leader.dispatch.waits_for_settlement(&self.state, group, seqs)
            })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use qwerq_proto::{Opcode, wire};

    use crate::shard::Command;
    use crate::shard::tests::{CLIENT, Stepped};

    /// Returns a shard with `count` messages of one ordering key, one turn after the first message
    /// was acknowledged.
    async fn after_an_ack(data: &std::path::Path, count: u32, confirm: bool) -> Stepped {
        let mut stepped = Stepped::start_durable(data);
        let item =
            wire::PublishItem { ordering_key: "k".to_owned(), ..wire::PublishItem::default() };
        (0..count).for_each(|number| stepped.publish(number, "q", item.clone()));
        stepped.send(Command::Consume(
            CLIENT,
            Box::new(wire::Consume { queue: "q".to_owned(), ..wire::Consume::default() }),
        ));
        let delivered = loop {
            run_until_idle(&mut stepped);
            if let Some(frame) = stepped
                .frames()
                .await
                .into_iter()
                .find(|frame| frame.opcode == Opcode::Message as u8)
            {
                break wire::Deliver::decode(frame.payload).expect("a MESSAGE").messages.remove(0);
            }
        };
        let settle = wire::Settle {
            lease_ids: vec![delivered.lease_id],
            confirm,
            ..wire::Settle::default()
        };
        stepped.send(Command::Settle(CLIENT, Opcode::Ack, settle));
        stepped.turn();
        stepped
    }

    fn run_until_idle(stepped: &mut Stepped) {
        while stepped.turn()
            || !stepped.shard.leader.pipeline.is_empty()
            || !stepped.shard.log.is_empty()
        {}
    }

    fn stored(stepped: &Stepped) -> u64 {
        stepped.shard.state.queue_named("q").expect("it was made").stored_messages()
    }

    #[tokio::test]
    async fn held_ack_commits_with_the_next_publish_or_after_its_timeout() {
        for publishes in [1, 0] {
            let data = tempfile::tempdir().expect("a folder");
            let mut stepped = after_an_ack(data.path(), 1, false).await;
            assert_eq!((stored(&stepped), stepped.shard.log.settlements()), (1, 1), "it is held");
            (0..publishes).for_each(|_| stepped.publish(9, "q", wire::PublishItem::default()));
            stepped.turn();
            assert!(publishes == 0 || stepped.shard.log.is_empty(), "one batch has both");
            run_until_idle(&mut stepped);
            assert_eq!((stored(&stepped), stepped.shard.until_acks_are_due()), (publishes, None));
        }
    }

    #[tokio::test]
    async fn an_ack_is_not_held_if_a_confirmation_or_the_next_message_of_its_key_waits() {
        for (count, confirm) in [(1, true), (2, false)] {
            let data = tempfile::tempdir().expect("a folder");
            assert!(
                after_an_ack(data.path(), count, confirm).await.shard.log.is_empty(),
                "{count} messages"
            );
        }
    }
}
