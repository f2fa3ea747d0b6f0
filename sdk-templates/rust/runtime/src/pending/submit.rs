//! Makes sure that somebody learns of a submitted message that has failed: the holder of its
//! receipt, the attempt of the handler that submitted it, or else the caller of `close`.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::mpsc;

use crate::error::Error;
use crate::log::Log;
use crate::sync::unpoisoned::Unpoisoned;

tokio::task_local! {
    static HANDLER: RefCell<Option<Channel>>;
}

/// Carries the failed submits of one attempt. Each pending submit holds a sender, so the channel
/// closes when all have their results.
type Channel = (mpsc::UnboundedSender<Arc<Failures>>, mpsc::UnboundedReceiver<Arc<Failures>>);

/// The failures of one client that nobody has received. It keeps one error for each code.
#[derive(Debug, Default)]
pub(crate) struct Unreported(Unpoisoned<Vec<(Error, usize)>>);

impl Unreported {
    /// Fails with one of the errors, if there is any.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.0.lock().first().map_or(Ok(()), |(error, _)| Err(error.clone()))
    }

    fn add(&self, error: &Error) {
        let mut counts = self.0.lock();
        match counts.iter_mut().find(|(known, _)| known.code() == error.code()) {
            Some((_, count)) => *count += 1,
            None => counts.push((error.clone(), 1)),
        }
    }

    fn remove(&self, error: &Error) {
        self.0.lock().retain_mut(|(known, count)| {
            *count -= usize::from(known.code() == error.code());
            *count > 0
        });
    }
}

/// The unreported failures among the messages of one receipt.
#[derive(Debug)]
struct Failures {
    errors: Unpoisoned<Vec<Error>>,
    /// Whether the program is waiting for the receipt, and so will receive the errors.
    is_awaited: AtomicBool,
    unreported: Arc<Unreported>,
}

impl Failures {
    /// Marks the errors as reported, and returns the first.
    fn report(&self) -> Option<Error> {
        let errors = std::mem::take(&mut *self.errors.lock());
        for error in &errors {
            self.unreported.remove(error);
        }
        errors.into_iter().next()
    }
}

/// One call of `submit`, as the batches with its messages hold it until they are resolved.
#[derive(Debug, Clone)]
pub(crate) struct Submit {
    failures: Arc<Failures>,
    queue: Arc<str>,
    attempt: Option<mpsc::UnboundedSender<Arc<Failures>>>,
}

impl Submit {
    /// Begins a submit. If the current task runs a handler, its attempt waits for the result.
    pub(crate) fn begin(queue: &Arc<str>, unreported: &Arc<Unreported>) -> Submit {
        let failures = Failures {
            errors: Unpoisoned::default(),
            is_awaited: AtomicBool::new(false),
            unreported: Arc::clone(unreported),
        };
        let attempt = HANDLER.try_with(|channel| {
            channel.borrow_mut().get_or_insert_with(mpsc::unbounded_channel).0.clone()
        });
        Submit { failures: Arc::new(failures), queue: Arc::clone(queue), attempt: attempt.ok() }
    }

    /// Returns the part that belongs into the receipt.
    pub(crate) fn reader(&self) -> Reader {
        Reader(Arc::clone(&self.failures))
    }

    /// Whether both belong to the same receipt.
    pub(crate) fn is(&self, other: &Submit) -> bool {
        Arc::ptr_eq(&self.failures, &other.failures)
    }

    /// Logs and records a failure. Call it before the receipt can see the error.
    pub(crate) fn fail(&self, log: &Log, error: &Error) {
        log.warn(format_args!("queue {}: a submitted message has failed: {error}", self.queue));
        self.failures.unreported.add(error);
        self.failures.errors.lock().push(error.clone());
        if let Some(attempt) = &self.attempt {
            // An attempt that has ended leaves the failure to `close`.
            let _ = attempt.send(Arc::clone(&self.failures));
        }
    }
}

/// Records that the program reads a receipt.
#[derive(Debug)]
pub(crate) struct Reader(Arc<Failures>);

impl Reader {
    /// The program has polled the receipt, which has returned its results if `is_ready`.
    pub(crate) fn polled(&self, is_ready: bool) {
        if is_ready {
            self.0.report();
        } else {
            self.0.is_awaited.store(true, Ordering::Release);
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.is_awaited.store(false, Ordering::Release);
    }
}

/// The submits that a handler has begun before it returned.
#[derive(Debug)]
pub(crate) struct HandlerSubmits(mpsc::UnboundedReceiver<Arc<Failures>>);

impl HandlerSubmits {
    /// Runs an attempt, and tracks the submits of its task.
    pub(crate) fn track<F: Future>(attempt: F) -> impl Future<Output = F::Output> {
        HANDLER.scope(RefCell::default(), attempt)
    }

    /// Takes the submits of the current attempt, unless all have succeeded.
    pub(crate) fn take() -> Option<HandlerSubmits> {
        let (sender, failed) = HANDLER.try_with(RefCell::take).ok()??;
        drop(sender);
        (!failed.is_closed() || !failed.is_empty()).then_some(HandlerSubmits(failed))
    }

    /// Waits for all results, and fails with an error that no receipt has reported.
    pub(crate) async fn confirmed(mut self) -> Result<(), Error> {
        let mut failed = Vec::new();
        while let Some(failures) = self.0.recv().await {
            failed.push(failures);
        }

        let mut first = None;
        for failures in failed {
            if !failures.is_awaited.load(Ordering::Acquire) {
                first = first.or(failures.report());
            }
        }
        first.map_or(Ok(()), Err)
    }
}
