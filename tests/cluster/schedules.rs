//! Schedules in a cluster: only the leader runs them, and the next leader continues where it
//! stopped.

use std::cell::RefCell;

use qwerq_broker::timestamp::parse_ms;
use serde_json::Value;

use crate::support::cli::stdout;
use crate::support::nodes::Nodes;

/// Waits until the leader has more than `count` messages. Returns the scheduled time and the missed
/// count of each.
fn more_than(nodes: &Nodes, count: usize) -> Vec<(u64, u64)> {
    let run = |line: &str| {
        let message: Value = serde_json::from_str(line).expect("JSON");
        let header = |name: &str| message["headers"][name].as_str();
        let time = parse_ms(header("qwerq-scheduled-for").expect("its time")).expect("a time");
        (time, header("qwerq-missed").map_or(0, |missed| missed.parse().expect("a number")))
    };
    let runs = RefCell::new(Vec::new());
    nodes.until("the schedule has run again", |nodes| {
        runs.replace(
            stdout(&nodes.run(nodes.leader(), &["peek", "ticks", "-n", "1000"]))
                .lines()
                .map(run)
                .collect(),
        );
        runs.borrow().len() > count
    });
    runs.into_inner()
}

#[test]
fn failovers_publish_no_scheduled_time_twice_and_count_missed_runs() {
    let mut nodes = Nodes::formed(3);
    let succeeds = |nodes: &Nodes, args: &[&str]| {
        nodes.until("a leader does it", |nodes| nodes.run(nodes.leader(), args).status.success())
    };
    succeeds(&nodes, &["queue", "create", "ticks", "--mode", "stream"]);
    succeeds(
        &nodes,
        &["schedule", "create", "tick", "-q", "ticks", "--every", "1s", "--body", "{}"],
    );
    let mut runs = more_than(&nodes, 0);
    for _ in 0..2 {
        let leader = nodes.leader();
        nodes.kill(leader);
        runs = more_than(&nodes, more_than(&nodes, 0).len());
        nodes.start(leader);
    }

    assert!(
        runs.windows(2).all(|pair| pair[1].0 == pair[0].0 + (1 + pair[1].1) * 1_000),
        "{runs:?}"
    );
}
