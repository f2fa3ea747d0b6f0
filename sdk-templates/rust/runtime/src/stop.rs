//! Broadcasts an app's two shutdown phases: stop taking work, then abort running work. Late
//! subscribers still see the current phase.

use std::sync::Arc;

use tokio::sync::watch;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    Stopping,
    Abandoned,
}

/// The sending half of the shutdown signal.
#[derive(Debug, Clone)]
pub(crate) struct Stopper(Arc<watch::Sender<Phase>>);

/// The receiving half of the shutdown signal.
#[derive(Debug, Clone)]
pub(crate) struct Stop(watch::Receiver<Phase>);

impl Stopper {
    pub(crate) fn new() -> (Stopper, Stop) {
        let (sender, receiver) = watch::channel(Phase::Running);
        (Stopper(Arc::new(sender)), Stop(receiver))
    }

    /// Asks tasks to stop taking new work.
    pub(crate) fn stop(&self) {
        self.raise(Phase::Stopping);
    }

    /// Asks tasks to abort running work.
    pub(crate) fn abandon(&self) {
        self.raise(Phase::Abandoned);
    }

    fn raise(&self, phase: Phase) {
        self.0.send_if_modified(|now| {
            let raised = phase > *now;
            *now = phase.max(*now);
            raised
        });
    }
}

impl Stop {
    pub(crate) fn is_stopping(&self) -> bool {
        *self.0.borrow() >= Phase::Stopping
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        *self.0.borrow() >= Phase::Abandoned
    }

    pub(crate) async fn stopping(&self) {
        self.reached(Phase::Stopping).await;
    }

    pub(crate) async fn abandoned(&self) {
        self.reached(Phase::Abandoned).await;
    }

    /// Waits for `phase`. Never completes if the app was dropped, which also drops its tasks.
    async fn reached(&self, phase: Phase) {
        let mut phases = self.0.clone();
        if phases.wait_for(|now| *now >= phase).await.is_err() {
            std::future::pending().await
        }
    }
}
