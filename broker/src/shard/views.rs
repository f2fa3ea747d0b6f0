//! Lends out the fields of the shard as narrow views, so that a signature shows what a function may
//! touch.

use super::Shard;
use super::admin::{Admin, Planner};
use super::audit::AuditLog;
use super::context::RequestContext;
use super::inspect::{Cursors, Reader, View};

/// Borrows the fields of a [`View`]. Unlike a method, it leaves the other fields free to be
/// borrowed mutably.
macro_rules! view {
    ($shard:ident) => {
        View {
            state: &$shard.state,
            clock: &$shard.clock,
            deps: &$shard.deps,
            sessions: &$shard.sessions,
            activities: &$shard.activities,
            dispatch: &$shard.leader.dispatch,
            agenda: &$shard.leader.agenda,
            encodings: &$shard.leader.encodings,
            stuck_sets: &$shard.leader.stuck_sets,
            filters: &$shard.leader.filters,
            clients: &$shard.leader.clients,
            holders: &$shard.leader.holders,
            failed_attempts: &$shard.leader.failed_attempts,
            recent_outcomes: &$shard.leader.recent_outcomes,
            progress: &$shard.leader.progress,
            reveals: &$shard.leader.reveals,
        }
    };
}

impl Shard {
    #[inline]
    pub(super) fn view(&self) -> View<'_> {
        view!(self)
    }

    pub(super) fn reader(&mut self) -> Reader<'_> {
        self.reader_with_cursors().0
    }

    /// Returns a reader together with the progress of the open dumps and lane listings.
    pub(super) fn reader_with_cursors(&mut self) -> (Reader<'_>, &mut Cursors) {
        let reader = Reader::new(
            view!(self),
            &mut self.payloads,
            &mut self.leader.id_cache,
            &mut self.leader.jobs.budget,
        );
        (reader, &mut self.leader.cursors)
    }

    pub(super) fn audit_log(&mut self, context: RequestContext) -> AuditLog<'_> {
        AuditLog { view: view!(self), log: &mut self.log, context }
    }

    pub(super) fn planner(&self) -> Planner<'_> {
        Planner { view: self.view() }
    }

    pub(super) fn admin(&mut self, context: RequestContext) -> Admin<'_> {
        let view = view!(self);
        Admin {
            context,
            view,
            reader: Reader::new(
                view,
                &mut self.payloads,
                &mut self.leader.id_cache,
                &mut self.leader.jobs.budget,
            ),
            log: &mut self.log,
            pending: &mut self.leader.pending,
            replies: &mut self.leader.replies,
            redrive_cursors: &mut self.leader.redrive_cursors,
        }
    }
}
