//! The deadlines and waiters of a graceful shutdown. This state survives reconnects, so a broker
//! restart during shutdown loses nothing.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;

/// How long a closing client waits for a broker that answers nothing.
pub(crate) const CONFIRM_LIMIT: Duration = Duration::from_secs(5);

/// A request to close the client.
#[derive(Debug)]
pub(crate) struct Close {
    /// How long running handlers may take to finish.
    pub(crate) grace: Duration,
    /// The caller waiting for the result, if any.
    pub(crate) reply: Option<oneshot::Sender<Result<(), Error>>>,
}

/// The state of a client that closes.
#[derive(Debug)]
pub(crate) struct Shutdown {
    /// The deadline for the broker to confirm unsubscribes.
    agree_until: Instant,
    /// The end of the grace period.
    work_until: Instant,
    /// The deadline for the broker's next reply. Set once the program has finished, and extended by
    /// each reply.
    confirm_until: Option<Instant>,
    replies: Vec<oneshot::Sender<Result<(), Error>>>,
    /// Whether a connection was lost with unconfirmed work.
    unconfirmed: bool,
}

impl Shutdown {
    pub(crate) fn new(close: Close, now: Instant) -> Shutdown {
        Shutdown {
            agree_until: now + CONFIRM_LIMIT,
            work_until: now + close.grace,
            confirm_until: None,
            replies: close.reply.into_iter().collect(),
            unconfirmed: false,
        }
    }

    /// Adds another close request, which may shorten the grace period.
    pub(crate) fn join(&mut self, close: Close, now: Instant) {
        self.work_until = self.work_until.min(now + close.grace);
        self.replies.extend(close.reply);
    }

    /// Returns `true` once, when the program becomes idle or the grace period ends. `busy` means
    /// that it holds work, and `expecting` that calls may still arrive.
    pub(crate) fn ends_work(&mut self, now: Instant, busy: bool, expecting: bool) -> bool {
        let goes_on = (busy && now < self.work_until)
            || (expecting && now < self.agree_until.min(self.work_until));
        if self.confirm_until.is_some() || goes_on {
            return false;
        }
        self.confirm_until = Some(now + CONFIRM_LIMIT);
        true
    }

    /// Whether nothing more is accepted.
    pub(crate) fn has_ended_work(&self) -> bool {
        self.confirm_until.is_some()
    }

    /// Extends the confirmation deadline after a reply.
    pub(crate) fn answered(&mut self, now: Instant) {
        if let Some(until) = &mut self.confirm_until {
            *until = now + CONFIRM_LIMIT;
        }
    }

    /// Returns whether the confirmation deadline has passed.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.confirm_until.is_some_and(|until| now >= until)
    }

    /// Returns the next shutdown deadline.
    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        let next_work = if now < self.agree_until {
            self.agree_until.min(self.work_until)
        } else {
            self.work_until
        };
        self.confirm_until.unwrap_or(next_work)
    }

    /// Records that a connection was lost with unconfirmed work.
    pub(crate) fn lose(&mut self) {
        self.unconfirmed = true;
    }

    /// Sends the result to all waiters and returns it. `unsent` means that some work was never
    /// sent.
    pub(crate) fn finish(self, unsent: bool) -> Result<(), Error> {
        let failed = self.unconfirmed || unsent;
        let result = if failed {
            Err(Error::Disconnected { maybe_stored: self.unconfirmed })
        } else {
            Ok(())
        };
        for reply in self.replies {
            answer(Some(reply), result.clone());
        }
        result
    }
}

pub(crate) fn answer(reply: Option<oneshot::Sender<Result<(), Error>>>, result: Result<(), Error>) {
    if let Some(reply) = reply {
        // The caller may have stopped waiting, so send errors are ignored.
        let _ = reply.send(result);
    }
}
