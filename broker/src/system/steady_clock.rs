//! The monotonic clock.

use rustix::time::ClockId;

/// It includes the time in which the machine is suspended.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) const STEADY: ClockId = ClockId::Boottime;

/// It may stand still while the machine sleeps: leases and delays then last longer by that time.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(crate) const STEADY: ClockId = ClockId::Monotonic;
