//! Read-only requests: diagnosis, find, listings and statistics.
//!
//! Everything here works on a [`View`] of borrowed state, or on a [`Reader`] if it needs stored
//! messages. Handlers return their replies, and long requests return a [`Step`] for `jobs/reads.rs`
//! to schedule. `broker/tests/layers.rs` keeps this module from importing the shard, its log or
//! `admin`.

pub(super) mod access;
pub(super) mod consumers;
pub(super) mod contracts;
pub(super) mod controls;
pub(super) mod dead_letters;
pub(super) mod diagnosis;
pub(super) mod find;
pub(super) mod groups;
pub(super) mod lanes;
pub(super) mod listing;
pub(super) mod messages;
pub(super) mod queues;
pub(super) mod records;
mod replayed_letters;
pub(super) mod retrying;
pub(super) mod router_failures;
pub(super) mod schedules;
mod seek_warnings;
pub(super) mod stats;
mod unique_keys;
pub(super) mod version_counts;

use std::cell::OnceCell;

use qwerq_core::schedule::Agenda;
use qwerq_core::{Dispatch, IdCache, QueueId, Space, State, StuckSets};
use qwerq_proto::wire;

use super::clients::holders::Holders;
use super::clients::seen::Clients;
use super::connections::reply::Reply;
use super::connections::sessions::Sessions;
use super::delivery::failed_attempts::FailedAttempts;
use super::delivery::progress::Reports;
use super::filters::Filters;
use super::filters::search::Search;
use super::jobs::budget::Budget;
use super::monitoring::activity::Activities;
use super::monitoring::recent_outcomes::RecentOutcomes;
use super::schedules::encodings::Encodings;
use super::screen::Screen;
use super::screen::reveals::Reveals;
use super::storage::payloads::Payloads;
use super::{Fault, ShardDeps};
use crate::clock::Clock;

/// A read-only view of a shard's in-memory state.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) state: &'a State,
    pub(super) clock: &'a Clock,
    /// The configuration, and the tables shared with connections.
    pub(super) deps: &'a ShardDeps,
    pub(super) sessions: &'a Sessions,
    pub(super) activities: &'a Activities,
    pub(super) dispatch: &'a Dispatch,
    pub(super) agenda: &'a Agenda,
    pub(super) encodings: &'a Encodings,
    pub(super) stuck_sets: &'a StuckSets,
    pub(super) filters: &'a Filters,
    pub(super) clients: &'a Clients,
    pub(super) holders: &'a Holders,
    pub(super) failed_attempts: &'a FailedAttempts,
    pub(super) recent_outcomes: &'a RecentOutcomes,
    pub(super) progress: &'a Reports,
    pub(super) reveals: &'a Reveals,
}

/// A [`View`] that can also read stored messages.
///
/// Reads need `&mut self` because they advance the prefetcher, report damage and use up the turn's
/// work budget. They never change the state.
pub(super) struct Reader<'a> {
    view: View<'a>,
    payloads: &'a mut Payloads,
    id_cache: &'a mut IdCache,
    budget: &'a mut Budget,
    /// The seeks in the audit trail, once a request has needed them.
    seeks: OnceCell<Vec<replayed_letters::Seek>>,
}

/// The progress of listings that span several requests or jobs.
#[derive(Default)]
pub(super) struct Cursors {
    pub(super) dumps: listing::dump::Dumps,
    lane_lists: lanes::LaneLists,
}

/// The outcome of one step of a long read.
pub(super) enum Step<J> {
    /// The job needs another step.
    Continue(Box<J>),
    /// The job has finished with this reply.
    Done(Reply),
    /// The client has disconnected, so there is no reply.
    Abandoned,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        view: View<'a>,
        payloads: &'a mut Payloads,
        id_cache: &'a mut IdCache,
        budget: &'a mut Budget,
    ) -> Self {
        Reader { view, payloads, id_cache, budget, seeks: OnceCell::new() }
    }

    /// Passes a stored message to `read`. Returns `None` if the message is damaged.
    pub(super) fn read_message<T>(
        &mut self,
        at: (QueueId, Space),
        number: u64,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        self.payloads.with_in(at, number, read)
    }

    /// Begins one step of a filtered request.
    pub(super) fn begin_search(
        &self,
        screen: &Screen,
        queue: &str,
        expression: &str,
    ) -> Result<Search, wire::Error> {
        Search::begin(self.view, *self.budget, screen, queue, expression)
    }

    /// Ends the step, with at most `left` messages still to search.
    pub(super) fn end_search(&mut self, search: Search, left: u64) -> wire::Searched {
        search.end(self.budget, left)
    }
}
