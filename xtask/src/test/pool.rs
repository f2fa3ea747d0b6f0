//! Runs steps in parallel, starting them in order.

use std::sync::Mutex;
use std::sync::mpsc::{Sender, channel};
use std::{thread, vec};

use super::report::Report;
use crate::step::{Ran, Step};

/// Concurrent steps per core. Tests of real brokers spend about half their time waiting for timers
/// and syncs.
const STEPS_PER_CORE: usize = 2;

/// Runs the steps, and reports each when it ends. [Background](Step::background) steps have their
/// own workers, one per core. [Serial](Step::serial) steps follow at the end.
pub(super) fn run(steps: Vec<Step>, report: &mut Report) {
    let (serial, steps): (Vec<Step>, Vec<Step>) = steps.into_iter().partition(Step::is_serial);
    let (background, foreground): (Vec<Step>, Vec<Step>) =
        steps.into_iter().partition(Step::is_background);
    let background = Mutex::new(background.into_iter());
    let foreground = Mutex::new(foreground.into_iter());
    let cores = thread::available_parallelism().map_or(1, usize::from);

    let (sender, ended) = channel();
    thread::scope(|scope| {
        for (waiting, workers) in [(&foreground, STEPS_PER_CORE * cores), (&background, cores)] {
            for _ in 0..workers {
                let sender = sender.clone();
                scope.spawn(move || work(waiting, &sender));
            }
        }
        drop(sender);

        for ran in ended {
            report.add(ran);
        }
    });
    for step in serial {
        report.add(step.run_tests());
    }
}

/// Runs steps until none is waiting.
fn work(waiting: &Mutex<vec::IntoIter<Step>>, ended: &Sender<Ran>) {
    loop {
        let next = waiting.lock().expect("taking a step does not panic").next();
        let Some(step) = next else { return };
        if ended.send(step.run_tests()).is_err() {
            return;
        }
    }
}
