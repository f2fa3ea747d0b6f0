//! A timeout that does not count the time in which the broker was paused.
//!
//! After a pause, all timers fire at once, before clients have had a chance to send anything.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

/// A timeout is waited out in this many slices, so an undetected pause costs at most one of them.
const SLICES: u32 = 4;

/// A timer that fires this late shows that the broker was paused.
const LATE: Duration = Duration::from_secs(1);

/// Waits for `future` until the broker has run for `limit`. Returns `None` after that.
pub(super) async fn timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut slices_left = SLICES;
    while slices_left > 0 {
        let until = Instant::now() + limit / SLICES;
        if let Ok(output) = timeout_at(until, &mut future).await {
            return Some(output);
        }
        if until.elapsed() < LATE {
            slices_left -= 1;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_does_not_count_toward_the_limit() {
        let limit = Duration::from_secs(20);
        let waiting = tokio::spawn(timeout(limit, pending::<()>()));
        tokio::task::yield_now().await;

        tokio::time::advance(3 * limit).await;
        let resumed = Instant::now();
        assert_eq!(waiting.await.unwrap(), None);
        assert_eq!(resumed.elapsed().as_secs(), limit.as_secs());
    }
}
