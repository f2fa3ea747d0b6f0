//! Wakes the connection task when work is queued. Waking it twice costs one atomic load, so that a
//! burst of publishes costs one wake-up.
//!
//! To avoid lost wake-ups, producers queue work before waking the task, and the task clears the
//! flag before checking for work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::sync::unpoisoned::Unpoisoned;

#[derive(Debug, Default)]
pub(crate) struct WakeUp {
    woken: AtomicBool,
    waker: Unpoisoned<Option<Waker>>,
}

impl WakeUp {
    /// Signals that work is available.
    pub(crate) fn wake(&self) {
        if self.woken.load(Ordering::Acquire) || self.woken.swap(true, Ordering::AcqRel) {
            return;
        }
        let waker = self.waker.lock().take();
        if let Some(waker) = waker {
            waker.wake();
            share_woken_task();
        }
    }

    /// Registers the waker of `cx`, then returns and clears the wake-up flag.
    pub(crate) fn was_woken(&self, cx: &Context<'_>) -> bool {
        {
            let mut waker = self.waker.lock();
            if !waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
                *waker = Some(cx.waker().clone());
            }
        }
        self.woken.swap(false, Ordering::AcqRel)
    }
}

/// Lets any thread of the runtime run the task that was just woken.
///
/// When one task wakes another, tokio puts the woken task into the current thread's LIFO slot, from
/// which other threads cannot steal. If the caller then blocks, as a handler may after it reports
/// progress, the connection would stall although other threads are idle. Spawning an empty task
/// takes over that slot, and moves the woken task to the queue that all threads share.
fn share_woken_task() {
    if tokio::task::try_id().is_some()
        && let Ok(runtime) = Handle::try_current()
        && runtime.runtime_flavor() == RuntimeFlavor::MultiThread
    {
        runtime.spawn(async {});
    }
}
