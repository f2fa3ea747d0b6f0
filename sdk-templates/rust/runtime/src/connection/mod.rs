//! The connection task, which connects, drives a session over the socket and reconnects until the
//! client closes. `session` handles frames, and `transport` opens the socket.

pub(crate) mod backoff;
mod probes;

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BytesMut;
use prost::Message as _;
use qwerq_proto::secret::hidden_in_address;
use qwerq_proto::{
    ErrorCode, FrameDecoder, MAX_FRAME_BYTES, MAX_FRAME_BYTES_BEFORE_HELLO, Opcode,
    PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, encode_frame, wire,
};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use crate::connection::backoff::{Backoff, jitter};
use crate::error::{ConnectError, Error, Refusal};
use crate::session::reconnect::Resumable;
use crate::session::{Agreed, Exit, Session};
use crate::shared::Shared;
use crate::shared::shutdown::CONFIRM_LIMIT;
use crate::shared::state::ConnectionState;
use crate::transport::addresses::Route;
use crate::transport::dial::Stream;
use crate::transport::{socket, tls};

/// The buffer space to reserve before a read.
const READ_BYTES: usize = 64 * 1024;

/// The maximum number of consecutive reads before writing.
const READS_MAX: usize = 8;

/// The heartbeat interval when the broker states none.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(10);

/// The `heartbeat_ms` of an in-memory broker. Its connection cannot fail, and must not time out
/// when a test advances the clock.
pub(crate) const NO_HEARTBEAT: u32 = u32::MAX;

/// How long the first connection waits for a cluster that has no leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest and the longest wait between two attempts to reach a broker that is not there yet.
const ABSENT_PAUSE_FIRST: Duration = Duration::from_millis(25);
const ABSENT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The retry delay when a leaderless node does not suggest one.
const ELECTION_PAUSE: Duration = Duration::from_millis(250);

/// The maximum reconnect delay while the client is closing.
const CLOSING_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The maximum reconnect delay while the client has leases to claim.
const CLAIM_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long into an outage confirmed settlements and extensions wait for a connection.
const OFFLINE_WAIT: Duration = Duration::from_secs(10);

/// For this long after it has lost its leader, the client waits at most [`FAILOVER_PAUSE_MAX`].
const FAILOVER: Duration = Duration::from_secs(3);
const FAILOVER_PAUSE_MAX: Duration = Duration::from_millis(100);

/// How often an outage is logged.
const OUTAGE_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum retry delay during a leader election.
const ELECTION_PAUSE_MAX: Duration = Duration::from_millis(500);

/// How long to wait for a node before trying others. A suspended node accepts connections but never
/// replies.
const SOON: Duration = Duration::from_secs(1);

/// How often to probe for a new leader while the current one is unresponsive.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// How often the client polls its socket during runtime shutdown.
const LAST_WORDS_PAUSE: Duration = Duration::from_micros(200);

/// Features requested in HELLO; see docs/reference/protocol.md.
const CLUSTER: &str = "cluster";
const ANY_NODE: &str = "any-node";

/// A stream that has completed the handshake.
struct Link {
    address: String,
    stream: Box<dyn Stream>,
    input: BytesMut,
    agreed: Agreed,
}

/// Connects for the first time and leaves the task running.
pub(crate) async fn start(shared: Arc<Shared>) -> Result<(), Error> {
    let until = Instant::now() + shared.settings.wait;
    let election_until = until.max(Instant::now() + ELECTION_TIMEOUT);
    let mut absent_pause = ABSENT_PAUSE_FIRST;
    let link = loop {
        let unconnected = match connect(&shared, None).await {
            Ok(link) => break link,
            Err(unconnected) => unconnected,
        };
        let (pause, until) = match unconnected {
            Unconnected { electing: Some(pause), .. } => (pause + jitter(pause), election_until),
            Unconnected { error: Error::Connect(ref connect), .. }
                if !tls::is_final(&connect.source) =>
            {
                absent_pause = (absent_pause * 2).min(ABSENT_PAUSE_MAX);
                // The last attempt is made when the time is over.
                let left = until.saturating_duration_since(Instant::now());
                (if left.is_zero() { ABSENT_PAUSE_MAX } else { absent_pause.min(left) }, until)
            }
            // The error is permanent, so do not retry.
            Unconnected { error, .. } => return Err(error),
        };
        if Instant::now() + pause > until {
            return Err(unconnected.error);
        }
        shared.log.warn(format_args!("waiting for the broker: {}", unconnected.error));
        tokio::time::sleep(pause).await;
    };
    spawn(shared, link);
    Ok(())
}

/// Spawns the connection task.
///
/// This must not be async or inlined into an async function. rustc compiles async bodies in the
/// crate that awaits them, so every program would recompile the task's loop at its own optimization
/// level.
#[inline(never)]
fn spawn(shared: Arc<Shared>, link: Link) {
    let connection =
        Connection::new(Arc::clone(&shared), Resumable::default(), link, Instant::now());
    tokio::spawn(run(Task {
        shared,
        connection: Some(connection),
        resumable: Resumable::default(),
        has_ended: false,
    }));
}

/// The state of the connection task. Runtime shutdown can drop it at any `await`, or before its
/// first poll.
struct Task {
    shared: Arc<Shared>,
    connection: Option<Connection>,
    /// Work that is pending while disconnected.
    resumable: Resumable,
    /// Whether the task ran to completion.
    has_ended: bool,
}

impl Drop for Task {
    fn drop(&mut self) {
        if !self.has_ended {
            let may_have_lost = self.connection.take().is_some_and(Connection::flush_blocking);
            self.resumable.take_orders(&self.shared);
            if may_have_lost || self.resumable.has_unsent_work() {
                self.shared.log.warn(format_args!(
                    "the runtime ended before the broker had confirmed the last publishes and \
                     settlements, so they may be lost; call `client.close().await` before the \
                     program ends"
                ));
            }
            std::mem::take(&mut self.resumable).fail(&self.shared, &Error::Closed);
            self.shared.lose_runtime();
        }
        self.shared.log.finish();
        self.shared.connection.send_replace(ConnectionState::Closed);
    }
}

async fn run(mut task: Task) {
    serve(&mut task).await;
    task.has_ended = true;
    drop(task);
}

/// Runs one connection after another until the client is closed.
async fn serve(task: &mut Task) {
    let shared = &task.shared;
    let mut backoff = Backoff::new(shared.settings.reconnect);
    while let Some(connection) = &mut task.connection {
        let began = Instant::now();
        // The previous leader is the most likely next leader.
        let last = connection.address.clone();
        shared.connection.send_replace(ConnectionState::Connected);
        let mut search = None;
        let mut successor = None;
        let ended = std::future::poll_fn(|cx| {
            if let Poll::Ready(ended) = connection.poll(cx) {
                return Poll::Ready(ended);
            }
            let Some(others) = connection.session.successors() else {
                search = None;
                return Poll::Pending;
            };
            let search = search.get_or_insert_with(|| {
                let others = elsewhere(&shared.settings.addresses.0, &last, others);
                Box::pin(find_successor(Arc::clone(shared), others))
            });
            successor = Some(ready!(search.as_mut().poll(cx)));
            Poll::Ready(Err(lost("the node stopped responding and another node is now the leader")))
        });
        let ended = ended.await;
        let mut connection = task.connection.take().expect("the loop runs while there is one");
        let leader = match ended {
            Ok(Exit::Closed) => {
                connection.session.closed();
                Resumable::default().fail(shared, &Error::Closed);
                // Everything is confirmed, so a failed socket shutdown loses nothing.
                let _ = connection.stream.shutdown().await;
                return;
            }
            Ok(Exit::Unconfirmed) => {
                shared.log.warn(format_args!(
                    "the client is closed, and the broker did not confirm everything in time"
                ));
                let mut resumable = connection.session.lost(Instant::now());
                if let Some(shutdown) = &mut resumable.shutdown {
                    shutdown.lose();
                }
                resumable.fail(shared, &Error::Closed);
                return;
            }
            Ok(Exit::GoAway { leader }) => leader,
            Err(Lost(why)) => {
                shared.log.warn(format_args!("the connection to the broker is lost: {why}"));
                None
            }
        };
        shared.connection.send_replace(ConnectionState::Reconnecting);
        let agreed = connection.session.agreed;
        task.resumable = connection.session.lost(Instant::now());
        drop(connection.stream);
        backoff.connected_for(began.elapsed());

        // A node holds a HELLO during an election, so the client need not wait for its end.
        backoff.skip_next_delay();
        let failover = if agreed.cluster { FAILOVER } else { Duration::ZERO };
        let link = match successor {
            Some(successor) => Ok(successor),
            None => {
                reconnect(
                    shared,
                    &mut task.resumable,
                    &mut backoff,
                    leader.as_deref().unwrap_or(&last),
                    Instant::now() + failover,
                )
                .await
            }
        };
        let resumable = std::mem::take(&mut task.resumable);
        match link {
            Ok(link) => {
                task.connection =
                    Some(Connection::new(Arc::clone(shared), resumable, link, Instant::now()))
            }
            Err(error) => resumable.fail(shared, &error),
        }
    }
}

/// Returns the addresses of the other nodes.
///
/// Advertised addresses (`told`) may be unreachable from outside the cluster's network, so a client
/// connected through a seed also tries its other `seeds`. A client connected through an advertised
/// address skips them, because one could be an alias of the current node.
fn elsewhere(seeds: &[String], here: &str, told: &[String]) -> Vec<String> {
    let own = if seeds.iter().any(|seed| seed == here) { seeds } else { &[] };
    let mut others: Vec<String> = Vec::new();
    for address in own.iter().chain(told) {
        if address != here && !others.contains(address) {
            others.push(address.clone());
        }
    }
    others
}

/// Probes the other nodes while the leader is unresponsive. Only a new leader accepts the
/// connection.
async fn find_successor(shared: Arc<Shared>, others: Vec<String>) -> Link {
    loop {
        tokio::time::sleep(LOOK_AGAIN).await;
        let mut attempts = JoinSet::new();
        for address in &others {
            let shared = Arc::clone(&shared);
            let address = address.clone();
            attempts.spawn(async move { connect_to(&shared, &address, SOON).await.ok() });
        }
        while let Some(attempt) = attempts.join_next().await {
            if let Ok(Some(link)) = attempt {
                return link;
            }
        }
    }
}

/// Reconnects. Fails if the client closes, is refused or runs out of attempts.
async fn reconnect(
    shared: &Arc<Shared>,
    resumable: &mut Resumable,
    backoff: &mut Backoff,
    leader: &str,
    failover_until: Instant,
) -> Result<Link, Error> {
    let mut last = Unconnected {
        error: Error::Disconnected { maybe_stored: false },
        electing: None,
        is_slow: false,
        is_outage: false,
    };
    let lost_at = Instant::now();
    // Many attempts fail during an ordinary failover.
    let mut log_at = failover_until;
    loop {
        if lost_at.elapsed() >= OFFLINE_WAIT
            && let Some(carried) = &resumable.carried
        {
            carried.leases.fail_waiters();
        }
        resumable.fail_late_publishes(shared, Instant::now());
        let next = if last.is_outage { backoff.next_in_outage() } else { backoff.next() };
        let Some(mut pause) = next else {
            return Err(last.error);
        };

        if let Some(electing) = last.electing {
            // The cluster is reachable and elections are short, so retry soon.
            pause = pause.clamp(electing, ELECTION_PAUSE_MAX.max(electing)) + jitter(electing);
        }
        if Instant::now() < failover_until && !pause.is_zero() {
            pause = pause.min(FAILOVER_PAUSE_MAX);
            backoff.refund();
        } else if resumable.has_claims() && !backoff.is_limited() {
            // With limited attempts, shorter delays would make the client give up sooner.
            pause = pause.min(CLAIM_PAUSE_MAX);
        }

        if resumable.shutdown.is_some() {
            // Retry quickly, because the shutdown deadline is near.
            pause = pause.min(CLOSING_PAUSE_MAX);
        }
        let attempt = async {
            tokio::time::sleep(pause).await;
            match shared.settings.reconnect {
                Some(_) => connect(shared, Some(leader)).await,
                None => probes::connect_with_probes(shared, leader).await,
            }
        };
        tokio::select! {
            biased;
            closing = closing(shared, resumable) => match closing {
                Closing::Begins => {}
                Closing::IsOver => return Err(Error::Closed),
            },
            attempt = attempt => match attempt {
                Ok(link) => {
                    backoff.connected();
                    debug!("reconnected");
                    return Ok(link);
                }
                // The error is permanent, so do not retry.
                Err(Unconnected { error: error @ Error::Refused(_), .. }) => return Err(error),
                Err(unconnected) => {
                    last = unconnected;
                    // The addresses are in random order, so the log would not fold these lines.
                    if Instant::now() >= log_at {
                        shared.log.warn(format_args!("waiting for the broker: {}", last.error));
                        log_at = Instant::now() + OUTAGE_LOG_INTERVAL;
                    }
                }
            },
        }
    }
}

/// The progress of a shutdown while disconnected.
enum Closing {
    /// Shutdown has started, so reconnect attempts become more frequent.
    Begins,
    /// The deadline has passed, or nothing is left to send.
    IsOver,
}

async fn closing(shared: &Shared, resumable: &mut Resumable) -> Closing {
    let closes_already = resumable.shutdown.is_some();
    loop {
        resumable.take_orders(shared);
        resumable.time_publishes(shared, resumable.has_unsent_publishes(), Instant::now());
        let until = resumable.gives_up_at(shared);
        match until {
            Some(until) if until <= Instant::now() => return Closing::IsOver,
            Some(_) if !closes_already => return Closing::Begins,
            _ => {}
        }

        let woken = std::future::poll_fn(|cx| {
            if shared.wake_up.was_woken(cx) { Poll::Ready(()) } else { Poll::Pending }
        });
        match until.or(resumable.publish_slow_at) {
            // Both a wake-up and a timeout require another check.
            Some(until) => {
                let _ = tokio::time::timeout_at(until, woken).await;
            }
            None => woken.await,
        }
    }
}

/// The failure of one round of connection attempts.
struct Unconnected {
    error: Error,
    /// The retry delay, if a cluster node answered but no leader was found.
    electing: Option<Duration>,
    /// Whether any node timed out.
    is_slow: bool,
    /// Whether no broker was ready. Otherwise one has turned the client away.
    is_outage: bool,
}

/// Tries all addresses. With several nodes, it starts with a short timeout, so that a suspended
/// node does not delay finding the leader.
async fn connect(shared: &Shared, mut leader: Option<&str>) -> Result<Link, Unconnected> {
    let longest = shared.settings.connect_timeout;
    let mut limit = if shared.settings.addresses.0.len() > 1 { longest.min(SOON) } else { longest };
    loop {
        match connect_any(shared, leader, limit).await {
            Err(Unconnected { is_slow: true, electing, .. }) if limit < longest => {
                limit =
                    if electing.is_some() { longest.min(limit.saturating_mul(2)) } else { longest };
                leader = None;
            }
            outcome => return outcome,
        }
    }
}

/// Tries the known leader and then each address once, following redirects.
async fn connect_any(
    shared: &Shared,
    leader: Option<&str>,
    limit: Duration,
) -> Result<Link, Unconnected> {
    let addresses = &shared.settings.addresses;
    let mut route = Route::new(leader, &addresses.0);
    let mut tried = Vec::new();
    let mut electing = None;
    let mut is_slow = false;
    let mut is_outage = true;
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    while let Some(address) = route.next() {
        let outcome = connect_to(shared, &address, limit).await;
        is_outage &= !outcome.as_ref().is_err_and(HelloError::is_refusal);
        match outcome {
            Ok(link) => return Ok(link),
            Err(HelloError::Said(error)) => {
                return Err(Unconnected { error, electing: None, is_slow: false, is_outage });
            }
            Err(HelloError::NotLeader(refusal)) => {
                electing = electing.max(Some(refusal.retry_after.unwrap_or(ELECTION_PAUSE)));
                if let Some(leader) = refusal.detail("leader") {
                    route.redirect(leader);
                }
                last = io::Error::other(Error::Unavailable(refusal));
            }
            Err(HelloError::Io(error)) => last = error,
            Err(HelloError::Silent) => {
                is_slow = true;
                last =
                    io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {limit:?}"));
            }
        }
        tried.push(format!("{}: {last}", hidden_in_address(&address)));
    }

    let error =
        Error::Connect(Arc::new(ConnectError { addr: addresses.shown(), tried, source: last }));
    Err(Unconnected { error, electing, is_slow, is_outage })
}

async fn connect_to(shared: &Shared, address: &str, limit: Duration) -> Result<Link, HelloError> {
    let settings = &shared.settings;
    let attempt = async {
        let mut stream = settings.dial.open(address).await?;
        if let Some(tls) = &settings.tls {
            stream = tls.over(address, stream).await?;
        }
        hello(shared, address, stream).await
    };
    tokio::time::timeout(limit, attempt).await.unwrap_or(Err(HelloError::Silent))
}

enum HelloError {
    Io(io::Error),
    /// The attempt timed out.
    Silent,
    /// The broker refused the handshake.
    Said(Error),
    /// The node is not the leader.
    NotLeader(Box<Refusal>),
}

impl HelloError {
    /// Whether the attempt reached a broker that is ready, but failed in TLS or in the handshake.
    ///
    /// A connection that is just closed does not count, because proxies do that while a broker is
    /// down.
    fn is_refusal(&self) -> bool {
        match self {
            HelloError::Said(_) => true,
            HelloError::Silent | HelloError::NotLeader(_) => false,
            HelloError::Io(error) => {
                match error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) {
                    Some(said) => {
                        !matches!(said.code(), Some(ErrorCode::Starting | ErrorCode::Draining))
                    }
                    None => error.kind() == io::ErrorKind::InvalidData,
                }
            }
        }
    }
}

impl From<io::Error> for HelloError {
    fn from(error: io::Error) -> HelloError {
        HelloError::Io(error)
    }
}

async fn hello(
    shared: &Shared,
    address: &str,
    mut stream: Box<dyn Stream>,
) -> Result<Link, HelloError> {
    let settings = &shared.settings;
    let hello = wire::Hello {
        min_protocol: PROTOCOL_VERSION_MIN,
        max_protocol: PROTOCOL_VERSION,
        client_name: settings.name.clone(),
        client_version: settings.version.clone(),
        client_language: "rust".to_owned(),
        // No launcher hides a Rust program: the default name is that of its own executable.
        application: String::new(),
        token: settings.token.expose().to_owned(),
        features: [CLUSTER]
            .into_iter()
            .chain(settings.any_node.then_some(ANY_NODE))
            .chain(settings.reveal.feature())
            .map(str::to_owned)
            .collect(),
    };
    let mut out = BytesMut::new();
    encode_frame(&mut out, Opcode::Hello, None, &hello);
    stream.write_all(&out).await?;
    stream.flush().await?;

    let decoder = FrameDecoder::new(MAX_FRAME_BYTES_BEFORE_HELLO);
    let mut input = BytesMut::with_capacity(READ_BYTES);
    let frame = loop {
        if input.starts_with(b"HTTP/") {
            return Err(not_a_broker(format_args!(
                "{address} is an HTTP port; use the broker port ({} by default)",
                qwerq_proto::BROKER_PORT
            )));
        }
        if let Some(frame) = decoder.decode(&mut input).map_err(not_a_broker)? {
            break frame;
        }
        if stream.read_buf(&mut input).await? == 0 {
            return Err(
                io::Error::new(io::ErrorKind::UnexpectedEof, "closed before HELLO_ACK").into()
            );
        }
    };
    match Opcode::from_u8(frame.opcode) {
        Some(Opcode::HelloAck) => {
            let ack = wire::HelloAck::decode(frame.payload).map_err(not_a_broker)?;
            check_protocol(shared, &ack)?;
            let agreed = agree(&ack, settings.heartbeat);
            // Must be set before the first publish on this connection.
            shared.set_cluster(agreed.cluster);
            shared.broker_version.lock().clone_from(&ack.broker_version);
            shared.broker_id.lock().clone_from(&ack.broker_id);
            debug!(session = ack.session, broker = ack.broker_version, "connected");
            Ok(Link { address: address.to_owned(), stream, input, agreed })
        }
        Some(Opcode::Error) => {
            let error = wire::Error::decode(frame.payload).map_err(not_a_broker)?;
            match Error::from(error) {
                Error::Unavailable(refusal) if refusal.known() == Some(ErrorCode::NotLeader) => {
                    Err(HelloError::NotLeader(refusal))
                }
                // Treat a broker that is shutting down as unreachable.
                error @ (Error::Unavailable(_) | Error::Fault(_)) => {
                    Err(io::Error::other(error).into())
                }
                error => Err(HelloError::Said(error)),
            }
        }
        _ => Err(not_a_broker(format_args!("opcode {:#04x} instead of HELLO_ACK", frame.opcode))),
    }
}

/// Refuses a broker whose protocol version differs from this client's.
fn check_protocol(shared: &Shared, ack: &wire::HelloAck) -> Result<(), HelloError> {
    if ack.protocol > PROTOCOL_VERSION {
        return Err(HelloError::Said(Error::protocol(format_args!(
            "the broker chose protocol {}, this client speaks {PROTOCOL_VERSION}",
            ack.protocol
        ))));
    }
    if ack.protocol == PROTOCOL_VERSION || shared.settings.allows_older_broker {
        return Ok(());
    }

    // A reconnect keeps trying, because a cluster in a rolling upgrade may change its leader again.
    let is_reconnect = shared.disconnects.load(Ordering::Acquire) > 0;
    let error = Error::older_broker(ack);
    Err(if is_reconnect { io::Error::other(error).into() } else { HelloError::Said(error) })
}

fn not_a_broker(what: impl std::fmt::Display) -> HelloError {
    HelloError::Said(Error::protocol(format_args!("the server is not a QWER-Q broker: {what}")))
}

fn agree(ack: &wire::HelloAck, wanted_heartbeat: Option<Duration>) -> Agreed {
    let or_max = |limit: u32| {
        if limit == 0 { usize::MAX } else { limit as usize }
    };
    let heartbeat = match ack.heartbeat_ms {
        0 => HEARTBEAT_DEFAULT,
        NO_HEARTBEAT => 30 * crate::codec::wire_time::YEAR,
        ms => Duration::from_millis(ms.into()),
    };
    Agreed {
        max_frame_bytes: if ack.max_frame_bytes == 0 {
            MAX_FRAME_BYTES
        } else {
            ack.max_frame_bytes
        },
        window_requests: or_max(ack.publish_window_requests),
        window_bytes: or_max(ack.publish_window_bytes),
        heartbeat: wanted_heartbeat.map_or(heartbeat, |wanted| wanted.min(heartbeat)),
        silence: heartbeat * 2,
        cluster: ack.features.iter().any(|feature| feature == CLUSTER),
    }
}

/// A session and the socket that it lives on.
struct Connection {
    session: Session,
    address: String,
    stream: Box<dyn Stream>,
    input: BytesMut,
    decoder: FrameDecoder,
    timer: Pin<Box<Sleep>>,
    shared: Arc<Shared>,
    /// Bytes have been written that a buffering stream may still hold.
    unflushed: bool,
}

impl Connection {
    fn new(shared: Arc<Shared>, resumable: Resumable, link: Link, now: Instant) -> Connection {
        let session = Session::new(Arc::clone(&shared), resumable, link.agreed, now);
        let timer = Box::pin(tokio::time::sleep_until(session.deadline()));
        Connection {
            session,
            address: link.address,
            stream: link.stream,
            input: link.input,
            decoder: FrameDecoder::new(link.agreed.max_frame_bytes),
            timer,
            shared,
            unflushed: false,
        }
    }

    /// Runs the session until it ends. Reads first, since replies open the window; then picks up
    /// work; then writes it in few calls.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Exit, Lost>> {
        loop {
            // Clear the wake-up flag before checking for work; see `wake_up`.
            let _ = self.shared.wake_up.was_woken(cx);
            let more_to_read = self.read(cx)?;
            let now = Instant::now();
            self.session.pump();
            self.write(cx, now)?;
            self.session.time_publishes(now);
            if let Some(exit) = self.session.exit(now) {
                return Poll::Ready(Ok(exit));
            }
            let ticked = self.tick(cx)?;
            if !more_to_read && !ticked {
                self.session.end_turns();
                return Poll::Pending;
            }
        }
    }

    /// Closes the client on this thread, because the runtime shuts down. Returns whether a publish
    /// or a settlement may be lost.
    fn flush_blocking(mut self) -> bool {
        let is_at_risk = self.session.has_work_at_risk();
        // After a panic the session may be broken.
        if (is_at_risk || self.session.has_unconfirmed())
            && !std::thread::panicking()
            && self.close_blocking()
        {
            self.session.closed();
            return false;
        }
        let mut resumable = self.session.lost(Instant::now());
        if let Some(shutdown) = &mut resumable.shutdown {
            shutdown.lose();
        }
        resumable.fail(&self.shared, &Error::Closed);
        is_at_risk
    }

    /// Returns whether the broker has confirmed everything. Uses no timer, since the runtime has
    /// none any more.
    fn close_blocking(&mut self) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        let began = std::time::Instant::now();
        self.session.close_now();
        loop {
            let (round, can_go_on) = socket::without_runtime(|| -> Result<Option<Exit>, Lost> {
                self.read(&mut cx)?;
                self.session.tick(Instant::now())?;
                self.session.pump();
                self.write(&mut cx, Instant::now())?;
                Ok(self.session.exit(Instant::now()))
            });
            match round {
                Ok(None) if can_go_on && began.elapsed() < CONFIRM_LIMIT => {
                    std::thread::sleep(LAST_WORDS_PAUSE)
                }
                ended => return matches!(ended, Ok(Some(Exit::Closed))),
            }
        }
    }

    /// Reads and processes available frames. Returns whether more may be ready.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, Lost> {
        for _ in 0..READS_MAX {
            while let Some(frame) = self.decoder.decode(&mut self.input).map_err(lost)? {
                self.session.receive(frame, Instant::now())?;
            }
            let free = self.input.capacity() - self.input.len();
            if free < READ_BYTES / 8 {
                self.input.reserve(READ_BYTES.max(self.decoder.missing(&self.input)));
            }
            match pin!(self.stream.read_buf(&mut self.input)).poll(cx) {
                Poll::Ready(Ok(0)) => return Err(lost("the broker closed the connection")),
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(error)) => return Err(lost(error)),
                Poll::Pending => return Ok(false),
            }
        }
        Ok(true)
    }

    fn write(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<(), Lost> {
        while !self.session.outgoing().is_empty() {
            match Pin::new(&mut self.stream).poll_write(cx, self.session.outgoing()) {
                Poll::Ready(Ok(0)) => return Err(lost("the socket stopped accepting writes")),
                Poll::Ready(Ok(bytes)) => {
                    self.session.wrote(bytes, now);
                    self.unflushed = true;
                    // The write freed buffer space for pending publishes.
                    self.session.pump();
                }
                Poll::Ready(Err(error)) => return Err(lost(error)),
                Poll::Pending => return Ok(()),
            }
        }
        if self.unflushed {
            match Pin::new(&mut self.stream).poll_flush(cx) {
                Poll::Ready(flushed) => flushed.map_err(lost)?,
                Poll::Pending => return Ok(()),
            }
            self.unflushed = false;
        }
        Ok(())
    }

    /// Runs due timers. Returns whether any fired.
    fn tick(&mut self, cx: &mut Context<'_>) -> Result<bool, Lost> {
        let deadline = self.session.deadline();
        if deadline < self.timer.deadline() {
            self.timer.as_mut().reset(deadline);
        }
        if self.timer.as_mut().poll(cx).is_pending() {
            return Ok(false);
        }
        self.session.tick(Instant::now())?;
        self.timer.as_mut().reset(self.session.deadline());
        Ok(true)
    }
}

/// The cause of an unexpected disconnect. It is only logged; callers receive per-request errors.
#[derive(Debug)]
struct Lost(String);

impl From<Error> for Lost {
    fn from(error: Error) -> Lost {
        Lost(error.to_string())
    }
}

fn lost(what: impl std::fmt::Display) -> Lost {
    Lost(what.to_string())
}
