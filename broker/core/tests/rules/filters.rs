//! Tests group filters. These steps add to those of `main.rs` and `flow.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `filter g ac` | group g receives only messages whose names begin with a or c |
//! | `filter g` | removes the filter |
//! | `verdicts 2` | the filters evaluate two messages after each step |
//! | `no ticks`, `ticks` | stops or resumes the proposals that settle filtered messages |
//! | `filtered` | shows how many messages the filter of g has settled, and its backlog |

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{GroupKey, Obstacle, Verdict};
use qwerq_core::entry::{Item, Publish, Settle};
use qwerq_core::options::{Mode, OnExpiry, OnFull, OnUnmatched};
use qwerq_core::{
    Body, Dispatch, Entry, GroupId, Properties, Proposal, QueueId, QueueOptions, Rate, State,
};

use crate::flow::check_with;
use crate::random::Random;
use crate::scenario::Scenario;

/// Returns the options of a queue that drops a new message if no filter matches it.
fn dropping() -> QueueOptions {
    QueueOptions { on_unmatched: OnUnmatched::Drop, ..QueueOptions::for_new_queues() }
}

#[track_caller]
pub(crate) fn check(steps: &str, seen: &str) {
    check_with(dropping(), steps, seen);
}

#[test]
fn filtered_message_is_settled_without_a_consumer() {
    check(
        "filter g ac; publish a b c d; filtered; depth; lease 30s",
        "2 filtered, lag 2; depth 2; a; c",
    );
    check(
        "group h; filter g a; publish a b; depth; lease 30s h; ack b; depth",
        "depth 2; a; b; depth 1",
    );
    check("group h; filter h b; filter g a; publish a b c; depth", "depth 2");
    check(
        "stop g; filter g b; publish a b c; filtered; crash; filtered",
        "2 filtered, lag 1; 2 filtered, lag 1",
    );
}

#[test]
fn a_replay_does_not_count_filtered_messages_twice() {
    check(
        "gate; group h; stop g; filter g c; publish a b c; filtered; seek g a; filtered; crash; \
         filtered; seek g end; filtered",
        "2 filtered, lag 1; 2 filtered, lag 1; 2 filtered, lag 1; 2 filtered, lag 0",
    );
}

#[test]
fn filtered_message_counts_toward_no_ordering_key_or_limit() {
    check("filter g b; no ticks; publish a/k b/k; lease 30s", "b");
    check("filter g b; limit g 1; no ticks; publish a:A^9 b:A; lease 30s", "b");
    let slow = QueueOptions { rate: Some(Rate { count: 1, span_ms: 60_000 }), ..dropping() };
    check_with(slow, "filter g c; publish a b c; lease 30s", "c");
}

#[test]
fn nothing_is_delivered_before_the_filter_has_judged_it() {
    check(
        "filter g b; verdicts 0; publish a b; lease 30s; pull 30s; why b; why; verdicts 9",
        "b: filtering; g: a: filtering; b",
    );
    check("filter g b; disk a; publish a b; lease 30s; mark; disk", "mark; b");
    check("filter g b; verdicts 0; publish a b; crash; lease 30s; mark; verdicts 9", "mark; b");
    check("filter g b; publish a+5s b+5s; lease 30s; +5s", "b");
    check(
        "publish a; lease 30s; reject a; filter g b; redrive a; letters",
        "a; a unmatched of nobody after 0",
    );
}

#[test]
fn a_backlog_goes_by_priority_although_it_is_judged_in_steps() {
    check("publish a b c^9; verdicts 1; filter g abc; lease 30s; mark", "mark; c; a; b");
}

#[test]
fn a_new_filter_applies_to_messages_that_wait_and_a_consumer_may_finish_what_it_holds() {
    check(
        "publish a:A b:A c:A; lease 30s x1; filter g c; ack a; filtered",
        "a; c; 0 filtered, lag 1",
    );
    check(
        "publish a/k b/k; lease 30s; filter g b; mark; nack a 0s; filtered",
        "a; mark; b; 0 filtered, lag 1",
    );
    check("publish a/k b/k; lease 30s; nack a 5s; filter g b; +5s", "a; b");
    check("publish a; lease 30s; filter g b; filter g a; release a", "a; a");
    check(
        "publish a; lease 30s; filter g b; verdicts 0; crash; lease 30s; verdicts 9; depth",
        "a; depth 0",
    );
}

#[test]
fn message_rejected_by_a_replaced_filter_stays_settled() {
    check(
        "filter g b; no ticks; publish a b; lease 30s; filter g; publish c; ticks; depth",
        "b; c; depth 2",
    );
    check(
        "filter g b; no ticks; publish a b; lease 30s; filter g abc; publish c; ticks; depth",
        "b; c; depth 2",
    );
}

#[test]
fn a_seek_in_a_stream_judges_the_messages_again() {
    let stream = QueueOptions { mode: Mode::Stream, ..dropping() };
    check_with(
        stream,
        "filter g b; publish a b c; lease 30s; ack b; filter g ab; mark; seek g a; depth",
        "b; mark; a; b; depth 3",
    );
}

#[test]
fn filtering_does_not_reset_the_skipped_count_of_a_stream() {
    let short = QueueOptions {
        mode: Mode::Stream,
        max_messages: 2,
        on_full: OnFull::DropOldest,
        ..dropping()
    };
    check_with(
        short,
        "filter g ac; publish a; publish x; publish y; publish c; crash; lease 30s",
        "c skipped 1",
    );
}

#[test]
fn only_a_match_expires_into_a_dead_letter() {
    let options = QueueOptions { on_expiry: OnExpiry::Dlq, ..dropping() };
    check_with(
        options.clone(),
        "filter g b; verdicts 0; publish a~1s b~1s; +2s; verdicts 9; depth q.dlq; depth",
        "depth 1; depth 0",
    );
    check_with(
        options,
        "filter g b; verdicts 0; publish a~1s b~1s; +2s; filter g; depth q.dlq",
        "depth 2",
    );
}

#[test]
fn the_gaps_that_a_filter_makes_do_not_pause_its_group() {
    let few = QueueOptions { max_unsettled: 1, ..dropping() };
    check_with(
        few,
        "filter g ace; publish a b c d e; filtered; lease 30s",
        "2 filtered, lag 3; a; c; e",
    );
}

/// Queue 0 with group 0, whose filter matches every second message.
struct Halved {
    state: State,
    dispatch: Dispatch,
}

impl Halved {
    const KEY: GroupKey = GroupKey { queue: QueueId(0), group: GroupId(0) };

    fn commit(&mut self, body: Body) {
        let applied = self.state.apply(Entry { now: 1, body });
        self.dispatch.applied(&self.state, 1, &applied);
    }

    /// Runs the filter until it stops, and returns the number of messages that it evaluated.
    fn run(&mut self) -> u64 {
        let mut judged = 0;
        let GroupKey { queue, group } = Halved::KEY;
        while let Some(key) = self.dispatch.next_to_filter(&self.state) {
            self.dispatch.filter(&self.state, 1, key, &mut |seqs| {
                judged += 1;
                if seqs.start.is_multiple_of(2) { Verdict::Deliver } else { Verdict::Settle(1) }
            });
            for proposal in self.dispatch.tick(&self.state, 1) {
                let Proposal::FilterOut { seqs, .. } = proposal else {
                    panic!("nothing else is due: {proposal:?}")
                };
                self.commit(Body::FilteredOut(Settle { queue, group, seqs }));
            }
        }
        judged
    }
}

#[test]
fn filter_pauses_at_a_million_gaps_until_consumers_close_some() {
    let state = State::default();
    let GroupKey { queue, group } = Halved::KEY;
    let mut halved = Halved { dispatch: Dispatch::new(&state, 1), state };
    let options = QueueOptions { mode: Mode::Stream, max_messages: 0, ..dropping() };
    halved.commit(halved.state.create_queue("q", options));
    halved.commit(halved.state.create_group(queue, "g", 0));
    halved.commit(Body::FilterSet { queue, group, expression: "even".to_owned() });
    let item = Item {
        size: 1,
        properties: Properties::PLAIN,
        due: 0,
        stored: 0..1,
        dedup: None,
        delay_key: None,
        relation: None,
        uniqueness: None,
    };
    (0..2_010).for_each(|_| {
        halved.commit(Body::Publish(Publish { queue, items: vec![item.clone(); 1_000] }))
    });
    assert_eq!(halved.run(), 2_000_000);

    let obstacle = halved.dispatch.explain_message(&halved.state, 1, Halved::KEY, 2_000_000);
    assert_eq!(obstacle, Obstacle::Paused { intervals: 1_000_000, limit: 1_000_000 });
    halved.commit(Body::SettledThrough { queue, group, through: 19_999 });
    assert_eq!(halved.run(), 10_000);
}

/// The expectations of a seeded run for the group `g`.
#[derive(Default)]
struct Ledger {
    /// Empty if the group has no filter.
    filter: String,
    /// The messages by number, each with its name and its ordering key.
    published: Vec<(String, u64)>,
    /// The messages that every filter since their publish has matched.
    owed: BTreeSet<String>,
    delivered: BTreeSet<String>,
    /// For each key, the number of the newest message that was delivered.
    newest: BTreeMap<u64, usize>,
    has_sought: bool,
    steps: Vec<String>,
}

impl Ledger {
    fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || self.filter.contains(&name[..1])
    }

    /// Takes a step and checks its deliveries, whose names it returns.
    fn take(&mut self, scenario: &mut Scenario, step: String) -> Vec<String> {
        scenario.take(&step);
        self.steps.push(step);
        let names: Vec<_> = scenario
            .seen()
            .iter()
            .filter_map(|seen| Some(seen.strip_prefix("deliver ")?.split(' ').next()?.to_owned()))
            .collect();
        for name in &names {
            assert!(self.matches(name), "{name} does not match, after: {}", self.steps.join("; "));
            let number: usize = name[1..].parse().expect("a letter and a number");
            if let key @ 1.. = self.published[number].1 {
                let newest = self.newest.insert(key, number);
                assert!(
                    self.has_sought || newest <= Some(number),
                    "{name} comes late, after: {}",
                    self.steps.join("; ")
                );
            }
            self.delivered.insert(name.clone());
        }
        names
    }

    fn next_step(&mut self, random: &mut Random) -> String {
        let one_of = |random: &mut Random, words: &[&'static str]| {
            *random.pick(words).expect("there are some")
        };
        let delivered = random.pick(&Vec::from_iter(&self.delivered)).map(|name| (*name).clone());
        match (random.below(16), delivered) {
            (0..=1, _) => {
                self.filter = one_of(random, &["", "a", "b", "ab", "ac", "abc"]).to_owned();
                self.owed = self.owed.iter().filter(|name| self.matches(name)).cloned().collect();
                format!("filter g {}", self.filter)
            }
            (2, _) => one_of(
                random,
                &[
                    "verdicts 0",
                    "verdicts 1",
                    "verdicts 3",
                    "verdicts 99",
                    "no ticks",
                    "ticks",
                    "steps 2",
                ],
            )
            .to_owned(),
            (3, _) => one_of(
                random,
                &["crash", "drop", "close", "+1s", "+31s", "limit g 2", "limit g 0", "heard"],
            )
            .to_owned(),
            (4..=5, _) => {
                one_of(random, &["lease 30s x1", "lease 30s x2", "pull 30s x2"]).to_owned()
            }
            (6, Some(_)) if random.one_in(4) => {
                self.has_sought = true;
                format!("seek g {}", self.published[0].0)
            }
            (7..=11, Some(name)) => {
                one_of(random, &["ack _", "ack _", "nack _ 0s", "nack _ 5s", "release _"])
                    .replace('_', &name)
            }
            _ => {
                let name = format!("{}{}", one_of(random, &["a", "b", "c"]), self.published.len());
                let key = random.below(3);
                self.owed.extend(self.matches(&name).then(|| name.clone()));
                self.published.push((name.clone(), key));
                let turn = one_of(random, &["", "", "", ":A", "^9"]);
                let key = if key == 0 { String::new() } else { format!("/{key}") };
                format!("publish {name}{turn}{key}")
            }
        }
    }
}

#[test]
fn in_any_order_of_events_a_group_gets_all_that_matches_and_nothing_else() {
    for seed in 0..1_500 {
        let mut random = Random::new(seed);
        let mut ledger = Ledger::default();
        let mode = if seed % 3 == 0 { Mode::Stream } else { Mode::Queue };
        let mut scenario = Scenario::new(QueueOptions {
            mode,
            max_deliveries: random.within_u32(2, 4),
            ..dropping()
        });
        for _ in 0..60 {
            let step = ledger.next_step(&mut random);
            ledger.take(&mut scenario, step);
        }

        for step in [
            "ticks",
            "verdicts 99",
            "steps 99",
            "+31s",
            "lease 30s",
            "+31s",
            "lease 30s",
            "+31s",
            "lease 30s",
        ] {
            let mut held = ledger.take(&mut scenario, step.to_owned());
            while let Some(name) = held.pop() {
                held.extend(ledger.take(&mut scenario, format!("ack {name}")));
            }
        }

        scenario.take("why");
        assert_eq!(scenario.seen(), ["g: idle"], "seed {seed}, after: {}", ledger.steps.join("; "));
        assert!(
            ledger.owed.is_subset(&ledger.delivered),
            "seed {seed} loses a message, after: {}",
            ledger.steps.join("; ")
        );
    }
}
