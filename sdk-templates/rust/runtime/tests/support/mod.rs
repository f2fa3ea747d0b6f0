//! A scripted broker over in-memory streams. It needs no ports and is deterministic with paused
//! time.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]
#![allow(dead_code, reason = "each test binary uses its own part of this")]

pub(crate) mod log;

use std::io::Write;
#[cfg(unix)]
use std::process::Command;
use std::sync::{Arc, mpsc as threads};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use qwerq::proto::{Frame, FrameDecoder, MAX_FRAME_BYTES, Opcode, encode_frame, wire};
use qwerq::{Client, ClientBuilder, Dial, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

/// Bytes that a stream holds before its writer waits.
const STREAM_BYTES: usize = 1024 * 1024;

/// How long a test waits for something that does not come.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for what the client does. Where time is paused, it passes as soon as nothing happens: then
/// a day is enough.
async fn awaited<T>(what: &str, wanted: impl Future<Output = T>) -> T {
    const MINUTES: u32 = 24 * 60;
    let (mut wanted, began) = (std::pin::pin!(wanted), Instant::now());
    for _ in 0..MINUTES {
        match tokio::time::timeout(WAIT_TIMEOUT, &mut wanted).await {
            Ok(value) => return value,
            Err(_) if began.elapsed() < WAIT_TIMEOUT => {}
            Err(_) => break,
        }
    }
    panic!("waited in vain until {what}");
}

/// Ends the process when a test that waits for anything else does not end: a client would go on
/// connecting for ever.
struct Watch(threads::Sender<()>);

impl Watch {
    fn begin() -> Watch {
        let (over, is_over) = threads::channel();
        let test = std::thread::current().name().unwrap_or("a test").to_owned();
        std::thread::spawn(move || {
            if is_over.recv_timeout(2 * WAIT_TIMEOUT) == Err(threads::RecvTimeoutError::Timeout) {
                // Past the harness, which would keep it for the end of the test.
                let _ = writeln!(
                    std::io::stderr(),
                    "{test} waits in vain for something that the client should do"
                );
                std::process::exit(101);
            }
        });
        Watch(over)
    }
}

/// Where the client's connections arrive.
pub(crate) struct Broker {
    arriving: mpsc::UnboundedReceiver<(String, DuplexStream)>,
    _watch: Watch,
}

/// A way to dial, and the broker at its end.
pub(crate) fn broker() -> (Dial, Broker) {
    broker_with(STREAM_BYTES)
}

/// The same with streams that hold so many bytes.
pub(crate) fn broker_with(stream_bytes: usize) -> (Dial, Broker) {
    log::listen();
    let (arrive, arriving) = mpsc::unbounded_channel();
    let arrive = Arc::new(arrive);
    let dial = Dial::new(move |address: String| {
        let arrive = Arc::clone(&arrive);
        async move {
            let (near, far) = tokio::io::duplex(stream_bytes);
            let refused = |_| std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
            arrive.send((address, far)).map_err(refused)?;
            Ok(near)
        }
    });
    (dial, Broker { arriving, _watch: Watch::begin() })
}

/// A client with default settings, and its first connection.
pub(crate) async fn connected() -> (Client, Peer, Broker) {
    let (dial, broker) = broker();
    connect(Client::builder("test").dial(dial), broker).await
}

/// A client with those settings, and its first connection.
pub(crate) async fn connect(builder: ClientBuilder, mut broker: Broker) -> (Client, Peer, Broker) {
    let (client, peer) = tokio::join!(builder.connect(), broker.accept());
    (client.unwrap(), peer, broker)
}

impl Broker {
    /// The next connection, before HELLO.
    pub(crate) async fn arrival(&mut self) -> (String, Peer) {
        let (address, stream) = awaited("the client connects", self.arriving.recv()).await.unwrap();
        (address, Peer::new(stream))
    }

    /// The next connection, with HELLO answered by default limits.
    pub(crate) async fn accept(&mut self) -> Peer {
        self.accept_with(hello_ack()).await
    }

    /// The next connection, with HELLO answered by `ack`.
    pub(crate) async fn accept_with(&mut self, ack: wire::HelloAck) -> Peer {
        let (_, mut peer) = self.arrival().await;
        peer.hello(ack).await;
        peer
    }
}

/// What a broker with default settings agrees to.
pub(crate) fn hello_ack() -> wire::HelloAck {
    wire::HelloAck {
        protocol: qwerq::proto::PROTOCOL_VERSION,
        max_frame_bytes: MAX_FRAME_BYTES,
        max_message_bytes: 1024 * 1024,
        publish_window_requests: 1024,
        publish_window_bytes: 16 * 1024 * 1024,
        heartbeat_ms: 10_000,
        claims: true,
        ..wire::HelloAck::default()
    }
}

/// The broker's end of one connection. Dropped, the connection is lost.
pub(crate) struct Peer {
    stream: Box<dyn qwerq::Stream>,
    input: BytesMut,
    decoder: FrameDecoder,
    /// It is a node of a cluster, whose clients ask who else is in it.
    is_asked: bool,
}

impl Peer {
    pub(crate) fn new(stream: impl qwerq::Stream + 'static) -> Peer {
        Peer {
            stream: Box::new(stream),
            input: BytesMut::new(),
            decoder: FrameDecoder::new(MAX_FRAME_BYTES),
            is_asked: false,
        }
    }

    /// The next frame, heartbeats included; `None` at the end of the stream.
    pub(crate) async fn any_frame(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.input).unwrap() {
                return Some(frame);
            }
            if self.stream.read_buf(&mut self.input).await.unwrap() == 0 {
                return None;
            }
        }
    }

    /// The next frame that is no heartbeat, nor the question who is in the cluster.
    pub(crate) async fn frame(&mut self) -> Option<Frame> {
        loop {
            let frame = self.any_frame().await?;
            if frame.opcode != Opcode::Heartbeat as u8
                && !(self.is_asked && frame.opcode == Opcode::ClusterStatus as u8)
            {
                return Some(frame);
            }
        }
    }

    /// The next frame, which must carry that.
    pub(crate) async fn expect<M: prost::Message + Default>(
        &mut self,
        opcode: Opcode,
    ) -> (Option<u32>, M) {
        let frame = awaited(&format!("the client sends {}", opcode.name()), self.frame()).await;
        let frame =
            frame.unwrap_or_else(|| panic!("the client hung up instead of {}", opcode.name()));
        let got = Opcode::from_u8(frame.opcode).unwrap();
        assert_eq!(got.name(), opcode.name());
        (frame.request_id, M::decode(frame.payload).unwrap())
    }

    /// Waits for the client to hang up; until then only heartbeats may come.
    pub(crate) async fn expect_end(&mut self) {
        let frame = self.frame().await;
        assert!(frame.is_none(), "{frame:?}");
    }

    /// Reads into nothing until the client hangs up.
    pub(crate) async fn drain(&mut self) {
        while self.any_frame().await.is_some() {}
    }

    pub(crate) async fn send(
        &mut self,
        opcode: Opcode,
        id: Option<u32>,
        message: &impl prost::Message,
    ) {
        let mut out = BytesMut::new();
        encode_frame(&mut out, opcode, id, message);
        self.stream.write_all(&out).await.unwrap();
    }

    /// Reads HELLO and agrees to `ack`.
    pub(crate) async fn hello(&mut self, ack: wire::HelloAck) -> wire::Hello {
        let (id, hello) = self.expect::<wire::Hello>(Opcode::Hello).await;
        self.send(Opcode::HelloAck, id, &ack).await;
        self.is_asked = ack.features == ["cluster"]
            && !hello.features.iter().any(|feature| feature == "any-node");
        hello
    }

    /// Reads a PUBLISH.
    pub(crate) async fn publish(&mut self) -> (Option<u32>, wire::Publish) {
        self.expect(Opcode::Publish).await
    }

    /// Acknowledges a PUBLISH of `count` messages with seqs from `first_seq`.
    pub(crate) async fn publish_ack(&mut self, id: Option<u32>, first_seq: u64, count: usize) {
        let results = (first_seq..).take(count).map(stored).collect();
        self.send(Opcode::PublishAck, id, &publish_ack(results)).await;
    }

    /// Reads a claim with this opcode, and returns the seqs of its leases.
    pub(crate) async fn claim(&mut self, opcode: Opcode) -> Vec<u64> {
        let (_, settle) = self.expect::<wire::Settle>(opcode).await;
        assert!(settle.claim.is_some(), "{settle:?}");
        seqs(&settle)
    }

    /// Reads a CONSUME and agrees to it.
    pub(crate) async fn consume_ack(&mut self) -> wire::Consume {
        let (id, consume) = self.expect::<wire::Consume>(Opcode::Consume).await;
        let ack = wire::ConsumeAck {
            subscription: consume.subscription,
            group: "default".to_owned(),
            visibility_timeout_ms: 30_000,
            ..wire::ConsumeAck::default()
        };
        self.send(Opcode::ConsumeAck, id, &ack).await;
        consume
    }

    /// Delivers messages of those seqs; see [`delivered`].
    pub(crate) async fn deliver(&mut self, subscription: u32, seqs: impl IntoIterator<Item = u64>) {
        let messages = seqs.into_iter().map(delivered).collect();
        self.send(
            Opcode::Message,
            None,
            &wire::Deliver { subscription, messages, searched: None, report_begun: false },
        )
        .await;
    }

    pub(crate) async fn error(&mut self, id: Option<u32>, error: wire::Error) {
        self.send(Opcode::Error, id, &error).await;
    }

    /// Reads an UNSUBSCRIBE and carries it out.
    pub(crate) async fn unsubscribe(&mut self) -> wire::Unsubscribe {
        let (id, unsubscribe) = self.expect::<wire::Unsubscribe>(Opcode::Unsubscribe).await;
        let ended =
            wire::SubscriptionEnded { subscription: unsubscribe.subscription, reason: None };
        self.send(Opcode::SubscriptionEnded, id, &ended).await;
        unsubscribe
    }
}

pub(crate) fn publish_ack(results: Vec<wire::PublishResult>) -> wire::PublishAck {
    wire::PublishAck {
        results,
        durability: wire::Durability::Fsync.into(),
        contract_unknown: false,
    }
}

pub(crate) fn stored(seq: u64) -> wire::PublishResult {
    wire::PublishResult { id: id_of(seq), seq: Some(seq), ..wire::PublishResult::default() }
}

pub(crate) fn refused(error: wire::Error) -> wire::PublishResult {
    wire::PublishResult { error: Some(error), ..wire::PublishResult::default() }
}

/// A delivery with payload `message <seq>` and a lease of 30 s whose id is the seq.
pub(crate) fn delivered(seq: u64) -> wire::Delivered {
    wire::Delivered {
        lease_id: lease_of(seq),
        seq,
        attempt: 1,
        lease_ms: 30_000,
        id: id_of(seq),
        published_at_ms: 1_700_000_000_000,
        payload: format!("message {seq}").into(),
        ..wire::Delivered::default()
    }
}

fn id_of(seq: u64) -> Bytes {
    Bytes::copy_from_slice(&u128::from(seq).to_be_bytes())
}

fn lease_of(seq: u64) -> Bytes {
    let mut lease = [0; 24];
    lease[16..].copy_from_slice(&seq.to_be_bytes());
    Bytes::copy_from_slice(&lease)
}

/// The seqs behind lease ids made by [`delivered`].
pub(crate) fn seqs(settle: &wire::Settle) -> Vec<u64> {
    settle
        .lease_ids
        .iter()
        .map(|lease| u64::from_be_bytes(lease[16..].try_into().unwrap()))
        .collect()
}

pub(crate) fn payloads(publish: &wire::Publish) -> Vec<&str> {
    publish.items.iter().map(|item| std::str::from_utf8(&item.payload).unwrap()).collect()
}

pub(crate) fn message(text: &str) -> Message {
    Message::new(text.to_owned())
}

/// Lets the client's task run until it has nothing to do. Needs paused time: the runtime moves on
/// only when all tasks wait.
pub(crate) async fn settle_down() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Encodes for payloads of typed tests.
pub(crate) fn bytes_of(message: &impl prost::Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Sends this process a signal, by its name. Every test of the process gets it.
#[cfg(unix)]
pub(crate) fn signal(name: &str) {
    // The shell has `kill` built in, whereas slim images lack the program.
    let sent = Command::new("sh")
        .args(["-c", &format!("kill -s {name} {}", std::process::id())])
        .status()
        .unwrap();
    assert!(sent.success());
}
