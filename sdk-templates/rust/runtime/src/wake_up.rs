//! Wakes the connection task when work is queued. Waking it twice costs one atomic load, so that a
//! burst of publishes costs one wake-up.
//!
//! To avoid lost wake-ups, producers queue work before waking the task, and the task clears the
//! flag before checking for work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use crate::unpoisoned::Unpoisoned;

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
