//! Carries subscriptions, unsent work and retryable publishes across reconnects, and fails work
//! that cannot be retried.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{Opcode, wire};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;
use crate::lease::Leases;
use crate::lease::carry::Carried;
use crate::lease::settlement::Note;
use crate::pending::batch::{Batch, Key, PublishQueue};
use crate::pending::retry_key::RETRY_BUDGET;
use crate::session::watchdog::Watch;
use crate::shared::publishes::{fail_publish_queue, resolve_all};
use crate::shared::request::Request;
use crate::shared::shutdown::{Close, Shutdown, answer};
use crate::shared::{Command, Open, Shared};

/// A publish that has waited this long for a broker is logged.
const PUBLISH_SLOW: Duration = Duration::from_secs(5);

/// The state that survives a reconnect.
#[derive(Debug, Default)]
pub(crate) struct Resumable {
    pub(crate) open: BTreeMap<u32, Opened>,
    /// Unsent requests by id, oldest first. Cancelled requests are removed.
    pub(crate) requests: BTreeMap<u32, Request>,
    pub(crate) commands: VecDeque<Command>,
    pub(crate) publish_queues: VecDeque<Arc<PublishQueue>>,
    /// Set once the client is closing.
    pub(crate) shutdown: Option<Shutdown>,
    /// The runtime watchdog, started with the first subscription.
    pub(crate) watch: Option<Arc<Watch>>,
    /// When to log that publishes wait, unless a broker answers one before.
    pub(crate) publish_slow_at: Option<Instant>,
    /// Set while disconnected.
    pub(crate) carried: Option<Carried>,
}

#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) open: Open,
    /// The caller waiting for the first CONSUME_ACK.
    pub(crate) reply: Option<oneshot::Sender<Result<wire::ConsumeAck, Error>>>,
    /// Whether UNSUBSCRIBE was sent. Messages that still arrive are released.
    pub(crate) ending: bool,
}

impl Resumable {
    pub(crate) fn has_unsent_publishes(&self) -> bool {
        self.publish_queues.iter().any(|publish_queue| !publish_queue.is_empty())
    }

    /// Logs a warning when publishes have waited too long for a reply.
    pub(crate) fn time_publishes(&mut self, shared: &Shared, are_waiting: bool, now: Instant) {
        match self.publish_slow_at {
            _ if !are_waiting => self.publish_slow_at = None,
            Some(at) if now < at => {}
            due => {
                if due.is_some() {
                    shared.log.warn(format_args!(
                        "a publish has waited {PUBLISH_SLOW:?} for the broker, and is still \
                         waiting"
                    ));
                }
                self.publish_slow_at = Some(now + PUBLISH_SLOW);
            }
        }
    }

    /// Fails the publishes that can no longer be resent, so that they do not outlast an outage.
    pub(crate) fn fail_late_publishes(&self, shared: &Shared, now: Instant) {
        for publish_queue in &self.publish_queues {
            let late = publish_queue.take_while(|batch| is_late(batch, now));
            let kept: Vec<Batch> =
                late.into_iter().filter_map(|batch| in_time(shared, batch, now)).collect();
            // The queue is still on the work list.
            publish_queue.push_front(kept.into_iter());
        }
    }

    /// Returns whether any publish, settlement or request is unsent.
    fn has_unsent(&self) -> bool {
        self.has_unsent_work() || !self.requests.is_empty()
    }

    /// Whether publishes or settlements wait. Unlike a request, they may have nobody who waits for
    /// their result.
    pub(crate) fn has_unsent_work(&self) -> bool {
        self.has_unsent_publishes()
            || self.commands.iter().any(|command| matches!(command, Command::Settle(_)))
            || self.carried.as_ref().is_some_and(|carried| {
                carried.awaits_confirmation || carried.leases.has_settlements()
            })
    }

    /// Returns whether the next broker may be reserving messages for this client.
    pub(crate) fn has_claims(&self) -> bool {
        self.carried.as_ref().is_some_and(|Carried { leases, repeats, .. }| {
            leases.held() > 0 || leases.has_settlements() || !repeats.is_empty()
        })
    }

    /// Gives up the carried leases and settlements.
    fn abandon_claims(&mut self, shared: &Shared) {
        let Some(carried) = self.carried.take() else { return };
        if carried.leases.has_settlements() {
            shared.log.warn(format_args!(
                "the last settlements were not sent, so their messages may be delivered again"
            ));
        }
        lose_leases(shared, &carried.leases);
        if carried.awaits_confirmation
            && let Some(shutdown) = &mut self.shutdown
        {
            shutdown.lose();
        }
    }

    /// Starts or joins a shutdown. Returns `true` for the first close request.
    pub(crate) fn begin_closing(&mut self, close: Close, now: Instant) -> bool {
        let Some(shutdown) = &mut self.shutdown else {
            self.shutdown = Some(Shutdown::new(close, now));
            return true;
        };
        shutdown.join(close, now);
        false
    }

    /// Starts a shutdown while disconnected.
    fn close(&mut self, close: Close) {
        self.begin_closing(close, Instant::now());
        for opened in std::mem::take(&mut self.open).into_values() {
            opened.open.buffer.end(None);
            if let Some(reply) = opened.reply {
                drop(reply.send(Err(Error::Closed)));
            }
        }
    }

    /// Returns when a closing client stops trying to reconnect.
    pub(crate) fn gives_up_at(&mut self, shared: &Shared) -> Option<Instant> {
        let now = Instant::now();
        if self.shutdown.as_mut()?.ends_work(now, shared.is_busy(), false) {
            shared.close();
            self.take_orders(shared);
        }
        let shutdown = self.shutdown.as_ref()?;
        let idle = shutdown.has_ended_work() && !self.has_unsent();
        Some(if idle { now } else { shutdown.deadline(now) })
    }

    /// Drains the inbox while disconnected and runs the commands that need no connection.
    pub(crate) fn take_orders(&mut self, shared: &Shared) {
        let (commands, publish_queues) = shared.take();
        self.publish_queues.extend(publish_queues);
        for command in commands {
            match command {
                Command::Request(request) => {
                    self.requests.insert(request.id, request);
                }
                Command::Cancel(id) => {
                    self.requests.remove(&id);
                }
                Command::Unsubscribe { number, reply, .. } => {
                    self.unsubscribe(number);
                    answer(reply, Ok(()));
                }
                // These commands refer to state that ended with the connection.
                Command::Post { opcode: Opcode::CallResponse, .. } | Command::Turn { .. } => {}
                Command::Close(close) => self.close(close),
                Command::Subscribe(_, reply) if self.shutdown.is_some() => {
                    drop(reply.send(Err(Error::Closed)))
                }
                Command::Subscribe(..) | Command::Post { .. } | Command::Settle(_) => {
                    self.commands.push_back(command)
                }
            }
        }
    }

    /// Ends a subscription locally while disconnected.
    fn unsubscribe(&mut self, number: u32) {
        if let Some(opened) = self.open.remove(&number) {
            opened.open.buffer.end(None);
        }
        self.commands.retain(|command| !matches!(command, Command::Subscribe(open, _) if open.buffer.number() == number));
    }

    /// Fails all pending work with `error`, because the client will not reconnect.
    pub(crate) fn fail(mut self, shared: &Shared, error: &Error) {
        shared.close();
        let (commands, publish_queues) = shared.end();
        self.commands.extend(commands);
        self.publish_queues.extend(publish_queues);
        // Carried settlements do not fail the shutdown, because no message is lost with them.
        self.abandon_claims(shared);
        let unsent = self.has_unsent();
        for command in std::mem::take(&mut self.commands) {
            match command {
                Command::Request(request) => {
                    let _ = request.reply.send(Err(error.clone()));
                }
                Command::Subscribe(_, reply) => {
                    let _ = reply.send(Err(error.clone()));
                }
                Command::Unsubscribe { reply, .. } => answer(reply, Ok(())),
                Command::Settle(note) => fail_note(note, error),
                Command::Close(close) => {
                    self.begin_closing(close, Instant::now());
                }
                Command::Cancel(_) | Command::Post { .. } | Command::Turn { .. } => {}
            }
        }

        for publish_queue in self.publish_queues {
            if let Some(shutdown) = &mut self.shutdown
                && publish_queue.has_maybe_stored()
            {
                shutdown.lose();
            }
            fail_publish_queue(shared, &publish_queue, error);
        }
        for opened in self.open.into_values() {
            opened.open.buffer.clear();
            match opened.reply {
                Some(reply) => {
                    let _ = reply.send(Err(error.clone()));
                }
                None => opened
                    .open
                    .buffer
                    .end(Some(error.clone()).filter(|error| !matches!(error, Error::Closed))),
            }
        }

        for request in self.requests.into_values() {
            drop(request.reply.send(Err(error.clone())));
        }
        if let Some(shutdown) = self.shutdown {
            shared.closed_with(shutdown.finish(unsent));
        }
    }
}

/// Removes unsent messages whose callers gave up. An atomic batch stays whole.
pub(crate) fn wanted(shared: &Shared, batch: Batch) -> Option<Batch> {
    if !batch.outcome.has_given_up() {
        return Some(batch);
    }
    let (wanted, unwanted) = batch.split_given_up();
    if let Some(unwanted) = unwanted {
        resolve_all(shared, &unwanted, &Error::Disconnected { maybe_stored: false });
    }
    wanted
}

/// Returns the messages that are safe to resend after a disconnect, and fails the rest.
pub(crate) fn resendable(
    shared: &Shared,
    mut batch: Batch,
    maybe_stored: bool,
    now: Instant,
) -> Option<Batch> {
    if !maybe_stored {
        return Some(batch);
    }
    batch.lost_at.get_or_insert(now);
    keep(shared, batch, |key| match key {
        Key::None => false,
        Key::Caller => true,
        Key::Client(number) => shared.retry_keys.is_kept(number),
    })
}

/// Fails messages whose generated keys the broker may have forgotten by now, and returns the rest.
pub(crate) fn in_time(shared: &Shared, batch: Batch, now: Instant) -> Option<Batch> {
    if !is_late(&batch, now) {
        return Some(batch);
    }
    keep(shared, batch, |key| !matches!(key, Key::Client(_)))
}

fn is_late(batch: &Batch, now: Instant) -> bool {
    batch.lost_at.is_some_and(|lost_at| now.duration_since(lost_at) > RETRY_BUDGET)
}

/// Keeps the messages that `may` be resent and fails the rest as possibly stored. An atomic batch
/// is kept or failed as a whole.
fn keep(shared: &Shared, batch: Batch, may: impl Fn(Key) -> bool) -> Option<Batch> {
    let all = batch.entries.iter().all(|entry| may(entry.key));
    if all {
        return Some(batch);
    }
    let keeps = |key: Key| !batch.atomic && may(key);
    if let Some(dead) = batch.filter(|_, entry| !keeps(entry.key)) {
        resolve_all(shared, &dead, &Error::Disconnected { maybe_stored: true });
    }
    batch.filter(|_, entry| keeps(entry.key))
}

/// Puts batches back in front of their queues, in the order in which they were sent.
pub(crate) fn put_back(
    batches: Vec<(Arc<PublishQueue>, Batch)>,
    listed: &mut VecDeque<Arc<PublishQueue>>,
) {
    for (publish_queue, batch) in batches.into_iter().rev() {
        if publish_queue.push_front(std::iter::once(batch)) {
            listed.push_back(publish_queue);
        }
    }
}

/// Ends all leases of a lost connection, and fails their unsent settlements.
fn lose_leases(shared: &Shared, leases: &Leases) {
    if leases.held() > 0 {
        shared.log.warn(format_args!(
            "leases were lost with the connection; their messages are delivered again"
        ));
    }
    for note in leases.close() {
        fail_note(note, &Error::stale_lease());
    }
}

pub(crate) fn fail_note(note: Note, error: &Error) {
    let count = u32::try_from(note.leases.len()).expect("a frame holds far fewer than 4 G leases");
    if let Some(outcome) = note.outcome {
        outcome.resolve((0..count).map(|index| (index, Err(error.clone()))));
    }
}
