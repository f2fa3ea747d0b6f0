//! A point in time on a clock that includes suspend. `Instant` stops while the machine is
//! suspended, so it would make a lease too long.
//!
//! `runtime.rs` reads the clock, and `lease.rs` uses it.

use std::ops::Add;
use std::time::Duration;

use crate::runtime;

/// A point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(Duration);

impl Moment {
    #[inline]
    pub(crate) fn now() -> Moment {
        Moment(runtime::steady())
    }

    /// The time since an earlier moment; 0 if that one is later.
    pub(crate) fn since(self, earlier: Moment) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;

    fn add(self, duration: Duration) -> Moment {
        Moment(self.0 + duration)
    }
}
