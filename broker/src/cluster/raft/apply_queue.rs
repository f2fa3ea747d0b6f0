//! The bounded queue of committed entries from Raft to the shard. Raft waits while the shard is far
//! behind.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_storage::journal::Position;
use tokio::sync::Notify;

use super::types::{LogId, StoredMembership};
use crate::limits::COMMITTED_BYTES_MAX;
use crate::runtime::{Signal, now};

/// An entry that is committed, and synced on this node.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) log_id: LogId,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    /// A turn of the leader's shard, and where its bytes begin in the journal.
    Turn(Bytes, Position),
    /// The cluster's members.
    Membership(StoredMembership),
    /// The no-op entry with which a leader begins its term.
    Blank,
}

impl Committed {
    fn bytes(&self) -> usize {
        const ITEM: usize = 64;
        ITEM + match &self.content {
            Content::Turn(bytes, _) => bytes.len(),
            Content::Membership(_) | Content::Blank => 0,
        }
    }
}

pub(crate) struct ApplyQueue {
    inner: Mutex<Inner>,
    /// Wakes the shard in [`ApplyQueue::wait`].
    filled: Signal,
    /// Wakes Raft when there is space again.
    taken: Notify,
    /// Wakes a shard that waits for commands instead.
    wake: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct Inner {
    items: VecDeque<Committed>,
    bytes: usize,
    /// The shard waits in this queue, or will poll it before it waits elsewhere. So it needs no
    /// `wake`.
    attentive: bool,
    /// The node's state has changed, and the shard has not seen that yet.
    nudged: bool,
}

impl ApplyQueue {
    pub(crate) fn new(wake: impl Fn() + Send + Sync + 'static) -> Arc<ApplyQueue> {
        Arc::new(ApplyQueue {
            inner: Mutex::default(),
            filled: Signal::default(),
            taken: Notify::new(),
            wake: Box::new(wake),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Nothing that holds the lock can leave it half changed.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds items, waiting first while the queue is full.
    pub(crate) async fn push(&self, items: Vec<Committed>) {
        loop {
            let taken = self.taken.notified();
            if self.lock().bytes < COMMITTED_BYTES_MAX {
                break;
            }
            taken.await;
        }
        let mut inner = self.lock();
        inner.bytes += items.iter().map(Committed::bytes).sum::<usize>();
        inner.items.extend(items);
        self.notify(inner);
    }

    /// Waits, for a second at most, until the items take no more than `bytes`.
    pub(crate) async fn until_below(&self, bytes: u64) {
        const POLL_INTERVAL: Duration = Duration::from_millis(5);
        const POLLS_MAX: usize = 200;

        for _ in 0..POLLS_MAX {
            if self.lock().bytes as u64 <= bytes {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Wakes the shard, because the leader may have changed.
    pub(crate) fn nudge(&self) {
        let mut inner = self.lock();
        inner.nudged = true;
        self.notify(inner);
    }

    fn notify(&self, mut inner: MutexGuard<'_, Inner>) {
        if inner.attentive {
            self.filled.notify();
            return;
        }
        // One wake-up is enough.
        inner.attentive = true;
        drop(inner);
        (self.wake)();
    }

    /// Notes that the shard will poll the queue without a wake-up.
    pub(crate) fn attend(&self) {
        self.lock().attentive = true;
    }

    /// Whether the shard may wait elsewhere. If so, the next item wakes it. If not, it has an item
    /// or a nudge to handle first.
    pub(crate) fn may_leave(&self) -> bool {
        let mut inner = self.lock();
        inner.attentive = !inner.items.is_empty() || inner.nudged;
        !inner.attentive
    }

    /// Takes the next item. If there is none, the next one to arrive will wake the shard.
    pub(crate) fn take(&self) -> Option<Committed> {
        let mut inner = self.lock();
        let item = inner.items.pop_front();
        match &item {
            Some(item) => self.took(&mut inner, item),
            None => {
                inner.attentive = false;
                inner.nudged = false;
            }
        }
        item
    }

    /// Waits for an item until `until`, or until it is nudged.
    pub(crate) fn wait(&self, until: Instant) -> Option<Committed> {
        let mut inner = self.lock();
        inner.attentive = true;
        loop {
            if let Some(item) = inner.items.pop_front() {
                self.took(&mut inner, &item);
                return Some(item);
            }
            if std::mem::take(&mut inner.nudged) {
                return None;
            }
            let left = until.saturating_duration_since(now());
            if left.is_zero() {
                return None;
            }
            inner = self.filled.wait(&self.inner, inner, left);
        }
    }

    fn took(&self, inner: &mut Inner, item: &Committed) {
        inner.bytes -= item.bytes();
        self.taken.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn nudge_wakes_a_shard_that_has_left_the_queue() {
        let woken = Arc::new(AtomicU32::new(0));
        let queue = {
            let woken = Arc::clone(&woken);
            ApplyQueue::new(move || {
                woken.fetch_add(1, Ordering::Relaxed);
            })
        };
        // The shard has made a proposal, and was deposed meanwhile.
        queue.attend();
        assert!(queue.may_leave());
        queue.nudge();
        assert_eq!(woken.load(Ordering::Relaxed), 1);
        assert!(!queue.may_leave(), "it has not looked yet");
        assert!(queue.take().is_none());
        assert!(queue.may_leave());
    }
}
