//! [`Door`]: lets connections in, up to their limit and while there are file descriptors. Idle connections are closed to make room.
//!
//! Probes must not wait behind clients, and only a request shows which of the two a connection is. So a few connections beyond the limit
//! come into a lobby. There a probe is answered, and a client waits for its place. When the lobby stays full, its clients are refused,
//! because the next probe may stand behind them. This module knows no HTTP; `server.rs` reads the requests.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use qwerq_broker::front_end::{Accepted, Acceptor, Descriptors};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::visit::Resting;

/// How long the server waits for an idle connection to close before it tells the next one, when new connections need the slot.
const LEAVE: Duration = Duration::from_millis(100);

/// How often the server checks whether file descriptors are short.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Connections in the lobby. Their file descriptors are part of the broker's reserve.
const LOBBY_PLACES: usize = 14;

/// How long connections wait outside a full lobby before the clients in it are refused.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long a connection may take for its request when others wait for its place in the lobby.
const GRACE: Duration = Duration::from_millis(250);

/// No connection is waiting to be accepted if none comes within this time.
const AT_ONCE: Duration = Duration::from_millis(1);

/// A slot of the port, and a file descriptor.
type Permits = (OwnedSemaphorePermit, OwnedSemaphorePermit);

/// What a connection needs to be served.
#[derive(Debug)]
struct Limits {
    slots: Arc<Semaphore>,
    descriptors: Descriptors,
    resting: Arc<Resting>,
}

impl Limits {
    fn try_take(&self) -> Option<Permits> {
        Some((Arc::clone(&self.slots).try_acquire_owned().ok()?, self.descriptors.try_take()?))
    }

    /// Waits for a place. The connection that has been idle for longest is closed to make room.
    async fn take(&self) -> Permits {
        if let Some(permits) = self.try_take() {
            return permits;
        }
        let slot = Arc::clone(&self.slots).acquire_owned();
        let mut both = pin!(async { (slot.await.expect("nobody closes the semaphore"), self.descriptors.take().await) });
        loop {
            self.resting.send_one_away();
            if let Ok(permits) = timeout(LEAVE, both.as_mut()).await {
                return permits;
            }
        }
    }
}

/// The place of one connection: within the limits, or in the lobby.
#[derive(Debug)]
pub(crate) struct Place {
    inside: OnceLock<Permits>,
    lobby: Mutex<Option<OwnedSemaphorePermit>>,
    limits: Arc<Limits>,
    is_crowded: watch::Receiver<bool>,
}

impl Place {
    pub(crate) fn is_in_lobby(&self) -> bool {
        self.inside.get().is_none()
    }

    /// Waits until the connection is within the limits. `false`: it must leave, because others need the lobby.
    pub(crate) async fn enter(&self) -> bool {
        if self.is_in_lobby() {
            tokio::select! {
                biased;
                permits = self.limits.take() => drop(self.inside.set(permits)),
                () = self.crowded() => return false,
            }
            self.lobby.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        true
    }

    /// Ends when the connection has had its time in a lobby that others need.
    pub(crate) async fn dismissed(&self) {
        loop {
            if !self.is_in_lobby() {
                return std::future::pending().await;
            }
            self.crowded().await;
            sleep(GRACE).await;
            if self.is_in_lobby() {
                return;
            }
        }
    }

    async fn crowded(&self) {
        // An error means that the port has stopped.
        let _ = self.is_crowded.clone().wait_for(|is_crowded| *is_crowded).await;
    }
}

/// Accepts connections. Those that find no place wait in the system's backlog, where they cost this process nothing.
pub(crate) struct Door<'a> {
    entrance: Acceptor<'a>,
    limits: Arc<Limits>,
    lobby: Arc<Semaphore>,
    clients: &'static str,
    connections_max: usize,
    /// An accepted connection that waits for a place.
    next: Option<Accepted>,
    /// Since when connections have waited outside the lobby without a break.
    waiting_since: Option<Instant>,
    is_crowded: watch::Sender<bool>,
    /// A connection has had to wait for a slot, and none has got one at once since then.
    is_full: bool,
}

impl<'a> Door<'a> {
    /// A port without probes has no lobby.
    pub(crate) fn new(
        entrance: Acceptor<'a>,
        descriptors: Descriptors,
        clients: &'static str,
        connections_max: usize,
        has_probes: bool,
    ) -> Door<'a> {
        let slots = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        Door {
            entrance,
            limits: Arc::new(Limits { slots, descriptors, resting: Arc::default() }),
            lobby: Arc::new(Semaphore::new(if has_probes { LOBBY_PLACES } else { 0 })),
            clients,
            connections_max,
            next: None,
            waiting_since: None,
            is_crowded: watch::Sender::new(false),
            is_full: false,
        }
    }

    /// The idle connections.
    pub(crate) fn resting(&self) -> &Arc<Resting> {
        &self.limits.resting
    }

    /// The next connection. Nothing is lost when this is dropped and called again.
    pub(crate) async fn next(&mut self) -> (TcpStream, SocketAddr, Place) {
        self.accept().await;
        let inside = self.limits.try_take();
        if inside.is_some() {
            self.is_full = false;
        } else if !self.is_full && self.limits.slots.available_permits() == 0 {
            tracing::warn!(target: "qwerq_broker::http::server",
                connections = self.connections_max,
                of = self.clients,
                "all HTTP connections are in use; the broker closes those without a request for new ones (--http-connections)"
            );
            self.is_full = true;
        }
        let (inside, lobby) = if inside.is_some() { (inside, None) } else { self.wait_for_place().await };
        let Accepted { socket, address, .. } = self.next.take().expect("just accepted");
        let place = Place {
            inside: inside.map_or_else(OnceLock::new, OnceLock::from),
            lobby: Mutex::new(lobby),
            limits: Arc::clone(&self.limits),
            is_crowded: self.is_crowded.subscribe(),
        };
        (socket, address, place)
    }

    async fn accept(&mut self) {
        while self.next.is_none() {
            let usual = if self.limits.descriptors.are_short() { LEAVE } else { LOOK_AGAIN };
            match timeout(if self.waiting_since.is_some() { AT_ONCE } else { usual }, self.entrance.next()).await {
                Ok(accepted) => self.next = Some(accepted),
                Err(_) if self.waiting_since.take().is_some() => drop(self.is_crowded.send_replace(false)),
                // Clients of the binary protocol need file descriptors too.
                Err(_) if self.limits.descriptors.are_short() => self.limits.resting.send_one_away(),
                Err(_) => {}
            }
        }
    }

    async fn wait_for_place(&mut self) -> (Option<Permits>, Option<OwnedSemaphorePermit>) {
        if let Ok(place) = Arc::clone(&self.lobby).try_acquire_owned() {
            return (None, Some(place));
        }
        let until = *self.waiting_since.get_or_insert_with(Instant::now) + PATIENCE;
        let crowd = async {
            sleep_until(until).await;
            self.is_crowded.send_replace(true);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            place = Arc::clone(&self.lobby).acquire_owned() => (None, place.ok()),
            permits = self.limits.take() => (Some(permits), None),
            never = crowd => never,
        }
    }
}
