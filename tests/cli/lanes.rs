//! An operator lists the lanes of a queue, and gives single lanes a limit or a pause.

use qwerq_proto::wire::control::Change;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::project::register;
use crate::support::raw::Raw;

fn publish(raw: &mut Raw, lanes: impl IntoIterator<Item = impl ToString>) {
    let items = lanes
        .into_iter()
        .map(|lane| wire::PublishItem { lane: lane.to_string(), ..wire::PublishItem::default() });
    raw.publish(&wire::Publish {
        queue: "mails".to_owned(),
        items: items.collect(),
        ..wire::Publish::default()
    });
}

fn fetch(raw: &mut Raw, group: &str, max: u32) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: "mails".to_owned(),
        group: group.to_owned(),
        max,
        ..wire::Fetch::default()
    };
    raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

/// Name, waiting messages and leases of each listed lane.
fn listed(broker: &Broker, line: &str) -> Value {
    json_lines(broker, &words(line))
        .iter()
        .map(|lane| json!([lane["name"], lane["waiting"], lane["in_flight"]]))
        .collect()
}

#[test]
fn the_largest_lanes_are_listed_for_one_group_or_for_all() {
    let broker = Broker::start(&["--visibility-timeout", "1h"]);
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, ["b", "", "a", "a", "a", "b"]);
    assert_eq!(
        listed(&broker, "lane list mails --json"),
        json!([["a", 3, 0], ["b", 2, 0], ["", 1, 0]])
    );

    contains_all(&run_ok(&broker, &words("lane list -q mails -n 2")), &["2 of 3 lanes"]);
    run_ok(&broker, &words("group create late -q mails --from offset=5"));
    run_ok(&broker, &words("group create sender -q mails"));
    let leased = fetch(&mut raw, "sender", 6);
    raw.ack(leased.iter().find(|message| message.lane.is_empty()).expect("all are leased"));
    assert_eq!(
        listed(&broker, "lane list mails -g sender --json"),
        json!([["a", 0, 3], ["b", 0, 2]])
    );
    assert_eq!(listed(&broker, "lane list mails -g late --json"), json!([["b", 1, 0]]));
    assert_eq!(listed(&broker, "lane list mails --json"), json!([["b", 1, 2], ["a", 0, 3]]));
}

#[test]
fn lane_list_notes_that_delayed_messages_count_toward_lane_limits() {
    let broker = Broker::start(&["--lane-max-messages", "1"]);
    run_ok(&broker, &words("publish mails --lane a --delay 1h later"));
    contains_all(
        &run_ok(&broker, &words("lane list mails")),
        &["delayed messages (1)", "`qwer-q peek mails --delayed`"],
    );
}

#[test]
fn lane_list_finds_the_largest_and_the_paused_among_thousands_of_lanes() {
    let broker = Broker::start(&[]);
    publish(
        &mut Raw::hello(broker.address),
        (0..30_000).map(|n| if n % 100 == 99 { 7 } else { n % 10_000 }),
    );
    for lane in ["9998", "nobody"] {
        run_ok(&broker, &["lane", "pause", lane, "-q", "mails"]);
    }
    assert_eq!(
        listed(&broker, "lane list mails -n 2 --json"),
        json!([["7", 303, 0], ["0", 3, 0], ["9998", 3, 0], ["nobody", 0, 0]])
    );
    let lanes = json_lines(&broker, &words("lane list mails -n 1000 --json"));
    assert_eq!((lanes.len(), &lanes[0]["total_lanes"]), (1_002, &json!(9_901)));
}

#[test]
fn a_groups_lane_override_wins_over_the_queues() {
    let broker = Broker::start(&[]);
    for line in [
        "queue create mails --lane-max-in-flight 5 --lane-rate 9/s",
        "group create sender -q mails",
        "group create audit -q mails",
        "lane update -7 -q mails --max-in-flight 20",
        "lane update -7 -q mails -g sender --max-in-flight none",
        "lane pause -7 -q mails -g sender",
    ] {
        run_ok(&broker, &words(line));
    }

    let lane = |group: &str| {
        json_lines(&broker, &["lane", "list", "mails", "-g", group, "--json"]).remove(0)
    };
    let sender = lane("sender");
    let audit = lane("audit");
    assert_eq!(
        (&sender["options"], &sender["paused"]),
        (&json!({"max_in_flight": 0, "rate": "9/s", "burst": 0}), &json!(true))
    );
    assert_eq!(
        (&audit["options"]["max_in_flight"], &audit["own_options"]),
        (&json!(20), &json!(["max_in_flight"]))
    );

    contains_all(
        &run_ok(&broker, &words("lane list mails")),
        &["max_in_flight 20 (own), rate 9/s", "group sender has own limits"],
    );
    contains_all(
        &run_ok(&broker, &words("lane resume -7 -q mails")),
        &["lane -7 of group sender of mails is still paused"],
    );
    run_ok(&broker, &words("lane update -7 -q mails --max-in-flight inherit"));
    assert_eq!(listed(&broker, "lane list mails -g audit --json"), json!([]));
}

#[test]
fn a_paused_lane_holds_up_no_other_and_its_name_may_be_any_text() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let odd = "a\u{1b}[2J\nforged";
    publish(&mut raw, [odd, "", "b"]);
    assert_eq!(
        run_ok(&broker, &["lane", "pause", "", "-q", "mails"]),
        "lane '' of mails is paused until resumed\n"
    );

    let said = [&["lane", "pause", odd, "-q", "mails"][..], &["lane", "list", "mails"], &["audit"]]
        .map(|args| run_ok(&broker, args));
    for said in said {
        assert!(said.contains(r#""a\u001b[2J\nforged""#) && !said.contains('\u{1b}'), "{said}");
    }

    assert_eq!(
        fetch(&mut raw, "sender", 3).iter().map(|message| &message.lane).collect::<Vec<_>>(),
        ["b"]
    );
    run_ok(&broker, &["lane", "resume", odd, "-q", "mails"]);
    assert_eq!(
        fetch(&mut raw, "sender", 3).iter().map(|message| &message.lane).collect::<Vec<_>>(),
        [odd]
    );
}

#[test]
fn streams_dead_letters_long_names_and_too_many_exceptions_are_refused() {
    let broker = Broker::start(&["--durability", "none"]);
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, ["a"]);
    let failed = fetch(&mut raw, "sender", 1).remove(0);
    raw.settle(Opcode::Reject, &failed, wire::Settle::default());
    run_ok(&broker, &words("queue create log --mode stream"));
    for queue in ["log", "mails.dlq"] {
        for line in
            ["lane list -q", "lane pause a -q", "lane resume a -q", "lane update a --rate 1/s -q"]
        {
            contains_all(
                &fails(&broker, 1, &[words(line), vec![queue]].concat()),
                &["wrong-mode", "has no lanes"],
            );
        }
    }

    contains_all(
        &fails(&broker, 1, &["lane", "pause", &"x".repeat(129), "-q", "mails"]),
        &["at most 128 bytes"],
    );
    for lane in 0..1_000 {
        let lane = Some(lane.to_string());
        let change = Some(Change::Pause(wire::PauseFor::default()));
        let control =
            wire::Control { queue: "mails".to_owned(), lane, change, ..wire::Control::default() };
        let _: wire::Controlled = raw.ask(Opcode::Control, &control, Opcode::Controlled);
    }

    contains_all(
        &fails(&broker, 1, &words("lane update new -q mails --rate 1/s")),
        &["1000 lanes", "`qwer-q lane resume`"],
    );
    for line in [
        "lane resume new -q mails",
        "lane update 5 -q mails --rate 1/s",
        "lane resume 6 -q mails",
        "lane pause new -q mails",
    ] {
        run_ok(&broker, &words(line));
    }
}

#[test]
fn lane_commands_accept_enum_names_and_normalize_integers() {
    let broker = Broker::start(&["--visibility-timeout", "1h"]);
    let mut raw = Raw::hello(broker.address);
    let run = |line: &str| run_ok(&broker, &words(line));
    register(
        &broker,
        "mails",
        "  enum Plan { NONE = 0; FREE = 1; PAID = 2; }\n  Plan plan = 2;\n  int32 shop = 3;\n",
        &[],
    );
    run("lane pause PAID -q mails");
    run("queue update mails --lane-by plan");
    run("lane resume PAID -q mails");
    assert_eq!(listed(&broker, "lane list mails --json"), json!([]));

    raw.publish_payloads("mails", &[b"\x10\x01", b"\x10\x01", b"\x10\x02", b""]);
    let mut lanes =
        || fetch(&mut raw, "sender", 9).into_iter().map(|message| message.lane).collect::<Vec<_>>();
    contains_all(&run("lane pause FREE -q mails"), &["`FREE` is lane 1"]);
    contains_all(&run("lane pause NONE -q mails"), &["unnamed lane"]);
    contains_all(
        &run("lane pause paid -q mails"),
        &["no new message has the lane `paid`", "NONE, FREE, PAID"],
    );
    assert_eq!(lanes(), ["2"]);

    run("lane update FREE -q mails -g sender --max-in-flight 1");
    run("lane resume FREE -q mails");
    assert_eq!(lanes(), ["1"]);
    run("lane resume 0 -q mails");
    assert_eq!(lanes(), [""]);

    run("queue update mails --lane-by shop");
    contains_all(&run("lane pause 007 -q mails"), &["is lane 7"]);
    contains_all(&run("lane pause acme -q mails"), &["give a number"]);
}
