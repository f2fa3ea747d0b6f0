//! [`Limiter`] accepts connections up to the connection limit, as long as file descriptors are
//! available. It closes idle connections to free slots.
//!
//! Health probes must not wait behind clients, but a probe can only be recognised from its request.
//! So an overflow pool accepts a few connections beyond the limit. In that pool, a probe is
//! answered immediately and a client waits for a slot. If the pool stays full, its clients are
//! refused, because a probe may be waiting in the listen backlog. This module does not parse HTTP;
//! `server.rs` does.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use qwerq_broker::front_end::{Accepted, Acceptor, Descriptors};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::IdleConnections;

/// When slots are needed, how long to wait for an idle connection to close before signalling the
/// next one.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// How often the server checks whether file descriptors are running low.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Connections in the overflow pool. Their file descriptors are part of the broker's reserve.
const OVERFLOW_SLOTS: usize = 14;

/// How long connections wait in the backlog before the clients in the full overflow pool are
/// refused.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a connection in the overflow pool may take for its request while others are waiting for
/// its slot.
const GRACE: Duration = Duration::from_millis(250);

/// The listen backlog is considered empty if no connection arrives within this time.
const EMPTY_BACKLOG_TIMEOUT: Duration = Duration::from_millis(1);

/// A connection slot and a file descriptor.
type Permits = (OwnedSemaphorePermit, OwnedSemaphorePermit);

/// The limited resources that a connection needs.
#[derive(Debug)]
struct Limits {
    slots: Arc<Semaphore>,
    descriptors: Descriptors,
    idle: Arc<IdleConnections>,
}

impl Limits {
    fn try_take(&self) -> Option<Permits> {
        Some((Arc::clone(&self.slots).try_acquire_owned().ok()?, self.descriptors.try_take()?))
    }

    /// Waits for a slot, closing the longest-idle connections to free one.
    async fn take(&self) -> Permits {
        if let Some(permits) = self.try_take() {
            return permits;
        }
        let slot = Arc::clone(&self.slots).acquire_owned();
        let mut both = pin!(async {
            (slot.await.expect("nobody closes the semaphore"), self.descriptors.take().await)
        });
        loop {
            self.idle.close_oldest();
            if let Ok(permits) = timeout(CLOSE_TIMEOUT, both.as_mut()).await {
                return permits;
            }
        }
    }
}

/// The slot of one connection: within the limits, or in the overflow pool.
#[derive(Debug)]
pub(crate) struct Slot {
    inside: OnceLock<Permits>,
    overflow: Mutex<Option<OwnedSemaphorePermit>>,
    limits: Arc<Limits>,
    is_contended: watch::Receiver<bool>,
}

impl Slot {
    pub(crate) fn is_overflow(&self) -> bool {
        self.inside.get().is_none()
    }

    /// Waits for a regular slot. Returns `false` if the connection must close because others need
    /// the overflow pool.
    pub(crate) async fn enter(&self) -> bool {
        if self.is_overflow() {
            tokio::select! {
                biased;
                permits = self.limits.take() => {
                    let _ = self.inside.set(permits);
                }
                () = self.contended() => return false,
            }
            self.overflow.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        true
    }

    /// Completes when the connection must close, because it has used up its grace period in a
    /// contended overflow pool.
    pub(crate) async fn evicted(&self) {
        loop {
            if !self.is_overflow() {
                return std::future::pending().await;
            }
            self.contended().await;
            sleep(GRACE).await;
            if self.is_overflow() {
                return;
            }
        }
    }

    async fn contended(&self) {
        // An error means that the port has stopped.
        let _ = self.is_contended.clone().wait_for(|is_contended| *is_contended).await;
    }
}

/// Accepts connections. Those without a slot wait in the listen backlog, where they use none of
/// this process's resources.
pub(crate) struct Limiter<'a> {
    acceptor: Acceptor<'a>,
    limits: Arc<Limits>,
    overflow: Arc<Semaphore>,
    clients: &'static str,
    connections_max: usize,
    /// An accepted connection that waits for a slot.
    next: Option<Accepted>,
    /// When the current uninterrupted wait for the overflow pool began.
    waiting_since: Option<Instant>,
    is_contended: watch::Sender<bool>,
    /// Set when a connection has to wait for a slot, and cleared when one gets a slot immediately.
    /// It limits the warning to once per episode.
    is_full: bool,
}

impl<'a> Limiter<'a> {
    /// Creates a limiter. A port without probes gets no overflow pool.
    pub(crate) fn new(
        acceptor: Acceptor<'a>,
        descriptors: Descriptors,
        clients: &'static str,
        connections_max: usize,
        has_probes: bool,
    ) -> Limiter<'a> {
        let slots = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        Limiter {
            acceptor,
            limits: Arc::new(Limits { slots, descriptors, idle: Arc::default() }),
            overflow: Arc::new(Semaphore::new(if has_probes { OVERFLOW_SLOTS } else { 0 })),
            clients,
            connections_max,
            next: None,
            waiting_since: None,
            is_contended: watch::Sender::new(false),
            is_full: false,
        }
    }

    /// The idle connections.
    pub(crate) fn idle(&self) -> &Arc<IdleConnections> {
        &self.limits.idle
    }

    /// Returns the next connection. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> (TcpStream, SocketAddr, Slot) {
        self.accept().await;
        let inside = self.limits.try_take();
        if inside.is_some() {
            self.is_full = false;
        } else if !self.is_full && self.limits.slots.available_permits() == 0 {
            tracing::warn!(target: "qwerq_broker::http::server",
                connections = self.connections_max,
                of = self.clients,
                "all HTTP connections are in use; closing idle connections to accept new ones \
                 (--http-connections)"
            );
            self.is_full = true;
        }

        let (inside, overflow) =
            if inside.is_some() { (inside, None) } else { self.wait_for_slot().await };
        let Accepted { socket, address, .. } = self.next.take().expect("just accepted");
        let slot = Slot {
            inside: inside.map_or_else(OnceLock::new, OnceLock::from),
            overflow: Mutex::new(overflow),
            limits: Arc::clone(&self.limits),
            is_contended: self.is_contended.subscribe(),
        };
        (socket, address, slot)
    }

    async fn accept(&mut self) {
        while self.next.is_none() {
            let usual =
                if self.limits.descriptors.are_short() { CLOSE_TIMEOUT } else { POLL_INTERVAL };
            match timeout(
                if self.waiting_since.is_some() { EMPTY_BACKLOG_TIMEOUT } else { usual },
                self.acceptor.next(),
            )
            .await
            {
                Ok(accepted) => self.next = Some(accepted),
                Err(_) if self.waiting_since.take().is_some() => {
                    self.is_contended.send_replace(false);
                }
                // Clients of the binary protocol need file descriptors too.
                Err(_) if self.limits.descriptors.are_short() => self.limits.idle.close_oldest(),
                Err(_) => {}
            }
        }
    }

    async fn wait_for_slot(&mut self) -> (Option<Permits>, Option<OwnedSemaphorePermit>) {
        if let Ok(slot) = Arc::clone(&self.overflow).try_acquire_owned() {
            return (None, Some(slot));
        }
        let until = *self.waiting_since.get_or_insert_with(Instant::now) + BACKLOG_TIMEOUT;
        let contention = async {
            sleep_until(until).await;
            self.is_contended.send_replace(true);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            slot = Arc::clone(&self.overflow).acquire_owned() => (None, slot.ok()),
            permits = self.limits.take() => (Some(permits), None),
            never = contention => never,
        }
    }
}
