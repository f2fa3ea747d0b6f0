//! Sets a thread's scheduler time slice. A thread that wakes up interrupts one with a longer slice.
//! The slice does not change a thread's share of the core.

use std::time::Duration;

/// Asks for a time slice for this thread, which keeps its policy and priority. Linux before 6.12
/// ignores it.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub fn set_time_slice(slice: Duration) {
    let Ok(nice) = rustix::process::getpriority_process(None) else { return };
    let attributes = libc::sched_attr {
        size: u32::try_from(size_of::<libc::sched_attr>()).expect("it has a few fields"),
        sched_policy: 0,
        sched_flags: libc::SCHED_FLAG_KEEP_POLICY as u64,
        sched_nice: nice,
        sched_priority: 0,
        sched_runtime: u64::try_from(slice.as_nanos()).unwrap_or(u64::MAX),
        sched_deadline: 0,
        sched_period: 0,
    };
    #[expect(unsafe_code, reason = "no crate has a safe form; the call only reads the attributes")]
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    if result != 0 {
        tracing::debug!(
            target: "qwerq_broker::system",
            error = %std::io::Error::last_os_error(),
            "cannot change the thread's time slice"
        );
    }
}

/// Other systems have no such call.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub fn set_time_slice(_: Duration) {}
