//! Administration: operators manage queues, groups, contracts, tokens and dead letters, ask why a
//! message does not move, and read the audit trail.
//!
//! These files do not see the shard. They extend [`Admin`], a view that lets them read the state,
//! commit and reply. `view.rs` lists all that it allows. Read on there, then in `access/tokens.rs`,
//! the shortest example.

pub(super) mod access;
pub(super) mod clients;
pub(super) mod contracts;
mod dead_letters;
mod diagnosis;
mod find;
mod groups;
mod messages;
pub(super) mod queues;
pub(super) mod schedules;
mod view;

use qwerq_core::{Body, SessionId};

use crate::session::Requester;
use crate::token::Who;

use super::Fault;
use super::connections::reply::{Handled, NoReply};
use access::backups::LastBackup;
use clients::holders::Holders;
use clients::seen::Clients;
use dead_letters::redrive_cursors::RedriveCursors;
use messages::failed_attempts::FailedAttempts;
use messages::progress::Reports;
use queues::lanes::LaneLists;
use view::Admin;

/// The state that only administration reads. The rest of the shard reports to it.
#[derive(Default)]
pub(super) struct AdminState {
    /// Which clients use which queues.
    pub(super) clients: Clients,
    /// The connection whose command the shard carries out, for the audit trail. `None`: the broker
    /// acts by itself.
    pub(super) asking: Option<SessionId>,
    /// How many replies the shard has sent.
    pub(super) answered: usize,
    /// The order of the LANE_LIST jobs.
    lane_lists: LaneLists,
    /// When the last whole backup was.
    pub(super) last_backup: LastBackup,
    /// Why the messages that are not settled have failed.
    pub(super) failed_attempts: FailedAttempts,
    /// How far the handlers are.
    pub(super) progress: Reports,
    /// The queues of which the log has said that they drop results.
    pub(super) losing_results: std::collections::BTreeSet<qwerq_core::QueueId>,
    /// The names of closed sessions that may hold messages.
    holders: Holders,
    /// Redrives and purges of dead letters that need further requests.
    redrive_cursors: RedriveCursors,
}

impl Admin<'_> {
    /// Commits a change and its audit record together with what is already in the batch.
    pub(super) fn commit_change(&mut self, body: Body) -> Result<(), Fault> {
        self.push_change(body);
        self.commit()
    }

    /// Commits a change in a batch of its own. Later commands must see a change of a queue, a group
    /// or a contract.
    pub(super) fn commit_alone(&mut self, body: Body) -> Result<(), Fault> {
        self.commit()?;
        self.commit_change(body)
    }

    /// The identity behind a request. A session that has closed gets no reply.
    fn who(&self, requester: Requester) -> Handled<&Who> {
        self.sessions()
            .get(requester.session)
            .map(|session| &session.caller.who)
            .ok_or(NoReply::Deferred)
    }
}
