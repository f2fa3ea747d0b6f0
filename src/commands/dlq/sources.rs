//! The queues whose dead letters a command covers: one queue, or all job queues of a router.

use std::collections::VecDeque;

use qwerq::Client;

use super::choice::ChoiceArgs;
use crate::commands::router::{self, RouterArgs};
use crate::failure::Failure;

/// The queues that remain to be visited, in the order of their names. They share `--count`.
pub(super) struct Sources {
    pub(super) is_router: bool,
    choice: ChoiceArgs,
    queues: VecDeque<String>,
    left: Option<u64>,
}

impl Sources {
    /// Resolves the name in `choice`. Without `--router`, a queue of that name takes precedence.
    pub(super) async fn resolve(
        client: &Client,
        choice: &mut ChoiceArgs,
        router_args: &RouterArgs,
    ) -> Result<Sources, Failure> {
        choice.resolve(client).await;
        let mut queues = match router_args.is_router {
            true => router::jobs(client, choice.queue()).await?.into_keys().collect(),
            false => job_queues_unless_hidden(client, choice).await,
        };

        let is_router = !queues.is_empty();
        if !is_router {
            queues.push(choice.selected_queue().to_owned());
        }
        let left = choice.filter().max;
        Ok(Sources { is_router, choice: choice.clone(), queues: queues.into(), left })
    }

    /// Returns the selection in the next queue, or `None` after the last one or at the limit.
    pub(super) fn next_choice(&mut self) -> Option<ChoiceArgs> {
        if self.left == Some(0) {
            return None;
        }
        Some(self.choice.in_queue(self.queues.pop_front()?, self.left))
    }

    /// Counts dead letters toward the limit.
    pub(super) fn count(&mut self, dead_letters: u64) {
        self.left = self.left.map(|left| left.saturating_sub(dead_letters));
    }
}

async fn job_queues_unless_hidden(client: &Client, choice: &ChoiceArgs) -> Vec<String> {
    let jobs = router::job_queues(client, choice.queue()).await;
    if jobs.is_empty() {
        return jobs;
    }

    // Dead letters can outlive their queue.
    let names = [choice.queue().to_owned(), choice.dead_letter_queue()];
    let queues = client.list_queues().await.unwrap_or_default();
    if queues.iter().any(|queue| names.contains(&queue.name)) {
        router::warn_if_hidden(client, choice.queue()).await;
        return Vec::new();
    }
    jobs
}
