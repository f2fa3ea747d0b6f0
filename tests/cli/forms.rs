//! Text with a byte order mark, in UTF-16 or with Windows line endings is read like plain UTF-8.

use std::fs;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, data, fails, json_lines, run_ok, stderr};
use serde_json::json;

/// Returns the text as Notepad, Excel and PowerShell would save it.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    vec![text.into(), windows.into(), marked.clone().into(), utf16(&marked)]
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn with_bytes(broker: &Broker, args: &[&str], input: &[u8]) -> Output {
    let mut command = broker.command(args);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    // The command may stop reading early. The caller checks its error.
    let _ = child.stdin.take().expect("stdin is piped").write_all(input);
    child.finish()
}

#[test]
fn stdin_lines_publish_the_same_messages_in_every_encoding() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["schema", "register", "orders", "-p", &data("order.proto"), "-m", "t.Order"]);
    for (queue, member) in [("orders", "body"), ("plain", "payload_text")] {
        for input in forms("{\"id\": \"Käse\"}\n{\"id\": \"b\"}\n") {
            for atomic in [&[][..], &["--atomic"]] {
                let published =
                    with_bytes(&broker, &[&["publish", queue], atomic].concat(), &input);
                assert_eq!(
                    (published.status.code(), stderr(&published).as_str()),
                    (Some(0), ""),
                    "{queue}: {input:?}"
                );

                let messages = json_lines(&broker, &["consume", queue, "-n", "2"]);
                let bodies = if queue == "orders" {
                    [json!({"id": "Käse"}), json!({"id": "b"})]
                } else {
                    [json!("{\"id\": \"Käse\"}"), json!("{\"id\": \"b\"}")]
                };
                assert_eq!(
                    [&messages[0][member], &messages[1][member]],
                    [&bodies[0], &bodies[1]],
                    "{input:?}"
                );
            }
        }
    }
}

#[test]
fn invalid_utf_8_is_reported_with_its_line_and_a_remedy() {
    let broker = Broker::start(&[]);
    let refused = with_bytes(&broker, &["publish", "plain"], b"one\nK\xe4se\nthree\n");
    assert_eq!(refused.status.code(), Some(1));
    contains_all(
        &stderr(&refused),
        &[
            "error: line 2: it is not UTF-8 (byte 0xe4 at position 2",
            "save it as UTF-8",
            "1 of 3 messages",
        ],
    );
}

#[test]
fn an_oversized_line_is_refused_and_the_next_line_is_published() {
    let broker = Broker::start(&[]);
    let input = ["x".repeat(17 << 20).as_str(), "short"].join("\n");
    let refused = with_bytes(&broker, &["publish", "plain"], input.as_bytes());
    assert_eq!(refused.status.code(), Some(1));
    contains_all(
        &stderr(&refused),
        &["error: line 1: it is longer than 16320KiB", "1 of 2 messages"],
    );
    assert_eq!(json_lines(&broker, &["peek", "plain"])[0]["payload_text"], "short");
}

#[test]
fn settings_and_token_files_are_read_in_every_encoding() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let write = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).expect("the folder is ours");
        path.display().to_string()
    };
    for (settings, token) in
        forms("max_deliveries = 7\nmax_messages = 8\n").into_iter().zip(forms("s3cret\n"))
    {
        let broker = Broker::start(&[
            "--config",
            &write("qwerq.toml", &settings),
            "--auth-token-file",
            &write("token", &token),
        ]);
        run_ok(&broker, &["queue", "create", "q", "--auth-token", "s3cret"]);
        // The value that `$(cat token)` would produce.
        let variable = String::from_utf8(token).unwrap_or_else(|_| "s3cret".to_owned());
        let mut info = broker.command(&["queue", "info", "q"]);
        info.env("QWERQ_AUTH_TOKEN", variable.trim_end_matches('\n'));
        contains_all(&String::from_utf8_lossy(&info.finish().stdout), &["max_deliveries", "7"]);
    }
}

#[test]
fn a_proto_file_and_its_import_are_read_in_every_encoding() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("order.proto").display().to_string();
    let order = "syntax = 'proto3';\nimport 'line.proto';\nmessage Order { Line line = 1; }\n";
    let line = "syntax = 'proto3';\nmessage Line { string sku = 1 [json_name = 'Käse']; }\n";
    for (number, (order, line)) in forms(order).into_iter().zip(forms(line)).enumerate() {
        fs::write(&path, order).expect("the folder is ours");
        fs::write(folder.path().join("line.proto"), line).expect("the folder is ours");

        let queue = format!("q{number}");
        run_ok(&broker, &["contract", "register", &queue, "-p", &path, "-m", "Order"]);
        run_ok(&broker, &["publish", &queue, "--body", r#"{"line": {"sku": "a"}}"#]);
        let messages = json_lines(&broker, &["peek", &queue]);
        assert_eq!(messages[0]["body"], json!({"line": {"Käse": "a"}}));
    }
}

#[test]
fn utf_16_without_its_mark_is_neither_published_nor_taken_for_a_token() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "plain"]);
    let refused = with_bytes(&broker, &["publish", "plain"], &utf16("one\r\ntwo\r\n"));
    assert_eq!(refused.status.code(), Some(1));
    contains_all(&stderr(&refused), &["UTF-16 without a byte order mark", "save it as UTF-8"]);
    assert!(json_lines(&broker, &["peek", "plain"]).is_empty());

    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::write(folder.path().join("token"), utf16("s3cret")).expect("the folder is ours");
    let serve = ["serve", "--data-dir", "data", "--auth-token-file", "token"];
    let refused = Command::new(binary()).current_dir(&folder).args(serve).finish();
    assert_eq!(refused.status.code(), Some(2));
    contains_all(&stderr(&refused), &["UTF-16 with a byte order mark"]);
}

#[test]
fn a_repeated_error_is_printed_once_with_its_line_ranges() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["schema", "register", "orders", "-p", &data("order.proto"), "-m", "t.Order"]);
    let lines = "{\"idd\": 1}\n".repeat(500) + "{\"id\": \"a\"}\n" + &"{\"idd\": 1}\n".repeat(500);
    let refused = with_bytes(&broker, &["publish", "orders", "--atomic"], lines.as_bytes());
    let said = stderr(&refused);
    contains_all(
        &said,
        &[
            "error: line 1: not a t.Order",
            "error: lines 2 to 500, lines 502 to 1001: the same as line 1",
            "none of 1001",
        ],
    );
    assert!(said.lines().count() < 8, "{said}");

    let refused = with_bytes(&broker, &["publish", "orders"], lines.as_bytes());
    let said = stderr(&refused);
    contains_all(
        &said,
        &[
            "error: line 10: not a t.Order",
            "error: lines 11 to 500, lines 502 to 1001: the same as line 1",
            "1000 of 1001",
        ],
    );
    assert!(!said.contains("line 12:"), "{said}");
}

#[test]
fn a_malformed_address_gets_a_corrected_suggestion() {
    let broker = Broker::start(&[]);
    let port = broker.address.port().to_string();
    for (given, write) in [
        (port.clone(), format!("write localhost:{port}")),
        (format!("http://{}", broker.address), format!("write {}", broker.address)),
    ] {
        contains_all(&fails(&broker, 2, &["queue", "list", "-b", &given]), &[&given, &write]);
        let by_variable =
            Command::new(binary()).args(["queue", "list"]).env("QWERQ_BROKER", &given).finish();
        assert_eq!(by_variable.status.code(), Some(2));
        contains_all(&stderr(&by_variable), &[&write, "(from QWERQ_BROKER)"]);
    }

    let of_http = fails(&broker, 1, &["queue", "list", "-b", &broker.http.to_string()]);
    contains_all(
        &of_http,
        &[
            "is not a QWER-Q broker",
            "is an HTTP port",
            "next: check the address",
            "port 9877 is for HTTP",
        ],
    );
}

#[test]
fn health_prefers_the_bind_variable_over_the_broker_variable() {
    let broker = Broker::start(&["--bind", "127.0.0.3"]);
    let port = broker.http.port().to_string();
    let health = |variables: &[(&str, &str)]| {
        let mut command = Command::new(binary());
        command
            .arg("health")
            .env_remove("QWERQ_BROKER")
            .env("QWERQ_METRICS_PORT", &port)
            .envs(variables.iter().copied());
        command.finish().status.code()
    };
    assert_eq!(health(&[("QWERQ_BIND", "127.0.0.3"), ("QWERQ_BROKER", "127.0.0.1:1")]), Some(0));
    assert_eq!(health(&[("QWERQ_BROKER", "127.0.0.3:1")]), Some(0));
    assert_eq!(
        health(&[("QWERQ_BIND", "0.0.0.0"), ("QWERQ_BROKER", "127.0.0.3:1")]),
        Some(1),
        "a container asks its own broker"
    );
    for wrong in [
        ("QWERQ_BROKER", "http://127.0.0.3:1"),
        ("QWERQ_METRICS_PORT", "many"),
        ("QWERQ_CONFIG", "/no/such/file"),
    ] {
        assert_eq!(health(&[wrong]), Some(1), "{wrong:?}: a health check answers 0 or 1");
    }
}
