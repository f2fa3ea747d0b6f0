//! The workers of a router, and the concurrency limit that they share.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use crate::router::options::JobOptions;
use crate::worker::Worker;
use crate::worker::limit::SharedLimit;

/// One job type of router `R`, such as `PhotosRouter::RESIZE`.
#[derive(Debug, Clone)]
pub struct Job<R> {
    queue: &'static str,
    router: PhantomData<fn() -> R>,
}

impl<R> Job<R> {
    /// The constructor used by generated code.
    #[doc(hidden)]
    #[must_use]
    pub const fn new(queue: &'static str) -> Job<R> {
        Job { queue, router: PhantomData }
    }

    /// Returns the name of the job's queue.
    #[must_use]
    pub const fn queue(&self) -> &'static str {
        self.queue
    }
}

/// A worker for each job type of router `R`, returned by the router's `implement` function.
///
/// All job types share one concurrency limit, and take turns. The default is the
/// [app's limit](crate::App::concurrency), or 1 if the app has none.
#[derive(Debug)]
#[must_use = "jobs do nothing until they are added to an app"]
pub struct Jobs<R> {
    workers: Vec<Worker>,
    shared: JobOptions,
    per_job: BTreeMap<&'static str, JobOptions>,
    router: PhantomData<fn() -> R>,
}

impl<R> Jobs<R> {
    pub(crate) fn new(workers: Vec<Worker>) -> Jobs<R> {
        Jobs { workers, shared: JobOptions::new(), per_job: BTreeMap::new(), router: PhantomData }
    }

    /// Limits how many jobs of all types run at once, replacing the app's limit.
    ///
    /// # Panics
    /// Panics if `jobs` is 0.
    #[track_caller]
    pub fn concurrency(self, jobs: u32) -> Jobs<R> {
        self.with(JobOptions::new().concurrency(jobs))
    }

    /// Sets options for all job types. Options that are not set keep their values.
    pub fn with(self, options: JobOptions) -> Jobs<R> {
        Jobs { shared: options.or(self.shared), ..self }
    }

    /// Sets options for one job type. They override those for all types.
    pub fn job(mut self, job: Job<R>, options: JobOptions) -> Jobs<R> {
        let earlier = self.per_job.remove(job.queue).unwrap_or_default();
        self.per_job.insert(job.queue, options.or(earlier));
        self
    }

    /// Returns the workers with their options applied.
    pub(crate) fn into_workers(self) -> impl Iterator<Item = Worker> {
        let Jobs { workers, shared, mut per_job, .. } = self;
        let shared = shared.with_shared_limit();
        let fallback = SharedLimit::for_router(1);
        workers.into_iter().map(move |mut worker| {
            worker.fallback_limit = Some(fallback.clone());
            let own = per_job.remove(worker.queue).unwrap_or_default();
            own.or(shared.clone()).apply(worker)
        })
    }
}
