//! A TCP stream that falls back to direct system calls during runtime shutdown. `connection` uses
//! it to flush a client that was never closed.

use std::cell::Cell;
use std::io::{self, IoSlice, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Driven,
    Direct { was_used: bool },
}

thread_local! {
    /// Thread-local because the socket is boxed and may be wrapped in TLS, out of the connection's
    /// reach.
    static MODE: Cell<Mode> = const { Cell::new(Mode::Driven) };
}

/// Runs `work`, permanently detaching the sockets that it uses from the runtime. They register no
/// wakers, so the caller must poll. Also returns whether such a socket was used, which is not the
/// case with a custom [`Dial`](crate::Dial).
pub(crate) fn without_runtime<T>(work: impl FnOnce() -> T) -> (T, bool) {
    MODE.set(Mode::Direct { was_used: false });
    let result = work();
    (result, MODE.replace(Mode::Driven) == Mode::Direct { was_used: true })
}

#[derive(Debug)]
pub(crate) enum Socket {
    Driven(TcpStream),
    Direct(std::net::TcpStream),
    /// Detaching from the runtime failed.
    Broken,
}

impl Socket {
    fn follow_mode(&mut self) -> &mut Socket {
        if MODE.get() != Mode::Driven {
            MODE.set(Mode::Direct { was_used: true });
            *self = match std::mem::replace(self, Socket::Broken) {
                Socket::Driven(stream) => stream.into_std().map_or(Socket::Broken, Socket::Direct),
                other => other,
            };
        }
        self
    }
}

fn polled<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) =>
        {
            Poll::Pending
        }
        result => Poll::Ready(result),
    }
}

fn broken<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::NotConnected.into()))
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut().follow_mode() {
            Socket::Driven(stream) => Pin::new(stream).poll_read(cx, into),
            Socket::Direct(stream) => {
                let read = stream.read(into.initialize_unfilled());
                polled(read.map(|bytes| into.advance(bytes)))
            }
            Socket::Broken => broken(),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut().follow_mode() {
            Socket::Driven(stream) => Pin::new(stream).poll_write(cx, bytes),
            Socket::Direct(stream) => polled(stream.write(bytes)),
            Socket::Broken => broken(),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut().follow_mode() {
            Socket::Driven(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Socket::Direct(stream) => polled(stream.write_vectored(parts)),
            Socket::Broken => broken(),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut().follow_mode() {
            Socket::Driven(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Direct(stream) => polled(stream.shutdown(std::net::Shutdown::Write)),
            Socket::Broken => broken(),
        }
    }
}
