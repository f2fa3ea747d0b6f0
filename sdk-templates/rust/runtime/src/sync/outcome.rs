//! Shared result slots for the items of one frame. This costs one allocation and one lock per frame
//! instead of a channel per message.
//!
//! Slots are created lazily, when a result or a waiter arrives.

use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use crate::error::Error;
use crate::sync::unpoisoned::Unpoisoned;

#[derive(Debug)]
pub(crate) struct Outcome<T> {
    places: Unpoisoned<Vec<Place<T>>>,
    /// Whether any waiter has abandoned its result.
    any_given_up: AtomicBool,
    listeners: Unpoisoned<Listeners<T>>,
}

/// Callbacks by slot index, run before waiters receive the results.
struct Listeners<T>(Vec<(u32, Listener<T>)>);

type Listener<T> = Box<dyn FnOnce(&Result<T, Error>) + Send>;

impl<T> fmt::Debug for Listeners<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} listeners", self.0.len())
    }
}

#[derive(Debug)]
enum Place<T> {
    Waiting(Option<Waker>),
    Done(Result<T, Error>),
    Taken,
    /// The waiter is gone, so a late result is discarded.
    GivenUp,
}

impl<T> Outcome<T> {
    pub(crate) fn new() -> Outcome<T> {
        Outcome {
            places: Unpoisoned::new(Vec::new()),
            any_given_up: AtomicBool::new(false),
            listeners: Unpoisoned::new(Listeners(Vec::new())),
        }
    }

    /// Calls `listener` with the result at `index` when it is there.
    pub(crate) fn listen(&self, index: u32, listener: Listener<T>) {
        self.listeners.lock().0.push((index, listener));
    }

    /// Stores results by index and wakes their waiters.
    pub(crate) fn resolve(&self, results: impl Iterator<Item = (u32, Result<T, Error>)>) {
        if self.listeners.lock().0.is_empty() {
            return self.store(results);
        }
        let results: Vec<_> = results.collect();
        for (index, result) in &results {
            let mut listeners = self.listeners.lock();
            let listener = listeners
                .0
                .iter()
                .position(|(of, _)| of == index)
                .map(|at| listeners.0.swap_remove(at).1);
            drop(listeners);
            if let Some(listener) = listener {
                // A hook that panics must not end the connection's task. The panic itself has been
                // printed.
                let _ = catch_unwind(AssertUnwindSafe(|| listener(result)));
            }
        }
        self.store(results.into_iter());
    }

    fn store(&self, results: impl Iterator<Item = (u32, Result<T, Error>)>) {
        let mut wakers: Vec<Waker> = Vec::new();
        let mut places = self.places.lock();
        let known = places.len();
        places.reserve(results.size_hint().0.saturating_sub(known));
        for (index, result) in results {
            let index = index as usize;
            grow(&mut places, index);
            if matches!(places[index], Place::GivenUp) {
                continue;
            }
            if let Place::Waiting(Some(waker)) =
                std::mem::replace(&mut places[index], Place::Done(result))
            {
                wakers.push(waker);
            }
        }

        drop(places);
        for waker in wakers {
            waker.wake();
        }
    }

    /// Marks the results in `range` as abandoned.
    pub(crate) fn give_up(&self, range: Range<u32>) {
        let mut places = self.places.lock();
        for index in range {
            let index = index as usize;
            grow(&mut places, index);
            places[index] = Place::GivenUp;
        }
        self.any_given_up.store(true, Ordering::Release);
    }

    /// Returns whether any result was abandoned, without locking.
    pub(crate) fn has_given_up(&self) -> bool {
        self.any_given_up.load(Ordering::Acquire)
    }

    /// Returns whether the result at `index` was abandoned.
    pub(crate) fn is_given_up(&self, index: u32) -> bool {
        matches!(self.places.lock().get(index as usize), Some(Place::GivenUp))
    }

    /// Takes the result at `index`.
    ///
    /// # Panics
    /// Panics if the result was already taken, as when a future is polled after completion.
    pub(crate) fn poll(&self, index: u32, cx: &Context<'_>) -> Poll<Result<T, Error>> {
        let index = index as usize;
        let mut places = self.places.lock();
        grow(&mut places, index);
        take(&mut places[index], cx)
    }

    /// Takes the results of `range` in order as far as they are there, moving the range's start;
    /// ready when it is empty.
    pub(crate) fn poll_range(
        &self,
        range: &mut Range<u32>,
        into: &mut Vec<Result<T, Error>>,
        cx: &Context<'_>,
    ) -> Poll<()> {
        let mut places = self.places.lock();
        while range.start < range.end {
            let index = range.start as usize;
            grow(&mut places, index);
            match take(&mut places[index], cx) {
                Poll::Ready(result) => into.push(result),
                Poll::Pending => return Poll::Pending,
            }
            range.start += 1;
        }
        Poll::Ready(())
    }
}

fn grow<T>(places: &mut Vec<Place<T>>, index: usize) {
    if places.len() <= index {
        places.resize_with(index + 1, || Place::Waiting(None));
    }
}

fn take<T>(place: &mut Place<T>, cx: &Context<'_>) -> Poll<Result<T, Error>> {
    match place {
        Place::Waiting(waker) => {
            if !waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
                *waker = Some(cx.waker().clone());
            }
            Poll::Pending
        }
        Place::Done(_) => match std::mem::replace(place, Place::Taken) {
            Place::Done(result) => Poll::Ready(result),
            Place::Waiting(_) | Place::Taken | Place::GivenUp => {
                unreachable!("the place was done a line ago")
            }
        },
        Place::Taken | Place::GivenUp => panic!("a receipt was polled after it was ready"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_taken_once_and_in_any_order() {
        let cx = Context::from_waker(Waker::noop());
        let outcome = Outcome::<u32>::new();
        assert!(outcome.poll(2, &cx).is_pending());
        outcome.resolve([(0, Ok(10)), (2, Ok(12))].into_iter());
        assert!(matches!(outcome.poll(2, &cx), Poll::Ready(Ok(12))));

        let mut range = 0..2;
        let mut got = Vec::new();
        assert!(outcome.poll_range(&mut range, &mut got, &cx).is_pending());
        assert_eq!((range.clone(), got.len()), (1..2, 1));
        outcome.resolve([(1, Err(Error::Closed))].into_iter());
        assert!(outcome.poll_range(&mut range, &mut got, &cx).is_ready());
        assert!(matches!(got[..], [Ok(10), Err(Error::Closed)]));
    }
}
