//! The sessions of one client connection, which its requests share.
//!
//! Opening a session for each request would cost more than a small publish. A proxy sends the
//! requests of many clients over one connection, so each caller and client has its own session.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use qwerq_proto::mask::Reveal;

use crate::session::Caller;

use super::local::{ClientId, Open};
use super::{Broker, LocalSession};

/// The maximum number of sessions that a connection keeps.
const SESSIONS_MAX: usize = 8;

/// How long a session is kept at most. The list of clients shows a session as connected, with all
/// that it has ever used, and a proxy's connection outlives the builds behind it.
const LIFETIME: Duration = Duration::from_secs(10);

/// The sessions of a connection, with the most recently used one last.
#[derive(Debug, Default)]
pub struct SessionCache(Mutex<Vec<Kept>>);

#[derive(Debug)]
struct Kept {
    name: Box<str>,
    version: Box<str>,
    session: Arc<Open>,
}

impl Kept {
    fn belongs_to(&self, caller: &Caller, client: ClientId<'_>) -> bool {
        let own = &self.session.client.caller;
        own.principal.is(&caller.principal)
            && own.peer == caller.peer
            && *self.name == *client.name
            && *self.version == *client.version
    }
}

impl SessionCache {
    /// Returns the session of `caller` and `client`, and opens it if necessary. Drop the result
    /// when the request ends, because that frees the memory of its replies.
    ///
    /// Use it for requests about messages. Backups, dumps and long searches end only with their
    /// session, so they need one from [`Broker::session`].
    #[must_use]
    pub fn get(&self, broker: &Broker, caller: &Arc<Caller>, client: ClientId<'_>) -> LocalSession {
        let open = || LocalSession::open(broker.clone(), Arc::clone(caller), client);
        // The shard reads this choice from the session, and it must not outlast its request.
        if caller.reveal != Reveal::Never {
            return open();
        }

        let mut all = self.lock();
        let found = all.iter().rposition(|kept| kept.belongs_to(caller, client));
        // The shard closes a session when this node does not lead, or its token is revoked.
        let usable = found.map(|at| all.remove(at)).filter(|kept| !kept.session.is_closed());
        let kept = usable.unwrap_or_else(|| Kept {
            name: client.name.into(),
            version: client.version.into(),
            session: Arc::clone(&open().0),
        });

        if all.len() == SESSIONS_MAX {
            all.remove(0);
        }
        let session = LocalSession(Arc::clone(&kept.session));
        all.push(kept);
        session
    }

    /// Closes the sessions regularly, and when the future is dropped. Run it for as long as the
    /// connection serves requests. A request in progress keeps its session open until it ends.
    pub async fn expire(&self) -> std::convert::Infallible {
        let closing = Closing(self);
        loop {
            tokio::time::sleep(LIFETIME).await;
            closing.0.lock().clear();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Kept>> {
        // A panic cannot leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Empties a cache when it is dropped.
struct Closing<'a>(&'a SessionCache);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.lock().clear();
    }
}
