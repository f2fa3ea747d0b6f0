//! What stands in for a broker when a handler publishes or calls: takes every publish and keeps it, replaces and cancels delayed
//! messages, and has services answer calls. It holds no queue and delivers nothing; workers are driven by `worker`.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use qwerq_proto::{ErrorCode, FLOW_CONTROL, FrameDecoder, MAX_FRAME_BYTES, Opcode, PROTOCOL_VERSION, encode_frame, wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use crate::builder::Reconnect;
use crate::call::CallInfo;
use crate::client::Client;
use crate::dial::Dial;
use crate::flow_control::FlowOptions;
use crate::id::MessageId;
use crate::log::Log;
use crate::message::{Headers, Message, PublishOptions};
use crate::serving::{Method, Serve};
use crate::unpoisoned::Unpoisoned;
use crate::wire_time::from_epoch_millis;

/// Bytes that wait between client and stand-in before a writer waits.
const STREAM_BYTES: usize = 64 * 1024;

/// Stands in for a broker, for handlers that hold a client: to publish, and to call services.
#[derive(Debug, Default)]
#[must_use = "nobody is connected to it before `connect`"]
pub struct StandIn {
    methods: Vec<Method>,
}

/// What was published to a [`StandIn`].
#[derive(Debug, Clone, Default)]
pub struct Outbox(Arc<Unpoisoned<Kept>>);

#[derive(Debug, Default)]
struct Kept {
    published: Vec<Outgoing>,
    /// The delayed ones that were neither replaced nor cancelled, with their ids.
    delayed: Vec<(MessageId, Outgoing)>,
}

impl Kept {
    /// Removes the delayed message of a queue that has this delay key or this id. Says whether there was one.
    fn remove(&mut self, queue: &str, delay_key: &str, id: Option<MessageId>) -> bool {
        let is_meant = |(own, other): &(MessageId, Outgoing)| {
            other.queue == queue && (other.message.options.get_delay_key() == Some(delay_key) || Some(*own) == id)
        };
        self.delayed.iter().position(is_meant).map(|at| self.delayed.remove(at)).is_some()
    }
}

/// A message that was published.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Outgoing {
    /// The queue that it went to.
    pub queue: String,
    /// Payload, headers, keys.
    pub message: Message,
}

impl Outbox {
    /// What was published so far, in order. A publish that returned is in it.
    #[must_use]
    pub fn published(&self) -> Vec<Outgoing> {
        self.0.lock().published.clone()
    }

    /// The delayed messages that were neither replaced nor cancelled, in order. Time does not pass, so none of them falls due.
    #[must_use]
    pub fn delayed(&self) -> Vec<Outgoing> {
        self.0.lock().delayed.iter().map(|(_, outgoing)| outgoing.clone()).collect()
    }
}

impl Outgoing {
    /// The message as a consumer would read it.
    ///
    /// # Errors
    /// When the payload is no such message.
    pub fn decode<M: prost::Message + Default>(&self) -> Result<M, prost::DecodeError> {
        M::decode(self.message.payload.clone())
    }

    fn of(queue: &str, item: wire::PublishItem) -> Outgoing {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let mut options = PublishOptions {
            headers: Headers::from_wire(item.headers),
            ordering_key: text(item.ordering_key),
            idempotency_key: text(item.idempotency_key),
            delay: item.delay_ms.map(Duration::from_millis),
            deliver_at: item.deliver_at_ms.map(from_epoch_millis),
            ttl: item.ttl_ms.map(Duration::from_millis),
            id: MessageId::from_slice(&item.id),
        };
        let priority = item.priority.and_then(|priority| u8::try_from(priority).ok());
        let flow = FlowOptions { lane: text(item.lane), priority, delay_key: text(item.delay_key), attachment: item.attachment };
        if flow != FlowOptions::default() {
            *options.flow_mut() = flow;
        }
        Outgoing { queue: queue.to_owned(), message: Message { payload: item.payload, options } }
    }
}

impl StandIn {
    /// Takes publishes; calls find nobody.
    pub fn new() -> StandIn {
        StandIn::default()
    }

    /// Has a service answer calls.
    pub fn service(mut self, server: impl Serve) -> StandIn {
        self.methods.extend(server.methods());
        self
    }

    /// A client of it, and where its publishes are found. Whatever is no publish, cancel or call is refused as `unsupported`.
    ///
    /// # Panics
    /// Never: nothing can keep it from connecting.
    pub async fn connect(self) -> (Client, Outbox) {
        let (outbox, methods) = (Outbox::default(), Arc::new(self.methods));
        let dial = Dial::new({
            let outbox = outbox.clone();
            move |_| {
                let (near, far) = tokio::io::duplex(STREAM_BYTES);
                let connection = Connection { outbox: outbox.clone(), methods: Arc::clone(&methods) };
                // It ends with the client's end of the stream.
                tokio::spawn(connection.run(far));
                std::future::ready(Ok(near))
            }
        });
        let builder = Client::builder("stand-in").dial(dial).reconnect(Reconnect::never());
        (builder.connect().await.expect("HELLO is answered"), outbox)
    }
}

/// One client's connection.
struct Connection {
    outbox: Outbox,
    methods: Arc<Vec<Method>>,
}

/// Frames on their way to the client.
type Out = mpsc::UnboundedSender<BytesMut>;

impl Connection {
    async fn run(self, stream: DuplexStream) {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (out, mut frames) = mpsc::unbounded_channel::<BytesMut>();
        let write = async {
            while let Some(frame) = frames.recv().await {
                writer.write_all(&frame).await?;
            }
            writer.shutdown().await
        };
        let read = async move {
            let (decoder, mut input) = (FrameDecoder::new(MAX_FRAME_BYTES), BytesMut::new());
            loop {
                while let Some(frame) = decoder.decode(&mut input).map_err(io::Error::other)? {
                    let opcode = Opcode::from_u8(frame.opcode).ok_or_else(|| io::Error::other("an unknown opcode"))?;
                    self.take(opcode, frame.request_id, frame.payload, &out).map_err(io::Error::other)?;
                }
                if reader.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
            }
        };
        // Whatever ends it, the client sees that the stream has ended.
        let _: (io::Result<()>, io::Result<()>) = tokio::join!(read, write);
    }

    fn take(&self, opcode: Opcode, id: Option<u32>, payload: Bytes, out: &Out) -> Result<(), prost::DecodeError> {
        match opcode {
            Opcode::Hello => {
                let ack = wire::HelloAck {
                    protocol: PROTOCOL_VERSION,
                    features: vec![FLOW_CONTROL.to_owned()],
                    max_frame_bytes: MAX_FRAME_BYTES,
                    // A test may pause the clock, and then hours pass in a moment.
                    heartbeat_ms: u32::MAX / 4,
                    ..wire::HelloAck::default()
                };
                say(out, Opcode::HelloAck, id, &ack);
            }
            Opcode::Publish => say(out, Opcode::PublishAck, id, &self.publish(wire::Publish::decode(payload)?)),
            Opcode::CancelDelayed => {
                let cancel = wire::CancelDelayed::decode(payload)?;
                let removed = self.outbox.0.lock().remove(&cancel.queue, &cancel.delay_key, MessageId::from_slice(&cancel.id));
                say(out, Opcode::DelayedCancelled, id, &wire::DelayedCancelled { removed });
            }
            Opcode::Call => self.call(wire::Call::decode(payload)?, id, out.clone()),
            Opcode::Heartbeat | Opcode::Cancel => {}
            _ => {
                let text = format!("what stands in for a broker in tests takes publishes and calls, not {}", opcode.name());
                say(out, Opcode::Error, id, &ErrorCode::Unsupported.with(text));
            }
        }
        Ok(())
    }

    fn publish(&self, publish: wire::Publish) -> wire::PublishAck {
        let mut kept = self.outbox.0.lock();
        let results = publish.items.into_iter().map(|item| {
            let seq = kept.published.len() as u64;
            let replaced = kept.remove(&publish.queue, &item.delay_key, None);
            let outgoing = Outgoing::of(&publish.queue, item);
            let options = &outgoing.message.options;
            let id = options.id.unwrap_or(MessageId(u128::from(seq).to_be_bytes()));
            if options.delay.is_some_and(|delay| !delay.is_zero()) || options.deliver_at.is_some_and(|time| time > SystemTime::now()) {
                kept.delayed.push((id, outgoing.clone()));
            }
            kept.published.push(outgoing);
            wire::PublishResult { id: Bytes::copy_from_slice(id.as_bytes()), seq: Some(seq), replaced, ..wire::PublishResult::default() }
        });
        wire::PublishAck { results: results.collect(), durability: wire::Durability::None.into(), contract_unknown: false }
    }

    /// Answers beside the connection, since a handler may call while it is called.
    fn call(&self, call: wire::Call, id: Option<u32>, out: Out) {
        let Some(method) = self.methods.iter().find(|method| method.queue() == call.queue).cloned() else {
            let text = format!("no service of the test answers {}", call.queue);
            return say(&out, Opcode::Error, id, &ErrorCode::NoResponders.with(text));
        };
        let info = CallInfo {
            headers: Headers::from_wire(call.headers),
            schema_version: 0,
            deadline: tokio::time::Instant::now() + Duration::from_millis(call.timeout_ms),
        };
        tokio::spawn(async move {
            let response = match method.answer(call.payload, info, &Log::new(false)).await {
                Ok(payload) => wire::CallResponse { payload, ..wire::CallResponse::default() },
                Err(status) => wire::CallResponse { error: Some(status.code.with(status.message)), ..wire::CallResponse::default() },
            };
            say(&out, Opcode::CallResponse, id, &response);
        });
    }
}

fn say(out: &Out, opcode: Opcode, id: Option<u32>, message: &impl prost::Message) {
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, opcode, id, message);
    // A client that has gone needs no answer.
    let _ = out.send(frame);
}
