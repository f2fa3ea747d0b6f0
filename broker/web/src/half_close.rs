//! Distinguishes a client that has closed only its sending side from one that has disconnected.
//! Both look the same until the server writes.
//!
//! Every response begins with the same bytes. While a handler waits, [`Probing`] sends them early,
//! one at a time, and omits them from the response later. A connected client reads an ordinary
//! response. If the client has disconnected, its operating system resets the connection, which
//! cancels the handler. See `server.rs`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// The beginning of every response, in HTTP/1.0 and 1.1.
const PREFIX: &[u8; 7] = b"HTTP/1.";

/// The pause after each of these bytes, in milliseconds. Each proxy in between needs one more byte
/// to notice that the client has left.
const PAUSES_MS: [u64; PREFIX.len()] = [20, 50, 200, 1_000, 5_000, 20_000, 0];

/// Whether a connection's handler is waiting for another client.
#[derive(Debug, Default)]
pub(crate) struct LongPoll(AtomicBool);

/// Marks the handler as waiting until it is dropped.
pub(crate) struct LongPollGuard<'a>(&'a LongPoll);

impl LongPoll {
    /// Starts a long poll. The handler must already have read the whole request.
    pub(crate) fn begin(&self) -> LongPollGuard<'_> {
        self.0.store(true, Ordering::Relaxed);
        LongPollGuard(self)
    }
}

impl Drop for LongPollGuard<'_> {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Relaxed);
    }
}

/// A connection's stream, which probes the client on every flush. hyper flushes after each poll of
/// a handler, once it has nothing to write.
pub(crate) struct Probing<S> {
    stream: S,
    long_poll: Arc<LongPoll>,
    /// The first byte of the next request, if the check for end of stream consumed it.
    read_ahead: Option<u8>,
    has_ended: bool,
    /// How many bytes of the next response were sent early.
    sent_early: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Probing<S> {
    pub(crate) fn new(stream: S, long_poll: Arc<LongPoll>) -> Probing<S> {
        Probing {
            stream,
            long_poll,
            read_ahead: None,
            has_ended: false,
            sent_early: 0,
            pause: None,
        }
    }

    /// Sends the next probe bytes when they are due. Returns `Ready` when there is nothing more to
    /// send.
    fn poll_probe(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_ended && self.read_ahead.is_none() {
            let mut byte = [0];
            let mut buffer = ReadBuf::new(&mut byte);
            // TLS reports an end of stream without `close_notify` as an error. If the connection is
            // really broken, the write below fails.
            let _ = ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer));
            self.read_ahead = buffer.filled().first().copied();
            self.has_ended = self.read_ahead.is_none();
        }
        while self.has_ended && self.sent_early < PREFIX.len() {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
            }
            let next = self.sent_early;
            self.sent_early +=
                ready!(Pin::new(&mut self.stream).poll_write(context, &PREFIX[next..=next]))?;
            self.pause = Some(Box::pin(sleep(Duration::from_millis(PAUSES_MS[next]))));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Probing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.read_ahead.take_if(|_| buffer.remaining() > 0) {
            Some(byte) => buffer.put_slice(&[byte]),
            None => ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?,
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Probing<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.sent_early == 0 {
            return Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        }
        let skipped = self.sent_early.min(parts.iter().map(|part| part.len()).sum());
        self.sent_early -= skipped;
        Poll::Ready(Ok(skipped))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.long_poll.0.load(Ordering::Relaxed)
            && let Poll::Ready(probed) = self.poll_probe(context)
        {
            probed?;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
