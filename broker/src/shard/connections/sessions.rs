//! The sessions of a shard, and their outboxes. Frames are flushed once per turn. In a cluster they
//! are held until the leader's lease is checked again, because another node may lead by the end of
//! the turn.

use std::sync::Arc;

use qwerq_core::SessionId;
use qwerq_proto::Excerpt;
use rustc_hash::FxHashMap;

use crate::session::{Caller, Outbox};
use crate::shard::delivery::transit::Transit;

/// The maximum number of connections that a turn writes to directly. With more, their writer tasks
/// run in parallel with the next turn.
const DIRECT_MAX: usize = 2;

/// A connection as the shard sees it.
pub(in crate::shard) struct Session {
    pub(in crate::shard) outbox: Arc<Outbox>,
    pub(in crate::shard) caller: Arc<Caller>,
    pub(in crate::shard) client: Excerpt,
    /// Whether its client wants an event when a contract changes.
    pub(in crate::shard) schema_events: bool,
    /// Whether frames were appended in this turn.
    touched: bool,
    /// The number of its replies that wait for batches in flight.
    pub(in crate::shard) awaited: usize,
    pub(in crate::shard) transit: Transit,
}

/// All open connections.
pub(in crate::shard) struct Sessions {
    all: FxHashMap<SessionId, Session>,
    /// The sessions that received frames in this turn.
    touched: Vec<SessionId>,
    /// Whether frames are held until [`Sessions::flush`].
    holds_frames: bool,
}

impl Sessions {
    /// Returns an empty table. A cluster node sets `holds_frames`.
    pub(in crate::shard) fn new(holds_frames: bool) -> Sessions {
        Sessions { all: FxHashMap::default(), touched: Vec::new(), holds_frames }
    }

    /// Adds a connection that has completed its HELLO.
    pub(in crate::shard) fn open(
        &mut self,
        id: SessionId,
        outbox: Arc<Outbox>,
        caller: Arc<Caller>,
        client: Excerpt,
        schema_events: bool,
    ) {
        let transit = Transit::default();
        self.all.insert(
            id,
            Session { outbox, caller, client, schema_events, touched: false, awaited: 0, transit },
        );
    }

    /// Returns a session, unless it has ended.
    pub(in crate::shard) fn get(&self, id: SessionId) -> Option<&Session> {
        self.all.get(&id)
    }

    /// Returns a session for updating, unless it has ended.
    pub(in crate::shard) fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.all.get_mut(&id)
    }

    /// Returns the number of sessions.
    pub(in crate::shard) fn count(&self) -> usize {
        self.all.len()
    }

    /// Iterates over the sessions in arbitrary order.
    pub(in crate::shard) fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.all.iter().map(|(id, session)| (*id, session))
    }

    /// Appends frames to a connection's outbox, if it is still open. Returns the number of bytes
    /// that its client has yet to read.
    #[inline]
    pub(in crate::shard) fn send(
        &mut self,
        id: SessionId,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> u64 {
        let Some(session) = self.all.get_mut(&id) else { return 0 };
        let unread = if self.holds_frames {
            session.outbox.hold(write)
        } else {
            session.outbox.append(write)
        };
        if !session.touched {
            session.touched = true;
            self.touched.push(id);
        }
        unread
    }

    /// Sends the frames that were appended in this turn.
    pub(in crate::shard) fn flush(&mut self) {
        let are_few = self.touched.len() <= DIRECT_MAX;
        for id in self.touched.drain(..) {
            if let Some(session) = self.all.get_mut(&id) {
                session.touched = false;
                if self.holds_frames {
                    session.outbox.release();
                } else if are_few {
                    session.outbox.send_now();
                } else {
                    session.outbox.wake();
                }
            }
        }
    }

    /// Closes a connection once the frames in its outbox are sent.
    pub(in crate::shard) fn end(&mut self, id: SessionId) {
        if let Some(session) = self.all.remove(&id) {
            session.outbox.release();
            session.outbox.close();
        }
    }

    /// Removes all sessions without sending anything.
    pub(in crate::shard) fn take_all(&mut self) -> impl Iterator<Item = (SessionId, Session)> {
        self.touched.clear();
        self.all.drain()
    }
}
