//! Passes known secrets to every input that takes one, and to the inputs where people put one by
//! mistake. Then searches the logs, the audit trail, the data directories and all output for them.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;

use crate::support::broker::binary;
use crate::support::certificates::Certificates;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::signal::signal;

const ADMIN: &str = "Adm1nZm9vYmFy/YmF6MDEy+MzQ1Njc4OQ";
/// A password in an address, and a token that no broker knows.
const OTHER: &str = "0therUGFzc3dvcmQ5ODc2NTQzMjEw";

/// A directory for brokers and their logs, and all output collected so far.
struct Fixture {
    folder: TempDir,
    said: Vec<(String, String)>,
    brokers: Vec<Child>,
}

impl Fixture {
    /// Builds a `qwer-q` command. A word such as `NAME=value` sets an environment variable.
    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.current_dir(self.folder.path()).env_remove("QWERQ_AUTH_TOKEN");
        for word in words {
            match word
                .split_once('=')
                .filter(|(name, _)| ["QWERQ_", "OTEL_"].iter().any(|start| name.starts_with(start)))
            {
                Some((name, value)) => command.env(name, value),
                None => command.arg(word),
            };
        }
        command
    }

    /// Runs a command, asserts whether it succeeds and that it prints `part`, and collects its
    /// output.
    #[track_caller]
    fn run(&mut self, words: &[&str], succeeds: bool, part: &str) {
        let output = self.command(words).finish();
        let said = stdout(&output) + &stderr(&output);
        assert!(
            output.status.success() == succeeds && said.contains(part),
            "{words:?} is to say {part:?}: {said}"
        );
        self.said.push((format!("{words:?}"), said));
    }

    /// Starts a broker with trace logging. Returns the addresses in its ready line: protocol, HTTP
    /// and cluster.
    fn serve(&mut self, name: &str, words: &[&str]) -> Vec<SocketAddr> {
        let log = File::create(self.folder.path().join(format!("{name}.log"))).expect("a file");
        let mut command = self.command(
            &[&["serve", "--port", "0", "--metrics-port", "0", "--data-dir", name], words].concat(),
        );
        command.env("RUST_LOG", "trace").stdout(log.try_clone().expect("a descriptor")).stderr(log);
        self.brokers.push(command.spawn().expect("the binary starts"));
        let log = self.until_logged(name, " is ready: ");
        let ready = log.lines().find(|line| line.contains(" is ready: ")).expect("it was found");
        ready.split([' ', ',']).filter_map(|word| word.parse().ok()).collect()
    }

    fn until_logged(&self, name: &str, part: &str) -> String {
        let log = || {
            String::from_utf8_lossy(
                &fs::read(self.folder.path().join(format!("{name}.log"))).expect("a log"),
            )
            .into_owned()
        };
        until(&format!("the log of {name} says {part:?}"), || log().contains(part));
        log()
    }

    /// Stops the brokers, and adds their logs and data directories to the collected output.
    fn stop(&mut self) {
        for mut broker in self.brokers.drain(..) {
            signal(&broker, Signal::TERM);
            assert!(broker.finish().status.success());
        }
        let mut paths = vec![self.folder.path().to_owned()];
        while let Some(path) = paths.pop() {
            match fs::read_dir(&path) {
                Ok(entries) => paths.extend(entries.map(|entry| entry.expect("an entry").path())),
                Err(_) => self.said.push((path.display().to_string(), written(&path))),
            }
        }
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for broker in &mut self.brokers {
            let _ = broker.kill().and_then(|()| broker.wait());
        }
    }
}

/// A file as text, without its empty pages.
fn written(path: &Path) -> String {
    let bytes = fs::read(path).expect("a file");
    bytes.chunks(4096).filter(|page| **page != [0; 4096]).map(String::from_utf8_lossy).collect()
}

/// A collector that refuses all spans.
fn collector() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 8192]).and_then(|_| {
                stream.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n")
            });
        }
    });
    address
}

/// Starts brokers with invalid settings.
fn wrong_settings(fixture: &mut Fixture, files: &Certificates, key: &str) {
    let certificate = files.text("broker.test.pem");
    let file = files.text("given");
    let mut refused = |words: &[&str], part: &str| {
        fixture.run(
            &[&["serve", "--port", "0", "--metrics-port", "0", "--data-dir", "refused"], words]
                .concat(),
            false,
            part,
        );
    };
    for (text, part) in [
        (format!("auto_create = false\nauth_token = {OTHER}\n"), "line 2"),
        (format!("auth_token = \"{ADMIN}\n"), "line 1"),
        (format!("auth_token = '{ADMIN}'\nauth_token = '{OTHER}'"), "line 2"),
        (format!("{ADMIN}\n"), "line 1"),
        (format!("token = '{ADMIN}'"), "`auth_token`"),
        (format!("auth_token_file = '{ADMIN}'"), "the name of a file"),
        (format!("[[token]]\nname = 'ci'\nhash = '{OTHER}'"), "line 3"),
        (
            format!("[[token]]\nname = 'ci'\nsecret = '{OTHER}'"),
            "`secret` is not a valid token key",
        ),
        (format!("[[token]]\nname = 'ci'\nadmin = '{OTHER}'"), "true or false"),
        (format!("tls_key = '''{key}'''"), "the text of a key"),
    ] {
        fs::write(&file, text).expect("written");
        refused(&["--config", &file], part);
    }

    for text in [
        key.replace("-----END", "-----"),
        key.replacen('\n', "\n!", 2),
        key.replace("-----END", "-----").replace('\n', "\\n"),
    ] {
        fs::write(&file, text).expect("written");
        refused(&["--tls-cert", &certificate, "--tls-key", &file], "it is damaged");
    }

    let bare: String = key.lines().filter(|line| !line.starts_with('-')).collect();
    refused(
        &["--tls-cert", &certificate, &format!("QWERQ_TLS_KEY={key}")],
        "QWERQ_TLS_KEY: expected a file name, but got the text of a key",
    );
    refused(
        &["--tls-cert", &certificate, &format!("QWERQ_TLS_KEY={bare}")],
        "not the text of the private key",
    );
    refused(&[&format!("--tls-cluster-key={key}")], "the text of a key");
    refused(&["--tls-key", key], "unexpected argument");
    refused(&["--auth-token", &format!("--{OTHER}=")], "unexpected argument");
    refused(&["--auth-token-file", OTHER], "the name of a file");
    for (setting, value) in [
        ("otlp-endpoint", format!("http://me:{OTHER}@localhost:4318")),
        ("otlp-endpoint", format!("localhost:4318/v1/traces?key={OTHER}")),
        ("cluster-peers", format!("2=me:{OTHER}@localhost:9878")),
        ("cluster-advertise", format!("{OTHER}@localhost")),
        ("allowed-origins", format!("https://me:{OTHER}@app.test")),
    ] {
        refused(&[&format!("--{setting}"), &value], setting);
        let variable = format!("QWERQ_{}", setting.replace('-', "_").to_uppercase());
        refused(&[&format!("{variable}={value}")], &variable);
    }
}

/// Runs commands that fail before they reach a broker.
fn wrong_commands(fixture: &mut Fixture) {
    for address in [
        format!("qwerqs://me:{OTHER}@localhost"),
        format!("amqp://me:a/{OTHER}@localhost"),
        format!("{OTHER}@localhost:1"),
    ] {
        fixture.run(&["queue", "list", "--broker", &address], false, "no user, password");
        fixture.run(
            &["queue", "list", &format!("QWERQ_BROKER={address}")],
            false,
            "(from QWERQ_BROKER)",
        );
        fixture.run(&["health", "--address", &address], false, "HOST:PORT");
    }

    fixture.run(
        &["queue", "list", "--broker", &format!("localhost:1?token={OTHER}")],
        false,
        "QWERQ_AUTH_TOKEN",
    );
    fixture.run(
        &["cluster", "add", &format!("2=me:{OTHER}@localhost:1")],
        false,
        "no user, password",
    );
    let variable = format!("QWERQ_AUTH_TOKEN={ADMIN}");
    fixture.run(&["queue", "list", ADMIN, &variable], false, "unexpected argument");
    fixture.run(&["token", "hash", ADMIN, &variable], false, "not a secret");
    for command in [&["serve"][..], &["queue", "list"], &["bench"], &["health"]] {
        fixture.run(
            &[command, &["--help", &variable, &format!("QWERQ_BROKER={OTHER}@localhost")]].concat(),
            true,
            "Usage",
        );
    }

    let builder = qwerq::Client::builder(format!("qwerqs://me:{OTHER}@localhost:1"))
        .token(ADMIN)
        .log_to_stderr(false);
    let debug = format!("{builder:?}");
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let Err(error) = runtime.block_on(builder.connect()) else { panic!("the address is taken") };
    contains_all(&error.to_string(), &["no user, password"]);
    fixture.said.push(("the Rust client".to_owned(), format!("{debug} {error} {error:?}")));
}

/// Sends requests to a running broker. Returns the secrets of the tokens that it creates.
fn wrong_requests(fixture: &mut Fixture, files: &Certificates, key: &str) -> Vec<String> {
    fs::write(files.path("token"), format!("{ADMIN}\n")).expect("written");
    let token = files.text("token");
    let endpoint = format!("http://{}/v1/traces?key={OTHER}", collector());
    let tls = files.flags();
    let headers = format!("OTEL_EXPORTER_OTLP_HEADERS=authorization={OTHER}");
    let flags =
        ["--auth-token-file", &token, "--otlp-endpoint", &endpoint, &headers, "--tls", "optional"];
    let ports =
        fixture.serve("alone", &tls.iter().map(String::as_str).chain(flags).collect::<Vec<_>>());
    let broker = format!("QWERQ_BROKER={}", ports[0]);
    let admin = format!("QWERQ_AUTH_TOKEN={ADMIN}");
    let create = |name: &str| {
        stdout(
            &fixture.command(&["token", "create", name, "--look", "*", &broker, &admin]).finish(),
        )
        .trim()
        .to_owned()
    };
    let valid = create("ci");
    let revoked = create("gone");
    let mut run = |words: &[&str], succeeds, part: &str| {
        fixture.run(&[&[broker.as_str(), &admin], words].concat(), succeeds, part)
    };
    run(&["token", "revoke", "gone", "--yes"], true, "revoked");
    run(&["token", "revoke", &valid, "--yes"], false, "the secret of the token `ci`");
    for secret in [&valid, &revoked, ADMIN] {
        run(&["token", "revoke", secret], false, "--yes");
        run(&["token", "revoke", secret, "--yes"], false, "token-not-found");
        run(&["token", "rotate", secret], false, "token-not-found");
        run(&["token", "show", secret], false, "token-not-found");
        run(&["token", "create", secret, "--admin"], false, "a secret cannot be the name");
    }

    for secret in [&revoked, OTHER] {
        run(&["queue", "list", "--auth-token", secret], false, "unauthorized");
    }
    run(&["queue", "purge", &valid, "--yes", "--auth-token", &valid], false, "forbidden");
    run(&["queue", "create", "orders", "--auth-token", &valid], false, "forbidden");
    run(
        &[
            "queue",
            "list",
            &format!("QWERQ_TLS_CA={key}"),
            &format!("QWERQ_BROKER=qwerqs://{}", ports[0]),
        ],
        false,
        "the name of a file",
    );
    run(
        &[
            "publish",
            "orders",
            "x",
            "-H",
            "traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        ],
        true,
        "",
    );
    run(&["consume", "orders", "-n", "1"], true, "seq");
    run(&["token", "list", "--json"], true, "ci");
    run(&["audit", "--json"], true, "token-not-found");
    fixture.until_logged("alone", "/v1/traces?[hidden]");

    // The response may quote the token, because it goes to its sender. The audit trail must not.
    let as_queue = format!("/api/v1/queues/{}", ADMIN.replace('/', "%2F"));
    assert_eq!(
        ask(ports[1], "DELETE", &as_queue, &[("authorization", &*format!("Bearer {ADMIN}"))], b"")
            .status,
        404
    );

    let login = |token: &str| json!({ "token": token }).to_string();
    for (method, path, token, body, status) in [
        ("POST", "/api/v1/login".to_owned(), OTHER, login(OTHER), 401),
        ("POST", "/api/v1/login".to_owned(), OTHER, login(&valid), 204),
        ("GET", format!("/api/v1/queues?token={valid}"), OTHER, String::new(), 401),
        ("GET", format!("/api/v1/tokens/{valid}"), ADMIN, String::new(), 404),
        ("DELETE", format!("/api/v1/tokens/{valid}"), ADMIN, String::new(), 404),
        ("DELETE", format!("/api/v1/tokens/{revoked}"), &valid, String::new(), 403),
        ("GET", "/settings".to_owned(), ADMIN, String::new(), 200),
        ("GET", "/connections".to_owned(), ADMIN, String::new(), 200),
        ("GET", "/audit".to_owned(), ADMIN, String::new(), 200),
        ("GET", "/metrics".to_owned(), ADMIN, String::new(), 200),
        ("GET", "/api/v1/stats".to_owned(), ADMIN, String::new(), 200),
    ] {
        let headers =
            [("authorization", &*format!("Bearer {token}")), ("content-type", "application/json")];
        let answer = ask(ports[1], method, &path, &headers, body.as_bytes());
        assert_eq!(answer.status, status, "{method} {path}: {}", answer.text());
        fixture.said.push((
            format!("{method} {path}"),
            format!("{} {:?}", answer.text(), answer.header("set-cookie")),
        ));
    }

    fs::write(files.path("broker.test.key"), key.replace("-----END", "-----")).expect("written");
    signal(fixture.brokers.last().expect("it runs"), Signal::HUP);
    fixture.until_logged("alone", "the old one stays in use");
    vec![valid, revoked]
}

/// Two nodes that have different tokens.
fn wrong_nodes(fixture: &mut Fixture) {
    let bind = ["--cluster-bind", "127.0.0.1:0"];
    let ports = fixture
        .serve("two", &[&bind[..], &["--cluster-node-id", "2", "--auth-token", ADMIN]].concat());
    let peer = format!("2={}", ports[2]);
    let flags = [
        "--cluster-node-id",
        "1",
        "--cluster-bootstrap",
        "--cluster-peers",
        &peer,
        "--auth-token",
        OTHER,
    ];
    fixture.serve("one", &[&bind[..], &flags].concat());
    for name in ["one", "two"] {
        fixture.until_logged(name, "the token does not match this cluster's");
    }
}

#[test]
fn no_secret_reaches_a_log_the_audit_trail_a_data_directory_or_any_output() {
    let mut fixture = Fixture {
        folder: tempfile::tempdir().expect("a folder"),
        said: Vec::new(),
        brokers: Vec::new(),
    };
    let files = Certificates::new();
    let key = fs::read_to_string(files.path("broker.test.key")).expect("a key");
    wrong_settings(&mut fixture, &files, &key);
    wrong_commands(&mut fixture);
    let made = wrong_requests(&mut fixture, &files, &key);
    wrong_nodes(&mut fixture);
    fixture.stop();

    assert!(
        fixture
            .said
            .iter()
            .any(|(place, said)| place.contains("alone/") && said.contains("token.revoke")),
        "the stored trail is searched"
    );

    let lines_of_key = key.lines().filter(|line| line.len() >= 32);
    for secret in
        [ADMIN, OTHER].into_iter().chain(made.iter().map(String::as_str)).chain(lines_of_key)
    {
        // Even part of a secret is a leak, also as the byte list that `Debug` prints.
        let part = &secret[secret.len() - 16..];
        let numbers = format!("{:?}", part.as_bytes());
        for (place, said) in &fixture.said {
            let line = said.lines().find(|line| {
                line.contains(part) || line.contains(numbers.trim_matches(['[', ']']))
            });
            assert_eq!(line, None, "{place} has {secret}");
        }
    }
}
