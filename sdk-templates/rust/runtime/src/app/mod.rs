//! The lifecycle of an app: starts its workers and services and shuts them down. Message handling
//! is in `worker`, and call handling in `serving`.

pub(crate) mod signals;

use std::convert::Infallible;
use std::fmt;
use std::future::{Future, pending};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;

use crate::app::signals::Signals;
use crate::call::ServeOptions;
use crate::call::serving::{self, Method, Serve};
use crate::client::Client;
use crate::codec::wire_time::millis;
use crate::consume_options::ConsumeOptions;
use crate::error::Error;
use crate::handler::state::States;
use crate::router::jobs::Jobs;
use crate::stop::{Stop, Stopper};
use crate::worker::handling::Consumer;
use crate::worker::limit::SharedLimit;
use crate::worker::running::Running;
use crate::worker::{ConsumerFn, Worker};

mod error;

pub use error::AppError;

/// Runs workers and services on one connection.
///
/// ```no_run
/// use qwerq::{App, Failure, Raw, State};
///
/// #[qwerq::consumer("notes", group = "archive", concurrency = 8)]
/// async fn archive(Raw(note): Raw, State(folder): State<String>) -> Result<(), Failure> {
///     tokio::task::spawn_blocking(move || std::fs::write(folder, note)).await??;
///     Ok(())
/// }
///
/// #[tokio::main(flavor = "current_thread")]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     App::connect("localhost:9876").await?.state("notes".to_owned()).worker(archive).run().await?;
///     Ok(())
/// }
/// ```
///
/// After a lost connection, the app reconnects and resubscribes. It runs until it is asked to stop,
/// or until a subscription fails, in which case it returns that error.
///
/// Either way it shuts down gracefully. It stops taking messages, releases prefetched ones without
/// using up an attempt, and lets running handlers finish. [`App::run`] returns once the broker has
/// confirmed the last settlements. Dropping the future aborts the app immediately.
#[must_use = "an app does nothing until it runs"]
pub struct App {
    client: Client,
    /// The app has connected the client itself.
    owns_client: bool,
    /// The app runs until a signal, which is meant for the whole process.
    handles_signals: bool,
    states: States,
    workers: Vec<Worker>,
    methods: Vec<(Method, ServeOptions)>,
    grace: Option<Duration>,
    timeout: Option<Duration>,
    limit: Option<SharedLimit>,
    ready: Option<Box<dyn FnOnce() + Send>>,
}

/// How long an app waits for its broker when it starts.
const WAIT: Duration = Duration::from_secs(30);

impl App {
    /// Connects to the broker at `host:port` and creates an app that closes the connection when it
    /// stops. Waits up to 30 s for the broker, so the two can start in any order.
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`](crate::ClientBuilder::connect).
    pub async fn connect(address: impl Into<String>) -> Result<App, Error> {
        Ok(App {
            owns_client: true,
            ..App::new(Client::builder(address).wait(WAIT).connect().await?)
        })
    }

    /// Creates an app from an existing client. The connection stays open after the app stops if the
    /// program holds another handle to it. Subscriptions and responders do not count as handles.
    pub fn new(client: Client) -> App {
        App {
            client,
            owns_client: false,
            handles_signals: false,
            states: States::default(),
            workers: Vec::new(),
            methods: Vec::new(),
            grace: None,
            timeout: None,
            limit: None,
            ready: None,
        }
    }

    /// Returns the app's connection.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Registers shared state. Handlers that take a `State<T>` argument receive a clone of `value`.
    /// Each type can be registered once.
    pub fn state<T: Clone + Send + Sync + 'static>(mut self, value: T) -> App {
        self.states.insert(value);
        self
    }

    /// Adds a worker that runs a `#[qwerq::consumer]` function.
    pub fn worker<F, Args>(self, function: F) -> App
    where
        F: ConsumerFn<Args>,
    {
        self.worker_with(function, |options| options)
    }

    /// Like [`App::worker`], but lets `change` override the attribute's options, for example to
    /// read the group from the environment.
    pub fn worker_with<F, Args>(
        mut self,
        function: F,
        change: impl FnOnce(ConsumeOptions) -> ConsumeOptions,
    ) -> App
    where
        F: ConsumerFn<Args>,
    {
        // Only the function's type is needed.
        let _ = function;
        let mut worker = F::Consumer::worker();
        worker.options = change(worker.options);
        self.workers.push(worker);
        self
    }

    /// Like [`App::worker`], but consumes the queue called `name`, which has the same contract as
    /// the one in the attribute. See [`Queue::create_named`](crate::Queue::create_named).
    pub fn worker_named<F, Args>(self, function: F, name: &str) -> App
    where
        F: ConsumerFn<Args>,
    {
        let mut app = self.worker(function);
        app.workers.last_mut().expect("a worker was just added").named = Some(name.to_owned());
        app
    }

    /// Like [`App::worker`], but the handler takes its slots from `limit` instead of the app's
    /// [limit](App::concurrency).
    pub fn worker_limited<F, Args>(self, function: F, limit: &SharedLimit) -> App
    where
        F: ConsumerFn<Args>,
    {
        self.worker_limited_with(function, limit, |options| options)
    }

    /// Combines [`App::worker_limited`] and [`App::worker_with`].
    pub fn worker_limited_with<F, Args>(
        self,
        function: F,
        limit: &SharedLimit,
        change: impl FnOnce(ConsumeOptions) -> ConsumeOptions,
    ) -> App
    where
        F: ConsumerFn<Args>,
    {
        let mut app = self.worker_with(function, change);
        app.workers.last_mut().expect("a worker was just added").limit = Some(limit.clone());
        app
    }

    /// Adds a worker that was built at run time, as `qwer-q consume --exec` does.
    #[doc(hidden)]
    pub fn built_worker(mut self, worker: Worker) -> App {
        self.workers.push(worker);
        self
    }

    /// Adds a worker for each job type of a router, as in
    /// `app.jobs(PhotosRouter::implement(handlers))`.
    pub fn jobs<R>(mut self, jobs: Jobs<R>) -> App {
        self.workers.extend(jobs.into_workers());
        self
    }

    /// Limits how many handlers run at once across all workers; see [`SharedLimit`]. Each worker's
    /// own `concurrency` defaults to this limit and is capped at it. Services and dead letter
    /// handlers do not count. By default, only the workers' own limits apply.
    ///
    /// # Panics
    /// Panics if `handlers` is 0.
    #[track_caller]
    pub fn concurrency(mut self, handlers: u32) -> App {
        self.limit = Some(SharedLimit::for_app(handlers));
        self
    }

    /// Adds a server generated by `#[qwerq::service]` or `qwer-q gen`. Each method handles up to 32
    /// calls concurrently.
    pub fn service(self, service: impl Serve) -> App {
        self.service_with(service, ServeOptions::default())
    }

    /// Like [`App::service`], with custom options.
    pub fn service_with(mut self, service: impl Serve, options: ServeOptions) -> App {
        self.methods.extend(service.methods().into_iter().map(|method| (method, options.clone())));
        self
    }

    /// Sets how long running handlers may take to finish during shutdown. After that, their
    /// attempts fail and unfinished calls return an error to the caller. By default the app waits
    /// indefinitely, or until a second signal.
    pub fn grace(mut self, grace: Duration) -> App {
        self.grace = Some(grace);
        self
    }

    /// Sets the handler timeout for workers whose attribute has no `timeout`. At the limit the
    /// handler's future is dropped, the attempt fails, and the worker takes the next message. By
    /// default there is no limit.
    pub fn timeout(mut self, timeout: Duration) -> App {
        self.timeout = Some(timeout);
        self
    }

    /// Calls `ready` once, when every subscription is open.
    pub fn on_ready(mut self, ready: impl FnOnce() + Send + 'static) -> App {
        self.ready = Some(Box::new(ready));
        self
    }

    /// Runs until Ctrl-C or SIGTERM, then shuts down gracefully.
    ///
    /// A second signal aborts running handlers. Two SIGTERMs within a second count as one. After
    /// this call, these signals no longer terminate the process, even once the app has stopped.
    ///
    /// When a signal has stopped the last app of a client, the client's other subscriptions and
    /// responders end too.
    ///
    /// # Errors
    /// Returns an [`AppError`] if the app cannot start or stops unexpectedly.
    pub async fn run(mut self) -> Result<(), AppError> {
        self.handles_signals = true;
        let mut signals = Signals::listen().map_err(AppError::Signals)?;
        let (stopper, stop) = Stopper::new();
        let control = stopper.clone();
        let grace = self.grace;
        let told = async move {
            signals.next().await;
            control.stop();
            tokio::select! {
                _ = signals.next() => {}
                () = patience(grace) => {}
            }
            control.abandon();
        };
        self.run_told(told, stopper, stop).await
    }

    /// Runs until `stop` completes.
    ///
    /// # Errors
    /// See [`App::run`].
    pub async fn run_until(self, stop: impl Future<Output = ()>) -> Result<(), AppError> {
        let (stopper, heard) = Stopper::new();
        let control = stopper.clone();
        let grace = self.grace;
        let told = async move {
            stop.await;
            control.stop();
            patience(grace).await;
            control.abandon();
        };
        self.run_told(told, stopper, heard).await
    }

    /// Runs the app while polling `told`, which triggers the shutdown.
    async fn run_told(
        self,
        told: impl Future<Output = ()>,
        stopper: Stopper,
        stop: Stop,
    ) -> Result<(), AppError> {
        let told = pin!(async {
            told.await;
            pending::<Infallible>().await
        });
        tokio::select! {
            biased;
            never = told => match never {},
            ended = self.work(stopper, stop) => ended,
        }
    }

    async fn work(mut self, stopper: Stopper, stop: Stop) -> Result<(), AppError> {
        self.check()?;
        let client = self.client.clone();
        let owns_client = self.owns_client;
        let handles_signals = self.handles_signals;
        let registration = client.users().register_app();
        let ready = self.ready.take();
        let ended = tokio::select! {
            biased;
            // Opening subscriptions would block shutdown while the broker is unreachable.
            () = stop.stopping() => Ok(()),
            parts = self.open(&stop) => match parts {
                Ok(parts) => {
                    if let Some(ready) = ready {
                        ready();
                    }
                    run_all(parts, &stopper).await
                }
                Err(error) => Err(error),
            },
        };

        drop(registration);
        if handles_signals && ended.is_ok() && !client.users().has_running_app() {
            // The app has intercepted the signal, so a loop beside it would otherwise keep the
            // process alive.
            client.end_consumers();
        }

        let closed = match (owns_client || client.is_last(), stop.is_abandoned()) {
            (false, _) => client.confirm_settlements().await,
            // The grace period has already expired, so do not wait again.
            (true, true) => client.close_within(Duration::ZERO).await,
            (true, false) => client.close().await,
        };
        ended.and(closed.map_err(AppError::Close))
    }

    fn check(&self) -> Result<(), AppError> {
        if self.workers.is_empty() && self.methods.is_empty() {
            return Err(AppError::Empty);
        }
        if let Some(type_name) = self.states.twice() {
            return Err(AppError::StateTwice(type_name));
        }
        for worker in &self.workers {
            (worker.check)(&self.states)
                .map_err(|missing| AppError::MissingState { worker: worker.name, missing })?;
        }
        Ok(())
    }

    /// Opens every subscription; nothing is handled before all are open.
    async fn open(self, stop: &Stop) -> Result<Vec<Part>, AppError> {
        self.states.set_client(&self.client);
        let states = Arc::new(self.states);
        let id = LAST_ID.fetch_add(1, Ordering::Relaxed) + 1;
        let mut parts: Vec<Part> = Vec::new();
        let (mut dead_letter_handlers, workers): (Vec<_>, Vec<_>) =
            self.workers.into_iter().partition(|worker| worker.handles_dead_letters);
        for handler in &mut dead_letter_handlers {
            handler.inherit_group(&workers).map_err(|source| AppError::Worker {
                worker: handler.name,
                queue: handler.queue,
                source,
            })?;
            if handler.timeout.or(self.timeout).is_none() {
                handler.note_job_timeout(&workers);
            }
        }

        // The workers subscribe first, so that their `start_at` applies to a new group.
        for mut worker in workers.into_iter().chain(dead_letter_handlers) {
            let app_limit = self.limit.clone().filter(|_| !worker.handles_dead_letters);
            worker.limit = worker.limit.or(app_limit).or(worker.fallback_limit.take());
            if let Some(timeout) = worker.timeout.or(self.timeout) {
                worker = worker.timeout_ms(millis(timeout));
            }
            let name = worker.name;
            let queue = worker.queue;
            let failed = move |source: Error| AppError::Worker { worker: name, queue, source };
            let running = Running::open(&self.client, worker, Arc::clone(&states), id)
                .await
                .map_err(failed)?;
            let stop = stop.clone();
            parts.push(Box::pin(async move { running.run(stop).await.map_err(failed) }));
        }

        for (method, options) in self.methods {
            let service = method.service();
            let queue = method.queue();
            let failed = move |source: Error| AppError::Service { service, queue, source };
            let at_once = options.at_once();
            let responder = method.open(&self.client, options, id).await.map_err(failed)?;
            let stop = stop.clone();
            parts.push(Box::pin(async move {
                serving::answer_calls(method, responder, at_once, stop).await.map_err(failed)
            }));
        }
        Ok(parts)
    }
}

/// The id of the app that started last. The broker knows an app's subscriptions by it.
static LAST_ID: AtomicU32 = AtomicU32::new(0);

/// The future of a running worker or service method.
type Part = std::pin::Pin<Box<dyn Future<Output = Result<(), AppError>> + Send>>;

/// Runs all tasks to completion and returns the first error. When one ends, the others are asked to
/// stop.
async fn run_all(parts: Vec<Part>, stopper: &Stopper) -> Result<(), AppError> {
    let mut running: JoinSet<Result<(), AppError>> = parts.into_iter().collect();
    let mut ended = Ok(());
    while let Some(part) = running.join_next().await {
        stopper.stop();
        match part {
            Ok(part) => ended = ended.and(part),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // Tasks are only cancelled by dropping the set, which also ends this loop.
            Err(_) => {}
        }
    }
    ended
}

/// Sleeps for the grace period, or forever if there is none.
async fn patience(grace: Option<Duration>) {
    match grace {
        Some(grace) => tokio::time::sleep(grace).await,
        None => pending().await,
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App")
            .field("states", &self.states)
            .field("workers", &self.workers)
            .field("methods", &self.methods)
            .finish_non_exhaustive()
    }
}
