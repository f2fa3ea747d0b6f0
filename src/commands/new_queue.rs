//! Reports a queue that a command creates as a side effect, if its name looks like a mistake.
//!
//! Scripts create queues this way on purpose, so an ordinary new name is not a warning.

use std::io::{self, IsTerminal};

use qwerq::{Client, Error, ErrorCode};

use super::router;
use crate::broker::suggestion;
use crate::failure::Failure;
use crate::input::typo::is_typo;
use crate::output;

/// A queue that did not exist before the command's request.
pub(super) struct NewQueue {
    name: String,
    /// The job queues of the router with the same name, if there is one.
    jobs: Vec<String>,
}

impl NewQueue {
    /// Returns `None` if the queue exists, or if the lookup fails.
    pub(super) async fn lookup(client: &Client, name: &str) -> Option<NewQueue> {
        // Unlike `queue_info`, this request does not need the `look` permission.
        let error = client.schema(name, None).await.err()?;
        NewQueue::from_error(client, name, &error).await
    }

    /// Like [`NewQueue::lookup`], for a caller whose own request for the contract has failed.
    pub(super) async fn from_error(client: &Client, name: &str, error: &Error) -> Option<NewQueue> {
        if error.code() != Some(ErrorCode::QueueNotFound) {
            return None;
        }
        Some(NewQueue { name: name.to_owned(), jobs: router::job_queues(client, name).await })
    }

    /// Like [`NewQueue::lookup`], but only for a router's name. Commands that are meant to create a
    /// queue use it, because the broker's metrics count the lookup of a missing queue as a refusal.
    pub(super) async fn lookup_router(client: &Client, name: &str) -> Option<NewQueue> {
        if router::job_queues(client, name).await.is_empty() {
            return None;
        }
        NewQueue::lookup(client, name).await
    }

    /// Fails if the name is a router's, because no worker would read the queue.
    pub(super) fn refuse_router(&self) -> Result<(), Failure> {
        if self.jobs.is_empty() {
            return Ok(());
        }
        let name = &self.name;
        let failure = Failure::failed(format!("queue-not-found: there is no queue `{name}`"));
        Err(suggestion::of_router(failure, name, &self.jobs))
    }

    /// Warns if the created queue has a router's name. Returns whether it has.
    pub(super) fn warn_if_router(&self) -> bool {
        let Some(job) = self.jobs.first() else { return false };
        let name = &self.name;
        output::note(format!(
            "warning: `{name}` is a job router, but this command created a queue of that name, \
             which its workers do not read; use a job queue such as {job}, and run `qwer-q queue \
             delete {name}`"
        ));
        true
    }

    /// Warns if the created queue has a router's name or a misspelled one. Returns whether it has.
    pub(super) async fn warn_if_mistaken(&self, client: &Client) -> bool {
        if self.warn_if_router() {
            return true;
        }

        let name = &self.name;
        let queues = client.list_queues().await.unwrap_or_default();
        let is_created = queues.iter().any(|queue| queue.name == *name);
        let routers = queues.iter().filter_map(qwerq_proto::router::name_of);
        let mut known = queues.iter().map(|queue| queue.name.as_str()).chain(routers);
        match known.find(|known| is_typo(name, known)) {
            Some(meant) if is_created => {
                output::note(format!(
                    "warning: there was no queue {name}, so it was created. Did you mean {meant}? \
                     `qwer-q queue delete {name}` removes the new queue and its messages"
                ));
                true
            }
            _ => false,
        }
    }

    /// Like [`NewQueue::warn_if_mistaken`], but a terminal also gets a note about any other name.
    pub(super) async fn report(&self, client: &Client) {
        if !self.warn_if_mistaken(client).await && io::stderr().is_terminal() {
            let name = &self.name;
            let queues = client.list_queues().await.unwrap_or_default();
            let mut others: Vec<String> = queues.into_iter().map(|queue| queue.name).collect();
            others.retain(|other| other != name);
            let question = suggestion::similar_names(name, &others)
                .map(|similar| format!(" Did you mean {similar}?"))
                .unwrap_or_default();
            output::note(format!(
                "note: there was no queue {name}, so it was created.{question} `qwer-q queue \
                 list` shows the queues, `qwer-q queue delete {name}` removes it"
            ));
        }
    }
}
