//! Decides which messages form a batch, and when it stops waiting for more. `running` starts its
//! handler.

use std::collections::VecDeque;

use tokio::time::Instant;

use crate::consume::subscription::Subscription;
use crate::consume_options::Batching;
use crate::handler::run_order::RunOrder;
use crate::lease::Taken;
use crate::lease::delivery::Delivery;

/// An earlier last attempt stays in its batch, or `max_deliveries = 1` would end all batching.
pub(crate) const ALONE_FROM_ATTEMPT: u32 = 3;

/// The batch that a worker is filling. Dropping it releases the messages.
#[derive(Debug)]
pub(crate) struct Collector {
    batching: Batching,
    deliveries: Vec<Delivery>,
    order: RunOrder,
    /// When the batch stops waiting, if it has a message.
    due_at: Option<Instant>,
    is_full: bool,
    /// Whether the broker's backlog waits for messages that no handler has yet.
    is_blocked: bool,
}

impl Collector {
    pub(crate) fn new(batching: Batching) -> Collector {
        Collector {
            batching,
            deliveries: Vec::new(),
            order: RunOrder::default(),
            due_at: None,
            is_full: false,
            is_blocked: false,
        }
    }

    /// Adds buffered messages. `admit` may keep a message back by returning `None`.
    pub(crate) fn fill(
        &mut self,
        subscription: &mut Subscription,
        mut admit: impl FnMut(Delivery) -> Option<Delivery>,
    ) {
        // The report follows the messages that it refers to, so it is read before them.
        self.is_blocked |= subscription.take_blocked();
        while !self.is_full
            && let Some(waiting) = subscription.upcoming()
        {
            self.is_full = !self.deliveries.is_empty() && !self.has_room(waiting);
            if !self.is_full
                && let Some(delivery) = admit(subscription.pop())
            {
                self.add(delivery);
            }
        }
        self.is_blocked &= !self.deliveries.is_empty();
    }

    /// Returns when the batch stops waiting, or `None` if it is empty.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        self.due_at
    }

    /// Whether the batch has messages, and need not wait for more.
    pub(crate) fn is_ready(&self) -> bool {
        self.due_at.is_some_and(|at| self.is_full || self.is_blocked || at <= Instant::now())
    }

    /// Returns the messages of the batch, and begins the next one.
    pub(crate) fn finish(&mut self) -> Vec<Delivery> {
        self.order = RunOrder::default();
        self.due_at = None;
        // Only a full batch leaves messages behind.
        self.is_blocked &= std::mem::take(&mut self.is_full);
        std::mem::take(&mut self.deliveries)
    }

    /// Adds a message, or releases it if its run has begun in an earlier batch.
    fn add(&mut self, mut delivery: Delivery) {
        // Under a rate limit, the broker sends more only when the earlier messages are taken.
        if !self.order.allows(&delivery) || !delivery.take(Taken::Alone) {
            let _ = delivery.release();
            return;
        }
        if self.batching.key_runs {
            self.order.add(&delivery);
        }

        self.due_at.get_or_insert_with(|| Instant::now() + self.batching.wait);
        self.is_full =
            runs_alone(&delivery) || self.deliveries.len() + 1 >= self.batching.size as usize;
        self.deliveries.push(delivery);
    }

    /// Whether the first waiting message may join the batch, together with its run.
    fn has_room(&self, waiting: &VecDeque<Delivery>) -> bool {
        let first = &waiting[0];
        if first.follows.is_some() {
            return true;
        }
        let pairs = waiting.iter().zip(waiting.iter().skip(1));
        let run = 1 + pairs.take_while(|(one, next)| next.follows == Some(one.seq)).count();
        !runs_alone(first) && self.deliveries.len() + run <= self.batching.size as usize
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        for delivery in self.deliveries.drain(..) {
            let _ = delivery.release();
        }
    }
}

/// Whether this is a last attempt that no bad message may spoil by sharing its batch.
fn runs_alone(delivery: &Delivery) -> bool {
    delivery.is_last_attempt() && delivery.attempt >= ALONE_FROM_ATTEMPT
}
