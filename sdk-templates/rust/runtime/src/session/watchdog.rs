//! A thread that detects blocked runtimes of clients that consume or serve. It spawns an empty task
//! on each four times a second.
//!
//! - A runtime with several threads may have left its timers and sockets to the thread that a
//!   handler blocks. The task wakes another thread, which takes them over. So leases are renewed,
//!   and time limits work.
//! - If the task does not run, all threads are blocked. Only a thread outside of the runtime can
//!   report that.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::Dispatch;

use crate::log::Log;
use crate::sync::unpoisoned::Unpoisoned;

const ROUND: Duration = Duration::from_millis(250);

/// A runtime is reported when it has been blocked for this long, or for a heartbeat interval if
/// that is shorter.
const BLOCKED_MAX: Duration = Duration::from_secs(5);

/// The thread runs while this is not empty.
static WATCHED: Unpoisoned<Vec<Watched>> = Unpoisoned::new(Vec::new());

/// A runtime is watched while this lives.
#[derive(Debug)]
pub(crate) struct Watch {
    runtime: Handle,
    log: Arc<Log>,
    /// The subscriber of the runtime's thread, which need not be the global one.
    subscriber: Dispatch,
    limit: Duration,
}

struct Watched {
    watch: Weak<Watch>,
    probe: Option<JoinHandle<()>>,
    /// Counted in rounds, so that the time in which the whole process stood still does not count.
    blocked: Duration,
}

impl Watch {
    /// Watches the current runtime.
    pub(crate) fn begin(log: Arc<Log>, heartbeat: Duration) -> Arc<Watch> {
        let subscriber = tracing::dispatcher::get_default(Dispatch::clone);
        let watch = Arc::new(Watch {
            runtime: Handle::current(),
            log,
            subscriber,
            limit: heartbeat.clamp(ROUND, BLOCKED_MAX),
        });
        let mut watched = WATCHED.lock();

        // The client works without the thread.
        if !watched.is_empty()
            || std::thread::Builder::new().name("qwerq-watchdog".to_owned()).spawn(run).is_ok()
        {
            watched.push(Watched {
                watch: Arc::downgrade(&watch),
                probe: None,
                blocked: Duration::ZERO,
            });
        }
        watch
    }

    fn report(&self) {
        let text = format_args!(
            "the runtime has been blocked for {:?}: a handler is stuck or CPU-bound. The client \
             cannot renew leases or send heartbeats, so messages may be delivered again. Move \
             blocking work to tokio::task::spawn_blocking",
            self.limit
        );
        match self.subscriber.is::<tracing::subscriber::NoSubscriber>() {
            true => self.log.warn(text),
            false => tracing::dispatcher::with_default(&self.subscriber, || self.log.warn(text)),
        }
    }
}

fn run() {
    loop {
        std::thread::sleep(ROUND);
        let mut blocked = Vec::new();
        let mut watched = WATCHED.lock();
        watched.retain_mut(|watched| {
            let Some(watch) = watched.watch.upgrade() else { return false };
            if watched.probe.as_ref().is_none_or(JoinHandle::is_finished) {
                (watched.probe, watched.blocked) =
                    (Some(watch.runtime.spawn(async {})), Duration::ZERO);
                return true;
            }
            let was_reported = watched.blocked >= watch.limit;
            watched.blocked += ROUND;
            if !was_reported && watched.blocked >= watch.limit {
                blocked.push(watch);
            }
            true
        });
        if watched.is_empty() {
            return;
        }
        drop(watched);
        for watch in &blocked {
            watch.report();
        }
    }
}
