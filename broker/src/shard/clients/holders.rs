//! Remembers the names and addresses of lease holders.
//!
//! A detached lease, such as one from a REST fetch, outlives its session. The session's name is
//! kept as long as it may hold a lease.

use std::sync::Arc;

use qwerq_core::SessionId;
use qwerq_core::dispatch::Holding;
use qwerq_proto::Excerpt;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::shard::Shard;
use crate::shard::connections::sessions::Sessions;
use crate::shard::inspect::View;

/// Up to this many names are kept without a scan of all leases.
const UNUSED_KEPT: usize = 1_024;

/// The sessions that have asked for detached leases.
#[derive(Debug, Default)]
pub(in crate::shard) struct Holders {
    names: FxHashMap<SessionId, (Excerpt, Arc<str>)>,
    /// How many names were in use at the last scan.
    used: usize,
}

impl Holders {
    /// Returns the name of the client that holds a lease, which is empty if it reported none.
    pub(in crate::shard) fn holder_name<'a>(
        &'a self,
        sessions: &'a Sessions,
        holding: &Holding,
    ) -> &'a str {
        let open = sessions.get(holding.session).map(|session| &session.client);
        open.or_else(|| self.names.get(&holding.session).map(|(name, _)| name))
            .map_or("", |name| name)
    }
}

impl<'a> View<'a> {
    /// Returns the name of the client that holds a lease, which is empty if it reported none.
    pub(in crate::shard) fn holder_name(&self, holding: &Holding) -> &'a str {
        self.holders.holder_name(self.sessions, holding)
    }

    /// Returns the address and port of a client that is connected or holds a lease. They
    /// distinguish the replicas of a program.
    pub(in crate::shard) fn client_address(&self, session: SessionId) -> &'a str {
        let open = self.sessions.get(session).map(|session| &session.caller.peer);
        open.or_else(|| self.holders.names.get(&session).map(|(_, address)| address))
            .map_or("", |address| address)
    }
}

impl Shard {
    /// Keeps the name of a session that asks for detached leases.
    pub(in crate::shard) fn note_detached(&mut self, session: SessionId) {
        let Some(name) = self
            .sessions
            .get(session)
            .map(|session| (session.client.clone(), Arc::clone(&session.caller.peer)))
        else {
            return;
        };

        let mut holders = std::mem::take(&mut self.leader.holders);
        holders.names.insert(session, name);
        if holders.names.len() > 2 * holders.used + UNUSED_KEPT {
            let holding: FxHashSet<_> = self.leader.dispatch.detached_holders().collect();
            holders.names.retain(|session, _| {
                holding.contains(session) || self.sessions.get(*session).is_some()
            });
            holders.used = holders.names.len();
        }
        self.leader.holders = holders;
    }
}
