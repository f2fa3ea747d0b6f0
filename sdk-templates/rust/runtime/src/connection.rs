//! The connection's task: connects, runs one session after another over its socket, waits between
//! them, and ends when the client is closed. All decisions about frames are `session`'s, the order
//! of addresses is `addresses`'s.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BytesMut;
use prost::Message as _;
use qwerq_proto::secret::hidden_in_address;
use qwerq_proto::{
    ErrorCode, FrameDecoder, MAX_FRAME_BYTES, MAX_FRAME_BYTES_BEFORE_HELLO, Opcode,
    PROTOCOL_VERSION, encode_frame, wire,
};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use crate::addresses::Route;
use crate::backoff::Backoff;
use crate::connection_state::ConnectionState;
use crate::dial::Stream;
use crate::error::{ConnectError, Error, Refusal};
use crate::feature::{Feature, Features};
use crate::reconnect::Resumable;
use crate::session::{Agreed, Exit, Session};
use crate::shared::Shared;
use crate::shutdown::{CONFIRM_LIMIT, Shutdown};
use crate::{socket, tls};

/// Bytes to make room for before a read.
const READ_BYTES: usize = 64 * 1024;

/// Reads in a row before writing has its turn.
const READS_MAX: usize = 8;

/// The heartbeat interval when the broker states none.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(10);

/// How long the first connection waits for a cluster that has no leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest and the longest wait between two attempts to reach a broker that is not there yet.
const ABSENT_PAUSE_FIRST: Duration = Duration::from_millis(25);
const ABSENT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long to wait when a node that knows no leader does not say.
const ELECTION_PAUSE: Duration = Duration::from_millis(250);

/// The longest wait between two attempts of a client that closes.
const CLOSING_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The longest wait between two rounds through a cluster that is there and has no leader.
const ELECTION_PAUSE_MAX: Duration = Duration::from_millis(500);

/// How long a node may take to answer before others are asked: one that is paused takes connections
/// and says nothing.
const SOON: Duration = Duration::from_secs(1);

/// How often another leader is looked for while the one that led does not answer.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// How often a client looks at its socket while its runtime shuts down.
const LAST_WORDS_PAUSE: Duration = Duration::from_micros(200);

/// What this client would like of the broker; see docs/protocol.md.
const CLUSTER: &str = "cluster";
const ANY_NODE: &str = "any-node";

/// A stream on which HELLO has been said and answered.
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
            // Trying again would not change the broker's mind.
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

/// Leaves the connection's task running. This is no async function, and is not inlined into one:
/// rustc compiles the body of an async function in the crate that awaits it. Each program would
/// compile the task's loop anew, and optimise it no more than itself.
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

/// What the connection's task owns. A runtime that ends drops it at any `await`, or before it has
/// run at all.
struct Task {
    shared: Arc<Shared>,
    connection: Option<Connection>,
    /// What waits while there is no connection.
    resumable: Resumable,
    /// The task has ended by itself.
    has_ended: bool,
}

impl Drop for Task {
    fn drop(&mut self) {
        if !self.has_ended {
            let may_have_lost = self.connection.take().is_some_and(Connection::say_last_words);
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
        // Whoever led last is the likeliest to lead again.
        let last = connection.address.clone();
        shared.connection.send_replace(ConnectionState::Connected);
        let (mut search, mut successor) = (None, None);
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
            Poll::Ready(Err(lost("it does not answer, and another node leads now")))
        });
        let ended = ended.await;
        let mut connection = task.connection.take().expect("the loop runs while there is one");
        let leader = match ended {
            Ok(Exit::Closed) => {
                connection.session.closed();
                Resumable::default().fail(shared, &Error::Closed);
                // The broker has seen everything; a failure to say goodbye loses nothing.
                let _ = connection.stream.shutdown().await;
                return;
            }
            Ok(Exit::Unconfirmed) => {
                shared.log.warn(format_args!(
                    "the client is closed, and the broker did not confirm everything in time"
                ));
                let mut resumable = connection.session.lost(Instant::now());
                resumable.shutdown.iter_mut().for_each(Shutdown::lose);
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
        task.resumable = connection.session.lost(Instant::now());
        drop(connection.stream);
        backoff.connected_for(began.elapsed());
        let link = match successor {
            Some(successor) => Ok(successor),
            None => {
                reconnect(
                    shared,
                    &mut task.resumable,
                    &mut backoff,
                    leader.as_deref().unwrap_or(&last),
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

/// Where the other nodes may be reached. Clients outside a cluster's network may not reach the
/// addresses that nodes tell, so whoever came by one of its own `seeds` tries the rest of them too.
/// Whoever came by a told address may know the same node by both.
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

/// Looks for a node that leads now, while the one that led does not answer. `others` are the other
/// nodes of its cluster: of them only a new leader takes a client.
async fn find_successor(shared: Arc<Shared>, others: Vec<String>) -> Link {
    loop {
        tokio::time::sleep(LOOK_AGAIN).await;
        let mut attempts = JoinSet::new();
        for address in &others {
            let (shared, address) = (Arc::clone(&shared), address.clone());
            attempts.spawn(async move { connect_to(&shared, &address, SOON).await.ok() });
        }
        while let Some(attempt) = attempts.join_next().await {
            if let Ok(Some(link)) = attempt {
                return link;
            }
        }
    }
}

/// Comes back, or says why not: the client is closed, or its patience is over.
async fn reconnect(
    shared: &Arc<Shared>,
    resumable: &mut Resumable,
    backoff: &mut Backoff,
    leader: &str,
) -> Result<Link, Error> {
    let mut last = Unconnected {
        error: Error::Disconnected { maybe_stored: false },
        electing: None,
        is_slow: false,
    };
    loop {
        let Some(mut pause) = backoff.next() else {
            return Err(last.error);
        };
        if let Some(electing) = last.electing {
            // The cluster is there, and an election takes a moment only.
            pause = pause.clamp(electing, ELECTION_PAUSE_MAX.max(electing)) + jitter(electing);
        }
        if resumable.shutdown.is_some() {
            // There is little time.
            pause = pause.min(CLOSING_PAUSE_MAX);
        }
        let attempt = async {
            tokio::time::sleep(pause).await;
            connect(shared, Some(leader)).await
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
                    debug!("connected again");
                    return Ok(link);
                }
                // Trying again would not change the broker's mind.
                Err(Unconnected { error: error @ Error::Refused(_), .. }) => return Err(error),
                Err(unconnected) => {
                    shared.log.warn(format_args!("waiting for the broker: {}", unconnected.error));
                    last = unconnected;
                }
            },
        }
    }
}

/// What a closing client does that has no connection.
enum Closing {
    /// It looks for one more often from now on.
    Begins,
    /// It has looked for long enough, or needs none.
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
            // Either way there is something to look at.
            Some(until) => drop(tokio::time::timeout_at(until, woken).await),
            None => woken.await,
        }
    }
}

/// Up to as much.
fn jitter(most: Duration) -> Duration {
    Duration::from_micros(rand::random_range(
        0..=u64::try_from(most.as_micros()).unwrap_or(u64::MAX),
    ))
}

/// Why a round through the addresses gave no connection.
struct Unconnected {
    error: Error,
    /// A node of a cluster answered, and nobody who leads was found: another round makes sense, not
    /// before that.
    electing: Option<Duration>,
    /// One of them did not answer in time.
    is_slow: bool,
}

/// Goes round the addresses. One of several nodes that does not answer soon may be paused while
/// another one leads, so it gets all its time only after the others have been asked.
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

/// Tries the leader, if one is known, and then every address once, and goes where nodes say that
/// the leader is.
async fn connect_any(
    shared: &Shared,
    leader: Option<&str>,
    limit: Duration,
) -> Result<Link, Unconnected> {
    let addresses = &shared.settings.addresses;
    let mut route = Route::new(leader, &addresses.0);
    let mut tried = Vec::new();
    let (mut electing, mut is_slow) = (None, false);
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    while let Some(address) = route.next() {
        match connect_to(shared, &address, limit).await {
            Ok(link) => return Ok(link),
            Err(HelloError::Said(error)) => {
                return Err(Unconnected { error, electing: None, is_slow: false });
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
    Err(Unconnected { error, electing, is_slow })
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
    /// Nobody answered in time.
    Silent,
    /// The broker answered, and it was no.
    Said(Error),
    /// A node of a cluster answered that does not lead.
    NotLeader(Box<Refusal>),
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
        min_protocol: PROTOCOL_VERSION,
        max_protocol: PROTOCOL_VERSION,
        client_name: settings.name.clone(),
        client_version: settings.version.clone(),
        client_language: "rust".to_owned(),
        token: settings.token.expose().to_owned(),
        features: [CLUSTER]
            .into_iter()
            .chain(
                Feature::ALL
                    .into_iter()
                    .filter(|feature| feature.requested_as() == *feature)
                    .map(Feature::name),
            )
            .chain(settings.any_node.then_some(ANY_NODE))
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
            if ack.protocol != PROTOCOL_VERSION {
                let text = format!(
                    "the broker chose protocol {}, this client speaks {PROTOCOL_VERSION}",
                    ack.protocol
                );
                return Err(HelloError::Said(Error::protocol(text)));
            }
            let agreed = agree(&ack, settings.heartbeat);
            // Before anybody can publish on this connection.
            shared.set_cluster(agreed.cluster);
            shared.broker_version.lock().clone_from(&ack.broker_version);
            debug!(session = ack.session, broker = ack.broker_version, "connected");
            Ok(Link { address: address.to_owned(), stream, input, agreed })
        }
        Some(Opcode::Error) => {
            let error = wire::Error::decode(frame.payload).map_err(not_a_broker)?;
            match Error::from(error) {
                Error::Unavailable(refusal) if refusal.known() == Some(ErrorCode::NotLeader) => {
                    Err(HelloError::NotLeader(refusal))
                }
                // A broker that is going down is as good as one that is not there.
                error @ (Error::Unavailable(_) | Error::Fault(_)) => {
                    Err(io::Error::other(error).into())
                }
                error => Err(HelloError::Said(error)),
            }
        }
        _ => Err(not_a_broker(format_args!("opcode {:#04x} instead of HELLO_ACK", frame.opcode))),
    }
}

fn not_a_broker(what: impl std::fmt::Display) -> HelloError {
    HelloError::Said(Error::protocol(format_args!("what answered is not a QWER-Q broker: {what}")))
}

fn agree(ack: &wire::HelloAck, wanted_heartbeat: Option<Duration>) -> Agreed {
    let or_max = |limit: u32| {
        if limit == 0 { usize::MAX } else { limit as usize }
    };
    let heartbeat = match ack.heartbeat_ms {
        0 => HEARTBEAT_DEFAULT,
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
        features: Features::of(ack),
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
            // Ask first, look second: see `wake_up`.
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

    /// Closes the client on this thread, because the runtime shuts down. Says whether a publish or
    /// a settlement may be lost.
    fn say_last_words(mut self) -> bool {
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
        resumable.shutdown.iter_mut().for_each(Shutdown::lose);
        resumable.fail(&self.shared, &Error::Closed);
        is_at_risk
    }

    /// Says whether the broker has confirmed everything. Uses no timer, since the runtime has none
    /// any more.
    fn close_blocking(&mut self) -> bool {
        let (mut cx, began) = (Context::from_waker(Waker::noop()), std::time::Instant::now());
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

    /// Reads and takes in what is there. Says whether there may be more.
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
                Poll::Ready(Ok(0)) => return Err(lost("the connection takes no more bytes")),
                Poll::Ready(Ok(bytes)) => {
                    self.session.wrote(bytes, now);
                    self.unflushed = true;
                    // Room in the buffer is room for what waits to be published.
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

    /// Says whether the time demanded something, so that there may be work.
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

/// Why a connection ended that nobody wanted to end. Only ever logged: callers learn what became of
/// their requests.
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
