//! Administration: operators manage queues, groups, contracts, tokens and dead letters, ask why a message does not move, and read the audit
//! trail.
//!
//! These files do not see the shard. They extend [`Admin`], a view that lets them read the state, commit and reply. `view.rs` lists all that
//! it allows. Read on there, then in `tokens.rs`, the shortest example.

pub(super) mod audit;
mod backups;
mod causes;
mod client_impact;
pub(super) mod clients;
mod control;
mod controls_view;
mod dead_letter_queue;
mod explain;
mod explanation;
mod explanation_flow;
mod failed_attempts;
mod group_filter;
mod groups;
mod holders;
mod interventions;
mod known_clients;
mod labels;
mod lane_by;
mod lane_names;
mod lanes;
mod messages;
mod moves;
mod own_options;
pub mod preview;
pub(super) mod queues;
mod redrive;
mod redrive_cursors;
mod schedule_contract;
mod schedule_definition;
mod schedule_info;
mod schedules;
pub(super) mod schema_check;
mod schema_versions;
mod schemas;
mod tokens;
mod value_rules;
mod view;

use std::collections::VecDeque;

use qwerq_core::{Body, SessionId};
use qwerq_proto::{Opcode, wire};

use crate::session::Requester;

use super::Fault;
use super::connections::reply;
use backups::LastBackup;
use clients::Clients;
use explain::Explaining;
use failed_attempts::FailedAttempts;
use holders::Holders;
use lanes::LaneLists;
use redrive_cursors::RedriveCursors;
use view::Admin;

/// The state that only administration reads. The rest of the shard reports to it.
#[derive(Default)]
pub(super) struct AdminState {
    /// Which clients use which queues.
    pub(super) clients: Clients,
    /// The connection whose command the shard carries out, for the audit trail. `None`: the broker acts by itself.
    pub(super) asking: Option<SessionId>,
    /// How many replies the shard has sent.
    pub(super) answered: usize,
    /// LANE_LIST requests that are not answered yet.
    pub(super) lane_lists: LaneLists,
    /// When the last whole backup was.
    pub(super) last_backup: LastBackup,
    /// Why the messages that are not settled have failed.
    pub(super) failed_attempts: FailedAttempts,
    /// The names of closed sessions that may hold messages.
    holders: Holders,
    /// EXPLAIN requests that still search for their message.
    searches: VecDeque<Explaining>,
    /// Redrives and purges of dead letters that need further requests.
    redrive_cursors: RedriveCursors,
}

impl AdminState {
    /// Whether an EXPLAIN request needs another turn.
    pub(super) fn is_searching(&self) -> bool {
        !self.searches.is_empty()
    }
}

impl Admin<'_> {
    /// Commits a change and its audit record together with what is already in the batch.
    pub(super) fn commit_change(&mut self, body: Body) -> Result<(), Fault> {
        self.push_change(body);
        self.commit()
    }

    /// Commits a change in a batch of its own. Later commands must see a change of a queue, a group or a contract.
    pub(super) fn commit_alone(&mut self, body: Body) -> Result<(), Fault> {
        self.commit()?;
        self.commit_change(body)
    }

    /// Commits a planned change and answers DONE, or passes the refusal on.
    fn commit_and_answer(&mut self, requester: Requester, planned: Result<Body, wire::Error>) -> Result<(), Fault> {
        let reply = match planned {
            Ok(body) => {
                self.commit_alone(body)?;
                reply::frame(requester, Opcode::Done, &wire::Done::default())
            }
            Err(error) => reply::error(requester, &error),
        };
        self.reply(reply);
        Ok(())
    }
}
