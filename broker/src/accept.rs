//! Accepts connections on every port. Clients may use all file descriptors except a reserve for the
//! broker's own files. Further clients wait in the listen backlog. After a failed `accept`, the
//! acceptor backs off.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// File descriptors that are kept for the journal, the store, the log, connections to other nodes,
/// and probes.
const RESERVE: u64 = 64;

/// The first and the longest backoff after a failure. It doubles each time.
const BACKOFF: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

/// The minimum interval between warnings that clients cannot connect.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// File descriptors for clients' connections, on all ports together.
#[derive(Debug, Clone)]
pub struct Descriptors(Arc<Semaphore>);

impl Descriptors {
    /// Creates a pool with the process's file limit, minus the reserve. Under a very low limit,
    /// clients still get a quarter of the descriptors.
    #[must_use]
    pub fn of_process() -> Descriptors {
        let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let clients = most.saturating_sub(RESERVE).max(most / 4).max(1);
        Descriptors(Arc::new(Semaphore::new(
            usize::try_from(clients).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS),
        )))
    }

    /// Returns whether all descriptors are in use.
    #[must_use]
    pub fn are_short(&self) -> bool {
        self.0.available_permits() == 0
    }

    /// Waits for a free descriptor.
    pub async fn take(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.0).acquire_owned().await.expect("nobody closes the semaphore")
    }

    /// Takes a descriptor without waiting, or returns `None` if all are in use.
    #[must_use]
    pub fn try_take(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_owned().ok()
    }
}

/// Accepts the connections of one port.
#[derive(Debug)]
pub struct Acceptor<'a> {
    listener: &'a TcpListener,
    /// The kind of peers, for the log.
    peers: &'static str,
    /// The pool that limits the number of connections, if there is a limit.
    descriptors: Option<Descriptors>,
    /// The length and the end of the current backoff, after a failed `accept`.
    backoff: Option<(Duration, Instant)>,
    last_warning: Option<Instant>,
}

/// An accepted connection.
#[derive(Debug)]
pub struct Accepted {
    /// The connection.
    pub socket: TcpStream,
    /// The client's address.
    pub address: SocketAddr,
    /// The descriptor permit. Keep it for as long as the socket is open.
    pub descriptor: Option<OwnedSemaphorePermit>,
}

impl Acceptor<'_> {
    /// Creates an acceptor for `listener`. `peers` names its clients in the log. Without
    /// `descriptors`, the number of connections is unlimited.
    pub fn new<'a>(
        listener: &'a TcpListener,
        peers: &'static str,
        descriptors: Option<Descriptors>,
    ) -> Acceptor<'a> {
        Acceptor { listener, peers, descriptors, backoff: None, last_warning: None }
    }

    /// Waits for the next connection. This method is cancel safe.
    pub async fn next(&mut self) -> Accepted {
        loop {
            let descriptor = match self.descriptors.clone() {
                None => None,
                Some(Descriptors(free)) => match Arc::clone(&free).try_acquire_owned() {
                    Ok(descriptor) => Some(descriptor),
                    Err(_) => {
                        self.warn(
                            "all file descriptors for connections are in use; further \
                            connections wait (ulimit -n)",
                        );
                        Some(free.acquire_owned().await.expect("nobody closes the semaphore"))
                    }
                },
            };
            if let Some((_, until)) = self.backoff {
                sleep_until(until).await;
            }
            match self.listener.accept().await {
                Ok((socket, address)) => {
                    self.backoff = None;
                    return Accepted { socket, address, descriptor };
                }
                Err(error) => {
                    // Usually the process is out of descriptors or memory, until a connection
                    // closes.
                    let backoff =
                        self.backoff.map_or(BACKOFF[0], |(last, _)| (last * 2).min(BACKOFF[1]));
                    self.backoff = Some((backoff, Instant::now() + backoff));
                    self.warn(&error.to_string());
                }
            }
        }
    }

    fn warn(&mut self, why: &str) {
        if self.last_warning.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            self.last_warning = Some(Instant::now());
            tracing::warn!(why, "{} cannot connect for now", self.peers);
        }
    }
}
