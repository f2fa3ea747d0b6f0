//! [`Session`]: a connection to a node that may fail. Every failure is an `Err`, and every read has
//! a timeout.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use qwerq_proto::{Frame, FrameDecoder, MAX_FRAME_BYTES, Opcode, encode_frame, wire};

use super::certificates::Certificates;

/// How long to wait for a node that may be paused or cut off.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);

/// Why a session has ended.
#[derive(Debug)]
pub enum Ended {
    /// The node answered with an error.
    Error(Box<wire::Error>),
    /// The node is unreachable, has timed out, or has closed the connection.
    Gone,
}

/// A plaintext or TLS connection.
trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

pub struct Session {
    stream: Box<dyn Stream>,
    buffer: BytesMut,
}

impl Session {
    /// Connects and completes the HELLO handshake.
    pub fn open(address: SocketAddr, features: &[&str]) -> Result<Session, Ended> {
        Session::greet(Box::new(dial(address)?), features, "")
    }

    /// Like [`Session::open`], over TLS and with a token.
    pub fn open_by_tls(
        address: SocketAddr,
        features: &[&str],
        certificates: &Certificates,
        token: &str,
    ) -> Result<Session, Ended> {
        Session::greet(Box::new(certificates.wrap_tls(dial(address)?)), features, token)
    }

    fn greet(stream: Box<dyn Stream>, features: &[&str], token: &str) -> Result<Session, Ended> {
        let mut session = Session { stream, buffer: BytesMut::new() };
        let features = features.iter().map(|feature| (*feature).to_owned()).collect();
        let client_name = "checker".to_owned();
        let token = token.to_owned();
        let hello = wire::Hello {
            min_protocol: 1,
            max_protocol: 1,
            client_name,
            token,
            features,
            ..wire::Hello::default()
        };
        let _: wire::HelloAck = session.ask(Opcode::Hello, &hello, Opcode::HelloAck)?;
        Ok(session)
    }

    pub fn send(&mut self, opcode: Opcode, message: &impl Message) -> Result<(), Ended> {
        let mut bytes = Vec::new();
        encode_frame(&mut bytes, opcode, None, message);
        self.stream.write_all(&bytes).map_err(|_| Ended::Gone)
    }

    /// Returns the next frame other than a heartbeat. An ERROR frame becomes an `Err`.
    pub fn next(&mut self) -> Result<Frame, Ended> {
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        loop {
            if let Some(frame) = decoder.decode(&mut self.buffer).expect("the broker speaks frames")
            {
                if frame.opcode == Opcode::Error as u8 {
                    return Err(Ended::Error(Box::new(
                        wire::Error::decode(frame.payload).expect("an ERROR"),
                    )));
                }
                if frame.opcode != Opcode::Heartbeat as u8 {
                    return Ok(frame);
                }
                continue;
            }
            let mut chunk = [0; 64 << 10];
            match self.stream.read(&mut chunk) {
                Ok(0) | Err(_) => return Err(Ended::Gone),
                Ok(read) => self.buffer.extend_from_slice(&chunk[..read]),
            }
        }
    }

    /// Sends a request, and returns its reply.
    pub fn ask<M: Message + Default>(
        &mut self,
        opcode: Opcode,
        request: &impl Message,
        answer: Opcode,
    ) -> Result<M, Ended> {
        self.send(opcode, request)?;
        let frame = self.next()?;
        assert_eq!(Opcode::from_u8(frame.opcode), Some(answer));
        Ok(M::decode(frame.payload).expect("the payload is what the opcode demands"))
    }

    /// Publishes one message to a queue.
    pub fn publish(
        &mut self,
        queue: &str,
        item: wire::PublishItem,
    ) -> Result<wire::PublishResult, Ended> {
        let publish = wire::Publish {
            queue: queue.to_owned(),
            items: vec![item],
            ..wire::Publish::default()
        };
        let mut ack: wire::PublishAck = self.ask(Opcode::Publish, &publish, Opcode::PublishAck)?;
        let result = ack.results.remove(0);
        match result.error {
            Some(error) => Err(Ended::Error(Box::new(error))),
            None => Ok(result),
        }
    }
}

fn dial(address: SocketAddr) -> Result<TcpStream, Ended> {
    let stream = TcpStream::connect_timeout(&address, NODE_TIMEOUT).map_err(|_| Ended::Gone)?;
    stream.set_read_timeout(Some(NODE_TIMEOUT)).expect("TCP");
    stream.set_nodelay(true).expect("TCP");
    Ok(stream)
}
