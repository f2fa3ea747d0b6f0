//! Spreads independent work, such as parsing or printing files, over the available cores.

use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// The usual stack size of a main thread, because the work recurses over nested messages.
const STACK_BYTES: usize = 8 << 20;

/// Starting a thread for fewer items takes longer than it saves.
const ITEMS_PER_THREAD_MIN: usize = 4;

/// Applies `work` to each item, and returns the results in the order of `items`.
pub(crate) fn map<T: Sync, R: Send + Sync>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let results: Vec<OnceLock<R>> = items.iter().map(|_| OnceLock::new()).collect();
    for_each_index(items.len(), &|at| {
        results[at].get_or_init(|| work(&items[at]));
    });
    results.into_iter().map(|result| result.into_inner().expect("each index was visited")).collect()
}

/// Calls `work` once for each index below `count`. It is not generic, so it is compiled only once.
fn for_each_index(count: usize, work: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let run = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            if at >= count {
                break;
            }
            work(at);
        }
    };

    let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for _ in 1..cores.min(count / ITEMS_PER_THREAD_MIN) {
            // If the system refuses a thread, the others do its share.
            if let Ok(new) = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, run)
            {
                threads.push(new);
            }
        }

        run();
        for thread in threads {
            if let Err(panic) = thread.join() {
                resume_unwind(panic);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_order_of_the_items() {
        for count in [0, 1, 1000] {
            let items: Vec<usize> = (0..count).collect();
            let expected: Vec<String> = items.iter().map(usize::to_string).collect();
            assert_eq!(map(&items, usize::to_string), expected);
        }
    }

    #[test]
    #[should_panic(expected = "item 500")]
    fn a_panic_reaches_the_caller_with_its_message() {
        let items: Vec<usize> = (0..1000).collect();
        map(&items, |item| assert_ne!(*item, 500, "item {item}"));
    }
}
