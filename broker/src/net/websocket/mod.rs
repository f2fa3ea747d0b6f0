//! The protocol over WebSocket: a binary message holds whole frames.
//!
//! Libraries buffer whole messages, so each connection could hold 16 MiB outside the memory budget.
//! Here bytes pass through as they arrive, so the budget and the limits of frames hold as on TCP.
//! `broker/http/src/ws.rs` has the handshake. See `frame.rs`.

mod frame;

use std::io;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, BytesMut};
use qwerq_proto::{ErrorCode, FRAME_HEADER_BYTES};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tungstenite::protocol::frame::coding::OpCode;

use crate::session::Outbox;

use super::transport::{CloseReason, Disconnect, Sink, Source, discard};
use frame::{
    BINARY, CLOSE, CONTINUATION, CONTROL_BYTES_MAX, Header, PING, PONG, TEXT, header_of,
    take_header, unmask,
};

/// The initial read size, and the larger one for clients that fill the buffer.
const READ_BYTES: [usize; 2] = [8 << 10, 64 << 10];

/// The maximum size of an outgoing message. A larger frame gets a message of its own.
const MESSAGE_BYTES: usize = 1 << 20;

/// Close codes of RFC 6455.
const NORMAL: u16 = 1000;
const GOING_AWAY: u16 = 1001;
const PROTOCOL_ERROR: u16 = 1002;
const UNSUPPORTED_DATA: u16 = 1003;
const POLICY_VIOLATION: u16 = 1008;
const TOO_BIG: u16 = 1009;

/// Splits an upgraded WebSocket stream into its source and sink. Pongs are sent by the writer of
/// `outbox`.
pub(super) fn transport<S>(
    stream: S,
    outbox: &Arc<Outbox>,
) -> (WebSocketSource<tokio::io::ReadHalf<S>>, WebSocketSink<tokio::io::WriteHalf<S>>)
where
    S: AsyncRead + AsyncWrite,
{
    let (read, write) = tokio::io::split(stream);
    let control_frames = Arc::new(ControlFrames {
        pong: Mutex::new(None),
        close_code: AtomicU16::new(0),
        outbox: Arc::clone(outbox),
    });
    let source = WebSocketSource {
        read,
        raw: BytesMut::new(),
        sends_much: false,
        payload: None,
        in_message: false,
        boundary: Boundary::default(),
        failed: None,
        control_frames: Arc::clone(&control_frames),
    };
    (source, WebSocketSink { write, control_frames })
}

/// The control frames that the reading side asks the writing side to send.
struct ControlFrames {
    /// The payload of the last ping that was not answered yet.
    pong: Mutex<Option<Vec<u8>>>,
    /// A close code that the reading side has chosen, or 0.
    close_code: AtomicU16,
    outbox: Arc<Outbox>,
}

impl ControlFrames {
    /// Queues a pong with the ping's payload, and wakes the writer.
    fn answer_ping(&self, payload: &[u8]) {
        // A panic cannot leave half a payload behind.
        *self.pong.lock().unwrap_or_else(PoisonError::into_inner) = Some(payload.to_vec());
        self.outbox.nudge();
    }

    /// Takes the payload of the pending pong, if there is one.
    fn take_pong(&self) -> Option<Vec<u8>> {
        self.pong.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// The payload of a WebSocket frame that is being read.
struct Payload {
    header: Header,
    /// Bytes of it that were read.
    at: u64,
}

/// The reading half.
pub(super) struct WebSocketSource<R> {
    read: R,
    /// The received bytes that have not been parsed yet.
    raw: BytesMut,
    sends_much: bool,
    payload: Option<Payload>,
    /// A binary message has begun and not ended.
    in_message: bool,
    boundary: Boundary,
    /// An error to return after the bytes that preceded it.
    failed: Option<Disconnect>,
    control_frames: Arc<ControlFrames>,
}

impl<R: AsyncRead + Unpin + Send> Source for WebSocketSource<R> {
    async fn read(&mut self, buffer: &mut BytesMut) -> Result<(), Disconnect> {
        loop {
            if let Some(ending) = self.failed.take() {
                return Err(ending);
            }
            let before = buffer.len();
            let passed = self.pass(buffer);
            if buffer.len() > before {
                // Frames before the error are handled first.
                self.failed = passed.err();
                return Ok(());
            }

            passed?;
            self.raw.reserve(READ_BYTES[usize::from(self.sends_much)]);
            let room = self.raw.capacity() - self.raw.len();
            match self.read.read_buf(&mut self.raw).await {
                Ok(got @ 1..) => self.sends_much |= got == room,
                Ok(0) | Err(_) => return Err(Disconnect::Gone),
            }
        }
    }

    async fn discard(&mut self, bytes: u64) {
        discard(&mut self.read, bytes).await;
    }
}

impl<R> WebSocketSource<R> {
    /// Parses as much of `raw` as possible, and appends the unmasked payloads to `buffer`.
    fn pass(&mut self, buffer: &mut BytesMut) -> Result<(), Disconnect> {
        loop {
            let Some(payload) = &mut self.payload else {
                let Some(header) = take_header(&mut self.raw).map_err(malformed)? else {
                    return Ok(());
                };
                self.begin(header)?;
                continue;
            };

            let left = payload.header.length - payload.at;
            if payload.header.is_control() {
                let length = usize::try_from(left).expect("a control frame is small");
                if self.raw.len() < length {
                    return Ok(());
                }
                let mask = payload.header.mask;
                let opcode = payload.header.opcode;
                let mut bytes = self.raw.split_to(length);
                unmask(mask, 0, &mut bytes);
                self.payload = None;
                match opcode {
                    PING => self.control_frames.answer_ping(&bytes),
                    CLOSE => return Err(Disconnect::Gone),
                    _ => {}
                }
                continue;
            }

            let here = usize::try_from(left).unwrap_or(usize::MAX).min(self.raw.len());
            let bytes = &mut self.raw[..here];
            unmask(payload.header.mask, payload.at, bytes);
            self.boundary.pass(bytes);
            buffer.extend_from_slice(bytes);
            self.raw.advance(here);
            payload.at += here as u64;
            if payload.at < payload.header.length {
                return Ok(());
            }

            let fin = payload.header.fin;
            self.payload = None;
            if fin {
                self.in_message = false;
                if !self.boundary.is_reached() {
                    return Err(malformed(
                        "a frame begins in one WebSocket message and ends in another",
                    ));
                }
            }
        }
    }

    /// Starts a frame, after checking that its opcode is valid at this point of a message.
    fn begin(&mut self, header: Header) -> Result<(), Disconnect> {
        match header.opcode {
            TEXT => {
                self.control_frames.close_code.store(UNSUPPORTED_DATA, Ordering::Relaxed);
                return Err(malformed(
                    "WebSocket text messages are not supported; send frames in binary messages",
                ));
            }
            BINARY if self.in_message => {
                return Err(malformed("a WebSocket message begins before the last one has ended"));
            }
            CONTINUATION if !self.in_message => {
                return Err(malformed(
                    "a WebSocket continuation frame arrived for a message that \
                    has not begun",
                ));
            }
            BINARY => self.in_message = true,
            _ => {}
        }
        self.payload = Some(Payload { header, at: 0 });
        Ok(())
    }
}

/// Builds the protocol error for a WebSocket violation.
fn malformed(text: &str) -> Disconnect {
    Disconnect::protocol(ErrorCode::MalformedFrame.with(text))
}

/// Tracks protocol frames within a WebSocket message, to check that the message ends at a frame
/// boundary.
#[derive(Default)]
struct Boundary {
    /// The frame's header, as far as it was read.
    header: [u8; FRAME_HEADER_BYTES],
    read: usize,
    /// Bytes of its payload that are missing.
    missing: u64,
}

impl Boundary {
    /// Advances the tracker past `bytes`.
    fn pass(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.missing > 0 {
                let here = usize::try_from(self.missing).unwrap_or(usize::MAX).min(bytes.len());
                self.missing -= here as u64;
                bytes = &bytes[here..];
                continue;
            }
            let here = (FRAME_HEADER_BYTES - self.read).min(bytes.len());
            self.header[self.read..self.read + here].copy_from_slice(&bytes[..here]);
            self.read += here;
            bytes = &bytes[here..];
            if self.read == FRAME_HEADER_BYTES {
                self.read = 0;
                self.missing = length_in(&self.header) as u64;
            }
        }
    }

    /// Returns whether the bytes so far end with a whole frame.
    fn is_reached(&self) -> bool {
        self.read == 0 && self.missing == 0
    }
}

/// Returns the payload length from a protocol frame's header.
fn length_in(header: &[u8; FRAME_HEADER_BYTES]) -> usize {
    let &[_, _, a, b, c, d] = header;
    u32::from_be_bytes([a, b, c, d]) as usize
}

/// The writing half.
pub(super) struct WebSocketSink<W> {
    write: W,
    control_frames: Arc<ControlFrames>,
}

impl<W: AsyncWrite + Unpin + Send + 'static> Sink for WebSocketSink<W> {
    async fn write(&mut self, frames: &[u8], wrote: &(impl Fn(usize) + Sync)) -> io::Result<()> {
        if let Some(payload) = self.control_frames.take_pong() {
            self.message(PONG, &payload, &|_| ()).await?;
        }
        let mut rest = frames;
        while !rest.is_empty() {
            let (message, next) = rest.split_at(whole_frames(rest, MESSAGE_BYTES));
            self.message(BINARY, message, wrote).await?;
            rest = next;
        }
        Ok(())
    }

    async fn close(&mut self, close_reason: &CloseReason) {
        let (code, reason) = match close_reason {
            CloseReason::Left => (NORMAL, ""),
            CloseReason::Draining => (GOING_AWAY, "the broker is shutting down"),
            CloseReason::Refused(name) => (close_code(name), name.as_str()),
        };
        let code = match self.control_frames.close_code.load(Ordering::Relaxed) {
            0 => code,
            known => known,
        };
        let mut payload = code.to_be_bytes().to_vec();
        payload.extend_from_slice(reason.as_bytes());
        payload.truncate(CONTROL_BYTES_MAX);

        // The peer may be gone already.
        if self.message(CLOSE, &payload, &|_| ()).await.is_ok() {
            let _ = self.write.shutdown().await;
        }
    }
}

impl<W: AsyncWrite + Unpin> WebSocketSink<W> {
    /// Writes one WebSocket message, and reports the payload's progress to `wrote`.
    async fn message(
        &mut self,
        opcode: OpCode,
        payload: &[u8],
        wrote: &(impl Fn(usize) + Sync),
    ) -> io::Result<()> {
        let header = header_of(opcode, payload.len());
        let mut message = Buf::chain(header.as_slice(), payload);
        while message.has_remaining() {
            let before = message.last_ref().len();
            if self.write.write_buf(&mut message).await? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            wrote(before - message.last_ref().len());
        }
        self.write.flush().await
    }
}

/// Maps an error name to a WebSocket close code.
fn close_code(name: &str) -> u16 {
    const POLICY: [ErrorCode; 3] =
        [ErrorCode::Unauthorized, ErrorCode::HelloTimeout, ErrorCode::HeartbeatLost];
    if name == ErrorCode::FrameTooLarge.name() {
        TOO_BIG
    } else if POLICY.iter().any(|code| code.name() == name) {
        POLICY_VIOLATION
    } else {
        PROTOCOL_ERROR
    }
}

/// Returns the total length of the leading frames that fit into `max` bytes. The first frame is
/// always included.
fn whole_frames(frames: &[u8], max: usize) -> usize {
    let mut end = 0;
    while let Some(header) = frames[end..].first_chunk() {
        let next = end + FRAME_HEADER_BYTES + length_in(header);
        if end > 0 && next > max {
            break;
        }
        end = next;
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes of a masked client frame.
    fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
        let mut frame = header_of(BINARY, payload.len());
        frame[0] = first;
        frame[1] |= 0x80;
        let mask = [7, 0, 99, 255];
        frame.extend_from_slice(&mask);
        let mut payload = payload.to_vec();
        unmask(mask, 0, &mut payload);
        frame.extend(payload);
        frame
    }

    /// Feeds `bytes` to a source in pieces of `step`. Returns the bytes read, the error message if
    /// any, and the pending control frames.
    async fn read_all(bytes: &[u8], step: usize) -> (Vec<u8>, Option<String>, Arc<ControlFrames>) {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let outbox = Arc::new(Outbox::default());
        let (mut source, sink) = transport(server, &outbox);
        let bytes = bytes.to_vec();
        let writing = tokio::spawn(async move {
            for piece in bytes.chunks(step) {
                client.write_all(piece).await.expect("a pipe");
                tokio::task::yield_now().await;
            }
        });
        let mut buffer = BytesMut::new();
        let ending = loop {
            match source.read(&mut buffer).await {
                Ok(()) => {}
                Err(Disconnect::Gone) => break None,
                Err(Disconnect::Protocol(error)) => break Some(error.message),
            }
        };
        writing.await.expect("the writer ends");
        (buffer.to_vec(), ending, sink.control_frames)
    }

    /// Builds a protocol frame with `length` bytes of payload.
    fn frame_of(length: u32) -> Vec<u8> {
        let mut frame = vec![0x0a, 0];
        frame.extend_from_slice(&length.to_be_bytes());
        frame.extend((0..length).map(|i| (i % 251) as u8));
        frame
    }

    #[tokio::test]
    async fn fragmented_messages_yield_the_same_frames() {
        let frames = [frame_of(3), frame_of(0), frame_of(300)].concat();
        let whole = masked(0x82, &frames);
        let parts = [
            masked(0x02, &frames[..5]),
            masked(0x89, b"ping"),
            masked(0x00, b""),
            masked(0x80, &frames[5..]),
        ]
        .concat();
        for bytes in [whole, parts] {
            for step in [1, 2, 7, 1 << 16] {
                let (read, ending, _) = read_all(&bytes, step).await;
                assert_eq!(
                    (read.as_slice(), ending),
                    (frames.as_slice(), None),
                    "in steps of {step}"
                );
            }
        }
    }

    #[tokio::test]
    async fn a_ping_is_answered_with_its_payload() {
        let (_, _, between) = read_all(&masked(0x89, b"still there?"), 3).await;
        assert_eq!(between.take_pong().as_deref(), Some(&b"still there?"[..]));
    }

    #[tokio::test]
    async fn frames_before_a_violation_are_delivered_before_the_error() {
        let good = frame_of(2);
        let half = &frame_of(9)[..8];
        for (bytes, says) in [
            (masked(0x82, half), "ends in another"),
            (masked(0x82, &good[..5]), "ends in another"),
            (masked(0x81, b"text"), "text message"),
            (masked(0x80, b""), "has not begun"),
            ([masked(0x02, b""), masked(0x82, b"")].concat(), "before the last one"),
            (vec![0x82, 0x01, 0x00], "masked"),
        ] {
            let bytes = [masked(0x82, &good), bytes].concat();
            let (read, ending, _) = read_all(&bytes, 1 << 16).await;
            assert!(read.starts_with(&good), "{read:x?}");
            assert!(ending.as_ref().is_some_and(|text| text.contains(says)), "{ending:?}");
        }
    }

    #[test]
    fn messages_hold_whole_frames() {
        let frames = [frame_of(4), frame_of(10), frame_of(1)].concat();
        for (max, length) in [(0, 10), (10, 10), (25, 10), (26, 26), (33, 33), (1_000, 33)] {
            assert_eq!(whole_frames(&frames, max), length, "within {max}");
        }
    }
}
