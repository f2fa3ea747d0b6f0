//! Bounds the requests that one port handles at once, beyond the limit on its connections.
//!
//! An HTTP/2 connection carries many requests, called *streams*. A few of them are free, so that no
//! client can starve another, and the rest come from a pool that the port's connections share.
//! Requests that wait for a message are counted apart, so that they never take the place of one that
//! renews or settles a lease.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::connection::Connection;

/// The maximum number of streams of a connection.
pub(crate) const STREAMS_MAX: u32 = 1_024;

/// How many of them may wait.
const WAITING_MAX: u32 = STREAMS_MAX / 8 * 7;

/// How many streams of each kind a connection may have without a permit from the pool.
const FREE_STREAMS: u32 = 16;

/// The permits that the connections of a port share.
#[derive(Debug)]
pub(crate) struct Pools {
    streams: Arc<Semaphore>,
    waiting_streams: Arc<Semaphore>,
    /// A request that waits over HTTP/1 occupies its whole connection.
    waiting_connections: Arc<Semaphore>,
}

impl Pools {
    /// Creates the pools of a port that allows this many connections.
    pub(crate) fn new(connections_max: usize) -> Pools {
        let pool = |permits: usize| Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS)));
        Pools {
            streams: pool(connections_max),
            waiting_streams: pool(connections_max),
            waiting_connections: pool(connections_max - connections_max.div_ceil(8)),
        }
    }

    /// Lets a request wait on an HTTP/1 connection, unless too few others would be left.
    pub(crate) fn wait_on_connection(&self) -> Option<Wait> {
        Some(Wait { streams: None, _permit: Some(take(&self.waiting_connections)?) })
    }
}

fn take(pool: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    Arc::clone(pool).try_acquire_owned().ok()
}

/// The streams of one connection.
#[derive(Debug)]
pub(crate) struct Streams {
    connection: Arc<Connection>,
    pools: Arc<Pools>,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    open: u32,
    waiting: u32,
    /// The streams whose response counts against the memory budget.
    answers: u32,
}

impl Streams {
    pub(crate) fn new(connection: Arc<Connection>, pools: Arc<Pools>) -> Streams {
        Streams { connection, pools, counts: Mutex::default() }
    }

    /// Admits a new stream, unless the port has too many.
    pub(crate) fn open(self: &Arc<Streams>) -> Option<Stream> {
        let mut counts = self.lock();
        let is_free = counts.open < counts.waiting + FREE_STREAMS;
        let permit = if is_free { None } else { Some(take(&self.pools.streams)?) };
        if counts.open == 0 {
            self.connection.begin();
        }
        counts.open += 1;
        Some(Stream { of: Arc::clone(self), permit: Mutex::new(permit), has_answer: false.into() })
    }

    /// Whether a response that counts against the memory budget is still unwritten.
    pub(crate) fn has_answers(&self) -> bool {
        self.lock().answers > 0
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        // A panic cannot leave the data inconsistent.
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An open stream. Its connection is idle once the last one is dropped.
#[derive(Debug)]
pub(crate) struct Stream {
    of: Arc<Streams>,
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    has_answer: AtomicBool,
}

impl Stream {
    /// Lets the stream wait, unless too many do.
    pub(crate) fn wait(&self) -> Option<Wait> {
        let mut counts = self.of.lock();
        let permit = match counts.waiting {
            ..FREE_STREAMS => None,
            FREE_STREAMS..WAITING_MAX => Some(take(&self.of.pools.waiting_streams)?),
            WAITING_MAX.. => return None,
        };
        counts.waiting += 1;
        *self.permit() = None;
        Some(Wait { streams: Some(Arc::clone(&self.of)), _permit: permit })
    }

    /// Notes that the stream's response counts against the memory budget.
    pub(crate) fn count_answer(&self) {
        if !self.has_answer.swap(true, Ordering::Relaxed) {
            self.of.lock().answers += 1;
        }
    }

    /// Whether the stream has a permit of a pool that is empty.
    pub(crate) fn blocks_others(&self) -> bool {
        self.permit().is_some() && self.of.pools.streams.available_permits() == 0
    }

    fn permit(&self) -> MutexGuard<'_, Option<OwnedSemaphorePermit>> {
        // A panic cannot leave the data inconsistent.
        self.permit.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut counts = self.of.lock();
        counts.open -= 1;
        counts.answers -= u32::from(*self.has_answer.get_mut());
        if counts.open == 0 {
            self.of.connection.end();
        }
    }
}

/// The permission for a request to wait. Drop it before the request ends.
#[derive(Debug)]
pub struct Wait {
    streams: Option<Arc<Streams>>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Drop for Wait {
    fn drop(&mut self) {
        if let Some(streams) = &self.streams {
            streams.lock().waiting -= 1;
        }
    }
}
