//! A minimal protocol client for the shop's services: it sends requests and waits for all replies.
//! The shop must know that the broker has finished every request before the clock skips ahead, and
//! the regular client's timers run in real time.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use qwerq_proto::{FrameDecoder, MAX_FRAME_BYTES, Opcode, PROTOCOL_VERSION, encode_frame, wire};

/// How long the broker may take for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Connection {
    stream: TcpStream,
    unsent: Vec<u8>,
    received: BytesMut,
    last_request: u32,
    unanswered: u32,
    /// The payload of the last reply.
    last_reply: Bytes,
    /// Calls that the service has not answered.
    calls: Vec<wire::Call>,
    /// Delivered messages that the service has not started.
    pub(crate) inbox: Vec<wire::Delivered>,
    /// The lease of the message on which a handler hangs, until the broker ends it.
    pub(crate) hangs_on: Option<Bytes>,
    /// The leases of multi-step jobs, each with the index of its next stage.
    pub(crate) running: Vec<(Bytes, usize)>,
}

impl Connection {
    pub(crate) fn open(broker: SocketAddr, client: &str) -> io::Result<Connection> {
        let stream = TcpStream::connect(broker)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        let mut connection = Connection {
            stream,
            unsent: Vec::new(),
            received: BytesMut::new(),
            last_request: 0,
            unanswered: 0,
            last_reply: Bytes::new(),
            calls: Vec::new(),
            inbox: Vec::new(),
            hangs_on: None,
            running: Vec::new(),
        };
        let hello = wire::Hello {
            min_protocol: PROTOCOL_VERSION,
            max_protocol: PROTOCOL_VERSION,
            client_name: client.to_owned(),
            ..wire::Hello::default()
        };
        connection.ask(Opcode::Hello, &hello)?;
        Ok(connection)
    }

    /// Adds a request to those that [`Connection::finish`] sends.
    pub(crate) fn send(&mut self, opcode: Opcode, request: &impl Message) {
        self.last_request = self.last_request % u32::MAX + 1;
        self.unanswered += 1;
        encode_frame(&mut self.unsent, opcode, Some(self.last_request), request);
    }

    /// Sends the requests and waits for their replies. Returns the last refusal among them.
    pub(crate) fn finish(&mut self) -> io::Result<Option<wire::Error>> {
        self.stream.write_all(&std::mem::take(&mut self.unsent))?;
        let mut refusal = None;
        loop {
            match FrameDecoder::new(MAX_FRAME_BYTES)
                .decode(&mut self.received)
                .map_err(io::Error::other)?
            {
                Some(frame) if frame.opcode == Opcode::Message as u8 => {
                    self.inbox.extend(wire::Deliver::decode(frame.payload)?.messages)
                }
                Some(frame) if frame.opcode == Opcode::Recall as u8 => {
                    self.follow(&wire::Recall::decode(frame.payload)?)?
                }
                Some(frame) if frame.opcode == Opcode::Call as u8 => {
                    self.calls.push(wire::Call::decode(frame.payload)?)
                }
                Some(frame) if frame.request_id.is_some() => {
                    self.unanswered = self.unanswered.saturating_sub(1);
                    if frame.opcode == Opcode::Error as u8 {
                        refusal = Some(wire::Error::decode(frame.payload)?);
                    } else {
                        self.last_reply = frame.payload;
                    }
                }
                Some(_) => {}
                None if self.unanswered == 0 => return Ok(refusal),
                None => self.read()?,
            }
        }
    }

    /// Sends a request and waits for the reply. A refusal is an error.
    pub(crate) fn ask(&mut self, opcode: Opcode, request: &impl Message) -> io::Result<()> {
        self.send(opcode, request);
        self.finish()?.map_or(Ok(()), |refusal| Err(io::Error::other(refusal.message)))
    }

    /// Registers a contract, and returns the fingerprint that a generated client would send.
    pub(crate) fn register(&mut self, contract: &wire::SchemaRegister) -> io::Result<Bytes> {
        self.ask(Opcode::SchemaRegister, contract)?;
        let response = wire::SchemaResponse::decode(self.last_reply.clone())?;
        Ok(response.version.unwrap_or_default().fingerprint)
    }

    /// Sends the pending responses, and waits for at least one call.
    pub(crate) fn receive_calls(&mut self) -> io::Result<Vec<wire::Call>> {
        self.finish()?;
        while self.calls.is_empty() {
            self.read()?;
            self.finish()?;
        }
        Ok(std::mem::take(&mut self.calls))
    }

    /// Adds a response to those that [`Connection::receive_calls`] sends.
    pub(crate) fn respond(&mut self, response: &wire::CallResponse) {
        encode_frame(&mut self.unsent, Opcode::CallResponse, None, response);
    }

    /// Returns a handle with which another thread can close the connection.
    pub(crate) fn socket(&self) -> io::Result<TcpStream> {
        self.stream.try_clone()
    }

    /// Handles a recall like a client library: releases unstarted messages and forgets ended
    /// leases.
    fn follow(&mut self, recall: &wire::Recall) -> io::Result<()> {
        let waiting =
            self.inbox.extract_if(.., |message| recall.lease_ids.contains(&message.lease_id));
        let lease_ids: Vec<_> = waiting.map(|message| message.lease_id).collect();
        if !recall.ended.is_empty() {
            self.hangs_on.take_if(|lease| recall.lease_ids.contains(lease));
        } else if !lease_ids.is_empty() {
            self.send(
                Opcode::Release,
                &wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() },
            );
        }
        self.stream.write_all(&std::mem::take(&mut self.unsent))
    }

    fn read(&mut self) -> io::Result<()> {
        let mut chunk = [0; 4 << 10];
        match self.stream.read(&mut chunk) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(length) => self.received.extend_from_slice(&chunk[..length]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
