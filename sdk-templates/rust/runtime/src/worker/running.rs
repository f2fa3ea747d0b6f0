//! A worker's consume loop. It runs handlers up to the concurrency limit. On shutdown it releases
//! prefetched messages and waits for running handlers.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::client::Client;
use crate::consume::subscription::Subscription;
use crate::contract::declared::Declared;
use crate::deadlock::SlotWaits;
use crate::error::Error;
use crate::handler::ctx::Ctx;
use crate::handler::state::States;
use crate::lease::delivery::Delivery;
use crate::shared::Shared;
use crate::shared::buffer::SubscriptionBuffer;
use crate::stop::Stop;
use crate::worker::Worker;
use crate::worker::collector::Collector;
use crate::worker::handlers::Handlers;
use crate::worker::limit::{Share, Slot};

/// How long to wait for aborted handlers to exit.
const CUT_SHORT: Duration = Duration::from_secs(1);

/// A worker whose subscription is open.
#[derive(Debug)]
pub(crate) struct Running {
    worker: Arc<Worker>,
    shared: Arc<Shared>,
    subscription: Subscription,
    group: Arc<str>,
    states: Arc<States>,
    waits: Arc<SlotWaits>,
}

impl Running {
    /// Subscribes for the app with the id `app`.
    pub(crate) async fn open(
        client: &Client,
        worker: Worker,
        states: Arc<States>,
        app: u32,
    ) -> Result<Running, Error> {
        worker.warn_about_ignored_options(&client.shared().log);
        let declared = worker.contract.as_ref().map(Declared::of).unwrap_or_default();
        // A prefetch that the user has chosen stays as it is.
        let adaptive = worker.options.prefetch == 0 && worker.batching.is_none();
        let mut buffer =
            SubscriptionBuffer::new(client.next_subscription(), worker.queue_name().into());
        buffer.returns_results = worker.returns_results;
        if let Some(limit) = &worker.limit {
            buffer.limit_id = limit.id;
            buffer.limit_size = limit.size;
        }
        buffer.weight = worker.weight;
        buffer.app = app;
        buffer.handles_dead_letters = worker.handles_dead_letters;
        buffer.batching = worker.batching;
        let subscription = Subscription::open(
            client,
            Arc::new(buffer),
            worker.consume_options(),
            declared,
            adaptive,
        )
        .await?;
        let group: Arc<str> = subscription.group().into();
        worker.check_mode(&group)?;
        let waits = match &worker.limit {
            Some(limit) => Arc::clone(&limit.waits),
            None => Arc::new(SlotWaits::new(worker.at_once())),
        };
        if !worker.handles_dead_letters {
            waits.add_queue(worker.queue_name());
        }
        Ok(Running {
            worker: Arc::new(worker),
            shared: Arc::clone(client.shared()),
            subscription,
            group,
            states,
            waits,
        })
    }

    /// Consumes until `stop` or the end of the subscription, and returns any terminating error.
    pub(crate) async fn run(mut self, stop: Stop) -> Result<(), Error> {
        let mut handlers = Handlers::new(Arc::clone(&self.worker), Arc::clone(&self.shared));
        // Dropping these releases them, which must not happen before the subscription has ended.
        let mut held_back = Vec::new();
        let mut collector = self.worker.batching.map(Collector::new);
        let ended = match &mut collector {
            None => self.take(&mut handlers, &mut held_back, &stop).await,
            Some(batch) => self.take_batches(batch, &mut handlers, &mut held_back, &stop).await,
        };
        // `Subscription::drain` could hang on an unreachable broker. Closing the client waits with
        // a timeout instead.
        drop(self.subscription);
        drop(collector);
        let mut abandoned = pin!(stop.abandoned());
        while !handlers.is_idle() {
            tokio::select! {
                biased;
                () = handlers.supervise() => {}
                () = &mut abandoned => break,
            }
        }

        if stop.is_abandoned() {
            handlers.abort();
        }
        let replayed = std::mem::take(&mut handlers.replay).finish(&self.shared.log);
        wait_briefly(handlers.into_tasks()).await;
        replayed.and(ended)
    }

    /// Starts handlers. `held_back` keeps the messages that conflict with a running handler.
    async fn take(
        &mut self,
        handlers: &mut Handlers,
        held_back: &mut Vec<Delivery>,
        stop: &Stop,
    ) -> Result<(), Error> {
        let mut stopping = pin!(stop.stopping());
        let limit = self.worker.limit.as_ref();
        let share = limit.map(|limit| limit.join(self.worker.weight, self.worker.at_once()));
        let share = share.as_ref();
        loop {
            if handlers.replay.has_failed() {
                return Ok(());
            }
            self.put_back(held_back, handlers);
            let has_room = handlers.has_room();
            let mut next = tokio::select! {
                biased;
                () = &mut stopping => return Ok(()),
                () = handlers.supervise() => match self.worker.limit {
                    // A pending request needs the buffered message that it was made for.
                    Some(_) => continue,
                    None => None,
                },
                next = self.next(share), if has_room => match next {
                    Some(delivery) => Some((delivery?, share.map(Share::take))),
                    None => return Ok(()),
                },
            };

            // Fills all free places in one round, which is much cheaper than a round for each.
            while handlers.has_room()
                && let Some((delivery, slot)) = next.take().or_else(|| self.try_next(share))
            {
                if handlers.conflicts_with(&delivery) {
                    held_back.push(delivery);
                    continue;
                }
                handlers.start(self.context(delivery, stop), slot, Arc::clone(&self.waits));
            }
        }
    }

    /// Like `take`, for a batch handler. It fills one batch at a time, while a handler is free.
    async fn take_batches(
        &mut self,
        collector: &mut Collector,
        handlers: &mut Handlers,
        held_back: &mut Vec<Delivery>,
        stop: &Stop,
    ) -> Result<(), Error> {
        let mut stopping = pin!(stop.stopping());
        let limit = self.worker.limit.as_ref();
        let share = limit.map(|limit| limit.join(self.worker.weight, self.worker.at_once()));
        let share = share.as_ref();
        loop {
            if handlers.replay.has_failed() {
                return Ok(());
            }
            self.put_back(held_back, handlers);
            let has_room = handlers.has_room();
            if has_room {
                collector.fill(&mut self.subscription, |delivery| {
                    if !handlers.conflicts_with(&delivery) {
                        return Some(delivery);
                    }
                    held_back.push(delivery);
                    None
                });
            }

            let is_ready = collector.is_ready();
            let is_filling = has_room && !is_ready;
            if is_filling && let Some(share) = share {
                share.cancel();
            }
            let due_at = collector.due_at().filter(|_| is_filling);
            tokio::select! {
                biased;
                () = &mut stopping => return Ok(()),
                () = handlers.supervise() => {}
                slot = take_slot(share), if is_ready => {
                    let deliveries = collector.finish();
                    // A redelivered message may be the one that crashes the process.
                    if deliveries.iter().any(|delivery| delivery.attempt > 1) {
                        self.subscription.settlements_written().await;
                    }
                    let members = deliveries.into_iter().map(|it| self.context(it, stop)).collect();
                    handlers.start(Ctx::of_batch(members), slot, Arc::clone(&self.waits));
                }
                () = sleep_until(due_at.unwrap_or_else(Instant::now)), if due_at.is_some() => {}
                refilled = self.subscription.refill(), if is_filling => match refilled {
                    Some(refilled) => refilled?,
                    None => return Ok(()),
                },
            }
        }
    }

    /// Returns the messages to the subscription that no longer conflict with a running handler, or
    /// whose snooze is over.
    fn put_back(&mut self, held_back: &mut Vec<Delivery>, handlers: &mut Handlers) {
        for delivery in handlers.replay.take_due().into_iter().rev() {
            self.subscription.put_back(delivery);
        }
        held_back.retain(|delivery| !delivery.is_stale());
        for delivery in held_back.extract_if(.., |delivery| !handlers.conflicts_with(delivery)) {
            self.subscription.put_back(delivery);
        }
    }

    fn context(&self, delivery: Delivery, stop: &Stop) -> Ctx {
        Ctx::new(delivery, Arc::clone(&self.group), Arc::clone(&self.states), stop.clone())
    }

    /// Waits for a message and, under a shared limit, until `share` has a slot for it. The
    /// message stays buffered meanwhile, so that the broker can recall it. Cancel safe.
    async fn next(&mut self, share: Option<&Share>) -> Option<Result<Delivery, Error>> {
        while let Some(share) = share {
            if !self.subscription.skip_stale() {
                share.cancel();
            }
            if let Err(error) = self.subscription.refill().await? {
                return Some(Err(error));
            }
            share.reserve().await;
            if self.subscription.skip_stale() {
                break;
            }
        }
        self.subscription.next_waiting(self.worker.at_once()).await
    }

    /// Like `next`, but returns `None` instead of waiting.
    fn try_next(&mut self, share: Option<&Share>) -> Option<(Delivery, Option<Slot>)> {
        if share.is_some_and(|share| !self.subscription.skip_stale() || !share.try_reserve()) {
            return None;
        }
        Some((self.subscription.try_next_waiting()?, share.map(Share::take)))
    }
}

/// Waits for a slot of the shared limit, if there is one. Cancel safe.
async fn take_slot(share: Option<&Share>) -> Option<Slot> {
    let share = share?;
    share.reserve().await;
    Some(share.take())
}

/// Waits for running tasks and aborts them when the grace period ends.
pub(crate) async fn finish(mut running: JoinSet<()>, stop: &Stop) {
    let mut abandoned = pin!(stop.abandoned());
    loop {
        tokio::select! {
            biased;
            next = running.join_next() => match next {
                Some(_) => {}
                None => return,
            },
            () = &mut abandoned => {
                running.abort_all();
                return wait_briefly(running).await;
            }
        }
    }
}

/// Waits for tasks that were cancelled. One that blocks its thread does not notice that, so the
/// wait is short.
async fn wait_briefly<T: 'static>(mut cancelled: JoinSet<T>) {
    let _ =
        tokio::time::timeout(CUT_SHORT, async { while cancelled.join_next().await.is_some() {} })
            .await;
}
