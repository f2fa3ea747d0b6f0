//! Hooks (middleware) around publishes and handlers, for example for tracing. `publish`, `call` and
//! `worker` run them.

use std::cell::RefCell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::Error;
use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::message::{HEADER_BYTES_MAX, HEADERS_MAX, Headers, Message, Published};
use crate::rpc::error::CallError;
use crate::rpc::status::Status;
use crate::rpc::{CallInfo, Replied};

/// Middleware around publishes and handlers, installed with
/// [`ClientBuilder::hooks`](crate::ClientBuilder::hooks). Hooks added first are outermost: they
/// start first and finish last.
///
/// ```
/// use std::time::Instant;
/// use qwerq::{Client, Ctx, HandlerFuture, Hooks, Next};
///
/// struct Slow;
///
/// impl Hooks for Slow {
///     fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
///         Box::pin(async move {
///             let began = Instant::now();
///             let result = next.run().await;
///             if began.elapsed().as_secs() > 5 {
///                 eprintln!("message {} of {} took {:?}", ctx.seq(), ctx.queue(), began.elapsed());
///             }
///             result
///         })
///     }
/// }
///
/// let builder = Client::builder("localhost:9876").hooks(Slow);
/// ```
pub trait Hooks: Send + Sync + 'static {
    /// Called once per message before it is queued for sending. Must not block. The returned
    /// callback receives the publish result before the caller does.
    fn publish(&self, publishing: &mut Publishing<'_>) -> Option<PublishEnd> {
        let _ = publishing;
        None
    }

    /// Wraps each attempt of an app's worker. `next` runs the handler and returns its result,
    /// including a failure to decode the payload.
    ///
    /// The value returned here settles the message. A hook may replace the failure or skip `next`
    /// entirely. A panic counts as a failed attempt.
    ///
    /// If the handler snoozes, `next` returns `Ok` and [`Ctx::snoozed`] returns the delay.
    /// Returning `Ok` then snoozes the message.
    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        let _ = ctx;
        next.run()
    }

    /// Called before a request/reply call is sent. Must not block. The returned callback receives
    /// the result before the caller does, and is dropped if the call is cancelled.
    ///
    /// If the hooks' headers would take the call above 64 headers or 32 KiB of headers, it is sent
    /// with only the caller's.
    fn before_call(&self, request: &mut Publishing<'_>) -> Option<CallEnd> {
        let _ = request;
        None
    }

    /// Wraps the handler of a service, which runs when `next` is awaited. The caller receives the
    /// output of the returned future. A manual [`Responder`](crate::Responder) loop has no hooks.
    ///
    /// An application's error appears here as `invalid-argument`, with its code in the message. If
    /// the hook returns that status unchanged, the caller receives the original error.
    fn around_serve<'a>(
        &'a self,
        queue: &'a str,
        call: &'a CallInfo,
        next: ReplyFuture<'a>,
    ) -> ReplyFuture<'a> {
        let _ = (queue, call);
        next
    }

    /// Checks an incoming call, for example its credentials. If it fails, the handler does not run,
    /// and the caller receives the error. It runs inside all [`Hooks::around_serve`] hooks.
    fn before_serve<'a>(&'a self, queue: &'a str, call: &'a CallInfo) -> CheckFuture<'a> {
        let _ = (queue, call);
        Box::pin(async { Ok(()) })
    }
}

/// The future of [`Hooks::before_serve`].
pub type CheckFuture<'a> = Pin<Box<dyn Future<Output = Result<(), CallError>> + Send + 'a>>;

/// Like [`ReplyFuture`], with the handler's full error.
pub(crate) type AnswerFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Bytes, CallError>> + Send + 'a>>;

/// A callback that receives the result of a call.
pub type CallEnd = Box<dyn FnOnce(&Result<Replied, Error>) + Send + Sync>;

/// The future of a service's handler. Its output is the encoded reply.
pub type ReplyFuture<'a> = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send + 'a>>;

/// A callback that receives the result of a publish.
pub type PublishEnd = Box<dyn FnOnce(&Result<Published, Error>) + Send>;

/// The future of a running handler. Its output decides how the message is settled.
pub type HandlerFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>>;

/// A message that is about to be published.
#[derive(Debug)]
pub struct Publishing<'m> {
    queue: &'m str,
    headers: Headers,
}

impl Publishing<'_> {
    /// Returns the destination queue.
    #[must_use]
    pub fn queue(&self) -> &str {
        self.queue
    }

    /// Sets a header on the message, unless the caller already set one with that name.
    pub fn set_header(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.headers = self.headers.iter().filter(|(other, _)| *other != name).collect();
        self.headers.push(name, value);
    }

    fn add_headers_to(&self, message: &mut Message) {
        for (name, value) in self.headers.iter() {
            if message.options.headers.get(name).is_none() {
                message.options.headers.push(name, value);
            }
        }
    }
}

/// The rest of the middleware chain, ending with the handler.
pub struct Next<'a> {
    pub(crate) hooks: &'a [Arc<dyn Hooks>],
    pub(crate) ctx: &'a Ctx,
    pub(crate) handler: &'a (dyn Fn() -> HandlerFuture<'a> + Send + Sync),
}

impl<'a> Next<'a> {
    /// Runs the remaining hooks and the handler.
    pub fn run(self) -> HandlerFuture<'a> {
        match self.hooks.split_first() {
            Some((first, hooks)) => first.handle(self.ctx, Next { hooks, ..self }),
            None => (self.handler)(),
        }
    }
}

impl fmt::Debug for Next<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Next").field("hooks", &self.hooks.len()).finish_non_exhaustive()
    }
}

/// The hooks of a client, outermost first.
#[derive(Clone, Default)]
pub(crate) struct HookList(Vec<Arc<dyn Hooks>>);

impl HookList {
    pub(crate) fn add(&mut self, hooks: impl Hooks) {
        self.0.push(Arc::new(hooks));
    }

    pub(crate) fn as_slice(&self) -> &[Arc<dyn Hooks>] {
        &self.0
    }

    /// Runs the call hooks, adds their headers to the request and returns their callbacks.
    pub(crate) fn before_call(&self, queue: &str, request: &mut Message) -> Vec<CallEnd> {
        let mut publishing = Publishing { queue, headers: Headers::new() };
        let ends = self.0.iter().filter_map(|hooks| hooks.before_call(&mut publishing)).collect();

        let given = request.options.headers.len();
        publishing.add_headers_to(request);

        // Tracing must not make a valid call fail.
        let headers = &mut request.options.headers;
        if headers.len() > HEADERS_MAX || headers.size_bytes() > HEADER_BYTES_MAX {
            headers.truncate(given);
        }
        ends
    }

    /// Wraps a service's handler in the hooks. No hook runs before the outer ones have awaited it.
    pub(crate) async fn around_serve(
        &self,
        queue: &str,
        call: &CallInfo,
        handler: AnswerFuture<'_>,
    ) -> Result<Bytes, CallError> {
        if self.0.is_empty() {
            return handler.await;
        }

        let mut next: ReplyFuture<'_> = Box::pin(async {
            self.check_and_answer(queue, call, handler).await.map_err(error_to_status)
        });
        for hooks in self.0.iter().rev() {
            next = Box::pin(async move { hooks.around_serve(queue, call, next).await });
        }
        let answering = async { next.await.map_err(|status| status_to_error(&status)) };
        HANDLER_ERROR.scope(RefCell::new(None), answering).await
    }

    async fn check_and_answer(
        &self,
        queue: &str,
        call: &CallInfo,
        handler: AnswerFuture<'_>,
    ) -> Result<Bytes, CallError> {
        for hooks in &self.0 {
            hooks.before_serve(queue, call).await?;
        }
        handler.await
    }

    /// Runs the publish hooks, adds their headers to the message and returns their combined
    /// callback.
    pub(crate) fn publish(&self, queue: &str, message: &mut Message) -> Option<PublishEnd> {
        if self.0.is_empty() {
            return None;
        }
        let mut publishing = Publishing { queue, headers: Headers::new() };
        let mut ends: Vec<PublishEnd> =
            self.0.iter().filter_map(|hooks| hooks.publish(&mut publishing)).collect();
        publishing.add_headers_to(message);
        match ends.len() {
            0 | 1 => ends.pop(),
            _ => Some(Box::new(move |result| ends.into_iter().rev().for_each(|end| end(result)))),
        }
    }
}

tokio::task_local! {
    /// The error of the handler that the running `around_serve` hooks wrap. They receive a
    /// [`Status`], which has no room for an application's code or details.
    static HANDLER_ERROR: RefCell<Option<CallError>>;
}

/// Converts a handler's error for the hooks, and keeps it for [`status_to_error`].
fn error_to_status(error: CallError) -> Status {
    let status = error.to_status();
    // This fails only if a hook polls the handler outside its own task.
    let _ = HANDLER_ERROR.try_with(|kept| kept.replace(Some(error)));
    status
}

/// Returns the handler's original error, unless a hook has replaced its status.
pub(crate) fn status_to_error(status: &Status) -> CallError {
    match HANDLER_ERROR.try_with(|kept| kept.borrow().clone()) {
        Ok(Some(error)) if error.to_status() == *status => error,
        _ => status.clone().into(),
    }
}

impl fmt::Debug for HookList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} hooks", self.0.len())
    }
}
