//! Keeps expensive value rule checks from blocking the other connections on a thread.

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeFlavor};

/// The engine's step limit grows with the payload's size. Below this size, an evaluation takes
/// about 10 ms at most.
const LARGE_BYTES: usize = 8 << 10;

/// Below this size, an evaluation takes about half a millisecond at most, and timing it would cost
/// more than most rules.
const SMALL_BYTES: usize = 256;

/// The time from which an evaluation is costly.
const COSTLY: Duration = Duration::from_micros(500);

/// The number of cheap evaluations in a row after which a contract's rules count as cheap again.
const CHEAP_IN_A_ROW: u16 = 64;

/// How many more evaluations are offloaded, by the first byte of the contract's fingerprint. All
/// connections share this, since one may carry only one message. Contracts that share a byte are
/// only offloaded more often.
static LEFT: [AtomicU16; 256] = [const { AtomicU16::new(0) }; 256];

/// Evaluates a contract's rules for a payload. If they were recently costly, or the payload is
/// large, this thread's other tasks move to another thread meanwhile.
pub(crate) fn offload<T>(
    fingerprint: &[u8; 32],
    payload: &[u8],
    evaluate: impl FnOnce() -> T,
) -> T {
    if payload.len() < SMALL_BYTES {
        return evaluate();
    }
    let left = &LEFT[usize::from(fingerprint[0])];
    let had = left.load(Ordering::Relaxed);
    let timed = || {
        let began = Instant::now();
        let outcome = evaluate();
        if began.elapsed() >= COSTLY {
            left.store(CHEAP_IN_A_ROW, Ordering::Relaxed);
        } else if had > 0 {
            left.store(had - 1, Ordering::Relaxed);
        }
        outcome
    };
    let has_other_threads = || {
        Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
    };
    if (had > 0 || payload.len() >= LARGE_BYTES) && has_other_threads() {
        tokio::task::block_in_place(timed)
    } else {
        timed()
    }
}
