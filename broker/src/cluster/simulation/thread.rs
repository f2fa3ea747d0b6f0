//! Runs blocking code as a simulation task. The code has its own thread, which runs only while the
//! task is polled and yields to the executor when it blocks. Execution therefore stays sequential
//! and deterministic.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use super::runtime::{self, Executor};

thread_local! {
    /// Set on a thread that belongs to a task.
    static SEAT: RefCell<Option<Seat>> = const { RefCell::new(None) };
}

struct Seat {
    turns: Receiver<Turn>,
    pauses: Sender<Pause>,
    waker: Waker,
}

/// The message that resumes a thread.
struct Turn {
    executor: Executor,
    waker: Waker,
    /// The task was dropped, so the thread must unwind.
    ends: bool,
}

/// The message with which a thread yields.
struct Pause {
    executor: Executor,
    /// Set if the thread has exited, with its panic if there was one.
    ended: Option<Result<(), Box<dyn Any + Send>>>,
}

/// The panic payload that unwinds a thread whose task was dropped.
struct Gone;

/// The task that drives such a thread.
pub(super) struct Thread {
    turns: Sender<Turn>,
    pauses: Receiver<Pause>,
    handle: Option<JoinHandle<()>>,
}

impl Thread {
    /// Runs `work` on a thread, when it is polled.
    pub(super) fn new(work: impl FnOnce() + Send + 'static) -> Thread {
        let (turns, incoming) = channel::<Turn>();
        let (outgoing, pauses) = channel();
        let run = move || {
            let Ok(Turn { executor, waker, ends }) = incoming.recv() else { return };
            runtime::take_over(executor);
            SEAT.set(Some(Seat { turns: incoming, pauses: outgoing, waker }));
            let ended = if ends {
                drop(work);
                Ok(())
            } else {
                catch_unwind(AssertUnwindSafe(work))
            };
            let seat = SEAT.take().expect("it was set above");
            // Nobody waits for it if the simulation has panicked.
            let _ = seat.pauses.send(Pause { executor: runtime::hand_over(), ended: Some(ended) });
        };
        let handle = std::thread::Builder::new()
            .name("simulated".to_owned())
            .spawn(run)
            .expect("the system has threads");
        Thread { turns, pauses, handle: Some(handle) }
    }

    /// Resumes the thread until it blocks again. Returns its outcome if it has exited.
    fn resume(&mut self, waker: Waker, ends: bool) -> Option<Result<(), Box<dyn Any + Send>>> {
        self.turns
            .send(Turn { executor: runtime::hand_over(), waker, ends })
            .expect("the thread waits for it");
        let Pause { executor, ended } =
            self.pauses.recv().expect("the thread answers, however it ends");
        runtime::take_over(executor);
        if ended.is_some() {
            let _ = self.handle.take().map(JoinHandle::join);
        }
        ended
    }
}

impl Future for Thread {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.resume(context.waker().clone(), false) {
            None => Poll::Pending,
            Some(Ok(())) => Poll::Ready(()),
            Some(Err(panic)) => resume_unwind(panic),
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        while self.handle.is_some() {
            // Waits take no simulated time while the thread unwinds.
            if let Some(Err(panic)) = self.resume(Waker::noop().clone(), true)
                && !panic.is::<Gone>()
                && !std::thread::panicking()
            {
                resume_unwind(panic);
            }
        }
    }
}

/// Whether this thread belongs to a task.
pub(crate) fn is_simulated() -> bool {
    SEAT.with_borrow(Option::is_some)
}

/// Waits for a future, while other tasks run.
fn block_on<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    loop {
        let waker = SEAT
            .with_borrow(|seat| seat.as_ref().map(|seat| seat.waker.clone()))
            .expect("this thread belongs to a task");
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }

        let ends = SEAT.with_borrow_mut(|seat| {
            let seat = seat.as_mut().expect("as above");
            seat.pauses
                .send(Pause { executor: runtime::hand_over(), ended: None })
                .expect("the task waits for it");
            let Turn { executor, waker, ends } =
                seat.turns.recv().expect("the task ends its thread before it goes");
            runtime::take_over(executor);
            seat.waker = waker;
            ends
        });
        if ends {
            if std::thread::panicking() {
                return None;
            }
            resume_unwind(Box::new(Gone));
        }
    }
}

/// Sleeps by the node's clock.
pub(crate) fn sleep(duration: Duration) {
    block_on(runtime::sleep(duration));
}

/// Waits for a wake-up of this node, or for the timeout.
pub(crate) fn rest(time_limit: Option<Duration>) {
    let bell = runtime::bell();
    match time_limit {
        Some(time_limit) => {
            block_on(runtime::timeout(time_limit, bell.notified()));
        }
        None => {
            block_on(bell.notified());
        }
    }
}
