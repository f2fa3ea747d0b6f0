//! Collects the shard-wide gauges. `inspect/stats.rs` adds the statistics of each queue.

use crate::metrics::{ClockStep, GroupsOf, Stats};
use crate::shard::Shard;
use crate::shard::format::written_format;

impl Shard {
    /// Returns the shard's statistics, with one page of queues starting after the name `after`.
    pub(crate) fn stats(&self, groups_of: GroupsOf, after: &str) -> Stats {
        let count = self.state.queue_count();
        let mut stats = Stats {
            in_flight: self.leader.dispatch.in_flight(),
            credit: self.leader.dispatch.free_credit(),
            outbox_bytes: self
                .sessions
                .iter()
                .map(|(_, session)| session.outbox.waiting_bytes())
                .sum(),
            tail_bytes: self.payloads.tail_bytes(),
            journal_bytes: self.journal_bytes(),
            store_bytes: self.space.room.map_used,
            store_bytes_max: self.space.room.map_bytes,
            disk_free_bytes: self.space.room.disk_free,
            last_backup_ms: self.leader.last_backup.at_ms(&self.state),
            storage_full: self.space.is_low(),
            dead_letters_without_room: self.dead_letters_without_room(),
            has_delayed_without_room: self.has_delayed_without_room(),
            storage_nearly_full: self.space.room.is_nearly_low(),
            memory: self.memory.stats(),
            clock_step: self.clock_step(),
            awaited_queues: self.awaited_queues(),
            data_format: written_format(&self.state).0,
            at_ms: self.clock.wall(),
            all_queues: count,
            ..Stats::default()
        };
        self.view().add_queue_stats(&mut stats, groups_of, after);
        stats
    }

    /// Returns the recent step of the clock. A cluster reports the skew between its nodes instead.
    fn clock_step(&self) -> Option<ClockStep> {
        let (at, forward_ms) = self.clock.recent_step().filter(|_| self.in_cluster.is_none())?;
        Some(ClockStep { at_ms: self.clock.wall_at(at), forward_ms })
    }

    fn journal_bytes(&self) -> u64 {
        let of_cluster =
            || self.in_cluster.as_ref().map(|in_cluster| in_cluster.link.journal_bytes());
        self.log.journal_bytes().or_else(of_cluster).unwrap_or_default()
    }
}
