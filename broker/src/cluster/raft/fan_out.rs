//! Asking several nodes at once, and going on as soon as enough have answered.

use std::time::Duration;

use tokio::sync::mpsc;

use openraft::AsyncRuntime;

use super::types::Runtime;

/// Waits for the answers of nodes, each for `patience` at most, until `is_enough` says so of one; says whether it did. A node that does not
/// answer gives `None`.
pub(crate) async fn until_enough<T, A>(
    asked: impl IntoIterator<Item = (u64, A)>,
    patience: Duration,
    mut is_enough: impl FnMut(u64, T) -> bool,
) -> bool
where
    T: Send + 'static,
    A: Future<Output = Option<T>> + Send + 'static,
{
    let (says, mut answers) = mpsc::unbounded_channel();
    for (id, answer) in asked {
        let says = says.clone();
        // All at once; each ends by itself.
        Runtime::spawn(async move {
            if let Ok(Some(answer)) = Runtime::timeout(patience, answer).await {
                // Enough others may have answered already.
                let _ = says.send((id, answer));
            }
        });
    }
    drop(says);
    while let Some((id, answer)) = answers.recv().await {
        if is_enough(id, answer) {
            return true;
        }
    }
    false
}
