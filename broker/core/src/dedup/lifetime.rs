//! [`Lifetime`] decides how long a queue remembers its idempotency keys after their window.
//!
//! Each key stores the end of the window that it is guaranteed. Under `dedup_window = "auto"` it is
//! an *old key* from then on: it still finds duplicates, but counts toward no limit, and the leader
//! may evict it. So one time, the *cutoff*, separates the keys that are gone from the others. The
//! cutoff never falls, so no key comes back, whenever a replica frees its memory.

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::encoding::format::{self, Format};
use crate::ids::Millis;
use crate::options::DedupWindow;

/// The rule for the old keys of one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lifetime {
    /// It follows the queue's options, and is not stored here.
    window: DedupWindow,
    /// The keys whose window had ended by this time are gone.
    floor: Millis,
    /// After a change from `auto` to a fixed window, the earlier keys last for that window too. By
    /// this time all of them are gone, and no later key has reached the end of its window before.
    changeover_until: Millis,
}

impl Default for Lifetime {
    fn default() -> Lifetime {
        Lifetime::new(DedupWindow::Fixed(0))
    }
}

impl Lifetime {
    pub(crate) fn new(window: DedupWindow) -> Lifetime {
        Lifetime { window, floor: 0, changeover_until: 0 }
    }

    /// Returns the time by which the window of each key that is gone at `now` had ended.
    #[inline]
    pub(crate) fn cutoff(&self, now: Millis) -> Millis {
        let extra_ms = if now < self.old_keys_until() { self.extra_ms() } else { 0 };
        now.saturating_sub(extra_ms).max(self.floor)
    }

    /// Returns when a key is gone whose window ends at `until`.
    pub(crate) fn end_of(&self, until: Millis) -> Millis {
        if until <= self.floor {
            return 0;
        }
        until.saturating_add(self.extra_ms()).min(self.old_keys_until()).max(until)
    }

    /// Returns the age up to which keys are remembered at `now`.
    pub(crate) fn current_ms(&self, now: Millis) -> u64 {
        match self.window {
            DedupWindow::Auto => {
                DedupWindow::AUTO_MIN_MS + now.saturating_sub(self.floor).min(self.extra_ms())
            }
            DedupWindow::Fixed(ms) => ms,
        }
    }

    /// Gives up the keys whose window had ended by `through`.
    pub(crate) fn evict(&mut self, through: Millis) {
        self.floor = self.floor.max(through);
    }

    /// Follows a change of the window. Returns whether the stored part has changed, which it never
    /// does for a queue that has had only fixed windows.
    pub(crate) fn change(&mut self, window: DedupWindow, now: Millis) -> bool {
        let has_old_keys = now < self.old_keys_until() || window == DedupWindow::Auto;
        let is_changed = has_old_keys && window != self.window;
        if is_changed {
            self.floor = self.cutoff(now);
            self.changeover_until = self.old_keys_until().min(now.saturating_add(window.min_ms()));
        }
        self.window = window;
        is_changed
    }

    /// Returns how long a key outlasts its window.
    fn extra_ms(&self) -> u64 {
        self.window.max_ms().saturating_sub(DedupWindow::AUTO_MIN_MS)
    }

    /// Returns the time from which the queue keeps no old keys.
    fn old_keys_until(&self) -> Millis {
        match self.window {
            DedupWindow::Auto => Millis::MAX,
            DedupWindow::Fixed(_) => self.changeover_until,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(Format::OLD_KEYS.0);
        put_varint(out, self.floor);
        put_varint(out, self.changeover_until);
    }

    pub(crate) fn decode(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        format::format(from, "key lifetime version")?;
        self.floor = from.varint()?;
        self.changeover_until = from.varint()?;
        Ok(())
    }
}
