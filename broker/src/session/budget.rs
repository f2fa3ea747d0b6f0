//! The memory budget for requests that are not stored yet, and for replies that are not read yet.
//!
//! Each connection has an allowance (`ALLOWANCE_BYTES`), so that small requests never wait. Memory
//! beyond it comes from a pool that all connections share. A request waits for a permit, and a
//! reply is begun only while its pool is not full. A stalled connection closes itself when others
//! need its memory; see `net/connection.rs`.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use qwerq_proto::wire;
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use crate::headroom::{Cache, Headroom, memory_refusal};
use crate::limits::{ALLOWANCE_BYTES, AT_SHARD_BYTES};
use crate::quantity;

/// How often `until_not_full` polls.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The memory pools of a broker.
#[derive(Debug)]
pub struct Budget {
    /// Requests that are being read or have not been answered yet.
    pub(crate) requests: Arc<Pool>,
    /// The requests in the shard's inbox. The others wait outside, so that few are ahead of a small
    /// request.
    pub(crate) at_shard: Arc<Pool>,
    /// Replies and deliveries that clients have not read yet.
    pub(crate) answers: Arc<Pool>,
    /// Contracts that are being compiled, compared or loaded. Only the memory limit bounds it.
    contracts: Arc<Pool>,
}

impl Budget {
    /// Creates pools that hold about `bytes` together. A reply is always built in full once it is
    /// begun, so part of the budget is left for that overshoot.
    #[must_use]
    pub fn new(bytes: u64) -> Budget {
        let pool = |bytes| Arc::new(Pool::new(bytes));
        Budget {
            requests: pool(bytes / 2),
            at_shard: pool(AT_SHARD_BYTES),
            answers: pool(bytes / 4),
            contracts: pool(u64::MAX),
        }
    }

    /// Makes the budget shrink as the process nears its memory limit. Otherwise a
    /// publisher that keeps retrying would take the memory that other queues still may use.
    pub(crate) fn within(self, headroom: &Arc<Headroom>) -> Budget {
        Budget {
            requests: self.requests.within(headroom),
            answers: self.answers.within(headroom),
            contracts: self.contracts.within(headroom),
            ..self
        }
    }

    /// Checks that the memory limit leaves `bytes` for one request. The pools cannot ensure that,
    /// because a request that is larger than its pool gets all of it.
    ///
    /// # Errors
    /// `storage-full`, if the broker is too close to its limit.
    #[inline]
    pub async fn check_headroom(&self, bytes: u64) -> Result<(), wire::Error> {
        self.requests.headroom.check(bytes).await
    }

    /// Reserves memory for work on a contract. Near the limit, such work runs one at a time, and
    /// caches and indexes make room for it. The caller must not hold another such permit.
    ///
    /// # Errors
    /// `storage-full`, if the work would exceed the container's limit, where the kernel stops the
    /// broker. Exceeding a lower limit only logs a warning, because the contract may belong to the
    /// deploy of the workers that would drain the broker.
    pub async fn try_take_for_contract(&self, bytes: u64) -> Result<MemoryPermit, wire::Error> {
        static WARNING: Once = Once::new();

        let permit = self.take_for_contract(bytes).await;
        let headroom = &self.contracts.headroom;
        // The estimate may be too high, and on an empty broker a refusal would be permanent.
        if headroom.fits(bytes) || headroom.is_half_free() {
            return Ok(permit);
        }

        let size = quantity::bytes(bytes);
        let remedy = "consume or purge messages, or raise the limit";
        if !headroom.fits_container(bytes) {
            return Err(memory_refusal(format!(
                "processing this contract takes about {size}, which would exceed the memory limit \
                 of the broker's container; {remedy}"
            )));
        }
        WARNING.call_once(|| {
            tracing::warn!(
                "processing a contract takes about {size}, so the broker may briefly exceed its \
                 memory limit; {remedy}"
            );
        });
        Ok(permit)
    }

    /// Like [`Budget::try_take_for_contract`], for work that must not be refused.
    pub async fn take_for_contract(&self, bytes: u64) -> MemoryPermit {
        let permit = self.contracts.take(bytes).await;
        self.contracts.headroom.make_room(bytes).await;
        permit
    }

    /// Returns the bytes of payloads that a front end may convert for its next response. There is
    /// no practical bound while memory is ample.
    #[must_use]
    pub fn page_bytes(&self) -> usize {
        usize::try_from(self.answers.page_bytes(1)).unwrap_or(usize::MAX)
    }

    /// Evicts as many entries from the caches as a new one of this size requires.
    pub fn shrink_caches_for(&self, bytes: u64) {
        let headroom = &self.requests.headroom;
        headroom.shrink_caches(headroom.for_caches().saturating_sub(bytes));
    }

    /// Makes a cache shrink as the broker nears its memory limit.
    pub fn add_cache(&self, cache: Arc<dyn Cache>) {
        self.requests.headroom.add_cache(cache);
    }

    /// Reserves memory for a request, waiting in FIFO order until there is enough.
    pub async fn take_for_request(&self, bytes: u64) -> MemoryPermit {
        self.requests.take(bytes).await
    }

    /// Accounts for the memory of an existing reply, even beyond the limit.
    #[must_use]
    pub fn count_answer(&self, bytes: u64) -> MemoryPermit {
        let mut room = MemoryPermit::none(&self.answers);
        room.grow_to(bytes);
        room
    }

    /// Whether a request waits for memory.
    #[must_use]
    pub fn has_waiting_request(&self) -> bool {
        self.requests.is_wanted()
    }

    /// Returns whether unread replies use more memory than their limit.
    #[must_use]
    pub fn has_too_many_answers(&self) -> bool {
        self.answers.is_full()
    }
}

/// Bytes that all connections share.
#[derive(Debug)]
pub(crate) struct Pool {
    limit: i64,
    /// A reservation must also fit into a share of this.
    headroom: Arc<Headroom>,
    used: AtomicI64,
    /// The FIFO queue of waiters. The first one waits for `room`.
    line: Mutex<()>,
    /// A task is waiting.
    wanted: AtomicBool,
    room: Notify,
}

impl Pool {
    fn new(limit: u64) -> Pool {
        Pool {
            limit: signed(limit),
            headroom: Arc::default(),
            used: AtomicI64::new(0),
            line: Mutex::new(()),
            wanted: AtomicBool::new(false),
            room: Notify::new(),
        }
    }

    /// Returns an empty pool with the same limit that also follows `headroom`.
    fn within(&self, headroom: &Arc<Headroom>) -> Arc<Pool> {
        Arc::new(Pool { limit: self.limit, headroom: Arc::clone(headroom), ..Pool::new(0) })
    }

    /// Returns the bytes of payloads that one more reply may have, if all replies together may have
    /// `factor` times [`Headroom::for_payloads`].
    pub(crate) fn page_bytes(&self, factor: u64) -> u64 {
        let all = self.headroom.for_payloads().saturating_mul(factor);
        all.saturating_sub_signed(self.used.load(Ordering::Relaxed)).max(ALLOWANCE_BYTES)
    }

    /// Reserves memory, and waits in FIFO order until there is enough. A request that is larger
    /// than the pool gets all of it.
    pub(crate) async fn take(self: &Arc<Pool>, bytes: u64) -> MemoryPermit {
        if self.is_wanted() || !self.try_take(bytes) {
            let _first = self.line.lock().await;
            let _wanted = WaitGuard::new(self);
            while !self.try_take(bytes) {
                self.room.notified().await;
            }
        }
        MemoryPermit { pool: Arc::clone(self), bytes }
    }

    /// Reserves `bytes` if they fit, or if the pool is empty. Returns whether it did.
    fn try_take(&self, bytes: u64) -> bool {
        let limit = self.limit.min(signed(self.headroom.share()));
        let taken = |used: i64| {
            (used <= 0 || used.saturating_add(signed(bytes)) <= limit)
                .then(|| used.saturating_add(signed(bytes)))
        };
        self.used.try_update(Ordering::SeqCst, Ordering::SeqCst, taken).is_ok()
    }

    /// Adds to the used bytes, even beyond the limit. A negative number frees them.
    pub(crate) fn add(&self, bytes: i64) {
        self.used.fetch_add(bytes, Ordering::SeqCst);
        if bytes < 0 && self.is_wanted() {
            self.room.notify_one();
        }
    }

    /// Whether the pool is over its limit.
    pub(crate) fn is_full(&self) -> bool {
        self.used.load(Ordering::Relaxed) > self.limit
    }

    /// Waits until the pool is within its limit.
    pub(crate) async fn until_not_full(&self) {
        // This is rare, so it polls.
        while self.is_full() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a task waits for memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::SeqCst)
    }
}

/// Sets the pool's flag while a task waits.
struct WaitGuard<'a>(&'a AtomicBool);

impl WaitGuard<'_> {
    fn new(pool: &Pool) -> WaitGuard<'_> {
        pool.wanted.store(true, Ordering::SeqCst);
        WaitGuard(&pool.wanted)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// Memory that is reserved in a pool. Dropping it frees the memory.
#[derive(Debug)]
pub struct MemoryPermit {
    pool: Arc<Pool>,
    bytes: u64,
}

impl MemoryPermit {
    /// A permit for 0 bytes.
    pub(crate) fn none(pool: &Arc<Pool>) -> MemoryPermit {
        MemoryPermit { pool: Arc::clone(pool), bytes: 0 }
    }

    /// Frees all but `bytes`.
    pub fn shrink_to(&mut self, bytes: u64) {
        let less = self.bytes.saturating_sub(bytes);
        self.pool.add(-signed(less));
        self.bytes -= less;
    }

    /// Reserves more, and waits while the pool is over its limit. It bypasses the queue, because
    /// the waiters may wait for this permit.
    pub async fn take_more(&mut self, bytes: u64) {
        while self.pool.used.load(Ordering::SeqCst) > self.pool.limit.max(signed(self.bytes)) {
            sleep(POLL_INTERVAL).await;
        }
        self.grow_to(self.bytes + bytes);
    }

    /// Grows the permit to `bytes`, even beyond the pool's limit.
    pub(crate) fn grow_to(&mut self, bytes: u64) {
        let more = bytes.saturating_sub(self.bytes);
        self.pool.add(signed(more));
        self.bytes += more;
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.pool.add(-signed(self.bytes));
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Polls a future once.
    fn now<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    #[test]
    fn requests_wait_for_memory_in_fifo_order() {
        let pool = Arc::new(Pool::new(100));
        let first = now(pin!(pool.take(60))).expect("there is room");
        let mut large = pin!(pool.take(80));
        assert!(now(large.as_mut()).is_none() && pool.is_wanted());
        // The small request would fit, but letting it pass would starve the large one.
        let mut small = pin!(pool.take(10));
        assert!(now(small.as_mut()).is_none());
        drop(first);
        let large = now(large).expect("there is room");
        let small = now(small).expect("there is room for both");
        assert!(!pool.is_wanted());
        drop((large, small));
        assert_eq!(pool.used.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn a_request_larger_than_the_pool_takes_all_of_it() {
        let pool = Arc::new(Pool::new(100));
        let mut room = now(pin!(pool.take(300))).expect("nobody else is there");
        assert!(now(pin!(pool.take(1))).is_none());
        room.grow_to(400);
        assert!(pool.is_full());
        drop(room);
        assert!(!pool.is_full() && now(pin!(pool.take(1))).is_some());
    }

    #[test]
    fn requests_wait_earlier_near_the_memory_limit() {
        let headroom = Arc::new(Headroom::default());
        let budget = Budget::new(32 << 20).within(&headroom);
        let first = now(pin!(budget.take_for_request(4 << 20))).expect("there is room");
        assert!(now(pin!(budget.take_for_request(4 << 20))).is_some());

        headroom.set(216 << 20, 256 << 20);
        assert!(now(pin!(budget.take_for_request(4 << 20))).is_none());
        drop(first);
        assert!(now(pin!(budget.take_for_request(4 << 20))).is_some());
    }

    #[test]
    fn a_cancelled_waiter_does_not_block_later_requests() {
        let pool = Arc::new(Pool::new(100));
        let first = now(pin!(pool.take(100))).expect("there is room");
        {
            let mut gone = Box::pin(pool.take(50));
            assert!(now(gone.as_mut()).is_none());
        }
        assert!(!pool.is_wanted());
        drop(first);
        assert!(now(pin!(pool.take(100))).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_contract_is_refused_only_above_the_limit_of_the_container() {
        let headroom = Arc::new(Headroom::default());
        let budget = Budget::new(32 << 20).within(&headroom);
        headroom.set(230 << 20, 256 << 20);

        for (container, fits) in [(None, true), (Some(300 << 20), true), (Some(256 << 20), false)] {
            headroom.set_container(230 << 20, container);
            assert_eq!(budget.try_take_for_contract(50 << 20).await.is_ok(), fits, "{container:?}");
        }
    }
}
