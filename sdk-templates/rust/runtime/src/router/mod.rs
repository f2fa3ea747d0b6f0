//! Job routers: services whose RPCs are durable jobs, each on its own queue.
//!
//! This module acts on all of a router's queues. `jobs` has its workers, which generated code
//! creates through `builder`, and `options` configures them.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::JoinSet;

use crate::client::Client;
use crate::error::Error;
use crate::queue::control::{self, PauseOptions, QueueCounts};

pub(crate) mod builder;
pub(crate) mod error;
pub(crate) mod jobs;
pub(crate) mod options;

/// How many of a router's queues are paused, resumed or counted at once.
const REQUESTS_MAX: usize = 16;

/// Pauses, resumes and counts all jobs of a router. Generated routers dereference to this type.
///
/// The methods cover the job types that the program was compiled with. They are not atomic: each
/// tries all queues, and then returns the first error.
#[derive(Debug, Clone)]
pub struct Router {
    client: Client,
    queues: &'static [&'static str],
}

/// The number of a router's jobs in each state, returned by [`Router::counts`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouterCounts {
    /// The sums over all job types. A shared dead letter queue counts once, and `paused` is true
    /// only if every queue is paused.
    pub total: QueueCounts,
    /// The counts of each job type, by queue name.
    pub jobs: BTreeMap<&'static str, QueueCounts>,
}

impl Router {
    /// The constructor used by generated code.
    #[doc(hidden)]
    #[must_use]
    pub fn new(client: &Client, queues: &'static [&'static str]) -> Router {
        Router { client: client.clone(), queues }
    }

    /// Returns the names of the router's queues.
    #[must_use]
    pub fn queues(&self) -> &'static [&'static str] {
        self.queues
    }

    /// Pauses deliveries until [`Router::resume`]. Publishes and running handlers are unaffected.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn pause(&self) -> Result<(), Error> {
        self.pause_with(PauseOptions::new()).await
    }

    /// Like [`Router::pause`], for one group or lane, or for a limited time.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn pause_with(&self, options: PauseOptions) -> Result<(), Error> {
        let duration = options.duration;
        let paused = self.each(|client, queue| {
            let target = options.target(queue);
            async move { client.pause(&target, duration).await }
        });
        paused.await.map(drop)
    }

    /// Ends the pause of every queue. Pauses of single groups and lanes remain.
    ///
    /// # Errors
    /// See [`Client::resume`].
    pub async fn resume(&self) -> Result<(), Error> {
        self.resume_with(PauseOptions::new()).await
    }

    /// Ends the pause of the group or lane in `options` on every queue.
    ///
    /// # Errors
    /// See [`Client::resume`].
    pub async fn resume_with(&self, options: PauseOptions) -> Result<(), Error> {
        let resumed = self.each(|client, queue| {
            let target = options.target(queue);
            async move { client.resume(&target).await }
        });
        resumed.await.map(drop)
    }

    /// Counts the jobs by state, in total and for each job type.
    ///
    /// # Errors
    /// See [`Queue::counts`](crate::Queue::counts).
    pub async fn counts(&self) -> Result<RouterCounts, Error> {
        let all =
            self.each(|client, queue| async move { control::count(&client, queue).await }).await?;

        let mut total = QueueCounts { paused: true, ..QueueCounts::default() };
        let mut jobs = BTreeMap::new();
        let mut counted = BTreeSet::new();
        for (queue, (counts, dead_letter_queue)) in all {
            total.ready += counts.ready;
            total.delayed += counts.delayed;
            total.in_flight += counts.in_flight;
            total.backing_off += counts.backing_off;
            total.paused &= counts.paused;
            if counted.insert(dead_letter_queue) {
                total.dead += counts.dead;
            }
            jobs.insert(queue, counts);
        }
        Ok(RouterCounts { total, jobs })
    }

    /// Runs a request for every queue, and returns the first error in name order.
    async fn each<T, F>(
        &self,
        request: impl Fn(Client, &'static str) -> F,
    ) -> Result<Vec<(&'static str, T)>, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let mut replies = BTreeMap::new();
        for chunk in self.queues.chunks(REQUESTS_MAX) {
            let mut running = JoinSet::new();
            for &queue in chunk {
                let reply = request(self.client.clone(), queue);
                running.spawn(async move { (queue, reply.await) });
            }
            replies.extend(running.join_all().await);
        }
        replies.into_iter().map(|(queue, reply)| Ok((queue, reply?))).collect()
    }
}
