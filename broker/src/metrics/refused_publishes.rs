//! How many messages each queue has refused in the last minutes, for whoever asks what is wrong with it now.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use qwerq_proto::{Excerpt, excerpt};

/// How far back it looks, in minutes. The minute that runs is one of them.
const MINUTES: u64 = 10;

/// Queues that are told apart. When there are more, the one that refused longest ago is forgotten.
const QUEUES_MAX: usize = 1_000;

/// Counts by queue. A lock, since only what is refused comes here.
#[derive(Debug, Default)]
pub(super) struct RefusedPublishes {
    /// Of each queue the minutes in which it refused something, the newest last, and how much it was.
    queues: Mutex<HashMap<Excerpt, VecDeque<(u64, u64)>>>,
}

impl RefusedPublishes {
    /// Counts messages that `queue` refused; `minute` is the one that runs, counted from the broker's start.
    pub(super) fn add(&self, queue: &str, messages: u64, minute: u64) {
        // A panic cannot leave a count half written.
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = excerpt(queue);
        if queues.len() == QUEUES_MAX && !queues.contains_key(&queue) {
            let oldest = queues.iter().min_by_key(|(_, minutes)| minutes.back().copied()).map(|(queue, _)| queue.clone());
            oldest.and_then(|queue| queues.remove(&queue));
        }
        let minutes = queues.entry(queue).or_default();
        match minutes.back_mut() {
            Some((last, count)) if *last == minute => *count += messages,
            _ => minutes.push_back((minute, messages)),
        }
        while minutes.front().is_some_and(|(first, _)| first + MINUTES <= minute) {
            minutes.pop_front();
        }
    }

    /// What each queue has refused in the last ten minutes. Those that have refused nothing are left out.
    pub(super) fn lately(&self, minute: u64) -> HashMap<String, u64> {
        let queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let count =
            |minutes: &VecDeque<(u64, u64)>| minutes.iter().filter(|(of, _)| of + MINUTES > minute).map(|(_, count)| count).sum::<u64>();
        queues.iter().map(|(queue, minutes)| (queue.to_string(), count(minutes))).filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_minutes_are_remembered() {
        let refused = RefusedPublishes::default();
        refused.add("orders", 2, 0);
        refused.add("orders", 3, 0);
        refused.add("orders", 4, 9);
        for (minute, count) in [(0, Some(9)), (9, Some(9)), (10, Some(4)), (18, Some(4)), (19, None)] {
            assert_eq!(refused.lately(minute).get("orders").copied(), count, "minute {minute}");
        }
    }

    #[test]
    fn the_queue_that_refused_longest_ago_makes_room() {
        let refused = RefusedPublishes::default();
        (0..=QUEUES_MAX as u64).for_each(|n| refused.add(&format!("q{n}"), 1, n / 500));
        let lately = refused.lately(2);
        assert_eq!(lately.len(), QUEUES_MAX);
        assert!(lately.contains_key("q1000"));
    }
}
