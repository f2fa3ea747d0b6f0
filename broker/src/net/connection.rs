//! One connection: a task that reads frames and one that writes them, over any transport. After a
//! protocol error the broker sends one ERROR and closes the connection.

use std::future::{Future, pending, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use qwerq_core::SessionId;
use qwerq_proto::mask::Reveal;
use qwerq_proto::{
    ErrorCode, Excerpt, Frame, FrameDecoder, FrameError, MAX_FRAME_BYTES,
    MAX_FRAME_BYTES_BEFORE_HELLO, Opcode, encode_frame, wire,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::accept::Accepted;
use crate::limits::{DRAIN_MIN, HEARTBEAT, HELLO_TIMEOUT, PROGRESS_BYTES, SILENCE, STALL_TIMEOUT};
use crate::metrics::Transport;
use crate::session::{Budget, Caller, Interface, MemoryPermit, Outbox};
use crate::shard::Command;
use crate::system::set_notsent_lowat;
use crate::tls::{self, Tls};
use crate::token::Principal;

use super::requests::Client;
use super::transport::{
    CloseReason, Disconnect, Sink, SocketSink, Source, StreamSink, StreamSource,
};
use super::{Shared, hello, requests, running_time, stopped, websocket};

/// The size of one read from the socket.
const READ_BYTES: usize = 128 << 10;

/// How often the reader reports to the shard that the connection is alive.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(1);

/// If the broker stops reading a connection for longer than this, it suspends the expiry of that
/// connection's leases.
const SHORT_WAIT: Duration = Duration::from_millis(100);

/// How often to check whether a stalled client holds memory that others need, and whether a token
/// has expired.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a peer may take to read the last frames.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves one client until either side ends it.
pub(super) async fn serve(
    accepted: Accepted,
    shared: Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
) {
    let Accepted { socket, address: peer, descriptor } = accepted;
    // Both ends batch their writes, so Nagle's algorithm would only add latency.
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!(%peer, %error, "TCP_NODELAY is not available");
    }
    set_notsent_lowat(&socket);
    let connection = shared.metrics.connected(Transport::Tcp);
    match &shared.tls {
        None => serve_plain(socket, &shared, stop, &peer.to_string()).await,
        // Boxed, so that the future of a plain connection stays small.
        Some(tls) => {
            Box::pin(serve_tls_or_plain(socket, tls, &shared, stop, &peer.to_string())).await
        }
    }
    drop((connection, descriptor));
}

/// Serves a client over plain TCP.
async fn serve_plain(
    socket: TcpStream,
    shared: &Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
    peer: &str,
) {
    let outbox = shared.new_outbox();
    outbox.set_socket(Some(socket.as_raw_fd()));
    let (read, write) = socket.into_split();
    run_session(
        StreamSource(read),
        SocketSink::new(write, &outbox),
        outbox,
        shared,
        stop,
        (peer, Interface::Protocol),
    )
    .await;
}

/// Serves a TLS client, or a plain one if TLS is optional.
async fn serve_tls_or_plain(
    socket: TcpStream,
    tls: &Tls,
    shared: &Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
    peer: &str,
) {
    let until = Instant::now() + HELLO_TIMEOUT;
    let error = match tls::is_spoken(&socket, until).await {
        Ok(true) => {
            let outbox = shared.new_outbox();
            outbox.set_socket(Some(socket.as_raw_fd()));
            match tls.accept(socket, until).await {
                Ok(stream) => {
                    let (read, write) = tokio::io::split(stream);
                    run_session(
                        StreamSource(read),
                        StreamSink(write),
                        outbox,
                        shared,
                        stop,
                        (peer, Interface::Protocol),
                    )
                    .await;
                }
                Err(error) => tracing::debug!(%peer, %error, "a TLS handshake failed"),
            }
            return;
        }
        Ok(false) if tls.is_optional() => return serve_plain(socket, shared, stop, peer).await,
        Ok(false) => ErrorCode::TlsRequired
            .with("this broker speaks TLS only; connect to qwerqs://HOST:PORT"),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => hello_timeout(),
        Err(_) => return,
    };
    shared.metrics.refused(&error);
    let mut frame = Vec::new();
    encode_frame(&mut frame, Opcode::Error, None, &error);
    let (read, write) = socket.into_split();
    let mut sink = StreamSink(write);

    // Ignore errors, because the peer may already be gone.
    let _ = timeout(FLUSH_TIMEOUT, sink.write(&frame, &|_| {})).await;
    sink.close(&CloseReason::Refused(error.name)).await;
    linger(&mut StreamSource(read)).await;
}

/// Builds the error for a client that sent no HELLO in time.
fn hello_timeout() -> wire::Error {
    ErrorCode::HelloTimeout.with("no HELLO arrived within 5 s")
}

/// Serves one client over a WebSocket whose handshake is done.
pub(crate) async fn serve_websocket(
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    socket: Option<RawFd>,
    peer: &str,
    shared: Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
) {
    let outbox = shared.new_outbox();
    outbox.set_socket(socket);
    let (source, sink) = websocket::transport(stream, &outbox);
    let connection = shared.metrics.connected(Transport::WebSocket);
    run_session(source, sink, outbox, &shared, stop, (peer, Interface::WebSocket)).await;
    drop(connection);
}

/// Serves the in-process connection of the startup configuration, which has admin permissions
/// without a token.
pub(crate) async fn serve_setup(stream: tokio::io::DuplexStream, shared: Arc<Shared>) {
    let (read, write) = tokio::io::split(stream);
    let stop = shared.draining.subscribe();
    run_session(
        StreamSource(read),
        StreamSink(write),
        shared.new_outbox(),
        &shared,
        stop,
        ("this process", Interface::Setup),
    )
    .await;
}

/// Runs a session over any transport: spawns the writer, performs the handshake, reads requests
/// until the connection ends, and then cleans up.
async fn run_session(
    mut source: impl Source,
    sink: impl Sink,
    outbox: Arc<Outbox>,
    shared: &Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
    (peer, interface): (&str, Interface),
) {
    // Set before the outbox is closed, so that the writer finds it.
    let close_reason = Arc::new(OnceLock::new());
    let session = shared.new_session();
    let writer = Writer { session, shared: Arc::clone(shared), outbox: Arc::clone(&outbox) };
    let mut writer = tokio::spawn(writer.run(sink, Arc::clone(&close_reason)));
    let mut buffer = BytesMut::new();
    let greeting = handshake(&mut source, &mut buffer, shared, session, peer, interface).await;
    let refused = match greeting {
        Ok(Handshake { request_id, principal, client, client_version, application, ack }) => {
            outbox.append(|out| encode_frame(out, Opcode::HelloAck, request_id, &ack));
            outbox.wake();
            let _entered = shared.connections.enter(session, peer, &client);
            let reveal = Reveal::of(&ack.features);
            let caller = Arc::new(Caller { principal, peer: peer.into(), interface, reveal });
            let dismissal = shared.calls.opened(session, Arc::clone(&outbox));
            let schema_events = ack.features.iter().any(|feature| feature == hello::SCHEMA_EVENTS);
            let any_node = hello::is_any_node(&ack);
            shared.send(Command::Opened {
                session,
                outbox: Arc::clone(&outbox),
                caller: Arc::clone(&caller),
                client: client.clone(),
                client_version,
                application,
                schema_events,
                any_node,
            });
            let mut reader = Reader {
                client: Client::new(session, caller, &client, &outbox),
                shared,
                outbox: &outbox,
                decoder: FrameDecoder::new(MAX_FRAME_BYTES),
                reported_alive: Instant::now(),
                partial: None,
                unhandled: Unhandled::default(),
            };
            let token_expiry = token_expiry(any_node, &reader.client.caller);
            let end = tokio::select! {
                end = reader.run(&mut source, buffer, stop) => end,
                error = token_expiry => Err(Disconnect::protocol(error)),
                // The peer is gone, or was disconnected because it does not read.
                _ = &mut writer => Err(Disconnect::Gone),
                () = last_calls_answered(&dismissal) => Err(Disconnect::Gone),
            };
            if let Err(Disconnect::Protocol(error)) = &end {
                tracing::debug!(%peer, code = error.name, message = error.message, "protocol error");
                reader.send_error(error);
            }

            shared.calls.closed(session, end.is_ok());
            shared.registry.forget_descriptions(session.0);
            let _ = close_reason.set(match &end {
                Ok(()) => CloseReason::Draining,
                Err(Disconnect::Gone) => CloseReason::Left,
                Err(Disconnect::Protocol(error)) => CloseReason::Refused(error.name.clone()),
            });

            // The shard closes the outbox after it has replied to all earlier requests.
            shared.send(Command::Closed { session, graceful: end.is_ok() });
            if dismissal.is_cancelled() {
                // The shard has forgotten this connection.
                outbox.close();
            }
            matches!(end, Err(Disconnect::Protocol(_)))
        }
        Err(ending) => {
            if let Disconnect::Protocol(error) = ending {
                shared.metrics.refused(&error);
                shared.record_refused_login(peer, interface, &error);
                outbox.append(|out| encode_frame(out, Opcode::Error, None, &*error));
                let _ = close_reason.set(CloseReason::Refused(error.name));
            }
            outbox.close();
            true
        }
    };

    // The writer ends by itself when the outbox is drained or the socket gone, unless the peer does
    // not read.
    if !writer.is_finished() && timeout(FLUSH_TIMEOUT, &mut writer).await.is_err() {
        writer.abort();
    }

    if refused {
        linger(&mut source).await;
    }
}

/// Completes when a connection that a handover has dismissed has had time to send its last calls.
/// Clients leave sooner, once their calls are answered.
async fn last_calls_answered(dismissal: &CancellationToken) {
    dismissal.cancelled().await;
    sleep(DRAIN_MIN).await;
}

/// Drains the socket for a moment. Closing it with unread bytes sends a TCP reset, and the peer
/// would lose the error.
async fn linger(source: &mut impl Source) {
    const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
    // The connection ends in any case.
    let _ = timeout(LINGER_TIMEOUT, source.discard(1 << 20)).await;
}

/// Completes when the token of an `any-node` client expires or is revoked. The shard closes the
/// other connections, but a follower's shard does not know this one's token.
fn token_expiry(
    any_node: bool,
    caller: &Arc<Caller>,
) -> Pin<Box<dyn Future<Output = wire::Error> + Send>> {
    if !any_node {
        // A box of size zero does not allocate.
        return Box::pin(pending());
    }
    let caller = Arc::clone(caller);
    Box::pin(async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = caller.principal.check() {
                return error;
            }
        }
    })
}

/// The result of an accepted HELLO.
struct Handshake {
    request_id: Option<u32>,
    principal: Principal,
    /// The name that the client reported.
    client: Excerpt,
    client_version: Excerpt,
    application: Excerpt,
    ack: wire::HelloAck,
}

/// Reads the HELLO frame, authenticates the client, and builds the HELLO_ACK.
async fn handshake(
    source: &mut impl Source,
    buffer: &mut BytesMut,
    shared: &Shared,
    session: SessionId,
    peer: &str,
    interface: Interface,
) -> Result<Handshake, Disconnect> {
    let decoder = FrameDecoder::new(MAX_FRAME_BYTES_BEFORE_HELLO);
    let first = async {
        loop {
            if let Some(frame) =
                decoder.decode(buffer).map_err(|error| Disconnect::protocol(frame_error(&error)))?
            {
                return Ok(frame);
            }
            source.read(buffer).await?;
        }
    };
    let Some(frame) = running_time::timeout(HELLO_TIMEOUT, first).await else {
        return Err(Disconnect::protocol(hello_timeout()));
    };

    let Frame { opcode, request_id, payload } = frame?;
    if opcode != Opcode::Hello as u8 {
        let text = format!("the first frame must be HELLO (0x40), and this one is {opcode:#04x}");
        return Err(Disconnect::protocol(ErrorCode::HelloRequired.with(text)));
    }

    let hello = wire::Hello::decode(payload).map_err(|error| {
        Disconnect::protocol(
            ErrorCode::MalformedMessage
                .with(format!("HELLO does not decode as qwerq.v1.Hello: {error}")),
        )
    })?;
    let address = peer.parse().ok().map(|peer: SocketAddr| peer.ip());
    let is_wrong_token = |error: &wire::Error| {
        error.known_code() == Some(ErrorCode::Unauthorized) && !hello.token.is_empty()
    };
    if let Some(cluster) = shared.cluster.as_ref().filter(|_| !hello::is_for_any_node(&hello)) {
        Box::pin(cluster.await_leader()).await;
    }

    let mut checked = hello::check(shared, session, &hello, interface);
    if checked.as_ref().is_err_and(is_wrong_token) {
        checked = Box::pin(shared.learn_tokens(address))
            .await
            .and_then(|()| hello::check(shared, session, &hello, interface));
    }

    let (principal, ack) = match checked {
        Ok(checked) => checked,
        Err(error) => {
            if is_wrong_token(&error) {
                shared.tokens.refuse(address).await;
            }
            return Err(Disconnect::protocol(error));
        }
    };
    let wire::Hello { client_name, client_version, client_language, .. } = &hello;
    tracing::debug!(
        session = ack.session,
        client_name,
        client_version,
        client_language,
        "a client has connected"
    );
    Ok(Handshake {
        request_id,
        principal,
        client: hello.client_name.into(),
        client_version: hello.client_version.into(),
        application: hello.application.into(),
        ack,
    })
}

/// The reading side of a connection after its handshake.
struct Reader<'a> {
    client: Client,
    shared: &'a Arc<Shared>,
    outbox: &'a Arc<Outbox>,
    decoder: FrameDecoder,
    /// When the reader last reported to the shard that the connection is alive.
    reported_alive: Instant,
    /// The large frame that is being read.
    partial: Option<PartialFrame>,
    /// Backpressure for all requests except publishes, which have a window.
    unhandled: Unhandled,
}

/// Counts the requests that the shard has not handled yet, so that a fast client cannot fill the
/// memory with them.
#[derive(Default)]
struct Unhandled {
    requests: usize,
    bytes: usize,
    /// Completes when the shard has handled all requests before the last mark.
    mark: Option<oneshot::Receiver<()>>,
}

impl Unhandled {
    /// The number of requests, and below their total size, between two marks.
    const REQUESTS: usize = 4_096;
    const BYTES: usize = 1 << 20;

    /// Counts a frame. Returns whether the next mark is due.
    fn sent(&mut self, frame: &Frame) -> bool {
        if frame.opcode != Opcode::Publish as u8 {
            self.requests += 1;
            self.bytes += frame.payload.len();
        }
        self.requests >= Unhandled::REQUESTS || self.bytes >= Unhandled::BYTES
    }
}

/// A large frame that is being read.
struct PartialFrame {
    /// The memory that is reserved for the whole frame.
    reserved: MemoryPermit,
    /// When the frame last made progress, and how many bytes had arrived by then.
    moved: (Instant, usize),
}

impl Reader<'_> {
    /// Reads and handles requests until the connection ends. Returns `Ok` if the broker closed it
    /// for a graceful shutdown.
    async fn run(
        &mut self,
        source: &mut impl Source,
        mut buffer: BytesMut,
        mut stop: watch::Receiver<Option<Instant>>,
    ) -> Result<(), Disconnect> {
        let mut draining = None;
        loop {
            // The clock is read once for all frames of one read.
            let now = Instant::now();
            let mut was_large = false;
            while let Some(frame) = self
                .decoder
                .decode(&mut buffer)
                .map_err(|error| Disconnect::protocol(frame_error(&error)))?
            {
                let reserved = self.partial.take().map(|partial| partial.reserved);
                was_large |= reserved.is_some();
                let needs_mark = self.unhandled.sent(&frame);
                let handled =
                    requests::handle(self.shared, &self.client, frame, reserved, now.into_std());
                self.pause_reading(handled).await?.map_err(Disconnect::protocol)?;
                if needs_mark {
                    self.let_shard_catch_up().await?;
                }
            }

            if was_large {
                // Frees the buffer of the large frame.
                buffer = BytesMut::from(&buffer[..]);
            }
            self.report_alive(now);
            if self.outbox.is_backed_up() {
                self.pause_reading(self.outbox.until_read()).await?;
            }

            let missing = self.decoder.missing(&buffer);
            // A header alone reserves no memory: the client must send a part of the frame first.
            if missing > READ_BYTES
                && self.partial.is_none()
                && buffer.len() as u64 >= PROGRESS_BYTES
            {
                let whole = (buffer.len() + missing) as u64;
                let reserved = self.pause_reading(self.shared.budget.requests.take(whole)).await?;
                self.partial =
                    Some(PartialFrame { reserved, moved: (Instant::now(), buffer.len()) });
            }

            // Reserving more than a large frame lacks would copy the frame when it is almost complete.
            buffer.reserve(if self.partial.is_some() { missing } else { READ_BYTES });
            let drain_end = draining;
            let read = async {
                let read = read_more(source, &mut buffer, &mut self.partial, &self.shared.budget);
                match drain_end {
                    Some(until) => timeout_at(until, read).await.ok(),
                    None => running_time::timeout(SILENCE, read).await,
                }
            };
            let got = tokio::select! {
                biased;
                got = read => got,
                until = stopped(&mut stop), if draining.is_none() => {
                    draining = Some(until);
                    self.outbox.append(|out| {
                        let goaway = wire::GoAway { reason: "the broker is shutting down".to_owned(), leader: String::new() };
                        encode_frame(out, Opcode::GoAway, None, &goaway);
                    });
                    self.outbox.wake();
                    continue;
                }
            };
            match got {
                Some(read) => read?,
                None if draining.is_some() => return Ok(()),
                None => {
                    let text = format!(
                        "no data received for {} s; send a heartbeat every {} s",
                        SILENCE.as_secs(),
                        HEARTBEAT.as_secs()
                    );
                    return Err(Disconnect::protocol(ErrorCode::HeartbeatLost.with(text)));
                }
            }
        }
    }

    /// Waits until the shard reaches the last mark, and sets the next one.
    async fn let_shard_catch_up(&mut self) -> Result<(), Disconnect> {
        let (passed, mark) = oneshot::channel();
        let last = std::mem::replace(
            &mut self.unhandled,
            Unhandled { mark: Some(mark), ..Unhandled::default() },
        )
        .mark;
        self.shared.send(Command::Mark(Some(self.client.session), passed));
        if let Some(last) = last {
            // The shard drops the sender when it reaches the mark, and when it ends.
            let _ = self.pause_reading(last).await?;
        }
        Ok(())
    }

    /// Stops reading until `wait` completes. Heartbeats cannot arrive meanwhile, so the client's
    /// leases do not expire, and it times out only if it does not read either.
    async fn pause_reading<T>(&self, wait: impl Future<Output = T>) -> Result<T, Disconnect> {
        let mut wait = pin!(wait);
        // Most futures are ready at once, and need no timer.
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(wait.as_mut().poll(context))).await
        {
            return Ok(done);
        }
        if let Ok(done) = timeout(SHORT_WAIT, &mut wait).await {
            return Ok(done);
        }

        self.shared.send(Command::ReadsPaused(self.client.session));
        let done = loop {
            match running_time::timeout(LIVENESS_INTERVAL, &mut wait).await {
                Some(done) => break Ok(done),
                None if self.outbox.is_stalled(SILENCE) => {
                    let text =
                        format!("the client has not read its replies for {} s", SILENCE.as_secs());
                    break Err(Disconnect::protocol(ErrorCode::HeartbeatLost.with(text)));
                }
                None => {}
            }
        };
        self.shared.send(Command::ReadsResumed(self.client.session));
        done
    }

    /// Reports to the shard that the connection is alive, at a limited rate. The shard would not
    /// notice a connection that only makes calls.
    fn report_alive(&mut self, now: Instant) {
        if now.duration_since(self.reported_alive) >= LIVENESS_INTERVAL {
            self.reported_alive = now;
            self.shared.send(Command::Heartbeat(self.client.session));
        }
    }

    /// Sends a connection-level ERROR after all pending replies.
    fn send_error(&self, error: &wire::Error) {
        let mut frames = Vec::new();
        encode_frame(&mut frames, Opcode::Error, None, error);
        self.shared.send(Command::Reply { session: self.client.session, frames });
    }
}

/// Converts a framing error to the error that the client receives.
fn frame_error(error: &FrameError) -> wire::Error {
    let detailed = error.code().with(error.to_string());
    match error {
        FrameError::TooLarge { length, limit, .. } => {
            detailed.detail("bytes", length).detail("limit", limit)
        }
        _ => detailed,
    }
}

/// Reads more bytes. It fails if a large frame stalls while others wait for its memory.
async fn read_more(
    source: &mut impl Source,
    buffer: &mut BytesMut,
    partial: &mut Option<PartialFrame>,
    budget: &Budget,
) -> Result<(), Disconnect> {
    let Some(partial) = partial else { return source.read(buffer).await };
    loop {
        if (buffer.len() - partial.moved.1) as u64 >= PROGRESS_BYTES {
            partial.moved = (Instant::now(), buffer.len());
        }
        if partial.moved.0.elapsed() >= STALL_TIMEOUT && budget.requests.is_wanted() {
            let text = format!(
                "a frame stalled after {} bytes while other connections were waiting for memory",
                buffer.len()
            );
            return Err(Disconnect::protocol(ErrorCode::HeartbeatLost.with(text)));
        }
        if let Ok(read) = timeout(CHECK_INTERVAL, source.read(buffer)).await {
            return read;
        }
    }
}

/// The writing side of a connection.
struct Writer {
    session: SessionId,
    shared: Arc<Shared>,
    outbox: Arc<Outbox>,
}

impl Writer {
    /// Writes the frames of the outbox, and a heartbeat when it is idle.
    async fn run(self, mut sink: impl Sink, close_reason: Arc<OnceLock<CloseReason>>) {
        /// A buffer that grew beyond this is not kept.
        const KEEP_BYTES: usize = 512 << 10;
        let mut heartbeat = Vec::new();
        encode_frame(&mut heartbeat, Opcode::Heartbeat, None, &wire::Heartbeat {});
        let mut spare = Vec::new();
        let mut last_sent = Instant::now();
        loop {
            let taken =
                timeout_at(last_sent + HEARTBEAT, self.outbox.take(std::mem::take(&mut spare)))
                    .await;
            let (frames, wrote) = match taken {
                Ok(Some(frames)) => (frames, true),
                Ok(None) => break,
                Err(_) => {
                    if let Err(later) = self.outbox.begin_heartbeat(last_sent) {
                        last_sent = later;
                        continue;
                    }
                    self.outbox.shrink();
                    (heartbeat.clone(), false)
                }
            };
            if self.write(&mut sink, &frames, wrote).await.is_err() {
                // The write may have stopped within a frame, so the client would misread a close
                // frame.
                return;
            }

            // A pong of the transport does not count as a heartbeat.
            if !frames.is_empty() {
                last_sent = Instant::now();
            }
            if frames.capacity() <= KEEP_BYTES {
                spare = frames;
            }
        }
        sink.close(close_reason.get().unwrap_or(&CloseReason::Left)).await;
    }

    /// Writes `frames`. `taken` is true if they come from the outbox. Fails if this node has lost
    /// its leadership, or if the client does not read while others need the memory.
    async fn write(&self, sink: &mut impl Sink, frames: &[u8], taken: bool) -> io::Result<()> {
        let wrote = |bytes| {
            if taken && self.outbox.wrote(bytes) {
                self.shared.send(Command::Heartbeat(self.session));
            }
        };
        let mut write = pin!(sink.write(frames, &wrote));
        loop {
            if let Ok(written) = timeout(CHECK_INTERVAL, self.outbox.fenced(write.as_mut())).await {
                if !taken {
                    self.outbox.end_heartbeat();
                }
                return written.unwrap_or_else(|| Err(io::ErrorKind::ConnectionAborted.into()));
            }
            if self.outbox.should_disconnect() {
                tracing::warn!(
                    session = self.session.0,
                    "a client is not reading and other connections need the memory; closing its \
                     connection"
                );
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.outbox.discard();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::*;
    use crate::limits::DRAIN;

    fn shared() -> (Arc<Shared>, Receiver<Command>) {
        let (commands, inbox) = channel();
        (
            Arc::new(Shared::in_tests(
                crate::Config::in_tests(std::path::Path::new("nowhere")),
                commands,
            )),
            inbox,
        )
    }

    async fn next(client: &mut DuplexStream, buffer: &mut BytesMut) -> Option<Frame> {
        let decoder = FrameDecoder::new(MAX_FRAME_BYTES);
        loop {
            if let Some(frame) = decoder.decode(buffer).expect("frames") {
                return Some(frame);
            }
            if client.read_buf(buffer).await.expect("a pipe") == 0 {
                return None;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_gets_heartbeats_and_is_disconnected_after_two_intervals() {
        let (shared, inbox) = shared();
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let (read, write) = tokio::io::split(server);
        let (_running, stop) = watch::channel(None);
        let served = tokio::spawn(async move {
            run_session(
                StreamSource(read),
                StreamSink(write),
                Arc::default(),
                &shared,
                stop,
                ("a test", Interface::Protocol),
            )
            .await
        });
        let mut hello = Vec::new();
        encode_frame(
            &mut hello,
            Opcode::Hello,
            Some(5),
            &wire::Hello { min_protocol: 1, max_protocol: 1, ..wire::Hello::default() },
        );
        client.write_all(&hello).await.expect("a pipe");
        let mut buffer = BytesMut::new();
        let ack = next(&mut client, &mut buffer).await.expect("HELLO_ACK");
        assert_eq!((ack.opcode, ack.request_id), (Opcode::HelloAck as u8, Some(5)));

        let greeted = Instant::now();
        let beat = next(&mut client, &mut buffer).await.expect("a heartbeat");
        assert_eq!(
            (beat.opcode, greeted.elapsed().as_secs()),
            (Opcode::Heartbeat as u8, HEARTBEAT.as_secs())
        );

        served.await.expect("the connection ends");
        assert!(
            (SILENCE..SILENCE + FLUSH_TIMEOUT + Duration::from_secs(2))
                .contains(&greeted.elapsed()),
            "{:?}",
            greeted.elapsed()
        );
        assert!(matches!(inbox.recv(), Ok(Command::Opened { .. })));

        let Ok(Command::Reply { frames, .. }) = inbox.recv() else {
            panic!("the error goes behind earlier replies")
        };
        let error = wire::Error::decode(&frames[6..]).expect("an ERROR");
        assert_eq!(error.name, "heartbeat-lost");
        assert!(matches!(inbox.recv(), Ok(Command::Closed { graceful: false, .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_sends_goaway_and_closes_the_connection_at_the_deadline() {
        let (shared, inbox) = shared();
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let (read, write) = tokio::io::split(server);
        let (stopping, stop) = watch::channel(None);
        let served = tokio::spawn(async move {
            run_session(
                StreamSource(read),
                StreamSink(write),
                Arc::default(),
                &shared,
                stop,
                ("a test", Interface::Protocol),
            )
            .await
        });
        let mut hello = Vec::new();
        encode_frame(
            &mut hello,
            Opcode::Hello,
            Some(5),
            &wire::Hello { min_protocol: 1, max_protocol: 1, ..wire::Hello::default() },
        );
        client.write_all(&hello).await.expect("a pipe");
        let mut buffer = BytesMut::new();
        next(&mut client, &mut buffer).await.expect("HELLO_ACK");
        let told = Instant::now();
        stopping.send_replace(Some(told + DRAIN));
        let goaway = next(&mut client, &mut buffer).await.expect("GOAWAY");
        assert_eq!((goaway.opcode, told.elapsed().as_secs()), (Opcode::GoAway as u8, 0));

        served.await.expect("the connection ends");
        // The test has no shard, which would close the outbox.
        assert_eq!(told.elapsed().as_secs(), (DRAIN + FLUSH_TIMEOUT).as_secs());
        assert!(matches!(inbox.recv(), Ok(Command::Opened { .. })));
        assert!(matches!(inbox.recv(), Ok(Command::Closed { graceful: true, .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_without_hello_times_out_after_five_seconds() {
        let (shared, inbox) = shared();
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let (read, write) = tokio::io::split(server);
        let (_running, stop) = watch::channel(None);
        let served = tokio::spawn(async move {
            run_session(
                StreamSource(read),
                StreamSink(write),
                Arc::default(),
                &shared,
                stop,
                ("a test", Interface::Protocol),
            )
            .await
        });
        let connected = Instant::now();
        let frame = next(&mut client, &mut BytesMut::new()).await.expect("an ERROR");
        assert_eq!(wire::Error::decode(frame.payload).expect("an ERROR").name, "hello-timeout");
        assert_eq!(connected.elapsed().as_secs(), HELLO_TIMEOUT.as_secs());

        drop(client);
        served.await.expect("the connection ends");
        assert!(inbox.try_recv().is_err(), "the shard never hears of it");
    }

    /// Connects a client and completes the handshake. Returns the client's stream and read buffer.
    async fn greeted(shared: &Arc<Shared>) -> (DuplexStream, BytesMut) {
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let (read, write) = tokio::io::split(server);
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            let (_running, stop) = watch::channel(None);
            run_session(
                StreamSource(read),
                StreamSink(write),
                shared.new_outbox(),
                &shared,
                stop,
                ("a test", Interface::Protocol),
            )
            .await;
        });
        let mut hello = Vec::new();
        encode_frame(
            &mut hello,
            Opcode::Hello,
            Some(5),
            &wire::Hello { min_protocol: 1, max_protocol: 1, ..wire::Hello::default() },
        );
        client.write_all(&hello).await.expect("a pipe");
        let mut buffer = BytesMut::new();
        next(&mut client, &mut buffer).await.expect("HELLO_ACK");
        (client, buffer)
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_may_wait_closes_the_connection_without_a_request_id() {
        let fetch = wire::Fetch { wait_ms: 1, ..wire::Fetch::default() }.encode_to_vec();
        let others = [
            Opcode::Call,
            Opcode::ClusterChange,
            Opcode::Explain,
            Opcode::LaneList,
            Opcode::CancelDelayed,
            Opcode::Backup,
            Opcode::Find,
            Opcode::MessageStatus,
        ];
        for (opcode, payload) in
            others.map(|opcode| (opcode, Vec::new())).into_iter().chain([(Opcode::Fetch, fetch)])
        {
            let (shared, inbox) = shared();
            let (mut client, mut buffer) = greeted(&shared).await;
            let mut frame = Vec::new();
            qwerq_proto::encode_payload_frame(&mut frame, opcode, None, &payload);
            client.write_all(&frame).await.expect("a pipe");
            while next(&mut client, &mut buffer).await.is_some() {}
            let reply = inbox.try_iter().find_map(|command| {
                if let Command::Reply { frames, .. } = command { Some(frames) } else { None }
            });
            let error =
                wire::Error::decode(&reply.expect("a reply")[qwerq_proto::FRAME_HEADER_BYTES..])
                    .expect("an ERROR");
            assert_eq!(error.name, "correlation-required", "{}", opcode.name());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_publish_waiting_for_memory_does_not_time_out_its_connection() {
        let (shared, inbox) = shared();
        let (mut client, _) = greeted(&shared).await;
        let others = shared.budget.requests.take(1 << 40).await;
        let publish = |bytes: usize| {
            let item = wire::PublishItem {
                payload: vec![7; bytes].into(),
                ..wire::PublishItem::default()
            };
            let mut frame = Vec::new();
            let publish = wire::Publish {
                queue: "orders".to_owned(),
                items: vec![item],
                ..wire::Publish::default()
            };
            encode_frame(&mut frame, Opcode::Publish, None, &publish);
            frame
        };
        client.write_all(&publish(100)).await.expect("a pipe");
        let sending =
            tokio::spawn(async move { client.write_all(&publish(1 << 20)).await.map(|()| client) });
        tokio::time::sleep(2 * SILENCE).await;
        assert!(matches!(inbox.try_recv(), Ok(Command::Opened { .. })));
        assert!(matches!(inbox.try_recv(), Ok(Command::Publish(_))), "a small one never waits");
        assert!(
            matches!(inbox.try_recv(), Ok(Command::ReadsPaused(_))),
            "leases do not run out meanwhile"
        );
        assert!(inbox.try_recv().is_err() && !sending.is_finished());

        drop(others);
        let _client = sending.await.expect("it runs").expect("it is read");
        tokio::time::sleep(Duration::from_millis(1)).await;
        let mut heard =
            inbox.try_iter().filter(|command| !matches!(command, Command::Heartbeat(_)));
        assert!(matches!(heard.next(), Some(Command::ReadsResumed(_))));
        assert!(matches!(heard.next(), Some(Command::Publish(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_frame_releases_its_memory_to_other_connections() {
        let (shared, _inbox) = shared();
        let (mut client, mut buffer) = greeted(&shared).await;
        let mut frame = Vec::new();
        qwerq_proto::encode_header(&mut frame, Opcode::Publish, None, MAX_FRAME_BYTES as usize);
        // Send only the start of the frame.
        frame.resize(100 << 10, 0);
        client.write_all(&frame).await.expect("a pipe");
        tokio::time::sleep(STALL_TIMEOUT).await;
        // Now another connection needs the memory.
        let _room = shared.budget.requests.take(1 << 40).await;
        let error = next(&mut client, &mut buffer).await;
        assert!(
            error.is_none_or(|frame| frame.opcode == Opcode::Heartbeat as u8),
            "nobody plays the shard, which passes the error on"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_is_disconnected_when_memory_is_short() {
        let (shared, inbox) = shared();
        let (mut client, _) = greeted(&shared).await;
        let Ok(Command::Opened { outbox, .. }) = inbox.recv() else {
            panic!("a connection opens first")
        };
        outbox.append(|out| out.resize(1 << 20, 0));
        outbox.wake();
        tokio::time::sleep(2 * STALL_TIMEOUT).await;
        assert!(inbox.try_recv().is_err(), "it may take its time while nobody needs the memory");
        shared.budget.answers.add(1 << 40);
        tokio::time::sleep(2 * CHECK_INTERVAL).await;
        assert!(matches!(inbox.try_recv(), Ok(Command::Closed { graceful: false, .. })));
        // The unread frames have been discarded.
        assert_eq!(outbox.waiting_bytes(), 0);
        let _ = client.shutdown().await;
    }
}
