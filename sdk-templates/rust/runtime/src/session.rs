//! One connection, from HELLO_ACK to its end, without its socket: turns work into bytes to write and frames into results.
//!
//! Time is an argument and sockets are the `connection`'s, so that every rule here can be tested without either. What outlives a connection
//! (open subscriptions, work that was never written) leaves as [`Resumable`] and enters the next session.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, Frame, Opcode, encode_frame, encode_payload_frame, wire};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::debug;

use crate::call::{self, Call};
use crate::delivery_decoder::{self, Fetched};
use crate::error::Error;
use crate::lease::{Keep, Leases, RanOut};
use crate::outcome::Outcome;
use crate::publish_batch::{BATCH_BYTES_MAX, Batch, PublishQueue};
use crate::publish_frame;
use crate::reconnect::{Opened, Resumable, answer, fail_note, in_time, put_back, resolve, resolve_all, survivors, wanted};
use crate::request::{Repeat, Reply, Request};
use crate::settlement::{Note, Say, Settlement};
use crate::shared::{AnyBuffer, Command, Shared};
use crate::shutdown::{Close, Shutdown};
use crate::watchdog::Watch;

/// Bytes that may wait for the socket before publishes and requests are left where whoever gives them up can take them back.
const OUT_BYTES_MAX: usize = 1024 * 1024;

/// How often a publish or request is sent again after `overloaded` before the caller gets to know.
const OVERLOADED_RETRIES_MAX: u32 = 10;

/// How long to wait after `overloaded` when the broker does not say.
const OVERLOADED_PAUSE: Duration = Duration::from_millis(50);

/// How long a subscription waits before it tries again what the broker could not do just then.
const RESUBSCRIBE_PAUSE: Duration = Duration::from_secs(1);

/// How long after GOAWAY what is in flight may take.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// How long the last word to a broker that said GOAWAY may take.
const LAST_WORD_LIMIT: Duration = Duration::from_secs(1);

/// How long a node of a cluster may be silent, while something is expected of it, before it is asked whether it is there.
const ASK_AFTER: Duration = Duration::from_secs(1);

/// What HELLO_ACK settled.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Agreed {
    pub(crate) max_frame_bytes: u32,
    /// PUBLISH frames that may be unanswered.
    pub(crate) window_requests: usize,
    /// Bytes of them.
    pub(crate) window_bytes: usize,
    /// After so long without a word this side sends a heartbeat.
    pub(crate) heartbeat: Duration,
    /// After so long without a word from the broker it counts as dead.
    pub(crate) silence: Duration,
    /// The broker is a node of a cluster, so that another one may take over.
    pub(crate) cluster: bool,
}

#[derive(Debug)]
pub(crate) struct Session {
    shared: Arc<Shared>,
    leases: Arc<Leases>,
    agreed: Agreed,
    resumable: Resumable,
    out: BytesMut,
    /// Bytes ever put into `out`, and bytes ever taken from it.
    queued: u64,
    written: u64,
    sent: HashMap<u32, Sent>,
    /// PUBLISH frames in `sent`, and their bytes.
    publishing: usize,
    publishing_bytes: usize,
    /// Leases have been settled without asking for a confirmation since the last one.
    unconfirmed: bool,
    /// One of them was acknowledged.
    unconfirmed_ack: bool,
    /// Work that waits for a time.
    later: Vec<(Instant, Later)>,
    /// Handlers that wait for this task, and how many bytes must be written for each. `None`: all up to the settlements that are noted.
    turns: Vec<(Option<u64>, oneshot::Sender<()>)>,
    heard_at: Instant,
    said_at: Instant,
    /// The question who is in the cluster.
    question: Option<u32>,
    /// Nothing was heard since it was asked.
    unanswered: bool,
    /// Where the other nodes of the cluster serve clients, if they lead.
    others: Vec<String>,
    phase: Phase,
    /// The client closes, and the broker has confirmed all that it was told.
    confirmed: bool,
    /// The broker does not lead any more; perhaps it said who does.
    deposed: Option<Option<String>>,
}

/// A correlated frame that has not been answered.
#[derive(Debug)]
struct Sent {
    /// Where it ends in the stream of bytes: unless that much has been written, the broker cannot have acted on it.
    end: u64,
    what: What,
}

#[derive(Debug)]
enum What {
    Publish(Arc<PublishQueue>, Batch),
    Request(Request),
    Consume(u32),
    Unsubscribe(u32, Option<oneshot::Sender<Result<(), Error>>>),
    Note(Note),
}

#[derive(Debug)]
enum Later {
    Publish(Arc<PublishQueue>, Batch),
    Request(Request),
    Consume(u32),
}

#[derive(Debug)]
enum Phase {
    Running,
    /// The broker said GOAWAY: nothing new, and away when all is answered or at that time.
    Draining {
        until: Instant,
        leader: Option<String>,
        /// The time was over, and leases that were still held have been given back.
        given_back: bool,
    },
}

/// Why a session ended well.
#[derive(Debug)]
pub(crate) enum Exit {
    /// Closed by this side, everything confirmed.
    Closed,
    /// Closed by this side, and the broker did not confirm everything in time.
    Unconfirmed,
    /// The broker asked to go; perhaps it said where.
    GoAway { leader: Option<String> },
}

impl Session {
    pub(crate) fn new(shared: Arc<Shared>, resumable: Resumable, agreed: Agreed, now: Instant) -> Session {
        shared.set_frame_room(agreed.max_frame_bytes.saturating_sub(FRAME_OVERHEAD_BYTES).max(1024) as usize);
        let leases = Arc::new(Leases::new(Arc::clone(&shared.wake_up), shared.settings.max_lease, Arc::clone(&shared.messages_held)));
        let mut session = Session {
            shared,
            leases,
            agreed,
            resumable,
            out: BytesMut::with_capacity(64 * 1024),
            queued: 0,
            written: 0,
            sent: HashMap::new(),
            publishing: 0,
            publishing_bytes: 0,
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
            confirmed: false,
            deposed: None,
        };
        let numbers: Vec<u32> = session.resumable.open.keys().copied().collect();
        for number in numbers {
            session.send_consume(number);
        }
        if session.agreed.cluster && !session.shared.settings.any_node {
            session.ask_who_is_there();
        }
        session
    }

    /// A node that is paused or cut off closes no connection. Any frame is an answer, and this one also says where the others are.
    fn ask_who_is_there(&mut self) {
        let id = self.shared.next_request();
        self.put(Opcode::ClusterStatus, Some(id), &wire::ClusterStatus {});
        (self.question, self.unanswered) = (Some(id), true);
    }

    /// When that must be asked next; `None`: nothing is expected of the broker, or it is asked already.
    fn asks_at(&self) -> Option<Instant> {
        let expects = !self.sent.is_empty() || !self.resumable.open.is_empty();
        let asks =
            self.agreed.cluster && !self.shared.settings.any_node && expects && !self.unanswered && matches!(self.phase, Phase::Running);
        asks.then(|| self.heard_at + ASK_AFTER)
    }

    fn on_who_is_there(&mut self, frame: Frame) -> Result<(), Error> {
        let status: wire::ClusterStatusResponse = decode(expect(frame, Opcode::ClusterStatusResponse)?)?;
        let others = status.members.into_iter().filter(|member| member.id != status.node_id && !member.client_address.is_empty());
        self.others = others.map(|member| member.client_address).collect();
        Ok(())
    }

    /// Where another leader may be, while this one does not answer.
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

    /// Picks up what has been left to be asked, published and settled, as far as the connection takes it.
    pub(crate) fn pump(&mut self) {
        let (commands, publish_queues) = self.shared.take();
        self.resumable.commands.extend(commands);
        self.resumable.publish_queues.extend(publish_queues);
        // An UNSUBSCRIBE comes before what it gives back, which the subscription would get again otherwise.
        self.obey_commands();
        self.finish_work();
        self.say_notes();
        for (end, _) in &mut self.turns {
            end.get_or_insert(self.queued);
        }
        self.send_requests();
        self.publish_waiting();
        self.confirm_all();
    }

    /// Everything that was due is done: lets the handlers begin that waited for that.
    pub(crate) fn end_turns(&mut self) {
        self.turns.retain(|(end, _)| end.is_none_or(|end| end > self.written));
    }

    /// See [`Resumable::time_publishes`].
    pub(crate) fn time_publishes(&mut self, now: Instant) {
        self.resumable.time_publishes(&self.shared, self.publishing > 0, now);
    }

    /// Whether the session has come to its end, and how.
    pub(crate) fn exit(&mut self, now: Instant) -> Option<Exit> {
        if let Some(leader) = self.deposed.take() {
            return Some(Exit::GoAway { leader });
        }
        if self.confirmed && self.out.is_empty() {
            return Some(Exit::Closed);
        }
        if self.resumable.shutdown.as_ref().is_some_and(|shutdown| shutdown.is_over(now)) {
            return Some(Exit::Unconfirmed);
        }
        match &mut self.phase {
            Phase::Running => None,
            Phase::Draining { until, leader, given_back } => {
                let quiet = self.sent.is_empty()
                    && self.out.is_empty()
                    && self.leases.held() == 0
                    && self.shared.calls_held.load(Ordering::Relaxed) == 0;
                (quiet || (*given_back && now >= *until)).then(|| Exit::GoAway { leader: leader.take() })
            }
        }
    }

    /// When [`Session::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Instant {
        let mut deadline = (self.said_at + self.agreed.heartbeat).min(self.heard_at + self.agreed.silence);
        let sweep = self.leases.sweep_due();
        let drained = match self.phase {
            Phase::Draining { until, .. } => Some(until),
            Phase::Running => None,
        };
        let shutdown = self.resumable.shutdown.as_ref().map(|shutdown| shutdown.deadline(Instant::now()));
        let others = [sweep, drained, shutdown, self.asks_at(), self.resumable.publish_slow_at];
        for due in self.later.iter().map(|(due, _)| *due).chain(others.into_iter().flatten()) {
            deadline = deadline.min(due);
        }
        deadline
    }

    /// Does what the time demands.
    ///
    /// # Errors
    /// When the broker has been silent for too long.
    pub(crate) fn tick(&mut self, now: Instant) -> Result<(), Error> {
        if now >= self.heard_at + self.agreed.silence {
            return Err(Error::protocol(format_args!("the broker was silent for {:?}", self.agreed.silence)));
        }
        if let Phase::Draining { until, given_back: given_back @ false, .. } = &mut self.phase
            && now >= *until
        {
            (*until, *given_back) = (now + LAST_WORD_LIMIT, true);
            // That the broker goes is no failed attempt, which it would be if the connection just ended.
            self.leases.release_all();
        }
        self.sweep_leases(now);
        self.time_publishes(now);
        self.shared.log.flush();
        self.say_notes();
        for (_, later) in self.later.extract_if(.., |(due, _)| *due <= now).collect::<Vec<_>>() {
            match later {
                Later::Publish(publish_queue, batch) => {
                    if publish_queue.push_front(std::iter::once(batch)) {
                        self.resumable.publish_queues.push_back(publish_queue);
                    }
                }
                Later::Request(request) => drop(self.resumable.requests.insert(request.id, request)),
                Later::Consume(number) => self.send_consume(number),
            }
        }
        if self.asks_at().is_some_and(|due| due <= now) {
            self.ask_who_is_there();
        }
        if now >= self.said_at + self.agreed.heartbeat {
            // A socket that takes nothing is not helped by more.
            if self.out.is_empty() {
                self.put(Opcode::Heartbeat, None, &wire::Heartbeat {});
            }
            self.said_at = now;
        }
        Ok(())
    }

    /// Renews the leases that are due, and says which ones have run out.
    fn sweep_leases(&mut self, now: Instant) {
        for (subscription, ran_out) in self.leases.sweep(now) {
            let buffer = subscription.and_then(|number| self.resumable.open.get(&number)).map(|opened| &opened.open.buffer);
            buffer.inspect(|buffer| buffer.drop_stale());
            let of_queue = buffer.map(|buffer| format!(" of queue {}", buffer.queue())).unwrap_or_default();
            let why = match ran_out {
                RanOut::AfterMaxLease => "after max_lease",
                RanOut::BeforeRenewal => "before the client could renew it, because the runtime was blocked or the process stood still",
            };
            self.shared.log.warn(format_args!("a message{of_queue} is delivered again: the lease ran out {why}"));
        }
    }

    /// Takes a frame in.
    ///
    /// # Errors
    /// When the frame makes no sense: the connection cannot be trusted any further.
    pub(crate) fn receive(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        (self.heard_at, self.unanswered) = (now, false);
        let Some(opcode) = Opcode::from_u8(frame.opcode) else {
            debug!(opcode = frame.opcode, "ignoring a frame with an unknown opcode");
            return Ok(());
        };
        match (opcode, frame.request_id) {
            (Opcode::Message, _) => self.on_message(frame, now),
            (Opcode::Call, _) => self.on_call(frame, now),
            (Opcode::Recall, _) => {
                self.leases.recall(&decode::<wire::Recall>(frame)?.lease_ids);
                self.resumable.open.values().for_each(|opened| opened.open.buffer.drop_stale());
                Ok(())
            }
            (Opcode::Heartbeat | Opcode::SchemaChanged, _) => Ok(()),
            (Opcode::GoAway, _) => self.on_go_away(frame, now),
            (Opcode::Error, Some(id)) => self.on_error(id, decode(frame)?, now),
            (Opcode::Error, None) => self.on_statement(decode(frame)?),
            (Opcode::SubscriptionEnded, None) => {
                let ended: wire::SubscriptionEnded = decode(frame)?;
                self.end_subscription(ended.subscription, ended.reason);
                Ok(())
            }
            (_, Some(id)) => self.on_reply(id, frame, now),
            (_, None) => Err(Error::protocol(format_args!("{} without a request id", opcode.name()))),
        }
    }

    /// The connection is gone: tells everybody who cannot be helped, and hands on what the next session can still do.
    pub(crate) fn lost(mut self, now: Instant) -> Resumable {
        if self.leases.held() > 0 {
            self.shared.log.warn(format_args!("leases were lost with the connection; their messages are delivered again"));
        }
        for note in self.leases.close() {
            fail_note(note, &Error::stale_lease());
        }
        let mut sent: Vec<Sent> = self.sent.into_values().collect();
        sent.sort_by_key(|sent| sent.end);
        // Somebody is told below that it was not confirmed, or a message may come again that was acknowledged.
        let unconfirmed = self.unconfirmed_ack || sent.iter().any(|sent| matches!(sent.what, What::Publish(..) | What::Note(_)));
        let mut batches: Vec<(Arc<PublishQueue>, Batch)> = Vec::new();
        for Sent { end, what } in sent {
            let maybe_stored = end <= self.written;
            match what {
                What::Publish(publish_queue, batch) => {
                    batches.extend(survivors(&self.shared, batch, maybe_stored, now).map(|b| (publish_queue, b)))
                }
                What::Request(request) if !maybe_stored || request.repeat == Repeat::Safe => {
                    self.resumable.requests.insert(request.id, request);
                }
                // Whoever does not wait any more needs no answer, here and below.
                What::Request(request) if self.agreed.cluster && request.opcode == Opcode::Call => {
                    let text =
                        "the leader changed, or the connection to it was lost, while the call was under way; whether it ran is not known";
                    drop(request.reply.send(Err(Error::local(ErrorCode::ResponderLost, text))));
                }
                What::Request(request) => drop(request.reply.send(Err(Error::Disconnected { maybe_stored }))),
                What::Consume(_) => {}
                What::Unsubscribe(_, reply) => answer(reply, Ok(())),
                What::Note(note) => fail_note(note, &Error::Disconnected { maybe_stored }),
            }
        }
        for (_, later) in self.later {
            match later {
                Later::Publish(publish_queue, batch) => batches.push((publish_queue, batch)),
                Later::Request(request) => drop(self.resumable.requests.insert(request.id, request)),
                Later::Consume(_) => {}
            }
        }
        put_back(batches, &mut self.resumable.publish_queues);
        // Frames without a reply speak of things that ended with the connection.
        self.resumable.commands.retain(|command| !matches!(command, Command::Post { .. }));
        if let Some(shutdown) = self.resumable.shutdown.as_mut().filter(|_| unconfirmed) {
            shutdown.lose();
        }
        for (_, ended) in self.resumable.open.extract_if(.., |_, opened| opened.ending) {
            ended.open.buffer.end(None);
        }
        for opened in self.resumable.open.values() {
            opened.open.buffer.disconnected();
        }
        self.resumable
    }

    /// Ends a session that came to [`Exit::Closed`].
    pub(crate) fn closed(self) {
        let leftover = self.leases.close();
        for note in leftover {
            fail_note(note, &Error::stale_lease());
        }
        for opened in self.resumable.open.into_values() {
            opened.open.buffer.end(None);
        }
        if let Some(shutdown) = self.resumable.shutdown {
            self.shared.closed_with(shutdown.finish(false));
        }
    }

    fn say_notes(&mut self) {
        for note in self.leases.take_notes() {
            self.say(note);
        }
    }

    fn say(&mut self, note: Note) {
        let id = note.outcome.is_some().then(|| self.shared.next_request());
        let before = self.out.len();
        note.encode(&mut self.out, id);
        self.queued += (self.out.len() - before) as u64;
        if id.is_some() {
            (self.unconfirmed, self.unconfirmed_ack) = (false, false);
        } else {
            self.unconfirmed |= matches!(note.say, Say::Settle(_));
            self.unconfirmed_ack |= note.say == Say::Settle(Settlement::Ack);
        }
        if let Some(id) = id {
            self.remember(id, What::Note(note));
        }
    }

    fn obey_commands(&mut self) {
        let commands = std::mem::take(&mut self.resumable.commands);
        for command in commands {
            match command {
                Command::Request(request) => drop(self.resumable.requests.insert(request.id, request)),
                Command::Cancel(id) => self.cancel(id),
                Command::Subscribe(..) if matches!(self.phase, Phase::Draining { .. }) => self.resumable.commands.push_back(command),
                Command::Subscribe(_, reply) if self.is_closing() => drop(reply.send(Err(Error::Closed))),
                Command::Subscribe(open, reply) => {
                    self.resumable.watch.get_or_insert_with(|| Watch::begin(Arc::clone(&self.shared.log), self.agreed.silence / 2));
                    let number = open.buffer.number();
                    self.resumable.open.insert(number, Opened { open, reply: Some(reply), ending: false });
                    self.send_consume(number);
                }
                Command::Unsubscribe { number, keep_leases, reply } => self.unsubscribe(number, keep_leases, reply),
                Command::Post { opcode, payload } => self.put_payload(opcode, None, &payload),
                Command::Settle(note) => {
                    self.leases.settled_by_id(&note.leases);
                    self.say(note);
                }
                Command::Turn { until_written, done } => self.turns.push(((!until_written).then_some(0), done)),
                Command::Close(close) => self.start_closing(close),
            }
        }
    }

    fn is_closing(&self) -> bool {
        self.resumable.shutdown.is_some()
    }

    /// Writes what is asked for, as far as the buffer allows.
    fn send_requests(&mut self) {
        while self.out.len() < OUT_BYTES_MAX && !matches!(self.phase, Phase::Draining { .. }) {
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
            let text = format!("a request of {} bytes is over the broker's frame limit", request.payload.len());
            let _ = request.reply.send(Err(Error::local(ErrorCode::FrameTooLarge, text)));
            return;
        }
        self.put_payload(request.opcode, Some(request.id), &request.payload);
        self.remember(request.id, What::Request(request));
    }

    fn cancel(&mut self, id: u32) {
        if self.resumable.requests.remove(&id).is_some() {
            return;
        }
        let Some(What::Request(request)) = self.sent.get(&id).map(|sent| &sent.what) else { return };
        // What does not wait is answered by the time a cancellation could arrive.
        let may_wait = request.may_wait();
        self.sent.remove(&id);
        if may_wait {
            self.put(Opcode::Cancel, None, &wire::Cancel { request_id: id });
        }
    }

    fn send_consume(&mut self, number: u32) {
        let Some(opened) = self.resumable.open.get(&number) else {
            return;
        };
        let consume = opened.open.to_wire();
        let credit = match &opened.open.buffer {
            AnyBuffer::Deliveries(buffer) => buffer.credit(),
            AnyBuffer::Calls(_) => None,
        };
        let id = self.shared.next_request();
        self.put(Opcode::Consume, Some(id), &consume);
        if let Some((prefetch, prefetch_bytes)) = credit {
            self.put(Opcode::Credit, None, &wire::Credit { subscription: number, prefetch, prefetch_bytes });
        }
        self.remember(id, What::Consume(number));
    }

    /// Cancels what waits for others than the broker, of those opcodes.
    fn cancel_waiting(&mut self, opcodes: &[Opcode]) {
        let waiting = |sent: &Sent| matches!(&sent.what, What::Request(request) if opcodes.contains(&request.opcode));
        let ids: Vec<u32> = self.sent.iter().filter(|(_, sent)| waiting(sent)).map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| self.cancel(id));
    }

    fn unsubscribe(&mut self, number: u32, keep_leases: bool, reply: Option<oneshot::Sender<Result<(), Error>>>) {
        let Some(opened) = self.resumable.open.get_mut(&number).filter(|opened| !opened.ending) else {
            answer(reply, Ok(()));
            return;
        };
        opened.ending = true;
        if let AnyBuffer::Deliveries(buffer) = &opened.open.buffer {
            // Calls that are on their way are answered; their buffer ends when the broker has agreed.
            buffer.end(None);
        }
        // What is given back is said lease by lease, since some of it costs an attempt.
        self.leases.leave_subscription(number, keep_leases);
        let id = self.shared.next_request();
        self.put(Opcode::Unsubscribe, Some(id), &wire::Unsubscribe { subscription: number, keep_leases: true });
        self.remember(id, What::Unsubscribe(number, reply));
    }

    /// The client takes nothing more, and the program may finish what it has.
    fn start_closing(&mut self, close: Close) {
        if !self.resumable.begin_closing(close, Instant::now()) {
            return;
        }
        self.leases.begin_leaving();
        self.cancel_waiting(&[Opcode::Fetch]);
        let numbers: Vec<u32> = self.resumable.open.keys().copied().collect();
        for number in numbers {
            self.unsubscribe(number, true, None);
        }
    }

    /// When the program has finished, or its time is over: gives back what is left, and takes no more orders.
    fn finish_work(&mut self) {
        let Some(shutdown) = &mut self.resumable.shutdown else { return };
        let expecting = self.resumable.open.values().any(|opened| matches!(opened.open.buffer, AnyBuffer::Calls(_)));
        if !shutdown.ends_work(Instant::now(), self.shared.is_busy(), expecting) {
            return;
        }
        self.shared.close();
        let (commands, publish_queues) = self.shared.take();
        self.resumable.commands.extend(commands);
        self.resumable.publish_queues.extend(publish_queues);
        self.leases.leave();
        self.obey_commands();
        self.cancel_waiting(&[Opcode::Call]);
    }

    /// Has the broker confirm all that a closing client had to say.
    fn confirm_all(&mut self) {
        if self.confirmed || !self.resumable.shutdown.as_ref().is_some_and(Shutdown::has_ended_work) {
            return;
        }
        let answered = self.sent.is_empty() && self.later.is_empty();
        if !(answered && self.resumable.publish_queues.is_empty() && self.resumable.requests.is_empty()) {
            return;
        }
        if self.unconfirmed {
            // A confirmation of nothing confirms what was said before it.
            self.say(Note { say: Say::Settle(Settlement::Ack), leases: Vec::new(), outcome: Some(Arc::new(Outcome::new())) });
            return;
        }
        self.confirmed = true;
    }

    /// Turns waiting batches into PUBLISH frames, queue after queue, as far as window and buffer allow.
    fn publish_waiting(&mut self) {
        if matches!(self.phase, Phase::Draining { .. }) {
            return;
        }
        while self.may_publish() {
            let Some(publish_queue) = self.resumable.publish_queues.pop_front() else {
                return;
            };
            if let Some(batch) = publish_queue.take() {
                if let Some(batch) = in_time(&self.shared, batch, Instant::now()).and_then(|batch| wanted(&self.shared, batch)) {
                    self.send_publish(Arc::clone(&publish_queue), batch);
                }
                self.resumable.publish_queues.push_back(publish_queue);
            }
        }
    }

    fn may_publish(&self) -> bool {
        let room = self.publishing < self.agreed.window_requests && self.publishing_bytes + BATCH_BYTES_MAX < self.agreed.window_bytes;
        self.out.len() < OUT_BYTES_MAX && (self.publishing == 0 || room)
    }

    fn send_publish(&mut self, publish_queue: Arc<PublishQueue>, batch: Batch) {
        let bytes = publish_frame::payload_len(&publish_queue, &batch);
        if bytes + 4 > self.agreed.max_frame_bytes as usize {
            let text = format!("a publish of {bytes} bytes is over the broker's frame limit; send less at once");
            resolve_all(&self.shared, &batch, &Error::local(ErrorCode::MessageTooLarge, text));
            return;
        }
        let id = self.shared.next_request();
        let before = self.out.len();
        publish_frame::encode(&mut self.out, id, &publish_queue, &batch, bytes);
        self.queued += (self.out.len() - before) as u64;
        self.publishing += 1;
        self.publishing_bytes += batch.items.len();
        self.remember(id, What::Publish(publish_queue, batch));
    }

    /// The broker does not lead any more: whatever it had been asked may be done or not, and another connection is to be asked.
    fn depose(&mut self, said: &Error) {
        debug!(%said, "the broker does not lead any more");
        self.deposed = Some(said.refusal().and_then(|refusal| refusal.detail("leader")).map(str::to_owned));
    }

    fn on_reply(&mut self, id: u32, frame: Frame, now: Instant) -> Result<(), Error> {
        if self.question == Some(id) {
            return self.on_who_is_there(frame);
        }
        // A reply to a cancelled request has crossed its cancellation; a late FETCHED gives its leases back.
        let Some(sent) = self.forget(id) else {
            return self.on_orphan(frame, now);
        };
        match sent.what {
            What::Publish(publish_queue, batch) => {
                let ack = publish_frame::Ack::decode(&expect(frame, Opcode::PublishAck)?, batch.entries.len())?;
                self.on_publish_ack(publish_queue, batch, ack, now)
            }
            What::Request(request) => {
                let reply = Reply { opcode: frame.opcode, payload: frame.payload, leases: Arc::clone(&self.leases) };
                if let Err(Ok(unwanted)) = request.reply.send(Ok(reply)) {
                    let frame = Frame { opcode: unwanted.opcode, request_id: Some(id), payload: unwanted.payload };
                    return self.on_orphan(frame, now);
                }
                Ok(())
            }
            What::Consume(number) => {
                let ack: wire::ConsumeAck = decode(expect(frame, Opcode::ConsumeAck)?)?;
                if let Some(reply) = self.resumable.open.get_mut(&number).and_then(|opened| opened.reply.take()) {
                    let _ = reply.send(Ok(ack));
                }
                Ok(())
            }
            What::Unsubscribe(number, reply) => {
                expect(frame, Opcode::SubscriptionEnded)?;
                self.forget_subscription(number);
                answer(reply, Ok(()));
                Ok(())
            }
            What::Note(note) => {
                let settled: wire::Settled = decode(frame)?;
                let mut refused: BTreeMap<u32, Error> = BTreeMap::new();
                for lease in settled.refused {
                    refused.insert(lease.index, lease.error.map_or_else(Error::stale_lease, Error::from));
                }
                let count = u32::try_from(note.leases.len()).expect("a frame holds far fewer than 4 G leases");
                if let Some(outcome) = note.outcome {
                    outcome.resolve((0..count).map(|index| (index, refused.remove(&index).map_or(Ok(()), Err))));
                }
                Ok(())
            }
        }
    }

    /// Messages that nobody fetches any more go back uncounted.
    fn on_orphan(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        if frame.opcode == Opcode::Fetched as u8 {
            let arrivals = Fetched::decode(&frame.payload)?.arrivals;
            let unwanted = self.leases.deliveries(&Arc::from(""), arrivals, None, Keep::Detached, now);
            for delivery in unwanted {
                // The lease was granted a line ago.
                let _ = delivery.release();
            }
        }
        Ok(())
    }

    fn on_publish_ack(
        &mut self,
        publish_queue: Arc<PublishQueue>,
        batch: Batch,
        ack: publish_frame::Ack,
        now: Instant,
    ) -> Result<(), Error> {
        if ack.results.len() != batch.entries.len() {
            let (got, wanted) = (ack.results.len(), batch.entries.len());
            resolve_all(&self.shared, &batch, &Error::Disconnected { maybe_stored: true });
            return Err(Error::protocol(format_args!("PUBLISH_ACK has {got} results for {wanted} messages")));
        }
        if ack.contract_unknown {
            self.shared.log.warn(format_args!(
                "the broker does not know the contract of queue {} that this program was built with; register it, or run `qwer-q gen`",
                publish_queue.queue
            ));
        }
        let deposed = ack.results.iter().filter_map(|result| result.as_ref().err()).find(|error| is_not_leader(error));
        if let Some(error) = deposed {
            self.depose(error);
            if let Some(batch) = survivors(&self.shared, batch, true, now) {
                self.later.push((now, Later::Publish(publish_queue, batch)));
            }
            return Ok(());
        }
        let again = batch.refused < OVERLOADED_RETRIES_MAX && !batch.atomic;
        let retried = |result: &Result<_, Error>| again && matches!(result, Err(error) if is_overloaded(error));
        if ack.any_error && ack.results.iter().any(retried) {
            let pause = ack.results.iter().filter_map(|r| r.as_ref().err()?.retry_after()).max().unwrap_or(OVERLOADED_PAUSE);
            if let Some(mut part) = batch.filter(|position, _| retried(&ack.results[position])) {
                part.refused += 1;
                self.later.push((now + pause, Later::Publish(publish_queue, part)));
            }
            if let Some(rest) = batch.filter(|position, _| !retried(&ack.results[position])) {
                let results = ack.results.into_iter().filter(|result| !retried(result));
                resolve(&self.shared, &rest, results);
            }
            return Ok(());
        }
        resolve(&self.shared, &batch, ack.results.into_iter());
        Ok(())
    }

    fn on_error(&mut self, id: u32, error: wire::Error, now: Instant) -> Result<(), Error> {
        let error = Error::from(error);
        if is_not_leader(&error) && !self.shared.settings.any_node {
            // The request stays among those that wait for an answer, as on a lost connection.
            self.depose(&error);
            return Ok(());
        }
        let Some(sent) = self.forget(id) else {
            return Ok(());
        };
        let pause = error.retry_after().unwrap_or(OVERLOADED_PAUSE);
        match sent.what {
            What::Publish(publish_queue, mut batch) => {
                if is_overloaded(&error) && batch.refused < OVERLOADED_RETRIES_MAX {
                    batch.refused += 1;
                    self.later.push((now + pause, Later::Publish(publish_queue, batch)));
                } else {
                    resolve_all(&self.shared, &batch, &error);
                }
            }
            What::Request(mut request) => {
                if is_overloaded(&error) && !request.may_wait() && request.refused < OVERLOADED_RETRIES_MAX {
                    request.refused += 1;
                    self.later.push((now + pause, Later::Request(request)));
                } else {
                    let _ = request.reply.send(Err(error));
                }
            }
            What::Consume(number) => self.on_consume_refused(number, error, now),
            What::Unsubscribe(number, reply) => {
                self.forget_subscription(number);
                let gone = error.code() == Some(ErrorCode::UnknownSubscription);
                answer(reply, if gone { Ok(()) } else { Err(error) });
            }
            What::Note(note) => fail_note(note, &error),
        }
        Ok(())
    }

    /// A caller is told; a subscription that was open before tries again what the broker cannot do just now, and else ends.
    fn on_consume_refused(&mut self, number: u32, error: Error, now: Instant) {
        let Some(opened) = self.resumable.open.get_mut(&number) else {
            return;
        };
        match opened.reply.take() {
            Some(reply) => {
                self.resumable.open.remove(&number);
                let _ = reply.send(Err(error));
            }
            None if error.is_retryable() => {
                let pause = error.retry_after().unwrap_or(RESUBSCRIBE_PAUSE);
                self.later.push((now + pause, Later::Consume(number)));
            }
            None => {
                opened.open.buffer.end(Some(error));
                self.resumable.open.remove(&number);
            }
        }
    }

    /// An ERROR that answers no request: about a subscription, about the connection, which the broker then closes, or about a frame that
    /// has no answer.
    fn on_statement(&mut self, error: wire::Error) -> Result<(), Error> {
        match error.subscription {
            Some(number) => {
                self.end_subscription(number, Some(error));
                Ok(())
            }
            None => match Error::from(error) {
                error @ Error::Protocol(_) => Err(error),
                error if is_not_leader(&error) => {
                    self.depose(&error);
                    Ok(())
                }
                error => {
                    self.shared.log.warn(format_args!("the broker refused a frame that wants no answer: {error}"));
                    Ok(())
                }
            },
        }
    }

    /// Nothing more comes for it.
    fn forget_subscription(&mut self, number: u32) {
        if let Some(opened) = self.resumable.open.remove(&number) {
            opened.open.buffer.end(None);
        }
    }

    fn end_subscription(&mut self, number: u32, reason: Option<wire::Error>) {
        self.leases.lose_subscription(number);
        if let Some(opened) = self.resumable.open.remove(&number) {
            let error = reason.map(Error::from);
            if let Some(error) = &error {
                let queue = opened.open.buffer.queue();
                self.shared.log.warn(format_args!("the broker ended the subscription to queue {queue}, and its leases: {error}"));
            }
            opened.open.buffer.end(error);
        }
    }

    fn on_message(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let (number, arrivals) = delivery_decoder::decode_deliver(&frame.payload)?;
        self.shared.turns.had_one(now);
        let next_position = arrivals.last().map(|arrival| arrival.seq + 1);
        let opened = self.resumable.open.get(&number);
        let buffer = match opened.map(|opened| &opened.open.buffer) {
            Some(AnyBuffer::Deliveries(buffer)) => Some(buffer),
            _ => None,
        };
        let queue = buffer.map_or_else(|| Arc::from(""), |buffer| Arc::clone(&buffer.queue));
        let deliveries = self.leases.deliveries(&queue, arrivals, Some(number), Keep::Renewed, now);
        match buffer.filter(|_| opened.is_some_and(|opened| !opened.ending)) {
            Some(buffer) => buffer.push(deliveries.into_iter(), next_position),
            // They crossed an UNSUBSCRIBE.
            None => deliveries.into_iter().for_each(|delivery| drop(delivery.release())),
        }
        Ok(())
    }

    fn on_call(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let call: wire::Call = decode(frame)?;
        self.shared.turns.had_one(now);
        let opened = self.resumable.open.get(&call.subscription);
        let buffer = opened.map(|opened| &opened.open.buffer);
        if self.resumable.shutdown.as_ref().is_some_and(Shutdown::has_ended_work) {
            // Nobody can answer by way of the inbox any more.
            self.put(Opcode::CallResponse, None, &call::not_started(call.call_id));
            return Ok(());
        }
        let call = Call::new(call, Arc::downgrade(&self.shared), now);
        let unwanted = match buffer {
            Some(AnyBuffer::Calls(buffer)) => {
                // The broker has given the places of those to others. Their handlers never see them.
                buffer.retain(|call| !call.remaining().is_zero());
                buffer.offer(call)
            }
            _ => Some(call),
        };
        if let Some(call) = unwanted {
            call.turn_away();
        }
        Ok(())
    }

    fn on_go_away(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let go_away: wire::GoAway = decode(frame)?;
        debug!(reason = go_away.reason, leader = go_away.leader, "the broker says GOAWAY");
        if matches!(self.phase, Phase::Running) {
            let leader = (!go_away.leader.is_empty()).then_some(go_away.leader);
            self.phase = Phase::Draining { until: now + DRAIN_LIMIT, leader, given_back: false };
        }
        Ok(())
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

    fn remember(&mut self, id: u32, what: What) {
        self.sent.insert(id, Sent { end: self.queued, what });
    }

    /// The broker has answered it.
    fn forget(&mut self, id: u32) -> Option<Sent> {
        let sent = self.sent.remove(&id)?;
        if let Some(shutdown) = &mut self.resumable.shutdown {
            shutdown.answered(self.heard_at);
        }
        if let What::Publish(_, batch) = &sent.what {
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
