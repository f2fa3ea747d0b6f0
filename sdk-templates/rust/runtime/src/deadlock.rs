//! Detects a handler that waits for a job which needs the handler's own slot.
//!
//! Another process may still run that job, so the wait is only reported, and never refused.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use crate::log::Log;
use crate::sync::unpoisoned::Unpoisoned;

tokio::task_local! {
    static CALL: HandlerCall;
}

/// Counts the waiting handlers of a shared limit, or of a worker without one.
#[derive(Debug)]
pub(crate) struct SlotWaits {
    size: u32,
    /// The queues whose handlers take these slots.
    queues: Unpoisoned<BTreeSet<String>>,
    waiting: AtomicU32,
}

struct HandlerCall {
    waits: Arc<SlotWaits>,
    /// Shared by concurrent waits, so that the call counts once.
    waiting: RefCell<Weak<Waiting>>,
}

impl SlotWaits {
    pub(crate) fn new(size: u32) -> SlotWaits {
        SlotWaits { size, queues: Unpoisoned::new(BTreeSet::new()), waiting: AtomicU32::new(0) }
    }

    pub(crate) fn add_queue(&self, queue: &str) {
        self.queues.lock().insert(queue.to_owned());
    }

    /// Runs a handler that holds one of the slots.
    pub(crate) fn holding<F: Future>(
        self: Arc<Self>,
        handler: F,
    ) -> impl Future<Output = F::Output> {
        CALL.scope(HandlerCall { waits: self, waiting: RefCell::default() }, handler)
    }
}

/// Counts a handler as waiting until it is dropped.
#[derive(Debug)]
pub(crate) struct Waiting(Arc<SlotWaits>);

impl Waiting {
    /// Records a wait for a job of `queue`, if the current task holds a slot that the job needs.
    /// Logs when that is true of every slot.
    pub(crate) fn begin(log: &Log, queue: &str) -> Option<Arc<Waiting>> {
        let begin = |call: &HandlerCall| {
            let waits = &call.waits;
            if !waits.queues.lock().contains(queue) {
                return None;
            }
            if let Some(waiting) = call.waiting.borrow().upgrade() {
                return Some(waiting);
            }

            let waiting = Arc::new(Waiting(Arc::clone(waits)));
            call.waiting.replace(Arc::downgrade(&waiting));
            if waits.waiting.fetch_add(1, Ordering::Relaxed) + 1 >= waits.size {
                log.warn(format_args!(
                    "possible deadlock: every slot is held by a handler that waits for another \
                     job: {}",
                    waiting.cause(queue)
                ));
            }
            Some(waiting)
        };
        CALL.try_with(begin).ok().flatten()
    }

    /// Explains why the job may not start.
    pub(crate) fn cause(&self, queue: &str) -> String {
        format!(
            "the waiting handler holds a slot of the concurrency limit ({}) that queue {queue} \
             needs too; run that job under another limit",
            self.0.size
        )
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
