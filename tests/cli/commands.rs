//! Output, exit codes and errors of the real binary against a real broker.
//!
//! These tests cover what a person or a script sees. The broker's rules are tested elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{
    contains_all, data, fails, json_lines, payload, run_ok, stderr, stdout, with_stdin,
};
use crate::support::patience::{TimeoutReader, next, until};
use crate::support::raw::Raw;
use crate::support::signal::signal;
use qwerq_proto::{Frame, Opcode, wire};
use rustix::process::Signal;
use serde_json::{Value, json};

fn terminate(child: &Child) {
    signal(child, Signal::TERM);
}

#[test]
fn payloads_from_flags_files_and_stdin_arrive_unchanged() {
    let broker = Broker::start(&[]);
    let file = broker.data().with_file_name("payload.bin");
    fs::write(&file, [0, 1, 0xff]).expect("the directory is ours");
    let said = run_ok(
        &broker,
        &[
            "publish",
            "-q",
            "plain",
            "--body",
            "{not json",
            "-H",
            "source=shop",
            "-H",
            "eq=a=b",
            "--key",
            "k-7",
        ],
    );
    contains_all(&said, &["published ", "position 0", "fsync"]);
    run_ok(&broker, &["publish", "-q", "plain", "--hex", "00ff"]);
    let receipt = json_lines(&broker, &["publish", "-q", "plain", "--hex", "", "--json"]).remove(0);
    assert_eq!(
        (&receipt["seq"], &receipt["duplicate"], &receipt["durability"]),
        (&json!(2), &json!(false), &json!("fsync"))
    );

    run_ok(&broker, &["publish", "-q", "plain", "--raw", &file.display().to_string()]);
    let lines = with_stdin(&broker, &["publish", "-q", "plain"], "one\n\ntwo\n");
    assert_eq!((lines.status.code(), stdout(&lines).as_str()), (Some(0), "published 2 messages\n"));

    let messages = json_lines(&broker, &["consume", "-q", "plain", "-n", "6"]);
    let payloads: Vec<_> = messages.iter().map(payload).collect();
    assert_eq!(payloads, [b"{not json".as_slice(), &[0, 0xff], b"", &[0, 1, 0xff], b"one", b"two"]);
    let first = &messages[0];
    assert_eq!(
        (&first["seq"], &first["queue"], &first["attempt"]),
        (&json!(0), &json!("plain"), &json!(1))
    );
    assert_eq!(
        (&first["headers"], &first["ordering_key"]),
        (&json!({"source": "shop", "eq": "a=b"}), &json!("k-7"))
    );
    assert_eq!(messages[2]["id"], receipt["id"]);
    assert!(
        first["published_at"]
            .as_str()
            .is_some_and(|time| time.starts_with("20") && time.ends_with('Z')),
        "{first}"
    );
    assert_eq!(
        run_ok(&broker, &["consume", "-q", "plain", "--wait", "1ms", "--ack"]),
        "",
        "all were acknowledged; none is not an error"
    );
}

#[test]
fn a_call_to_a_mistyped_queue_suggests_the_similar_name() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "pricing"]);
    for (queue, said) in [("pricng", Some("did you mean pricing?")), ("pricing", None)] {
        let refused = stderr(&broker.run(&["call", queue, "x"]));
        assert!(
            refused.contains("nobody serves") && refused.contains("did you mean") == said.is_some(),
            "{refused}"
        );
        assert!(said.is_none_or(|said| refused.contains(said)), "{refused}");
    }
}

#[test]
fn a_flag_without_effect_prints_a_warning() {
    let broker = Broker::start(&[]);
    for (args, said) in [
        (&["queue", "create", "jobs", "--max-age", "1h"][..], "--message-ttl"),
        (&["queue", "update", "jobs", "--max-age", "2h"], "--message-ttl"),
        (&["publish", "jobs", "x", "--idempotency-key", ""], "--idempotency-key is empty"),
        (&["publish", "jobs", "x", "--key", ""], "--key is empty"),
        (&["queue", "create", "log", "--mode", "stream", "--max-age", "1h"], ""),
    ] {
        let output = broker.run(args);
        assert!(output.status.success(), "{args:?}: {}", stderr(&output));
        assert!(
            stderr(&output).contains(said) && said.is_empty() == stderr(&output).is_empty(),
            "{args:?}: {}",
            stderr(&output)
        );
    }
}

#[test]
fn a_queue_with_a_contract_accepts_and_prints_json_bodies() {
    let broker = Broker::start(&[]);
    let said = run_ok(
        &broker,
        &["schema", "register", "-q", "orders", "-p", &data("order.proto"), "-m", "t.Order"],
    );
    assert_eq!(said, "orders: t.Order is version 1 (new)\n");

    let again = run_ok(
        &broker,
        &["schema", "register", "-q", "orders", "-p", &data("order.proto"), "-m", "t.Order"],
    );
    assert_eq!(again, "orders: t.Order is version 1 (known before, now active)\n");

    contains_all(&run_ok(&broker, &["schema", "list"]), &["QUEUE", "orders", "t.Order", "active"]);
    let listed = json_lines(&broker, &["schema", "list", "--json"]);
    assert_eq!(
        (listed.len(), &listed[0]["queue"], &listed[0]["version"]),
        (1, &json!("orders"), &json!(1))
    );
    assert_eq!(
        run_ok(&broker, &["schema", "get", "-q", "orders"]),
        fs::read_to_string(data("order.proto")).expect("it is there")
    );

    let schema =
        json_lines(&broker, &["schema", "get", "-q", "orders", "--format", "json"]).remove(0);
    assert_eq!(schema["fingerprint"], listed[0]["fingerprint"]);
    contains_all(
        &fails(&broker, 1, &["schema", "get", "-q", "nothing"]),
        &["queue-not-found", "`qwer-q queue list`"],
    );
    let wrong = fails(
        &broker,
        1,
        &["schema", "register", "-q", "orders", "-p", &data("order.proto"), "-m", "t.Oder"],
    );
    contains_all(&wrong, &["no message `t.Oder`", "t.Order"]);

    run_ok(
        &broker,
        &[
            "publish",
            "-q",
            "orders",
            "--body",
            r#"{"id": "o-1", "qty": 2, "lines": {"a": {"sku": "s"}}}"#,
        ],
    );
    let message = json_lines(&broker, &["consume", "-q", "orders", "-n", "1"]).remove(0);
    assert_eq!(message["body"], json!({"id": "o-1", "qty": 2, "lines": {"a": {"sku": "s"}}}));
    assert_eq!(message.get("payload_base64"), None);
}

#[test]
fn a_refused_line_is_explained_and_the_other_lines_are_published() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &["schema", "register", "-q", "legacy", "-p", &data("legacy.proto"), "-m", "t2.R"],
    );
    let said = fails(&broker, 1, &["publish", "-q", "legacy", "--hex", "0a0161 1202 0801"]);
    contains_all(
        &said,
        &[
            "error: schema-violation: ",
            "path: sub.id\n",
            "offset: 5\n",
            "version: 1\n",
            "next: correct the payload",
        ],
    );
    contains_all(&said, &["`qwer-q contract get -q legacy`"]);

    // The second line is not a `t2.R`. The third lacks a required field, which only the broker
    // detects.
    let input = "{\"id\": \"a\"}\n{\"idd\": \"b\"}\n{\"nums\": [1]}\n{\"id\": \"d\"}\n";
    let output = with_stdin(&broker, &["publish", "-q", "legacy"], input);
    assert_eq!(
        (output.status.code(), stdout(&output).as_str()),
        (Some(1), "published 2 messages\n")
    );

    let said = stderr(&output);
    contains_all(
        &said,
        &[
            "error: line 2: not a t2.R: ",
            "idd: t2.R has no such field",
            "error: line 3: schema-violation: ",
            "path: id\n",
            "offset: 2\n",
        ],
    );
    contains_all(
        &said,
        &["next: correct the payload", "error: 2 of 4 messages were not published"],
    );
    let bodies: Vec<_> = json_lines(&broker, &["consume", "-q", "legacy", "-n", "2"])
        .into_iter()
        .map(|line| line["body"]["id"].clone())
        .collect();
    assert_eq!(bodies, ["a", "d"]);
}

#[test]
fn queues_are_created_listed_and_deleted() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &["queue", "create", "jobs", "--max-deliveries", "9", "--visibility-timeout", "2m"],
    );
    run_ok(
        &broker,
        &["queue", "create", "jobs", "--max-deliveries", "9", "--visibility-timeout", "2m"],
    );
    contains_all(
        &fails(&broker, 1, &["queue", "create", "jobs", "--max-deliveries", "8"]),
        &["queue-exists", "`qwer-q queue info jobs`"],
    );
    run_ok(&broker, &["publish", "-q", "jobs", "--body", "x"]);
    contains_all(&run_ok(&broker, &["queue", "list"]), &["QUEUE", "BACKLOG", "jobs"]);
    let listed = json_lines(&broker, &["queue", "list", "--json"]);
    assert_eq!(
        (listed.len(), &listed[0]["name"], &listed[0]["depth"]),
        (1, &json!("jobs"), &json!(1))
    );

    contains_all(&run_ok(&broker, &["queue", "info", "jobs"]), &["backlog", "max_deliveries", "9"]);
    assert_eq!(
        json_lines(&broker, &["queue", "info", "jobs", "--json"])[0]["options"]["max_deliveries"],
        9
    );

    run_ok(&broker, &["queue", "delete", "jobs", "--yes"]);
    contains_all(
        &fails(&broker, 1, &["queue", "info", "jobs"]),
        &["queue-not-found", "jobs", "qwer-q queue create jobs"],
    );
    assert_eq!(json_lines(&broker, &["queue", "list", "--json"]), Vec::<Value>::new());
}

#[test]
fn usage_errors_exit_with_2_before_connecting() {
    let nowhere = ["-b", "127.0.0.1:1"];
    for (args, part) in [
        (&["publish"][..], "--queue"),
        (&["publish", "-q", "../etc", "--body", "x"], "a name must be 1 to 251"),
        (&["publish", "-q", "a", "--body", "x", "--hex", "00"], "cannot be used with"),
        (&["publish", "-q", "a", "--hex", "0"], "each byte as two hexadecimal digits"),
        (&["publish", "-q", "a", "-H", "no-value"], "NAME=VALUE"),
        (&["consume", "-q", "a", "--wait", "soon"], "soon"),
        (&["consume", "-q", "a", "-n", "-1"], "-1"),
        (&["queue", "create", "a", "--max-deliveries", "many"], "many"),
        (&["queue", "info"], "QUEUE"),
        (&["schema", "register", "-q", "a"], "--proto"),
        (&["send"], "send"),
    ] {
        let mut command = Command::new(binary());
        command.args(args).env_remove("QWERQ_AUTH_TOKEN");
        let output =
            if args[0] == "send" { command.finish() } else { command.args(nowhere).finish() };
        assert_eq!(
            (output.status.code(), stdout(&output).as_str()),
            (Some(2), ""),
            "{args:?}: {}",
            stderr(&output)
        );
        contains_all(&stderr(&output), &[part]);
    }
}

#[test]
fn an_unreachable_broker_exits_with_3_and_names_the_address() {
    let free = TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a free port")
        .to_string();
    for command in [
        &["publish", "-q", "a", "--body", "x"][..],
        &["consume", "-q", "a"],
        &["peek", "-q", "a"],
        &["queue", "list"],
        &["queue", "delete", "a", "--yes"],
        &["group", "list", "-q", "a"],
        &["dlq", "list", "-q", "a"],
        &["schema", "list"],
    ] {
        let output = Command::new(binary())
            .args(command)
            .args(["-b", &free])
            .env_remove("QWERQ_AUTH_TOKEN")
            .finish();
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(3), ""), "{command:?}");
        contains_all(
            &stderr(&output),
            &[
                &format!("cannot reach a broker at {free}"),
                "tried: ",
                "refused",
                "next: ",
                "qwer-q serve",
            ],
        );
    }
}

#[test]
fn a_node_that_waits_for_its_cluster_is_live_and_not_ready() {
    let node = Broker::start(&["--cluster-node-id", "2", "--cluster-bind", "127.0.0.1:0"]);
    let address = node.http.to_string();
    assert!(fails(&node, 1, &["health", "--address", &address]).contains("/readyz says 503"));
    assert_eq!(run_ok(&node, &["health", "--live", "--address", &address]), "live\n");
}

#[test]
fn an_auth_token_is_required_for_commands_but_not_for_health() {
    let broker = Broker::start(&["--auth-token", "secret"]);
    contains_all(
        &fails(&broker, 1, &["queue", "list"]),
        &["unauthorized", "next: ", "--auth-token"],
    );
    assert_eq!(
        json_lines(&broker, &["queue", "list", "--json", "--auth-token", "secret"]),
        Vec::<Value>::new()
    );
    assert_eq!(run_ok(&broker, &["health", "--address", &broker.http.to_string()]), "ready\n");
    let nobody = fails(&broker, 1, &["health", "--address", "127.0.0.1:1"]);
    contains_all(&nobody, &["no answer from http://127.0.0.1:1/readyz", "next: "]);
}

#[test]
fn shell_completions_and_man_pages_are_generated() {
    let run = |args: &[&str]| {
        let output = Command::new(binary()).args(args).finish();
        assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""), "{args:?}");
        stdout(&output)
    };
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        contains_all(&run(&["completions", shell]), &["redrive", "visibility-timeout"]);
    }

    contains_all(&run(&["man"]), &[".TH qwer-q 1", "message queue", "Examples:"]);
    contains_all(
        &run(&["man", "queue", "create"]),
        &[".TH qwer-q-queue-create 1", "visibility", "Examples:"],
    );
    let directory = tempfile::tempdir().expect("a temporary directory");
    let folder = directory.path().join("man1");
    let said = run(&["man", "--out", &folder.display().to_string()]);
    let pages: BTreeSet<_> = fs::read_dir(&folder)
        .expect("it was made")
        .map(|page| page.expect("an entry").file_name())
        .collect();
    assert_eq!(said, format!("wrote {} pages to {}\n", pages.len(), folder.display()));
    for page in ["qwer-q.1", "qwer-q-serve.1", "qwer-q-dlq-redrive.1", "qwer-q-gen-verify.1"] {
        assert!(pages.contains(std::ffi::OsStr::new(page)), "{page}: {pages:?}");
    }
}

#[test]
fn a_mistyped_command_or_flag_gets_a_suggestion() {
    for (args, meant) in [
        (&["pubish"][..], "'publish'"),
        (&["queue", "lst"], "'list'"),
        (&["publish", "-q", "a", "--boddy", "x"], "'--body'"),
        (&["man", "queue", "crate"], "`qwer-q queue --help`"),
    ] {
        let output = Command::new(binary()).args(args).finish();
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(2), ""), "{args:?}");
        contains_all(&stderr(&output), &[meant]);
    }
}

#[test]
fn a_closed_pipe_is_not_an_error() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "-q", "piped", "--body", "x"]);
    for args in [&["consume", "-q", "piped", "--ack"][..], &["queue", "list"]] {
        let mut child = broker
            .command(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        // Read one line and close the pipe, like `| head -1`.
        let mut line = String::new();
        let stdout = TimeoutReader::new(
            "the command says a line",
            child.stdout.take().expect("stdout is piped"),
        );
        BufReader::new(stdout).read_line(&mut line).expect("text");
        assert_ne!(line, "");
        let output = child.finish();
        assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""), "{args:?}");
    }
}

#[test]
fn a_second_broker_on_the_same_directory_is_refused_and_an_injected_port_only_warned_about() {
    let broker = Broker::start(&[]);
    let directory = broker.data().display().to_string();
    let second = Command::new(binary())
        .args(["serve", "--metrics-port", "0", "--data-dir", &directory, "--config"])
        .arg(settings_file(&broker, "port = 0\n"))
        .env("QWERQ_PORT", "tcp://10.0.0.1:9876")
        .finish();
    assert_eq!((second.status.code(), stdout(&second).as_str()), (Some(1), ""));
    contains_all(&stderr(&second), &["error: ", &directory, &broker.pid().to_string()]);
    contains_all(&stderr(&second), &["WARN", "QWERQ_PORT starts with tcp://"]);
    run_ok(&broker, &["publish", "-q", "still", "--body", "x"]);
}

#[test]
fn the_log_names_the_data_directory_and_two_different_ones_are_refused() {
    let broker = Broker::start(&[]);
    // The directory is in use, so this broker exits after it has logged its settings.
    let serve = |settings: &str| {
        Command::new(binary())
            .args(["serve", "--port", "0", "--metrics-port", "0", "--config"])
            .arg(settings_file(&broker, settings))
            .env("QWERQ_DATA_DIR", broker.data())
            .env_remove("RUST_LOG")
            .finish()
    };
    let in_use = format!("using the data directory path={}", broker.data().display());
    contains_all(&stderr(&serve("")), &[&in_use]);

    let refused = serve("data_dir = 'mounted'\n");
    assert_eq!(refused.status.code(), Some(2));
    contains_all(&stderr(&refused), &["`data_dir` in ", "is mounted", "QWERQ_DATA_DIR is "]);
}

#[test]
fn the_backlog_of_a_stream_is_that_of_its_slowest_group() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "events", "--mode", "stream"]);
    for group in ["fast", "slow"] {
        run_ok(&broker, &["group", "create", group, "-q", "events"]);
    }
    with_stdin(&broker, &["publish", "events"], "a\nb\nc\nd\ne\n");
    run_ok(&broker, &["consume", "events", "-g", "fast", "-n", "5"]);
    run_ok(&broker, &["consume", "events", "-g", "slow", "-n", "3"]);

    let words =
        |args: &[&str]| run_ok(&broker, args).split_whitespace().collect::<Vec<_>>().join(" ");
    let list = words(&["queue", "list"]);
    assert!(list.contains("STORED events stream 2 ") && list.ends_with(" 5"), "{list}");
    contains_all(&words(&["queue", "info", "events"]), &["backlog 2 stored 5 "]);
    assert_eq!(json_lines(&broker, &["queue", "list", "--json"])[0]["depth"], 5);
}

fn settings_file(broker: &Broker, text: &str) -> std::path::PathBuf {
    let file = broker.data().with_file_name("qwerq.toml");
    fs::write(&file, text).expect("the directory is ours");
    file
}

#[test]
fn flags_win_over_variables_and_variables_over_the_file() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("qwerq.toml");
    fs::write(&file, "max_deliveries = 7\nmax_messages = 7\nvisibility_timeout = '7s'\n")
        .expect("the directory is ours");
    let file = file.display().to_string();
    let environment = [
        ("QWERQ_CONFIG", file.as_str()),
        ("QWERQ_MAX_MESSAGES", "8"),
        ("QWERQ_VISIBILITY_TIMEOUT", "8s"),
    ];
    let broker = Broker::start_with(&["--visibility-timeout", "9s"], &environment);
    run_ok(&broker, &["queue", "create", "q"]);
    let options = json_lines(&broker, &["queue", "info", "q", "--json"])[0]["options"].clone();
    assert_eq!(
        (&options["max_deliveries"], &options["max_messages"]),
        (&json!(7), &json!(8)),
        "{options}"
    );
    assert_eq!(options["visibility_timeout_ms"], 9_000, "{options}");

    fs::write(&file, "prot = 1\n").expect("the directory is ours");
    for (arguments, variable, parts) in [
        (&["serve", "--config", &file][..], ("QWERQ_BIND", ""), ["`prot`", "max_deliveries"]),
        (&["serve"], ("QWERQ_BIND", "example.org"), ["QWERQ_BIND", "example.org"]),
        (&["serve", "--durability", "sync"], ("QWERQ_BIND", ""), ["--durability", "fsync"]),
    ] {
        let output = Command::new(binary()).args(arguments).env(variable.0, variable.1).finish();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", stderr(&output));
        contains_all(&stderr(&output), &parts);
    }
}

#[test]
fn sigterm_exits_with_0_and_loses_no_acknowledged_message() {
    let mut broker = Broker::start(&[]);
    let address = broker.address;
    let (first, begun) = mpsc::channel();
    let publisher = std::thread::spawn(move || {
        let mut raw = Raw::hello(address);
        let mut acknowledged = BTreeSet::new();
        for number in 0_u64.. {
            let item = wire::PublishItem {
                payload: number.to_be_bytes().to_vec().into(),
                ..wire::PublishItem::default()
            };
            let mut bytes = Vec::new();
            let publish = wire::Publish {
                queue: "q".to_owned(),
                items: vec![item],
                ..wire::Publish::default()
            };
            qwerq_proto::encode_frame(&mut bytes, Opcode::Publish, None, &publish);
            if !raw.write(&bytes) {
                break;
            }

            match answer(&mut raw) {
                Some(ack) if ack.results[0].error.is_none() => acknowledged.insert(number),
                _ => break,
            };
            // The main thread stops receiving after the first acknowledgements.
            let _ = first.send(number);
        }
        acknowledged
    });
    while next("publishes are acknowledged", &begun).expect("the publisher goes on") < 20 {}
    assert_eq!(broker.terminate().code(), Some(0));

    let acknowledged = publisher.join().expect("the publisher ends with the connection");
    broker.restart();
    let count = json_lines(&broker, &["queue", "info", "q", "--json"])[0]["depth"].to_string();
    let kept: BTreeSet<_> = json_lines(&broker, &["consume", "-q", "q", "-n", &count])
        .iter()
        .map(|message| u64::from_be_bytes(payload(message).try_into().expect("eight bytes")))
        .collect();
    assert!(acknowledged.is_subset(&kept), "lost: {:?}", acknowledged.difference(&kept));
    assert!(acknowledged.len() > 20);
}

/// Returns the next PUBLISH_ACK, or `None` if the broker refuses or has disconnected. Skips other
/// frames, such as the announcement of a shutdown.
fn answer(raw: &mut Raw) -> Option<wire::PublishAck> {
    loop {
        let Frame { opcode, payload, .. } = raw.next()?;
        match Opcode::from_u8(opcode) {
            Some(Opcode::PublishAck) => {
                return Some(prost::Message::decode(payload).expect("a PUBLISH_ACK"));
            }
            Some(Opcode::Error) => return None,
            _ => {}
        }
    }
}

#[test]
fn an_empty_directory_is_small_and_a_message_survives_a_kill() {
    fn files_bytes(folder: &Path) -> u64 {
        let entries = fs::read_dir(folder)
            .expect("the directory is there")
            .map(|entry| entry.expect("it can be listed").path());
        entries
            .map(|path| {
                if path.is_dir() {
                    files_bytes(&path)
                } else {
                    path.metadata().map_or(0, |file| file.len())
                }
            })
            .sum()
    }
    let mut broker = Broker::start(&[]);
    let bytes = files_bytes(broker.data())
        - broker.data().join("reserve").metadata().expect("the reserve is there").len();
    assert!(bytes <= 32 << 20, "{bytes} bytes of files besides the reserve");

    let receipt =
        json_lines(&broker, &["publish", "-q", "kept", "--body", "still here", "--json"]).remove(0);
    broker.kill();
    broker.restart();
    let message = json_lines(&broker, &["consume", "-q", "kept", "-n", "1"]).remove(0);
    assert_eq!(
        (&message["id"], payload(&message).as_slice()),
        (&receipt["id"], b"still here".as_slice())
    );
}

#[test]
fn each_of_two_groups_receives_every_message_once() {
    const MESSAGES: usize = 40;
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders"]);
    let (sender, lines) = mpsc::channel();
    let mut consumers = Vec::new();
    for group in ["billing", "billing", "mail", "mail"] {
        let mut child = broker
            .command(&["consume", "-q", "orders", "-g", group, "--ack"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let sender = sender.clone();
        let reader = std::thread::spawn(move || {
            for line in output.lines() {
                let message: Value = serde_json::from_str(&line.expect("text")).expect("JSON");
                sender
                    .send((group, message["seq"].as_u64().expect("a number")))
                    .expect("the test listens");
            }
        });
        consumers.push((child, reader));
    }

    // A new group gets older messages only if no other group has settled them, so wait for both
    // groups before publishing.
    let consumers_of = |info: &Value| -> Option<u64> {
        let groups = info["groups"].as_array()?;
        groups.iter().map(|group| group["consumers"].as_u64()).sum()
    };
    until("four consume", || {
        consumers_of(&json_lines(&broker, &["queue", "info", "orders", "--json"])[0]) == Some(4)
    });
    let input: String = (0..MESSAGES).map(|number| format!("order {number}\n")).collect();
    assert_eq!(with_stdin(&broker, &["publish", "-q", "orders"], &input).status.code(), Some(0));

    let mut seen: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    for _ in 0..2 * MESSAGES {
        let (group, seq) =
            next("every group has every message", &lines).expect("the consumers go on");
        assert!(seen.entry(group).or_default().insert(seq), "{group} saw {seq} twice");
    }

    assert!(seen.len() == 2 && seen.values().all(|seqs| seqs.len() == MESSAGES), "{seen:?}");
    for (mut child, reader) in consumers {
        terminate(&child);
        assert_eq!(child.finish().status.code(), Some(0), "an interrupt is a way to end");
        reader.join().expect("lines of JSON");
    }
}
