//! Graceful shutdown during recovery, on a full disk, and with clients that stay connected.

use std::fs;
use std::io::Read;
use std::time::{Duration, Instant};

use crate::support::broker::Broker;
use crate::support::disk::SmallDisk;
use crate::support::patience::until;
use crate::support::raw::Raw;
use bytes::Bytes;
use qwerq_proto::{Opcode, wire};
use rustix::process::Signal;

/// How long a stopping broker waits for its clients to disconnect.
const DRAIN: Duration = Duration::from_secs(5);

/// The messages that recovery has to replay.
const MESSAGES: usize = 64_000;
const MESSAGES_PER_FRAME: usize = 1_000;

/// The number of interrupted startups for each phase of recovery. At least one must be interrupted
/// before the broker is ready.
const INTERRUPTED_STARTS: usize = 10;

/// The free space on a small disk: below the broker's reserve of one quarter, but enough for its
/// journal.
const LEFT_FREE: u64 = 40 << 20;

#[test]
fn a_second_stop_signal_exits_without_waiting_for_clients() {
    let mut broker = Broker::start(&[]);
    let mut client = Raw::hello(broker.address);
    broker.send_sigterm();
    // The broker now waits for this client, which stays connected.
    let _: wire::GoAway = client.expect(Opcode::GoAway);
    let draining = Instant::now();
    broker.signal(Signal::INT);
    let code = broker.wait_for_exit().code();
    // On a stalled machine, the drain may time out before the second signal arrives.
    assert!(
        code == Some(1) || code == Some(0) && draining.elapsed() >= DRAIN,
        "{code:?} after {:?}",
        draining.elapsed()
    );
}

#[test]
fn two_sigterms_in_quick_succession_still_drain() {
    let mut broker = Broker::start(&[]);
    let mut client = Raw::hello(broker.address);
    broker.send_sigterm();
    let _: wire::GoAway = client.expect(Opcode::GoAway);
    broker.send_sigterm();
    let [result] = &client.publish_payloads("orders", &[b"x"])[..] else { panic!("one result") };
    assert!(result.error.is_none(), "{result:?}");
    drop(client);
    assert_eq!(broker.wait_for_exit().code(), Some(0));
}

#[test]
fn sighup_and_sigusr_keep_the_broker_running_and_sigquit_drains_it() {
    let mut broker = Broker::start(&[]);
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        broker.signal(signal);
        let [result] = &Raw::hello(broker.address).publish_payloads("orders", &[b"x"])[..] else {
            panic!("one result")
        };
        assert!(result.error.is_none(), "{result:?}");
    }
    let mut client = Raw::hello(broker.address);
    broker.signal(Signal::QUIT);
    let _: wire::GoAway = client.expect(Opcode::GoAway);
    drop(client);
    assert_eq!(broker.wait_for_exit().code(), Some(0));
    broker.restart();
    assert_eq!(Raw::hello(broker.address).info("orders").depth, 3);
}

#[test]
fn sigterm_during_recovery_exits_with_0_and_loses_nothing() {
    let mut broker = Broker::start(&["--durability", "none"]);
    let mut raw = Raw::hello(broker.address);
    let item =
        wire::PublishItem { payload: Bytes::from_static(&[7; 64]), ..wire::PublishItem::default() };
    let publish = wire::Publish {
        queue: "orders".to_owned(),
        items: vec![item; MESSAGES_PER_FRAME],
        ..wire::Publish::default()
    };
    for _ in 0..MESSAGES / MESSAGES_PER_FRAME {
        assert!(raw.publish(&publish).iter().all(|result| result.error.is_none()));
    }
    drop(raw);
    broker.kill();

    // Interrupt it while it loads the store, and while it replays the journal.
    for begun in ["store", "journal"] {
        let before_ready =
            (0..INTERRUPTED_STARTS).filter(|_| stopped_before_ready(&mut broker, begun)).count();
        assert!(
            before_ready > 0,
            "all of {INTERRUPTED_STARTS} starts had ended before they were interrupted"
        );
    }

    broker.restart();
    assert_eq!(Raw::hello(broker.address).info("orders").depth, MESSAGES as u64);
}

/// Starts the broker, and sends SIGTERM as soon as it has opened a file in `folder`. Returns true
/// if it exited before it was ready.
fn stopped_before_ready(broker: &mut Broker, folder: &str) -> bool {
    let mut stdout = broker.launch();
    let descriptors = format!("/proc/{}/fd", broker.pid());
    let folder = broker.data().canonicalize().expect("it has been there before").join(folder);
    let has_opened = || {
        let links = fs::read_dir(&descriptors).into_iter().flatten().flatten();
        links
            .filter_map(|link| fs::read_link(link.path()).ok())
            .any(|path| path.parent() == Some(&folder))
    };

    // The signal handlers are installed before any file is opened.
    until(&format!("the broker has opened a file of {}", folder.display()), || {
        assert!(
            broker.is_running(),
            "the broker ends before it has opened a file of {}",
            folder.display()
        );
        has_opened()
    });
    broker.send_sigterm();
    let mut said = String::new();
    stdout.read_to_string(&mut said).expect("stdout is text");
    assert_eq!(broker.wait_for_exit().code(), Some(0), "{said}");
    !said.contains("is ready")
}

#[test]
fn sigterm_on_a_full_disk_exits_with_0_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount() else { return };
    let mut broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    for result in raw.publish_payloads("orders", &[b"first", b"second"]) {
        assert!(result.error.is_none(), "{result:?}");
    }

    disk.fill_leaving(LEFT_FREE);
    wait_until_full(&broker);
    refuses(&mut raw);
    // Consuming still works, because it frees space.
    raw.consume("orders", "billing", 1);
    let first = raw.take_one();
    assert_eq!(first.payload, b"first".as_slice());

    raw.ack(&first);
    drop(raw);
    assert_eq!(broker.terminate().code(), Some(0));

    broker.restart();
    wait_until_full(&broker);
    let mut raw = Raw::hello(broker.address);
    refuses(&mut raw);
    raw.consume("orders", "billing", 1);
    assert_eq!(raw.take_one().payload, b"second".as_slice());

    drop(raw);
    disk.empty();
    until("the broker sees that there is room again", || !is_full(&broker));
    let [result] = &Raw::hello(broker.address).publish_payloads("orders", &[b"third"])[..] else {
        panic!("one result")
    };
    assert!(result.error.is_none(), "{result:?}");
    assert_eq!(broker.terminate().code(), Some(0));
}

fn is_full(broker: &Broker) -> bool {
    broker.metric("qwerq_storage_full") > 0.0
}

/// The broker checks the free space once per second.
fn wait_until_full(broker: &Broker) {
    until("the broker sees that its disk is full", || is_full(broker));
}

fn refuses(raw: &mut Raw) {
    let results = raw.publish_payloads("orders", &[b"too much"]);
    let error = results[0].error.as_ref().expect("there is no room");
    assert_eq!(error.name, "storage-full", "{error:?}");
}
