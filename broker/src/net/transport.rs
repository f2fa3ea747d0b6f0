//! The traits that let a connection speak the same protocol over TCP and over WebSocket.
//!
//! A transport reads bytes and writes whole frames, and does not interpret them. TCP is below,
//! WebSocket in `websocket/`. See `connection.rs`, which uses both ends.

use std::future::{Future, poll_fn};
use std::io;
use std::net::Shutdown;
use std::sync::Arc;

use bytes::BytesMut;
use qwerq_proto::wire;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

use crate::session::{DirectWrite, Outbox};

/// The reason why a connection stopped reading, other than a broker shutdown.
pub(super) enum Disconnect {
    /// The peer violated the protocol.
    Protocol(Box<wire::Error>),
    /// The peer has closed the connection, has crashed, or is unreachable.
    Gone,
}

impl Disconnect {
    pub(super) fn protocol(error: wire::Error) -> Disconnect {
        Disconnect::Protocol(Box::new(error))
    }
}

/// Why the broker closes a connection. Only WebSocket sends it, as a close code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// The peer disconnected.
    Left,
    /// The broker is shutting down.
    Draining,
    /// A protocol error, by its name.
    Refused(String),
}

/// The reading side of a transport.
pub(super) trait Source: Send {
    /// Appends at least one received byte to `buffer`, or fails with a [`Disconnect`]. This method
    /// is cancel safe.
    fn read(
        &mut self,
        buffer: &mut BytesMut,
    ) -> impl Future<Output = Result<(), Disconnect>> + Send;

    /// Reads and discards up to `bytes` bytes, or until the peer closes the connection.
    fn discard(&mut self, bytes: u64) -> impl Future<Output = ()> + Send;
}

/// The writing side of a transport.
pub(super) trait Sink: Send + 'static {
    /// Writes whole frames, and calls `wrote` for each part that the kernel has accepted. Even
    /// without frames, it writes the transport's pending control frames.
    fn write(
        &mut self,
        frames: &[u8],
        wrote: &(impl Fn(usize) + Sync),
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Closes the writing side, and ignores errors.
    fn close(&mut self, close_reason: &CloseReason) -> impl Future<Output = ()> + Send;
}

/// The reading half of a byte stream that carries frames and nothing else.
pub(super) struct StreamSource<R>(pub(super) R);

/// The writing half.
pub(super) struct StreamSink<W>(pub(super) W);

impl<R: AsyncRead + Unpin + Send> Source for StreamSource<R> {
    async fn read(&mut self, buffer: &mut BytesMut) -> Result<(), Disconnect> {
        // EOF and an error both end the connection without a reply.
        match self.0.read_buf(buffer).await {
            Ok(1..) => Ok(()),
            Ok(0) | Err(_) => Err(Disconnect::Gone),
        }
    }

    async fn discard(&mut self, bytes: u64) {
        discard(&mut self.0, bytes).await;
    }
}

impl<W: AsyncWrite + Unpin + Send + 'static> Sink for StreamSink<W> {
    async fn write(&mut self, frames: &[u8], wrote: &(impl Fn(usize) + Sync)) -> io::Result<()> {
        let mut rest = frames;
        while !rest.is_empty() {
            let written = self.0.write(rest).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            wrote(written);
            rest = &rest[written..];
        }
        // TLS may have encrypted more than it has sent. A socket has nothing to flush.
        self.0.flush().await
    }

    async fn close(&mut self, _: &CloseReason) {
        let _ = self.0.shutdown().await;
    }
}

/// The writing half of a plain socket, which its outbox may write to as well.
pub(super) struct SocketSink(Arc<OwnedWriteHalf>);

impl SocketSink {
    /// Wraps the socket, and lets `outbox` write to it directly.
    pub(super) fn new(socket: OwnedWriteHalf, outbox: &Outbox) -> SocketSink {
        let socket = Arc::new(socket);
        outbox.write_directly_to(Arc::<OwnedWriteHalf>::downgrade(&socket));
        SocketSink(socket)
    }
}

impl DirectWrite for OwnedWriteHalf {
    fn write_now(&self, bytes: &[u8]) -> usize {
        self.try_write(bytes).unwrap_or(0)
    }
}

impl Sink for SocketSink {
    async fn write(
        &mut self,
        mut frames: &[u8],
        wrote: &(impl Fn(usize) + Sync),
    ) -> io::Result<()> {
        let socket: &TcpStream = (*self.0).as_ref();
        while !frames.is_empty() {
            poll_fn(|context| socket.poll_write_ready(context)).await?;
            match socket.try_write(frames) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    wrote(written);
                    frames = &frames[written..];
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn close(&mut self, _: &CloseReason) {
        let _ = socket2::SockRef::from((*self.0).as_ref()).shutdown(Shutdown::Write);
    }
}

/// Reads and discards up to `bytes` bytes, or until the peer closes the connection.
pub(super) async fn discard(read: &mut (impl AsyncRead + Unpin), bytes: u64) {
    // The connection ends in any case.
    let _ = tokio::io::copy(&mut read.take(bytes), &mut tokio::io::sink()).await;
}
