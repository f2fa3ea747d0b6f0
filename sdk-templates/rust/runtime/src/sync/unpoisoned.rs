//! A mutex that ignores poisoning. The guarded data is consistent between statements, so a panic
//! cannot corrupt it.
//!
//! Held for a few instructions only, never across an await.

use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Debug, Default)]
pub(crate) struct Unpoisoned<T>(Mutex<T>);

impl<T> Unpoisoned<T> {
    pub(crate) const fn new(value: T) -> Unpoisoned<T> {
        Unpoisoned(Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
