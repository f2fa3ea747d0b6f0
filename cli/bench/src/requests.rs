//! The scenarios `requests` and `grpc`: the broker's CPU time for a request with one small message,
//! over REST, SQS and gRPC, compared with the binary protocol.
//!
//! One thread sends the same prepared request on all connections, and then reads all responses.
//! Client libraries differ in speed, which would change the size of the broker's batches.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use qwerq::NewSchema;
use qwerq_cli_support::failure::Failure;
use qwerq_contracts::rpc::Package;
use qwerq_proto::{
    FrameDecoder, MAX_FRAME_BYTES, Opcode, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, encode_frame,
    wire,
};
use serde_json::json;

use crate::compare::Values;
use crate::grpc_client::{Call, GrpcClient};
use crate::http_client::{HttpClient, Request};
use crate::load::{Load, compile};
use crate::pairs::short;
use crate::process::{BrokerProcess, Launch};
use crate::target::Target;

const QUEUE: &str = "qwerq-bench-requests";

/// The number of connections, each with one request in flight.
const CONNECTIONS: usize = 200;

/// The number of messages in a batch.
const BATCH: usize = 100;

/// How often each API is measured. They take turns, so that noise affects all of them.
const TURNS: usize = 5;

/// How long the broker may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

const PROTO: &str = r#"syntax = "proto3";

package qwerq.bench;

message Order {
  string id = 1;
  uint32 quantity = 2;
}
"#;

/// The same order as JSON and as protobuf.
const ORDER: &str = r#"{"id": "0b9c6f2e-5d1a-4c57-9a63-7f2f4f0c8e11", "quantity": 3}"#;
const PAYLOAD: &[u8] = b"\x0a\x240b9c6f2e-5d1a-4c57-9a63-7f2f4f0c8e11\x10\x03";

/// A way to publish the order.
#[derive(Clone)]
enum Api {
    /// With the encoded PUBLISH.
    Protocol(Vec<u8>),
    Http(Request),
    /// With all requests on one connection.
    Grpc(Call),
}

/// The work that the broker has done for one API.
#[derive(Default, Clone, Copy)]
struct Total {
    cpu: Duration,
    messages: u64,
}

impl Total {
    /// A run that is shorter than a tick of the kernel's clock counts as one microsecond.
    fn cpu_us(self) -> f64 {
        (self.cpu.as_secs_f64() * 1e6).max(1.0) / self.messages as f64
    }
}

/// Measures the protocol, REST and SQS on one broker.
pub(crate) async fn run(launch: &Launch, load: &Load) -> Result<Values, Failure> {
    let broker = BrokerProcess::start_with(launch, vec!["--sqs-port=0".to_owned()])?;
    let path = format!("/api/v1/queues/{QUEUE}/messages");
    let rest = Request::post(&path, &format!(r#"{{"body": {ORDER}}}"#));
    let sqs = Request::sqs("SendMessage", QUEUE, json!({"MessageBody": ORDER}));
    let apis = [
        (broker.address(), Api::Protocol(publish_frame(1))),
        (broker.http_address(), Api::Http(rest)),
        (broker.sqs_address(), Api::Http(sqs)),
    ];

    let [protocol, rest, sqs] = measure(&broker, load, apis, 1).await?;
    Ok(vec![
        ("requests.protocol.cpu_us".to_owned(), protocol, "us"),
        ("requests.rest.cpu_us".to_owned(), rest, "us"),
        ("requests.sqs.cpu_us".to_owned(), sqs, "us"),
        ("requests.rest.cpu_over_protocol".to_owned(), rest / protocol, "x"),
        ("requests.sqs.cpu_over_protocol".to_owned(), sqs / protocol, "x"),
    ])
}

/// Measures the protocol and gRPC, with one message in each request and with a batch.
pub(crate) async fn run_grpc(launch: &Launch, load: &Load) -> Result<Values, Failure> {
    // Both the body of a message and the messages of a batch have the number 1.
    let field = |bytes: &[u8]| bytes.to_vec().encode_to_vec();
    let message = field(PAYLOAD);
    let batch = field(&message).repeat(BATCH);
    let package = Package::active(QUEUE);

    let mut values = Vec::new();
    for (name, method, request, count) in
        [("single", "Publish", message, 1), ("batch", "PublishBatch", batch, BATCH)]
    {
        let broker = BrokerProcess::start_with(launch, vec!["--grpc-port=0".to_owned()])?;
        let call = Call::new(&format!("/{package}.Queue/{method}"), &request);
        let apis = [
            (broker.address(), Api::Protocol(publish_frame(count))),
            (broker.grpc_address(), Api::Grpc(call)),
        ];
        let [protocol, grpc] = measure(&broker, load, apis, count).await?;
        values.extend([
            (format!("grpc.{name}.protocol_cpu_us"), protocol, "us"),
            (format!("grpc.{name}.cpu_us"), grpc, "us"),
            (format!("grpc.{name}.cpu_over_protocol"), grpc / protocol, "x"),
        ]);
    }
    Ok(values)
}

/// Returns the broker's microseconds for one message with each API, given with its address. Each
/// request has `count` messages.
async fn measure<const N: usize>(
    broker: &BrokerProcess,
    load: &Load,
    apis: [(String, Api); N],
    count: usize,
) -> Result<[f64; N], Failure> {
    let target = Target::of(broker);
    let client = target.connect(1).await?;
    let schema = NewSchema {
        queue: QUEUE.to_owned(),
        descriptor_set: compile(PROTO)?.into(),
        message_type: "qwerq.bench.Order".to_owned(),
        ..NewSchema::default()
    };
    target.fresh_queue(&client, QUEUE).await?;
    client.register_schema(schema).await?;

    let load = Load { connections: CONNECTIONS, ..short(load) };
    let mut totals = [Total::default(); N];
    for _ in 0..TURNS {
        for ((address, api), total) in apis.iter().zip(&mut totals) {
            let mut connections = blocking(address, api, open_all).await?;
            let mut pace = load.pace();
            let before = broker.cpu_time()?;
            let (sent, still_open) = blocking(address, api, move |_, api| {
                while pace.due_blocking(1) > 0 {
                    round(&mut connections, api)?;
                }
                Ok((pace.sent, connections))
            })
            .await?;
            total.cpu += broker.cpu_time()?.saturating_sub(before);
            total.messages += sent * (CONNECTIONS * count) as u64;

            // A gRPC client has a runtime, which must not be dropped inside this one.
            let close = move |_: &str, _: &Api| {
                drop(still_open);
                Ok(())
            };
            blocking(address, api, close).await?;
        }
    }

    // A PUBLISH_ACK also answers a refused message.
    let sent: u64 = totals.iter().map(|total| total.messages).sum();
    let stored = client.queue_info(QUEUE).await?.depth;
    if stored != sent {
        return Err(Failure::failed(format!("the broker stored {stored} of {sent} messages")));
    }
    client.close().await?;

    Ok(totals.map(Total::cpu_us))
}

/// Runs blocking socket calls on a thread of their own.
async fn blocking<T: Send + 'static>(
    address: &str,
    api: &Api,
    work: impl FnOnce(&str, &Api) -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let (own_address, api) = (address.to_owned(), api.clone());
    let done = tokio::task::spawn_blocking(move || work(&own_address, &api)).await;
    done.expect("socket calls do not panic")
        .map_err(|error| Failure::failed(format!("a request to {address} failed: {error}")))
}

fn publish_frame(count: usize) -> Vec<u8> {
    let item = wire::PublishItem { payload: PAYLOAD.into(), ..wire::PublishItem::default() };
    let publish = wire::Publish {
        queue: QUEUE.to_owned(),
        items: vec![item; count],
        ..wire::Publish::default()
    };
    let mut frame = Vec::new();
    encode_frame(&mut frame, Opcode::Publish, Some(1), &publish);
    frame
}

enum Connection {
    Protocol(FrameClient),
    Http(HttpClient),
    Grpc(GrpcClient),
}

fn open_all(address: &str, api: &Api) -> io::Result<Vec<Connection>> {
    let open = |_| match api {
        Api::Protocol(_) => FrameClient::connect(address).map(Connection::Protocol),
        Api::Http(_) => HttpClient::connect(address).map(Connection::Http),
        Api::Grpc(_) => GrpcClient::connect(address).map(Connection::Grpc),
    };
    let count = if matches!(api, Api::Grpc(_)) { 1 } else { CONNECTIONS };
    (0..count).map(open).collect()
}

/// Sends [`CONNECTIONS`] requests at once, and waits for their replies.
fn round(connections: &mut [Connection], api: &Api) -> io::Result<()> {
    for connection in connections.iter_mut() {
        match (connection, api) {
            (Connection::Protocol(client), Api::Protocol(frame)) => {
                client.stream.write_all(frame)?
            }
            (Connection::Http(client), Api::Http(request)) => client.write(request)?,
            (Connection::Grpc(client), Api::Grpc(call)) => client.call(call, CONNECTIONS)?,
            _ => unreachable!("the connections were opened for this API"),
        }
    }
    connections.iter_mut().try_for_each(|connection| match connection {
        Connection::Protocol(client) => client.expect(Opcode::PublishAck),
        Connection::Http(client) => client.read().map(drop),
        Connection::Grpc(_) => Ok(()),
    })
}

/// A blocking connection of the binary protocol.
struct FrameClient {
    stream: TcpStream,
    received: BytesMut,
}

impl FrameClient {
    fn connect(address: &str) -> io::Result<FrameClient> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;

        let hello = wire::Hello {
            min_protocol: PROTOCOL_VERSION_MIN,
            max_protocol: PROTOCOL_VERSION,
            client_name: "qwer-q bench".to_owned(),
            ..wire::Hello::default()
        };
        let mut frame = Vec::new();
        encode_frame(&mut frame, Opcode::Hello, None, &hello);
        stream.write_all(&frame)?;

        let mut client = FrameClient { stream, received: BytesMut::new() };
        client.expect(Opcode::HelloAck)?;
        Ok(client)
    }

    /// Reads the next frame other than a heartbeat, which must have this opcode.
    fn expect(&mut self, opcode: Opcode) -> io::Result<()> {
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        let mut buffer = [0; 1_024];
        loop {
            match decoder.decode(&mut self.received).map_err(io::Error::other)? {
                Some(frame) if frame.opcode == opcode as u8 => return Ok(()),
                Some(frame) if frame.opcode == Opcode::Heartbeat as u8 => {}
                Some(frame) => {
                    return Err(io::Error::other(String::from_utf8_lossy(&frame.payload)));
                }
                None => match self.stream.read(&mut buffer)? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    read => self.received.extend_from_slice(&buffer[..read]),
                },
            }
        }
    }
}
