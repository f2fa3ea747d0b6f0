//! The warnings about handlers that fail, are cancelled or run too long.

use std::time::Duration;

use crate::handler::ctx::Ctx;
use crate::log::{Log, LoggedAttempt};
use crate::worker::Worker;

impl Log {
    /// Warns once per queue if a message that failed or was snoozed will not be redelivered.
    pub(crate) fn warn_if_dropped(&self, worker: &Worker, ctx: &Ctx) {
        if ctx.group().is_empty() && worker.may_drop() {
            self.warn_once(format_args!(
                "queue {}: a consumer without a group drops failed and snoozed messages; name a \
                 group to get retries and dead letters",
                ctx.queue()
            ));
        }
    }

    /// Logs a failed attempt. The same reason for another message counts as a repeat.
    pub(crate) fn failed(&self, worker: &Worker, ctx: &Ctx, reason: &str) {
        self.warn_if_dropped(worker, ctx);
        let effect = if worker.handles_dead_letters {
            ", and is retried until it returns `Ok`"
        } else if ctx.group().is_empty() && worker.may_drop() {
            ", and its message is dropped"
        } else {
            ""
        };
        let handler = worker.label();
        let text = format_args!("{handler} failed{effect}: {reason}");
        self.attempt_failed(text, logged(ctx));
    }

    /// Logs that the broker or a shutdown cancelled a handler.
    pub(crate) fn cancelled(&self, worker: &Worker, ctx: &Ctx, why: &str) {
        self.warn_always(&format!("{} is cancelled: {why}", worker.label()), logged(ctx));
    }

    /// Logs that a dead letter handler without a timeout has run for longer than its job may.
    pub(crate) fn overdue(&self, worker: &Worker, ctx: &Ctx, job_timeout: Duration) {
        let handler = worker.label();
        let text = format_args!(
            "{handler} is still running after the job's timeout of {job_timeout:?}, and delays \
             other dead letters; give it its own `timeout`"
        );
        self.warn_about(text, logged(ctx));
    }
}

fn logged(ctx: &Ctx) -> LoggedAttempt<'_> {
    LoggedAttempt { queue: ctx.queue(), id: ctx.id(), seq: ctx.seq(), attempt: ctx.attempt() }
}
