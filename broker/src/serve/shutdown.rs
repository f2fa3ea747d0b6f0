//! Shuts a running broker down gracefully: finishes calls and jobs, hands the leadership over,
//! closes the connections, and stops the threads. `limits.rs` has the time of each step.

use std::pin::pin;
use std::sync::Arc;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use crate::calls::HandoverGuard;
use crate::files::Reserve;
use crate::front_end::Threads;
use crate::limits::{
    DRAIN, DRAIN_MIN, FINISH_JOBS, FINISH_JOBS_IN_CLUSTER, FINISH_WORK, FINISH_WORK_IN_CLUSTER,
    FRONT_END_DRAIN, HAND_OVER, LAST_ANSWERS, LAST_FRAMES, LEAVE_CLUSTER, PAUSE_FOR_JOBS,
};
use crate::net::{Phase, Shared};
use crate::shard::{Command, Fault, Unsaved};

use super::ServeError;
use super::error::failed;

/// The tasks and threads of a running broker.
pub(super) struct Running {
    pub(super) shared: Arc<Shared>,
    pub(super) reserve: Arc<Reserve>,
    /// Announces the shutdown to connections and front ends, with the deadline for connections.
    pub(super) stop: watch::Sender<Option<Instant>>,
    /// The task that serves the binary protocol, once its port is open.
    pub(super) connections: Option<JoinHandle<()>>,
    pub(super) call_timers: JoinHandle<()>,
    pub(super) shard_thread: std::thread::JoinHandle<()>,
    pub(super) shard_ended: oneshot::Receiver<Result<Option<Unsaved>, Fault>>,
    pub(super) front_ends: Vec<JoinHandle<()>>,
    pub(super) front_end_threads: Vec<Threads>,
}

impl Running {
    /// Shuts the broker down. A fault of the shard ends the shutdown at once.
    pub(super) async fn shut_down(mut self) -> Result<(), ServeError> {
        self.reserve.stop_waiting();
        let goaway = tokio::select! {
            outcome = &mut self.shard_ended => return Err(failed(&self.shared.config, outcome)),
            goaway = send_clients_away(&self.shared, &self.stop, self.connections.take()) => goaway,
        };

        self.call_timers.abort();
        self.shared.send(Command::Stop);
        let mut outcome = self.shard_ended.await;
        let _ = self.shard_thread.join();

        let flushed = async {
            if let Some(tracer) = &self.shared.tracer {
                tracer.flush().await;
            }
        };
        let served = async {
            for task in self.front_ends {
                // A front end that panicked has logged that.
                let _ = task.await;
            }
        };
        let answered =
            timeout_at((goaway + FRONT_END_DRAIN).max(Instant::now() + LAST_ANSWERS), served);
        let history = outcome.as_mut().ok().and_then(|ended| ended.as_mut().ok()?.take());
        let ((), _, ()) = tokio::join!(flushed, answered, save(history));
        drop(self.front_end_threads);

        match outcome {
            Ok(Ok(_)) => Ok(()),
            other => Err(failed(&self.shared.config, other)),
        }
    }
}

/// Lets clients finish their work, and closes their connections. Returns the time of the GOAWAY.
async fn send_clients_away(
    shared: &Shared,
    stop: &watch::Sender<Option<Instant>>,
    connections: Option<JoinHandle<()>>,
) -> Instant {
    let signalled_at = Instant::now();
    let (finish_work, finish_jobs) = match shared.cluster {
        Some(_) => (FINISH_WORK_IN_CLUSTER, FINISH_JOBS_IN_CLUSTER),
        None => (FINISH_WORK, FINISH_JOBS),
    };
    let leave_at = signalled_at + finish_work;

    // Jobs come later, because their drain stops deliveries, and a handler may be waiting for a job.
    // But slow calls must not shorten their time, or they would run twice.
    shared.calls.finish_open().await;
    let handover = shared.calls.begin_handover();
    let _ = timeout_at(leave_at - finish_jobs, handover.pause_and_wait(leave_at)).await;

    shared.lifecycle.advance_to(Phase::Draining);
    let draining_since = Instant::now();
    let handover = drain_jobs(shared, handover, draining_since + finish_jobs).await;
    // Calls may have started meanwhile. This pause is brief, because no job is delivered now.
    handover.pause_briefly(leave_at).await;

    let close_at = match &shared.cluster {
        Some(cluster) => {
            let until = (Instant::now() + HAND_OVER).min(signalled_at + LEAVE_CLUSTER);
            let _ = timeout_at(until, cluster.hand_over()).await;
            signalled_at + DRAIN
        }
        None => (draining_since + DRAIN).min(leave_at + DRAIN_MIN),
    };

    tracing::info!("stopping: no longer accepting connections; finishing requests in progress");
    shared.calls.drain();
    let goaway = Instant::now();
    let until = close_at.max(goaway + DRAIN_MIN);
    stop.send_replace(Some(until));
    if let Some(connections) = connections {
        let _ = timeout_at(until + LAST_FRAMES, connections).await;
    }
    goaway
}

/// Stops deliveries, and waits for running jobs until `until`. If they take long, calls are served
/// meanwhile, since those jobs may make calls too. Returns the guard for the rest of the shutdown.
async fn drain_jobs<'a>(
    shared: &'a Shared,
    handover: HandoverGuard<'a>,
    until: Instant,
) -> HandoverGuard<'a> {
    let mut drained = pin!(timeout_at(until, shared.drain()));
    if timeout(PAUSE_FOR_JOBS, &mut drained).await.is_ok() {
        return handover;
    }

    drop(handover);
    let _ = drained.await;
    shared.calls.begin_handover()
}

/// Saves the metrics history on its own thread, so that a slow disk cannot delay the shutdown.
async fn save(history: Option<Unsaved>) {
    let Some(history) = history else { return };
    let (saving, saved) = oneshot::channel::<()>();
    let thread = std::thread::Builder::new().name("history".to_owned()).spawn(move || {
        history.save();
        drop(saving);
    });
    if thread.is_err() || timeout(LAST_ANSWERS, saved).await.is_err() {
        tracing::warn!(
            "shutting down before the metrics history was saved; no messages are affected"
        );
    }
}
