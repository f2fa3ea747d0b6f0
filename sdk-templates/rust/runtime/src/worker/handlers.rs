//! Supervises a worker's running handlers, one task each. Cancels them on timeout, on final lease
//! expiry or at the broker's request.
//!
//! The limits are kept here and not in the tasks, because a handler that blocks its thread cannot
//! look at a timer. One timer serves all.

use std::collections::{HashMap, HashSet};
use std::future::poll_fn;
use std::hash::{BuildHasherDefault, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use qwerq_proto::CLAIM_REFUSED;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, Sleep};

use crate::codec::wire_time::YEAR;
use crate::deadlock::SlotWaits;
use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::handler::stack;
use crate::lease::delivery::Delivery;
use crate::pending::submit::HandlerSubmits;
use crate::shared::Shared;
use crate::sync::wake_up::WakeUp;
use crate::worker::attempt::Confirming;
use crate::worker::key_overlap::RunningKeys;
use crate::worker::limit::Slot;
use crate::worker::replay::Replay;
use crate::worker::{Worker, attempt};

/// A handler that still runs this long after its cancellation is stuck.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(5);

/// The least time for which a cancelled handler with a timeout holds back conflicting messages.
const OVERLAP_WAIT_MIN: Duration = Duration::from_secs(30);

/// When to look again at a handler that still waits for the connection's turn.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

pub(crate) struct Handlers {
    worker: Arc<Worker>,
    shared: Arc<Shared>,
    tasks: JoinSet<Option<Confirming>>,
    /// The tasks whose handlers have returned, and whose acks wait for their submits.
    confirming: HashSet<Id>,
    /// The handlers that count toward `concurrency`.
    running: HashMap<Id, Handler, BuildHasherDefault<IdHasher>>,
    /// The handlers that were cancelled and have not ended, and when each counts as stuck.
    cancelled: HashMap<Id, (Handler, Instant)>,
    /// Fires no later than the earliest deadline.
    timer: Pin<Box<Sleep>>,
    /// Signals that the broker cancelled one of this client's handlers.
    taken_back: Arc<WakeUp>,
    /// The handlers that began before the last disconnect and have not returned.
    orphans: HashMap<Id, Ctx>,
    /// When each cancelled handler stops counting as an orphan, since it may never return.
    given_up_at: HashMap<Id, Instant>,
    /// The client's number of disconnects when `orphans` was last filled.
    disconnects: usize,
    /// Set if several handlers may run at once.
    running_keys: Option<RunningKeys>,
    pub(super) replay: Replay,
}

struct Handler {
    ctx: Ctx,
    task: AbortHandle,
    /// When to log that a dead letter handler has exceeded its job's timeout.
    overdue_at: Option<Instant>,
    /// The slot of a shared limit, held while the handler counts toward `concurrency`.
    _slot: Option<Slot>,
}

/// The runtime numbers its tasks, so nobody can choose ids that collide. The default hasher would
/// cost as much as a short handler.
#[derive(Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64((*byte).into());
        }
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = (self.0 ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Handlers {
    pub(crate) fn new(worker: Arc<Worker>, shared: Arc<Shared>) -> Handlers {
        stack::note_panics();
        let timer = Box::pin(tokio::time::sleep(YEAR));
        let taken_back = shared.add_worker();
        Handlers {
            running_keys: (worker.at_once() > 1).then(RunningKeys::default),
            worker,
            shared,
            tasks: JoinSet::new(),
            confirming: HashSet::new(),
            running: HashMap::default(),
            cancelled: HashMap::new(),
            timer,
            taken_back,
            orphans: HashMap::new(),
            given_up_at: HashMap::new(),
            disconnects: 0,
            replay: Replay::default(),
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.running.len() + self.replay.waiting() < self.worker.at_once() as usize
            && !self.replay.has_failed()
    }

    /// Whether all handlers have ended or were cancelled, and no ack waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.confirming.is_empty()
    }

    /// Returns whether a handler from before a disconnect is still running the same message, or one
    /// with its ordering key. The broker sends such a message if that handler has lost its lease.
    pub(crate) fn conflicts_with(&mut self, delivery: &Delivery) -> bool {
        let disconnects = self.shared.disconnects.load(Ordering::Acquire);
        if std::mem::replace(&mut self.disconnects, disconnects) != disconnects {
            let cancelled = self.cancelled.iter().map(|(id, (handler, _))| (id, handler));
            let handlers = self.running.iter().chain(cancelled);
            self.orphans.extend(handlers.map(|(id, handler)| (*id, handler.ctx.clone())));
        }

        let key = delivery.ordering_key.as_deref();
        let conflicts = |ctx: &Ctx| {
            (ctx.seq(), ctx.id()) == (delivery.seq, delivery.id)
                || (key.is_some() && ctx.ordering_key() == key)
        };
        self.orphans.values().flat_map(Ctx::messages).any(conflicts)
            && delivery.lease_id().is_some()
    }

    pub(crate) fn start(&mut self, ctx: Ctx, slot: Option<Slot>, waits: Arc<SlotWaits>) {
        let timeout = self.worker.timeout.map(|timeout| Instant::now() + timeout);
        let overdue_at = self.worker.job_timeout.map(|timeout| Instant::now() + timeout);
        for limit in timeout.or(overdue_at).into_iter().chain(ctx.renewed_until()) {
            self.wake_by(limit);
        }
        let keys = self.running_keys.as_ref().filter(|_| ctx.group().is_empty()).cloned();
        let attempt =
            attempt::settle(Arc::clone(&self.worker), Arc::clone(&self.shared), ctx.clone(), keys);
        let task = self.tasks.spawn(waits.holding(HandlerSubmits::track(attempt)));
        self.running.insert(task.id(), Handler { ctx, task, overdue_at, _slot: slot });
    }

    /// Waits until handlers have ended, the timer is due or the broker has taken a message back,
    /// and acts on that. Cancel safe.
    pub(crate) async fn supervise(&mut self) {
        tokio::select! {
            biased;
            Some(ended) = self.tasks.join_next_with_id() => {
                self.task_ended(ended);
                while let Some(ended) = self.tasks.try_join_next_with_id() {
                    self.task_ended(ended);
                }
                if !self.timer.is_elapsed() {
                    return;
                }
            }
            () = &mut self.timer => {}
            () = poll_fn(|cx| if self.taken_back.was_woken(cx) { Poll::Ready(()) } else { Poll::Pending }) => {}
        }
        let now = Instant::now();
        self.timer.as_mut().reset(now + YEAR);
        self.cancel_late(now);
        self.report_overdue(now);
        self.report_stuck(now);
        self.give_up_on_orphans(now);
        if let Some(due) = self.replay.next_due().filter(|due| *due > now) {
            self.wake_by(due);
        }
    }

    /// The task has caught the handler's panic, and has settled its message unless that must wait.
    fn task_ended(&mut self, ended: Result<(Id, Option<Confirming>), JoinError>) {
        let (id, rest) = ended.unwrap_or_else(|error| (error.id(), None));
        if !self.orphans.is_empty() {
            self.orphans.remove(&id);
        }
        let mut handler = self.running.remove(&id);
        if handler.is_none() && !self.confirming.remove(&id) {
            handler = self.cancelled.remove(&id).map(|(handler, _)| handler);
            self.given_up_at.remove(&id);
        }
        if let Some(handler) = handler {
            self.replay.conclude(&self.worker, &handler.ctx);
        }
        if let Some(due) = self.replay.next_due() {
            self.wake_by(due);
        }
        if let Some(rest) = rest {
            let task = self.tasks.spawn(async {
                rest.settle().await;
                None
            });
            self.confirming.insert(task.id());
        }
    }

    /// Cuts all handlers short. One that blocks its thread does not notice, so its attempt fails
    /// here.
    pub(crate) fn abort(&mut self) {
        for Handler { ctx, .. } in
            self.running.values().filter(|handler| handler.ctx.begun_at().is_some())
        {
            if ctx.cancel(self.worker.origin(), attempt::interrupted()) {
                self.shared.log.cancelled(&self.worker, ctx, attempt::STOPPED);
            }
        }
        self.tasks.abort_all();
    }

    /// The tasks that have not ended.
    pub(crate) fn into_tasks(self) -> JoinSet<Option<Confirming>> {
        self.tasks
    }

    fn wake_by(&mut self, time: Instant) {
        if time < self.timer.deadline() {
            self.timer.as_mut().reset(time);
        }
    }

    fn cancel_late(&mut self, now: Instant) {
        let worker = &self.worker;
        let mut next = now + YEAR;
        let late = self.running.extract_if(|_, Handler { ctx, .. }| {
            let Some(begun_at) = ctx.begun_at() else {
                next = next.min(now + LOOK_AGAIN);
                return false;
            };
            // Nothing would run a last attempt again, so it finishes even if its claim is refused.
            let is_spared = |why: &str| why == CLAIM_REFUSED && ctx.is_last_attempt();
            if let Some(why) = ctx.taken_back().filter(|why| !is_spared(why)) {
                if ctx.cancel(worker.origin(), Failure::retry(&*why)) {
                    self.shared.log.cancelled(worker, ctx, &why);
                }
                return true;
            }

            let timeout_at = worker.timeout.map(|timeout| begun_at + timeout);
            let lease_ends_at = ctx.last_lease_ends_at(now);
            let reason = match worker.timeout {
                Some(timeout) if timeout_at.is_some_and(|at| at <= now) => {
                    format!("the handler did not finish within its timeout of {timeout:?}")
                }
                _ if lease_ends_at.is_some_and(|at| at <= now) => {
                    "the lease ran out after max_lease".to_owned()
                }
                _ => {
                    next = timeout_at.into_iter().chain(lease_ends_at).fold(next, Instant::min);
                    return false;
                }
            };
            if ctx.cancel(worker.origin(), Failure::retry(&*reason)) {
                self.shared.log.failed(worker, ctx, &reason);
            }
            true
        });
        let overlap_wait = match worker.timeout {
            Some(timeout) => timeout.max(OVERLAP_WAIT_MIN),
            None => self.shared.settings.max_lease,
        };
        for (id, handler) in late {
            self.replay.conclude(worker, &handler.ctx);
            self.cancelled.insert(id, (Handler { _slot: None, ..handler }, now + STUCK_AFTER));
            self.given_up_at.insert(id, now + overlap_wait);
        }
        self.wake_by(next);
    }

    /// Stops holding back messages for the cancelled handlers that have not returned in time.
    fn give_up_on_orphans(&mut self, now: Instant) {
        for (id, _) in self.given_up_at.extract_if(|_, at| *at <= now) {
            self.orphans.remove(&id);
        }
        if let Some(next) = self.given_up_at.values().copied().min() {
            self.wake_by(next);
        }
    }

    fn report_overdue(&mut self, now: Instant) {
        let Some(job_timeout) = self.worker.job_timeout else { return };
        for handler in self.running.values_mut() {
            if handler.overdue_at.take_if(|at| *at <= now).is_some() {
                self.shared.log.overdue(&self.worker, &handler.ctx, job_timeout);
            }
        }
        if let Some(next) = self.running.values().filter_map(|handler| handler.overdue_at).min() {
            self.wake_by(next);
        }
    }

    fn report_stuck(&mut self, now: Instant) {
        for (_, (Handler { ctx, task, .. }, _)) in
            self.cancelled.extract_if(|_, (_, stuck_at)| *stuck_at <= now)
        {
            let handler = self.worker.label();
            let id = ctx.id();
            self.shared.log.warn(format_args!(
                "{handler} is stuck with message {id}: it still runs {STUCK_AFTER:?} after it was \
                 cancelled"
            ));
            // This ends a hook that hangs. Nothing ends a handler that blocks its thread.
            task.abort();
        }
        if let Some(next) = self.cancelled.values().map(|(_, stuck_at)| *stuck_at).min() {
            self.wake_by(next);
        }
    }
}
