//! How long clients wait when their leader is killed, paused or cut off: once each in every test
//! run, and as often as `cargo xtask takeover` says, which also holds them against what
//! docs/clustering.md promises.

use std::time::{Duration, Instant};

use qwerq::{Client, Message};

use crate::soak::variable;
use crate::support::nodes::Nodes;

/// What a leader may come to.
const FATES: [&str; 3] = ["killed", "paused", "cut off"];

/// How long clients wait at most, in 99 of 100 tries.
const PROMISED: Duration = Duration::from_secs(4);

#[test]
fn clients_go_on_whatever_becomes_of_their_leader() {
    let tries = variable("QWERQ_TAKEOVER_TRIES")
        .map(|tries| usize::try_from(tries).expect("a small number"));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let mut nodes = Nodes::formed(3);
    let mut waited: Vec<(Duration, &str)> = Vec::new();
    for fate in FATES.into_iter().cycle().take(tries.unwrap_or(FATES.len())) {
        let leader = nodes.leader();
        let addresses: Vec<String> = nodes.clients().iter().map(ToString::to_string).collect();
        let client = runtime.block_on(Client::connect(&addresses.join(","))).expect("a node leads");
        runtime.block_on(client.publish("orders", Message::new("before"))).expect("it leads");
        match fate {
            "killed" => nodes.kill(leader),
            "paused" => nodes.pause(leader),
            _ => nodes.isolate(leader),
        }
        let began = Instant::now();
        runtime
            .block_on(client.publish("orders", Message::new("after")))
            .expect("another node leads");
        waited.push((began.elapsed(), fate));
        println!("{fate}: a client waits for {:.1} s", began.elapsed().as_secs_f64());
        match fate {
            "killed" => nodes.start(leader),
            "paused" => nodes.resume(leader),
            _ => nodes.mend_all(),
        }
        nodes.until_members_are(&[1, 2, 3]);
        drop(client);
    }
    let late: Vec<_> = waited.iter().filter(|(waited, _)| *waited > PROMISED).collect();
    println!("{} of {} clients wait for longer than {PROMISED:?}", late.len(), waited.len());
    assert!(tries.is_none_or(|tries| late.len() * 100 <= tries), "{late:?}");
}
