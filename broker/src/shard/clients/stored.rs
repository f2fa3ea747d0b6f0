//! Persists the known clients across restarts and leader changes. Each client has a row, which is
//! rewritten on each day that the client is seen. The list may be incomplete, so call
//! `incomplete_reason` before relying on it.
//!
//! The rows are written every few seconds, not with each message. A client that connects briefly
//! just before a crash may be missing. See docs/adr/contracts/0009.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use qwerq_core::{Body, ClientKey, Millis, Queue, QueueId, SessionId, State};
use qwerq_proto::{duration, name, wire};
use rustc_hash::FxHashMap;
use sha2::{Digest as _, Sha256};

use super::seen::{
    ClientName, Clients, READS_MAX, REMEMBERED_MAX, REMEMBERED_MS, Role, Sighting, Use,
};
use super::tokens::{TOKENS_MAX, TokenNames, TokenRow};
use crate::calls::CallUse;
use crate::runtime;
use crate::shard::Shard;
use crate::shard::inspect::View;

const DAY_MS: Millis = 24 * 60 * 60 * 1_000;

/// How long newly seen clients are collected before their rows are written.
const COLLECTING: Duration = Duration::from_secs(10);

/// The maximum number of rows that one turn writes. The next turn writes the rest.
const ROWS_AT_ONCE: usize = 100;

/// The maximum size of a row, which holds a group name, the fields that a consumer reads, and the
/// names of the client and its tokens.
const ROW_BYTES_MAX: usize = 8 << 10;

/// A row holds each declared field with its length, and a few numbers. A client's name and version
/// are excerpts of 256 bytes each.
const _: () = assert!(
    256 * 2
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
    /// Versions before 0.1.5 skip this field, and drop it when they rewrite the row.
    #[prost(message, repeated, tag = "9")]
    tokens: Vec<TokenRow>,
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
        }
    }

    fn into_use(self) -> (Use, ClientName, Millis) {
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
        (
            what,
            ClientName { name: self.client.into(), version: self.client_version.into() },
            self.last,
        )
    }

    /// The row's key. It depends on everything but the time and the tokens.
    fn key(&self) -> ClientKey {
        let hash = Sha256::digest(
            ClientRow { last: 0, tokens: Vec::new(), ..self.clone() }.encode_to_vec(),
        );
        hash[..16].try_into().expect("a hash has 32 bytes")
    }
}

/// Which clients are stored, and which are still to be stored.
#[derive(Debug, Default)]
pub(in crate::shard) struct StoredClients {
    /// The day stored in each client's row, or 0 if the row has yet to be written.
    days: FxHashMap<(Use, ClientName), Millis>,
    /// The tokens of the clients in `days`.
    tokens: FxHashMap<(Use, ClientName), TokenNames>,
    /// The clients whose rows must be written, and when they were last seen.
    unwritten: BTreeMap<(Use, ClientName), Millis>,
    /// When the first pending row was queued.
    since: Option<Instant>,
    /// Whether the last turn could not write all rows.
    has_more: bool,
    /// When all clients were last examined, which happens once a day.
    scanned_at: Millis,
    /// When clients last had to be forgotten.
    forgotten: Option<Millis>,
    /// Whether `forgotten` has changed and is not stored yet.
    forgot: bool,
}

impl StoredClients {
    /// Notes a use. Its row is written at most once a day.
    pub(in crate::shard) fn saw(&mut self, what: &Use, who: &ClientName, at: Millis) {
        let client = (what.clone(), who.clone());
        match self.days.get(&client) {
            Some(day) if *day >= at / DAY_MS => return,
            Some(_) => {}
            None if self.days.len() >= REMEMBERED_MAX => return self.forgot(at),
            None => {
                self.days.insert(client.clone(), 0);
            }
        }
        self.write_soon(client, at);
    }

    /// Notes the token of a use that [`Self::saw`] has noted. Each token causes at most one write a
    /// day.
    pub(super) fn saw_token(
        &mut self,
        what: &Use,
        who: &ClientName,
        token: Option<&Arc<str>>,
        at: Millis,
    ) {
        let Some(token) = token else { return };
        let client = (what.clone(), who.clone());
        let Some(&day) = self.days.get(&client) else { return };
        if self.tokens.entry(client.clone()).or_default().saw(token, at) {
            // Another token may have used it later, and the row must keep that day.
            self.write_soon(client, at.max(day * DAY_MS));
        }
    }

    fn saw_with_token(&mut self, seen: &Sighting<'_>) {
        self.saw(&seen.what, seen.who, seen.last_ms);
        self.saw_token(&seen.what, seen.who, seen.token, seen.last_ms);
    }

    /// Returns the tokens that a client has used, and when each was last seen.
    pub(super) fn tokens_of(
        &self,
        what: &Use,
        who: &ClientName,
    ) -> impl Iterator<Item = (&Arc<str>, Millis)> {
        self.tokens.get(&(what.clone(), who.clone())).into_iter().flat_map(TokenNames::iter)
    }

    fn write_soon(&mut self, client: (Use, ClientName), at: Millis) {
        let last = self.unwritten.entry(client).or_default();
        *last = at.max(*last);
        self.look_soon();
    }

    /// Returns the entry that stores a client, and marks its row as written.
    fn write(&mut self, what: Use, who: ClientName, last: Millis) -> Body {
        let mut facts = ClientRow::new(&what, &who, last);
        let client = (what, who);
        facts.tokens = self.tokens.get(&client).map(TokenNames::to_rows).unwrap_or_default();
        self.days.insert(client, last / DAY_MS);
        Body::ClientSeen { client: facts.key(), facts: facts.encode_to_vec() }
    }

    /// Starts the timer, because there may be rows to write.
    pub(in crate::shard) fn look_soon(&mut self) {
        self.since.get_or_insert_with(runtime::now);
    }

    /// Records that a client which was last seen at that time is forgotten.
    pub(in crate::shard) fn forgot(&mut self, at: Millis) {
        if self.forgotten.is_none_or(|known| known / DAY_MS < at / DAY_MS) {
            self.forgot = true;
            self.look_soon();
        }
        self.forgotten = self.forgotten.max(Some(at));
    }

    /// How long until rows are written, if any wait.
    pub(in crate::shard) fn until_due(&self) -> Option<Duration> {
        if self.has_more {
            return Some(Duration::ZERO);
        }
        self.since.map(|since| COLLECTING.saturating_sub(runtime::since(since)))
    }
}

/// Whether both times fall on the same day of the logical clock.
pub(in crate::shard) fn is_same_day(one: Millis, other: Millis) -> bool {
    one / DAY_MS == other / DAY_MS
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
                clients.stored.forgotten = Some(facts.last);
                continue;
            }
            let tokens = std::mem::take(&mut facts.tokens);
            let (what, who, last) = facts.into_use();
            if !tokens.is_empty() {
                let tokens = TokenNames::from_rows(tokens);
                clients.stored.tokens.insert((what.clone(), who.clone()), tokens);
            }
            // A row counts toward the limit until it expires, even if its queue was deleted.
            clients.stored.days.insert((what.clone(), who.clone()), last / DAY_MS);
            if state.queue(what.queue).is_some() {
                clients.remember(what, who, last);
            }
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
        let Some(seen) = self.leader.clients.sighting(session, what, now) else { return };
        let who = seen.who.clone();
        let token = seen.token.cloned();
        let what = seen.what;
        let stored = &mut self.leader.clients.stored;
        stored.saw(&what, &who, now);
        stored.saw_token(&what, &who, token.as_ref(), now);
        if self.log.has_room(ROW_BYTES_MAX)
            && let Some(((what, who), last)) = stored.unwritten.remove_entry(&(what, who))
        {
            self.log.push(now, stored.write(what, who, last));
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

        let mut stored = std::mem::take(&mut self.leader.clients.stored);
        if !stored.has_more {
            let calls = self
                .state
                .queues()
                .filter(|queue| has_reply(queue))
                .flat_map(|queue| self.view().calls_of(queue));
            calls
                .filter_map(|(session, what)| self.leader.clients.sighting(session, what, now))
                .for_each(|seen| stored.saw_with_token(&seen));
        }

        if is_new_day {
            stored
                .days
                .retain(|_, day| *day == 0 || *day + REMEMBERED_MS / DAY_MS + 1 >= now / DAY_MS);
            stored.tokens.retain(|client, _| stored.days.contains_key(client));
            // A client that has been connected since yesterday may send nothing that reaches the
            // shard.
            for seen in self.leader.clients.all(now) {
                stored.saw_with_token(&seen);
            }
            stored.scanned_at = now;
        }

        let mut written = 0;
        while (written < ROWS_AT_ONCE || is_last)
            && self.log.has_room(ROW_BYTES_MAX)
            && let Some(((what, who), last)) = stored.unwritten.pop_first()
        {
            self.log.push(self.clock.now(), stored.write(what, who, last));
            written += 1;
        }

        if std::mem::take(&mut stored.forgot) {
            let facts = ClientRow { last: stored.forgotten.unwrap_or(now), ..ClientRow::default() };
            self.log.push(
                self.clock.now(),
                Body::ClientSeen { client: FORGOTTEN, facts: facts.encode_to_vec() },
            );
        }

        stored.has_more = !stored.unwritten.is_empty();
        stored.since = None;
        self.leader.clients.stored = stored;
    }
}

impl View<'_> {
    /// Lets calls wait for the responders that the previous run or leader knew.
    pub(in crate::shard) fn await_responders(&self) {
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
        match (self.state.clients_watched_since(), self.clients.stored.forgotten) {
            (_, Some(at)) if at.saturating_add(REMEMBERED_MS) > now => Some(format!(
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
    use crate::shard::tests::Stepped;

    #[test]
    fn client_row_is_queued_once_a_day_and_only_up_to_the_limit() {
        let mut stored = StoredClients::default();
        let what = Use { queue: QueueId(1), role: Role::Publish, contract: None, reads: None };
        let who = |number: usize| ClientName {
            name: format!("client {number}").into(),
            version: "".into(),
        };
        for number in 0..=REMEMBERED_MAX {
            stored.saw(&what, &who(number), 5 * DAY_MS);
        }

        assert_eq!((stored.unwritten.len(), stored.forgotten), (REMEMBERED_MAX, Some(5 * DAY_MS)));
        stored.unwritten.clear();
        stored.days.values_mut().for_each(|day| *day = 5);
        stored.saw(&what, &who(0), 6 * DAY_MS - 1);
        assert!(stored.unwritten.is_empty());
        stored.saw(&what, &who(0), 6 * DAY_MS);
        assert_eq!(stored.unwritten.len(), 1);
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
            let who = ClientName { name: format!("client {number}").into(), version: "1.4".into() };
            shard.leader.clients.remember(what.clone(), who, now);
        }

        shard.leader.clients.stored.scanned_at = 0;
        stepped.turn();
        assert!(stepped.shard.leader.clients.stored.has_more);
        stepped.turn();
        drop(stepped);

        let mut shard = Stepped::start(data.path()).shard;
        let known = shard
            .leader
            .clients
            .all(now)
            .filter(|seen| (&seen.what, &*seen.who.version, seen.last_ms) == (&what, "1.4", now))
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
        shard.leader.clients.stored.forgot(later);
        assert!(because(&mut shard, later).contains("had to forget some"));
        assert_eq!(because(&mut shard, later + REMEMBERED_MS), "");
    }
}
