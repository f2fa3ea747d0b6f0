//! A client that closes: how long the program may finish what it has, how long the broker may take
//! to confirm it, and who is told. It outlives connections, so that a broker that restarts in
//! between loses nothing.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;
use crate::reconnect::answer;

/// How long a closing client waits for a broker that answers nothing.
pub(crate) const CONFIRM_LIMIT: Duration = Duration::from_secs(5);

/// The client is to be closed.
#[derive(Debug)]
pub(crate) struct Close {
    /// How long handlers may take to finish what they have.
    pub(crate) grace: Duration,
    /// Who waits for it.
    pub(crate) reply: Option<oneshot::Sender<Result<(), Error>>>,
}

/// The state of a client that closes.
#[derive(Debug)]
pub(crate) struct Shutdown {
    /// Until then the broker may agree that nothing more is handed over.
    agree_until: Instant,
    /// Until then the program may finish what it has.
    work_until: Instant,
    /// Set when the program has finished, and moved by each answer: until then the broker must
    /// answer something.
    confirm_until: Option<Instant>,
    replies: Vec<oneshot::Sender<Result<(), Error>>>,
    /// Something was lost with a connection, and nobody knows whether it was carried out.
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

    /// Somebody else wants it as well, perhaps sooner.
    pub(crate) fn join(&mut self, close: Close, now: Instant) {
        self.work_until = self.work_until.min(now + close.grace);
        self.replies.extend(close.reply);
    }

    /// Whether the program has just finished, or had its time: then nothing more is accepted.
    /// `busy` says that it holds something, `expecting` that the broker may still hand over calls.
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

    /// The broker has answered something, so it may take its time for the rest.
    pub(crate) fn answered(&mut self, now: Instant) {
        if let Some(until) = &mut self.confirm_until {
            *until = now + CONFIRM_LIMIT;
        }
    }

    /// Whether the broker has had its time as well.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.confirm_until.is_some_and(|until| now >= until)
    }

    /// When there is something to decide next.
    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        let next_work = if now < self.agree_until {
            self.agree_until.min(self.work_until)
        } else {
            self.work_until
        };
        self.confirm_until.unwrap_or(next_work)
    }

    /// A connection was lost with something unanswered on its way.
    pub(crate) fn lose(&mut self) {
        self.unconfirmed = true;
    }

    /// Tells those who wait how it went, and returns it for those who ask later. `unsent`:
    /// something never left.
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
