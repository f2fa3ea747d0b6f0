//! Frees the memory of deleted queues. For millions of messages and keys that takes seconds, so
//! another thread does it.

use std::thread;

use qwerq_core::Queue;

/// Queues that have had fewer messages than this are freed on the shard's thread.
const MESSAGES_MIN: u64 = 10_000;

/// Frees the memory of `queues`.
pub(crate) fn free(queues: Vec<Queue>) {
    let had = |queue: &Queue| queue.next_seq() + queue.next_delayed();
    if queues.iter().any(|queue| had(queue) >= MESSAGES_MIN) {
        // If the thread does not start, the closure is dropped here, and the queues with it.
        let _ = thread::Builder::new().name("deleted queue".to_owned()).spawn(move || drop(queues));
    }
}
