//! A connection that sends and receives plain frames, so that tests can send what no client would.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use qwerq_proto::{Frame, FrameDecoder, MAX_FRAME_BYTES, Opcode, encode_frame, wire};

use super::patience::{Wait, connect, timed_out};

/// A bare connection.
pub struct Raw {
    stream: TcpStream,
    buffer: BytesMut,
    /// The read limit in bytes per second, or `None` for no limit.
    speed: Option<u32>,
}

impl Raw {
    /// Connects without sending HELLO.
    pub fn connect(address: SocketAddr) -> Raw {
        Raw { stream: connect(address), buffer: BytesMut::new(), speed: None }
    }

    /// Connects and completes the HELLO handshake.
    #[track_caller]
    pub fn hello(address: SocketAddr) -> Raw {
        let mut raw = Raw::connect(address);
        let hello = wire::Hello {
            min_protocol: 1,
            max_protocol: 1,
            client_name: "test".to_owned(),
            ..wire::Hello::default()
        };
        raw.send(Opcode::Hello, None, &hello);
        let _: wire::HelloAck = raw.expect(Opcode::HelloAck);
        raw
    }

    /// Limits reading to `speed` bytes per second, and shrinks the receive buffer, to simulate a
    /// slow link.
    pub fn read_slowly(&mut self, speed: u32) {
        socket2::SockRef::from(&self.stream).set_recv_buffer_size(128 << 10).expect("a socket");
        self.speed = Some(speed);
    }

    /// Writes raw bytes. Returns false if the write fails.
    pub fn write(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Sends a frame.
    pub fn send(&mut self, opcode: Opcode, request_id: Option<u32>, message: &impl Message) {
        assert!(self.try_send(opcode, request_id, message), "the broker reads");
    }

    /// Sends a frame to a broker that may be gone. Returns false if the write fails.
    pub fn try_send(
        &mut self,
        opcode: Opcode,
        request_id: Option<u32>,
        message: &impl Message,
    ) -> bool {
        let mut bytes = Vec::new();
        encode_frame(&mut bytes, opcode, request_id, message);
        self.write(&bytes)
    }

    /// Returns the next frame other than a heartbeat, or `None` if the broker closed the
    /// connection.
    #[track_caller]
    pub fn next(&mut self) -> Option<Frame> {
        self.next_until("the broker sends a frame")
    }

    #[track_caller]
    fn next_until(&mut self, what: &str) -> Option<Frame> {
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        let mut wait = Wait::default();
        loop {
            if let Some(frame) = decoder.decode(&mut self.buffer).expect("the broker speaks frames")
            {
                if frame.opcode != Opcode::Heartbeat as u8 {
                    return Some(frame);
                }
                // Reply to the heartbeat. Otherwise the broker disconnects, which hides what the
                // test was waiting for.
                let mut heartbeat = Vec::new();
                encode_frame(&mut heartbeat, Opcode::Heartbeat, None, &wire::Heartbeat {});
                self.write(&heartbeat);
                continue;
            }

            if !wait.until_readable(&self.stream) {
                timed_out(what);
            }
            let mut chunk = [0; 64 << 10];
            match self.stream.read(&mut chunk) {
                Ok(0) => return None,
                Ok(n) => {
                    self.buffer.extend_from_slice(&chunk[..n]);
                    if let Some(speed) = self.speed {
                        std::thread::sleep(Duration::from_secs(n as u64) / speed);
                        // Reading one frame may take longer than the broker's idle timeout.
                        self.try_send(Opcode::Heartbeat, None, &wire::Heartbeat {});
                    }
                }
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("reading fails: {error}"),
            }
        }
    }

    /// The next frame, which must have this opcode.
    #[track_caller]
    pub fn expect<M: Message + Default>(&mut self, opcode: Opcode) -> M {
        let frame = self
            .next_until(&format!("the broker sends {}", opcode.name()))
            .expect("the connection is open");
        let got = Opcode::from_u8(frame.opcode);
        if got == Some(Opcode::Error) && opcode != Opcode::Error {
            panic!("ERROR {:?} instead of {}", wire::Error::decode(frame.payload), opcode.name());
        }
        assert_eq!(got, Some(opcode));
        M::decode(frame.payload).expect("the payload is what the opcode demands")
    }

    /// Asserts that the next frame is the error `name`, and returns it.
    #[track_caller]
    pub fn expect_error(&mut self, name: &str) -> wire::Error {
        let error: wire::Error = self.expect(Opcode::Error);
        assert_eq!(error.name, name, "{error:?}");
        error
    }

    /// Publishes and returns the results.
    #[track_caller]
    pub fn publish(&mut self, publish: &wire::Publish) -> Vec<wire::PublishResult> {
        self.send(Opcode::Publish, None, publish);
        self.expect::<wire::PublishAck>(Opcode::PublishAck).results
    }

    /// Publishes plain payloads without options.
    #[track_caller]
    pub fn publish_payloads(
        &mut self,
        queue: &str,
        payloads: &[&[u8]],
    ) -> Vec<wire::PublishResult> {
        let item = |payload: &&[u8]| wire::PublishItem {
            payload: bytes::Bytes::copy_from_slice(payload),
            ..wire::PublishItem::default()
        };
        self.publish(&wire::Publish {
            queue: queue.to_owned(),
            items: payloads.iter().map(item).collect(),
            ..wire::Publish::default()
        })
    }
}

/// Helpers for consuming and for queue administration.
impl Raw {
    /// Subscribes to a group of a queue, as subscription 1, with this prefetch limit.
    #[track_caller]
    pub fn consume(&mut self, queue: &str, group: &str, prefetch: u32) -> wire::ConsumeAck {
        self.consume_as(&wire::Consume {
            subscription: 1,
            queue: queue.to_owned(),
            group: group.to_owned(),
            prefetch,
            ..wire::Consume::default()
        })
    }

    #[track_caller]
    pub fn consume_as(&mut self, consume: &wire::Consume) -> wire::ConsumeAck {
        self.send(Opcode::Consume, None, consume);
        self.expect(Opcode::ConsumeAck)
    }

    /// Receives exactly `count` deliveries.
    #[track_caller]
    pub fn take(&mut self, count: usize) -> Vec<wire::Delivered> {
        let mut taken = Vec::new();
        while taken.len() < count {
            taken.extend(self.expect::<wire::Deliver>(Opcode::Message).messages);
        }
        assert_eq!(taken.len(), count, "{taken:?}");
        taken
    }

    /// The next delivery.
    #[track_caller]
    pub fn take_one(&mut self) -> wire::Delivered {
        self.take(1).remove(0)
    }

    /// Receives a MESSAGE frame, appends its deliveries to `waiting`, and returns the oldest one.
    #[track_caller]
    pub fn take_one_of_many(
        &mut self,
        waiting: &mut std::collections::VecDeque<wire::Delivered>,
    ) -> wire::Delivered {
        waiting.extend(self.expect::<wire::Deliver>(Opcode::Message).messages);
        waiting.pop_front().expect("a MESSAGE holds messages")
    }

    /// Sends ACK, NACK, REJECT, RELEASE or EXTEND_VISIBILITY for one lease. Returns the
    /// confirmation, and the messages that were delivered before it.
    #[track_caller]
    pub fn settle(
        &mut self,
        opcode: Opcode,
        delivered: &wire::Delivered,
        settle: wire::Settle,
    ) -> (wire::Settled, Vec<wire::Delivered>) {
        let settle =
            wire::Settle { lease_ids: vec![delivered.lease_id.clone()], confirm: true, ..settle };
        self.send(opcode, None, &settle);
        let mut meanwhile = Vec::new();
        loop {
            let frame = self.next().expect("the connection is open");
            match Opcode::from_u8(frame.opcode) {
                Some(Opcode::Message) => meanwhile
                    .extend(wire::Deliver::decode(frame.payload).expect("a MESSAGE").messages),
                Some(Opcode::Settled | Opcode::ExtendVisibilityAck) => {
                    return (wire::Settled::decode(frame.payload).expect("a SETTLED"), meanwhile);
                }
                other => panic!("{other:?} instead of SETTLED"),
            }
        }
    }

    /// Acknowledges a message, and waits until that is durable. Returns the messages that were
    /// delivered meanwhile.
    #[track_caller]
    pub fn ack(&mut self, delivered: &wire::Delivered) -> Vec<wire::Delivered> {
        let (settled, meanwhile) = self.settle(Opcode::Ack, delivered, wire::Settle::default());
        assert_eq!(settled.settled, 1, "{settled:?}");
        meanwhile
    }

    /// Sends a request, and returns its reply, which must have the opcode `answer`.
    #[track_caller]
    pub fn ask<M: Message + Default>(
        &mut self,
        opcode: Opcode,
        request: &impl Message,
        answer: Opcode,
    ) -> M {
        self.send(opcode, None, request);
        self.expect(answer)
    }

    /// Creates a queue.
    #[track_caller]
    pub fn create(&mut self, name: &str, options: wire::QueueOptions) -> wire::QueueInfo {
        let create =
            wire::QueueCreate { name: name.to_owned(), options: Some(options), sets_up: false };
        self.ask(Opcode::QueueCreate, &create, Opcode::QueueInfoResponse)
    }

    /// Returns the QUEUE_INFO of a queue.
    #[track_caller]
    pub fn info(&mut self, name: &str) -> wire::QueueInfo {
        self.ask(
            Opcode::QueueInfo,
            &wire::QueueName { name: name.to_owned() },
            Opcode::QueueInfoResponse,
        )
    }

    /// Peeks at all stored messages of a queue, including leased ones.
    #[track_caller]
    pub fn stored(&mut self, queue: &str) -> Vec<wire::Delivered> {
        let mut stored: Vec<wire::Delivered> = Vec::new();
        loop {
            let from_seq = stored.last().map_or(0, |last| last.seq + 1);
            let peek = wire::Peek {
                queue: queue.to_owned(),
                from_seq,
                max: 1_000,
                ..wire::Peek::default()
            };
            let page: wire::Fetched = self.ask(Opcode::Peek, &peek, Opcode::Fetched);
            if page.messages.is_empty() {
                return stored;
            }
            stored.extend(page.messages);
        }
    }

    /// The dead letters of a queue.
    #[track_caller]
    pub fn dead_letters(&mut self, queue: &str) -> Vec<wire::Delivered> {
        let wanted = wire::DeadLetters { queue: queue.to_owned(), ..wire::DeadLetters::default() };
        self.ask::<wire::Fetched>(Opcode::DeadLetters, &wanted, Opcode::Fetched).messages
    }
}

/// Returns the value of a message header.
pub fn header<'a>(delivered: &'a wire::Delivered, name: &str) -> Option<&'a str> {
    delivered.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
}
