//! `qwer-q token`: an admin enables authentication on an open broker, and grants each service the
//! permissions that it needs.

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, run_ok, stderr, stdout};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;
use serde_json::Value;

/// Runs a command with a token. Returns its exit code, stdout and stderr.
fn run(broker: &Broker, secret: &str, args: &[&str]) -> (i32, String, String) {
    let output = broker.command(args).env("QWERQ_AUTH_TOKEN", secret).finish();
    (output.status.code().expect("it ends by itself"), stdout(&output), stderr(&output))
}

#[track_caller]
fn succeeds(broker: &Broker, secret: &str, args: &[&str]) -> String {
    let (code, out, err) = run(broker, secret, args);
    assert_eq!((code, err.as_str()), (0, ""), "{args:?}");
    out
}

#[track_caller]
fn refused(broker: &Broker, secret: &str, args: &[&str], parts: &[&str]) {
    let (code, out, err) = run(broker, secret, args);
    assert_eq!((code, out.as_str()), (1, ""), "{args:?}: {err}");
    contains_all(&err, parts);
}

#[test]
fn the_first_token_enables_authentication_and_later_ones_limit_each_service() {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "orders", "before"]);
    let mut without = Raw::hello(broker.address);
    contains_all(
        &fails(&broker, 2, &["token", "create", "billing"]),
        &["would have no permissions", "--consume orders"],
    );
    contains_all(
        &fails(&broker, 1, &["token", "create", "billing", "--consume", "orders"]),
        &["the first token", "must be an admin token"],
    );

    // The command needs confirmation, and there is no terminal.
    contains_all(
        &fails(&broker, 2, &["token", "create", "ops", "--admin"]),
        &["refuse all clients without a token", "--yes"],
    );
    run_ok(&broker, &["queue", "list"]);

    let ops = run_ok(&broker, &["token", "create", "ops", "--admin", "--yes"]).trim().to_owned();
    assert!(ops.starts_with("qwerq_ops_") && ops.len() == "qwerq_ops_".len() + 48, "{ops}");
    without.expect_error("unauthorized");
    assert!(without.next().is_none(), "a connection without a token is closed");
    contains_all(&fails(&broker, 1, &["queue", "list"]), &["unauthorized", "QWERQ_AUTH_TOKEN"]);

    let billing = [
        "token",
        "create",
        "billing",
        "--consume",
        "orders",
        "--publish",
        "invoices.*,receipts",
        "--expires",
        "90d",
        "--json",
    ];
    let made: Value = serde_json::from_str(&succeeds(&broker, &ops, &billing)).expect("one object");
    let billing = made["secret"].as_str().expect("a secret");

    // Tokens outlive the process, also without a checkpoint.
    broker.kill();
    broker.restart();
    contains_all(&succeeds(&broker, billing, &["consume", "orders", "-n", "1"]), &["before"]);
    succeeds(&broker, billing, &["publish", "invoices.eu", "one"]);
    succeeds(&broker, billing, &["publish", "receipts", "one"]);
    refused(
        &broker,
        billing,
        &["publish", "orders", "x"],
        &["forbidden", "`billing`", "`publish`", "`orders`", "next: "],
    );
    refused(&broker, billing, &["peek", "orders"], &["forbidden", "`look`"]);
    refused(&broker, billing, &["queue", "delete", "orders", "--yes"], &["forbidden"]);
    refused(&broker, billing, &["token", "list"], &["forbidden", "`admin`"]);
    assert_eq!(succeeds(&broker, billing, &["queue", "list", "--json"]), "");

    let listed = succeeds(&broker, &ops, &["token", "list"]);
    contains_all(
        &listed,
        &[
            "billing",
            "publish invoices.*, publish receipts, consume orders",
            "ops",
            "admin",
            "never",
            "anybody",
        ],
    );
    assert!(!listed.contains(billing) && !listed.contains(&ops), "secrets are said once");

    let shown: Value =
        serde_json::from_str(&succeeds(&broker, &ops, &["token", "show", "billing", "--json"]))
            .expect("one object");
    assert_eq!(
        (&shown["rights"][0]["queues"], &shown["created_by"]),
        (&Value::from("invoices.*"), &Value::from("ops"))
    );
    contains_all(&succeeds(&broker, &ops, &["token", "show", "billing"]), &["consume orders"]);

    refused(&broker, &ops, &["token", "create", "billing", "--look", "*"], &["token-exists"]);
    refused(&broker, &ops, &["token", "show", "nobody"], &["token-not-found", "token list"]);
    refused(&broker, &ops, &["token", "revoke", "ops", "--yes"], &["the last admin token"]);
    let rotated = succeeds(&broker, &ops, &["token", "rotate", "billing"]).trim().to_owned();
    refused(&broker, billing, &["publish", "receipts", "x"], &["unauthorized"]);
    succeeds(&broker, &rotated, &["publish", "receipts", "x"]);
    succeeds(&broker, &ops, &["token", "revoke", "billing", "--yes"]);
    refused(&broker, &rotated, &["publish", "receipts", "x"], &["unauthorized"]);
}

#[test]
fn tokens_from_the_settings_file_cannot_be_changed_by_commands() {
    let hashed =
        std::process::Command::new(binary()).args(["token", "hash", "billing", "--json"]).finish();
    let made: Value = serde_json::from_str(&stdout(&hashed)).expect("one object");
    let secret = made["secret"].as_str().expect("a secret");
    let hash = made["hash"].as_str().expect("a hash");
    let folder = tempfile::tempdir().expect("a folder");
    let settings = folder.path().join("qwerq.toml");
    let file = settings.to_str().expect("text");
    std::fs::write(
        &settings,
        format!("[[token]]\nname = 'billing'\nhash = '{hash}'\npublish = ['orders']\n"),
    )
    .expect("written");
    let broker = Broker::start(&["--config", file, "--auth-token", "s3cret"]);
    succeeds(&broker, secret, &["publish", "orders", "x"]);
    refused(&broker, secret, &["publish", "invoices", "x"], &["forbidden"]);
    contains_all(
        &succeeds(&broker, "s3cret", &["token", "list"]),
        &["billing", "publish orders", "settings"],
    );
    refused(&broker, "s3cret", &["token", "revoke", "billing", "--yes"], &["is in the settings"]);
    refused(&broker, "s3cret", &["token", "create", "billing", "--admin"], &["token-exists"]);

    std::fs::write(
        &settings,
        "[[token]]\nname = 'billing'\nhash = 'secret'\npublish = ['orders']\n",
    )
    .expect("written");
    let output = std::process::Command::new(binary())
        .args(["serve", "--port", "0", "--config", file])
        .finish();
    assert_eq!(output.status.code(), Some(2));
    contains_all(&stderr(&output), &["`billing`", "qwer-q token hash"]);
}

#[test]
fn a_rotation_does_not_bring_an_expired_secret_back() {
    let broker = Broker::start(&["--auth-token", "s3cret"]);
    let old =
        succeeds(&broker, "s3cret", &["token", "create", "ci", "--look", "*", "--expires", "1ms"])
            .trim()
            .to_owned();
    until("the token has expired", || run(&broker, &old, &["queue", "list"]).0 == 1);
    succeeds(&broker, "s3cret", &["token", "rotate", "ci", "--keep-former", "1h"]);
    refused(&broker, &old, &["queue", "list"], &["unauthorized"]);
}

#[test]
fn the_hash_of_an_empty_secret_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let settings = folder.path().join("qwerq.toml");
    for nothing in ["", "\n"] {
        let hash = qwerq_broker::token::format_hash(&qwerq_broker::token::hash_of(nothing));
        std::fs::write(
            &settings,
            format!("port = 0\n[[token]]\nname = 'ops'\nhash = '{hash}'\nadmin = true\n"),
        )
        .expect("written");
        let output = std::process::Command::new(binary())
            .args(["serve", "--config"])
            .arg(&settings)
            .current_dir(folder.path())
            .finish();
        contains_all(&stderr(&output), &["line 2", "`ops`", "empty secret"]);
    }
}

#[test]
fn a_token_of_several_lines_or_with_blanks_around_it_works_on_both_ports() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("token");
    for (saved, joined) in [
        ("first\nsecond\n", "firstsecond"),
        ("first\r\nsecond", "firstsecond"),
        (" s3cret \n", "s3cret"),
        ("Käse\n", "Käse"),
    ] {
        std::fs::write(&file, saved).expect("written");
        let broker = Broker::start(&["--auth-token-file", file.to_str().expect("text")]);
        succeeds(&broker, saved, &["queue", "list"]);
        succeeds(&broker, joined, &["queue", "list"]);
        refused(&broker, "first", &["queue", "list"], &["unauthorized"]);
        refused(&broker, "first \n", &["queue", "list"], &["contains whitespace or a line break"]);
        assert_eq!(
            ask(
                broker.http,
                "GET",
                "/metrics",
                &[("authorization", &format!("Bearer {joined}"))],
                b""
            )
            .status,
            200,
            "{saved:?}"
        );
    }
}
