//! Simulated client connections. Requests reach the shard as the commands that `net/` would
//! produce, and replies return as frames. As with TCP, both directions are ordered, and any loss
//! breaks the connection.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use qwerq_core::SessionId;
use qwerq_proto::{Frame, FrameDecoder, MAX_FRAME_BYTES, Opcode, wire};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::network::Net;
use super::runtime::{WORLD, ring, sleep, spawn_on, timeout, up_to};
use crate::session::{Caller, Outbox, Requester};
use crate::shard::Command;

/// How long a client waits for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1_200);

/// The port through which clients and the cluster send commands to a shard.
#[derive(Clone)]
pub(super) struct ClientPort {
    node: u64,
    commands: Sender<Command>,
    writers: Arc<Mutex<BTreeMap<SessionId, Writer>>>,
}

/// A connection's writer.
struct Writer {
    outbox: Arc<Outbox>,
    frames: UnboundedSender<Frame>,
}

impl ClientPort {
    pub(super) fn new(node: u64, commands: Sender<Command>) -> ClientPort {
        ClientPort { node, commands, writers: Arc::default() }
    }

    pub(super) fn put(&self, command: Command) {
        // The shard may have ended.
        let _ = self.commands.send(command);
        ring(self.node);
    }

    fn open(&self, session: SessionId, frames: UnboundedSender<Frame>) {
        let outbox: Arc<Outbox> = Arc::default();
        self.writers
            .lock()
            .unwrap()
            .insert(session, Writer { outbox: Arc::clone(&outbox), frames });
        self.put(Command::Opened {
            session,
            outbox,
            caller: Caller::in_tests(),
            client: "a simulated client".into(),
            client_version: "".into(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        });
    }

    fn is(&self, other: &ClientPort) -> bool {
        Arc::ptr_eq(&self.writers, &other.writers)
    }

    /// Sends the frames that the writers may send by now, passing each to `see` first.
    pub(super) fn write(&self, mut see: impl FnMut(SessionId, &Frame)) {
        let mut caught_up = Vec::new();
        self.writers.lock().unwrap().retain(|session, writer| {
            while let Poll::Ready(taken) =
                pin!(writer.outbox.take(Vec::new())).poll(&mut Context::from_waker(Waker::noop()))
            {
                // Closed, and everything is written.
                let Some(taken) = taken else { return false };
                if writer.outbox.wrote(taken.len()) {
                    caught_up.push(*session);
                }
                let mut bytes = BytesMut::from(&taken[..]);
                while let Some(frame) = FrameDecoder::new(MAX_FRAME_BYTES)
                    .decode(&mut bytes)
                    .expect("a frame that clients take")
                {
                    see(*session, &frame);
                    // The client may have gone.
                    let _ = writer.frames.send(frame);
                }
            }
            true
        });
        for session in caught_up {
            self.put(Command::Heartbeat(session));
        }
    }
}

/// A client's end of a connection.
pub(super) struct Connection {
    pub(super) session: SessionId,
    commands: UnboundedSender<Command>,
    frames: UnboundedReceiver<Frame>,
    requests: u32,
    delivered: VecDeque<wire::Delivered>,
}

impl Connection {
    pub(super) fn new(net: &Net, node: u64, session: u64) -> Connection {
        let session = SessionId(session);
        let (commands, sent) = unbounded_channel();
        let (written, writes) = unbounded_channel();
        let (arrived, frames) = unbounded_channel();
        spawn_on(WORLD, carry_commands(net.clone(), node, session, sent, written));
        spawn_on(WORLD, carry_frames(net.clone(), node, writes, arrived));
        Connection { session, commands, frames, requests: 0, delivered: VecDeque::new() }
    }

    /// Sends a command that has no reply.
    pub(super) fn tell(&self, command: impl FnOnce(Requester) -> Command) {
        // A broken connection shows as missing deliveries.
        let _ = self.commands.send(command(Requester::in_tests(self.session, None)));
    }

    /// Sends a request and returns the reply, or `None` after a timeout, a disconnect or an ERROR
    /// frame.
    pub(super) async fn ask(
        &mut self,
        command: impl FnOnce(Requester) -> Command,
    ) -> Option<Frame> {
        self.requests += 1;
        let id = Some(self.requests);
        let _ = self.commands.send(command(Requester::in_tests(self.session, id)));
        loop {
            let frame = timeout(ANSWER_TIMEOUT, self.frames.recv()).await.ok()??;
            if frame.request_id == id {
                return Some(frame).filter(|frame| frame.opcode != Opcode::Error as u8);
            }
            self.take_in(frame)?;
        }
    }

    /// Returns the next delivered message, or `None` after a timeout, a disconnect or an ERROR
    /// frame.
    pub(super) async fn next(&mut self, time_limit: Duration) -> Option<wire::Delivered> {
        while self.delivered.is_empty() {
            let frame = timeout(time_limit, self.frames.recv()).await.ok()??;
            self.take_in(frame)?;
        }
        self.delivered.pop_front()
    }

    /// Queues the messages of a frame. Returns `None` for an ERROR frame, such as `not-leader`.
    fn take_in(&mut self, frame: Frame) -> Option<()> {
        if frame.opcode == Opcode::Message as u8 {
            self.delivered.extend(delivered(&frame));
        }
        (frame.opcode != Opcode::Error as u8).then_some(())
    }
}

/// The messages of a MESSAGE or FETCHED frame.
pub(super) fn delivered(frame: &Frame) -> Vec<wire::Delivered> {
    if frame.opcode == Opcode::Fetched as u8 {
        return wire::Fetched::decode(frame.payload.clone()).expect("a FETCHED").messages;
    }
    wire::Deliver::decode(frame.payload.clone()).expect("a MESSAGE").messages
}

async fn carry_commands(
    net: Net,
    node: u64,
    session: SessionId,
    mut sent: UnboundedReceiver<Command>,
    written: UnboundedSender<Frame>,
) {
    let Some(port) = net.reach(node).await else { return };
    port.open(session, written);
    while let Some(command) = sent.recv().await {
        if !net.reach(node).await.is_some_and(|found| found.is(&port)) {
            break;
        }
        port.put(command);
    }
    // The node notices the disconnect at once, or after a timeout.
    sleep(up_to(0, 1_500)).await;
    net.ledger.limits(|limits| limits.closes(session));
    port.put(Command::Closed { session, graceful: false });
}

async fn carry_frames(
    net: Net,
    node: u64,
    mut written: UnboundedReceiver<Frame>,
    arrived: UnboundedSender<Frame>,
) {
    while let Some(frame) = written.recv().await {
        let Some(delay) = net.travels(node, WORLD) else { return };
        sleep(delay).await;
        if net.is_cut(node, WORLD) || arrived.send(frame).is_err() {
            return;
        }
    }
}
