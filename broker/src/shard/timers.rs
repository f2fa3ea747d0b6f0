//! The table of timers: everything that makes the shard take a turn although no command has arrived.
//!
//! A row says when a timer is due, and what the turn does for it. The state behind a timer stays with its subject. To add a timer, add a
//! variant to [`Timer`] and to [`Timer::ALL`], and give it a row. Times come from `runtime.rs`, so the simulation controls them.

use std::time::Duration;

use qwerq_core::Millis;

use crate::cluster::LEASE_POLL_INTERVAL;
use crate::limits::LEADER_HEARTBEAT;
use crate::store::Write;

use super::admin::access::audit::until_denials_due;
use super::{Fault, Shard};

/// A reason to take a turn.
#[derive(Debug, Clone, Copy)]
enum Timer {
    /// A request waits until its large reply fits.
    LargeReplies,
    /// A job has steps left.
    Jobs,
    /// The last turn has postponed fetches.
    PostponedFetches,
    /// The filter of a group has messages to judge.
    Filters,
    /// Deliveries are in transit. It runs before `Dispatch`, which would let their leases expire.
    Transits,
    /// A deadline of the core's dispatch: a lease, a backoff, a time to live, or retention.
    Dispatch,
    /// Dead letters have waited, and have room now.
    DeadLetters,
    /// A fetch has waited as long as its client allows.
    Fetches,
    /// Newly seen clients are to be stored.
    KnownClients,
    /// The sums of refusals are to be written to the audit trail.
    Denials,
    /// A delayed message is due.
    Delayed,
    /// A schedule is due, or tries its queue again.
    Schedules,
    /// A backup may send its next part, or has to end.
    Backup,
    /// The last turn has left messages that it could deliver.
    Deliveries,
    /// The journal is to be synced, in the durability mode `interval` or for a lease.
    Sync,
    /// A checkpoint is to begin.
    Checkpoint,
    /// A token expires.
    Tokens,
    /// The first token was created, or the last one revoked, and the data directory is to say so.
    TokenMark,
    /// The free space is to be checked.
    FreeSpace,
    /// A step of the history ends, or its pass through the queues goes on.
    History,
    /// A leader with proposals in flight checks that a quorum still follows it.
    Quorum,
    /// A follower has left committed entries to apply.
    CommittedEntries,
    /// A node that was elected checks whether it may begin to serve.
    Leadership,
}

/// When a timer is due.
enum Due {
    /// The last turn has left work.
    Now,
    /// At this logical time.
    At(Millis),
    /// After this long.
    In(Duration),
}

/// What a turn does for a timer. Every turn calls the function, so the function itself checks what is due.
enum Action {
    /// Nothing but the turn itself.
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
    /// After the commands and before the commit, at this logical time. Entries that a timer adds go into this turn's batch.
    Batch(Millis),
    /// After the deliveries. A follower's turn has only this stage.
    End,
}

/// How long the shard may wait for a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timeout {
    /// Not at all: it has work left.
    Busy,
    /// So long; `None`: without a limit.
    Idle(Option<Duration>),
}

struct Row {
    /// `None`: the timer is not set.
    due: fn(&Shard) -> Option<Due>,
    action: Action,
}

impl Timer {
    /// All timers, in the order in which they run. The compiler reports a variant that is missing here as never constructed.
    const ALL: &[Timer] = &[
        Timer::Filters,
        Timer::LargeReplies,
        Timer::Jobs,
        Timer::PostponedFetches,
        Timer::Transits,
        Timer::Dispatch,
        Timer::DeadLetters,
        Timer::Fetches,
        Timer::KnownClients,
        Timer::Denials,
        Timer::Delayed,
        Timer::Schedules,
        Timer::Backup,
        Timer::Deliveries,
        Timer::Sync,
        Timer::Checkpoint,
        Timer::Tokens,
        Timer::TokenMark,
        Timer::FreeSpace,
        Timer::History,
        Timer::Quorum,
        Timer::CommittedEntries,
        Timer::Leadership,
    ];

    const fn row(self) -> Row {
        match self {
            Timer::LargeReplies => Row {
                due: |shard| shard.leader.large_replies.until_next_try().map(Due::In),
                action: Action::Start(|shard| {
                    shard.retry_large_replies();
                    Ok(())
                }),
            },
            Timer::Jobs => Row { due: |shard| (!shard.leader.jobs.is_empty()).then_some(Due::Now), action: Action::Start(Shard::run_jobs) },
            Timer::PostponedFetches => Row {
                due: |shard| shard.leader.fetches.are_postponed().then_some(Due::Now),
                action: Action::Start(|shard| {
                    shard.leader.replies.extend(shard.leader.fetches.take_postponed());
                    Ok(())
                }),
            },
            Timer::Filters => Row {
                due: |shard| shard.leader.dispatch.has_to_filter().then_some(Due::Now),
                action: Action::Start(|shard| {
                    shard.leader.filters.begin_turn();
                    Ok(())
                }),
            },
            Timer::Transits => Row {
                due: |shard| shard.leader.transits.next_check.map(Due::At),
                action: Action::Batch(|shard, now| {
                    shard.check_transits(now);
                    Ok(())
                }),
            },
            Timer::Dispatch => Row {
                due: |shard| shard.leader.dispatch.next_deadline().map(Due::At),
                action: Action::Batch(|shard, now| {
                    for proposal in shard.leader.dispatch.tick(&shard.state, now) {
                        shard.admin().note_failure(&proposal, "");
                        shard.propose(now, proposal);
                    }
                    Ok(())
                }),
            },
            Timer::DeadLetters => Row {
                due: |shard| shard.may_resume_dead_letters().then_some(Due::Now),
                action: Action::Batch(|shard, now| {
                    shard.resume_dead_letters(now);
                    Ok(())
                }),
            },
            Timer::Fetches => Row {
                due: |shard| shard.leader.fetches.next_deadline().map(Due::At),
                action: Action::Batch(|shard, now| {
                    shard.expire_fetches(now);
                    Ok(())
                }),
            },
            Timer::KnownClients => Row {
                due: |shard| shard.leader.admin.clients.noted.until_due().map(Due::In),
                action: Action::Batch(|shard, now| {
                    shard.admin().note_clients(now);
                    Ok(())
                }),
            },
            Timer::Denials => Row {
                due: |shard| until_denials_due(&shard.parts, &shard.clock).map(Due::In),
                action: Action::Batch(|shard, _| {
                    shard.admin().write_denials();
                    Ok(())
                }),
            },
            Timer::Delayed => Row {
                // While a batch moves due messages, its commit wakes the shard.
                due: |shard| {
                    let due = shard.leader.more_due.then_some(Due::Now).or_else(|| shard.state.next_due().map(Due::At));
                    due.filter(|_| !shard.leader.pipeline.moves_due() && shard.has_room_for(Write::Move))
                },
                action: Action::Batch(Shard::fall_due),
            },
            Timer::Schedules => Row {
                due: |shard| shard.next_schedule().map(Due::At),
                action: Action::Batch(|shard, _| {
                    shard.run_schedules();
                    Ok(())
                }),
            },
            Timer::Backup => Row {
                due: |shard| shard.leader.backups.until_due().map(Due::In),
                action: Action::Batch(|shard, _| {
                    shard.serve_backup();
                    Ok(())
                }),
            },
            Timer::Deliveries => Row { due: |shard| shard.leader.frames.has_more.then_some(Due::Now), action: Action::Wake },
            Timer::Sync => Row {
                due: |shard| shard.syncs.until_due(shard.parts.config.durability).map(Due::In),
                action: Action::End(Shard::sync_if_due),
            },
            Timer::Checkpoint => {
                Row { due: |shard| shard.checkpoints.until_due().map(Due::In), action: Action::End(Shard::checkpoint_if_due) }
            }
            Timer::Tokens => Row {
                due: |shard| shard.parts.tokens.until_next_end().map(Due::In),
                action: Action::End(|shard| {
                    shard.admin().expire_tokens();
                    Ok(())
                }),
            },
            Timer::TokenMark => Row {
                due: |shard| shard.token_mark.is_stale(&shard.state).then_some(Due::Now),
                action: Action::End(|shard| {
                    shard.token_mark.follow(&shard.state);
                    Ok(())
                }),
            },
            Timer::FreeSpace => Row { due: |shard| shard.until_space_check().map(Due::In), action: Action::End(Shard::check_space_if_due) },
            Timer::History => Row {
                due: |shard| shard.until_history_due().map(|time| if time.is_zero() { Due::Now } else { Due::In(time) }),
                action: Action::End(|shard| {
                    shard.keep_history();
                    Ok(())
                }),
            },
            Timer::Quorum => {
                Row { due: |shard| shard.leader.pipeline.oldest_proposal().map(|_| Due::In(LEADER_HEARTBEAT)), action: Action::Wake }
            }
            Timer::CommittedEntries => Row { due: |shard| shard.has_entries_left().then_some(Due::Now), action: Action::Wake },
            Timer::Leadership => {
                Row { due: |shard| shard.is_elected_but_follows().then_some(Due::In(LEASE_POLL_INTERVAL)), action: Action::Wake }
            }
        }
    }
}

impl Shard {
    /// How long the shard may wait until the first timer is due.
    pub(super) fn next_timeout(&self) -> Timeout {
        let follows = self.follows();
        let (mut at, mut after) = (None, None);
        for timer in Timer::ALL {
            let Row { due, action } = timer.row();
            // A follower does not run these stages. Their timers would stay due, and it would never rest.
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
        for timer in Timer::ALL {
            match (timer.row().action, stage) {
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
        assert!(waits(&stepped) <= Duration::from_secs(5), "the checkpoint comes before the known clients");

        stepped.publish(2, "orders", wire::PublishItem { delay_ms: Some(3_600_000), ..wire::PublishItem::default() });
        while stepped.turn() {}
        assert!(waits(&stepped) <= Duration::from_secs(1), "the shard reads the logical clock each second while a message is delayed");

        stepped.shard.leader.more_due = true;
        assert_eq!(stepped.shard.next_timeout(), Timeout::Busy);
    }
}
