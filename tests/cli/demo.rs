//! `qwer-q demo`: a shop with simulated history, in a temporary directory. The dashboard's tests
//! check its problems.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr};
use crate::support::http::ask;
use crate::support::patience::TimeoutReader;
use crate::support::signal::signal;

fn entries(folder: &std::path::Path) -> usize {
    std::fs::read_dir(folder).expect("the folder is there").count()
}

#[test]
fn the_demo_starts_with_history_ignores_user_settings_and_removes_its_data() {
    let own = tempfile::tempdir().expect("a temporary directory");
    let own_data = own.path().to_str().expect("a path in UTF-8");
    let settings = [
        ("QWERQ_DATA_DIR", own_data),
        ("QWERQ_AUTH_TOKEN", "s3cret"),
        ("QWERQ_BIND", "nowhere"),
        ("QWERQ_CONFIG", "none.toml"),
    ];
    let mut demo = Broker::demo(&settings);
    assert!(demo.address.ip().is_loopback() && demo.http.ip().is_loopback());

    let now_ms =
        || SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis();
    let age_s = |message: &serde_json::Value| {
        let published =
            qwerq_broker::timestamp::parse_ms(message["published_at"].as_str().expect("a time"))
                .expect("a time");
        now_ms().checked_sub(published.into()).expect("the clock stops at the present") / 1_000
    };
    let first = &json_lines(&demo, &["peek", "visits", "-n", "1"])[0];
    assert!(age_s(first) >= 29 * 60, "{first}");

    run_ok(&demo, &["publish", "fresh", "{}"]);
    let fresh = &json_lines(&demo, &["peek", "fresh"])[0];
    assert!(age_s(fresh) + 29 * 60 <= age_s(first), "{fresh}");
    contains_all(
        &run_ok(&demo, &["dlq", "list", "refunds", "--json"]),
        &["partner answered 502", "timeout after", "no such payment"],
    );
    let order = [
        "attempt 1 failed",
        "attempt 2 failed",
        "acknowledged by billing-0 in attempt 3",
        "inv-",
        "payments",
    ];
    contains_all(&run_ok(&demo, &["find", "4711"]), &order);
    contains_all(&run_ok(&demo, &["message", "list", "invoices"]), &["in-flight 40%"]);
    contains_all(&run_ok(&demo, &["call", "pricing.get_quote", r#"{"quantity": 3}"#]), &["1485"]);

    assert_eq!((entries(demo.data()), entries(own.path())), (1, 0));
    demo.signal(Signal::INT);
    assert!(demo.wait_for_exit().success());
    assert_eq!(entries(demo.data()), 0);
}

#[test]
fn a_chosen_port_that_is_in_use_is_an_error() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("a bound address").port().to_string();
    let output = Command::new(binary())
        .args(["demo", "--port", &port, "--metrics-port", "0"])
        .env("TMPDIR", folder.path())
        .finish();
    assert_eq!(output.status.code(), Some(1));
    contains_all(&stderr(&output), &["cannot listen on", "--port"]);
    assert_eq!(entries(folder.path()), 0);
}

#[test]
fn the_demo_prints_its_url_first_and_then_its_progress() {
    let mut command = Command::new(binary());
    command
        .args(["demo", "--port", "0", "--metrics-port", "0"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut demo = command.spawn().expect("the binary starts");
    let log = TimeoutReader::new(
        "the demo reports progress",
        demo.stderr.take().expect("stderr is piped"),
    );
    let mut lines = BufReader::new(log).lines().map(|line| line.expect("stderr is text"));

    let first = lines.next().expect("a first line");
    let address =
        first.split_once("http://").and_then(|(_, url)| url.trim_end_matches('/').parse().ok());
    let status = address.map(|address| ask(address, "GET", "/api/v1/status", &[], b"").status);
    let progress = lines.nth(1);
    signal(&demo, Signal::INT);

    assert!(demo.finish().status.success());
    assert_eq!(status, Some(200), "{first}");
    assert_eq!(progress.as_deref().map(str::trim), Some("5 of 30 minutes"));
}
