//! Holds the CONSUME and FETCH requests that arrive before their queue is ready, and runs them when
//! it is. Unlike the commands in `waiting.rs`, they do not delay other requests of their session.
//!
//! A queue is not ready while it is missing, if the request names a contract. Nor is it ready while
//! `apply` sets it up: its contract and groups follow in separate requests, and a consumer that ran
//! in between would be refused, or would create `default` beside the declared groups.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use qwerq_core::{Millis, SessionId, SubscriptionKey};
use qwerq_proto::wire::start_at::At;
use qwerq_proto::wire::{self, Role};
use qwerq_proto::{ErrorCode, Opcode, encode_frame, name};

use super::consume::{check_consume, check_filter_role};
use crate::metrics::AwaitedQueue;
use crate::session::Requester;
use crate::shard::connections::reply;
use crate::shard::lookup::check_name;
use crate::shard::{Command, Fault, Shard};

/// How often the held requests are checked.
const CHECK_INTERVAL_MS: Millis = 100;

/// How long a queue counts as being set up, if the connection of `apply` stays open.
const SETUP_MS_MAX: Millis = 10_000;

/// The memory that the held requests of one connection may use.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The maximum number of missing queues that the statistics list.
const AWAITED_MAX: usize = 100;

/// Why a queue is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delay {
    Missing,
    Setup,
}

/// A request that is held.
enum Request {
    /// With the last CREDIT that has arrived for its subscription.
    Consume(Box<wire::Consume>, Option<wire::Credit>),
    /// With the end of its wait time.
    Fetch(Box<wire::Fetch>, Millis),
}

struct Held {
    requester: Requester,
    request: Request,
    bytes: usize,
    since: Millis,
}

impl Held {
    fn queue(&self) -> &str {
        match &self.request {
            Request::Consume(consume, _) => &consume.queue,
            Request::Fetch(fetch, _) => &fetch.queue,
        }
    }

    fn is_subscription(&self, number: u32) -> bool {
        matches!(&self.request, Request::Consume(consume, _) if consume.subscription == number)
    }
}

/// The held requests, and the queues that are being set up.
#[derive(Default)]
pub(in crate::shard) struct Early {
    /// The requests of each session, in the order of their arrival.
    held: BTreeMap<SessionId, Vec<Held>>,
    /// For each queue, the session that sets it up, and when that ends at the latest.
    setups: BTreeMap<String, (SessionId, Millis)>,
    pub(in crate::shard) next_check: Option<Millis>,
}

impl Early {
    /// Whether the CONSUME of this subscription is held.
    pub(super) fn has_subscription(&self, session: SessionId, number: u64) -> bool {
        let Ok(number) = u32::try_from(number) else { return false };
        self.held.get(&session).into_iter().flatten().any(|held| held.is_subscription(number))
    }

    /// Returns the workers of a session that wait for a queue. One that resumes a subscription has
    /// started already.
    pub(super) fn waiting_workers(&self, session: SessionId) -> impl Iterator<Item = u32> {
        self.held.get(&session).into_iter().flatten().filter_map(|held| match &held.request {
            Request::Consume(consume, _) if !consume.resumes => Some(consume.worker),
            _ => None,
        })
    }

    /// Keeps a CREDIT until its subscription opens. Returns `false` if that is not held.
    pub(super) fn credit(&mut self, session: SessionId, credit: &wire::Credit) -> bool {
        let mut all = self.held.get_mut(&session).into_iter().flatten();
        let held = all.find(|held| held.is_subscription(credit.subscription));
        let Some(Held { request: Request::Consume(_, kept), .. }) = held else { return false };
        *kept = Some(*credit);
        true
    }

    /// Removes a held CONSUME, and returns its requester.
    pub(super) fn unsubscribe(&mut self, session: SessionId, number: u32) -> Option<Requester> {
        self.take(session, |held| held.is_subscription(number))
    }

    /// Removes a held FETCH, and returns its requester.
    pub(super) fn cancel(&mut self, session: SessionId, request_id: u32) -> Option<Requester> {
        self.take(session, |held| {
            matches!(held.request, Request::Fetch(..))
                && held.requester.request_id == Some(request_id)
        })
    }

    /// Drops the requests of a session, and ends its setups.
    pub(in crate::shard) fn closed(&mut self, session: SessionId, now: Millis) {
        self.held.remove(&session);
        let setups = self.setups.len();
        self.setups.retain(|_, (owner, _)| *owner != session);
        if self.setups.len() < setups {
            self.check_by(now);
        }
    }

    fn take(&mut self, session: SessionId, is_meant: impl Fn(&Held) -> bool) -> Option<Requester> {
        let all = self.held.get_mut(&session)?;
        let at = all.iter().position(is_meant)?;
        Some(all.remove(at).requester)
    }

    fn check_by(&mut self, time: Millis) {
        self.next_check = Some(self.next_check.map_or(time, |next| next.min(time)));
    }
}

impl Shard {
    /// Starts the setup of the queue that a request creates, if the request asks for that.
    pub(in crate::shard) fn note_setup(&mut self, session: SessionId, create: &wire::QueueCreate) {
        if create.sets_up {
            let until = self.clock.now() + SETUP_MS_MAX;
            self.leader.early.setups.insert(create.name.clone(), (session, until));
            self.leader.early.check_by(until);
        }
    }

    /// Returns why a consumer of this queue must wait, or `None` if it need not.
    pub(super) fn delay_for(&self, queue: &str, contract: &[u8]) -> Option<Delay> {
        if self.leader.early.setups.contains_key(queue) {
            return Some(Delay::Setup);
        }
        // `apply` does not create a dead letter queue, or one with an invalid name.
        let is_missing = !contract.is_empty()
            && self.state.queue_named(queue).is_none()
            && !name::is_dlq(queue)
            && check_name("queue", queue).is_ok();
        is_missing.then_some(Delay::Missing)
    }

    /// Holds a valid CONSUME if its queue is not ready. Returns whether the request is dealt with.
    pub(super) fn hold_consume(&mut self, requester: Requester, consume: &wire::Consume) -> bool {
        let Some(delay) = self.delay_for(&consume.queue, &consume.contract) else { return false };
        let key =
            SubscriptionKey { session: requester.session, number: consume.subscription.into() };
        let is_valid = match consume.role() {
            Role::Tail => false,
            Role::Serve => check_filter_role(consume).is_ok(),
            Role::Consume | Role::DeadLetters => check_consume(consume).is_ok(),
        };
        if !is_valid || self.has_subscription(key) {
            return false;
        }

        // The bytes of a request would keep its whole frame in memory.
        let mut kept = wire::Consume {
            contract: Bytes::copy_from_slice(&consume.contract),
            ..consume.clone()
        };
        // All messages of the future queue are newer than this request.
        let start = kept.start_at.and_then(|start| start.at);
        if delay == Delay::Missing && matches!(start, None | Some(At::End(_))) {
            kept.start_at = Some(wire::StartAt { at: Some(At::Beginning(true)) });
        }

        let bytes = size_of::<wire::Consume>() + kept.encoded_len();
        let request = Request::Consume(Box::new(kept), None);
        let held = Held { requester, request, bytes, since: self.clock.now() };
        let is_held = self.hold(held, &consume.queue, delay);
        self.follow_waiting_workers(requester.session);
        is_held
    }

    /// Like [`Shard::hold_consume`], for a FETCH.
    pub(super) fn hold_fetch(&mut self, requester: Requester, fetch: &wire::Fetch) -> bool {
        let Some(delay) = self.delay_for(&fetch.queue, &fetch.contract) else { return false };
        // A front end cannot pass the notice on, so its client gets the error instead of a wait.
        let session = self.sessions.get(requester.session);
        let is_front_end = session.is_some_and(|it| it.caller.interface.converts_replies());
        if (is_front_end && delay == Delay::Missing) || self.check_fetch(requester, fetch).is_err()
        {
            return false;
        }

        let kept =
            wire::Fetch { contract: Bytes::copy_from_slice(&fetch.contract), ..fetch.clone() };
        let until = self.clock.now().saturating_add(fetch.wait_ms);
        let bytes = size_of::<wire::Fetch>() + kept.encoded_len();
        let request = Request::Fetch(Box::new(kept), until);
        let held = Held { requester, request, bytes, since: self.clock.now() };
        self.leader.early.check_by(until.min(self.clock.now() + CHECK_INTERVAL_MS));
        self.hold(held, &fetch.queue, delay)
    }

    /// Returns `false` if the request cannot be held, so that it must be answered now.
    fn hold(&mut self, held: Held, queue: &str, delay: Delay) -> bool {
        let Requester { session, request_id, .. } = held.requester;
        let others = self.leader.early.held.get(&session).into_iter().flatten();
        let bytes = others.map(|other| other.bytes).sum::<usize>() + held.bytes;
        // The reply to a request without an id must keep its place among the others.
        if request_id.is_none() || bytes > HELD_BYTES_MAX {
            return false;
        }

        self.leader.early.held.entry(session).or_default().push(held);
        self.leader.early.check_by(self.clock.now() + CHECK_INTERVAL_MS);
        if delay == Delay::Missing {
            let client = self.sessions.get(session).map_or("", |session| &session.client);
            self.deps.metrics.note_early_consumer(queue, client);
            let notice = waiting_notice(queue);
            self.send(session, |out| encode_frame(out, Opcode::Error, None, &notice));
        }
        true
    }

    /// Runs the held requests whose queue is ready, and answers the fetches whose time is up.
    pub(in crate::shard) fn serve_early_requests(&mut self, now: Millis) -> Result<(), Fault> {
        let early = &mut self.leader.early;
        if early.next_check.take_if(|next| *next <= now).is_none() {
            return Ok(());
        }
        early.setups.retain(|_, (_, until)| *until > now);

        for (session, all) in std::mem::take(&mut early.held) {
            // The session's waiting commands may end a held request, so they must run first.
            let is_blocked = self.leader.waiting.has_commands_of(session);
            let mut kept = Vec::new();
            for held in all {
                kept.extend(if is_blocked { Some(held) } else { self.try_held(held, now)? });
            }
            if !kept.is_empty() {
                self.leader.early.held.entry(session).or_default().extend(kept);
            }
            self.follow_waiting_workers(session);
        }

        let early = &mut self.leader.early;
        if !early.held.is_empty() || !early.setups.is_empty() {
            early.check_by(now + CHECK_INTERVAL_MS);
        }
        Ok(())
    }

    /// Returns the missing queues that consumers wait for, sorted by name.
    pub(in crate::shard) fn awaited_queues(&self) -> Vec<AwaitedQueue> {
        let mut longest = BTreeMap::<&str, &Held>::new();
        for held in self.leader.early.held.values().flatten() {
            if self.state.queue_named(held.queue()).is_none() {
                let known = longest.entry(held.queue()).or_insert(held);
                *known = std::cmp::min_by_key(*known, held, |held| held.since);
            }
        }

        let describe = |(name, held): (&str, &Held)| AwaitedQueue {
            name: name.to_owned(),
            client: self.view().client_name(held.requester.session).unwrap_or_default().to_owned(),
            since_ms: self.clock.wall_at(held.since),
        };
        longest.into_iter().take(AWAITED_MAX).map(describe).collect()
    }

    /// Runs or answers a held request, or returns it if it must go on waiting.
    fn try_held(&mut self, held: Held, now: Millis) -> Result<Option<Held>, Fault> {
        let requester = held.requester;
        let delay = match &held.request {
            Request::Consume(consume, _) => self.delay_for(&consume.queue, &consume.contract),
            Request::Fetch(fetch, _) => self.delay_for(&fetch.queue, &fetch.contract),
        };
        match (held.request, delay) {
            (Request::Consume(consume, credit), None) => {
                self.handle(Command::Consume(requester, consume))?;
                if let Some(credit) = credit {
                    self.handle(Command::Credit(requester.session, credit))?;
                }
            }
            (Request::Fetch(mut fetch, until), None) => {
                fetch.wait_ms = until.saturating_sub(now);
                self.handle(Command::Fetch(requester, fetch))?;
            }
            (Request::Fetch(_, until), Some(Delay::Missing)) if until <= now => {
                let nothing = wire::Fetched::default();
                self.leader.replies.push(reply::frame(requester, Opcode::Fetched, &nothing));
            }
            (request, Some(_)) => return Ok(Some(Held { request, ..held })),
        }
        Ok(None)
    }
}

/// The ERROR that tells a client why its request is not answered yet.
fn waiting_notice(queue: &str) -> wire::Error {
    let text = format!(
        "there is no queue `{queue}` yet, so this program waits for it; create it with `qwer-q \
         apply`"
    );
    ErrorCode::QueueNotFound.with(text).detail("queue", queue).detail("waiting", true)
}
