//! Sends a request to several nodes at once, and returns as soon as enough have answered.

use std::time::Duration;

use tokio::sync::mpsc;

use openraft::AsyncRuntime;

use super::types::Runtime;

/// Passes each answer to `is_enough` until that returns true, and returns whether it did. Each
/// request times out after `time_limit`, and returns `None` if it fails.
pub(crate) async fn until_enough<T, A>(
    asked: impl IntoIterator<Item = (u64, A)>,
    time_limit: Duration,
    mut is_enough: impl FnMut(u64, T) -> bool,
) -> bool
where
    T: Send + 'static,
    A: Future<Output = Option<T>> + Send + 'static,
{
    let (sender, mut answers) = mpsc::unbounded_channel();
    for (id, answer) in asked {
        let sender = sender.clone();
        // The tasks are detached, and end at their timeout.
        Runtime::spawn(async move {
            if let Ok(Some(answer)) = Runtime::timeout(time_limit, answer).await {
                // Enough others may have answered already.
                let _ = sender.send((id, answer));
            }
        });
    }

    drop(sender);
    while let Some((id, answer)) = answers.recv().await {
        if is_enough(id, answer) {
            return true;
        }
    }
    false
}
