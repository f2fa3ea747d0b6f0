//! One connection of the client: frames in, frames out. Answers heartbeats by itself, and decides
//! nothing else.

use std::fmt;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use prost::Message;
use prost_reflect::DynamicMessage;
use qwerq_proto::{FrameDecoder, MAX_FRAME_BYTES, Opcode, encode_payload_frame};
use serde_json::{Map, Value};

use crate::{json, message};

/// A frame that the client has sent.
#[derive(Debug, Clone)]
pub(crate) struct Received {
    pub(crate) opcode: Opcode,
    pub(crate) request_id: Option<u32>,
    pub(crate) fields: Map<String, Value>,
}

impl fmt::Display for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.opcode.name(), Value::Object(self.fields.clone()))
    }
}

/// What came next from the client.
pub(crate) enum Next {
    Frame(Received),
    /// The connection has ended.
    Gone,
    Silence,
}

pub(crate) struct Connection {
    stream: TcpStream,
    writer: Arc<Mutex<TcpStream>>,
    frames: Receiver<Result<Received>>,
}

impl Connection {
    /// Reads from the stream from now on.
    ///
    /// # Errors
    /// When the system has no second handle for the socket.
    pub(crate) fn new(stream: TcpStream) -> Result<Connection> {
        stream.set_nonblocking(false)?;
        stream.set_nodelay(true)?;
        let writer = Arc::new(Mutex::new(stream.try_clone()?));
        let (sender, frames) = mpsc::channel();
        let reader = Reader { stream: stream.try_clone()?, writer: Arc::clone(&writer), sender };
        std::thread::spawn(move || reader.run());
        Ok(Connection { stream, writer, frames })
    }

    /// The next frame, waiting for it that long.
    ///
    /// # Errors
    /// When what came is no frame of the protocol.
    pub(crate) fn next(&self, timeout: Duration) -> Result<Next> {
        match self.frames.recv_timeout(timeout) {
            Ok(frame) => Ok(Next::Frame(frame?)),
            Err(RecvTimeoutError::Disconnected) => Ok(Next::Gone),
            Err(RecvTimeoutError::Timeout) => Ok(Next::Silence),
        }
    }

    /// Sends a frame. The client may have left meanwhile; that is for the next step to notice.
    ///
    /// # Errors
    /// When the opcode's message has no such fields.
    pub(crate) fn send(
        &self,
        opcode: Opcode,
        request_id: Option<u32>,
        fields: &Map<String, Value>,
    ) -> Result<()> {
        let message = json::to_message(message::descriptor(opcode), fields)?;
        write(&self.writer, opcode, request_id, &message.encode_to_vec());
        Ok(())
    }

    /// Ends the connection without a word.
    pub(crate) fn drop(&self) {
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        Connection::drop(self);
    }
}

fn write(writer: &Mutex<TcpStream>, opcode: Opcode, request_id: Option<u32>, payload: &[u8]) {
    let mut frame = BytesMut::new();
    encode_payload_frame(&mut frame, opcode, request_id, payload);
    let _ = writer.lock().unwrap_or_else(PoisonError::into_inner).write_all(&frame);
}

struct Reader {
    stream: TcpStream,
    writer: Arc<Mutex<TcpStream>>,
    sender: Sender<Result<Received>>,
}

impl Reader {
    fn run(mut self) {
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        let mut buffer = BytesMut::new();
        let mut chunk = vec![0; 64 << 10];
        while let Ok(count @ 1..) = self.stream.read(&mut chunk) {
            buffer.extend_from_slice(&chunk[..count]);
            loop {
                let received = match decoder.decode(&mut buffer) {
                    Ok(None) => break,
                    Ok(Some(frame)) => received(&frame),
                    Err(error) => Err(error.into()),
                };
                let broken = received.is_err();
                if let Ok(Received { opcode: Opcode::Heartbeat, .. }) = received {
                    write(&self.writer, Opcode::Heartbeat, None, &[]);
                } else if self.sender.send(received).is_err() || broken {
                    return;
                }
            }
        }
    }
}

fn received(frame: &qwerq_proto::Frame) -> Result<Received> {
    let opcode = Opcode::from_u8(frame.opcode)
        .with_context(|| format!("the client sent the unknown opcode {:#04x}", frame.opcode))?;
    let message = DynamicMessage::decode(message::descriptor(opcode), frame.payload.clone())
        .with_context(|| format!("the client sent a {} that does not decode", opcode.name()))?;
    Ok(Received { opcode, request_id: frame.request_id, fields: json::of_message(&message) })
}
