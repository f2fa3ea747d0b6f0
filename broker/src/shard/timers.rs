//! The table of timers, which lists every reason for the shard to take a turn although no command
//! has arrived.
//!
//! Each row defines when a timer is due, and what the turn does for it. A timer's state stays in
//! the module of its subject. To add a timer, add a row to [`TIMERS`]. Times come from
//! `runtime.rs`, so the simulation controls them.

use std::time::Duration;

use qwerq_core::{Body, Millis};
use qwerq_storage::store::Write;

use super::audit::denials::until_denials_due;
use super::context::RequestContext;
use super::delivery::failed_attempts::FailureReport;
use super::records::SettleDetails;
use super::waiting::Reason;
use super::{Fault, Shard};
use crate::clock::wall_clock;
use crate::cluster::LEASE_POLL_INTERVAL;
use crate::limits::LEADER_HEARTBEAT;
use crate::system::past;

/// When a timer is due.
enum Due {
    /// Immediately, because the last turn left work.
    Now,
    /// At this logical time.
    At(Millis),
    /// After this duration.
    In(Duration),
}

/// The work of a timer. Every turn calls the function, so the function itself must check whether
/// anything is due.
enum Action {
    /// Only wakes the shard.
    Wake,
    /// At [`Stage::Start`].
    Start(fn(&mut Shard) -> Result<(), Fault>),
    /// At [`Stage::Batch`].
    Batch(fn(&mut Shard, Millis) -> Result<(), Fault>),
    /// At [`Stage::End`].
    End(fn(&mut Shard) -> Result<(), Fault>),
}

/// A place in the turn where timers run.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    /// Before the shard waits for commands.
    Start,
    /// After the commands and before the commit, at this logical time. Entries that a timer adds go
    /// into this turn's batch.
    Batch(Millis),
    /// After the deliveries. A follower's turn has only this stage.
    End,
}

/// How long the shard may wait for a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timeout {
    /// It must not wait, because it has work left.
    Busy,
    /// It may wait for this duration, or indefinitely if `None`.
    Idle(Option<Duration>),
}

/// A reason to take a turn.
struct Timer {
    /// Returns `None` if the timer is not set.
    due: fn(&Shard) -> Option<Due>,
    action: Action,
}

/// All timers, in the order in which they run.
#[expect(clippy::unit_arg, reason = "`Ok(..)` around a call that cannot fail keeps its row short")]
const TIMERS: &[Timer] = &[
    // Dead letters are to be copied for their handlers. It runs before anything can remove them.
    Timer {
        due: |shard| shard.has_handler_work().then_some(Due::Now),
        action: Action::Start(Shard::serve_handlers),
    },
    // A group's filter has messages to evaluate.
    Timer {
        due: |shard| shard.leader.dispatch.has_to_filter().then_some(Due::Now),
        action: Action::Start(|shard| Ok(shard.leader.filters.begin_turn())),
    },
    // A request waits until its large reply fits.
    Timer {
        due: |shard| shard.leader.large_replies.until_next_try().map(Due::In),
        action: Action::Start(|shard| Ok(shard.retry_large_replies())),
    },
    // A job has steps left.
    Timer {
        due: |shard| (!shard.leader.jobs.is_empty()).then_some(Due::Now),
        action: Action::Start(Shard::run_jobs),
    },
    // The history of streams is to be evicted.
    Timer {
        due: |shard| shard.leader.history_eviction.has_work().then_some(Due::Now),
        action: Action::Start(Shard::evict_history),
    },
    // Records are to be evicted.
    Timer {
        due: |shard| shard.leader.eviction.has_work().then_some(Due::Now),
        action: Action::Start(Shard::evict_records),
    },
    // The last turn has postponed fetches, or one waits until its group is sorted.
    Timer {
        due: |shard| {
            (shard.leader.fetches.are_postponed() || shard.leader.waiting.has(Reason::Sorting))
                .then_some(Due::Now)
        },
        action: Action::Start(|shard| {
            shard.leader.replies.extend(shard.leader.fetches.take_postponed());
            shard.resume(Reason::Sorting)
        }),
    },
    // A shard with leases takes turns regularly, to detect a pause before it lets them expire.
    Timer {
        due: |shard| shard.until_pause_check().map(Due::In),
        action: Action::Batch(|shard, now| Ok(shard.detect_pause(now))),
    },
    Timer { due: |_| None, action: Action::End(|shard| Ok(shard.arm_pause_detector())) },
    // Deliveries are in transit. It runs before the next timer, which would let their leases
    // expire.
    Timer {
        due: |shard| shard.leader.transits.next_check.map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.check_transits(now))),
    },
    // A deadline of the core's dispatch: a lease, a backoff, a time to live, or retention.
    Timer {
        due: |shard| shard.leader.dispatch.next_deadline().map(Due::At),
        action: Action::Batch(|shard, now| {
            shard.leader.dispatch.set_disk_nearly_full(shard.space.is_nearly_low());
            for proposal in shard.leader.dispatch.tick(&shard.state, now) {
                shard.note_failure(&proposal, FailureReport::TIMEOUT);
                shard.propose_with(now, proposal, SettleDetails::error("the lease ran out"));
            }
            Ok(())
        }),
    },
    // Settlements have waited for a lease of their key run, which has ended.
    Timer {
        due: |shard| shard.leader.dispatch.has_due_settlements().then_some(Due::Now),
        action: Action::Batch(|shard, now| Ok(shard.settle_held(now))),
    },
    // Leases of long jobs are to be stored, or stored ones released.
    Timer {
        due: |shard| shard.leader.dispatch.claimable_due().map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.store_claimable(now))),
    },
    // Postponed dead letters can be written now.
    Timer {
        due: |shard| shard.may_resume_dead_letters().then_some(Due::Now),
        action: Action::Batch(|shard, now| Ok(shard.resume_dead_letters(now))),
    },
    // Consumers wait until their queue is ready.
    Timer {
        due: |shard| shard.leader.early.next_check.map(Due::At),
        action: Action::Batch(Shard::serve_early_requests),
    },
    // A waiting fetch times out.
    Timer {
        due: |shard| shard.leader.fetches.next_deadline().map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.expire_fetches(now))),
    },
    // Newly seen clients are to be stored.
    Timer {
        due: |shard| shard.leader.clients.stored.until_due().map(Due::In),
        action: Action::Batch(|shard, now| Ok(shard.note_clients(now))),
    },
    // The refusal counts are to be written to the audit trail.
    Timer {
        due: |shard| until_denials_due(&shard.deps, &shard.clock).map(Due::In),
        action: Action::Batch(|shard, _| Ok(shard.write_denials())),
    },
    // A delayed message is due.
    Timer {
        // While a batch moves due messages, its commit wakes the shard.
        due: |shard| {
            let due = shard
                .leader
                .more_due
                .then_some(Due::Now)
                .or_else(|| shard.state.next_due().map(Due::At));
            due.filter(|_| shard.may_move_due() && shard.has_room_for(Write::Move))
        },
        action: Action::Batch(Shard::fall_due),
    },
    // The search for sets that cannot complete takes its next step.
    Timer {
        due: |shard| shard.leader.stuck_sets.next_step().map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.leader.stuck_sets.step(&shard.state, now))),
    },
    // A schedule is due, or retries its publish.
    Timer {
        due: |shard| shard.next_schedule().map(Due::At),
        action: Action::Batch(|shard, _| Ok(shard.run_schedules())),
    },
    // Old idempotency keys may exceed their budget.
    Timer {
        due: |shard| shard.key_check_due().map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.evict_old_keys(now))),
    },
    // The leader checks whether every member reads the newest data format.
    Timer {
        due: |shard| shard.gate_check_due().map(Due::At),
        action: Action::Batch(|shard, now| Ok(shard.check_gate(now))),
    },
    Timer { due: |_| None, action: Action::End(|shard| Ok(shard.follow_format())) },
    // A backup may send its next part, or has to end.
    Timer {
        due: |shard| shard.leader.backups.until_due().map(Due::In),
        action: Action::Batch(|shard, _| Ok(shard.serve_backup())),
    },
    // The last turn left deliverable messages.
    Timer { due: |shard| shard.leader.frames.has_more.then_some(Due::Now), action: Action::Wake },
    // Acks have waited long enough for the sync of another entry.
    Timer { due: |shard| shard.until_acks_are_due().map(Due::In), action: Action::Wake },
    // A drain begins, or has run out of time.
    Timer {
        due: |shard| shard.drain_due().map(Due::At),
        action: Action::End(Shard::continue_drain),
    },
    // The journal is to be synced, in the durability mode `interval` or for a lease.
    Timer {
        due: |shard| shard.syncs.until_due(shard.deps.config.durability).map(Due::In),
        action: Action::End(Shard::sync_if_due),
    },
    // The memory is to be measured. It runs before the next timer, which depends on the result.
    Timer {
        due: |shard| shard.memory.until_due().map(Due::In),
        action: Action::End(|shard| Ok(shard.measure_memory_if_due())),
    },
    // A checkpoint is to begin.
    Timer {
        due: |shard| shard.checkpoints.until_due().map(Due::In),
        action: Action::End(Shard::checkpoint_if_due),
    },
    // A token expires.
    Timer {
        due: |shard| shard.deps.tokens.until_next_end().map(Due::In),
        action: Action::End(|shard| Ok(shard.admin(RequestContext::BROKER).expire_tokens())),
    },
    // The first token was created or the last one revoked, so the marker file must be updated.
    Timer {
        due: |shard| shard.token_mark.is_stale(&shard.state).then_some(Due::Now),
        action: Action::End(|shard| Ok(shard.token_mark.follow(&shard.state))),
    },
    // The free space is to be checked.
    Timer {
        due: |shard| shard.until_space_check().map(Due::In),
        action: Action::End(Shard::check_space_if_due),
    },
    // A history interval ends, or its pass over the queues continues.
    Timer {
        due: |shard| {
            shard
                .until_history_due()
                .map(|time| if time.is_zero() { Due::Now } else { Due::In(time) })
        },
        action: Action::End(|shard| Ok(shard.sample_history())),
    },
    // A leader with proposals in flight checks that a quorum still follows it.
    Timer {
        due: |shard| shard.leader.pipeline.oldest_proposal().map(|_| Due::In(LEADER_HEARTBEAT)),
        action: Action::Wake,
    },
    // A follower has committed entries left to apply.
    Timer { due: |shard| shard.has_entries_left().then_some(Due::Now), action: Action::Wake },
    // A node that was elected checks whether it may begin to serve.
    Timer {
        due: |shard| shard.is_elected_but_follows().then_some(Due::In(LEASE_POLL_INTERVAL)),
        action: Action::Wake,
    },
];

impl Shard {
    /// How long the shard may wait until the first timer is due.
    pub(super) fn next_timeout(&self) -> Timeout {
        let follows = self.is_follower();
        let mut at = None;
        let mut after = None;
        for Timer { due, action } in TIMERS {
            // A follower does not run these stages. Their timers would stay due, and it would never
            // sleep.
            if follows && matches!(action, Action::Start(_) | Action::Batch(_)) {
                continue;
            }
            match due(self) {
                None => {}
                Some(Due::Now) => return Timeout::Busy,
                Some(Due::At(time)) => at = earlier(at, time),
                Some(Due::In(time)) => after = earlier(after, time),
            }
        }
        // One reading of the clock serves all logical times.
        Timeout::Idle(at.map_or(after, |at| earlier(after, self.clock.until(at))))
    }

    /// Runs the timers of one stage of the turn.
    pub(super) fn run_timers(&mut self, stage: Stage) -> Result<(), Fault> {
        for timer in TIMERS {
            match (&timer.action, stage) {
                (Action::Start(run), Stage::Start) | (Action::End(run), Stage::End) => run(self)?,
                (Action::Batch(run), Stage::Batch(now)) => run(self, now)?,
                _ => {}
            }
        }
        Ok(())
    }
}

fn earlier<T: Ord + Copy>(known: Option<T>, time: T) -> Option<T> {
    Some(known.map_or(time, |known| known.min(time)))
}

impl Shard {
    /// Detects that the wall clock was set, and adds the new offset to the batch.
    pub(super) fn follow_wall_clock(&mut self) {
        // A skip between the readings of the two clocks would look like a step.
        if !past::behind().is_zero() {
            return;
        }
        let now = self.clock.now();
        let wall = wall_clock();
        if let Some(in_cluster) = &self.in_cluster {
            let link = &in_cluster.link;
            self.clock.follow_majority(now, link.time.outvoting_wall(wall, &link.lease));
        }
        if let Some(ahead_ms) = self.clock.follow(now, wall) {
            tracing::info!(ahead_ms, "the wall clock was set; leases and delays are not affected");
            self.log.push(now, Body::WallClock { ahead_ms });
        }
    }
}

#[cfg(test)]
mod tests {
    use qwerq_proto::wire;

    use super::*;
    use crate::shard::tests::Stepped;

    #[test]
    fn the_next_timeout_is_that_of_the_first_timer() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(1, "orders", wire::PublishItem::default());
        while stepped.turn() {}
        let waits = |stepped: &Stepped| match stepped.shard.next_timeout() {
            Timeout::Idle(Some(time)) => time,
            other => panic!("a checkpoint is to come, and no work is left: {other:?}"),
        };
        stepped.shard.checkpoints.hurry(Duration::from_secs(5));
        assert!(
            waits(&stepped) <= Duration::from_secs(5),
            "the checkpoint comes before the known clients"
        );

        stepped.publish(
            2,
            "orders",
            wire::PublishItem { delay_ms: Some(3_600_000), ..wire::PublishItem::default() },
        );
        while stepped.turn() {}
        assert!(
            waits(&stepped) <= Duration::from_secs(1),
            "the shard reads the logical clock each second while a message is delayed"
        );

        stepped.shard.leader.more_due = true;
        assert_eq!(stepped.shard.next_timeout(), Timeout::Busy);
    }
}
