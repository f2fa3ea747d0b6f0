//! Shares the memory that is left below the limit, as the shard last measured it, with the tasks
//! that read requests, build replies and fill caches.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use qwerq_proto::{ErrorCode, wire};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::limits::{MEMORY_CEILING_PERCENT, MEMORY_TIGHT_PERCENT};

/// Requests that need no more than this are always read, so that acks and commands keep working.
const UNCHECKED_BYTES: u64 = 2 << 20;

/// Requests, each cache, and the changes that wait for a checkpoint may each take this fraction of
/// the headroom. That leaves room for the copies that some of them need.
const SHARE_DIVISOR: u64 = 8;

/// The minimum share, so that the broker keeps making useful progress.
const SHARE_BYTES_MIN: u64 = 1 << 20;

/// How long a request waits for the shard to free memory.
const FREEING_TIMEOUT: Duration = Duration::from_secs(2);

/// A cache that gives its memory back as the broker nears its limit.
pub trait Cache: Debug + Send + Sync {
    /// Evicts entries until it takes at most about `bytes`, and returns its size. It may keep one
    /// larger entry, unless `bytes` is 0.
    fn shrink_to(&self, bytes: u64) -> u64;
}

/// The memory that is left, for tasks that must check before they allocate. Without a limit, more
/// is left than any task can ask for.
#[derive(Debug)]
pub(crate) struct Headroom {
    below_limit: AtomicU64,
    /// The bytes below the container's limit, including those that the shard has reserved.
    below_container: AtomicU64,
    /// The bytes below the ceiling for publishes.
    below_ceiling: AtomicU64,
    /// The bytes below the level at which memory is tight.
    ample: AtomicU64,
    is_half_free: AtomicBool,
    /// The bytes of caches and indexes that the shard can free on request.
    freeable: AtomicU64,
    /// The most bytes below the limit that a waiting task needs.
    wanted: AtomicU64,
    freed: Notify,
    caches: Mutex<Vec<Arc<dyn Cache>>>,
}

impl Default for Headroom {
    fn default() -> Headroom {
        Headroom {
            below_limit: AtomicU64::new(u64::MAX),
            below_container: AtomicU64::new(u64::MAX),
            below_ceiling: AtomicU64::new(u64::MAX),
            ample: AtomicU64::new(u64::MAX),
            is_half_free: AtomicBool::new(true),
            freeable: AtomicU64::new(0),
            wanted: AtomicU64::new(0),
            freed: Notify::new(),
            caches: Mutex::default(),
        }
    }
}

impl Headroom {
    /// Records a measurement.
    pub(crate) fn set(&self, used: u64, limit: u64) {
        let ceiling = limit / 100 * MEMORY_CEILING_PERCENT;
        let tight = limit / 100 * MEMORY_TIGHT_PERCENT;
        self.below_limit.store(limit.saturating_sub(used), Ordering::Relaxed);
        self.below_ceiling.store(ceiling.saturating_sub(used), Ordering::Relaxed);
        self.is_half_free.store(used < limit / 2, Ordering::Relaxed);
        self.ample.store(tight.saturating_sub(used), Ordering::Relaxed);
    }

    /// Records the memory that is really allocated, and the limit that the kernel enforces.
    pub(crate) fn set_container(&self, allocated: u64, limit: Option<u64>) {
        let left = limit.unwrap_or(u64::MAX).saturating_sub(allocated);
        self.below_container.store(left, Ordering::Relaxed);
    }

    /// Records how much the shard can free on request.
    pub(crate) fn set_freeable(&self, bytes: u64) {
        self.freeable.store(bytes, Ordering::Relaxed);
    }

    /// Returns the bytes that each kind of buffer or cache may take.
    pub(crate) fn share(&self) -> u64 {
        (self.below_limit.load(Ordering::Relaxed) / SHARE_DIVISOR).max(SHARE_BYTES_MIN)
    }

    /// Returns the bytes that the front ends' caches may take together. Their entries are slow to
    /// rebuild, so they may grow until they are as large as the ample memory that is left, or half
    /// of the headroom.
    pub(crate) fn for_caches(&self) -> u64 {
        self.ample.load(Ordering::Relaxed).max(SHARE_DIVISOR / 2 * self.share())
    }

    /// Returns the bytes of payloads that the front ends may convert at a time. On its way to JSON
    /// or HTML, a payload takes about eight times its size.
    pub(crate) fn for_payloads(&self) -> u64 {
        self.ample.load(Ordering::Relaxed).max(2 * self.share()) / 8
    }

    pub(crate) fn add_cache(&self, cache: Arc<dyn Cache>) {
        self.caches().push(cache);
    }

    /// Shrinks the caches to about `bytes` in total, and returns their size.
    pub(crate) fn shrink_caches(&self, bytes: u64) -> u64 {
        let mut total = 0;
        for cache in &*self.caches() {
            total += cache.shrink_to(bytes.saturating_sub(total).max(bytes.min(1)));
        }
        total
    }

    fn caches(&self) -> MutexGuard<'_, Vec<Arc<dyn Cache>>> {
        self.caches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the broker can afford to allocate `bytes` for one request. It waits only if
    /// caches and indexes are in the way, because acks may follow on the same connection.
    ///
    /// # Errors
    /// `storage-full`, if that would take the broker above its ceiling.
    #[inline]
    pub(crate) async fn check(&self, bytes: u64) -> Result<(), wire::Error> {
        if bytes <= UNCHECKED_BYTES || bytes <= self.below_ceiling.load(Ordering::Relaxed) {
            return Ok(());
        }
        // The box keeps the future of every publish small.
        Box::pin(self.check_scarce(bytes)).await
    }

    async fn check_scarce(&self, bytes: u64) -> Result<(), wire::Error> {
        let missing = bytes.saturating_sub(self.below_ceiling.load(Ordering::Relaxed));
        if missing <= self.freeable.load(Ordering::Relaxed) {
            self.make_room(self.below_limit.load(Ordering::Relaxed).saturating_add(missing)).await;
        }
        if bytes <= self.below_ceiling.load(Ordering::Relaxed) {
            return Ok(());
        }
        let text = "the broker is too close to its memory limit for a request of this size; try \
            again later, or send fewer messages at once";
        Err(memory_refusal(text))
    }

    /// Waits until the shard has freed what it can, unless `bytes` fit below the limit already.
    pub(crate) async fn make_room(&self, bytes: u64) {
        if !self.fits(bytes) {
            let freed = self.freed.notified();
            self.wanted.fetch_max(bytes, Ordering::SeqCst);
            // If the shard is stalled, its last measurement decides.
            let _ = timeout(FREEING_TIMEOUT, freed).await;
        }
    }

    /// Whether `bytes` fit below the limit.
    pub(crate) fn fits(&self, bytes: u64) -> bool {
        bytes <= UNCHECKED_BYTES || bytes <= self.below_limit.load(Ordering::Relaxed)
    }

    /// Whether `bytes` fit below the container's limit, which may be higher than the broker's.
    pub(crate) fn fits_container(&self, bytes: u64) -> bool {
        bytes <= UNCHECKED_BYTES || bytes <= self.below_container.load(Ordering::Relaxed)
    }

    /// Whether `bytes` would fit if the shard freed all that it can.
    pub(crate) fn could_fit(&self, bytes: u64) -> bool {
        self.fits(bytes.saturating_sub(self.freeable.load(Ordering::Relaxed)))
    }

    /// Whether the broker uses less than half of its limit.
    pub(crate) fn is_half_free(&self) -> bool {
        self.is_half_free.load(Ordering::Relaxed)
    }

    /// Takes the largest request of [`Headroom::make_room`]. [`Headroom::wake_waiters`] must
    /// follow.
    pub(crate) fn take_wanted(&self) -> Option<u64> {
        Some(self.wanted.swap(0, Ordering::SeqCst)).filter(|bytes| *bytes > 0)
    }

    pub(crate) fn wake_waiters(&self) {
        self.freed.notify_waiters();
    }
}

/// Returns the error for a request that is refused for lack of memory.
///
/// Clients report `storage-full` as temporary. Unlike `overloaded`, they do not resend it on their
/// own, which could reorder the messages of a publisher.
pub(crate) fn memory_refusal(text: impl Into<String>) -> wire::Error {
    ErrorCode::StorageFull.with(text).retry_after_ms(1_000)
}
