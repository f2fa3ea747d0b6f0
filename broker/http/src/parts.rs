//! [`Parts`]: a response body that another task produces piece by piece.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::Frame;
use tokio::sync::mpsc;

/// The size at which a piece of JSON text is sent.
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// A chunked response body, which ends when the sender is dropped.
///
/// The status line has already been sent, so it cannot report a later failure. Sending an `Err`
/// aborts the connection instead, and the client cannot mistake a partial body for a complete one.
pub(crate) struct Parts(pub(crate) mpsc::Receiver<io::Result<Bytes>>);

impl hyper::body::Body for Parts {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|part| part.map(|part| part.map(Frame::data)))
    }
}
