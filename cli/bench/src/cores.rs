//! Pins threads to cores, so that the broker and the benchmark do not share one.
//!
//! A thread's affinity is inherited by the threads and processes that it starts afterwards.

/// The assignment of cores to the broker and the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cores {
    /// Each has its own core.
    Apart { broker: usize, bench: usize },
    /// The process may use one core only, or the system does not report affinity: nothing is
    /// pinned.
    Shared,
}

impl Cores {
    /// Assigns the last allowed core to the broker and the first to the benchmark, because most
    /// interrupts go to the first.
    pub(crate) fn available() -> Cores {
        let allowed = allowed();
        let mut cores = allowed.iter().copied();
        match (cores.next(), cores.next_back()) {
            (Some(bench), Some(broker)) => Cores::Apart { broker, bench },
            _ => Cores::Shared,
        }
    }

    /// Runs `work` on the broker's core, for example to start the broker, and then moves this
    /// thread to the benchmark's core.
    pub(crate) fn on_broker_core<T>(self, work: impl FnOnce() -> T) -> T {
        if let Cores::Apart { broker, .. } = self {
            pin(broker);
        }
        let result = work();
        self.pin_to_bench_core();
        result
    }

    /// Moves this thread to the bench's core.
    pub(crate) fn pin_to_bench_core(self) {
        if let Cores::Apart { bench, .. } = self {
            pin(bench);
        }
    }
}

/// The cores that this process may use.
#[cfg(target_os = "linux")]
fn allowed() -> Vec<usize> {
    use rustix::thread::{CpuSet, sched_getaffinity};
    sched_getaffinity(None).map_or_else(
        |_| Vec::new(),
        |allowed| (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect(),
    )
}

/// Other systems do not report affinity: nothing is pinned there.
#[cfg(not(target_os = "linux"))]
fn allowed() -> Vec<usize> {
    Vec::new()
}

/// Pins the thread to `core`. Failure is ignored, because it only makes results noisier.
#[cfg(target_os = "linux")]
fn pin(core: usize) {
    use rustix::thread::{CpuSet, sched_setaffinity};
    let mut one = CpuSet::new();
    one.set(core);
    let _ = sched_setaffinity(None, &one);
}

#[cfg(not(target_os = "linux"))]
fn pin(_: usize) {}
