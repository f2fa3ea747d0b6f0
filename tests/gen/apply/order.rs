//! Changes that depend on each other. A run that is interrupted after any request leaves the old
//! definition or the new one, and loses no message.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::{io, thread};

use qwerq_proto::{FRAME_HEADER_BYTES, Opcode};

use super::{apply, command, exits_with, setup, shop};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok};
use crate::support::patience::until;
use crate::support::project::Project;

/// Proxies one connection to a broker, and closes it after `changes` requests that are not
/// read-only.
fn proxy_that_cuts_after(changes: usize, broker: SocketAddr) -> (String, thread::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it has one").to_string();
    let link = move || {
        let client = listener.accept().expect("the command connects").0;
        drop(listener);
        drop(pass(client, broker, changes));
    };
    (address, thread::spawn(link))
}

/// Forwards a connection to a broker, up to `changes` requests that are not read-only.
fn pass(mut client: TcpStream, broker: SocketAddr, changes: usize) -> io::Result<()> {
    let reading = [
        Opcode::Hello,
        Opcode::Heartbeat,
        Opcode::QueueList,
        Opcode::ScheduleList,
        Opcode::ScheduleInfo,
        Opcode::SchemaGet,
    ];
    let mut broker = TcpStream::connect(broker)?;
    client.set_nodelay(true).and(broker.set_nodelay(true))?;
    let mut replies = broker.try_clone()?;
    let mut back = client.try_clone()?;
    let replying =
        thread::spawn(move || (io::copy(&mut replies, &mut back), back.shutdown(Shutdown::Both)));
    let mut header = [0; FRAME_HEADER_BYTES];
    let mut passed = 0;
    while client.read_exact(&mut header).is_ok() {
        passed += usize::from(!reading.iter().any(|opcode| *opcode as u8 == header[0]));
        if passed > changes {
            break;
        }
        let mut frame = header.to_vec();
        (&client)
            .take(u32::from_be_bytes([header[2], header[3], header[4], header[5]]).into())
            .read_to_end(&mut frame)?;
        broker.write_all(&frame)?;
    }

    broker.shutdown(Shutdown::Write)?;
    drop(replying.join());
    Ok(())
}

/// Interrupts a run after 0, 1, 2 and more requests, and lets a second run finish. `prepare`
/// creates a new queue each time.
fn interrupt_everywhere(broker: &Broker, prepare: impl Fn(&str) -> Project, check: impl Fn(&str)) {
    for requests in 0.. {
        let queue = format!("q{requests}");
        let project = prepare(&queue);
        let before = setup(broker);
        let (address, link) = proxy_that_cuts_after(requests, broker.address);
        let first =
            command(broker, &project, &["apply", "--force", &queue, "--broker", &address]).finish();
        link.join().expect("the link ends");
        let between = setup(broker);
        apply(broker, &project, &["--force", &queue]);
        assert!(between == before || between == setup(broker), "{between:#?}");
        check(&queue);
        if first.status.success() {
            // The dry run, and the change.
            return assert!(requests >= 2, "only {requests} requests");
        }
    }
}

#[test]
fn a_change_is_recorded_over_a_new_connection_so_that_a_revert_removes_it() {
    let broker = Broker::start(&[]);
    let with_schedule = |name| {
        let schedule = format!("[[queue.schedule]]\nname = '{name}'\nevery = '1d'\nbody = 'pay'\n");
        Project::new(&format!("[[queue]]\nname = 'payouts'\n{schedule}"))
    };
    apply(&broker, &with_schedule("nightly"), &[]);

    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it has one").to_string();
    let target = broker.address;
    thread::spawn(move || {
        // The first connection ends after the dry run and the change.
        for (client, changes) in listener.incoming().zip([2, usize::MAX]) {
            drop(pass(client.expect("the command connects"), target, changes));
        }
    });
    apply(&broker, &with_schedule("renamed"), &["--broker", &address]);

    apply(&broker, &with_schedule("nightly"), &[]);
    let schedules = setup(&broker).into_keys().filter(|name| name.starts_with("schedule"));
    assert_eq!(schedules.collect::<Vec<_>>(), ["schedule nightly of payouts"]);
}

const OLD: &str =
    "syntax = \"proto3\"; message M { string tenant = 1; int64 cents = 2; string id = 3; }";
const NEW: &str =
    "syntax = \"proto3\"; message M { string id = 3; string account = 4; string note = 2; }";

fn project(proto: &str, file: &str) -> Project {
    let project = Project::new(file);
    project.write("m.proto", proto);
    project
}

/// A queue whose lanes, filters and schedules use the fields `lane` and `other`.
fn config_with_fields(queue: &str, lane: &str, other: &str, value: &str) -> String {
    format!(
        "[[queue]]\nname = \"{queue}\"\nmessage = \"M\"\nschema_mode = \"strict\"\nlane_by = \
         \"{lane}\"\n[[queue.group]]\nname = \"g\"\nwhere = \"{other} == {value}\"\n\
         [[queue.schedule]]\nname = \"s\"\nevery = \"1d\"\nbody = {{ {other} = {value} }}\n"
    )
}

#[test]
fn a_contract_changes_together_with_its_lane_field_filter_and_schedule_despite_interruptions() {
    let broker = Broker::start(&[]);
    // Without owners, each of these files would be the previous one with a renamed queue.
    let owned = |proto, queue: &str, [lane, other, value]: [&str; 3]| {
        let config = config_with_fields(queue, lane, other, value);
        project(proto, &format!("owner = '{queue}'\n{config}"))
    };
    apply(&broker, &owned(NEW, "fresh", ["account", "note", "'a'"]), &[]);
    let prepare = |queue: &str| {
        exits_with(0, &broker, &owned(OLD, queue, ["tenant", "cents", "1"]), &["apply"]);
        owned(NEW, queue, ["account", "note", "'a'"])
    };
    let check = |queue: &str| {
        let all = setup(&broker);
        for kind in ["queue", "group g of", "schedule s of"] {
            assert_eq!(all[&format!("{kind} {queue}")], all[&format!("{kind} fresh")]);
        }
    };
    interrupt_everywhere(&broker, prepare, check);

    let project = prepare("kept");
    run_ok(&broker, &["schedule", "pause", "s", "-q", "kept"]);
    apply(&broker, &project, &["--force", "kept"]);
    assert_eq!(
        json_lines(&broker, &["schedule", "info", "s", "-q", "kept", "--json"])[0]["paused"],
        true
    );
    assert_eq!(json_lines(&broker, &["group", "list", "-q", "kept", "--json"])[0]["paused"], false);
}

#[test]
fn a_schedule_keeps_its_next_run_when_it_changes_with_the_contract() {
    let broker = Broker::start(&[]);
    apply(&broker, &project(OLD, &config_with_fields("q", "tenant", "cents", "1")), &[]);
    let next =
        || json_lines(&broker, &["schedule", "info", "s", "-q", "q", "--json"])[0]["next"].clone();
    let before = next();
    apply(&broker, &project(NEW, &config_with_fields("q", "id", "id", "'a'")), &["--force", "q"]);
    assert_eq!(next(), before);
}

#[test]
fn value_rules_and_schedule_messages_change_together() {
    let file = |rules: &str, id: &str| {
        let queue =
            format!("[[queue]]\nname = \"q\"\nmessage = \"shop.v1.Order\"\nrules = \"{rules}\"\n");
        shop(&format!(
            "{queue}[[queue.schedule]]\nname = \"s\"\nevery = \"1d\"\nbody = {{ id = \"{id}\" }}\n"
        ))
    };
    let broker = Broker::start(&[]);
    for (rules, id) in [("warn", ""), ("enforce", "a"), ("off", "")] {
        apply(&broker, &file(rules, id), &[]);
    }
}

#[test]
fn the_first_groups_of_a_queue_miss_no_message_that_waits() {
    let broker = Broker::start(&[]);
    let prepare = |queue: &str| {
        let head = format!("owner = '{queue}'\n[[queue]]\nname = \"{queue}\"\nmessage = \"M\"\n");
        let project = project(OLD, &head);
        exits_with(0, &broker, &project, &["apply"]);
        run_ok(&broker, &["publish", queue, r#"{"tenant": "us"}"#]);
        let group =
            |name| format!("[[queue.group]]\nname = \"{name}\"\nwhere = \"tenant == '{name}'\"\n");
        project.write(
            "qwerq.toml",
            &format!(
                "{head}[[queue.group]]\nname = \"late\"\nfrom = \"end\"\n{}{}",
                group("eu"),
                group("us")
            ),
        );
        project
    };
    let check = |queue: &str| {
        let lags = || {
            json_lines(&broker, &["group", "list", "-q", queue, "--json"])
                .iter()
                .map(|it| it["lag"].as_u64())
                .collect::<Vec<_>>()
        };
        until("the filter of eu has settled the message", || lags()[0] == Some(0));
        assert_eq!(lags(), [Some(0), Some(0), Some(1)], "{queue}");
    };
    interrupt_everywhere(&broker, prepare, check);
}

#[test]
fn concurrent_applies_all_succeed() {
    let queue = |number| {
        config_with_fields(&format!("q{number}"), "tenant", "cents", "1")
            + "[[queue.group]]\nname = \"all\"\n"
    };
    let broker = Broker::start(&[]);
    let alone = Broker::start(&[]);
    let project = project(OLD, &(0..20).map(queue).collect::<String>());
    let start = |_| {
        command(&broker, &project, &["apply"])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts")
    };
    for run in (0..3).map(start).collect::<Vec<_>>() {
        let output = run.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{output:?}");
    }
    apply(&alone, &project, &[]);
    assert_eq!(setup(&broker), setup(&alone));
}

#[test]
fn a_queue_refuses_new_groups_only_after_the_declared_ones_exist() {
    let broker = Broker::start(&[]);
    let project = Project::new(
        "[[queue]]\nname = \"q\"\ngroups = \"declared\"\n[[queue.group]]\nname = \"g\"\n",
    );
    run_ok(&broker, &["queue", "create", "q"]);
    apply(&broker, &project, &[]);
    let newest_first = json_lines(&broker, &["audit", "--json"]);
    assert_eq!(
        Vec::from_iter(newest_first.iter().filter_map(|it| it["action"].as_str())),
        ["queue.update", "group.create", "queue.create"]
    );
}

#[test]
fn groups_that_all_begin_later_leave_the_older_messages_in_the_queue() {
    let groups = "[[queue.group]]\nname = \"a\"\nfrom = \"end\"\n[[queue.group]]\nname = \"b\"\n\
        from = \"offset=1\"\n";
    let broker = Broker::start(&[]);
    let project = Project::new(&format!("[[queue]]\nname = \"q\"\n{groups}"));
    for payload in ["first", "second"] {
        run_ok(&broker, &["publish", "q", payload]);
    }
    apply(&broker, &project, &[]);
    assert_eq!(json_lines(&broker, &["queue", "list", "--json"])[0]["depth"], 2);
}
