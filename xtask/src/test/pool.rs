//! Runs steps in parallel, starting them in order.

use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::thread;

use super::report::Report;
use crate::step::Step;

/// Concurrent steps per core. Tests of real brokers spend about half their time waiting for timers
/// and syncs.
const STEPS_PER_CORE: usize = 2;

/// Runs the steps, and reports each when it ends.
pub(super) fn run(steps: Vec<Step>, report: &mut Report) {
    let waiting = Mutex::new(steps.into_iter());
    let next = || waiting.lock().expect("taking a step does not panic").next();
    let (sender, ended) = channel();
    thread::scope(|scope| {
        for sender in
            vec![sender; STEPS_PER_CORE * thread::available_parallelism().map_or(1, usize::from)]
        {
            scope.spawn(move || {
                std::iter::from_fn(next).try_for_each(|step| sender.send(step.run_tests()))
            });
        }
        ended.into_iter().for_each(|ran| report.add(ran));
    });
}
