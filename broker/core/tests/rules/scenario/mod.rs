//! Runs a list of steps on the core as the shard would, committing each before the next, and
//! records the output. `rules/main.rs` lists the steps.

mod controls;
mod filters;
mod receipts;

use std::collections::BTreeMap;

use qwerq_core::dispatch::{
    Batching, Bounds, DeadLetter, GroupKey, Head, Intervention, Obstacle, Outcome, Receipt,
    RunTurn, Subscribe, Symptom, SymptomKind,
};
use qwerq_core::entry::{
    Applied, AttemptEnded, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND, Settle,
};
use qwerq_core::stored::key_hash;
use qwerq_core::{
    Admission, Body, Delivery, Dispatch, Entry, GroupId, LeaseId, MessageId, Millis, NewMessage,
    Pending, Properties, Proposal, QueueId, QueueOptions, Rejection, Seq, SessionId, State,
    SubscriptionKey,
};

const QUEUE: QueueId = QueueId(0);
/// Payload and headers of every message, in bytes.
const SIZE: u32 = 10;

pub(crate) struct Scenario {
    now: Millis,
    state: State,
    dispatch: Dispatch,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The rows at the last `downgrade`.
    rows_at_downgrade: BTreeMap<Vec<u8>, Vec<u8>>,
    journal: Vec<(u8, Vec<u8>)>,
    /// The number of journal entries that the rows include.
    in_rows: usize,
    sessions: u64,
    /// The newest consumer, pull or reader.
    newest: SubscriptionKey,
    /// The names of stored messages by queue and sequence, and of delayed messages by number.
    names: BTreeMap<(QueueId, Seq), String>,
    delayed_names: BTreeMap<u64, String>,
    leases: Vec<Lease>,
    dead_letters: Vec<NamedDeadLetter>,
    seen: Vec<String>,
    /// The names of the messages whose payloads are not ready.
    on_disk: Vec<String>,
    /// How many messages the filters judge after each step.
    verdicts: u64,
    /// Whether dispatch's timers run.
    has_ticks: bool,
    /// Messages that were counted as unmatched and dropped.
    dropped: u64,
}

/// A lease that was granted. It may have ended since.
#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) name: String,
    pub(crate) attempt: u32,
    pub(crate) is_last_attempt: bool,
    pub(crate) session: SessionId,
    id: LeaseId,
    /// Its receipt, assuming that the group is `g`.
    receipt: Receipt,
}

/// A dead letter that was proposed. It may not be stored.
struct NamedDeadLetter {
    name: String,
    seq: Seq,
    group: Option<GroupId>,
    text: String,
}

impl Scenario {
    pub(crate) fn new(options: QueueOptions) -> Scenario {
        let state = State::default();
        let dispatch = Dispatch::new(&state, 1);
        let mut scenario = Scenario {
            now: 1_000_000,
            state,
            dispatch,
            rows: BTreeMap::new(),
            rows_at_downgrade: BTreeMap::new(),
            journal: Vec::new(),
            in_rows: 0,
            sessions: 0,
            newest: SubscriptionKey { session: SessionId(0), number: 0 },
            names: BTreeMap::new(),
            delayed_names: BTreeMap::new(),
            leases: Vec::new(),
            dead_letters: Vec::new(),
            seen: Vec::new(),
            on_disk: Vec::new(),
            verdicts: u64::MAX,
            has_ticks: true,
            dropped: 0,
        };
        scenario.commit(Body::Epoch { epoch: 1 });
        scenario.dispatch = Dispatch::new(&scenario.state, 1);
        scenario.commit(scenario.state.create_queue("q", options));
        scenario.commit(scenario.state.create_group(QUEUE, "g", 0));
        scenario.run_timers();
        scenario
    }

    /// Runs the steps, and makes all possible deliveries after each.
    pub(crate) fn take(&mut self, steps: &str) {
        for step in steps.split(';') {
            self.step(&step.split_whitespace().collect::<Vec<_>>());
            self.run_timers();
            self.judge();
            self.deliver();
            self.state.check_invariants();
            self.dispatch.check_invariants(&self.state);
        }
    }

    /// Returns the output since the last call.
    pub(crate) fn seen(&mut self) -> Vec<String> {
        std::mem::take(&mut self.seen)
    }

    /// The leases granted since the last call.
    pub(crate) fn granted(&mut self) -> Vec<Lease> {
        std::mem::take(&mut self.leases)
    }

    /// Whether a batcher was told to start its batch since the last call.
    pub(crate) fn starts_batch(&mut self) -> bool {
        !self.dispatch.take_blocked().is_empty()
    }

    /// Describes the problems of the group `g`, with their ages.
    pub(crate) fn symptoms(&self) -> String {
        let queue = self.state.queue(QUEUE).expect("created first");
        let name = |seq| &self.names[&(QUEUE, seq)];
        let words = |symptom: Symptom| {
            let what = match symptom.kind {
                SymptomKind::NoConsumer { waiting } => format!("{waiting} without consumer"),
                SymptomKind::Hanging { seq } => format!("{} hangs", name(seq)),
                SymptomKind::BlockedKeys { seq, behind, keys } => {
                    format!("{} blocks {behind}, {keys} keys", name(seq))
                }
                SymptomKind::Poison { seq, .. } => format!("{} is poison", name(seq)),
                SymptomKind::Failing { seq } => format!("{} fails", name(seq)),
                SymptomKind::Late => "late".to_owned(),
                SymptomKind::AtLimit => "at limit".to_owned(),
            };
            let earlier = (self.now - symptom.since - symptom.age_ms) / 1_000;
            let began =
                if earlier == 0 { String::new() } else { format!(", begun {earlier} s earlier") };
            format!("{what} {} s{began}", symptom.age_ms / 1_000)
        };
        let found: Vec<_> = self
            .dispatch
            .symptoms(queue, queue.group("g").expect("it is there"), self.now)
            .into_iter()
            .map(words)
            .collect();
        if found.is_empty() { "well".to_owned() } else { found.join(" and ") }
    }

    fn step(&mut self, words: &[&str]) {
        match words {
            ["publish", items @ ..] => self.publish(items),
            ["invalid", name] => self.publish_invalid(name),
            ["lease", timeout, more @ ..] => self.consume(millis(timeout), more),
            ["pull", timeout, more @ ..] => self.pull(millis(timeout), more),
            ["wait", timeout, more @ ..] => {
                self.open_pull(millis(timeout), more);
            }
            ["answer"] => assert!(self.dispatch.close_pull(self.newest), "the newest pull waits"),
            ["tail", credit] => {
                self.read(self.state.queue(QUEUE).expect("created first").next_seq(), credit)
            }
            ["read", from, credit] => self.read(from.parse().expect("a position"), credit),
            ["credit", credit] => {
                assert!(
                    self.dispatch.credit(self.newest, parse_bounds(credit)),
                    "the newest one is open"
                )
            }
            ["ack", lease, "by", session] => {
                let session = SessionId(session.parse().expect("a session"));
                let lease = Lease { session, ..self.lease(lease) };
                self.settle_lease(&lease, |dispatch, _, _, session, id| {
                    dispatch.ack(session, id).map(Some)
                });
            }
            ["ack", lease] => self
                .settle(lease, |dispatch, _, _, session, id| dispatch.ack(session, id).map(Some)),
            ["lost", "ack", lease] => {
                let Lease { session, id, .. } = self.lease(lease);
                self.dispatch.ack(session, id).expect("the lease runs");
            }
            ["nack", lease, delay @ ..] => {
                let delay = delay.first().map(|delay| millis(delay));
                self.settle(lease, |dispatch, state, now, session, id| {
                    dispatch.nack(state, now, session, id, delay, "").map(Some)
                });
            }
            ["snooze", lease, delay] => self.settle(lease, |dispatch, state, now, session, id| {
                dispatch.snooze(state, now, session, id, Some(millis(delay))).map(Some)
            }),
            ["reject", lease, words @ ..] => {
                let error = words.join(" ");
                self.settle(lease, |dispatch, state, now, session, id| {
                    dispatch.reject(state, now, session, id, &error).map(Some)
                });
            }
            ["release", lease] => self.settle(lease, |dispatch, _, _, session, id| {
                dispatch.release(session, id).map(|()| None)
            }),
            ["extend", lease, by] => {
                let by = millis(by);
                self.settle(lease, |dispatch, _, now, session, id| {
                    dispatch.extend(now, session, id, by).map(|()| None)
                });
            }
            ["waiting", names @ ..] => {
                let waiting: Vec<_> = names.iter().map(|name| self.lease(name)).collect();
                let ids: Vec<_> = waiting.iter().map(|lease| lease.id).collect();
                let recalled = self.dispatch.recall(self.now, waiting[0].session, &ids);
                let recalled = waiting.iter().filter(|lease| recalled.contains(&lease.id));
                self.seen.extend(recalled.map(|lease| format!("recall {}", lease.name)));
            }
            ["why"] => self
                .explain("g", |dispatch, state, now, key| dispatch.explain_group(state, now, key)),
            ["why", "key", name] => {
                let hash = key_hash(name);
                self.explain(name, |dispatch, state, now, key| {
                    dispatch.explain_key(state, now, key, hash)
                });
            }
            ["why", name] => {
                let obstacle = self.dispatch.explain_message(
                    &self.state,
                    self.now,
                    self.group(QUEUE, "g"),
                    self.seq(name),
                );
                self.seen.push(format!("{name}: {}", self.words(&obstacle)));
            }
            ["behind"] => {
                let queue = self.state.queue(QUEUE).expect("created first");
                let since = self
                    .dispatch
                    .waiting_since(queue, &queue.groups()[&self.group(QUEUE, "g").group]);
                self.seen.push(since.map_or("not behind".to_owned(), |since| {
                    format!("behind {} s", (self.now - since) / 1_000)
                }));
            }
            ["operator", verb, name, group @ ..] => {
                self.intervene(verb, name, group.first().unwrap_or(&"g"))
            }
            ["held", name] => {
                let holding = self
                    .dispatch
                    .holding(self.group(QUEUE, "g"), self.seq(name))
                    .expect("a consumer holds it");
                self.seen.push(format!("held {} s", (self.now - holding.since) / 1_000));
            }
            ["symptoms"] => self.seen.push(self.symptoms()),
            ["key-limit"] => {
                let queue = self.state.queue(QUEUE).expect("the scenario has its queue");
                let group = queue.groups().values().next().expect("the queue has a group");
                self.seen.push(match self.dispatch.key_limit(queue, group) {
                    Some(limit) => format!("{} keys for {} slots", limit.keys, limit.slots),
                    None => "enough keys".to_owned(),
                });
            }
            ["batches", size] => {
                let size = size.parse().expect("a batch size");
                self.dispatch.collect_batches(self.newest, Batching { size, key_runs: false });
            }
            ["heard"] => self.dispatch.unthrottle(SessionId(self.sessions)),
            ["pause"] => self.dispatch.throttle(SessionId(self.sessions)),
            ["unheard"] => self.dispatch.suspend_lease_expiry(SessionId(self.sessions)),
            ["listen"] => self.dispatch.resume_lease_expiry(self.now, SessionId(self.sessions)),
            ["leave"] => _ = self.dispatch.unsubscribe(self.newest, true),
            ["close"] => self.disconnect(true),
            ["drop"] => self.disconnect(false),
            ["drop", "all"] => self.crash_all(),
            ["queue", name] => {
                self.commit(self.state.create_queue(name, QueueOptions::for_new_queues()))
            }
            ["group", name] => self.commit(self.state.create_group(QUEUE, name, 0)),
            ["delete"] => self.commit(Body::QueueDeleted { queue: QUEUE }),
            ["delete", name] => self
                .commit(Body::GroupDeleted { queue: QUEUE, group: self.group(QUEUE, name).group }),
            ["purge"] => {
                self.commit(Body::Purged { queue: QUEUE, to: Seq::MAX, delayed_to: u64::MAX })
            }
            ["seek", group, to] => {
                let to = if *to == "end" { Seq::MAX } else { self.seq(to) };
                self.commit(Body::Sought {
                    queue: QUEUE,
                    group: self.group(QUEUE, group).group,
                    to,
                });
            }
            ["through", group, name] => {
                self.commit(Body::SettledThrough {
                    queue: QUEUE,
                    group: self.group(QUEUE, group).group,
                    through: self.seq(name),
                });
            }
            ["redrive", name, how @ ..] => self.redrive(name, how),
            ["filter", group, letters @ ..] => self.set_filter(group, &letters.concat()),
            ["filters", filters @ ..] => {
                for filter in filters {
                    self.set_filter(&filter[..1], &filter[2..]);
                }
            }
            ["version"] => self.commit(Body::SchemaActive { queue: QUEUE, version: 0 }),
            ["dropped"] => self.seen.push(format!("dropped {}", self.dropped)),
            ["gate" | "room" | "held-back", ..] => self.overflow_step(words),
            ["downgrade"] => self.downgrade(),
            ["upgrade"] => self.upgrade(),
            ["verdicts", count] => self.verdicts = count.parse().expect("a number"),
            ["no", "ticks"] | ["ticks"] => self.has_ticks = words == ["ticks"],
            ["filtered"] => self.show_filtered(),
            ["receive" | "poll" | "redeem" | "hide" | "first" | "target" | "remove", ..] => {
                self.receipt_step(words)
            }
            ["crash"] => self.crash(),
            ["depth", queue @ ..] => {
                let queue = queue.first().map_or("q", |queue| queue);
                self.seen.push(format!(
                    "depth {}",
                    self.queue(queue).map_or(0, qwerq_core::Queue::stored_messages)
                ));
            }
            ["letters"] => self.show_dead_letters(),
            ["groups"] => {
                let names: Vec<_> = self
                    .queue("q")
                    .expect("created first")
                    .groups()
                    .values()
                    .map(|group| group.name.as_str())
                    .collect();
                self.seen.push(["groups"].into_iter().chain(names).collect::<Vec<_>>().join(" "));
            }
            [time] if time.starts_with('+') => self.now += millis(&time[1..]),
            _ => self.control(words),
        }
    }

    fn queue(&self, name: &str) -> Option<&qwerq_core::Queue> {
        self.state.queue_named(name)
    }

    fn group(&self, queue: QueueId, name: &str) -> GroupKey {
        let group = self
            .state
            .queue(queue)
            .and_then(|queue| queue.group(name))
            .expect("a group of the scenario")
            .id;
        GroupKey { queue, group }
    }

    fn seq(&self, name: &str) -> Seq {
        let found = self.names.iter().find(|((queue, _), known)| *queue == QUEUE && *known == name);
        found.map(|((_, seq), _)| *seq).expect("a message of the scenario")
    }

    // Publishing and moving messages.

    fn publish(&mut self, items: &[&str]) {
        let mut payload = Vec::new();
        let mut pending = Pending::default();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, QUEUE, items.len());
        let mut names = Vec::new();
        for item in items {
            let (item, ttl) = item.split_once('~').unwrap_or((item, ""));
            let (item, delay) = item.split_once('+').unwrap_or((item, ""));
            let (item, idempotency_key) = item.split_once('!').unwrap_or((item, ""));
            let (name, ordering_key) = item.split_once('/').unwrap_or((item, ""));
            let (name, turn) = controls::parse_lane_and_priority(name);
            let message = NewMessage { size: SIZE.into(), lane: "", idempotency_key };
            let id = id_of(name);
            match self
                .state
                .queue(QUEUE)
                .expect("created first")
                .admit(&pending, self.now, &message)
            {
                Ok(Admission::New) => {
                    pending.add(self.state.queue(QUEUE).expect("created first"), &message, id);
                    let dedup =
                        (!idempotency_key.is_empty()).then(|| (idempotency_key.to_owned(), id));
                    let due = if delay.is_empty() { 0 } else { self.now + millis(delay) };
                    let expires_at =
                        if ttl.is_empty() { 0 } else { due.max(self.now) + millis(ttl) };
                    let head = ItemHead {
                        size: SIZE,
                        properties: Properties { key: key_hash(ordering_key), expires_at, ..turn },
                        due,
                        dedup,
                    };
                    writer.item(&mut payload, head, |out| out.extend_from_slice(name.as_bytes()));
                    names.push((name.to_owned(), due != 0));
                }
                Ok(Admission::Duplicate { id, .. } | Admission::DuplicateOfPending { id }) => {
                    self.seen.push(format!("duplicate of {}", char::from(id.0[0])));
                }
                Err(Rejection::QueueFull { .. }) => self.seen.push("full".to_owned()),
                Err(Rejection::DedupFull { .. }) => self.seen.push("dedup full".to_owned()),
                Err(other) => panic!("a publish is not refused with {other:?}"),
            }
        }

        if writer.is_empty() {
            return;
        }
        let Applied::Published { first, first_delayed, .. } =
            self.commit_payload(PUBLISH_KIND, payload)
        else {
            panic!("a publish is a publish")
        };

        let (delayed, live): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|(_, is_delayed)| *is_delayed);
        self.names.extend((first..).zip(live).map(|(seq, (name, _))| ((QUEUE, seq), name)));
        self.delayed_names
            .extend((first_delayed..).zip(delayed).map(|(number, (name, _))| (number, name)));
    }

    fn publish_invalid(&mut self, name: &str) {
        self.dead_letters.push(NamedDeadLetter {
            name: name.to_owned(),
            seq: 0,
            group: None,
            text: format!("{name} invalid"),
        });
        self.move_messages(
            &Origin::Invalid { queue: QUEUE, count: 1 },
            &[(name.to_owned(), head(PLAIN))],
        );
    }

    /// Commits a move, and records the new positions of the names.
    fn move_messages(&mut self, origin: &Origin, items: &[(String, ItemHead)]) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_moved(&mut payload, self.now, origin);
        for (name, head) in items {
            writer.item(&mut payload, head.clone(), |out| out.extend_from_slice(name.as_bytes()));
        }

        let Applied::Moved { to, first, moved, .. } = self.commit_payload(MOVED_KIND, payload)
        else {
            return;
        };
        for (seq, at) in (first..).zip(moved) {
            self.names.insert((to, seq), items[at].0.clone());
            let is_dead_letter = matches!(origin, Origin::Failed { .. } | Origin::Invalid { .. });
            if let Some(dead_letter) = self
                .dead_letters
                .iter_mut()
                .rev()
                .find(|dead_letter| is_dead_letter && dead_letter.name == items[at].0)
            {
                dead_letter.seq = seq;
            }
        }
    }

    fn dead_letter(&mut self, dead_letter: &DeadLetter) {
        let DeadLetter { queue, group, seq, reason, attempts, .. } = *dead_letter;
        let name = self.names[&(queue, seq)].clone();
        let source = self.state.queue(queue).expect("it holds the message");
        let whose = group.map_or("nobody", |group| source.groups()[&group].name.as_str());
        let text = format!("{name} {} of {whose} after {attempts}", reason.word());
        let properties =
            source.messages().get(seq).map_or(PLAIN, |facts| facts.properties.of_dead_letter());
        self.dead_letters.push(NamedDeadLetter { name: name.clone(), seq: 0, group, text });
        self.move_messages(
            &Origin::Failed { queue, group: dead_letter.settling_group(), seqs: vec![seq] },
            &[(name, head(properties))],
        );
    }

    fn show_dead_letters(&mut self) {
        let Some(dlq) = self.queue("q.dlq") else {
            self.seen.push("no letters".to_owned());
            return;
        };
        let texts = self
            .dead_letters
            .iter()
            .filter(|dead_letter| dlq.messages().get(dead_letter.seq).is_some())
            .map(|dead_letter| dead_letter.text.clone());
        let texts: Vec<_> = texts.collect();
        self.seen.extend(if texts.is_empty() { vec!["no letters".to_owned()] } else { texts });
    }

    fn redrive(&mut self, name: &str, how: &[&str]) {
        let dead_letter = self
            .dead_letters
            .iter()
            .rev()
            .find(|dead_letter| dead_letter.name == name)
            .expect("a letter of the scenario");
        let seqs = vec![dead_letter.seq];
        let group = dead_letter.group;
        let from = self.queue("q.dlq").expect("it holds the letter").id;
        let (to, only) = match how {
            [] => (QUEUE, group),
            ["all"] => (QUEUE, None),
            ["to", queue] => (self.queue(queue).expect("a queue of the scenario").id, None),
            other => panic!("no redrive is called {other:?}"),
        };
        self.move_messages(
            &Origin::Redriven { from, seqs, to, only },
            &[(name.to_owned(), head(PLAIN))],
        );
    }

    // Consumers and their leases.

    fn consume(&mut self, visibility_timeout_ms: u64, more: &[&str]) {
        let mut messages = 100;
        let mut concurrency = 1;
        let mut batching = None;
        let mut group = "g";
        let mut queue = QUEUE;
        for word in more {
            if let Some(name) = word.strip_prefix('@') {
                queue = self.queue(name).expect("a queue of the scenario").id;
            } else if *word == "concurrent" {
                concurrency = messages;
            } else if ["batches", "runs"].contains(word) {
                batching = Some(Batching { size: messages, key_runs: *word == "runs" });
            } else {
                match word.strip_prefix('x').map(str::parse) {
                    Some(Ok(most)) => messages = most,
                    _ => group = word,
                }
            }
        }

        if self.state.queue(queue).expect("looked up").group(group).is_none() {
            self.commit(self.state.create_group(queue, group, 0));
        }
        let key = SubscriptionKey { session: self.new_session(), number: 1 };
        self.newest = key;
        let bounds = Bounds { messages, bytes: u64::MAX };
        let subscribe = Subscribe {
            group: self.group(queue, group),
            bounds,
            concurrency,
            visibility_timeout_ms,
        };
        self.dispatch.subscribe(key, &subscribe).expect("the first of its connection");
        if let Some(batching) = batching {
            self.dispatch.collect_batches(key, batching);
        }
    }

    fn new_session(&mut self) -> SessionId {
        self.sessions += 1;
        SessionId(self.sessions)
    }

    fn open_pull(&mut self, visibility_timeout_ms: u64, more: &[&str]) -> SubscriptionKey {
        let bounds = more.first().map_or(parse_bounds("x100"), |bound| parse_bounds(bound));
        let subscribe = Subscribe {
            group: self.group(QUEUE, "g"),
            bounds,
            concurrency: 1,
            visibility_timeout_ms,
        };
        self.newest = SubscriptionKey::pull(self.new_session(), 1);
        self.dispatch.open_pull(self.newest, &subscribe, more.contains(&"detached"));
        self.newest
    }

    fn pull(&mut self, visibility_timeout_ms: u64, more: &[&str]) {
        let key = self.open_pull(visibility_timeout_ms, more);
        while let Some(delivery) = self.dispatch.pull(&self.state, self.now, key) {
            self.delivered(&delivery);
        }
        self.dispatch.close_pull(key);
    }

    fn read(&mut self, from: Seq, credit: &str) {
        self.newest = SubscriptionKey { session: self.new_session(), number: 1 };
        self.dispatch
            .read(self.newest, QUEUE, from, parse_bounds(credit))
            .expect("the first of its connection");
    }

    fn explain(
        &mut self,
        of: &str,
        explain: impl FnOnce(&Dispatch, &State, Millis, GroupKey) -> Head,
    ) {
        let head = explain(&self.dispatch, &self.state, self.now, self.group(QUEUE, "g"));
        let seq =
            head.seq.map(|seq| format!("{}: ", self.names[&(QUEUE, seq)])).unwrap_or_default();
        self.seen.push(format!("{of}: {seq}{}", self.words(&head.obstacle)));
    }

    fn words(&self, obstacle: &Obstacle) -> String {
        match obstacle {
            Obstacle::KeyBlocked { by, because } => {
                format!("key-blocked by {}: {}", self.names[&(QUEUE, *by)], because.name())
            }
            Obstacle::IsolatedSuspect { after: Some(seq), .. } => {
                format!("isolated-suspect after {}", self.names[&(QUEUE, *seq)])
            }
            other => format!("{}{}", other.name(), controls::numbers(other)),
        }
    }

    fn deliver(&mut self) {
        while let Some(delivery) =
            self.dispatch.next_delivery(&self.state, self.now, &mut |queue, seq| {
                !self.on_disk.contains(&self.names[&(queue, seq)])
            })
        {
            self.delivered(&delivery);
        }

        while let Some(reading) = self.dispatch.next_reading(&self.state, &mut |_, _| true) {
            let skipped = if reading.skipped == 0 {
                String::new()
            } else {
                format!(", {} skipped", reading.skipped)
            };
            self.seen.push(format!("read {}{skipped}", self.names[&(reading.queue, reading.seq)]));
        }
        let ended = self.dispatch.take_ended_readers();
        self.seen.extend(ended.iter().map(|_| "reader ended".to_owned()));
    }

    fn delivered(&mut self, delivery: &Delivery) {
        let name = self.names[&(delivery.queue, delivery.seq)].clone();
        let from = &self.state.queue(delivery.queue).expect("it delivers").name;
        let from = if delivery.queue == QUEUE { String::new() } else { format!(" from {from}") };
        let skipped = if delivery.skipped == 0 {
            String::new()
        } else {
            format!(" skipped {}", delivery.skipped)
        };
        self.seen.push(format!("deliver {name} #{}{from}{skipped}", delivery.attempt));
        let Delivery { attempt, is_last_attempt, .. } = *delivery;
        let session = delivery.subscription.session;
        let id = delivery.lease_id;
        let receipt = Receipt::of(GroupKey { queue: delivery.queue, group: GroupId(0) }, delivery);
        self.leases.push(Lease { name, attempt, is_last_attempt, session, id, receipt });
    }

    /// Looks up a lease: `a` is the newest lease of a, and `a@1` is its first.
    fn lease(&self, text: &str) -> Lease {
        let (name, nth) =
            text.split_once('@').map_or((text, None), |(name, nth)| (name, Some(nth)));
        let of: Vec<_> = self.leases.iter().filter(|lease| lease.name == name).collect();
        of[nth.map_or(of.len(), |nth| nth.parse().expect("a number")) - 1].clone()
    }

    fn settle(
        &mut self,
        lease: &str,
        end: impl FnOnce(
            &mut Dispatch,
            &State,
            Millis,
            SessionId,
            LeaseId,
        ) -> Result<Option<Proposal>, Rejection>,
    ) {
        let lease = self.lease(lease);
        self.settle_lease(&lease, end);
    }

    fn settle_lease(
        &mut self,
        lease: &Lease,
        end: impl FnOnce(
            &mut Dispatch,
            &State,
            Millis,
            SessionId,
            LeaseId,
        ) -> Result<Option<Proposal>, Rejection>,
    ) {
        let Lease { session, id, .. } = *lease;
        match end(&mut self.dispatch, &self.state, self.now, session, id) {
            Ok(Some(proposal)) => self.propose(proposal),
            Ok(None) => {}
            Err(Rejection::StaleLease { .. }) => self.seen.push("stale".to_owned()),
            Err(other) => panic!("a lease is not refused with {other:?}"),
        }
    }

    /// Acknowledges a lease that was granted.
    pub(crate) fn ack(&mut self, lease: &Lease) {
        let proposal = self.dispatch.ack(lease.session, lease.id).expect("the lease runs");
        self.propose(proposal);
    }

    /// Acknowledges or nacks all leases of a batch, in order, as the shard does with key runs.
    pub(crate) fn settle_batch(&mut self, batch: &[Lease], outcome: Outcome) {
        for lease in batch {
            match self.dispatch.turn_in_run(&self.state, lease.session, lease.id, outcome) {
                RunTurn::Now if outcome == Outcome::Ack => self.ack(lease),
                RunTurn::Now => self.nack(lease),
                RunTurn::Released => {}
                RunTurn::Early => panic!("{} is out of order", lease.name),
            }
        }
    }

    /// Rejects a message, and postpones its dead letter. Returns the proposal that writes it later.
    pub(crate) fn reject_on_full_disk(&mut self, lease: &Lease) -> Proposal {
        let rejected = self.dispatch.reject(&self.state, self.now, lease.session, lease.id, "");
        let Ok(Proposal::DeadLetter(dead_letter)) = rejected else { panic!("{rejected:?}") };
        self.dispatch.postpone(&dead_letter, true);
        Proposal::DeadLetter(dead_letter)
    }

    /// Withholds a message from its consumer, and postpones its dead letter.
    pub(crate) fn withhold_on_full_disk(&mut self, lease: &Lease) {
        let withheld = self.dispatch.withhold(&self.state, self.now, lease.session, lease.id, "");
        let Ok(Proposal::DeadLetter(dead_letter)) = withheld else { panic!("{withheld:?}") };
        self.dispatch.postpone(&dead_letter, true);
    }

    pub(crate) fn turn_in_run(&mut self, lease: &Lease, outcome: Outcome) -> RunTurn {
        self.dispatch.turn_in_run(&self.state, lease.session, lease.id, outcome)
    }

    /// Nacks a lease that was granted; the message may come back at once.
    pub(crate) fn nack(&mut self, lease: &Lease) {
        let proposal = self
            .dispatch
            .nack(&self.state, self.now, lease.session, lease.id, Some(0), "")
            .expect("the lease runs");
        self.propose(proposal);
    }

    fn intervene(&mut self, verb: &str, name: &str, group: &str) {
        let asked = match verb {
            "retry" => Intervention::Retry,
            "reject" => Intervention::Reject("hopeless"),
            "drop" => Intervention::Drop,
            other => panic!("no operator can {other}"),
        };
        let key = self.group(QUEUE, group);
        let seq = self.seq(name);
        match self.dispatch.intervene(&self.state, self.now, key, seq, asked) {
            Ok(proposal) => self.propose(proposal),
            Err(why) => self.seen.push(format!("{why:?}")),
        }
    }

    fn crash_all(&mut self) {
        for session in 1..=self.sessions {
            for proposal in
                self.dispatch.disconnect(&self.state, self.now, SessionId(session), false)
            {
                self.propose(proposal);
            }
        }
    }

    fn disconnect(&mut self, graceful: bool) {
        let proposals =
            self.dispatch.disconnect(&self.state, self.now, SessionId(self.sessions), graceful);
        for proposal in proposals {
            self.propose(proposal);
        }
    }

    // Timers, commits and crashes.

    /// Runs the timers until nothing is due.
    fn run_timers(&mut self) {
        const LOOKS_MAX: usize = 1_000;
        let is_due = |scenario: &Scenario| {
            scenario
                .state
                .next_due()
                .into_iter()
                .chain(scenario.dispatch.next_deadline())
                .any(|at| at <= scenario.now)
        };
        let mut looks = 0;
        while self.has_ticks && is_due(self) {
            looks += 1;
            assert!(looks < LOOKS_MAX, "something stays due, whatever is done about it");
            let proposals = self.dispatch.tick(&self.state, self.now);
            for proposal in proposals {
                self.propose(proposal);
            }
            for queue in self.state.due_queues(self.now).map(|queue| queue.id).collect::<Vec<_>>() {
                self.fall_due(queue);
            }
        }
    }

    fn fall_due(&mut self, queue: QueueId) {
        let due = self.state.queue(queue).expect("something is due there").delayed().due(self.now);
        let (keys, items): (_, Vec<_>) = due
            .map(|(key, delayed)| {
                let name = self.delayed_names[&key.number].clone();
                let dedup = self
                    .state
                    .queue(queue)
                    .expect("looked up")
                    .key_of_delayed(id_of(&name))
                    .map(|key| (key.to_owned(), id_of(&name)));
                let head = ItemHead { dedup, ..head(delayed.properties) };
                (key, (name, head))
            })
            .unzip();
        self.move_messages(&Origin::Due { queue, keys }, &items);
    }

    pub(crate) fn propose(&mut self, proposal: Proposal) {
        if let Proposal::FilterOut { unmatched, .. } = proposal {
            self.dropped += unmatched;
        }
        self.commit(match proposal {
            Proposal::Settle { group, seq, .. } => {
                Body::Settle(Settle { queue: group.queue, group: group.group, seqs: vec![seq] })
            }
            Proposal::AttemptEnded { group, ended } => Body::AttemptEnded(AttemptEnded {
                queue: group.queue,
                group: group.group,
                ended: vec![ended],
            }),
            Proposal::DeadLetter(dead_letter) => return self.dead_letter(&dead_letter),
            Proposal::Remove { queue, seqs, .. } => Body::Removed { queue, seqs },
            Proposal::FilterOut { group, seqs, .. } => {
                Body::FilteredOut(Settle { queue: group.queue, group: group.group, seqs })
            }
            Proposal::Reroute(rerouted) => Body::Rerouted(*rerouted),
            Proposal::Leased(leased) => Body::Leased(*leased),
            Proposal::Floor { queue, to } => Body::Floor { queue, to },
            Proposal::DeleteGroup { group } => {
                Body::GroupDeleted { queue: group.queue, group: group.group }
            }
        });
    }

    fn commit(&mut self, body: Body) {
        let mut payload = Vec::new();
        let kind = body.kind();
        Entry { now: self.now, body }.encode(&mut payload);
        self.commit_payload(kind, payload);
    }

    fn commit_payload(&mut self, kind: u8, payload: Vec<u8>) -> Applied {
        let applied = self.state.apply(Entry::decode(kind, &payload).expect("just encoded"));
        self.journal.push((kind, payload));
        self.dispatch.applied(&self.state, self.now, &applied);
        // Every second entry is checkpointed, so that recovery uses both rows and journal entries.
        if self.journal.len().is_multiple_of(2) {
            self.checkpoint();
        }
        applied
    }

    fn checkpoint(&mut self) {
        crate::rows::write(&mut self.rows, self.state.take_changes().rows);
        self.in_rows = self.journal.len();
    }

    fn crash(&mut self) {
        self.state = State::default();
        for (key, value) in &self.rows {
            self.state.load(key, value).expect("a row that was written can be read");
        }
        self.state.loaded();
        for (kind, payload) in &self.journal[self.in_rows..] {
            self.state.apply(Entry::decode(*kind, payload).expect("it was read before"));
        }
        self.commit(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::new(&self.state, self.sessions);
    }
}

/// Returns a message's id, which is the first letter of its name.
fn id_of(name: &str) -> MessageId {
    let mut id = MessageId([0; 16]);
    id.0[0] = name.as_bytes()[0];
    id
}

/// Parses `x5` as five messages, without a byte limit.
fn parse_bounds(text: &str) -> Bounds {
    Bounds {
        messages: text.trim_start_matches('x').parse().expect("x and a number"),
        bytes: u64::MAX,
    }
}

/// Parses `5s` or `700ms`.
fn millis(text: &str) -> Millis {
    let (number, unit) = text
        .strip_suffix("ms")
        .map_or_else(|| (text.trim_end_matches('s'), 1_000), |number| (number, 1));
    number.parse::<Millis>().expect("a number with ms or s") * unit
}

/// The properties of a message without an ordering key or a time to live.
const PLAIN: Properties = Properties::PLAIN;

/// The head of a message that moves.
fn head(properties: Properties) -> ItemHead {
    ItemHead { size: SIZE, properties, due: 0, dedup: None }
}
