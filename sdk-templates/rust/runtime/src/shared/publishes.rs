//! Completes publishes: stores their results, and frees their share of the window and their retry
//! keys.

use crate::error::Error;
use crate::message::Published;
use crate::pending::batch::{Batch, PublishQueue};
use crate::shared::Shared;

/// Fails a queue's pending publishes. Batches sent on any earlier connection are reported as
/// possibly stored.
pub(crate) fn fail_publish_queue(shared: &Shared, publish_queue: &PublishQueue, error: &Error) {
    while let Some(batch) = publish_queue.take() {
        match batch.lost_at {
            Some(_) => resolve_all(shared, &batch, &Error::Disconnected { maybe_stored: true }),
            None => resolve_all(shared, &batch, error),
        }
    }
}

pub(crate) fn resolve(
    shared: &Shared,
    batch: &Batch,
    results: impl Iterator<Item = Result<Published, Error>>,
) {
    let mut messages = 0_usize;
    let mut bytes = 0_usize;
    for entry in &batch.entries {
        messages += entry.window_messages as usize;
        bytes += entry.window_bytes as usize;
    }

    batch.outcome.resolve(batch.entries.iter().zip(results).map(|(entry, result)| {
        if let Err(error) = &result
            && let Some(submit) = batch.submit_at(entry.index)
        {
            submit.fail(&shared.log, error);
        }
        (entry.index, result)
    }));
    if batch.retry_numbers().next().is_some() {
        shared.retry_keys.settle(batch.retry_numbers());
    }
    shared.window.give(messages, bytes);
}

pub(crate) fn resolve_all(shared: &Shared, batch: &Batch, error: &Error) {
    resolve(shared, batch, batch.entries.iter().map(|_| Err(error.clone())));
}
