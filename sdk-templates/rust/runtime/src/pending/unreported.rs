//! Remembers the failures of submits with retry keys, until a receipt or `close` reports them.

use crate::error::Error;
use crate::sync::unpoisoned::Unpoisoned;

/// The failures that the program has not received: one error and a count for each code.
#[derive(Debug, Default)]
pub(crate) struct UnreportedFailures(Unpoisoned<Vec<(Error, u64)>>);

impl UnreportedFailures {
    /// Records a message that has failed.
    pub(crate) fn add(&self, error: &Error) {
        let mut failures = self.0.lock();
        match failures.iter_mut().find(|(known, _)| known.code() == error.code()) {
            Some((_, count)) => *count += 1,
            None => failures.push((error.clone(), 1)),
        }
    }

    /// Forgets a failure that a receipt has reported.
    pub(crate) fn remove(&self, error: &Error) {
        self.0.lock().retain_mut(|(known, count)| {
            *count -= u64::from(known.code() == error.code());
            *count > 0
        });
    }

    /// Returns the error of a failure that is still unreported, if there is one.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.0.lock().first().map_or(Ok(()), |(error, _)| Err(error.clone()))
    }
}
