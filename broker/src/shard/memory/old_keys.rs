//! Keeps the idempotency keys that have outlasted their window within their share of the memory.
//!
//! They must never cause a refusal, so they give way before memory or the disk is short, but only
//! after the history of streams. The core chooses the keys, and an entry evicts them on every node.

use qwerq_core::Millis;

use crate::limits::{MEMORY_WARNING_PERCENT, OLD_KEYS_BYTES, OLD_KEYS_PERCENT};
use crate::shard::Shard;

/// When memory or the disk is short, the budget shrinks to this fraction. That is too little to
/// matter, and enough for the keys of quiet queues.
const SCARCE_DIVISOR: u64 = 64;

/// An eviction begins when less than this fraction of the budget is free, and frees twice as much.
const MARGIN_DIVISOR: u64 = 16;

/// The pause between two checks, and that between two steps of an eviction, in milliseconds.
const CHECK_INTERVAL_MS: Millis = 50;
const STEP_INTERVAL_MS: Millis = 2;

impl Shard {
    /// Returns when the old keys must next be compared with their budget.
    pub(in crate::shard) fn key_check_due(&self) -> Option<Millis> {
        let next_change = self.state.next_key_change()?;
        let threshold = threshold(self.old_key_budget());
        if self.state.key_bytes() <= threshold {
            return None;
        }
        let due = if self.state.old_key_bytes() > threshold { 0 } else { next_change };
        Some(due.max(self.leader.next_key_check))
    }

    /// Adds the entries that evict old keys, if those are about to exceed their budget.
    pub(in crate::shard) fn evict_old_keys(&mut self, now: Millis) {
        if self.key_check_due().is_none_or(|due| now < due) {
            return;
        }
        self.leader.next_key_check = now + STEP_INTERVAL_MS;
        // Keys that are gone count as old until they are freed.
        if self.state.evict_keys(now) {
            return;
        }

        let budget = self.old_key_budget();
        if self.state.old_key_bytes() <= threshold(budget) {
            self.leader.next_key_check = now + CHECK_INTERVAL_MS;
            return;
        }
        for body in self.state.plan_key_eviction(threshold(budget) - budget / MARGIN_DIVISOR) {
            self.log.push(now, body);
        }
    }

    /// Returns the memory that the old keys of all queues may take, in bytes.
    fn old_key_budget(&self) -> u64 {
        let ample = self.memory.limit.map_or(OLD_KEYS_BYTES, |it| it / 100 * OLD_KEYS_PERCENT);
        let room = match &self.memory.account {
            // Their text is on the disk.
            _ if self.is_nearly_full_without_history() => 0,
            Some(account) => {
                let others = account.used().saturating_sub(self.state.old_key_bytes());
                (account.limit() / 100 * MEMORY_WARNING_PERCENT).saturating_sub(others)
            }
            None => ample,
        };
        room.clamp(ample / SCARCE_DIVISOR, ample)
    }
}

/// Returns the memory of old keys above which an eviction begins.
fn threshold(budget: u64) -> u64 {
    budget - budget / MARGIN_DIVISOR
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::time::Instant;

    use prost::Message;
    use qwerq_proto::wire;

    use crate::session::Operation;
    use crate::shard::command::{Command, PublishCommand};
    use crate::shard::tests::{CLIENT, Stepped};

    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;

    /// Publishes a message for each key, and returns how many were duplicates.
    async fn duplicates(stepped: &mut Stepped, queue: &str, keys: Range<u32>) -> usize {
        let item = |key: u32| wire::PublishItem {
            idempotency_key: key.to_string(),
            ..wire::PublishItem::default()
        };
        let items = keys.map(item).collect();
        let publish = wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() };
        stepped.send(Command::Publish(PublishCommand::new(CLIENT, publish, None, Instant::now())));
        while stepped.turn() || stepped.is_silent() {}

        let ack = wire::PublishAck::decode(stepped.frames().await.remove(0).payload).unwrap();
        assert!(ack.results.iter().all(|result| result.error.is_none()));
        ack.results.iter().filter(|result| result.duplicate).count()
    }

    fn keys_last_ms(stepped: &Stepped, queue: &str) -> u64 {
        let queue = stepped.shard.state.queue_named(queue).unwrap();
        queue.keys_last_ms(stepped.shard.clock.now())
    }

    #[tokio::test]
    async fn a_key_lasts_a_day_by_default_and_five_minutes_in_a_fifo_queue() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        for (ms, expected) in
            [(0, [0, 0]), (4 * MINUTE, [1, 1]), (23 * HOUR, [1, 0]), (HOUR, [0, 0])]
        {
            stepped.shard.clock.skip(ms);
            let plain = duplicates(&mut stepped, "payments", 0..1).await;
            let fifo = duplicates(&mut stepped, "payments.fifo", 0..1).await;
            assert_eq!([plain, fifo], expected, "after another {ms} ms");
        }
    }

    #[tokio::test]
    async fn old_keys_stay_while_the_history_of_a_stream_can_give_way() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        duplicates(&mut stepped, "payments", 0..30_000).await;
        stepped.shard.clock.skip(HOUR);
        let options = wire::QueueOptions {
            mode: Some("stream".to_owned()),
            max_age_ms: Some(24 * HOUR),
            ..wire::QueueOptions::default()
        };
        let create =
            wire::QueueCreate { name: "events".to_owned(), options: Some(options), sets_up: false };
        stepped.send(Command::operation(CLIENT, Operation::QueueCreate(create)));
        let event = wire::PublishItem { payload: vec![0; 1 << 19].into(), ..Default::default() };
        for number in 0..32 {
            stepped.publish(number, "events", event.clone());
            while stepped.turn() {}
        }

        // Such a disk is nearly full with less than 32 MiB free. The stream can free 12 MiB.
        let evicts_with = |stepped: &mut Stepped, free_mib: u64| {
            stepped.shard.space.room.disk_bytes = 64 << 20;
            stepped.shard.space.room.disk_free = free_mib << 20;
            stepped.shard.key_check_due().is_some()
        };
        let room = stepped.shard.space.room;
        assert!(!evicts_with(&mut stepped, 22), "the history covers the shortage");
        assert!(evicts_with(&mut stepped, 10));

        stepped.shard.space.room = room;
        let replay = wire::GroupRequest {
            queue: "events".to_owned(),
            group: "replay".to_owned(),
            start_at: Some(wire::StartAt { at: Some(wire::start_at::At::Beginning(true)) }),
        };
        stepped.send(Command::operation(CLIENT, Operation::GroupCreate(replay)));
        while stepped.turn() {}
        assert_eq!(stepped.shard.state.largest_history().map(|(_, bytes)| bytes), None);
        assert!(!evicts_with(&mut stepped, 22), "the replayed stream is refused instead");
    }

    #[tokio::test]
    async fn the_queue_with_the_most_old_keys_loses_its_oldest_for_good() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        duplicates(&mut stepped, "payments", 0..100).await;
        for minute in 0..30 {
            stepped.shard.clock.skip(MINUTE);
            duplicates(&mut stepped, "clicks", minute * 1_000..(minute + 1) * 1_000).await;
        }
        stepped.shard.clock.skip(HOUR);

        stepped.turn();
        assert_eq!(keys_last_ms(&stepped, "clicks"), 24 * HOUR, "they fit into the budget");

        // A disk that is nearly full leaves 1 MiB, which holds 18,000 keys.
        stepped.shard.space.room.disk_free = 0;
        while let Some(due) = stepped.shard.key_check_due() {
            stepped.shard.clock.skip(due.saturating_sub(stepped.shard.clock.now()));
            stepped.shard.evict_old_keys(stepped.shard.clock.now());
            stepped.shard.commit().unwrap();
        }
        assert!((800_000..1 << 20).contains(&stepped.shard.state.old_key_bytes()));
        assert!(
            (HOUR + 14 * MINUTE..HOUR + 19 * MINUTE).contains(&keys_last_ms(&stepped, "clicks"))
        );
        assert_eq!(keys_last_ms(&stepped, "payments"), 24 * HOUR);

        drop(stepped);
        let mut stepped = Stepped::start(data.path());
        assert_eq!(duplicates(&mut stepped, "payments", 0..100).await, 100);
        assert_eq!(duplicates(&mut stepped, "clicks", 16_000..30_000).await, 14_000);
        assert_eq!(duplicates(&mut stepped, "clicks", 0..11_000).await, 0);
    }
}
