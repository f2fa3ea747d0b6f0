//! A leader whose machine is suspended. A preloaded library hides the pause from the monotonic
//! clock, as a real suspend does.

use std::process::Command;

use qwerq_proto::{Opcode, wire};

use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::session::Session;

#[test]
fn a_leader_that_wakes_from_suspend_does_not_trust_its_lease() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let library = folder.path().join("suspend.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/suspend.c");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).finish();
    assert!(compiled.status.success(), "{compiled:?}");

    let mut nodes = Nodes::new(3, 3);
    nodes.preload(1, library);
    nodes.form();

    let fetch = wire::Fetch { queue: "orders".to_owned(), ..wire::Fetch::default() };
    let mut stale = None;
    until("node 1 has a group and a message", || {
        stale = Session::open(nodes.client(nodes.make_first_node_leader()), &[]).ok();
        stale.as_mut().is_some_and(|session| {
            session.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).is_ok()
                && session.publish("orders", wire::PublishItem::default()).is_ok()
        })
    });
    let mut stale = stale.expect("it is open");
    nodes.pause(1);
    nodes.isolate(1);
    nodes.leader_except(&[1]);
    let sent = stale.send(Opcode::Fetch, &fetch);
    nodes.resume(1);
    let answer = sent.and_then(|()| stale.next());
    assert!(answer.is_err(), "the old leader answers from its old state: {answer:?}");
}
