//! The protocol state machine of one connection after the handshake. It turns commands into bytes
//! and frames into results.
//!
//! It takes the time as an argument and leaves I/O to `connection`, so it can be tested in
//! isolation. Subscriptions and unsent work pass to the next session in [`Resumable`].
//!
//! This file has the state, the clock and the commands. See `receive`, `publishes`, `subscriptions`
//! and `ending`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use qwerq_proto::{
    ErrorCode, FRAME_OVERHEAD_BYTES, Frame, Opcode, encode_frame, encode_payload_frame, wire,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;
use crate::lease::Leases;
use crate::lease::recent::RecentSettlements;
use crate::lease::settlement::{LeaseAction, Note, Settlement};
use crate::pending::batch::{Batch, PublishQueue};
use crate::session::reconnect::{Opened, Resumable};
use crate::session::watchdog::Watch;
use crate::shared::request::Request;
use crate::shared::{Command, Shared};

mod ending;
mod publishes;
mod receive;
pub(crate) mod reconnect;
mod subscriptions;
mod watchdog;

pub(crate) use ending::Exit;

/// The output buffer limit. Beyond it, publishes and requests stay queued, where they can still be
/// cancelled.
const OUT_BYTES_MAX: usize = 1024 * 1024;

/// The maximum number of retries after `overloaded`.
const OVERLOADED_RETRIES_MAX: u32 = 10;

/// The retry delay after `overloaded` if the broker suggests none.
const OVERLOADED_PAUSE: Duration = Duration::from_millis(50);

/// The time allowed for the final writes after GOAWAY.
const LAST_WORD_LIMIT: Duration = Duration::from_secs(1);

/// How long a cluster node may be silent with work pending before it is probed.
const ASK_AFTER: Duration = Duration::from_secs(1);

/// The parameters negotiated in the handshake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Agreed {
    pub(crate) max_frame_bytes: u32,
    /// PUBLISH frames that may be unanswered.
    pub(crate) window_requests: usize,
    /// The maximum total size of unanswered PUBLISH frames.
    pub(crate) window_bytes: usize,
    /// The idle time after which the client sends a heartbeat.
    pub(crate) heartbeat: Duration,
    /// The silence after which the broker is considered dead.
    pub(crate) silence: Duration,
    /// The broker is a node of a cluster, so that another one may take over.
    pub(crate) cluster: bool,
}

#[derive(Debug)]
pub(crate) struct Session {
    /// Distinguishes it from the other sessions of this process. It is never 0.
    number: u64,
    shared: Arc<Shared>,
    leases: Arc<Leases>,
    recent: RecentSettlements,
    pub(crate) agreed: Agreed,
    resumable: Resumable,
    out: BytesMut,
    /// Bytes ever put into `out`, and bytes ever taken from it.
    queued: u64,
    written: u64,
    /// Where the last settlement ends among these bytes.
    settled: u64,
    sent: HashMap<u32, Sent>,
    /// PUBLISH frames in `sent`, and their bytes.
    publishing: usize,
    publishing_bytes: usize,
    /// Leases have been settled without asking for a confirmation since the last one.
    unconfirmed: bool,
    /// Whether the unconfirmed settlements include an ack.
    unconfirmed_ack: bool,
    /// Delayed retries and their due times.
    later: Vec<(Instant, Deferred)>,
    /// Handlers waiting for this task, each with the stream offset that must be written first.
    /// `None` stands for the end of the queued settlements.
    turns: Vec<(Option<u64>, oneshot::Sender<()>)>,
    heard_at: Instant,
    said_at: Instant,
    /// The request id of the latest cluster status probe.
    question: Option<u32>,
    /// Whether no frame has arrived since that probe.
    unanswered: bool,
    /// The client addresses of the other cluster nodes.
    others: Vec<String>,
    phase: Phase,
    connected_at: Instant,
    /// Whether the broker has confirmed everything during shutdown.
    confirmed: bool,
}

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

/// A correlated frame that has not been answered.
#[derive(Debug)]
struct Sent {
    /// The frame's end offset in the output stream. The broker cannot have acted on it until that
    /// many bytes are written.
    end: u64,
    what: InFlight,
}

#[derive(Debug)]
enum InFlight {
    Publish(Arc<PublishQueue>, Batch),
    Request(Request),
    Consume(u32),
    Unsubscribe(u32, Option<oneshot::Sender<Result<(), Error>>>),
    Note(Note),
}

#[derive(Debug)]
enum Deferred {
    Publish(Arc<PublishQueue>, Batch),
    Request(Request),
    Consume(u32),
}

#[derive(Debug)]
enum Phase {
    Running,
    /// GOAWAY was received. The session starts no new requests and ends when it is idle or at
    /// `until`.
    Draining {
        until: Instant,
        leader: Option<String>,
        /// Whether the deadline passed and the remaining leases were released.
        given_back: bool,
    },
    /// The node has lost its leadership. The session sends nothing new, and ends when its calls are
    /// answered or at `until`.
    Deposed {
        until: Instant,
        leader: Option<String>,
    },
}

impl Session {
    pub(crate) fn new(
        shared: Arc<Shared>,
        resumable: Resumable,
        agreed: Agreed,
        now: Instant,
    ) -> Session {
        shared.set_frame_room(
            agreed.max_frame_bytes.saturating_sub(FRAME_OVERHEAD_BYTES).max(1024) as usize,
        );
        let held = Arc::clone(&shared.messages_held);
        let leases =
            Arc::new(Leases::new(Arc::clone(&shared.wake_up), shared.settings.max_lease, held));
        let mut session = Session {
            shared,
            leases,
            recent: RecentSettlements::default(),
            agreed,
            resumable,
            out: BytesMut::with_capacity(64 * 1024),
            queued: 0,
            written: 0,
            settled: 0,
            sent: HashMap::new(),
            publishing: 0,
            publishing_bytes: 0,
            number: NEXT_NUMBER.fetch_add(1, std::sync::atomic::Ordering::Relaxed),
            unconfirmed: false,
            unconfirmed_ack: false,
            later: Vec::new(),
            turns: Vec::new(),
            heard_at: now,
            said_at: now,
            question: None,
            unanswered: false,
            others: Vec::new(),
            phase: Phase::Running,
            connected_at: Instant::now(),
            confirmed: false,
        };
        session.claim_leases(now);
        let numbers: Vec<u32> = session.resumable.open.keys().copied().collect();
        for number in numbers {
            session.send_consume(number);
        }

        if session.agreed.cluster && !session.shared.settings.any_node {
            session.ask_who_is_there();
        }
        session
    }

    /// Whether the broker accepts new requests on this connection.
    fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// Probes the node, since a suspended or partitioned node does not close its connections. Any
    /// frame proves liveness, and the reply also lists the other nodes.
    fn ask_who_is_there(&mut self) {
        let id = self.shared.next_request();
        self.put(Opcode::ClusterStatus, Some(id), &wire::ClusterStatus {});
        (self.question, self.unanswered) = (Some(id), true);
    }

    /// Returns when the next probe is due, or `None` if the session is idle or a probe is pending.
    fn asks_at(&self) -> Option<Instant> {
        let expects = !self.sent.is_empty() || !self.resumable.open.is_empty();
        let asks = self.agreed.cluster
            && !self.shared.settings.any_node
            && expects
            && !self.unanswered
            && self.is_running();
        asks.then(|| self.heard_at + ASK_AFTER)
    }

    fn on_who_is_there(&mut self, frame: Frame) -> Result<(), Error> {
        let status: wire::ClusterStatusResponse =
            decode(expect(frame, Opcode::ClusterStatusResponse)?)?;
        let others = status
            .members
            .into_iter()
            .filter(|member| member.id != status.node_id && !member.client_address.is_empty());
        self.others = others.map(|member| member.client_address).collect();
        Ok(())
    }

    /// Returns the other nodes' addresses while the current node is unresponsive.
    pub(crate) fn successors(&self) -> Option<&[String]> {
        (self.unanswered && !self.others.is_empty()).then_some(&self.others)
    }

    /// Bytes to write. After a write call [`Session::wrote`].
    pub(crate) fn outgoing(&self) -> &[u8] {
        &self.out
    }

    pub(crate) fn wrote(&mut self, bytes: usize, now: Instant) {
        self.out.advance(bytes);
        self.written += bytes as u64;
        self.said_at = now;
    }

    /// Encodes pending requests, publishes and settlements, up to the connection's limits.
    pub(crate) fn pump(&mut self) {
        let (commands, publish_queues) = self.shared.take();
        self.resumable.commands.extend(commands);
        self.resumable.publish_queues.extend(publish_queues);
        // Send UNSUBSCRIBE before releasing messages, or the subscription would receive them again.
        self.obey_commands();
        self.finish_work();
        self.send_notes();
        for (end, _) in &mut self.turns {
            end.get_or_insert(self.settled);
        }
        self.send_requests();
        self.publish_waiting();
        self.confirm_all();
    }

    /// Resumes the handlers whose awaited writes have completed.
    pub(crate) fn end_turns(&mut self) {
        self.turns.retain(|(end, _)| end.is_none_or(|end| end > self.written));
    }

    /// When [`Session::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Instant {
        let mut deadline =
            (self.said_at + self.agreed.heartbeat).min(self.heard_at + self.agreed.silence);
        let sweep = self.leases.due();
        let drained = match self.phase {
            Phase::Draining { until, .. } | Phase::Deposed { until, .. } => Some(until),
            Phase::Running => None,
        };
        let shutdown =
            self.resumable.shutdown.as_ref().map(|shutdown| shutdown.deadline(Instant::now()));
        let others = [sweep, drained, shutdown, self.asks_at(), self.resumable.publish_slow_at];
        for due in self.later.iter().map(|(due, _)| *due).chain(others.into_iter().flatten()) {
            deadline = deadline.min(due);
        }
        deadline
    }

    /// Runs due timers: heartbeats, lease renewals and retries.
    ///
    /// # Errors
    /// When the broker has been silent for too long.
    pub(crate) fn tick(&mut self, now: Instant) -> Result<(), Error> {
        if now >= self.heard_at + self.agreed.silence {
            return Err(Error::protocol(format_args!(
                "the broker was silent for {:?}",
                self.agreed.silence
            )));
        }

        if let Phase::Draining { until, given_back: given_back @ false, .. } = &mut self.phase
            && now >= *until
        {
            (*until, *given_back) = (now + LAST_WORD_LIMIT, true);
            // Release explicitly, because a plain disconnect would count as a failed attempt.
            self.leases.release_all();
        }

        self.sweep_leases(now);
        self.time_publishes(now);
        self.shared.log.flush();
        self.send_notes();
        for (_, later) in self.later.extract_if(.., |(due, _)| *due <= now).collect::<Vec<_>>() {
            match later {
                Deferred::Publish(publish_queue, batch) => {
                    if publish_queue.push_front(std::iter::once(batch)) {
                        self.resumable.publish_queues.push_back(publish_queue);
                    }
                }
                Deferred::Request(request) => {
                    if let Some(request) = request.deduct_wait(now) {
                        self.resumable.requests.insert(request.id, request);
                    }
                }
                Deferred::Consume(number) => self.send_consume(number),
            }
        }

        if self.asks_at().is_some_and(|due| due <= now) {
            self.ask_who_is_there();
        }
        if now >= self.said_at + self.agreed.heartbeat {
            // Skip the heartbeat if the socket is already backed up.
            if self.out.is_empty() {
                self.put(Opcode::Heartbeat, None, &wire::Heartbeat {});
            }
            self.said_at = now;
        }
        Ok(())
    }

    fn send_notes(&mut self) {
        for note in self.leases.take_notes() {
            self.send_note(note);
        }
    }

    fn send_note(&mut self, note: Note) {
        self.send_note_claiming(note, None);
    }

    fn send_note_claiming(&mut self, note: Note, claim: Option<u32>) {
        let id = note.outcome.is_some().then(|| self.shared.next_request());
        let before = self.out.len();
        note.encode(&mut self.out, id, claim);
        self.queued += (self.out.len() - before) as u64;
        if note.action.settlement().is_some() {
            self.settled = self.queued;
        }

        if id.is_some() {
            (self.unconfirmed, self.unconfirmed_ack) = (false, false);
        } else {
            self.unconfirmed |= note.action.settlement().is_some();
            self.unconfirmed_ack |= note.action == LeaseAction::Settle(Settlement::Ack);
        }

        let may_repeat = note.action.settlement().is_some() && !note.leases.is_empty();
        if let Some(id) = id {
            if may_repeat {
                let copy = Note {
                    action: note.action.clone(),
                    leases: note.leases.clone(),
                    outcome: None,
                };
                self.recent.push(copy, self.said_at);
            }
            self.remember(id, InFlight::Note(note));
        } else if may_repeat {
            self.recent.push(note, self.said_at);
        }
    }

    fn obey_commands(&mut self) {
        let commands = std::mem::take(&mut self.resumable.commands);
        for command in commands {
            match command {
                Command::Request(request) => {
                    self.resumable.requests.insert(request.id, request);
                }
                Command::Cancel(id) => self.cancel(id),
                Command::Subscribe(..) if !self.is_running() => {
                    self.resumable.commands.push_back(command)
                }
                Command::Subscribe(_, reply) if self.is_closing() => {
                    drop(reply.send(Err(Error::Closed)))
                }
                Command::Subscribe(open, reply) => {
                    self.resumable.watch.get_or_insert_with(|| {
                        Watch::begin(Arc::clone(&self.shared.log), self.agreed.silence / 2)
                    });
                    let number = open.buffer.number();
                    self.resumable
                        .open
                        .insert(number, Opened { open, reply: Some(reply), ending: false });
                    self.send_consume(number);
                }
                Command::Unsubscribe { number, keep_leases, reply } => {
                    self.unsubscribe(number, keep_leases, reply)
                }
                Command::Post { opcode, payload } => self.put_payload(opcode, None, &payload),
                Command::Settle(note) => {
                    self.leases.settled_by_id(&note.leases);
                    self.send_note(note);
                }
                Command::Turn { until_written, done } => {
                    self.turns.push(((!until_written).then_some(0), done))
                }
                Command::Close(close) => self.start_closing(close),
            }
        }
    }

    /// Encodes pending requests until the buffer is full.
    fn send_requests(&mut self) {
        while self.out.len() < OUT_BYTES_MAX && self.is_running() {
            let Some((_, request)) = self.resumable.requests.pop_first() else {
                return;
            };
            self.send_request(request);
        }
    }

    fn send_request(&mut self, request: Request) {
        if request.reply.is_closed() {
            return;
        }
        if self.is_closing() && request.opcode == Opcode::Fetch {
            drop(request.reply.send(Err(Error::Closed)));
            return;
        }

        if request.payload.len() + 4 > self.agreed.max_frame_bytes as usize {
            let text = format!(
                "a request of {} bytes is over the broker's frame limit",
                request.payload.len()
            );
            let _ = request.reply.send(Err(Error::local(ErrorCode::FrameTooLarge, text)));
            return;
        }
        let Some(request) = request.deduct_wait(self.connected_at) else { return };
        self.put_payload(request.opcode, Some(request.id), &request.payload);
        self.remember(request.id, InFlight::Request(request));
    }

    fn cancel(&mut self, id: u32) {
        if self.resumable.requests.remove(&id).is_some() {
            return;
        }
        let Some(InFlight::Request(request)) = self.sent.get(&id).map(|sent| &sent.what) else {
            return;
        };
        // Other requests complete before a cancellation could arrive.
        let may_wait = request.may_wait();
        self.sent.remove(&id);
        if may_wait {
            self.put(Opcode::Cancel, None, &wire::Cancel { request_id: id });
        }
    }

    fn put(&mut self, opcode: Opcode, id: Option<u32>, message: &impl prost::Message) {
        let before = self.out.len();
        encode_frame(&mut self.out, opcode, id, message);
        self.queued += (self.out.len() - before) as u64;
    }

    fn put_payload(&mut self, opcode: Opcode, id: Option<u32>, payload: &[u8]) {
        let before = self.out.len();
        encode_payload_frame(&mut self.out, opcode, id, payload);
        self.queued += (self.out.len() - before) as u64;
    }

    fn remember(&mut self, id: u32, what: InFlight) {
        self.sent.insert(id, Sent { end: self.queued, what });
    }

    /// Removes an answered request from the pending set.
    fn forget(&mut self, id: u32) -> Option<Sent> {
        let sent = self.sent.remove(&id)?;
        if let Some(shutdown) = &mut self.resumable.shutdown {
            shutdown.answered(self.heard_at);
        }
        if let InFlight::Publish(_, batch) = &sent.what {
            self.resumable.publish_slow_at = None;
            self.publishing -= 1;
            self.publishing_bytes -= batch.items.len();
        }
        Some(sent)
    }
}

fn is_not_leader(error: &Error) -> bool {
    error.code() == Some(ErrorCode::NotLeader)
}

fn is_overloaded(error: &Error) -> bool {
    error.code() == Some(ErrorCode::Overloaded)
}

fn expect(frame: Frame, opcode: Opcode) -> Result<Frame, Error> {
    if frame.opcode == opcode as u8 {
        return Ok(frame);
    }
    let got = Opcode::from_u8(frame.opcode).map_or("an unknown opcode", Opcode::name);
    Err(Error::protocol(format_args!("the broker answered {got} instead of {}", opcode.name())))
}

fn decode<M: prost::Message + Default>(frame: Frame) -> Result<M, Error> {
    M::decode(frame.payload).map_err(|error| {
        let name = Opcode::from_u8(frame.opcode).map_or("a frame", Opcode::name);
        Error::protocol(format_args!("{name} does not decode: {error}"))
    })
}
