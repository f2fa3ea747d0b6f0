//! [`Window`]: counts the events of the last 100 ms, to size a prefetch.

use std::collections::VecDeque;

use crate::ids::Millis;

/// For how long a settled message counts.
const RECENT_MS: Millis = 100;

/// What an adaptive consumer has settled lately, or what a consumer under a rate has begun.
#[derive(Debug, Default)]
pub(crate) struct Window {
    /// The count of each millisecond.
    settled: VecDeque<(Millis, u32)>,
    sum: u32,
    /// The consumer holds as many messages as the window allows.
    pub(crate) is_full: bool,
}

impl Window {
    /// A lease has ended: by a settlement at that time, or otherwise.
    #[inline]
    pub(crate) fn open(&mut self, settled_at: Option<Millis>) {
        self.is_full = false;
        let Some(now) = settled_at else { return };
        match self.settled.back_mut() {
            Some((at, count)) if *at == now => *count += 1,
            _ => {
                self.forget_old(now);
                self.settled.push_back((now, 1));
            }
        }
        self.sum += 1;
    }

    /// How many were counted lately.
    #[inline]
    pub(crate) fn recent(&mut self, now: Millis) -> u32 {
        self.forget_old(now);
        self.sum
    }

    fn forget_old(&mut self, now: Millis) {
        while let Some(&(_, count)) = self.settled.front().filter(|(at, _)| at + RECENT_MS <= now) {
            self.settled.pop_front();
            self.sum -= count;
        }
    }
}
