//! Runs a front end on its own threads, so that slow JSON conversion of large payloads does not
//! delay clients of the binary protocol.

use std::io;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::Broker;
use super::{FrontEnd, Port, Task};
use crate::net::Shared;

/// The limits for the number of threads, which is otherwise the number of cores. With two, a probe
/// passes one long task. More than the maximum would only wait for the single shard.
const THREADS_MIN: usize = 2;
const THREADS_MAX: usize = 16;

/// Tasks that a busy thread runs before it polls its sockets again. Tasks may be long, and a probe
/// must not wait for many of them, but each poll is a system call.
const EVENT_INTERVAL: u32 = 16;

/// A runtime for one front end. Dropping it ends its tasks without waiting for them.
pub(crate) struct Threads(Option<Runtime>);

impl Threads {
    pub(crate) fn start(name: &str) -> io::Result<Threads> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut builder = Builder::new_multi_thread();
        builder
            .enable_all()
            .thread_name(name)
            .worker_threads(cores.clamp(THREADS_MIN, THREADS_MAX))
            .event_interval(EVENT_INTERVAL);
        Ok(Threads(Some(builder.build()?)))
    }

    /// Runs a front end on these threads.
    pub(crate) fn run(
        &self,
        front_end: FrontEnd,
        listener: TcpListener,
        shared: &Arc<Shared>,
        stop: Task,
    ) -> io::Result<JoinHandle<()>> {
        let runtime = self.0.as_ref().expect("only drop takes it");
        // A socket must be registered with the runtime that waits for it.
        let _inside = runtime.enter();
        let listener = TcpListener::from_std(listener.into_std()?)?;
        let port = Port {
            listener,
            descriptors: shared.descriptors.clone(),
            tls: shared.tls.clone(),
            budget: Arc::clone(&shared.budget),
            stop,
        };
        Ok(runtime.spawn((front_end.serve)(port, Broker::new(Arc::clone(shared)))))
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
