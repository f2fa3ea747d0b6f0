//! An in-memory fake broker. It stores publishes (`kept`), routes calls to services and delivers
//! messages to test workers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use qwerq_proto::{ErrorCode, FrameDecoder, MAX_FRAME_BYTES, Opcode, PROTOCOL_VERSION, wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use crate::call::serving::{Method, Serve};
use crate::client::Client;
use crate::codec::wire_time::from_epoch_millis;
use crate::hooks::HookList;
use crate::id::MessageId;
use crate::log::Log;
use crate::message::flow_control::FlowOptions;
use crate::message::{Headers, Message, PublishOptions};
use crate::payload::Payload;
use crate::router::jobs::Jobs;
use crate::rpc::CallInfo;
use crate::settings::Reconnect;
use crate::testing::kept::Kept;
use crate::testing::management::{self, frame, unsupported};
use crate::testing::options::DeclaredOptions;
use crate::testing::{Outbox, TestWorker};
use crate::transport::dial::Dial;

/// Bytes that wait between client and stand-in before a writer waits.
const STREAM_BYTES: usize = 64 * 1024;

const DRAIN_LIMIT_DEFAULT: usize = 1000;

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
    is_on_demand: bool,
    config: Option<PathBuf>,
    binary: Option<PathBuf>,
    drain_limit: Option<usize>,
}

/// A message that was published.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Outgoing {
    /// The destination queue.
    pub queue: String,
    /// The payload and publish options.
    pub message: Message,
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
            flow: None,
        };
        let priority = item.priority.and_then(|priority| u8::try_from(priority).ok());
        let flow = FlowOptions {
            lane: text(item.lane),
            priority,
            delay_key: text(item.delay_key),
            attachment: item.attachment,
            was_stored: item.was_stored,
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

    /// Adds a [worker](StandIn::worker) for each job type of a router. The router's weights and
    /// [concurrency](Jobs::concurrency) apply, which is 1 by default.
    pub fn jobs<R>(self, jobs: Jobs<R>) -> StandIn {
        jobs.into_workers().map(TestWorker::new).fold(self, StandIn::worker)
    }

    /// Adds a service that answers calls.
    pub fn service(mut self, server: impl Serve) -> StandIn {
        self.methods.extend(server.methods());
        self
    }

    /// Adds a worker that handles messages published to its queue, including retries. Those
    /// messages get a status and a result, and count toward fan-in.
    pub fn worker(mut self, worker: TestWorker) -> StandIn {
        self.workers.push(worker);
        self
    }

    /// Holds all messages until the test calls [`Outbox::drain`]. By default, workers get them as
    /// soon as they are published, so a batch has no time to gather.
    pub fn on_demand(mut self) -> StandIn {
        self.is_on_demand = true;
        self
    }

    /// Applies the `max_deliveries`, `on_failure`, `delay` and `unique_until` of this qwerq.toml.
    /// [`StandIn::connect`] runs [`qwer-q`](StandIn::binary) to read the file.
    pub fn config(mut self, path: impl Into<PathBuf>) -> StandIn {
        self.config = Some(path.into());
        self
    }

    /// Sets the path of `qwer-q`. Defaults to `QWERQ_BINARY`, or else to a search of the `PATH`.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> StandIn {
        self.binary = Some(path.into());
        self
    }

    /// Sets how many deliveries [`Outbox::drain`] may make beyond the messages that wait when it
    /// begins. Defaults to 1,000. Retries count only with `retry-forever`.
    pub fn drain_limit(mut self, deliveries: usize) -> StandIn {
        self.drain_limit = Some(deliveries);
        self
    }

    fn declared_options(&self) -> DeclaredOptions {
        let Some(config) = &self.config else { return DeclaredOptions::default() };
        let named =
            self.binary.clone().or_else(|| std::env::var_os("QWERQ_BINARY").map(Into::into));
        let binary = named.unwrap_or_else(|| "qwer-q".into());
        DeclaredOptions::read(&binary, config)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", config.display()))
    }

    /// Returns a connected client and the outbox that records its publishes.
    ///
    /// # Panics
    /// Panics if the file of [`StandIn::config`] cannot be read.
    pub async fn connect(self) -> (Client, Outbox) {
        let kept = Kept::new(self.declared_options());
        let drain_limit = self.drain_limit.unwrap_or(DRAIN_LIMIT_DEFAULT);
        let methods = Arc::new(self.methods);
        let workers = TestWorker::with_default_groups(self.workers);
        let outbox = Outbox::new(kept, &workers, self.is_on_demand, drain_limit);
        let dial = Dial::new({
            let outbox = outbox.clone();
            move |_| {
                let (near, far) = tokio::io::duplex(STREAM_BYTES);
                let connection = Connection {
                    outbox: outbox.clone(),
                    methods: Arc::clone(&methods),
                    _workers: outbox.0.lock().workers(),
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
    /// Keeps the workers alive while the client is connected.
    _workers: Option<Arc<[TestWorker]>>,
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
                    max_frame_bytes: MAX_FRAME_BYTES,
                    heartbeat_ms: crate::connection::NO_HEARTBEAT,
                    ..wire::HelloAck::default()
                };
                say(out, Opcode::HelloAck, id, &ack);
            }
            Opcode::Publish => {
                say(out, Opcode::PublishAck, id, &self.publish(wire::Publish::decode(payload)?))
            }
            Opcode::CancelDelayed => {
                let cancel = wire::CancelDelayed::decode(payload)?;
                let removed = self.outbox.0.lock().kept.remove(
                    &cancel.queue,
                    Some(cancel.delay_key.as_str()),
                    MessageId::from_slice(&cancel.id),
                );
                say(out, Opcode::DelayedCancelled, id, &wire::DelayedCancelled { removed });
            }
            Opcode::MessageStatus => {
                match self.outbox.0.lock().kept.status(&wire::MessageStatus::decode(payload)?) {
                    Ok(status) => say(out, Opcode::MessageStatusResponse, id, &status),
                    Err(error) => say(out, Opcode::Error, id, &*error),
                }
            }
            Opcode::Call => self.call(wire::Call::decode(payload)?, id, out.clone()),
            Opcode::Heartbeat | Opcode::Cancel => {}
            _ if management::REQUESTS.contains(&opcode) => {
                let answer = self
                    .outbox
                    .change(|state| state.management.answer(&mut state.kept, opcode, id, payload));
                send(out, answer?);
            }
            _ => send(out, unsupported(id, opcode.name())),
        }
        Ok(())
    }

    fn publish(&self, publish: wire::Publish) -> wire::PublishAck {
        let messages = publish.items.into_iter().map(|item| Outgoing::of(&publish.queue, item));
        let results = self.outbox.change(|state| state.kept.publish_all(messages, publish.atomic));
        wire::PublishAck {
            results,
            durability: wire::Durability::None.into(),
            contract_unknown: false,
        }
    }

    /// Handles a call in a separate task, since its handler may make further calls.
    fn call(&self, call: wire::Call, id: Option<u32>, out: Out) {
        let Some(method) =
            self.methods.iter().find(|method| method.queue_name() == call.queue).cloned()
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
            let response = match method
                .answer(call.payload, info, &HookList::default(), &Log::new(false))
                .await
            {
                Ok(payload) => wire::CallResponse { payload, ..wire::CallResponse::default() },
                Err(error) => {
                    let error = error.returned_by(method.queue_name());
                    wire::CallResponse {
                        error: Some(error.into_wire()),
                        ..wire::CallResponse::default()
                    }
                }
            };
            say(&out, Opcode::CallResponse, id, &response);
        });
    }
}

fn say(out: &Out, opcode: Opcode, id: Option<u32>, message: &impl prost::Message) {
    send(out, frame(opcode, id, message));
}

fn send(out: &Out, frame: BytesMut) {
    // A client that has gone needs no answer.
    let _ = out.send(frame);
}
