//! The frames between nodes, and the connection that carries them.
//!
//! A frame is `length u32 | kind u8 | body`, little-endian. All bodies are JSON, except APPEND,
//! REFUSALS and the chunks of a snapshot.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use qwerq_storage::disk_health::DiskReport;
use qwerq_storage::store::Shortage;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::timeout;

use super::handshake::Refused;
use super::transport::Stream;
use crate::cluster::raft::types::{Address, AppendResponse, SnapshotMeta, Vote};
use crate::cluster::time::ClockReport;
use crate::limits::NODE_FRAME_BYTES_MAX;

/// The version of the protocol between nodes.
pub(super) const VERSION: u16 = 1;

/// The largest frame before the handshake has ended.
const HELLO_BYTES_MAX: u32 = 16 << 10;

/// The kinds of frames.
pub(super) mod kind {
    pub(crate) const HELLO: u8 = 1;
    pub(crate) const WELCOME: u8 = 2;
    pub(crate) const REFUSED: u8 = 3;
    pub(crate) const APPEND: u8 = 10;
    pub(crate) const APPENDED: u8 = 11;
    pub(crate) const VOTE: u8 = 12;
    pub(crate) const VOTED: u8 = 13;
    pub(crate) const ELECT: u8 = 14;
    pub(crate) const ELECTING: u8 = 15;
    pub(crate) const PRE_VOTE: u8 = 16;
    pub(crate) const PRE_VOTED: u8 = 17;
    pub(crate) const LEAVE: u8 = 18;
    pub(crate) const LEFT: u8 = 19;
    pub(crate) const SNAPSHOT: u8 = 20;
    pub(crate) const SNAPSHOT_WANTED: u8 = 21;
    pub(crate) const CHUNK: u8 = 22;
    pub(crate) const SNAPSHOT_END: u8 = 23;
    pub(crate) const SNAPSHOT_TAKEN: u8 = 24;
    pub(crate) const REFUSALS: u8 = 30;
    pub(crate) const REFUSALS_TAKEN: u8 = 31;
    pub(crate) const TRANSFER: u8 = 32;
    pub(crate) const TRANSFER_NOTED: u8 = 33;
    /// The leader's clocks. It has no answer.
    pub(crate) const TIME: u8 = 34;
}

/// Work that a follower passes to the leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Delegation {
    /// Nodes that the bootstrap still has to add.
    pub(crate) invited: Vec<(u64, String)>,
    /// Members that look for a leader, with their advertised addresses.
    pub(crate) claimed: BTreeMap<u64, Address>,
}

/// The answer to APPEND.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Appended {
    pub(super) response: AppendResponse,
    /// Whether the disk of the answering node is low.
    pub(super) is_low: bool,
    /// The kinds of writes for which its disk has no space.
    #[serde(default)]
    pub(super) shortage: Shortage,
    /// The bytes that it needs for the leader's entries or snapshot.
    #[serde(default)]
    pub(super) missing_bytes: u64,
    /// The health of its disk, in the answer to a heartbeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) disk: Option<DiskReport>,
    /// Its clocks, in the answer to a heartbeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) clock: Option<ClockReport>,
}

/// Announces a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotHead {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    /// The approximate size of the store in bytes.
    #[serde(default)]
    pub(super) bytes: u64,
}

/// The answer to [`SnapshotHead`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotWanted {
    pub(super) wanted: bool,
    /// The vote of the answering node.
    pub(super) vote: Vote,
}

/// Ends a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotEnd {
    pub(super) chunks: u64,
    pub(super) crc: u32,
}

/// A connection between two nodes, or one half of it.
pub(crate) struct Wire<S = Stream> {
    pub(super) stream: S,
    pub(super) received: BytesMut,
    pub(super) frame_bytes_max: u32,
}

pub(super) fn broken(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

impl Wire {
    pub(super) fn new(stream: Stream) -> Wire {
        Wire { stream, received: BytesMut::new(), frame_bytes_max: HELLO_BYTES_MAX }
    }

    /// Splits the connection, so that answers are received while a request is being sent.
    pub(super) fn split(self) -> (Wire<ReadHalf<Stream>>, Wire<WriteHalf<Stream>>) {
        let Wire { stream, received, frame_bytes_max } = self;
        let (reading, writing) = tokio::io::split(stream);
        (
            Wire { stream: reading, received, frame_bytes_max },
            Wire { stream: writing, received: BytesMut::new(), frame_bytes_max },
        )
    }
}

impl<S: AsyncWrite + Unpin> Wire<S> {
    pub(super) async fn send(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        let mut frame = Vec::with_capacity(5 + body.len());
        begin(&mut frame, kind);
        frame.extend_from_slice(body);
        self.send_frame(&end(frame)?).await
    }

    pub(super) async fn send_json(&mut self, kind: u8, body: &impl Serialize) -> io::Result<()> {
        self.send(kind, &serde_json::to_vec(body).expect("numbers and text")).await
    }

    /// Sends a whole frame.
    pub(super) async fn send_frame(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await
    }

    /// Sends a frame whose body is in parts, without copying them. Each write must make progress
    /// within `time_limit`.
    pub(super) async fn send_parts(
        &mut self,
        kind: u8,
        body: &[Bytes],
        time_limit: Duration,
    ) -> io::Result<()> {
        let length = length(body.iter().map(Bytes::len).sum())?;
        let head = [&length[..], std::slice::from_ref(&kind)];
        let mut parts: Vec<_> =
            head.into_iter().chain(body.iter().map(|part| &part[..])).map(IoSlice::new).collect();
        let mut rest = &mut parts[..];
        while !rest.is_empty() {
            match timeout(time_limit, self.stream.write_vectored(rest)).await?? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        timeout(time_limit, self.stream.flush()).await?
    }
}

impl<S: AsyncRead + Unpin> Wire<S> {
    /// Receives the next frame, or `None` if the peer has closed the connection. It is cancel safe.
    pub(super) async fn receive(&mut self) -> io::Result<Option<(u8, Bytes)>> {
        /// Small frames share a buffer of this size. A larger frame gets its own buffer, into which
        /// at most this many bytes are copied.
        const READ_BYTES: usize = 16 << 10;
        loop {
            let mut whole = 5;
            if let Some(head) = self.received.first_chunk::<5>() {
                let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
                let kind = head[4];
                if length > self.frame_bytes_max {
                    return Err(broken(format!("a frame of {length} bytes is too large")));
                }
                whole += length as usize;
                if self.received.len() >= whole {
                    let mut frame = self.received.split_to(whole).freeze();
                    frame.advance(5);
                    return Ok(Some((kind, frame)));
                }
            }

            if self.received.capacity() < whole {
                let begun = std::mem::replace(
                    &mut self.received,
                    BytesMut::with_capacity(whole.max(READ_BYTES)),
                );
                self.received.extend_from_slice(&begun);
            }

            if self.stream.read_buf(&mut self.received).await? == 0 {
                return if self.received.is_empty() {
                    Ok(None)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                };
            }
        }
    }

    /// The next frame, which must be of this kind.
    pub(super) async fn expect(&mut self, wanted: u8) -> io::Result<Bytes> {
        match self.receive().await? {
            Some((kind, body)) if kind == wanted => Ok(body),
            Some((kind::REFUSED, body)) => Err(io::Error::other(json::<Refused>(&body)?)),
            Some((kind, _)) => {
                Err(broken(format!("expected a frame of kind {wanted}, got {kind}")))
            }
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Begins a frame whose body is to follow.
pub(super) fn begin(frame: &mut Vec<u8>, kind: u8) {
    frame.extend_from_slice(&[0, 0, 0, 0, kind]);
}

/// Ends a frame that began with [`begin`].
pub(super) fn end(mut frame: Vec<u8>) -> io::Result<Bytes> {
    let length = length(frame.len() - 5)?;
    frame[..4].copy_from_slice(&length);
    Ok(Bytes::from(frame))
}

/// The length field for a body of this size.
fn length(body_bytes: usize) -> io::Result<[u8; 4]> {
    let length = u32::try_from(body_bytes).ok().filter(|length| *length <= NODE_FRAME_BYTES_MAX);
    length
        .map(u32::to_le_bytes)
        .ok_or_else(|| broken(format!("a frame of {body_bytes} bytes is too large")))
}

pub(super) fn json<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    serde_json::from_slice(body).map_err(|error| broken(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_of_many_parts_arrive_whole_through_a_narrow_socket() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_send_buffer_size(8 << 10).unwrap();
        let mut sender =
            Wire::new(Stream::Left(socket.connect(listener.local_addr().unwrap()).await.unwrap()));
        let mut receiver = Wire::new(Stream::Left(listener.accept().await.unwrap().0));
        receiver.frame_bytes_max = NODE_FRAME_BYTES_MAX;
        let part =
            |bytes: usize| (0..bytes).map(|at| (at % 251).to_le_bytes()[0]).collect::<Bytes>();

        // More parts than one system call takes, empty ones, and frames that end around the end of
        // the receiver's buffer.
        let mut bodies = vec![
            (0..3_000).map(|at| part(at % 100)).collect(),
            vec![],
            vec![part(0), part(100_000), part(0)],
        ];
        bodies.extend((16_370..16_390).map(|bytes| vec![part(bytes)]));
        let send = async {
            for body in &bodies {
                sender.send_parts(kind::APPEND, body, Duration::from_secs(60)).await.unwrap();
            }
            drop(sender);
        };
        let receive = async {
            for body in &bodies {
                assert!(receiver.expect(kind::APPEND).await.unwrap() == body.concat());
            }
            assert!(receiver.receive().await.unwrap().is_none());
        };
        tokio::join!(send, receive);
    }
}
