//! The state of an HTTP connection: whether it is idle, the memory reserved for its request and
//! response, and whether the client is making progress. Each stream of HTTP/2 has such a state too.
//!
//! Memory for a body is reserved before the body is read, and released once the response is
//! written. A client is disconnected if it stalls while holding memory that others are waiting for.

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use qwerq_broker::front_end::{
    ALLOWANCE_BYTES, Budget, MemoryPermit, PROGRESS_BYTES, STALL_TIMEOUT,
};
use qwerq_proto::wire;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep};

use crate::streams::Stream;

/// Bytes of memory per byte of request body: for the body, its parsed form, and the frame built
/// from that.
const MEMORY_PER_BYTE: u64 = 4;

/// The size up to which the response of a stream does not count against the budget. It is less than
/// a connection's allowance, because a connection has many streams.
const STREAM_ALLOWANCE_BYTES: u64 = 4 << 10;

/// How often a stalled client is checked for holding memory that others wait for.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Idle connections, in the order in which they became idle.
#[derive(Debug, Default)]
pub(crate) struct IdleConnections(Mutex<(u64, BTreeMap<u64, Arc<Notify>>)>);

impl IdleConnections {
    fn lock(&self) -> MutexGuard<'_, (u64, BTreeMap<u64, Arc<Notify>>)> {
        // A panic cannot leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enter(&self, close: &Arc<Notify>) -> u64 {
        let mut idle = self.lock();
        idle.0 += 1;
        let number = idle.0;
        idle.1.insert(number, Arc::clone(close));
        number
    }

    /// Signals the longest-idle connection to close, if there is one.
    pub(crate) fn close_oldest(&self) {
        if let Some((_, close)) = self.lock().1.pop_first() {
            close.notify_one();
        }
    }
}

/// One connection, or one of its streams.
#[derive(Debug)]
pub(crate) struct Connection {
    /// `None` for a stream.
    idle: Option<Arc<IdleConnections>>,
    /// `None` for a connection, and for a stream that was refused.
    pub(crate) stream: Option<Stream>,
    /// Notified when other connections need the slot.
    pub(crate) close: Arc<Notify>,
    state: Mutex<State>,
    pub(crate) budget: Arc<Budget>,
    written_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// The connection's key in `IdleConnections`, or `None` while it handles a request.
    idle: Option<u64>,
    /// The memory reserved for the request.
    request: Option<MemoryPermit>,
    /// The memory reserved for the response.
    answer: Option<MemoryPermit>,
}

impl Connection {
    pub(crate) fn new(idle: &Arc<IdleConnections>, budget: &Arc<Budget>) -> Connection {
        let close = Arc::default();
        let state = State { idle: Some(idle.enter(&close)), ..State::default() };
        Connection {
            idle: Some(Arc::clone(idle)),
            stream: None,
            close,
            state: Mutex::new(state),
            budget: Arc::clone(budget),
            written_bytes: AtomicU64::new(0),
        }
    }

    /// Creates the state of one of this connection's streams.
    pub(crate) fn for_stream(&self, stream: Option<Stream>) -> Connection {
        Connection {
            idle: None,
            stream,
            close: Arc::clone(&self.close),
            state: Mutex::default(),
            budget: Arc::clone(&self.budget),
            written_bytes: AtomicU64::new(0),
        }
    }

    /// Returns how much has been written to the socket.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A panic cannot leave the data inconsistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the connection as busy at the start of a request.
    pub(crate) fn begin(&self) {
        if let (Some(idle), Some(number)) = (&self.idle, self.lock().idle.take()) {
            idle.lock().1.remove(&number);
        }
    }

    /// Marks the connection as idle, and releases its memory, once the response is written.
    pub(crate) fn end(&self) {
        let mut state = self.lock();
        let idle = self.idle.as_ref().map(|idle| idle.enter(&self.close));
        *state = State { idle, ..State::default() };
    }

    /// Checks that the memory limit leaves enough to read a body of this length.
    pub(crate) async fn check_headroom(&self, body_bytes: u64) -> Result<(), wire::Error> {
        self.budget.check_headroom(body_bytes).await
    }

    /// Reserves memory for a body of this length, waiting if necessary. A small body needs no
    /// reservation.
    pub(crate) async fn reserve(&self, body_bytes: u64) {
        let memory = body_bytes.saturating_mul(MEMORY_PER_BYTE);
        if memory > ALLOWANCE_BYTES {
            let permit = self.budget.take_for_request(memory).await;
            self.lock().request = Some(permit);
        }
    }

    /// Shrinks the reservation to the body's actual length, and adds the memory needed to parse its
    /// entries. Fails if that would exceed the memory limit.
    pub(crate) async fn body_read(
        &self,
        body_bytes: u64,
        entries_memory: u64,
    ) -> Result<(), wire::Error> {
        self.shrink_to(body_bytes.saturating_mul(MEMORY_PER_BYTE));
        // Parsing or storing the body copies it.
        self.budget.check_headroom(body_bytes + entries_memory).await?;

        let permit = self.lock().request.take_if(|_| entries_memory > ALLOWANCE_BYTES);
        if let Some(mut permit) = permit {
            permit.take_more(entries_memory).await;
            self.lock().request = Some(permit);
        }
        Ok(())
    }

    /// Adds to the reservation, for a body that is larger once it is decompressed or decoded.
    pub(crate) async fn reserve_more(&self, body_bytes: u64, entries_memory: u64) {
        let memory = body_bytes.saturating_mul(MEMORY_PER_BYTE) + entries_memory;
        if memory <= ALLOWANCE_BYTES {
            return;
        }
        let permit = self.lock().request.take();
        let permit = match permit {
            Some(mut permit) => {
                permit.take_more(memory).await;
                permit
            }
            None => self.budget.take_for_request(memory).await,
        };
        self.lock().request = Some(permit);
    }

    /// Reserves memory for reading the response of another server. It waits only for clients that
    /// read responses: behind a queue of uploads, that server would take this one for stalled.
    pub(crate) async fn reserve_for_response(&self, bytes: u64) -> Option<MemoryPermit> {
        const RETRY_INTERVAL: Duration = Duration::from_millis(10);
        if bytes <= ALLOWANCE_BYTES {
            return None;
        }
        while self.budget.has_too_many_answers() {
            sleep(RETRY_INTERVAL).await;
        }
        Some(self.budget.count_answer(bytes))
    }

    /// Shrinks the reservation to the body alone, while the request waits for another client.
    pub(crate) fn waits(&self, body_bytes: u64) {
        self.shrink_to(body_bytes);
    }

    fn shrink_to(&self, memory: u64) {
        let mut state = self.lock();
        if memory <= ALLOWANCE_BYTES {
            state.request = None;
        } else if let Some(permit) = &mut state.request {
            permit.shrink_to(memory);
        }
    }

    /// Wraps a response body so that its memory is counted until it has been written.
    pub(crate) fn answer(self: &Arc<Connection>, body: Body) -> ResponseBody {
        let bytes = body.size_hint().lower();
        if bytes > self.answer_allowance() {
            let permit = self.budget.count_answer(bytes);
            self.lock().answer = Some(permit);
            if let Some(stream) = &self.stream {
                stream.count_answer();
            }
        }
        ResponseBody { body, written: Arc::new(Written(Arc::clone(self))) }
    }

    fn answer_allowance(&self) -> u64 {
        if self.stream.is_some() { STREAM_ALLOWANCE_BYTES } else { ALLOWANCE_BYTES }
    }

    /// Returns whether the connection holds memory or a permit that others are waiting for.
    pub(crate) fn blocks_others(&self) -> bool {
        let state = self.lock();
        (state.request.is_some() && self.budget.has_waiting_request())
            || (state.answer.is_some() && self.budget.has_too_many_answers())
            || self.stream.as_ref().is_some_and(Stream::blocks_others)
    }

    /// Logs that a connection is closed because it has stalled.
    pub(crate) fn log_stall() {
        tracing::warn!(
            target: "qwerq_broker::http::visit",
            "an HTTP client has stalled and other connections need the memory; closing its \
             connection"
        );
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.begin();
    }
}

/// A guard that ends the request when the last byte of the response has been written.
#[derive(Debug)]
struct Written(Arc<Connection>);

impl Drop for Written {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// A response body that keeps its connection busy until it has been written.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    body: Body,
    written: Arc<Written>,
}

/// A chunk of a response, which hyper holds until it has been written.
struct Part {
    bytes: Bytes,
    _written: Arc<Written>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let part = |bytes: Bytes| match bytes.len() as u64 > self.written.0.answer_allowance() {
            true => Bytes::from_owner(Part { bytes, _written: Arc::clone(&self.written) }),
            false => bytes,
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A connection's socket. It fails when its client stalls and holds memory that others wait for.
pub(crate) struct Socket {
    stream: Arc<TcpStream>,
    connection: Arc<Connection>,
    reading: Progress,
    writing: Progress,
}

/// A client's progress in one direction.
#[derive(Default)]
struct Progress {
    stall: Option<Stall>,
    timer: Option<Pin<Box<Sleep>>>,
}

/// A period of waiting for the client.
struct Stall {
    /// When the client last made progress.
    since: Instant,
    /// When the socket was last found not ready.
    seen: Instant,
    /// Bytes transferred since the client last made progress.
    moved: u64,
}

impl Progress {
    fn moved(&mut self, bytes: usize) {
        let Some(stall) = &mut self.stall else { return };
        stall.moved += bytes as u64;
        if stall.moved >= PROGRESS_BYTES {
            self.stall = None;
        }
    }

    /// Called while the socket is not ready. Fails when the client has stalled for too long and
    /// others need its memory.
    fn wait(&mut self, context: &mut Context<'_>, connection: &Connection) -> Poll<io::Error> {
        let now = Instant::now();
        // During a wait this runs at least every `POLL_INTERVAL`. So an older record belongs to an
        // earlier wait.
        let stall = self.stall.take().filter(|stall| now - stall.seen < 2 * POLL_INTERVAL);
        let since = stall.as_ref().map_or(now, |stall| stall.since);
        self.stall = Some(Stall { since, seen: now, moved: stall.map_or(0, |stall| stall.moved) });
        loop {
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(POLL_INTERVAL)));
            ready!(timer.as_mut().poll(context));
            self.timer = None;
            if now - since >= STALL_TIMEOUT && connection.blocks_others() {
                Connection::log_stall();
                return Poll::Ready(io::ErrorKind::TimedOut.into());
            }
        }
    }
}

impl Socket {
    pub(crate) fn new(stream: Arc<TcpStream>, connection: Arc<Connection>) -> Socket {
        Socket { stream, connection, reading: Progress::default(), writing: Progress::default() }
    }

    fn write(
        &mut self,
        context: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            match self.stream.poll_write_ready(context) {
                Poll::Ready(ready) => ready?,
                Poll::Pending => return self.writing.wait(context, &self.connection).map(Err),
            }
            match write(&self.stream) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => {
                    let bytes = *written.as_ref().unwrap_or(&0);
                    self.writing.moved(bytes);
                    self.connection.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                    return Poll::Ready(written);
                }
            }
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = &mut *self;
        loop {
            match socket.stream.poll_read_ready(context) {
                Poll::Ready(ready) => ready?,
                // An idle connection has its own timeout.
                Poll::Pending if socket.connection.lock().request.is_none() => {
                    return Poll::Pending;
                }
                Poll::Pending => return socket.reading.wait(context, &socket.connection).map(Err),
            }
            match read_now(&socket.stream, buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => {
                    socket.reading.moved(*read.as_ref().unwrap_or(&0));
                    return Poll::Ready(read.map(drop));
                }
            }
        }
    }
}

/// Reads without waiting. A read that leaves room in the buffer has emptied the socket, so it also
/// clears the socket's readiness. That saves the next read, which would find nothing.
fn read_now(stream: &TcpStream, buffer: &mut ReadBuf<'_>) -> io::Result<usize> {
    let mut read = 0;
    let outcome = stream.try_io(Interest::READABLE, || {
        read = stream.try_read_buf(buffer)?;
        let is_emptied = read > 0 && buffer.remaining() > 0;
        if is_emptied { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(0) }
    });
    if read > 0 { Ok(read) } else { outcome }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream| stream.try_write(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream| stream.try_write_vectored(parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&*self.stream).shutdown(Shutdown::Write))
    }
}
