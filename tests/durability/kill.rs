//! kill -9 at random moments under load and during startup. Acknowledged messages must survive, and
//! settled ones must not be redelivered.

use std::time::Duration;

use crate::load::Load;
use crate::run::{Run, runner};
use crate::support::broker::Broker;

/// The percentage of rounds that also kill the broker during startup.
const KILLED_STARTS: usize = 20;

#[test]
fn random_kills_lose_no_acknowledged_message_and_redeliver_no_settled_one() {
    let mut run = Run::begin("QWERQ_CRASH_KILLS", 15);
    let data = run.folder().join("data");
    let mut broker = Broker::start_via(runner(""), data.clone());
    let mut load = Load::on(broker.address, &mut run.rng);
    for _ in 0..run.rounds {
        load.until_crash(&mut broker, &mut run.rng, Broker::kill);
        if run.rng.percent(KILLED_STARTS) {
            drop(broker.launch());
            // The sleep only picks a random moment for the kill.
            std::thread::sleep(Duration::from_micros(run.rng.below(100_000) as u64));
            broker.kill();
        }
        // A killed process loses nothing in any mode.
        let durability = run.rng.pick(&["fsync", "fsync", "interval", "none"]);
        broker = Broker::start_via(runner(&format!("--durability {durability}")), data.clone());
        load.check(broker.address);
    }

    load.finish(broker.address);
    println!(
        "{} kills, {} answers: nothing lost, nothing twice, nothing out of order",
        run.rounds, load.answers
    );
    assert!(load.answers > 10 * run.rounds, "there was load");
}
