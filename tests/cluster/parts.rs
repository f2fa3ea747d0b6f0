//! Sets of parts and unique keys when another node leads.

use crate::support::cli::contains_all;
use crate::support::nodes::Nodes;

#[test]
fn a_failover_keeps_fan_in_sets_and_unique_keys() {
    let mut nodes = Nodes::formed(3);
    let run = |nodes: &Nodes, line: &str| {
        nodes.succeed(nodes.leader(), &line.split(' ').collect::<Vec<_>>())
    };
    let old = nodes.leader();
    run(&nodes, "publish reports may --delay 1d --delay-key may --parts 2 --accept-failures");
    run(&nodes, "publish pages a --part-of reports/may --part 0");
    run(&nodes, "publish pages b --part-of reports/may --part 1");
    run(&nodes, "consume pages -n 1 --reject broken");
    run(&nodes, "publish jobs a --unique-key 7");
    run(&nodes, "queue create invoices --unique-until finished");
    run(&nodes, "publish invoices a --unique-key 7");
    run(&nodes, "group create billing -q invoices");
    run(&nodes, "group create audit -q invoices");
    run(&nodes, "consume invoices -g audit -n 1");
    nodes.kill(old);
    contains_all(
        &run(&nodes, "publish pages b --part-of reports/may --part 1"),
        &["the part is known"],
    );
    run(&nodes, "consume pages -n 1");
    contains_all(
        &run(&nodes, "consume reports -n 1"),
        &["\"qwerq-parts-acknowledged\":\"1\"", "\"qwerq-parts-failed\":\"1\""],
    );
    for queue in ["jobs", "invoices"] {
        contains_all(
            &run(&nodes, &format!("publish {queue} b --unique-key 7")),
            &["position 0", "the unique key is known"],
        );
    }
    contains_all(
        &run(&nodes, "publish jobs d --unique-key 7 --priority 9"),
        &["position 1", "the unique key is known"],
    );
}
