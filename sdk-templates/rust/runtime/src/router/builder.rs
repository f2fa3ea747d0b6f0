//! Turns the methods of a router's handler trait into workers. Used by generated code.

use std::pin::Pin;
use std::sync::Arc;

use crate::contract::ContractInfo;
use crate::contract::any::{AnyContract, AnyResultContract};
use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::lease::ack_result::AckResult;
use crate::router::jobs::Jobs;
use crate::worker::body::Body;
use crate::worker::{Attempting, Outcome, Worker};

/// A method of `H` that handles a message `M` and returns `T`.
type Handler<H, M, T> =
    for<'h> fn(&'h H, M, Ctx) -> Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'h>>;

/// Collects the workers that call the methods of `H`.
#[derive(Debug)]
#[must_use]
pub struct JobsBuilder<H> {
    handlers: Arc<H>,
    workers: Vec<Worker>,
}

impl<H: Send + Sync + 'static> JobsBuilder<H> {
    /// Creates a builder without workers.
    pub fn new(handlers: H) -> Self {
        JobsBuilder { handlers: Arc::new(handlers), workers: Vec::new() }
    }

    /// Adds a job type without a result.
    #[track_caller]
    pub fn handle<C: AnyContract>(mut self, handler: Handler<H, C::Body, ()>) -> Self {
        self.workers.push(self.worker::<C, _>(handler, |(), _| ()));
        self
    }

    /// Adds a job type whose acks carry the handler's result.
    #[track_caller]
    pub fn process<C: AnyResultContract>(
        mut self,
        handler: Handler<H, C::Body, C::ResultBody>,
    ) -> Self {
        let worker = self.worker::<C, _>(handler, |result, ctx| {
            ctx.set_result(AckResult::encode(result, C::OMITTED_FROM_RESULT_BODY));
        });
        self.workers.push(worker.returns_results(true));
        self
    }

    /// Returns the workers as those of router `R`.
    pub fn finish<R>(self) -> Jobs<R> {
        Jobs::new(self.workers)
    }

    #[track_caller]
    fn worker<C: AnyContract, T: 'static>(
        &self,
        handler: Handler<H, C::Body, T>,
        store: fn(&T, &Ctx),
    ) -> Worker {
        let handlers = Arc::clone(&self.handlers);
        let attempt = move |ctx: Ctx| -> Attempting {
            let handlers = Arc::clone(&handlers);
            Box::pin(async move {
                let job = match <C::Body as Body>::from_attempt(&ctx) {
                    Ok(job) => job,
                    Err(error) => return Outcome::Undecodable(error),
                };
                match handler(&handlers, job, ctx.clone()).await {
                    Ok(result) => {
                        store(&result, &ctx);
                        Outcome::Done
                    }
                    Err(failure) => Outcome::Failed(failure),
                }
            })
        };
        Worker::new(std::any::type_name::<H>(), C::CONTRACT.queue, |_| Ok(()), attempt)
            .contract(ContractInfo::of::<C>())
    }
}
