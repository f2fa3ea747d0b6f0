//! [`Checkpointer`]: the thread that writes checkpoints, so that the shard never waits for LMDB.
//! Between them it releases free pages to the file system.
//!
//! The shard decides when to checkpoint, and what a failure means.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender, TrySendError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::journal::{Background, BackgroundWork, Pace};
use crate::sizes::{GENERATION_BYTES, GENERATION_BYTES_MIN};
use crate::system::set_time_slice;

use super::free_pages::FreePages;
use super::pinned::candidates;
use super::{Checkpoint, Checkpointed, Location, Payloads, Store, StoreError};

/// Called on the checkpoint thread when a checkpoint has ended.
pub type WhenDone = Box<dyn FnOnce(Result<Checkpointed, StoreError>) + Send>;

/// The interval between retries of a checkpoint on a full disk.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

/// How often the free pages are checked between checkpoints. Other programs may fill the disk, or a
/// snapshot may end.
const FREE_PAGES_INTERVAL: Duration = Duration::from_secs(2);

struct Job {
    checkpoint: Checkpoint,
    when_done: WhenDone,
}

/// A checkpoint that was not accepted, because another one is already waiting.
#[derive(Debug, thiserror::Error)]
#[error("a checkpoint is already waiting")]
pub struct CheckpointPending(pub Box<Checkpoint>);

/// Writes checkpoints one at a time on a dedicated thread.
///
/// Dropping it abandons the running and the waiting checkpoint, so that a shutdown need not wait
/// for a slow disk. The store is then as after a crash. Nothing is lost, because their data is
/// still in the journal.
#[derive(Debug)]
pub struct Checkpointer {
    jobs: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
    abandoned: Arc<AtomicBool>,
    waits_for_room: Arc<AtomicBool>,
    at_once: AtOnce,
}

/// Writes checkpoints synchronously in a simulation.
#[derive(Default)]
struct AtOnce(Option<Box<Write>>);

type Write = dyn Fn(Checkpoint) -> Result<Checkpointed, StoreError> + Send + Sync;

impl std::fmt::Debug for AtOnce {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("AtOnce").field(&self.0.is_some()).finish()
    }
}

/// A reader of payloads that throttles a checkpoint, and fails once the checkpoint is abandoned.
struct Paced<'a, P> {
    payloads: &'a P,
    abandoned: &'a AtomicBool,
    pace: RefCell<Pace>,
}

impl<P: Payloads> Payloads for Paced<'_, P> {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        if self.abandoned.load(Ordering::Relaxed) {
            return Err(io::Error::other("the checkpoint is abandoned"));
        }
        self.payloads.read(location, out)?;
        self.pace.borrow_mut().wrote(location.len.into());
        Ok(())
    }

    fn at_once(&self, most: usize) -> usize {
        most.min(self.pace.borrow().piece_bytes() as usize)
    }
}

impl Checkpointer {
    /// Starts the thread. `background` is the throttle of the journal on the same disk.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start(
        store: Arc<Store>,
        payloads: impl Payloads + Send + 'static,
        background: Arc<Background>,
    ) -> Result<Self, StoreError> {
        let path = store.dir().to_owned();
        let (jobs, inbox) = mpsc::sync_channel::<Job>(1);
        let abandoned = Arc::new(AtomicBool::new(false));
        let is_abandoned = Arc::clone(&abandoned);
        let waits_for_room = Arc::new(AtomicBool::new(false));
        let waits = Arc::clone(&waits_for_room);
        let run = move || {
            yield_to_the_shard();
            let mut free_pages = FreePages::default();
            while let Some(Job { mut checkpoint, when_done }) =
                next_job(&inbox, &store, &mut free_pages)
            {
                let pace = RefCell::new(begin(&background, &checkpoint));
                let payloads = Paced { payloads: &payloads, abandoned: &is_abandoned, pace };
                let written = write(&store, &mut checkpoint, &payloads, &waits);
                drop(payloads);
                waits.store(false, Ordering::Relaxed);
                when_done(written);
            }
        };
        let thread = thread::Builder::new().name("checkpoint".to_owned()).spawn(run);
        let thread = thread.map_err(|source| StoreError::Io {
            action: "start the checkpoint thread of",
            path,
            source,
        })?;
        Ok(Self {
            jobs: Some(jobs),
            thread: Some(thread),
            abandoned,
            waits_for_room,
            at_once: AtOnce::default(),
        })
    }

    /// A checkpointer that writes synchronously in `submit`, for a simulation.
    pub fn at_once(
        write: impl Fn(Checkpoint) -> Result<Checkpointed, StoreError> + Send + Sync + 'static,
    ) -> Self {
        let at_once = AtOnce(Some(Box::new(write)));
        Self {
            jobs: None,
            thread: None,
            abandoned: Arc::default(),
            waits_for_room: Arc::default(),
            at_once,
        }
    }

    /// Returns whether the running checkpoint is waiting for disk space.
    pub fn waits_for_room(&self) -> bool {
        self.waits_for_room.load(Ordering::Relaxed)
    }

    /// Cancels the running and the waiting checkpoint. They fail at their next read of payloads.
    pub fn abandon(&self) {
        self.abandoned.store(true, Ordering::Relaxed);
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }

    /// Submits a checkpoint without waiting. `when_done` is called when it is durable or has
    /// failed.
    ///
    /// # Errors
    /// Returns the checkpoint if another one is already waiting behind the running one.
    ///
    /// # Panics
    /// Panics if an earlier `when_done` panicked and killed the thread.
    pub fn submit(
        &self,
        checkpoint: Checkpoint,
        when_done: WhenDone,
    ) -> Result<(), CheckpointPending> {
        if let Some(write) = &self.at_once.0 {
            when_done(write(checkpoint));
            return Ok(());
        }
        let jobs = self.jobs.as_ref().expect("the channel closes on drop only");
        match jobs.try_send(Job { checkpoint, when_done }) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(job)) => Err(CheckpointPending(Box::new(job.checkpoint))),
            Err(TrySendError::Disconnected(_)) => panic!("the checkpoint thread has died"),
        }
    }
}

/// Waits for the next checkpoint, and meanwhile releases free pages to the file system. Returns
/// `None` once the checkpointer is dropped.
fn next_job(inbox: &Receiver<Job>, store: &Store, free_pages: &mut FreePages) -> Option<Job> {
    loop {
        let mut next = Err(RecvTimeoutError::Timeout);
        let mut is_idle_for = |pause| {
            if matches!(next, Err(RecvTimeoutError::Timeout)) {
                next = inbox.recv_timeout(pause);
            }
            matches!(next, Err(RecvTimeoutError::Timeout))
        };
        free_pages.release(store, &mut is_idle_for);
        store.reserve.refill();
        if !is_idle_for(FREE_PAGES_INTERVAL) {
            return next.ok();
        }
    }
}

/// Creates the throttle for a checkpoint. It must finish before the next generation is full,
/// because publishes then have to wait.
fn begin(background: &Arc<Background>, checkpoint: &Checkpoint) -> Pace {
    let mut bytes = checkpoint.reclaim.map_or(0, |reclaim| reclaim.copied_bytes_max);
    for range in &checkpoint.messages {
        let candidates = candidates(range, &checkpoint.bulk_queues);
        for (location, candidate) in range.locations.iter().zip(candidates) {
            // A candidate will probably stay in the journal.
            let stays =
                candidate.len > 0 && checkpoint.open_segment.is_some() && !checkpoint.copies_all;
            bytes += if stays { Location::BYTES as u64 } else { location.len.into() };
        }
    }
    let generation =
        if checkpoint.reclaim.is_some() { GENERATION_BYTES_MIN } else { GENERATION_BYTES };
    background.begin(BackgroundWork::Checkpoint, bytes, generation as u64 / 2)
}

/// Writes a checkpoint. On a full disk, it first leaves the messages in the journal, then uses the
/// reserve file, and finally waits for free space.
fn write<P: Payloads>(
    store: &Store,
    checkpoint: &mut Checkpoint,
    payloads: &Paced<'_, P>,
    waits: &AtomicBool,
) -> Result<Checkpointed, StoreError> {
    let mut is_full = false;
    loop {
        match store.try_checkpoint(checkpoint, payloads, is_full) {
            Err(StoreError::Full { .. }) if !is_full => is_full = true,
            Err(StoreError::Full { .. }) if store.reserve.make_room_for_store() => {}
            Err(error @ StoreError::Full { .. }) if !payloads.abandoned.load(Ordering::Relaxed) => {
                if !waits.swap(true, Ordering::Relaxed) {
                    tracing::error!(
                        target: "qwerq_broker::store",
                        %error,
                        "THE DISK IS FULL: a checkpoint waits for space, and the broker refuses \
                         publishes"
                    );
                }
                thread::park_timeout(FULL_DISK_RETRY);
            }
            written => return written,
        }
    }
}

/// Lowers this thread's priority: on a single core the shard must not wait for the end of a time
/// slice when its sync returns.
fn yield_to_the_shard() {
    const NICE: i32 = 10;
    if let Err(error) = rustix::process::nice(NICE) {
        tracing::debug!(
            target: "qwerq_broker::store",
            %error,
            "cannot lower the priority of the checkpoint thread"
        );
    }
    set_time_slice(Duration::from_millis(20));
}

impl Drop for Checkpointer {
    fn drop(&mut self) {
        self.abandon();
        drop(self.jobs.take());
        // A panic of the thread has been logged.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
