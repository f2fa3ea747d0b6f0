//! Tracks each queue's publishers, consumers, callers and responders, and the contract version each
//! was generated from.
//!
//! `records.rs` remembers the clients that have left, `stored.rs` persists them, and
//! `qwerq_definition` checks new versions against them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::registry::Registry;
use qwerq_core::{Millis, Queue, QueueId, SessionId};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

use super::records::{
    Build, DAY_MS, REMEMBERED_MAX, Record, Records, Seen, is_expired, is_same_day,
};
use super::stored::StoredClients;
use crate::calls::CallUse;
use crate::clock::Clock;
use crate::limits::LISTED_BYTES_MAX;
use crate::session::Requester;
use crate::shard::Shard;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::View;
use crate::shard::lookup::{copies_of, queue_of, version_with};
use crate::token::Right;

/// The maximum number of fields that a consumer may declare, and their total size. A consumer that
/// declares more counts as reading all fields.
pub(in crate::shard) const READS_MAX: (usize, usize) = (100, 2_048);

/// How a client uses a queue.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::shard) struct Use {
    pub(in crate::shard) queue: QueueId,
    pub(in crate::shard) role: Role,
    /// The fingerprint that it declares, or `None` if it declares no valid one.
    pub(in crate::shard) contract: Option<[u8; 32]>,
    /// The fields that a consumer reads, or `None` if it reads all of them.
    pub(in crate::shard) reads: Option<Arc<[String]>>,
}

/// A client's name, application and version: excerpts from its HELLO.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::shard) struct ClientName {
    pub(in crate::shard) name: Arc<str>,
    /// Empty if the client reported none. Contract checks ignore it.
    pub(in crate::shard) application: Arc<str>,
    /// Empty if the client reported none.
    pub(in crate::shard) version: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::shard) enum Role {
    Publish,
    /// Consumes for this group.
    Consume(String),
    Call,
    Serve,
}

impl Role {
    pub(in crate::shard) fn word(&self) -> &'static str {
        match self {
            Role::Publish => "publish",
            Role::Consume(_) => "consume",
            Role::Call => "call",
            Role::Serve => "serve",
        }
    }
}

#[derive(Debug, Default)]
struct Connected {
    who: ClientName,
    /// The name of its token, if the broker has tokens.
    token: Option<Arc<str>>,
    /// Whether it has opened a subscription.
    is_subscriber: bool,
    /// Its uses, each with the time of its latest occurrence.
    uses: FxHashMap<Use, Millis>,
}

impl Connected {
    fn sighting(&self, what: Use, last: Millis, now: Millis) -> Sighting<'_> {
        let last_ms = what.last_seen(last, now);
        let token = self.token.as_ref();
        Sighting {
            what,
            who: &self.who,
            token,
            connected: true,
            is_subscriber: self.is_subscriber,
            last_ms,
        }
    }

    fn seen(&self, at: Millis, is_connected: bool) -> Seen<'_> {
        Seen { at, token: self.token.as_ref(), is_connected, is_subscriber: self.is_subscriber }
    }
}

/// One use of a queue, by a connection or by a client that has disconnected.
#[derive(Debug)]
pub(in crate::shard) struct Sighting<'a> {
    pub(super) what: Use,
    pub(super) who: &'a ClientName,
    /// The connection's token. [`Records`] has those of a disconnected client.
    pub(super) token: Option<&'a Arc<str>>,
    pub(super) connected: bool,
    is_subscriber: bool,
    pub(super) last_ms: Millis,
}

impl<'a> Sighting<'a> {
    /// Returns `None` if none of the build's connections has closed.
    fn gone(((what, who), record): (&'a Build, &Record)) -> Option<Sighting<'a>> {
        let last_ms = record.gone_ms?;
        Some(Sighting {
            what: what.clone(),
            who,
            token: None,
            connected: false,
            is_subscriber: record.is_subscriber,
            last_ms,
        })
    }

    /// Whether its program has ended. A consumer that fetches needs no connection between its
    /// requests.
    fn is_stopped(&self, now: Millis) -> bool {
        let fetches = matches!(self.what.role, Role::Consume(_)) && !self.is_subscriber;
        !self.connected && (!fetches || self.last_ms + DAY_MS <= now)
    }
}

/// The clients of all queues.
#[derive(Debug, Default)]
pub(in crate::shard) struct Clients {
    connected: FxHashMap<SessionId, Connected>,
    pub(super) records: Records,
    /// Schedules the writes of the records.
    pub(in crate::shard) stored: StoredClients,
}

impl Clients {
    pub(in crate::shard) fn opened(
        &mut self,
        session: SessionId,
        who: ClientName,
        token: Option<Arc<str>>,
    ) {
        self.connected.insert(
            session,
            Connected { who, token, is_subscriber: false, uses: FxHashMap::default() },
        );
        // Calls do not pass through the shard, so it must poll for them.
        self.stored.look_soon();
    }

    pub(in crate::shard) fn published(
        &mut self,
        session: SessionId,
        queue: QueueId,
        contract: &[u8],
        now: Millis,
    ) {
        self.used(
            session,
            Use { queue, role: Role::Publish, contract: contract.try_into().ok(), reads: None },
            now,
        );
    }

    /// Notes that a connection opens a subscription.
    pub(in crate::shard) fn subscribes(&mut self, session: SessionId) {
        if let Some(client) = self.connected.get_mut(&session) {
            client.is_subscriber = true;
        }
    }

    /// Records a consumer. `group` is empty for a reader that tracks its own position.
    pub(in crate::shard) fn consumed(
        &mut self,
        session: SessionId,
        queue: QueueId,
        group: &str,
        declared: DeclaredContract<'_>,
        now: Millis,
    ) {
        let role = Role::Consume(group.to_owned());
        self.used(
            session,
            Use {
                queue,
                role,
                contract: declared.contract.try_into().ok(),
                reads: declared.fields(),
            },
            now,
        );
    }

    fn used(&mut self, session: SessionId, what: Use, now: Millis) {
        let Some(client) = self.connected.get_mut(&session) else { return };
        let is_full = client.uses.len() >= REMEMBERED_MAX;
        match client.uses.get_mut(&what) {
            Some(last) if is_same_day(*last, now) => *last = now,
            // Bound the uses, because a client can name a different contract in each request.
            None if is_full => {
                self.records.forgot(now);
                self.stored.look_soon();
            }
            _ => {
                let seen = client.seen(now, true);
                self.records.saw((what.clone(), client.who.clone()), seen, now);
                self.stored.look_soon();
                client.uses.insert(what, now);
            }
        }
    }

    /// Notes that a connection has closed. `calls` are its uses as a caller or responder.
    fn closed(&mut self, session: SessionId, calls: impl Iterator<Item = Use>, now: Millis) {
        let Some(mut client) = self.connected.remove(&session) else { return };
        client.uses.extend(calls.map(|what| (what, now)));
        #[expect(clippy::iter_over_hash_type, reason = "the records are a sorted map")]
        for (what, last) in std::mem::take(&mut client.uses) {
            let at = what.last_seen(last, now);
            let seen = client.seen(at, false);
            self.records.saw((what, client.who.clone()), seen, now);
        }
        if !self.records.unwritten.is_empty() {
            self.stored.look_soon();
        }
    }

    /// Notes a current use by a connection that the shard does not handle itself, such as a call.
    /// Returns its build, or `None` if the connection has closed.
    pub(super) fn saw_call(&mut self, session: SessionId, what: Use, now: Millis) -> Option<Build> {
        let client = self.connected.get(&session)?;
        let build = (what, client.who.clone());
        let seen = client.seen(now, true);
        self.records.saw(build.clone(), seen, now);
        Some(build)
    }

    /// Drops the expired records, and renews those of the connected clients, which may send nothing
    /// for days.
    pub(super) fn start_day(&mut self, now: Millis) {
        #[expect(clippy::iter_over_hash_type, reason = "the records are a sorted map")]
        for client in self.connected.values() {
            for (what, last) in &client.uses {
                let at = what.last_seen(*last, now);
                let seen = client.seen(at, true);
                self.records.saw((what.clone(), client.who.clone()), seen, now);
            }
        }
        self.records.expire(now);
    }

    fn records_from(&self, first: Use) -> impl Iterator<Item = (&Build, &Record)> {
        self.records.all.range((first, ClientName::default())..)
    }

    /// The uses of `queues` in the last 30 days. `calls` are their connected callers and
    /// responders. A client with several connections appears several times.
    pub(super) fn sightings(
        &self,
        queues: &BTreeSet<QueueId>,
        calls: impl Iterator<Item = (SessionId, Use)>,
        now: Millis,
    ) -> Vec<Sighting<'_>> {
        let mut found = Vec::new();
        for &queue in queues {
            let first = Use { queue, role: Role::Publish, contract: None, reads: None };
            let records = self.records_from(first).take_while(|((what, _), _)| what.queue == queue);
            let gone = records.filter_map(Sighting::gone);
            found.extend(gone.filter(|seen| !is_expired(seen.last_ms, now)));
        }
        #[expect(clippy::iter_over_hash_type, reason = "callers sort the sightings")]
        for client in self.connected.values() {
            for (what, last) in client.uses.iter().filter(|(what, _)| queues.contains(&what.queue))
            {
                found.push(client.sighting(what.clone(), *last, now));
            }
        }
        found.extend(calls.filter_map(|(session, what)| self.sighting(session, what, now)));
        found
    }

    /// Returns a current use by a connection, or `None` if that has closed.
    fn sighting(&self, session: SessionId, what: Use, now: Millis) -> Option<Sighting<'_>> {
        Some(self.connected.get(&session)?.sighting(what, now, now))
    }

    /// Whether a known client has published to the queue with that contract.
    pub(in crate::shard) fn has_publisher(&self, queue: QueueId, contract: [u8; 32]) -> bool {
        let wanted = Use { queue, role: Role::Publish, contract: Some(contract), reads: None };
        self.records_from(wanted.clone()).next().is_some_and(|((what, _), _)| *what == wanted)
            || self.connected.values().any(|client| client.uses.contains_key(&wanted))
    }

    /// Returns the name of a queue's most recently disconnected responder, and when it was last
    /// seen.
    pub(in crate::shard) fn last_responder(&self, queue: QueueId) -> Option<(&str, Millis)> {
        self.last_gone(queue, &Role::Serve)
    }

    /// Like [`Self::last_responder`], for any role.
    pub(in crate::shard) fn last_gone(
        &self,
        queue: QueueId,
        role: &Role,
    ) -> Option<(&str, Millis)> {
        let first = Use { queue, role: role.clone(), contract: None, reads: None };
        self.records_from(first)
            .take_while(|((what, _), _)| what.queue == queue && what.role == *role)
            .filter_map(|((_, who), record)| Some((&*who.name, record.gone_ms?)))
            .max_by_key(|(_, gone_ms)| *gone_ms)
    }

    /// Returns the tokens of a sighting, each with the time when it was last seen.
    pub(super) fn tokens_of<'a>(
        &'a self,
        seen: &Sighting<'a>,
        now: Millis,
    ) -> impl Iterator<Item = (&'a Arc<str>, Millis)> + use<'a> {
        let build = (!seen.connected).then(|| (seen.what.clone(), seen.who.clone()));
        let record = build.and_then(|build| self.records.all.get(&build));
        let remembered = record.into_iter().flat_map(|record| record.tokens.iter());
        let current = seen.token.map(|token| (token, seen.last_ms));
        remembered.filter(move |(_, last)| !is_expired(*last, now)).chain(current)
    }

    /// The name of a connection's client.
    pub(in crate::shard) fn who(&self, session: SessionId) -> Option<&ClientName> {
        self.connected.get(&session).map(|client| &client.who)
    }

    /// The clients of a queue, sorted by name, including callers and responders. A client with
    /// several connections or applications appears once.
    fn of(
        &self,
        registry: &Registry,
        queue: &Queue,
        calls: &[(SessionId, CallUse)],
        now: Millis,
    ) -> Vec<SeenClient> {
        let calls = calls.iter().map(|(session, call)| (*session, Use::of_call(queue.id, *call)));
        let mut clients: BTreeMap<(Use, ClientName), SeenClient> = BTreeMap::new();
        for seen in self.sightings(&BTreeSet::from([queue.id]), calls, now) {
            let who = ClientName { application: Arc::default(), ..seen.who.clone() };
            let build = (seen.what.clone(), who);
            let client = clients.entry(build).or_insert_with_key(|build| {
                SeenClient::new(registry, queue, build.clone(), (false, 0))
            });
            client.tokens.extend(self.tokens_of(&seen, now).map(|(token, _)| Arc::clone(token)));
            client.connected |= seen.connected;
            client.is_stopped &= seen.is_stopped(now);
            client.last_ms = client.last_ms.max(seen.last_ms);
        }

        let mut clients: Vec<_> = clients.into_values().collect();
        clients.sort_by(|a, b| (&a.client, &a.what).cmp(&(&b.client, &b.what)));
        clients
    }
}

/// A client with one of its uses of a queue.
#[derive(Debug, Clone)]
pub(in crate::shard) struct SeenClient {
    pub(in crate::shard) client: ClientName,
    pub(in crate::shard) what: Use,
    /// The version that it declares, or 0 if it declares none or an unknown one.
    pub(in crate::shard) version: u32,
    pub(in crate::shard) connected: bool,
    is_stopped: bool,
    pub(in crate::shard) last_ms: Millis,
    /// The names of its tokens, which only admins may see.
    pub(in crate::shard) tokens: BTreeSet<Arc<str>>,
}

impl SeenClient {
    pub(super) fn new(
        registry: &Registry,
        queue: &Queue,
        (what, client): (Use, ClientName),
        (connected, last_ms): (bool, Millis),
    ) -> SeenClient {
        let record = what.contract.and_then(|contract| version_with(registry, queue, &contract));
        let version = record.map_or(0, |record| record.version);
        let tokens = BTreeSet::new();
        SeenClient { client, what, version, connected, is_stopped: !connected, last_ms, tokens }
    }

    /// Converts the client, without its tokens.
    pub(in crate::shard) fn on_wire(self, clock: &Clock) -> wire::SchemaClient {
        wire::SchemaClient {
            client: self.client.name.to_string(),
            client_version: self.client.version.to_string(),
            reads: self.what.reads.map(|fields| wire::Reads { fields: fields.to_vec() }),
            role: self.what.role.word().to_owned(),
            group: if let Role::Consume(group) = self.what.role { group } else { String::new() },
            version: self.version,
            contract: self
                .what
                .contract
                .map(|contract| Bytes::copy_from_slice(&contract))
                .unwrap_or_default(),
            connected: self.connected,
            stopped: self.is_stopped,
            last_seen_ms: clock.wall_at(self.last_ms),
            tokens: Vec::new(),
        }
    }
}

impl Use {
    /// Whether it consumes for a group that the queue no longer has.
    pub(in crate::shard) fn has_lost_group(&self, queue: &Queue) -> bool {
        matches!(&self.role, Role::Consume(group) if !group.is_empty() && queue.group(group).is_none())
    }

    /// A connected publisher was last seen at its last publish, and any other role now.
    pub(super) fn last_seen(&self, last: Millis, now: Millis) -> Millis {
        if self.role == Role::Publish { last } else { now }
    }

    pub(in crate::shard) fn of_call(queue: QueueId, call: CallUse) -> Use {
        Use {
            queue,
            role: if call.serves { Role::Serve } else { Role::Call },
            contract: call.contract,
            reads: None,
        }
    }
}

/// The contract and the fields that a consumer declares.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::shard) struct DeclaredContract<'a> {
    pub(in crate::shard) contract: &'a [u8],
    pub(in crate::shard) reads: Option<&'a wire::Reads>,
}

impl DeclaredContract<'_> {
    /// Returns the fields that it reads, or `None` if it counts as reading all of them.
    pub(in crate::shard) fn fields(self) -> Option<Arc<[String]>> {
        let fields = &self.reads?.fields;
        let (count_max, bytes_max) = READS_MAX;
        let bytes: usize = fields.iter().map(String::len).sum();
        (fields.len() <= count_max && bytes <= bytes_max).then(|| fields.as_slice().into())
    }
}

impl Shard {
    pub(in crate::shard) fn client_gone(&mut self, session: SessionId, now: Millis) {
        let calls = self.deps.calls.take_uses(session).into_iter();
        let calls: Vec<_> = calls
            .filter_map(|(queue, call)| {
                Some(Use::of_call(self.state.queue_named(&queue)?.id, call))
            })
            .collect();
        self.leader.clients.closed(session, calls.into_iter(), now);
    }
}

impl View<'_> {
    pub(in crate::shard) fn clients_of(&self, queue: &Queue, now: Millis) -> Vec<SeenClient> {
        self.clients.of(&self.deps.registry, queue, &self.deps.calls.uses_of(&queue.name), now)
    }

    /// Whether the broker had to forget clients that it saw in the last 30 days.
    pub(in crate::shard) fn has_forgotten_clients(&self) -> bool {
        self.clients.records.has_forgotten(self.clock.now())
    }

    pub(in crate::shard) fn schema_clients(
        &self,
        requester: Requester,
        name: &str,
    ) -> Handled<wire::SchemaClients> {
        let now = self.clock.now();
        let queue = queue_of(self.state, name)?;
        let clients = self.clients_of(queue, now);
        let mut reply = wire::SchemaClients {
            clients: clients.into_iter().map(|seen| seen.on_wire(self.clock)).collect(),
            forgot_clients: self.clients.records.has_forgotten(now),
            ..wire::SchemaClients::default()
        };

        let principal = self.principal(requester)?;
        let mut bytes = 0;
        for copy in copies_of(self.state, queue) {
            if bytes < LISTED_BYTES_MAX && principal.may(Right::Check, &copy.name) {
                bytes += copy.name.len();
                reply.copies.push(copy.name.to_string());
            } else {
                reply.unlisted_copies += 1;
            }
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use qwerq_core::{Entry, QueueOptions, State};

    use super::*;
    use crate::shard::clients::records::REMEMBERED_MS;

    fn named(name: &str) -> ClientName {
        ClientName { name: name.into(), ..ClientName::default() }
    }

    #[test]
    fn clients_are_known_while_connected_and_for_thirty_days_after() {
        let mut state = State::default();
        let body = state.create_queue("orders", QueueOptions::for_new_queues());
        state.apply(Entry { now: 0, body });
        let queue = state.queue_named("orders").unwrap();
        let mut clients = Clients::default();
        clients.opened(SessionId(1), named("shop"), None);
        clients.opened(SessionId(2), named("billing"), None);
        clients.published(SessionId(1), queue.id, &[7; 32], 1_000);
        clients.consumed(SessionId(2), queue.id, "g", DeclaredContract::default(), 1_000);
        let told = |clients: &Clients, now| -> Vec<String> {
            let told = clients
                .of(&Registry::new(), queue, &[], now)
                .into_iter()
                .map(|seen| seen.on_wire(&Clock::after(&state)));
            told.map(|c| {
                format!(
                    "{} {} {} {} {}",
                    c.client,
                    c.role,
                    c.contract.len(),
                    c.connected,
                    c.last_seen_ms
                )
            })
            .collect()
        };
        assert_eq!(
            told(&clients, 5_000),
            ["billing consume 0 true 5000", "shop publish 32 true 1000"]
        );

        clients.closed(SessionId(1), [].into_iter(), 6_000);
        clients.closed(SessionId(2), [].into_iter(), 6_000);
        assert_eq!(
            told(&clients, 7_000),
            ["billing consume 0 false 6000", "shop publish 32 false 1000"]
        );
        assert_eq!(told(&clients, 5_000 + REMEMBERED_MS), ["billing consume 0 false 6000"]);
    }

    #[test]
    fn callers_and_responders_are_clients_too() {
        let mut state = State::default();
        let body = state.create_queue("pricing", QueueOptions::for_new_queues());
        state.apply(Entry { now: 0, body });
        let queue = state.queue_named("pricing").unwrap();
        let mut clients = Clients::default();
        clients.opened(SessionId(1), named("shop"), None);
        clients.opened(SessionId(2), named("desk"), None);
        let call = CallUse { serves: false, contract: Some([7; 32]) };
        let serve = CallUse { serves: true, contract: None };
        let live = [(SessionId(1), call), (SessionId(2), serve)];
        let told = |clients: &Clients, live: &[(SessionId, CallUse)]| -> Vec<String> {
            clients
                .of(&Registry::new(), queue, live, 9_000)
                .iter()
                .map(|seen| {
                    format!(
                        "{} {} {} {}",
                        seen.client.name,
                        seen.what.role.word(),
                        seen.connected,
                        seen.last_ms
                    )
                })
                .collect()
        };
        let connected = ["desk serve true 9000", "shop call true 9000"];
        assert_eq!(told(&clients, &live), connected);

        clients.closed(SessionId(1), [Use::of_call(queue.id, call)].into_iter(), 5_000);
        clients.closed(SessionId(2), [Use::of_call(queue.id, serve)].into_iter(), 6_000);
        let gone = ["desk serve false 6000", "shop call false 5000"];
        assert_eq!(told(&clients, &[]), gone);
    }
}
