//! The error of [`Outbox::drain`](super::Outbox::drain).

use std::fmt;

use crate::id::MessageId;

/// A message that was rejected or ran out of attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedJob {
    /// The name of its queue.
    pub queue: String,
    /// The message's id.
    pub id: MessageId,
    /// The error of its last attempt.
    pub error: String,
}

/// The error of a drain in which jobs failed permanently, or whose work did not end.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainError {
    /// The jobs that have failed since the previous drain.
    pub failures: Vec<FailedJob>,
    /// The queue and last error of the message that would have exceeded the limit.
    pub(super) endless: Option<(String, String)>,
}

impl fmt::Display for DrainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((queue, error)) = &self.endless else {
            f.write_str("jobs have failed:")?;
            return (self.failures.iter())
                .try_for_each(|job| write!(f, "\n  {} {}: {}", job.queue, job.id, job.error));
        };
        write!(f, "the work in queue {queue} does not end")?;
        if !error.is_empty() {
            write!(f, " (last error: {error})")?;
        }
        f.write_str(
            "; a job publishes itself or is retried forever, or the test needs a higher \
             `drain_limit`",
        )
    }
}

/// The same as `Display`, because tests show errors through `unwrap` and `?`.
impl fmt::Debug for DrainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for DrainError {}
