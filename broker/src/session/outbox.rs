//! A connection's outgoing buffer. The shard appends whole frames, and wakes the writer once per
//! turn. If the writer is idle, a short reply goes directly to the socket, which saves a thread
//! switch.
//!
//! The outbox tracks how much the client has read. A client that does not read gets no further
//! deliveries, and the broker stops reading from it. Its connection is closed when others need the
//! memory.

use std::future::poll_fn;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::limits::{
    ALLOWANCE_BYTES, ANSWER_BYTES_MAX, BACKLOG_BYTES_MAX, DELIVERED_BYTES_MAX, OUTBOX_BYTES_MAX,
    PROGRESS_BYTES, STALL_TIMEOUT,
};
use crate::system::unacknowledged_bytes;

use super::budget::Pool;

/// A socket that any thread can write to.
pub(crate) trait DirectWrite: Send + Sync {
    /// Writes as much as possible without blocking, and returns the number of bytes written. Errors
    /// are left for the writer to detect.
    fn write_now(&self, bytes: &[u8]) -> usize;
}

/// Keeps a deposed leader from sending stale replies.
pub(crate) trait Fence: std::fmt::Debug + Send + Sync {
    /// Whether no other node can lead at this moment.
    fn is_open(&self) -> bool;
}

/// A connection's outgoing frames.
#[derive(Debug)]
pub struct Outbox {
    inner: Mutex<Inner>,
    filled: Notify,
    /// Notified whenever bytes have been written to the socket.
    read: Notify,
    pool: Arc<Pool>,
    fence: OnceLock<Box<dyn Fence>>,
}

#[derive(Debug)]
struct Inner {
    buffer: Vec<u8>,
    /// Frames that the writer does not see before they are released.
    held: Vec<u8>,
    /// Bytes that the writer has taken, and keeps in memory until all of them are written.
    taken: usize,
    /// The total bytes appended. `written` is the total sent.
    appended: u64,
    written: u64,
    /// The end of the last released frame, on the same scale as `written`.
    released: u64,
    /// The writer is sending a frame of its own, such as a heartbeat.
    is_writing_heartbeat: bool,
    /// When the writer last made progress, and how much it had written then.
    moved: (Instant, u64),
    /// The value of `written` at which the shard wants to be notified.
    awaited: Option<u64>,
    closed: bool,
    nudged: bool,
    /// The connection is lost, and its frames are discarded.
    given_up: bool,
    /// The writer's socket, if the transport is plain TCP.
    direct: Option<Weak<dyn DirectWrite>>,
    /// The time of the last direct write.
    wrote_directly: Option<Instant>,
    /// The TCP socket beneath the connection's transport, if there is one.
    socket: Option<RawFd>,
}

impl Inner {
    /// Returns the bytes that were appended but not written yet.
    fn unread(&self) -> u64 {
        self.appended - self.written
    }

    /// Returns the bytes in all buffers, including the one that the writer has taken.
    fn memory(&self) -> u64 {
        (self.buffer.len() + self.held.len() + self.taken) as u64
    }

    /// Whether the writer has had frames to write, and has made no progress for `limit`.
    fn is_stalled(&self, limit: Duration) -> bool {
        (self.taken > 0 || self.is_writing_heartbeat)
            && self.unread() > 0
            && self.moved.0.elapsed() >= limit
    }
}

impl Outbox {
    /// Creates an empty outbox. Its bytes beyond the allowance count against `pool`.
    pub(crate) fn new(pool: &Arc<Pool>) -> Outbox {
        let inner = Inner {
            buffer: Vec::new(),
            held: Vec::new(),
            taken: 0,
            is_writing_heartbeat: false,
            appended: 0,
            written: 0,
            released: 0,
            moved: (Instant::now(), 0),
            awaited: None,
            closed: false,
            nudged: false,
            given_up: false,
            direct: None,
            wrote_directly: None,
            socket: None,
        };
        Outbox {
            inner: Mutex::new(inner),
            filled: Notify::new(),
            read: Notify::new(),
            pool: Arc::clone(pool),
            fence: OnceLock::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic while appending leaves a partial frame at worst, and that connection is broken
        // anyway.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the pool after the memory has changed from `before`.
    fn count(&self, before: u64, inner: &Inner) {
        let change = charged(inner.memory()) - charged(before);
        if change != 0 {
            self.pool.add(change);
        }
    }

    /// Appends frames, which [`Outbox::wake`] sends. Returns the number of unread bytes.
    pub fn append(&self, write: impl FnOnce(&mut Vec<u8>)) -> u64 {
        self.add(|inner| &mut inner.buffer, write)
    }

    /// Like [`Outbox::append`], but the frames are not sent before [`Outbox::release`], even if the
    /// writer is active.
    pub(crate) fn hold(&self, write: impl FnOnce(&mut Vec<u8>)) -> u64 {
        self.add(|inner| &mut inner.held, write)
    }

    /// Sends the held frames.
    pub(crate) fn release(&self) {
        let mut inner = self.lock();
        if !inner.held.is_empty() {
            inner.released = inner.appended;
        }
        let Inner { buffer, held, .. } = &mut *inner;
        if buffer.is_empty() {
            std::mem::swap(buffer, held);
        } else {
            buffer.append(held);
        }
        drop(inner);
        self.wake();
    }

    /// Allows released frames to be sent only while `fence` is open. A connection ends with the
    /// leadership, so it only ever has one fence.
    pub(crate) fn set_fence(&self, fence: impl Fence + 'static) {
        self.fence.get_or_init(|| Box::new(fence));
    }

    /// Runs `write`, which sends frames that were taken, and checks the fence before each poll. A
    /// long time can pass between a release and a write, if the process is paused or the client
    /// reads slowly. Returns `None` if the frames must never be sent.
    pub(crate) async fn fenced<W: Future>(&self, mut write: Pin<&mut W>) -> Option<W::Output> {
        const POLL_INTERVAL: Duration = Duration::from_millis(20);
        loop {
            let done = poll_fn(|context| {
                if self.may_write() {
                    write.as_mut().poll(context).map(Some)
                } else {
                    Poll::Ready(None)
                }
            })
            .await;
            if done.is_some() || self.lock().closed {
                return done;
            }
            // The leader lease may be renewed. If it is not, the shard closes the outbox.
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the fence allows writing. It only applies while released frames are unsent.
    pub(crate) fn may_write(&self) -> bool {
        self.fence.get().is_none_or(|fence| fence.is_open()) || !self.has_unsent_replies()
    }

    /// Whether some released frames have not been written yet.
    pub(crate) fn has_unsent_replies(&self) -> bool {
        let inner = self.lock();
        inner.written < inner.released
    }

    /// Drops the held frames, because their batch has not committed.
    pub(crate) fn forget_held(&self) {
        let mut inner = self.lock();
        let before = inner.memory();
        let length = inner.held.len();
        inner.held.clear();
        inner.appended -= length as u64;
        self.count(before, &inner);
    }

    /// Appends frames to the buffer that `place` selects, and returns the unread bytes. Gives up on
    /// the connection if the outbox exceeds its limit.
    fn add(
        &self,
        place: impl Fn(&mut Inner) -> &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> u64 {
        let mut inner = self.lock();
        if inner.closed {
            return 0;
        }
        let before = inner.memory();
        let length = place(&mut inner).len();
        write(place(&mut inner));
        inner.appended += (place(&mut inner).len() - length) as u64;
        if inner.memory() > OUTBOX_BYTES_MAX as u64 {
            tracing::warn!(
                bytes = inner.memory(),
                "a client is not reading its replies; closing its connection"
            );
            inner.give_up();
        }
        self.count(before, &inner);
        inner.unread()
    }

    /// Returns the total bytes appended.
    pub(crate) fn appended(&self) -> u64 {
        self.lock().appended
    }

    /// Sets the socket that [`Outbox::received`] queries.
    pub(crate) fn set_socket(&self, socket: Option<RawFd>) {
        self.lock().socket = socket;
    }

    /// How many of the appended bytes the peer has received. It is a little too low where TLS or
    /// WebSocket add bytes of their own.
    pub(crate) fn received(&self) -> u64 {
        let inner = self.lock();
        // The descriptor of a closed connection may belong to another one.
        let written = inner.written;
        let socket = inner.socket.filter(|_| !inner.closed);
        drop(inner);
        written.saturating_sub(socket.map_or(0, unacknowledged_bytes))
    }

    /// Returns the number of bytes that the client has not read.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.lock().unread()
    }

    /// Returns whether the client is so far behind that deliveries should pause. If so,
    /// [`Outbox::wrote`] reports when it has caught up.
    pub(crate) fn falls_behind(&self) -> bool {
        let mut inner = self.lock();
        let bound = if self.pool.is_full() { ALLOWANCE_BYTES } else { DELIVERED_BYTES_MAX };
        let falls_behind = !inner.closed && inner.unread() > bound;
        if falls_behind {
            inner.awaited = Some(inner.appended - bound / 2);
        }
        falls_behind
    }

    /// Returns whether the client has read everything that was appended when this was first called,
    /// or has caught up after falling behind. If not, [`Outbox::wrote`] reports when it has.
    pub(crate) fn has_read(&self) -> bool {
        let mut inner = self.lock();
        let mark = inner.awaited.unwrap_or(inner.appended);
        inner.awaited = (inner.written < mark && !inner.closed).then_some(mark);
        inner.awaited.is_none()
    }

    /// Returns whether a reply of `bytes` bytes may be built now: the client has read the previous
    /// ones, and there is memory for more.
    pub(crate) fn can_build_reply(&self, bytes: u64) -> bool {
        let inner = self.lock();
        let unread = inner.unread();
        // HTTP combines several replies. It holds the memory of one until it has the next, so it
        // cannot wait for that memory.
        let goes_on = inner.taken > 0 && unread == 0;
        drop(inner);
        let has_read = unread == 0 || unread + bytes <= ANSWER_BYTES_MAX;
        goes_on || unread + bytes <= ALLOWANCE_BYTES || (has_read && !self.pool.is_full())
    }

    /// Returns the bytes of payloads that the memory limit allows in the next reply. A reply that
    /// is sent as it is takes a quarter of the memory of one that a front end converts.
    pub(crate) fn page_bytes(&self, is_converted: bool) -> u64 {
        self.pool.page_bytes(if is_converted { 1 } else { 4 })
    }

    /// Returns whether all clients together have left so much unread that replies should be small.
    pub(crate) fn is_memory_short(&self) -> bool {
        self.pool.is_full()
    }

    /// Whether the client has left so much unread that its requests must wait.
    pub(crate) fn is_backed_up(&self) -> bool {
        let bound = if self.pool.is_full() { ALLOWANCE_BYTES } else { BACKLOG_BYTES_MAX };
        self.waiting_bytes() > bound
    }

    /// Waits until the outbox is no longer backed up.
    pub(crate) async fn until_read(&self) {
        while self.is_backed_up() {
            self.read.notified().await;
        }
    }

    /// Whether the writer has made no progress for `limit`.
    pub(crate) fn is_stalled(&self, limit: Duration) -> bool {
        self.lock().is_stalled(limit)
    }

    /// Returns whether the connection should be closed, because its client does not read and others
    /// need the memory.
    pub(crate) fn should_disconnect(&self) -> bool {
        let inner = self.lock();
        inner.given_up
            || (self.pool.is_full()
                && charged(inner.memory()) > 0
                && inner.is_stalled(STALL_TIMEOUT))
    }

    /// Reserves the socket for a heartbeat, if nothing was written after `since`.
    ///
    /// # Errors
    /// Returns the time of a later direct write. That write may have ended in the middle of a
    /// frame, and no heartbeat is due yet.
    pub(crate) fn begin_heartbeat(&self, since: Instant) -> Result<(), Instant> {
        let mut inner = self.lock();
        if let Some(later) =
            inner.wrote_directly.take().filter(|at| *at >= since || !inner.buffer.is_empty())
        {
            return Err(later);
        }
        inner.is_writing_heartbeat = true;
        inner.moved = (Instant::now(), inner.written);
        Ok(())
    }

    /// Frees the socket after a heartbeat.
    pub(crate) fn end_heartbeat(&self) {
        let mut inner = self.lock();
        inner.is_writing_heartbeat = false;
        inner.moved = (Instant::now(), inner.written);
    }

    /// Lets [`Outbox::send_now`] write to the writer's socket, for as long as the writer has it.
    pub(crate) fn write_directly_to(&self, socket: Weak<dyn DirectWrite>) {
        self.lock().direct = Some(socket);
    }

    /// Writes a few waiting bytes on the caller's thread if the writer is idle. Wakes the writer
    /// for everything else.
    pub(crate) fn send_now(&self) {
        let mut inner = self.lock();
        // Up to the allowance nothing counts in the pool, and nobody waits for the client to read.
        let is_in_allowance = inner.memory() <= ALLOWANCE_BYTES && inner.awaited.is_none();
        if is_in_allowance
            && inner.taken == 0
            && !inner.is_writing_heartbeat
            && !inner.buffer.is_empty()
            && let Some(socket) = inner.direct.as_ref().and_then(Weak::upgrade)
        {
            let written = socket.write_now(&inner.buffer);
            inner.buffer.drain(..written);
            inner.written += written as u64;
            inner.wrote_directly = Some(Instant::now());
            if inner.buffer.is_empty() {
                return;
            }
        }
        drop(inner);
        self.wake();
    }

    /// Counts written bytes. Returns whether the client has caught up with the position that the
    /// shard waits for.
    pub(crate) fn wrote(&self, bytes: usize) -> bool {
        let mut inner = self.lock();
        inner.written += bytes as u64;
        if inner.written - inner.moved.1 >= PROGRESS_BYTES {
            inner.moved = (Instant::now(), inner.written);
        }
        let caught_up = inner.awaited.is_some_and(|mark| inner.written >= mark);
        drop(inner);
        self.read.notify_one();
        caught_up
    }

    /// Stops counting the memory of the taken frames, if all of them have been written. Otherwise
    /// it counts until the next [`Outbox::take`].
    pub(crate) fn forget_written(&self) {
        let mut inner = self.lock();
        let before = inner.memory();
        if inner.unread() + inner.taken as u64 == before {
            inner.taken = 0;
            self.count(before, &inner);
        }
    }

    /// Whether the outbox accepts no more frames.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// Wakes the writer.
    pub fn wake(&self) {
        self.filled.notify_one();
    }

    /// Wakes the writer without frames, so that its transport can send a control frame.
    pub(crate) fn nudge(&self) {
        self.lock().nudged = true;
        self.filled.notify_one();
    }

    /// Stops accepting frames. The writer exits once it has sent the remaining ones.
    pub fn close(&self) {
        self.lock().closed = true;
        self.filled.notify_one();
    }

    /// Waits for frames and takes them all, reusing `spare` as the new buffer. The previously taken
    /// frames must have been written. Returns an empty buffer after a nudge, and `None` once the
    /// outbox is closed and drained.
    pub async fn take(&self, mut spare: Vec<u8>) -> Option<Vec<u8>> {
        spare.clear();
        loop {
            {
                let mut inner = self.lock();
                let before = inner.memory();
                inner.taken = 0;
                if std::mem::take(&mut inner.nudged) || !inner.buffer.is_empty() {
                    let frames = std::mem::replace(&mut inner.buffer, spare);
                    inner.taken = frames.len();
                    inner.moved = (Instant::now(), inner.written);
                    self.count(before, &inner);
                    return Some(frames);
                }
                self.count(before, &inner);
                if inner.closed {
                    return None;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Frees the buffers of an idle outbox.
    pub(crate) fn shrink(&self) {
        let mut inner = self.lock();
        let Inner { buffer, held, .. } = &mut *inner;
        for frames in [buffer, held] {
            if frames.is_empty() {
                *frames = Vec::new();
            }
        }
    }

    /// Discards the unsent frames after the writer has ended.
    pub(crate) fn discard(&self) {
        let mut inner = self.lock();
        let before = inner.memory();
        inner.taken = 0;
        inner.give_up();
        self.count(before, &inner);
        drop(inner);
        self.read.notify_one();
    }
}

impl Inner {
    /// Closes the outbox, and discards the frames that the writer has not taken.
    fn give_up(&mut self) {
        self.buffer = Vec::new();
        self.held = Vec::new();
        self.written = self.appended - self.taken as u64;
        self.closed = true;
        self.given_up = true;
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.discard();
    }
}

/// Returns the bytes to charge to the pool: none within the allowance, and otherwise rounded up in
/// steps, so that most frames do not touch the pool.
fn charged(memory: u64) -> i64 {
    if memory <= ALLOWANCE_BYTES {
        0
    } else {
        i64::try_from(memory.next_multiple_of(PROGRESS_BYTES)).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
impl Default for Outbox {
    /// An outbox with a pool of its own.
    fn default() -> Outbox {
        Outbox::new(&super::budget::Budget::new(256 << 20).answers)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    fn put(text: &'static str) -> impl FnOnce(&mut Vec<u8>) {
        move |out| out.extend_from_slice(text.as_bytes())
    }

    /// A socket that accepts four bytes per write.
    #[derive(Default)]
    struct Narrow(Mutex<Vec<u8>>);

    impl DirectWrite for Narrow {
        fn write_now(&self, bytes: &[u8]) -> usize {
            let taken = &bytes[..bytes.len().min(4)];
            self.0.lock().unwrap().extend_from_slice(taken);
            taken.len()
        }
    }

    fn direct() -> (Outbox, Arc<Narrow>) {
        let outbox = Outbox::default();
        let socket = Arc::new(Narrow::default());
        outbox.write_directly_to(Arc::<Narrow>::downgrade(&socket));
        (outbox, socket)
    }

    #[tokio::test]
    async fn the_writer_sends_the_rest_of_a_partial_direct_write_first() {
        let (outbox, socket) = direct();
        for (text, waiting) in [("one", 0), ("second", 2)] {
            outbox.append(put(text));
            outbox.send_now();
            assert_eq!(outbox.waiting_bytes(), waiting);
        }
        assert!(
            outbox.begin_heartbeat(Instant::now()).is_err(),
            "no heartbeat in the middle of a frame"
        );
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"nd");
        outbox.append(put("3"));
        outbox.send_now();
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"3");
        assert_eq!(*socket.0.lock().unwrap(), b"oneseco");
    }

    #[tokio::test]
    async fn nothing_is_written_directly_in_the_middle_of_a_heartbeat() {
        let (outbox, socket) = direct();
        outbox.begin_heartbeat(Instant::now()).unwrap();
        outbox.append(put("one"));
        outbox.send_now();
        outbox.end_heartbeat();
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"one");
        assert!(socket.0.lock().unwrap().is_empty());
    }

    impl Fence for Arc<AtomicBool> {
        fn is_open(&self) -> bool {
            self.load(Ordering::Relaxed)
        }
    }

    /// Returns an outbox whose writer has taken a released frame, with its fence closed.
    async fn at_the_fence() -> (Outbox, Arc<AtomicBool>) {
        let outbox = Outbox::default();
        let is_open = Arc::<AtomicBool>::default();
        outbox.set_fence(Arc::clone(&is_open));
        outbox.hold(put("old"));
        outbox.release();
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"old");
        (outbox, is_open)
    }

    #[tokio::test(start_paused = true)]
    async fn a_released_frame_waits_until_the_fence_opens_again() {
        let (outbox, is_open) = at_the_fence().await;
        let write = pin!(ready(()));
        let mut write = pin!(outbox.fenced(write));
        assert!(tokio::time::timeout(Duration::from_secs(1), &mut write).await.is_err());
        is_open.store(true, Ordering::Relaxed);
        assert_eq!(write.await, Some(()));
    }

    #[tokio::test]
    async fn a_closed_fence_allows_writes_only_after_all_released_frames_are_sent() {
        for (written, outcome) in [(2, None), (3, Some(()))] {
            let (outbox, _) = at_the_fence().await;
            outbox.wrote(written);
            outbox.append(put("another node leads"));
            outbox.close();
            assert_eq!(outbox.fenced(pin!(ready(()))).await, outcome);
        }
    }

    #[tokio::test]
    async fn held_frames_are_sent_only_after_a_release() {
        let outbox = Outbox::default();
        outbox.hold(put("old"));
        assert_eq!(outbox.append(put("call")), 7, "both are unread");
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"call");
        outbox.append(put("call"));
        outbox.release();
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"callold");
        outbox.hold(put("not true"));
        outbox.forget_held();
        outbox.append(put("another node leads"));
        outbox.close();
        assert_eq!(outbox.take(Vec::new()).await.unwrap(), b"another node leads");
        assert_eq!(outbox.take(Vec::new()).await, None);
    }
}
