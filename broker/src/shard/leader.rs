//! The state that is discarded when leadership ends: leases, unsent replies and requests in
//! progress.
//!
//! Nothing here is durable. It is empty on a follower, and a single broker is always the leader.
//! See `Shard::depose` in `replication/mod.rs`.

use std::collections::BTreeSet;
use std::time::Instant;

use qwerq_core::schedule::Agenda;
use qwerq_core::{Dispatch, IdCache, Millis, Pending, QueueId, SetRetries, State, StuckSets};

use super::admin::dead_letters::redrive_cursors::RedriveCursors;
use super::audit::backups::LastBackup;
use super::clients::holders::Holders;
use super::clients::seen::Clients;
use super::commit::pipeline::Pipeline;
use super::connections::large_replies::LargeReplies;
use super::connections::reply::Reply;
use super::dead_letters::postponed::Postponed;
use super::delivery::DeliverFrames;
use super::delivery::drain::Drain;
use super::delivery::early::Early;
use super::delivery::failed_attempts::FailedAttempts;
use super::delivery::fetch::Fetches;
use super::delivery::misreads::Misreads;
use super::delivery::pauses::PauseDetector;
use super::delivery::progress::Reports;
use super::delivery::transit::Transits;
use super::delivery::waiting_workers::Workers;
use super::filters::Filters;
use super::inspect::Cursors;
use super::jobs::Jobs;
use super::monitoring::recent_outcomes::RecentOutcomes;
use super::publish::rules::RuleTime;
use super::records::eviction::Eviction;
use super::schedules::encodings::Encodings;
use super::screen::reveals::Reveals;
use super::storage::backup::Backups;
use super::storage::history_eviction::HistoryEviction;
use super::waiting::Waiting;
use crate::config::Commits;

/// The volatile state of a leader.
pub(super) struct Leader {
    pub(super) dispatch: Dispatch,
    pub(super) agenda: Agenda,
    pub(super) encodings: Encodings,
    pub(super) pending: Pending,
    pub(super) set_retries: SetRetries,
    pub(super) stuck_sets: StuckSets,
    pub(super) pipeline: Pipeline,
    pub(super) replies: Vec<Reply>,
    /// For each entry that is applied but not answered yet, the sequence number of its first
    /// message, or 0 if it is not a Publish.
    pub(super) first_seqs: Vec<u64>,
    /// When the batch began to hold acks that nothing waits for.
    pub(super) acks_held_since: Option<Instant>,
    pub(super) waiting: Waiting,
    pub(super) jobs: Jobs,
    pub(super) large_replies: LargeReplies,
    pub(super) frames: DeliverFrames,
    pub(super) transits: Transits,
    pub(super) pauses: PauseDetector,
    pub(super) drain: Option<Drain>,
    pub(super) fetches: Fetches,
    pub(super) early: Early,
    pub(super) workers: Workers,
    pub(super) misreads: Misreads,
    pub(super) filters: Filters,
    pub(super) postponed: Postponed,
    /// Whether more delayed messages are due than the last turn moved.
    pub(super) more_due: bool,
    /// When to check whether the data format can be raised, or `None` once that is proposed.
    pub(super) next_gate_check: Option<Millis>,
    /// The earliest time of the next check of the old idempotency keys.
    pub(super) next_key_check: Millis,
    pub(super) rule_time: RuleTime,
    pub(super) cursors: Cursors,
    pub(super) id_cache: IdCache,
    pub(super) backups: Backups,
    pub(super) eviction: Eviction,
    pub(super) history_eviction: HistoryEviction,
    pub(super) clients: Clients,
    pub(super) holders: Holders,
    pub(super) failed_attempts: FailedAttempts,
    pub(super) recent_outcomes: RecentOutcomes,
    pub(super) progress: Reports,
    pub(super) reveals: Reveals,
    pub(super) last_backup: LastBackup,
    pub(super) redrive_cursors: RedriveCursors,
    /// The queues for which a warning about dropped results has been logged.
    pub(super) warned_of_dropped_results: BTreeSet<QueueId>,
    pub(super) replies_sent: usize,
}

impl Leader {
    /// Returns the state of a shard that is not serving.
    pub(super) fn empty(commits: Commits) -> Leader {
        Leader {
            dispatch: Dispatch::new(&State::default(), 0),
            agenda: Agenda::default(),
            encodings: Encodings::default(),
            pending: Pending::default(),
            set_retries: SetRetries::default(),
            stuck_sets: StuckSets::default(),
            pipeline: Pipeline::new(commits),
            replies: Vec::new(),
            first_seqs: Vec::new(),
            acks_held_since: None,
            waiting: Waiting::default(),
            jobs: Jobs::default(),
            large_replies: LargeReplies::default(),
            frames: DeliverFrames::default(),
            transits: Transits::default(),
            pauses: PauseDetector::default(),
            drain: None,
            fetches: Fetches::default(),
            early: Early::default(),
            workers: Workers::default(),
            misreads: Misreads::default(),
            filters: Filters::default(),
            postponed: Postponed::default(),
            more_due: false,
            next_gate_check: Some(0),
            next_key_check: 0,
            rule_time: RuleTime::default(),
            cursors: Cursors::default(),
            id_cache: IdCache::default(),
            backups: Backups::default(),
            eviction: Eviction::default(),
            history_eviction: HistoryEviction::default(),
            clients: Clients::default(),
            holders: Holders::default(),
            failed_attempts: FailedAttempts::default(),
            recent_outcomes: RecentOutcomes::default(),
            progress: Reports::default(),
            reveals: Reveals::default(),
            last_backup: LastBackup::default(),
            redrive_cursors: RedriveCursors::default(),
            warned_of_dropped_results: BTreeSet::default(),
            replies_sent: 0,
        }
    }

    /// Begins to serve `state`, which must include all committed entries.
    pub(super) fn begin(&mut self, state: &State, dispatch: Dispatch) {
        self.dispatch = dispatch;
        self.agenda = Agenda::new(state);
        self.stuck_sets = StuckSets::new(state);
        self.clients = Clients::known(state);
    }
}
