//! Random changes get the same verdict through every route, and survive a kill whole or not at all.
//! `QWERQ_SEED` chooses other changes.

mod model;
mod route;

use std::collections::BTreeSet;
use std::thread;
use std::time::Instant;

use rustix::process::Signal;

use self::model::{Definition, PARTS, Part};
use self::route::{ROUTES, Request, Route};
use super::setup;
use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::rng::Rng;

const SEED: u64 = 1;

fn seed() -> u64 {
    std::env::var("QWERQ_SEED").map_or(SEED, |seed| seed.parse().expect("QWERQ_SEED is a number"))
}

fn broker_with_stream() -> Broker {
    let broker = Broker::start(&[]);
    let request = Request { part: Part::Contract, new: &Definition::FIRST, accepts_harm: false };
    Route::Apply.send(&broker, &request).expect("a new stream does no harm");
    broker
}

#[test]
fn every_route_gets_the_same_verdict() {
    let rng = &mut Rng::new(seed());
    let brokers = ROUTES.map(|_| broker_with_stream());
    // `apply` treats a return to the previous file as a rollback, so no definition comes twice.
    let mut history = vec![Definition::FIRST];
    let mut rules = BTreeSet::new();
    for step in 0..30 {
        let old = history.last().expect("it is never empty");
        let event = old.event(rng).to_string();
        let part = rng.pick(&PARTS);
        let new = old.edited(part, rng);
        if history.contains(&new) {
            continue;
        }
        let accepts_harm = rng.percent(25);

        let before = setup(&brokers[0]);
        let mut outcomes = Vec::new();
        for (route, broker) in ROUTES.iter().zip(&brokers) {
            run_ok(broker, &["publish", "q", &event]);
            let verdict = route.send(broker, &Request { part, new: &new, accepts_harm });
            outcomes.push((verdict, setup(broker)));
        }
        for (route, outcome) in ROUTES.iter().zip(&outcomes) {
            assert_eq!(*outcome, outcomes[0], "step {step}, {route:?}: {old:?} becomes {new:?}");
        }
        match outcomes.swap_remove(0) {
            (Ok(()), after) => {
                assert_ne!(after, before, "step {step}");
                history.push(new);
            }
            (Err(named), after) => {
                assert!(!accepts_harm && !named.is_empty(), "step {step}: {named:?}");
                assert_eq!(after, before, "step {step}");
                rules.extend(named);
            }
        }
    }
    if seed() == SEED {
        assert!(history.len() > 10 && rules.len() >= 4, "{} changes; {rules:?}", history.len());
    }
}

#[test]
fn a_kill_leaves_the_old_definition_or_the_new_one() {
    let rng = &mut Rng::new(seed());
    let (mut broker, twin) = (broker_with_stream(), broker_with_stream());
    let mut definition = Definition::FIRST;
    for (step, route) in ROUTES.into_iter().cycle().take(12).enumerate() {
        let part = rng.pick(&PARTS);
        let parts = if let Route::Apply = route { PARTS.to_vec() } else { vec![part] };
        for part in parts {
            definition = definition.edited(part, rng);
        }
        let request = Request { part, new: &definition, accepts_harm: true };
        let old = setup(&twin);
        let start = Instant::now();
        route.send(&twin, &request).expect("its harms are accepted");
        // The change itself is near the end of what a route does.
        let delay = start.elapsed().mul_f64(0.5 + 0.01 * rng.below(60) as f64);
        let new = setup(&twin);

        let is_confirmed = thread::scope(|scope| {
            let sending = scope.spawn(|| route.send(&broker, &request));
            thread::sleep(delay);
            broker.signal(Signal::KILL);
            // The HTTP client of the tests panics without a response.
            matches!(sending.join(), Ok(Ok(())))
        });
        broker.wait_for_exit();
        broker.restart();
        let found = setup(&broker);
        assert!(found == new || found == old && !is_confirmed, "step {step}: {found:#?}");

        route.send(&broker, &request).expect("it can be sent again");
        assert_eq!(setup(&broker), new, "step {step}");
    }
}
