//! Yields to the connection task between handlers. Without it, handlers that block their thread
//! would run one after the other, and acknowledgements, renewals, heartbeats and signals would wait
//! for all of them.
//!
//! In a turn the runtime looks at its timers, sockets and signals, and then the connection's task
//! runs once. `session` answers the request.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::shared::{Command, Shared};
use crate::sync::unpoisoned::Unpoisoned;

/// Handlers that begin within this time after a turn need no other one.
const INTERVAL: Duration = Duration::from_millis(1);

/// A turn wakes every waiting handler, so one `INTERVAL` is added for each group of this many
/// concurrent handlers.
const HANDLERS_PER_INTERVAL: u32 = 256;

/// The turns of one client.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The connection's runtime. The program may wait for messages on another one.
    runtime: Handle,
    state: Unpoisoned<State>,
    ended: Notify,
}

#[derive(Debug)]
struct State {
    last: Instant,
    is_running: bool,
    /// No handler has begun since the last turn ended. The first one begins however late it comes,
    /// so that a busy machine makes progress.
    is_unused: bool,
}

impl Turns {
    pub(crate) fn new(runtime: Handle) -> Turns {
        let state = State { last: Instant::now(), is_running: false, is_unused: false };
        Turns { runtime, state: Unpoisoned::new(state), ended: Notify::new() }
    }

    /// The connection's task has just received work, so that work need not wait for a turn.
    pub(crate) fn had_one(&self, now: Instant) {
        self.state.lock().last = now;
    }
}

/// Waits until one of `at_once` handlers may begin, and returns that time. Cancel safe.
pub(crate) async fn before_handler(shared: &Arc<Shared>, at_once: u32) -> Instant {
    let turns = &shared.turns;
    loop {
        let (ended, is_running) = {
            let now = Instant::now();
            let mut state = turns.state.lock();
            if std::mem::take(&mut state.is_unused) {
                state.last = now;
            }
            if now.duration_since(state.last) < INTERVAL * (1 + at_once / HANDLERS_PER_INTERVAL) {
                return now;
            }
            (turns.ended.notified(), std::mem::replace(&mut state.is_running, true))
        };
        if !is_running {
            turns.runtime.spawn(run(Turn(Arc::clone(shared))));
        }
        ended.await;
    }
}

/// Ends a turn when it is dropped. A runtime that has ended drops the turn's task without running
/// it.
struct Turn(Arc<Shared>);

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.0.turns.state.lock();
        (state.is_running, state.is_unused) = (false, true);
        drop(state);
        self.0.turns.ended.notify_waiters();
    }
}

/// One turn. It is a task of its own, because those who wait for it can be cancelled.
async fn run(turn: Turn) {
    // The runtime polls its timers, sockets and signals before it resumes a task that yields.
    tokio::task::yield_now().await;
    let _ = ask(&turn.0, false).await;
}

/// The receiver completes when the connection's task has run, and at once without a connection.
/// With `until_written` it also waits until the socket has taken all settlements so far.
pub(crate) fn ask(shared: &Shared, until_written: bool) -> oneshot::Receiver<()> {
    let (done, is_done) = oneshot::channel();
    // A closed client drops the sender.
    let _ = shared.command(Command::Turn { until_written, done });
    is_done
}
