//! Wakes the connection's task when somebody left work for it. Waking it twice costs one atomic
//! load, so that a burst of publishes costs one wake-up.
//!
//! The rule that makes this safe: leave the work (under its lock) first, wake the task second; the
//! task asks whether it was woken first, and looks for work second.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use crate::unpoisoned::Unpoisoned;

#[derive(Debug, Default)]
pub(crate) struct WakeUp {
    woken: AtomicBool,
    waker: Unpoisoned<Option<Waker>>,
}

impl WakeUp {
    /// Says that there is work.
    pub(crate) fn wake(&self) {
        if self.woken.load(Ordering::Acquire) || self.woken.swap(true, Ordering::AcqRel) {
            return;
        }
        let waker = self.waker.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Whether there has been work since the last time; if not, the task of `cx` is woken when
    /// there is.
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
