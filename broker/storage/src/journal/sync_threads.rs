//! [`SyncThreads`] runs the syncs of pipelined batches, several at a time.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use crate::files::File;
use crate::system::set_time_slice;

use super::{JournalError, PipelinedSync, PipelinedSyncDone};

/// The number of syncs that run at the same time.
pub const SYNC_THREADS: usize = 16;

/// The time slice of the threads. It is short, so that they are scheduled on a busy core as soon as
/// the disk has finished.
const TIME_SLICE: Duration = Duration::from_micros(100);

/// The number of a batch, and the result of its sync.
pub type SyncOutcome = (u64, Result<PipelinedSyncDone, JournalError>);

/// Threads that sync batches. They exit when this is dropped.
pub struct SyncThreads<H> {
    /// One sender per thread. Batches are assigned round-robin.
    jobs: Vec<Sender<(u64, PipelinedSync<H>)>>,
}

impl<H: File> SyncThreads<H> {
    /// Starts the threads. Each passes the outcomes of its syncs to `report`, so they arrive in any
    /// order.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub fn start(
        report: impl Fn(SyncOutcome) + Clone + Send + 'static,
    ) -> io::Result<SyncThreads<H>> {
        let mut jobs = Vec::new();
        for _ in 0..SYNC_THREADS {
            let (sender, inbox) = channel::<(u64, PipelinedSync<H>)>();
            jobs.push(sender);
            let report = report.clone();
            let work = move || {
                set_time_slice(TIME_SLICE);
                for (number, sync) in inbox {
                    report((number, sync.run()));
                }
            };
            thread::Builder::new().name("journal sync".to_owned()).spawn(work)?;
        }
        Ok(SyncThreads { jobs })
    }

    /// Starts no threads, and returns the receiver of the syncs, so that a test can decide when
    /// each one runs.
    pub fn manual() -> (SyncThreads<H>, Receiver<(u64, PipelinedSync<H>)>) {
        let (sender, inbox) = channel();
        (SyncThreads { jobs: vec![sender] }, inbox)
    }

    /// Starts the sync of a batch. Consecutive batches must have consecutive numbers.
    ///
    /// # Panics
    /// Panics if a thread has panicked.
    pub fn run(&self, number: u64, sync: PipelinedSync<H>) {
        let thread =
            usize::try_from(number % self.jobs.len() as u64).expect("there are few threads");
        self.jobs[thread].send((number, sync)).expect("the threads live as long as their senders");
    }
}
