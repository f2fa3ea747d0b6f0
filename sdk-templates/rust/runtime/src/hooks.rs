//! Hooks: what a program has run around its publishes and around its handlers, such as traces.
//! `publisher` and `worker::attempt` call them.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use crate::error::Error;
use crate::message::{Headers, Message, Published};
use crate::worker::ctx::Ctx;
use crate::worker::failure::Failure;

/// Functions around the work of a client; see
/// [`ClientBuilder::hooks`](crate::ClientBuilder::hooks). The first hooks that it is given are the
/// outermost: they begin first and end last.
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
    /// Called once for each message, before it is handed in. It must not wait. What it returns is
    /// called when the result is known, before the program gets it.
    fn publish(&self, publishing: &mut Publishing<'_>) -> Option<PublishEnd> {
        let _ = publishing;
        None
    }

    /// Called for each attempt of an app's worker. `next` calls the handler, and gives its failure;
    /// a payload that does not decode is one, too. What this returns settles the message: it may be
    /// another failure, and `next` need not be called at all. A panic is a failed attempt. A snooze
    /// is no failure: `next` gives `Ok`, [`Ctx::snoozed`] has the delay, and `Ok` from here snoozes
    /// the message.
    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        let _ = ctx;
        next.run()
    }
}

/// What is called with the result of a publish.
pub type PublishEnd = Box<dyn FnOnce(&Result<Published, Error>) + Send>;

/// A handler that runs, and what its result means for the message.
pub type HandlerFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>>;

/// A message that is about to be published.
#[derive(Debug)]
pub struct Publishing<'m> {
    queue: &'m str,
    headers: Headers,
}

impl Publishing<'_> {
    /// Where it goes.
    #[must_use]
    pub fn queue(&self) -> &str {
        self.queue
    }

    /// Gives the message a header. One of that name that the program has given it stays.
    pub fn set_header(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.headers = self.headers.iter().filter(|(other, _)| *other != name).collect();
        self.headers.push(name, value);
    }
}

/// The rest of an attempt: the next hooks, and in the end the handler.
pub struct Next<'a> {
    pub(crate) hooks: &'a [Arc<dyn Hooks>],
    pub(crate) ctx: &'a Ctx,
    pub(crate) handler: &'a (dyn Fn() -> HandlerFuture<'a> + Send + Sync),
}

impl<'a> Next<'a> {
    /// Runs it.
    #[must_use]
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

/// The hooks of a client, the outermost first.
#[derive(Clone, Default)]
pub(crate) struct HookList(Vec<Arc<dyn Hooks>>);

impl HookList {
    pub(crate) fn add(&mut self, hooks: impl Hooks) {
        self.0.push(Arc::new(hooks));
    }

    pub(crate) fn as_slice(&self) -> &[Arc<dyn Hooks>] {
        &self.0
    }

    /// Calls the hooks for a message, which gets their headers, and gives what to call with the
    /// result.
    pub(crate) fn publish(&self, queue: &str, message: &mut Message) -> Option<PublishEnd> {
        if self.0.is_empty() {
            return None;
        }
        let mut publishing = Publishing { queue, headers: Headers::new() };
        let mut ends: Vec<PublishEnd> =
            self.0.iter().filter_map(|hooks| hooks.publish(&mut publishing)).collect();
        for (name, value) in publishing.headers.iter() {
            if message.options.headers.get(name).is_none() {
                message.options.headers.push(name, value);
            }
        }
        match ends.len() {
            0 | 1 => ends.pop(),
            _ => Some(Box::new(move |result| ends.into_iter().rev().for_each(|end| end(result)))),
        }
    }
}

impl fmt::Debug for HookList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} hooks", self.0.len())
    }
}
