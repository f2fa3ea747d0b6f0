//! Room in memory for what is under way: requests that wait to be stored, and answers that wait to be read.
//!
//! Every connection may have a little under way without asking (`ALLOWANCE_BYTES`), so that small requests always find room. What is more
//! takes room from a pool that all connections share. A request waits for it; an answer is only begun while there is some. Who gives a place
//! up that others need is decided by the connection itself; see `net/connection.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use crate::limits::AT_SHARD_BYTES;

/// How often somebody who waits for others to read looks whether they have.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// The pools of a broker.
#[derive(Debug)]
pub struct Budget {
    /// Requests that are being read or were not answered yet.
    pub(crate) requests: Arc<Pool>,
    /// Those of them that are at the shard. The others wait outside, so that small ones have few before them.
    pub(crate) at_shard: Arc<Pool>,
    /// Answers and deliveries that were not read yet.
    pub(crate) answers: Arc<Pool>,
}

impl Budget {
    /// Pools that hold about `bytes` together. An answer is made whole once it is begun, so a part is left for those.
    #[must_use]
    pub fn new(bytes: u64) -> Budget {
        let pool = |bytes| Arc::new(Pool::new(bytes));
        Budget { requests: pool(bytes / 2), at_shard: pool(AT_SHARD_BYTES), answers: pool(bytes / 4) }
    }

    /// Takes memory for a request. It waits in line until there is enough.
    pub async fn take_for_request(&self, bytes: u64) -> Room {
        self.requests.take(bytes).await
    }

    /// Counts the memory of an answer that exists already, even beyond the limit.
    #[must_use]
    pub fn count_answer(&self, bytes: u64) -> Room {
        let mut room = Room::none(&self.answers);
        room.grow_to(bytes);
        room
    }

    /// Whether a request waits for memory.
    #[must_use]
    pub fn has_waiting_request(&self) -> bool {
        self.requests.is_wanted()
    }

    /// Whether unread answers take more memory than their limit.
    #[must_use]
    pub fn has_too_many_answers(&self) -> bool {
        self.answers.is_full()
    }
}

/// Bytes that all connections share.
#[derive(Debug)]
pub(crate) struct Pool {
    limit: i64,
    used: AtomicI64,
    /// Who waits stands in line here; the first one waits for `room`.
    line: Mutex<()>,
    /// Somebody is the first in line.
    wanted: AtomicBool,
    room: Notify,
}

impl Pool {
    fn new(limit: u64) -> Pool {
        Pool { limit: signed(limit), used: AtomicI64::new(0), line: Mutex::new(()), wanted: AtomicBool::new(false), room: Notify::new() }
    }

    /// Takes room, and waits for it in line if there is not enough. What is larger than the pool gets all of it.
    pub(crate) async fn take(self: &Arc<Pool>, bytes: u64) -> Room {
        if self.is_wanted() || !self.try_take(bytes) {
            let _first = self.line.lock().await;
            let _wanted = Wanted::by_the_first(self);
            while !self.try_take(bytes) {
                self.room.notified().await;
            }
        }
        Room { pool: Arc::clone(self), bytes }
    }

    fn try_take(&self, bytes: u64) -> bool {
        let taken = |used: i64| (used <= 0 || used.saturating_add(signed(bytes)) <= self.limit).then(|| used.saturating_add(signed(bytes)));
        self.used.fetch_update(Ordering::SeqCst, Ordering::SeqCst, taken).is_ok()
    }

    /// Counts what is there whether or not there is room, or with less than zero what is gone.
    pub(crate) fn add(&self, bytes: i64) {
        self.used.fetch_add(bytes, Ordering::SeqCst);
        if bytes < 0 && self.is_wanted() {
            self.room.notify_one();
        }
    }

    /// Whether there is more than there should be.
    pub(crate) fn is_full(&self) -> bool {
        self.used.load(Ordering::Relaxed) > self.limit
    }

    /// Waits until there is not more than there should be.
    pub(crate) async fn until_not_full(&self) {
        // Hardly anybody comes here, so nobody is told when it is so.
        while self.is_full() {
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Whether somebody waits for room.
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::SeqCst)
    }
}

/// Says that somebody is the first in line, for as long as it waits.
struct Wanted<'a>(&'a AtomicBool);

impl Wanted<'_> {
    fn by_the_first(pool: &Pool) -> Wanted<'_> {
        pool.wanted.store(true, Ordering::SeqCst);
        Wanted(&pool.wanted)
    }
}

impl Drop for Wanted<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// Room that was taken from a pool. It is given back when this is dropped.
#[derive(Debug)]
pub struct Room {
    pool: Arc<Pool>,
    bytes: u64,
}

impl Room {
    /// No room yet.
    pub(crate) fn none(pool: &Arc<Pool>) -> Room {
        Room { pool: Arc::clone(pool), bytes: 0 }
    }

    /// Gives back what is more than this.
    pub fn shrink_to(&mut self, bytes: u64) {
        let less = self.bytes.saturating_sub(bytes);
        self.pool.add(-signed(less));
        self.bytes -= less;
    }

    /// Takes more room for the same thing. It waits while others have taken more than the pool holds. It does not stand in line, because
    /// those in line may wait for the room that it has.
    pub async fn take_more(&mut self, bytes: u64) {
        while self.pool.used.load(Ordering::SeqCst) > self.pool.limit.max(signed(self.bytes)) {
            sleep(LOOK_AGAIN).await;
        }
        self.grow_to(self.bytes + bytes);
    }

    /// Counts more for the same thing, whether or not there is room.
    pub(crate) fn grow_to(&mut self, bytes: u64) {
        let more = bytes.saturating_sub(self.bytes);
        self.pool.add(signed(more));
        self.bytes += more;
    }
}

impl Drop for Room {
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

    /// What a future has come to, without waiting.
    fn now<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    #[test]
    fn who_finds_no_room_waits_in_line_until_there_is_some() {
        let pool = Arc::new(Pool::new(100));
        let first = now(pin!(pool.take(60))).expect("there is room");
        let mut large = pin!(pool.take(80));
        assert!(now(large.as_mut()).is_none() && pool.is_wanted());
        // There is room for a small one, but the large one would never come up.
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
    fn what_is_larger_than_the_pool_gets_all_of_it() {
        let pool = Arc::new(Pool::new(100));
        let mut room = now(pin!(pool.take(300))).expect("nobody else is there");
        assert!(now(pin!(pool.take(1))).is_none());
        room.grow_to(400);
        assert!(pool.is_full());
        drop(room);
        assert!(!pool.is_full() && now(pin!(pool.take(1))).is_some());
    }

    #[test]
    fn who_leaves_the_line_holds_nobody_up() {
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
}
