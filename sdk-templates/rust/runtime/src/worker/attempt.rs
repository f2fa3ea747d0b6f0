//! Runs one attempt: decodes the message, calls the handler and turns its result into a settlement.
//! Shared by apps and `testing`.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tracing::{Instrument as _, Level, Span};

use crate::field::unknown::may_be_newer;
use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::handler::outcome::Outcome;
use crate::handler::stack;
use crate::hooks::{HandlerFuture, HookList, Next};
use crate::lease::ack_result::AckResult;
use crate::lease::settlement::{LeaseAction, Settlement};
use crate::pending::submit::HandlerSubmits;
use crate::shared::{Shared, yielding};
use crate::worker::key_overlap::RunningKeys;
use crate::worker::{OnUndecodable, Worker};

/// The reason of an attempt that the app has cut short.
pub(crate) const STOPPED: &str = "the service stopped before the handler was done";

/// An attempt as the generated code makes it.
#[doc(hidden)]
pub type Attempting = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Done,
    Failed,
    Panicked,
    Undecodable,
}

/// Runs an attempt to its end with the hooks around it, without telling the broker.
pub(crate) async fn run(
    worker: &Worker,
    hooks: &HookList,
    ctx: &Ctx,
) -> (End, Result<(), Failure>) {
    let undecodable = AtomicBool::new(false);
    let handler = || -> HandlerFuture<'_> {
        Box::pin(async {
            ctx.cancellation().map_or(Ok(()), Err)?;
            // Inside of the hooks, so that they see the failure.
            let call = async {
                let outcome = (worker.handle)(ctx.clone()).await;
                // Hooks must see a failed submit too, so with hooks the slot stays taken meanwhile.
                if matches!(outcome, Outcome::Done)
                    && !hooks.as_slice().is_empty()
                    && let Some(submits) = unconfirmed_submits(ctx)
                {
                    return confirmed(submits).await.map_or_else(Outcome::Failed, |()| outcome);
                }
                outcome
            };
            let outcome = tokio::select! {
                biased;
                outcome = call => outcome,
                failure = ctx.cancelled() => Outcome::Failed(failure),
            };
            match outcome {
                Outcome::Done => result_of(worker, ctx)
                    .and_then(|result| result.reason)
                    .map_or(Ok(()), |why| Err(Failure::reject(why))),
                Outcome::Failed(failure) => match failure.snoozes() {
                    // Hooks must not count it as a failure.
                    Some(delay) => {
                        ctx.note_snooze(delay);
                        Ok(())
                    }
                    None => Err(failure),
                },
                Outcome::Undecodable(error) => {
                    undecodable.store(true, Ordering::Relaxed);
                    Err(not_decoded(worker, &error))
                }
            }
        })
    };
    let attempt = Next { hooks: hooks.as_slice(), ctx, handler: &handler };
    match caught(async { attempt.run().await }).instrument(span(ctx)).await {
        Ok(Ok(())) => {
            (End::Done, ctx.snoozed().map_or(Ok(()), |delay| Err(Failure::snooze(delay))))
        }
        Ok(failed) if undecodable.load(Ordering::Relaxed) => (End::Undecodable, failed),
        Ok(failed) => (End::Failed, failed),
        Err(text) => (
            End::Panicked,
            Err(Failure::retry(format!("the handler panicked: {text}"))
                .with_frames(stack::of_panic(&text))),
        ),
    }
}

/// Takes the submits that the ack must wait for. If the attempt cannot fail any more, their failures
/// are left to `close`.
fn unconfirmed_submits(ctx: &Ctx) -> Option<HandlerSubmits> {
    HandlerSubmits::take().filter(|_| ctx.can_fail())
}

async fn confirmed(submits: HandlerSubmits) -> Result<(), Failure> {
    submits.confirmed().await.map_err(|error| {
        Failure::retry(format!("the handler did not await a publish, and it failed: {error}"))
    })
}

/// Returns the span in which the hooks and the handler run.
fn span(ctx: &Ctx) -> Span {
    // Without a subscriber, `tracing` would write each new span to the `log` crate: a line per job.
    if !tracing::span_enabled!(target: "qwerq::worker", Level::INFO) {
        return Span::none();
    }
    tracing::info_span!(
        target: "qwerq::worker",
        "job",
        queue = ctx.queue(),
        id = %ctx.id(),
        attempt = ctx.attempt(),
    )
}

/// The handler's result, if it returned one.
pub(crate) fn result_of(worker: &Worker, ctx: &Ctx) -> Option<Box<AckResult>> {
    worker.returns_results.then(|| ctx.result()).flatten()
}

fn not_decoded(worker: &Worker, error: &prost::DecodeError) -> Failure {
    let reason = match &worker.contract {
        Some(contract) => format!("the payload is not a {}: {error}", contract.message_type),
        None => format!("the payload does not decode: {error}"),
    };
    match worker.on_undecodable {
        OnUndecodable::Reject if may_be_newer(error) && !worker.handles_dead_letters => {
            Failure::reject(format!(
                "{reason}; to retry such messages until an updated worker takes them, set \
                 `undecodable = \"nack\"` on the consumer, or `on_undecodable` in `JobOptions`"
            ))
        }
        OnUndecodable::Reject => Failure::reject(reason),
        OnUndecodable::Nack => Failure::retry(reason),
    }
}

/// Runs an attempt and settles the message. When the future is dropped after the handler has begun,
/// the attempt counts as failed.
///
/// If the ack must wait for the handler's submits, this returns the rest of the attempt instead, so
/// that the next message can begin.
pub(crate) async fn settle(
    worker: Arc<Worker>,
    shared: Arc<Shared>,
    ctx: Ctx,
    running_keys: Option<RunningKeys>,
) -> Option<Confirming> {
    let now = yielding::before_handler(&shared, worker.at_once()).await;
    if ctx.report_begun() {
        // The handler may block the thread that would write the report.
        let _ = yielding::ask(&shared, false).await;
    }

    // A signal may have come in that turn.
    if ctx.is_stopping() || !ctx.begin(now) {
        ctx.settle(LeaseAction::Settle(Settlement::Release));
        return None;
    }

    // Keys count only from here: on one thread, handlers that never yield run in order.
    let _keys = running_keys.and_then(|keys| keys.begin(&ctx, &shared.log));
    let unfinished = Unfinished(&ctx, &worker);
    // Hooks would count a dead letter as another attempt of its job.
    let no_hooks = HookList::default();
    let hooks = if worker.handles_dead_letters { &no_hooks } else { &shared.settings.hooks };
    let ended = match run(&worker, hooks, &ctx).await {
        // An unreadable dead letter is intact, so it is retried until a handler can read it.
        (End::Undecodable, Err(failure))
            if worker.handles_dead_letters && !ctx.delivery().is_unreadable =>
        {
            shared.log.warn(format_args!(
                "dead letter {} of queue {} is skipped: {}",
                ctx.id(),
                ctx.queue(),
                failure.reason()
            ));
            Ok(())
        }
        (_, ended) => ended.map_err(Failure::with_error_type),
    };
    if worker.batching.is_some() {
        for message in ctx.messages() {
            if let Some(Err(failure)) = own_result(&worker, message) {
                fail(&worker, &shared, message, &failure.with_error_type());
            }
        }
    }
    std::mem::forget(unfinished);
    match ended.as_ref().ok().and_then(|()| unconfirmed_submits(&ctx)) {
        Some(submits) => Some(Confirming { worker, shared, ctx, submits: Some(submits) }),
        None => {
            conclude(&worker, &shared, &ctx, ended);
            None
        }
    }
}

/// An attempt whose handler has returned, and whose ack waits for its submits. If this is dropped
/// before they are confirmed, the attempt counts as failed.
pub(crate) struct Confirming {
    worker: Arc<Worker>,
    shared: Arc<Shared>,
    ctx: Ctx,
    submits: Option<HandlerSubmits>,
}

impl Confirming {
    /// Waits for the submits, and settles the message.
    pub(crate) async fn settle(mut self) {
        if let Some(submits) = self.submits.take() {
            conclude(&self.worker, &self.shared, &self.ctx, confirmed(submits).await);
        }
    }
}

impl Drop for Confirming {
    fn drop(&mut self) {
        drop(Unfinished(&self.ctx, &self.worker));
    }
}

/// Settles the message as its attempt has ended.
fn conclude(worker: &Worker, shared: &Shared, ctx: &Ctx, ended: Result<(), Failure>) {
    let result = result_of(worker, ctx)
        .map(|result| AckResult { contract: worker.options.contract, ..*result });

    // A refused result dead-letters the message even if a hook overrides the failure.
    let is_refused = result.as_ref().is_some_and(|result| result.reason.is_some());
    match if is_refused { Ok(()) } else { ended } {
        Ok(()) => {
            ctx.settle(result.map_or(LeaseAction::Settle(Settlement::Ack), |result| {
                LeaseAction::Result(Box::new(result))
            }));
        }
        Err(failure) => fail(worker, shared, ctx, &failure),
    }
}

/// Settles a failed attempt and logs it, unless it has ended before.
fn fail(worker: &Worker, shared: &Shared, ctx: &Ctx, failure: &Failure) {
    if ctx.settle(failure.clone().into_action(worker.origin())) {
        match failure.snoozes() {
            Some(_) => shared.log.warn_if_dropped(worker, ctx),
            None => shared.log.failed(worker, ctx, failure.reason()),
        }
    }
}

/// Returns the result of a message that does not share the outcome of its batch.
pub(crate) fn own_result(worker: &Worker, message: &Ctx) -> Option<Result<(), Failure>> {
    Some(match message.own_outcome()? {
        Outcome::Done => Ok(()),
        Outcome::Failed(failure) => Err(failure.clone()),
        Outcome::Undecodable(error) => Err(not_decoded(worker, error)),
    })
}

/// Returns the failure of an attempt that the app has cut short. It skips the backoff, so that
/// later messages do not overtake this one.
pub(crate) fn interrupted() -> Failure {
    Failure::retry_after(Duration::ZERO, STOPPED)
}

/// A guard that nacks the message if its handler is aborted.
struct Unfinished<'c>(&'c Ctx, &'c Worker);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.settle(interrupted().into_action(self.1.origin()));
    }
}

/// Awaits a future; a panic is an error with its text.
pub(crate) async fn caught<T>(future: impl Future<Output = T>) -> Result<T, String> {
    let mut future = pin!(future);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))) {
        Ok(poll) => poll.map(Ok),
        Err(panic) => Poll::Ready(Err(text(&*panic))),
    })
    .await
}

/// Extracts the message from a panic payload.
fn text(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no panic message").to_owned()
}
