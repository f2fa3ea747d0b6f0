//! [`Upload`] reads a request body in steps, for a protocol whose body declares its own length.
//!
//! Other requests share an HTTP/2 connection, so a stalled body cannot be judged by its socket, and
//! a request must not wait for memory indefinitely: its unread bytes use up the connection's window.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use qwerq_broker::front_end::{PROGRESS_BYTES, STALL_TIMEOUT};
use qwerq_proto::{ErrorCode, wire};
use tokio::time::{Instant, timeout, timeout_at};

use crate::peer::Peer;

/// The bytes that are read before any memory is reserved. A client that only announces a large body
/// thus holds none, and a small request never waits.
pub const UNRESERVED_BYTES: usize = 16 << 10;

/// How long a request waits for memory. A stalled holder is evicted sooner.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

/// A body that is being read.
#[derive(Debug)]
pub struct Upload<'a> {
    peer: &'a Peer,
    body: Body,
    read: BytesMut,
    is_complete: bool,
}

impl<'a> Upload<'a> {
    /// Reads the whole body if it has at most [`UNRESERVED_BYTES`], and otherwise its start.
    ///
    /// # Errors
    /// `invalid-argument` for a broken body, or `timeout` if it stalls while others need its place.
    pub async fn begin(peer: &'a Peer, body: Body) -> Result<Upload<'a>, wire::Error> {
        let mut upload = Upload { peer, body, read: BytesMut::new(), is_complete: false };
        upload.read_beyond(UNRESERVED_BYTES).await?;
        Ok(upload)
    }

    /// Returns the bytes that have been read.
    #[must_use]
    pub fn start(&self) -> &[u8] {
        &self.read
    }

    /// Reserves memory for a body of `length` bytes, and reads the rest.
    ///
    /// # Errors
    /// Those of [`Upload::begin`] and [`reserve`], and `frame-too-large` if the body is longer.
    pub async fn finish(mut self, length: usize) -> Result<Bytes, wire::Error> {
        if !self.is_complete {
            reserve(self.peer, length as u64, 0).await?;
            self.read_beyond(length).await?;
        }
        if self.read.len() > length {
            let text = format!("the body is longer than {length} bytes");
            return Err(ErrorCode::FrameTooLarge.with(text).detail("limit", length));
        }
        Ok(self.read.freeze())
    }

    /// Reads until the body ends, or is longer than `length`.
    async fn read_beyond(&mut self, length: usize) -> Result<(), wire::Error> {
        let mut checked_at = Instant::now();
        let mut checked_bytes = self.read.len();
        while self.read.len() <= length {
            match timeout_at(checked_at + STALL_TIMEOUT, self.body.frame()).await {
                Ok(None) => {
                    self.is_complete = true;
                    break;
                }
                Ok(Some(frame)) => {
                    let frame = frame.map_err(|error| {
                        ErrorCode::InvalidArgument.with(format!("the body cannot be read: {error}"))
                    })?;
                    self.read.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                }
                Err(_) => {
                    let is_stalled = ((self.read.len() - checked_bytes) as u64) < PROGRESS_BYTES;
                    if is_stalled && self.peer.state().blocks_others() {
                        let text = "the body has stalled, so nothing was done; send it again";
                        return Err(ErrorCode::Timeout.with(text));
                    }
                    checked_at = Instant::now();
                    checked_bytes = self.read.len();
                }
            }
        }
        Ok(())
    }
}

/// Adds to the memory of a request: for a body of `body_bytes`, and for its decoded entries.
///
/// # Errors
/// `storage-full` near the memory limit, or `overloaded` if other requests keep the memory.
pub async fn reserve(peer: &Peer, body_bytes: u64, entries_memory: u64) -> Result<(), wire::Error> {
    let state = peer.state();
    state.check_headroom(body_bytes + entries_memory).await?;
    timeout(MEMORY_TIMEOUT, state.reserve_more(body_bytes, entries_memory)).await.map_err(|_| {
        let text = "other large requests are using the broker's memory; try again";
        ErrorCode::Overloaded.with(text).retry_after_ms(1_000)
    })
}
