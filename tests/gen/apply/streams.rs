//! Warnings about the groups of a stream: wider filters, a late `from`, new oneof members, and
//! groups that nobody reads.

use super::{apply, exits_with, queue};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::raw::Raw;

const EVENT: &str = "syntax = 'proto3'; package bank;
message Event { oneof kind { string opened = 1; Closed closed = 2; /* kinds */ } int64 cents = 9; }
message Closed { oneof reason { string fraud = 1; /* reasons */ } }";

/// A repository that declares the stream `accounts` with the group `mail`, which has these keys.
fn accounts(keys: &str) -> Project {
    let stream = queue("accounts", "bank.Event") + "mode = 'stream'\n";
    let project = Project::new(&format!("{stream}[[queue.group]]\nname = 'mail'\n{keys}\n"));
    project.write("event.proto", EVENT);
    project
}

fn filtered(filter: &str) -> Project {
    accounts(&format!("where = '{filter}'"))
}

#[test]
fn only_a_filter_that_may_select_skipped_events_names_the_seek() {
    let broker = Broker::start(&[]);
    apply(&broker, &filtered("has(opened) || cents > 5"), &[]);
    let seek = "qwer-q group seek accounts -g mail --from beginning";
    let warns =
        |filter| exits_with(4, &broker, &filtered(filter), &["apply", "--dry-run"]).contains(seek);
    assert!(!warns("none"));

    run_ok(&broker, &["publish", "accounts", r#"{"closed": {}}"#]);
    until("the filter has rejected the event", || warns("none"));
    for wider in ["has(opened) || has(closed)", "cents > 4", "!has(opened)"] {
        assert!(warns(wider), "{wider}");
    }
    for narrower in ["has(opened)", "cents > 6 || has(opened)", "has(opened) && cents == 1"] {
        assert!(!warns(narrower), "{narrower}");
    }

    let new_type = filtered("has(opened) || has(frozen)");
    new_type.edit("event.proto", "/* kinds */", "string frozen = 3;");
    assert!(!exits_with(4, &broker, &new_type, &["apply", "--dry-run"]).contains(seek));

    contains_all(&apply(&broker, &filtered("has(closed)"), &[]), &[seek]);
    run_ok(&broker, &words(seek)[1..]);
    contains_all(&run_ok(&broker, &words("consume accounts -g mail -n 1")), &["closed"]);
}

#[test]
fn from_is_reported_only_if_a_consumer_created_the_group() {
    let broker = Broker::start(&[]);
    let publish = || run_ok(&broker, &["publish", "accounts", r#"{"opened": "ada"}"#]);
    let project = accounts("from = 'end'");
    project.edit("qwerq.toml", "mode = 'stream'", "mode = 'stream'\ngroups = 'auto'");
    apply(&broker, &project, &[]);
    publish();
    assert!(!apply(&broker, &project, &[]).contains("warning"));

    run_ok(&broker, &words("consume accounts -g search -n 1"));
    run_ok(&broker, &words("group delete mail -q accounts --yes"));
    project.edit("qwerq.toml", "'mail'", "'search'");
    let seek = "qwer-q group seek accounts -g search --from end";
    contains_all(&exits_with(0, &broker, &project, &["apply", "--dry-run"]), &["no effect", seek]);
    run_ok(&broker, &words(seek)[1..]);
    publish();
    assert!(!apply(&broker, &project, &[]).contains("warning"));
}

#[test]
fn a_stream_keeps_dropping_its_oldest_events_while_a_backlog_would_stop_its_publishers() {
    let event = format!(r#"{{"opened": "{}"}}"#, "a".repeat(98));
    for limit in ["max_messages = 10", "max_bytes = 1000"] {
        let broker = Broker::start(&[]);
        let project = accounts("");
        let old_default = "on_full = 'drop-oldest'";
        project.edit("qwerq.toml", "'stream'", &format!("'stream'\n{limit}\n{old_default}"));
        apply(&broker, &project, &[]);
        run_ok(&broker, &words("group create debug -q accounts"));
        for _ in 0..12 {
            run_ok(&broker, &["publish", "accounts", &event]);
        }
        run_ok(&broker, &words("group seek accounts -g mail --from end --yes"));

        project.edit("qwerq.toml", old_default, "");
        for command in ["apply --check", "apply", "apply --prune"] {
            let refusal = exits_with(1, &broker, &project, &words(command));
            contains_all(&refusal, &["[stream-fills]", "the slowest group is debug"]);
        }
        run_ok(&broker, &["publish", "accounts", &event]);

        let by_hand = "queue update accounts --on-full drop-settled";
        let preview = run_ok(&broker, &words(&format!("{by_hand} --dry-run")));
        contains_all(&preview, &["100% of the limit", "debug"]);
        contains_all(&exits_with(2, &broker, &project, &words(by_hand)), &["debug", "--yes"]);

        run_ok(&broker, &words("group delete debug -q accounts --yes"));
        apply(&broker, &project, &[]);
        let options = Raw::hello(broker.address).info("accounts").options.unwrap();
        assert_eq!(options.on_full(), "drop-settled");
        run_ok(&broker, &["publish", "accounts", &event]);
    }
}

#[test]
fn the_switch_to_drop_settled_counts_exactly_the_events_that_would_fill_the_stream() {
    let large = format!(r#"{{"opened": "{}"}}"#, "a".repeat(900));
    let catch_up = "group seek accounts -g mail --from end --yes";
    let publish = |broker: &Broker, body: &str, flags: &[&str]| {
        run_ok(broker, &[&["publish", "accounts", body], flags].concat());
    };
    let small_after_large = |broker: &Broker| {
        publish(broker, &large, &[]);
        run_ok(broker, &words(catch_up));
        (0..9).for_each(|_| publish(broker, "{}", &[]));
    };
    let large_after_small = |broker: &Broker| {
        (0..9).for_each(|_| publish(broker, "{}", &[]));
        run_ok(broker, &words(catch_up));
        publish(broker, &large, &[]);
    };
    let replayed = |broker: &Broker| {
        publish(broker, &large, &[]);
        run_ok(broker, &words(catch_up));
        run_ok(broker, &words("group seek accounts -g mail --from beginning --yes"));
    };
    let delayed = |broker: &Broker| {
        (0..9).for_each(|_| publish(broker, "{}", &[]));
        publish(broker, &large, &["--delay", "1h"]);
    };

    for (fill, exit, is_named) in [
        (&small_after_large as &dyn Fn(&Broker), 0, false),
        (&large_after_small, 1, true),
        (&replayed, 0, false),
        (&delayed, 1, false),
    ] {
        let broker = Broker::start(&[]);
        let project = accounts("");
        project.edit(
            "qwerq.toml",
            "'stream'",
            "'stream'\nmax_bytes = 1000\non_full = 'drop-settled'",
        );
        apply(&broker, &project, &[]);
        project.edit("qwerq.toml", "drop-settled", "drop-oldest");
        apply(&broker, &project, &[]);
        fill(&broker);

        // Even a rollback must not stop the publishers.
        project.edit("qwerq.toml", "drop-oldest", "drop-settled");
        let said = exits_with(exit, &broker, &project, &["apply"]);
        assert_eq!(said.contains("[stream-fills]"), exit == 1, "{said}");
        assert_eq!(said.contains("the slowest group is mail"), is_named, "{said}");
    }
}

#[test]
fn the_suggested_flags_accept_the_breaks_of_all_streams() {
    let broker = Broker::start(&[]);
    let streams = |on_full: &str| {
        let table = |name| {
            let keys = format!("mode = 'stream'\nmax_messages = 1\non_full = '{on_full}'");
            format!("[[queue]]\nname = '{name}'\n{keys}\ngroup = [{{ name = 'mail' }}]\n")
        };
        Project::new(&(table("a") + &table("b")))
    };
    apply(&broker, &streams("drop-oldest"), &[]);
    for name in ["a", "b"] {
        run_ok(&broker, &["publish", name, "{}"]);
    }

    let flags = "--force a --force b";
    let project = streams("drop-settled");
    for command in ["apply", "apply --force a"] {
        contains_all(&exits_with(1, &broker, &project, &words(command)), &[&format!("`{flags}`")]);
    }
    apply(&broker, &project, &words(flags));
}

#[test]
fn a_group_that_leaves_the_file_is_reported_if_it_could_fill_the_stream() {
    for (on_full, could_fill) in [("drop-settled", true), ("drop-oldest", false)] {
        let broker = Broker::start(&[]);
        let search = "[[queue.group]]\nname = 'search'";
        let project = accounts(search);
        project.edit("qwerq.toml", "'stream'", &format!("'stream'\non_full = '{on_full}'"));
        apply(&broker, &project, &[]);

        project.edit("qwerq.toml", search, "");
        let said = apply(&broker, &project, &[]);
        assert_eq!(said.contains("group delete search -q accounts"), could_fill, "{said}");
    }
}

#[test]
fn limited_tokens_get_no_warning_or_denial_on_a_healthy_stream() {
    let broker = Broker::protected(&[]);
    let token = run_ok(&broker, &words("token create deploy --manage * --contract *"));
    let as_deployer = ["apply", "--auth-token", token.trim()];
    for keys in ["from = 'end'", "from = 'end'", "from = 'end'\nmax_in_flight = 5"] {
        let said = exits_with(0, &broker, &accounts(keys), &as_deployer);
        assert!(!said.contains("warning"), "{said}");
        run_ok(&broker, &["publish", "accounts", "{}"]);
    }

    let reader = run_ok(&broker, &words("token create reader --consume *"));
    run_ok(&broker, &["contract", "history", "accounts", "--auth-token", reader.trim()]);

    let trail = run_ok(&broker, &words("audit --json"));
    assert!(trail.lines().all(|record| record.contains(r#""outcome":"done""#)), "{trail}");
}

#[test]
fn a_new_oneof_member_is_reported_only_for_groups_that_can_receive_it() {
    let broker = Broker::start(&[]);
    apply(&broker, &accounts(""), &[]);
    let mut worker = Raw::hello(broker.address);
    worker.consume("accounts", "mail", 1);
    let check = words("contract check accounts -p event.proto -m Event");

    for (filter, oneof, is_reported) in [
        ("has(opened) || has(closed)", "/* kinds */", false),
        ("has(opened) && cents > 1", "/* kinds */", false),
        ("has(opened) || cents > 1", "/* kinds */", true),
        ("has(opened) || has(cents)", "/* kinds */", true),
        ("!has(opened)", "/* kinds */", true),
        ("has(closed)", "/* reasons */", true),
        ("has(closed.fraud)", "/* reasons */", false),
        ("has(opened)", "/* reasons */", false),
    ] {
        let project = filtered(filter);
        exits_with(0, &broker, &project, &["apply"]);
        project.edit("event.proto", oneof, "string frozen = 3;");
        for (exit, command) in [(0, &check), (4, &words("apply --dry-run"))] {
            let said = exits_with(exit, &broker, &project, command);
            assert_eq!(said.contains("oneof-member-added"), is_reported, "{filter}: {said}");
        }
    }

    // If the same run changes the filter, the new one counts.
    for (old, new, is_reported) in
        [("has(opened)", "has(frozen)", true), ("none", "has(opened)", false)]
    {
        exits_with(0, &broker, &filtered(old), &["apply"]);
        let project = filtered(new);
        project.edit("event.proto", "/* kinds */", "string frozen = 3;");
        let said = exits_with(4, &broker, &project, &["apply", "--dry-run"]);
        assert_eq!(said.contains("cannot read"), is_reported, "{said}");
    }
}
