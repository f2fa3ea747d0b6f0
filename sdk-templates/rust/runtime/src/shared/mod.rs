//! State shared by client handles and the connection task: the command inbox, the publish window,
//! pending publishes and the buffers of subscriptions.
//!
//! Handles leave work here and wake the task (`connection`, `session`), which picks it up. Neither
//! ever waits for the other under a lock.

pub(crate) mod buffer;
pub(crate) mod call;
mod position;
pub(crate) mod publishes;
pub(crate) mod request;
pub(crate) mod shutdown;
pub(crate) mod state;
pub(crate) mod yielding;

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use qwerq_proto::{FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES, Opcode, wire};
use tokio::sync::{oneshot, watch};

use crate::consume_options::ConsumeOptions;
use crate::contract::declared::Declared;
use crate::error::Error;
use crate::lease::delivery::Delivery;
use crate::lease::settlement::Note;
use crate::log::Log;
use crate::pending::batch::PublishQueue;
use crate::pending::retry_key::{Resend, RetryKeys};
use crate::pending::submit::Unreported;
use crate::pending::window::Window;
use crate::settings::ClientBuilder;
use crate::shared::buffer::SubscriptionBuffer;
use crate::shared::call::Call;
use crate::shared::request::Request;
use crate::shared::shutdown::Close;
use crate::shared::state::ConnectionState;
use crate::shared::yielding::Turns;
use crate::sync::unpoisoned::Unpoisoned;
use crate::sync::wake_up::WakeUp;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) settings: ClientBuilder,
    pub(crate) wake_up: Arc<WakeUp>,
    pub(crate) turns: Turns,
    pub(crate) log: Arc<Log>,
    pub(crate) window: Window,
    inbox: Unpoisoned<Inbox>,
    publish_queues: Unpoisoned<HashMap<Destination, Arc<PublishQueue>>>,
    next_request: AtomicU32,
    next_subscription: AtomicU32,
    /// Messages that the program has taken and neither settled nor dropped, also when their leases
    /// are gone.
    pub(crate) messages_held: Arc<AtomicUsize>,
    /// Calls that arrived and have not been answered.
    pub(crate) calls_held: AtomicUsize,
    /// The negotiated frame limit in bytes, minus overhead.
    frame_room: AtomicUsize,
    /// Whether the most recent broker was a cluster node.
    cluster: AtomicBool,
    /// The most recent broker's version.
    pub(crate) broker_version: Unpoisoned<String>,
    /// The number of connections that have ended.
    pub(crate) disconnects: AtomicUsize,
    /// The id of the most recently connected broker. Empty if it has none.
    pub(crate) broker_id: Unpoisoned<String>,
    pub(crate) connection: watch::Sender<ConnectionState>,
    /// The result of the completed shutdown.
    closed_with: OnceLock<Result<(), Error>>,
    pub(crate) retry_keys: RetryKeys,
    /// The failed submits that `close` reports.
    pub(crate) unreported: Arc<Unreported>,
    /// Wakes each worker when the broker wants a handler cancelled.
    workers: Unpoisoned<Vec<Weak<WakeUp>>>,
    /// The runtime has ended the connection's task.
    has_lost_its_runtime: AtomicBool,
}

/// A queue and the contract that its publishers declare.
type Destination = (String, Option<[u8; 32]>);

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    pub(crate) commands: VecDeque<Command>,
    pub(crate) publish_queues: VecDeque<Arc<PublishQueue>>,
    /// No more commands.
    closed: bool,
    /// The task has ended; nobody will look for publishes again.
    ended: bool,
}

/// Work for the connection task.
#[derive(Debug)]
pub(crate) enum Command {
    Request(Request),
    /// Cancels the request with this id.
    Cancel(u32),
    Subscribe(Open, oneshot::Sender<Result<wire::ConsumeAck, Error>>),
    Unsubscribe {
        number: u32,
        keep_leases: bool,
        reply: Option<oneshot::Sender<Result<(), Error>>>,
    },
    /// A frame without a reply; lost with its connection.
    Post {
        opcode: Opcode,
        payload: Vec<u8>,
    },
    /// Settles leases by id, such as detached ones.
    Settle(Note),
    /// A handler waits until the task has run; see `turn`. Dropping `done` is the answer.
    Turn {
        until_written: bool,
        done: oneshot::Sender<()>,
    },
    Close(Close),
}

/// A subscription as it is opened, and opened again after a reconnect.
#[derive(Debug, Clone)]
pub(crate) struct Open {
    pub(crate) buffer: AnyBuffer,
    pub(crate) options: Arc<ConsumeOptions>,
    pub(crate) declared: Declared,
    /// The broker may hold back messages that no handler is ready for.
    pub(crate) adaptive: bool,
}

/// A subscription's buffer of deliveries or calls.
#[derive(Debug, Clone)]
pub(crate) enum AnyBuffer {
    Deliveries(Arc<SubscriptionBuffer<Delivery>>),
    Calls(Arc<SubscriptionBuffer<Call>>),
}

impl Shared {
    pub(crate) fn new(settings: ClientBuilder) -> Shared {
        Shared {
            window: Window::new(settings.publish_window, settings.publish_window_bytes),
            turns: Turns::new(tokio::runtime::Handle::current()),
            log: Arc::new(Log::new(settings.log_to_stderr)),
            settings,
            wake_up: Arc::default(),
            inbox: Unpoisoned::default(),
            publish_queues: Unpoisoned::default(),
            next_request: AtomicU32::new(1),
            next_subscription: AtomicU32::new(1),
            messages_held: Arc::default(),
            calls_held: AtomicUsize::new(0),
            frame_room: AtomicUsize::new((MAX_FRAME_BYTES - FRAME_OVERHEAD_BYTES) as usize),
            cluster: AtomicBool::new(false),
            disconnects: AtomicUsize::new(0),
            broker_version: Unpoisoned::new(String::new()),
            broker_id: Unpoisoned::new(String::new()),
            connection: watch::Sender::new(ConnectionState::Connected),
            closed_with: OnceLock::new(),
            retry_keys: RetryKeys::new(),
            unreported: Arc::default(),
            workers: Unpoisoned::default(),
            has_lost_its_runtime: AtomicBool::new(false),
        }
    }

    /// Registers a worker to be woken by [`Shared::wake_workers`].
    pub(crate) fn add_worker(&self) -> Arc<WakeUp> {
        let wake_up = Arc::new(WakeUp::default());
        let mut workers = self.workers.lock();
        workers.retain(|worker| worker.strong_count() > 0);
        workers.push(Arc::downgrade(&wake_up));
        wake_up
    }

    /// Wakes all workers to check their leases for cancellations.
    pub(crate) fn wake_workers(&self) {
        self.workers.lock().iter().filter_map(Weak::upgrade).for_each(|worker| worker.wake());
    }

    pub(crate) fn lose_runtime(&self) {
        self.has_lost_its_runtime.store(true, Ordering::Relaxed);
    }

    /// Yields if the client's runtime has ended. Each request then fails at once, and a loop that
    /// tries again would block the shutdown.
    pub(crate) async fn yield_without_runtime(&self) {
        if self.has_lost_its_runtime.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
    }

    /// Fails if the client's runtime has ended. Logs the cause, which the error cannot carry.
    pub(crate) fn check_runtime(&self) -> Result<(), Error> {
        if !self.has_lost_its_runtime.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.log.warn(format_args!(
            "the client is closed, because the runtime that connected it has \
                ended; connect a client in each runtime"
        ));
        Err(Error::Closed)
    }

    /// Returns whether the program holds any message or call.
    pub(crate) fn is_busy(&self) -> bool {
        self.messages_held.load(Ordering::Acquire) > 0
            || self.calls_held.load(Ordering::Acquire) > 0
    }

    /// Records that a call has been answered. A shutdown may be waiting for the last one.
    pub(crate) fn release_call(&self) {
        if self.calls_held.fetch_sub(1, Ordering::Release) == 1 {
            self.wake_up.wake();
        }
    }

    pub(crate) fn next_request(&self) -> u32 {
        self.next_request.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn next_subscription(&self) -> u32 {
        self.next_subscription.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn frame_room(&self) -> usize {
        self.frame_room.load(Ordering::Relaxed)
    }

    pub(crate) fn set_frame_room(&self, bytes: usize) {
        self.frame_room.store(bytes, Ordering::Relaxed);
    }

    /// Returns the generator of retry keys, if such a message is resent to the most recent broker.
    pub(crate) fn retry_keys_for(&self, resend: Resend) -> Option<&RetryKeys> {
        let is_resent = resend == Resend::ToAnyBroker || self.cluster.load(Ordering::Relaxed);
        is_resent.then_some(&self.retry_keys)
    }

    /// Records whether a new broker is a cluster node, which decides the messages that get retry
    /// keys.
    pub(crate) fn set_cluster(&self, is_cluster: bool) {
        self.cluster.store(is_cluster, Ordering::Relaxed);
    }

    /// Returns the pending batches for this queue and contract.
    pub(crate) fn publish_queue(
        &self,
        queue: &str,
        contract: Option<[u8; 32]>,
    ) -> Arc<PublishQueue> {
        let mut publish_queues = self.publish_queues.lock();
        // A program may publish to ever new queues. Before the map grows, drop those that have
        // neither a publisher nor a pending publish.
        if publish_queues.len() == publish_queues.capacity() {
            publish_queues.retain(|_, publish_queue| Arc::strong_count(publish_queue) > 1);
            let in_use = publish_queues.len();
            publish_queues.reserve(in_use);
        }

        let destination = (queue.to_owned(), contract);
        Arc::clone(
            publish_queues
                .entry(destination)
                .or_insert_with(|| Arc::new(PublishQueue::new(queue.to_owned(), contract))),
        )
    }

    /// See [`PublishQueue::unanswered`]; this is for one queue under all contracts.
    pub(crate) fn unanswered_publishes(&self, queue: &str) -> Vec<watch::Receiver<()>> {
        let publish_queues = self.publish_queues.lock();
        publish_queues
            .values()
            .filter(|other| *other.queue == *queue)
            .flat_map(|publish_queue| publish_queue.unanswered())
            .collect()
    }

    /// Queues a command for the task.
    pub(crate) fn command(&self, command: Command) -> Result<(), Error> {
        let mut inbox = self.inbox.lock();
        if inbox.closed {
            return Err(Error::Closed);
        }
        inbox.commands.push_back(command);
        drop(inbox);
        self.wake_up.wake();
        Ok(())
    }

    /// Queues a frame without a reply for the task.
    pub(crate) fn post(&self, opcode: Opcode, payload: Vec<u8>) -> Result<(), Error> {
        self.command(Command::Post { opcode, payload })
    }

    /// Tells the task that there is something to publish. When there is no task any more, the work
    /// fails here.
    pub(crate) fn list(&self, publish_queue: &Arc<PublishQueue>) {
        let mut inbox = self.inbox.lock();
        if inbox.ended {
            drop(inbox);
            publishes::fail_publish_queue(self, publish_queue, &Error::Closed);
            return;
        }
        inbox.publish_queues.push_back(Arc::clone(publish_queue));
        drop(inbox);
        self.wake_up.wake();
    }

    /// Drains the inbox.
    pub(crate) fn take(&self) -> (VecDeque<Command>, VecDeque<Arc<PublishQueue>>) {
        let mut inbox = self.inbox.lock();
        (std::mem::take(&mut inbox.commands), std::mem::take(&mut inbox.publish_queues))
    }

    /// Stops accepting commands and publishes.
    pub(crate) fn close(&self) {
        self.inbox.lock().closed = true;
        self.window.close();
    }

    /// Records the result of the shutdown.
    pub(crate) fn closed_with(&self, result: Result<(), Error>) {
        // A client closes once.
        let _ = self.closed_with.set(result);
    }

    /// Waits until the client is closed and returns the result. A client that stopped reconnecting
    /// returns `Ok`, having already failed its pending operations.
    pub(crate) async fn closed(&self) -> Result<(), Error> {
        let _ =
            self.connection.subscribe().wait_for(|state| *state == ConnectionState::Closed).await;
        self.closed_with.get().cloned().unwrap_or(Ok(()))
    }

    /// Drains the inbox for the last time as the task exits.
    pub(crate) fn end(&self) -> (VecDeque<Command>, VecDeque<Arc<PublishQueue>>) {
        self.inbox.lock().ended = true;
        self.take()
    }
}

impl Open {
    /// Builds the CONSUME request for the subscription's current state.
    pub(crate) fn to_wire(&self) -> wire::Consume {
        let mut consume = match &self.buffer {
            AnyBuffer::Deliveries(buffer) => wire::Consume {
                filter: buffer.filter.clone(),
                returns_results: buffer.returns_results,
                shared_limit_id: buffer.limit_id,
                shared_limit: buffer.limit_size,
                weight: buffer.weight,
                worker: buffer.app,
                ..self.options.to_wire(buffer.number, &buffer.queue, false, buffer.position())
            },
            AnyBuffer::Calls(buffer) => wire::Consume {
                limits_handlers: buffer.limits_handlers,
                worker: buffer.app,
                ..self.options.to_wire(buffer.number, &buffer.queue, true, None)
            },
        };
        if matches!(&self.buffer, AnyBuffer::Deliveries(buffer) if buffer.handles_dead_letters) {
            consume.set_role(wire::Role::DeadLetters);
        }
        if let AnyBuffer::Deliveries(buffer) = &self.buffer
            && let Some(batching) = buffer.batching
        {
            consume.batch_size = batching.size;
            consume.key_runs = batching.key_runs;
            // The broker counts messages, so it cannot apply a shared limit to batches.
            consume.shared_limit = 0;
        }
        wire::Consume {
            reads: self.declared.reads_to_wire(),
            descriptors: self.declared.descriptors.clone(),
            adaptive: self.adaptive,
            ..consume
        }
    }
}

impl AnyBuffer {
    pub(crate) fn number(&self) -> u32 {
        match self {
            AnyBuffer::Deliveries(buffer) => buffer.number,
            AnyBuffer::Calls(buffer) => buffer.number,
        }
    }

    pub(crate) fn queue(&self) -> &str {
        match self {
            AnyBuffer::Deliveries(buffer) => &buffer.queue,
            AnyBuffer::Calls(buffer) => &buffer.queue,
        }
    }

    /// Ends the buffer; see [`SubscriptionBuffer::end`].
    pub(crate) fn end(&self, error: Option<Error>) {
        match self {
            AnyBuffer::Deliveries(buffer) => buffer.end(error),
            AnyBuffer::Calls(buffer) => buffer.end(error),
        }
    }

    /// Drops buffered calls and leased messages after a disconnect. Unleased messages are kept,
    /// because the reader resumes after them.
    pub(crate) fn disconnected(&self) {
        match self {
            AnyBuffer::Deliveries(buffer) => {
                buffer.retain(|delivery| delivery.lease_id().is_none())
            }
            AnyBuffer::Calls(buffer) => {
                buffer.clear();
            }
        }
    }

    /// Drops the waiting messages whose leases have ended.
    pub(crate) fn drop_stale(&self) {
        if let AnyBuffer::Deliveries(buffer) = self {
            buffer.retain(|delivery| !delivery.is_stale());
        }
    }

    /// Removes all buffered items.
    pub(crate) fn clear(&self) {
        match self {
            AnyBuffer::Deliveries(buffer) => {
                buffer.clear();
            }
            AnyBuffer::Calls(buffer) => {
                buffer.clear();
            }
        }
    }
}
