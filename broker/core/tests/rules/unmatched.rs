//! Messages that no group takes. These steps add to those of `filters.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `filters g=ab h=c` | several groups get their filters in one step |
//! | `version` | another version of the contract becomes active |
//! | `dropped` | shows how many messages were counted as unmatched and dropped |
//! | `downgrade`, `upgrade` | a release before 0.1.2 takes the steps in between |

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::options::OnUnmatched;
use qwerq_core::{QueueOptions, SessionId};

use crate::filters::check;
use crate::flow::check_with;
use crate::random::Random;
use crate::scenario::Scenario;

const A: &str = "a unmatched of nobody after 0";

#[test]
fn a_new_message_that_matches_no_group_is_counted_or_kept() {
    check(
        "group h; filters g=b h=c; publish a b c; dropped; letters; depth",
        "dropped 1; no letters; depth 2",
    );
    check_with(
        QueueOptions::for_new_queues(),
        "group h; filters g=b h=c; publish a b c; dropped; letters; depth",
        &format!("dropped 0; {A}; depth 2"),
    );
}

#[test]
fn a_message_that_a_change_leaves_without_a_group_becomes_a_dead_letter() {
    for steps in [
        "publish a b; filter g b",
        "filter g ab; publish a b; filter g b",
        "publish a+5s b; filter g b; +5s",
        "publish a b; verdicts 0; filter g b; crash; verdicts 9",
        "filter g b; verdicts 0; publish a b; version; verdicts 9",
        "publish a b; group h; seek h end; filter g b",
        "group h; filters g=ab h=c; publish a b; filters g=b h=d",
    ] {
        check(&format!("{steps}; letters; dropped; depth"), &format!("{A}; dropped 0; depth 1"));
    }
    check(
        "publish a; lease 30s; filter g b; letters; nack a 0s; letters",
        &format!("a; no letters; {A}"),
    );
}

#[test]
fn a_message_that_another_group_has_handled_is_not_unmatched() {
    check(
        "group h; publish a; lease 30s h; ack a; filter g b; letters; dropped; depth",
        "a; no letters; dropped 0; depth 0",
    );
    check(
        "group h; publish a; lease 30s h; ack a; delete h; filter g b; letters; depth",
        "a; no letters; depth 0",
    );
    check(
        "group h; publish a; filter g b; lease 30s h; ack a; letters; depth",
        "a; no letters; depth 0",
    );
}

#[test]
fn a_restart_does_not_forget_that_a_group_has_handled_a_message() {
    for steps in [
        "publish a; lease 30s h; ack a",
        "filter h a; publish a; lease 30s h; ack a",
        "publish a; lease 30s h; ack a; delete h",
        "publish a; lease 30s h; through h a",
    ] {
        for restart in ["crash", "crash; crash; crash", "downgrade; upgrade"] {
            check(
                &format!("group h; {steps}; {restart}; filter g b; letters; dropped; depth"),
                "a; no letters; dropped 0; depth 0",
            );
        }
    }
}

#[test]
fn a_restart_does_not_take_a_skipped_message_for_a_handled_one() {
    for steps in
        ["publish a; seek h end", "filter h x; publish a", "filter h x; publish a; filter h"]
    {
        check(&format!("group h; {steps}; crash; crash; filter g b; letters"), A);
    }
}

#[test]
fn a_message_that_another_group_may_have_acknowledged_is_redriven_only_to_the_last_group() {
    let redrive = "filter g x; letters; filter g; redrive a; lease 30s h; mark; lease 30s";
    let only_g = "a unmatched of g after 0; mark; a";
    check(
        &format!(
            "group h; publish a; downgrade; lease 30s h; ack a; upgrade; crash; crash; {redrive}"
        ),
        &format!("a; {only_g}"),
    );

    let stale_row =
        "group h; publish x a; lease 30s h; ack x; downgrade; ack a; upgrade; operator drop x";
    check(&format!("{stale_row}; {redrive}"), &format!("x; a; {only_g}"));

    let redriven = "group h; publish a; lease 30s h; ack a; operator reject a; redrive a";
    check(&format!("{redriven}; {redrive}"), &format!("a; {only_g}"));
    check(&format!("{redriven}; crash; crash; {redrive}"), &format!("a; {only_g}"));
}

#[test]
fn widened_filter_takes_over_messages_that_lose_their_last_group() {
    let routed = "group h; filters g=b h=ac; publish a b c";
    check(
        &format!("{routed}; filter g ab; lease 30s; mark; filter h c; letters"),
        "b; mark; a; no letters",
    );
    check(
        &format!("{routed}; filter g; filter h c; crash; lease 30s; letters"),
        "a; b; no letters",
    );
    check(&format!("{routed}; lease 30s; filters g=ab h=c; ack b; ack a; depth"), "b; a; depth 1");
    check(&format!("{routed}; crash; filters g=ab h=c; letters"), A);
}

#[test]
fn a_handover_keeps_the_order_of_a_key() {
    let moved = "group h; filters g=c h=ab; publish a/k b/k; lease 30s; verdicts 0; filters g=abc \
        h=d; publish c/k";
    check(&format!("{moved}; verdicts 1; verdicts 9; ack a; ack b"), "a; b; c");
}

#[test]
fn a_message_that_goes_back_and_forth_is_delivered_once() {
    let moves = "filters g=c h=ab; filters g=abc h=d";
    check(
        &format!(
            "group h; filters g=abc h=d; publish c:A a:A b:A/k; lease 30s x1; {moves}; ack c; ack \
             a; ack b; depth"
        ),
        "c; a; b; depth 0",
    );
}

const GROUPS: [&str; 3] = ["g", "h", "i"];

/// The expectations of a seeded run.
#[derive(Default)]
struct Ledger {
    /// An empty filter means that the group has none.
    filters: BTreeMap<&'static str, &'static str>,
    consumers: BTreeMap<SessionId, &'static str>,
    published: BTreeSet<String>,
    /// The messages that a group matched when they were published.
    owed: BTreeSet<String>,
    acked: BTreeSet<(&'static str, String)>,
    steps: Vec<String>,
}

impl Ledger {
    fn matches(&self, group: &str, name: &str) -> bool {
        self.filters
            .get(group)
            .is_none_or(|filter| filter.is_empty() || filter.contains(&name[..1]))
    }

    /// Takes a step, and checks its deliveries.
    fn take(&mut self, scenario: &mut Scenario, step: String) -> Vec<String> {
        let before = scenario.leases().len();
        scenario.take(&step);
        if let Some(group) =
            GROUPS.into_iter().find(|group| step.starts_with("lease") && step.ends_with(group))
        {
            self.consumers.insert(scenario.newest_session(), group);
        }

        self.steps.push(step);
        for lease in &scenario.leases()[before..] {
            let group = self.consumers[&lease.session];
            let name = &lease.name;
            let is_wanted =
                self.matches(group, name) && !self.acked.contains(&(group, name.clone()));
            assert!(is_wanted, "{group} gets {name}, after: {}", self.steps.join("; "));
        }
        scenario.seen()
    }

    /// Ends the lease at index `at` among all granted leases.
    fn settle(&mut self, scenario: &mut Scenario, at: usize, how: &str) {
        let lease = scenario.leases()[at].clone();
        let earlier = &scenario.leases()[..=at];
        let nth = earlier.iter().filter(|other| other.name == lease.name).count();
        let seen = self.take(scenario, how.replace('_', &format!("{}@{nth}", lease.name)));
        if how == "ack _" && !seen.contains(&"stale".to_owned()) {
            self.acked.insert((self.consumers[&lease.session], lease.name));
        }
    }

    fn next_step(&mut self, random: &mut Random) -> String {
        let one_of = |random: &mut Random, words: &[&'static str]| {
            *random.pick(words).expect("there are some")
        };
        match random.below(12) {
            0..=2 => {
                let changed: BTreeSet<_> =
                    (0..random.within(1, 3)).map(|_| one_of(random, &GROUPS)).collect();
                let mut step = "filters".to_owned();
                for group in changed {
                    let filter =
                        one_of(random, &["", "a", "a", "b", "b", "c", "c", "ab", "bc", "x"]);
                    self.filters.insert(group, filter);
                    step += &format!(" {group}={filter}");
                }
                step
            }
            3 => one_of(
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
            4 => one_of(
                random,
                &["crash", "version", "version", "drop", "close", "+1s", "+31s", "heard"],
            )
            .to_owned(),
            5 => format!("lease 30s x{} {}", random.within(1, 3), one_of(random, &GROUPS)),
            _ => {
                let name =
                    format!("{}{}", one_of(random, &["a", "b", "c", "d"]), self.published.len());
                self.owed.extend(
                    GROUPS.iter().any(|group| self.matches(group, &name)).then(|| name.clone()),
                );
                self.published.insert(name.clone());
                let [turn, key, delay] =
                    [&["", "", ":A", "^9"], &["", "", "/1", "/2"], &["", "", "", "+1s"]]
                        .map(|words| one_of(random, words));
                format!("publish {name}{turn}{key}{delay}")
            }
        }
    }
}

#[test]
fn in_any_order_of_changes_a_message_is_handled_is_a_dead_letter_or_is_counted_as_dropped() {
    let seeds = std::env::var("QWERQ_SEEDS")
        .map_or(1_000, |count| count.parse().expect("a number of seeds"));
    let mut kept = 0;
    let mut all_dropped = 0;
    for seed in 0..seeds {
        let mut random = Random::new(seed);
        let mut ledger = Ledger::default();
        let on_unmatched = if seed % 4 == 0 { OnUnmatched::Dlq } else { OnUnmatched::Drop };
        let mut scenario =
            Scenario::new(QueueOptions { on_unmatched, ..QueueOptions::for_new_queues() });
        scenario.take("group h; group i");
        for _ in 0..80 {
            let leases = scenario.leases().len() as u64;
            if leases > 0 && random.one_in(4) {
                let at = usize::try_from(leases - 1 - random.below(leases.min(4)))
                    .expect("there are few");
                ledger.settle(
                    &mut scenario,
                    at,
                    random
                        .pick(&["ack _", "ack _", "nack _ 0s", "nack _ 5s", "release _"])
                        .expect("some"),
                );
            } else {
                let step = ledger.next_step(&mut random);
                ledger.take(&mut scenario, step);
            }
        }

        let mut settled = scenario.leases().len();
        let round = ["+31s", "lease 30s g", "lease 30s h", "lease 30s i"];
        for step in
            ["ticks", "verdicts 9999", "steps 99"].iter().chain(round.iter().cycle().take(12))
        {
            ledger.take(&mut scenario, (*step).to_owned());
            while settled < scenario.leases().len() {
                ledger.settle(&mut scenario, settled, "ack _");
                settled += 1;
            }
        }

        let letters = ledger.take(&mut scenario, "letters".to_owned());
        kept += letters.iter().filter(|letter| letter.contains("unmatched")).count();
        let dead = letters.iter().filter_map(|letter| letter.split(' ').next().map(str::to_owned));
        let is_acked = |name: &str| ledger.acked.iter().any(|(_, acked)| acked == name);
        let mut unmatched =
            letters.iter().filter_map(|letter| Some(letter.split_once(" unmatched")?.0));
        assert!(
            !unmatched.any(is_acked),
            "seed {seed} calls an acknowledged message unmatched, after: {}",
            ledger.steps.join("; ")
        );

        let ended: BTreeSet<String> =
            ledger.acked.iter().map(|(_, name)| name.clone()).chain(dead).collect();
        let dropped = ledger.published.difference(&ended).count();
        let seen = ledger.take(&mut scenario, "dropped; depth".to_owned());
        let after = ledger.steps.join("; ");
        assert_eq!(
            seen,
            [format!("dropped {dropped}"), "depth 0".to_owned()],
            "seed {seed}, after: {after}"
        );
        assert!(
            ledger.owed.is_subset(&ended),
            "seed {seed} drops a message that a group had matched, after: {after}"
        );
        assert!(
            dropped == 0 || on_unmatched == OnUnmatched::Drop,
            "seed {seed} drops against its option, after: {after}"
        );
        all_dropped += dropped;
    }

    assert!(
        kept > 0 && all_dropped > 0,
        "the seeds keep {kept} unmatched messages, and drop {all_dropped}"
    );
}
