//! An in-memory fake broker. It stores publishes (`kept`), routes calls to services and delivers
//! messages to test workers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use qwerq_proto::{
    ErrorCode, FLOW_CONTROL, FrameDecoder, MAX_FRAME_BYTES, Opcode, PROTOCOL_VERSION, V0_1_1,
    V0_1_2, encode_frame, wire,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use crate::call::CallInfo;
use crate::call::serving::{Method, Serve};
use crate::client::Client;
use crate::client::builder::Reconnect;
use crate::codec::wire_time::from_epoch_millis;
use crate::connection::dial::Dial;
use crate::id::MessageId;
use crate::log::Log;
use crate::payload::Payload;
use crate::publish::flow_control::FlowOptions;
use crate::publish::message::{Headers, Message, PublishOptions};
use crate::router::jobs::Jobs;
use crate::sync::unpoisoned::Unpoisoned;
use crate::testing::kept::Kept;
use crate::testing::{Fate, TestWorker};
use crate::worker::attempt::caught;

/// Bytes that wait between client and stand-in before a writer waits.
const STREAM_BYTES: usize = 64 * 1024;

/// An in-memory fake broker for testing code that publishes messages or calls services.
///
/// ```no_run
/// # async fn example() -> Result<(), qwerq::Error> {
/// let (client, outbox) = qwerq::testing::StandIn::new().connect().await;
/// client.publish("orders", qwerq::Message::new("hello")).await?;
/// assert_eq!(outbox.published()[0].queue, "orders");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Default)]
#[must_use = "nobody is connected to it before `connect`"]
pub struct StandIn {
    methods: Vec<Method>,
    workers: Vec<TestWorker>,
}

/// The messages published to a [`StandIn`].
#[derive(Debug, Clone, Default)]
pub struct Outbox(Arc<Unpoisoned<Kept>>);

/// A message that was published.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Outgoing {
    /// The destination queue.
    pub queue: String,
    /// The payload and publish options.
    pub message: Message,
}

impl Outbox {
    /// Returns all messages published so far, in order, excluding duplicates.
    #[must_use]
    pub fn published(&self) -> Vec<Outgoing> {
        self.0.lock().published()
    }

    /// Returns the delayed messages that were neither replaced nor cancelled, in order. Delays
    /// never elapse in a stand-in, but a fan-in message becomes due when its parts finish.
    #[must_use]
    pub fn delayed(&self) -> Vec<Outgoing> {
        self.0.lock().delayed()
    }
}

impl Outgoing {
    /// Decodes the payload as `M`.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding of the expected type.
    pub fn decode<M: Payload>(&self) -> Result<M, prost::DecodeError> {
        M::decode_payload(self.message.payload.clone())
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
        let flow = FlowOptions {
            lane: text(item.lane),
            priority,
            delay_key: text(item.delay_key),
            attachment: item.attachment,
            contract: item.contract[..].try_into().ok(),
            max_delay: item.max_delay_ms.map(Duration::from_millis),
            unique_key: text(item.unique_key),
            parts: item.parts.map(|parts| *parts),
            part: item.part.map(|part| *part),
        };
        if flow != FlowOptions::default() {
            *options.flow_mut() = flow;
        }
        Outgoing { queue: queue.to_owned(), message: Message { payload: item.payload, options } }
    }
}

impl StandIn {
    /// Creates a stand-in that accepts publishes and has no services or workers.
    pub fn new() -> StandIn {
        StandIn::default()
    }

    /// Adds a [worker](StandIn::worker) for each job type of a router.
    pub fn jobs<R>(self, jobs: Jobs<R>) -> StandIn {
        jobs.into_workers().map(TestWorker::new).fold(self, StandIn::worker)
    }

    /// Adds a service that answers calls.
    pub fn service(mut self, server: impl Serve) -> StandIn {
        self.methods.extend(server.methods());
        self
    }

    /// Adds a worker that handles messages published to its queue, including retries. Those
    /// messages get a status and a result, and count toward fan-in. The stand-in has no groups, so
    /// only a queue's first worker receives messages.
    pub fn worker(mut self, worker: TestWorker) -> StandIn {
        self.workers.push(worker);
        self
    }

    /// Returns a connected client and the outbox that records its publishes. Requests other than
    /// publish, cancel, message status and call fail with `unsupported`.
    ///
    /// # Panics
    /// Does not panic in practice, because the in-memory connection cannot fail.
    pub async fn connect(self) -> (Client, Outbox) {
        let outbox = Outbox::default();
        let methods = Arc::new(self.methods);
        let workers: Arc<[TestWorker]> = self.workers.into();
        let dial = Dial::new({
            let outbox = outbox.clone();
            // The workers refer to the client, which owns this closure.
            let workers = Arc::downgrade(&workers);
            move |_| {
                let (near, far) = tokio::io::duplex(STREAM_BYTES);
                let connection = Connection {
                    outbox: outbox.clone(),
                    methods: Arc::clone(&methods),
                    workers: workers.upgrade().unwrap_or_default(),
                };
                // It ends with the client's end of the stream.
                tokio::spawn(connection.run(far));
                std::future::ready(Ok(near))
            }
        });
        let builder = Client::builder("stand-in").dial(dial).reconnect(Reconnect::never());
        let client = builder.connect().await.expect("HELLO is answered");

        for worker in workers.iter() {
            worker.set_default_client(&client);
        }
        (client, outbox)
    }
}

/// One client's connection.
struct Connection {
    outbox: Outbox,
    methods: Arc<Vec<Method>>,
    workers: Arc<[TestWorker]>,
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
            let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
            let mut input = BytesMut::new();
            loop {
                while let Some(frame) = decoder.decode(&mut input).map_err(io::Error::other)? {
                    let opcode = Opcode::from_u8(frame.opcode)
                        .ok_or_else(|| io::Error::other("an unknown opcode"))?;
                    self.take(opcode, frame.request_id, frame.payload, &out)
                        .map_err(io::Error::other)?;
                }
                if reader.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
            }
        };
        // Whatever ends it, the client sees that the stream has ended.
        let _: (io::Result<()>, io::Result<()>) = tokio::join!(read, write);
    }

    fn take(
        &self,
        opcode: Opcode,
        id: Option<u32>,
        payload: Bytes,
        out: &Out,
    ) -> Result<(), prost::DecodeError> {
        match opcode {
            Opcode::Hello => {
                let ack = wire::HelloAck {
                    protocol: PROTOCOL_VERSION,
                    features: vec![FLOW_CONTROL.to_owned(), V0_1_1.to_owned(), V0_1_2.to_owned()],
                    max_frame_bytes: MAX_FRAME_BYTES,
                    // A test may pause the clock, and then hours pass in a moment.
                    heartbeat_ms: u32::MAX / 4,
                    ..wire::HelloAck::default()
                };
                say(out, Opcode::HelloAck, id, &ack);
            }
            Opcode::Publish => {
                say(out, Opcode::PublishAck, id, &self.publish(wire::Publish::decode(payload)?))
            }
            Opcode::CancelDelayed => {
                let cancel = wire::CancelDelayed::decode(payload)?;
                let removed = self.outbox.0.lock().remove(
                    &cancel.queue,
                    Some(cancel.delay_key.as_str()),
                    MessageId::from_slice(&cancel.id),
                );
                say(out, Opcode::DelayedCancelled, id, &wire::DelayedCancelled { removed });
            }
            Opcode::MessageStatus => {
                match self.outbox.0.lock().status(&wire::MessageStatus::decode(payload)?) {
                    Ok(status) => say(out, Opcode::MessageStatusResponse, id, &status),
                    Err(error) => say(out, Opcode::Error, id, &*error),
                }
            }
            Opcode::Call => self.call(wire::Call::decode(payload)?, id, out.clone()),
            Opcode::Heartbeat | Opcode::Cancel => {}
            _ => {
                let text = format!(
                    "the test stand-in supports publishes and calls, not {}",
                    opcode.name()
                );
                say(out, Opcode::Error, id, &ErrorCode::Unsupported.with(text));
            }
        }
        Ok(())
    }

    fn publish(&self, publish: wire::Publish) -> wire::PublishAck {
        let mut kept = self.outbox.0.lock();
        let results = publish
            .items
            .into_iter()
            .map(|item| kept.publish(Outgoing::of(&publish.queue, item)))
            .collect();
        drop(kept);
        work(&self.outbox, &self.workers);
        wire::PublishAck {
            results,
            durability: wire::Durability::None.into(),
            contract_unknown: false,
        }
    }

    /// Handles a call in a separate task, since its handler may make further calls.
    fn call(&self, call: wire::Call, id: Option<u32>, out: Out) {
        let Some(method) = self.methods.iter().find(|method| method.queue() == call.queue).cloned()
        else {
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
                Err(status) => wire::CallResponse {
                    error: Some(status.code.with(status.message)),
                    ..wire::CallResponse::default()
                },
            };
            say(&out, Opcode::CallResponse, id, &response);
        });
    }
}

/// Gives each worker the messages that wait in its queue, one task each.
fn work(outbox: &Outbox, workers: &Arc<[TestWorker]>) {
    for (number, worker) in workers.iter().enumerate() {
        let begun = outbox.0.lock().begin(worker.worker().queue());
        for (place, parcel) in begun {
            let outbox = outbox.clone();
            let workers = Arc::clone(workers);
            tokio::spawn(async move {
                // A worker with missing state panics. Report that as the message's failure.
                let ended = caught(workers[number].deliver_until_settled(parcel)).await;
                let (mut attempts, fate) =
                    ended.unwrap_or_else(|panic| (Vec::new(), Fate::Rejected(panic)));
                outbox.0.lock().end(place, fate, attempts.pop().and_then(|last| last.result));
                work(&outbox, &workers);
            });
        }
    }
}

fn say(out: &Out, opcode: Opcode, id: Option<u32>, message: &impl prost::Message) {
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, opcode, id, message);
    // A client that has gone needs no answer.
    let _ = out.send(frame);
}
