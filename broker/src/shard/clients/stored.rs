//! Persists the known clients across restarts and leader changes. Each client has a row, which is
//! rewritten on each day that the client is seen. The list may be incomplete, so call
//! `incomplete_reason` before relying on it.
//!
//! The rows are written every few seconds, not with each message. A client that connects briefly
//! just before a crash may be missing. See docs/adr/contracts/0009.

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use qwerq_core::{Body, ClientKey, Millis, Queue, QueueId, SessionId, State};
use qwerq_proto::{duration, name, wire};
use sha2::{Digest as _, Sha256};

use super::records::{Build, REMEMBERED_MAX, Record, Records, is_same_day};
use super::seen::{ClientName, Clients, READS_MAX, Role, Use};
use super::tokens::{TOKENS_MAX, TokenNames, TokenRow};
use crate::calls::CallUse;
use crate::runtime;
use crate::shard::Shard;
use crate::shard::inspect::View;

/// How long newly seen clients are collected before their rows are written.
const COLLECTING: Duration = Duration::from_secs(10);

/// The maximum number of rows that one turn writes. The next turn writes the rest.
const ROWS_AT_ONCE: usize = 100;

/// The maximum size of a row, which holds a group name, the fields that a consumer reads, and the
/// names of the client and its tokens.
const ROW_BYTES_MAX: usize = 8 << 10;

/// A row holds each declared field with its length, and a few numbers. A client's name, application
/// and version are excerpts of 256 bytes each.
const _: () = assert!(
    256 * 3
        + name::NAME_BYTES_MAX
        + READS_MAX.1
        + 2 * READS_MAX.0
        + 200
        + TOKENS_MAX * (name::NAME_BYTES_MAX + 20)
        <= ROW_BYTES_MAX
);

/// The key of the row which records that the broker had to forget clients.
const FORGOTTEN: ClientKey = [0xff; 16];

/// The stored row of a client.
#[derive(Clone, PartialEq, Message)]
struct ClientRow {
    #[prost(uint32, tag = "1")]
    queue: u32,
    /// 0: publishes, 1: consumes, 2: calls, 3: serves.
    #[prost(uint32, tag = "2")]
    role: u32,
    #[prost(string, tag = "3")]
    group: String,
    #[prost(string, tag = "4")]
    client: String,
    #[prost(string, tag = "5")]
    client_version: String,
    #[prost(bytes = "vec", tag = "6")]
    contract: Vec<u8>,
    #[prost(message, optional, tag = "7")]
    reads: Option<wire::Reads>,
    #[prost(uint64, tag = "8")]
    last: u64,
    #[prost(message, repeated, tag = "9")]
    tokens: Vec<TokenRow>,
    #[prost(string, tag = "10")]
    application: String,
    #[prost(bool, tag = "11")]
    is_subscriber: bool,
}

impl ClientRow {
    fn new(what: &Use, who: &ClientName, last: Millis) -> ClientRow {
        let (role, group) = match &what.role {
            Role::Publish => (0, ""),
            Role::Consume(group) => (1, group.as_str()),
            Role::Call => (2, ""),
            Role::Serve => (3, ""),
        };
        ClientRow {
            queue: what.queue.0,
            role,
            group: group.to_owned(),
            client: who.name.to_string(),
            client_version: who.version.to_string(),
            contract: what.contract.map(|contract| contract.to_vec()).unwrap_or_default(),
            reads: what.reads.as_ref().map(|fields| wire::Reads { fields: fields.to_vec() }),
            last,
            tokens: Vec::new(),
            application: who.application.to_string(),
            is_subscriber: false,
        }
    }

    fn into_build(self) -> Build {
        let role = match self.role {
            0 => Role::Publish,
            1 => Role::Consume(self.group),
            2 => Role::Call,
            _ => Role::Serve,
        };
        let reads = self.reads.map(|reads| reads.fields.into());
        let what = Use {
            queue: QueueId(self.queue),
            role,
            contract: self.contract.as_slice().try_into().ok(),
            reads,
        };
        let who = ClientName {
            name: self.client.into(),
            application: self.application.into(),
            version: self.client_version.into(),
        };
        (what, who)
    }

    /// The key that this row gets if it is free. It depends on everything but
    /// the time, the tokens and the way of consuming.
    fn preferred_key(&self) -> ClientKey {
        let hash = Sha256::digest(
            ClientRow { last: 0, tokens: Vec::new(), is_subscriber: false, ..self.clone() }
                .encode_to_vec(),
        );
        hash[..16].try_into().expect("a hash has 32 bytes")
    }
}

/// When the rows of clients are written.
#[derive(Debug, Default)]
pub(in crate::shard) struct StoredClients {
    /// When the first pending row was queued.
    since: Option<Instant>,
    /// Whether the last turn could not write all rows.
    has_more: bool,
    /// When all clients were last examined, which happens once a day.
    scanned_at: Millis,
}

impl StoredClients {
    /// Starts the timer, because there may be rows to write.
    pub(in crate::shard) fn look_soon(&mut self) {
        self.since.get_or_insert_with(runtime::now);
    }

    /// How long until rows are written, if any wait.
    pub(in crate::shard) fn until_due(&self) -> Option<Duration> {
        if self.has_more {
            return Some(Duration::ZERO);
        }
        self.since.map(|since| COLLECTING.saturating_sub(runtime::since(since)))
    }
}

impl Records {
    /// Returns the entry that stores a record, if it has to be written.
    fn write(&mut self, build: &Build) -> Option<Body> {
        self.unwritten.take(build)?;
        let record = self.all.get(build)?;
        let (what, who) = build;
        let row = ClientRow {
            tokens: record.tokens.to_rows(),
            is_subscriber: record.is_subscriber,
            ..ClientRow::new(what, who, record.last_ms)
        };

        let key = record.key.unwrap_or_else(|| self.take_key(row.preferred_key()));
        self.all.get_mut(build)?.key = Some(key);
        Some(Body::ClientSeen { client: key, facts: row.encode_to_vec() })
    }

    /// Returns the entry of the next row that has to be written.
    fn write_next(&mut self) -> Option<Body> {
        let build = self.unwritten.first()?.clone();
        self.write(&build)
    }
}

impl Clients {
    /// Loads the clients that the previous run or leader stored.
    pub(in crate::shard) fn known(state: &State) -> Clients {
        let mut clients = Clients::default();
        for (key, facts) in state.clients_seen() {
            // Skip a row from a newer release that does not decode. The client is then unknown
            // until it reconnects.
            let Ok(mut facts) = ClientRow::decode(facts) else { continue };
            if *key == FORGOTTEN {
                clients.records.forgotten = Some(facts.last);
                continue;
            }
            // A row counts toward the limit until it expires, even if its queue was deleted.
            let record = Record {
                last_ms: facts.last,
                is_connected: false,
                is_subscriber: facts.is_subscriber,
                gone_ms: state.queue(QueueId(facts.queue)).map(|_| facts.last),
                tokens: TokenNames::from_rows(std::mem::take(&mut facts.tokens)),
                key: Some(*key),
            };
            clients.records.restore(facts.into_build(), record);
        }
        clients
    }
}

impl Shard {
    /// Adds a new responder's row to the batch at once, so that it is awaited after a crash.
    pub(in crate::shard) fn store_responder(
        &mut self,
        session: SessionId,
        consume: &wire::Consume,
    ) {
        let Some(queue) = self.state.queue_named(&consume.queue) else { return };
        let contract = consume.contract[..].try_into().ok();
        let what = Use::of_call(queue.id, CallUse { serves: true, contract });

        let now = self.clock.now();
        let clients = &mut self.leader.clients;
        let Some(build) = clients.saw_call(session, what, now) else { return };
        if self.log.has_room(ROW_BYTES_MAX)
            && let Some(body) = clients.records.write(&build)
        {
            self.log.push(now, body);
        }
        if !clients.records.unwritten.is_empty() {
            clients.stored.look_soon();
        }
    }

    /// Periodically adds the rows of the clients that were seen for the first time today to the
    /// batch.
    pub(in crate::shard) fn note_clients(&mut self, now: Millis) {
        let is_new_day = !is_same_day(self.leader.clients.stored.scanned_at, now);
        // A stopping leader may have no quorum left. The next leader records the clients that
        // connect to it.
        let is_last = self.stopping && self.in_cluster.is_none();
        let is_due =
            is_new_day || is_last || self.leader.clients.stored.until_due() == Some(Duration::ZERO);
        if !is_due || !self.log.has_room(ROWS_AT_ONCE * ROW_BYTES_MAX) {
            return;
        }

        if !self.leader.clients.stored.has_more {
            let queues = self.state.queues().filter(|queue| has_reply(queue));
            let calls: Vec<_> = queues.flat_map(|queue| self.view().calls_of(queue)).collect();
            for (session, what) in calls {
                self.leader.clients.saw_call(session, what, now);
            }
        }

        let clients = &mut self.leader.clients;
        if is_new_day {
            clients.start_day(now);
            clients.stored.scanned_at = now;
        }

        let mut written = 0;
        while (written < ROWS_AT_ONCE || is_last)
            && self.log.has_room(ROW_BYTES_MAX)
            && let Some(body) = clients.records.write_next()
        {
            self.log.push(self.clock.now(), body);
            written += 1;
        }

        if std::mem::take(&mut clients.records.is_forgotten_unwritten) {
            let last = clients.records.forgotten.unwrap_or(now);
            let facts = ClientRow { last, ..ClientRow::default() }.encode_to_vec();
            self.log.push(self.clock.now(), Body::ClientSeen { client: FORGOTTEN, facts });
        }

        clients.stored.has_more = !clients.records.unwritten.is_empty();
        clients.stored.since = None;
    }
}

impl View<'_> {
    /// Lets calls wait for the responders that the previous run or leader knew.
    pub(in crate::shard) fn await_responders(&self) {
        if self.state.epoch() <= 1 {
            return;
        }
        let served =
            self.state.queues().filter(|queue| self.clients.last_responder(queue.id).is_some());
        self.deps.calls.await_responders(served.map(|queue| Arc::clone(&queue.name)).collect());
    }

    fn calls_of(&self, queue: &Queue) -> Vec<(SessionId, Use)> {
        let calls = self.deps.calls.uses_of(&queue.name).into_iter();
        calls.map(|(session, call)| (session, Use::of_call(queue.id, call))).collect()
    }

    /// Returns why the broker may not know all clients of the last 30 days, or `None` if it does.
    pub(in crate::shard) fn incomplete_reason(&self, now: Millis) -> Option<String> {
        let enough = Millis::try_from(self.deps.config.clients_known_after.as_millis())
            .unwrap_or(Millis::MAX);
        match (self.state.clients_watched_since(), self.clients.records.has_forgotten(now)) {
            (_, true) => Some(format!(
                "there were more than {REMEMBERED_MAX} clients in the last 30 days, and the \
                 broker had to forget some"
            )),
            (Some(since), _) if since.saturating_add(enough) <= now => None,
            (since, _) => {
                let known = in_words(now.saturating_sub(since.unwrap_or(now)));
                Some(format!(
                    "the broker has noted its clients for {known}, and relies on them after {}",
                    duration::format_ms(enough)
                ))
            }
        }
    }
}

/// Formats a duration in whole days, hours or minutes.
fn in_words(ms: Millis) -> String {
    let minutes = ms / 60_000;
    match (minutes / (24 * 60), minutes / 60, minutes) {
        (0, 0, 0) => "less than a minute".to_owned(),
        (0, 0, minutes) => format!("{minutes}m"),
        (0, hours, _) => format!("{hours}h"),
        (days, _, _) => format!("{days}d"),
    }
}

fn has_reply(queue: &Queue) -> bool {
    queue.schemas().active().is_some_and(|active| active.reply_type.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::Shard;
    use crate::shard::clients::records::{REMEMBERED_MS, Seen};
    use crate::shard::tests::Stepped;

    /// Records a build that has left.
    fn left(shard: &mut Shard, what: &Use, name: &str, version: &str, at: Millis) {
        let who =
            ClientName { name: name.into(), application: "shop".into(), version: version.into() };
        let seen = Seen { at, token: None, is_connected: false, is_subscriber: false };
        shard.leader.clients.records.saw((what.clone(), who), seen, at);
    }

    fn write_all(stepped: &mut Stepped) {
        while !stepped.shard.leader.clients.records.unwritten.is_empty() {
            stepped.shard.leader.clients.stored.has_more = true;
            stepped.turn();
        }
    }

    #[test]
    fn new_builds_overwrite_the_rows_of_superseded_ones() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let what = Use { queue: QueueId(1), role: Role::Publish, contract: None, reads: None };
        let now = stepped.shard.clock.now();
        left(&mut stepped.shard, &what, "weekly", "1", now - 1);
        for version in 0..REMEMBERED_MAX + 500 {
            left(&mut stepped.shard, &what, "worker", &version.to_string(), now);
            if version % 1_000 == 998 {
                write_all(&mut stepped);
            }
        }
        left(&mut stepped.shard, &what, "newcomer", "1", now);
        write_all(&mut stepped);
        drop(stepped);

        let shard = Stepped::start(data.path()).shard;
        assert_eq!(shard.state.clients_seen().count(), REMEMBERED_MAX);
        let records = &shard.leader.clients.records;
        for name in ["weekly", "newcomer"] {
            assert!(records.all.keys().any(|(_, who)| &*who.name == name), "{name}");
        }
        assert_eq!(records.forgotten, None);
    }

    #[test]
    fn daily_scan_does_not_store_expired_clients_again() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let what = Use { queue: QueueId(1), role: Role::Publish, contract: None, reads: None };
        let long_ago = stepped.shard.clock.now() - REMEMBERED_MS;
        left(&mut stepped.shard, &what, "retired", "1", long_ago);

        stepped.shard.leader.clients.stored.scanned_at = 0;
        stepped.turn();
        assert!(stepped.shard.leader.clients.records.all.is_empty());
        assert_eq!(stepped.shard.state.clients_seen().count(), 0);
    }

    #[test]
    fn known_clients_and_their_observation_period_survive_a_restart() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(1, "orders", wire::PublishItem::default());
        stepped.turn();
        let shard = &mut stepped.shard;
        let queue = shard.state.queue_named("orders").expect("it was made").id;
        let now = shard.clock.now();
        let reads = Some(["total".to_owned()].as_slice().into());
        let what = Use {
            queue,
            role: Role::Consume("billing".to_owned()),
            contract: Some([7; 32]),
            reads,
        };

        // More rows than one turn writes.
        for number in 0..=ROWS_AT_ONCE {
            left(shard, &what, &format!("client {number}"), "1.4", now);
        }

        shard.leader.clients.stored.scanned_at = 0;
        stepped.turn();
        assert!(stepped.shard.leader.clients.stored.has_more);
        stepped.turn();
        drop(stepped);

        let mut shard = Stepped::start(data.path()).shard;
        let records = shard.leader.clients.records.all.iter();
        let known = records
            .filter(|((used, who), record)| {
                (used, &*who.application, &*who.version, record.gone_ms)
                    == (&what, "shop", "1.4", Some(now))
            })
            .count();
        assert_eq!(known, ROWS_AT_ONCE + 1);

        let because =
            |shard: &mut Shard, at| shard.view().incomplete_reason(at).unwrap_or_default();
        assert!(
            because(&mut shard, now).contains("less than a minute, and relies on them after 30d"),
            "{}",
            because(&mut shard, now)
        );

        let later = shard.clock.now() + REMEMBERED_MS;
        assert_eq!(because(&mut shard, later), "");
        shard.leader.clients.records.forgot(later);
        assert!(because(&mut shard, later).contains("had to forget some"));
        assert_eq!(because(&mut shard, later + REMEMBERED_MS), "");
    }
}
