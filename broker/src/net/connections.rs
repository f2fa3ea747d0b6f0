//! The list of connections, for operators. A connection adds itself after HELLO. The path of a
//! message does not use the list.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use qwerq_core::SessionId;

use crate::system::past;

/// The connections of a broker.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: Mutex<BTreeMap<SessionId, ConnectionInfo>>,
}

/// One connection.
#[derive(Debug, Clone)]
pub struct ConnectionInfo {
    /// Its number in this process.
    pub session: SessionId,
    /// The peer's address and port.
    pub peer: String,
    /// The name that the client reported.
    pub client: String,
    /// When the handshake completed.
    pub since: SystemTime,
}

/// Removes a connection from the list when it is dropped.
#[derive(Debug)]
pub(super) struct Entry {
    connections: Arc<Connections>,
    session: SessionId,
}

impl Connections {
    /// Every connection, oldest first.
    pub(crate) fn list(&self) -> Vec<ConnectionInfo> {
        self.lock().values().cloned().collect()
    }

    /// Adds a connection to the list, until the returned entry is dropped.
    pub(super) fn enter(
        self: &Arc<Connections>,
        session: SessionId,
        peer: &str,
        client: &str,
    ) -> Entry {
        let info = ConnectionInfo {
            session,
            peer: peer.to_owned(),
            client: client.to_owned(),
            since: SystemTime::now() - past::behind(),
        };
        self.lock().insert(session, info);
        Entry { connections: Arc::clone(self), session }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SessionId, ConnectionInfo>> {
        // A panic cannot leave the map inconsistent.
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.connections.lock().remove(&self.session);
    }
}
