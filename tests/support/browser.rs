//! Runs the tests in `tests/http/browser/` against a broker. Each is a `node --test` file that
//! drives the system's Chromium.
//!
//! The tests are skipped if Node, Chromium or the pinned packages are missing. In CI they fail
//! instead.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use super::broker::Broker;
use super::report::skipped;

/// The folder of the browser tests and their packages.
pub fn folder() -> PathBuf {
    crate::root().join("tests/http/browser")
}

/// Returns Chromium's path. It prefers the headless shell, because the full browser renders its own
/// user interface for each test, even without a window.
fn chromium() -> PathBuf {
    if let Some(path) = std::env::var_os("QWERQ_CHROMIUM") {
        return path.into();
    }
    let shell = PathBuf::from("/usr/bin/chromium-headless-shell");
    if shell.is_file() { shell } else { PathBuf::from("/usr/bin/chromium") }
}

/// Returns whether everything that a browser test needs is installed. If not, reports the test as
/// skipped.
pub fn is_ready() -> bool {
    let packages = folder().join("node_modules/playwright-core");
    let protobuf = crate::root().join("sdk-templates/typescript/runtime");
    let missing = if !chromium().is_file() {
        format!("{} is not there: install chromium, or set QWERQ_CHROMIUM", chromium().display())
    } else if !packages.is_dir() {
        format!(
            "playwright-core is not installed: run `npm ci --ignore-scripts` in {}",
            folder().display()
        )
    } else if !protobuf.join("node_modules/@bufbuild/protobuf").is_dir() {
        format!("@bufbuild/protobuf is not installed: run `npm ci` in {}", protobuf.display())
    } else {
        return true;
    };
    skipped(&missing)
}

/// Runs a test file against the broker with extra environment variables. `token` is empty for an
/// open broker.
pub fn run(broker: &Broker, test: &str, token: &str, environment: &[(&str, &str)]) {
    run_at(&broker.broker(), broker.http, test, token, environment);
}

/// Like [`run`], for a broker or a node at these addresses.
pub fn run_at(
    address: &str,
    http: SocketAddr,
    test: &str,
    token: &str,
    environment: &[(&str, &str)],
) {
    let done = Command::new("node")
        .args(["--test", test])
        .current_dir(folder())
        .env("QWERQ_BROKER", address)
        .env("QWERQ_HTTP", http.to_string())
        .env("QWERQ_TOKEN", token)
        .env("QWERQ_CHROMIUM", chromium())
        // An inherited test context would change the behaviour of the inner runner.
        .env_remove("NODE_TEST_CONTEXT")
        .envs(environment.iter().copied())
        .output()
        .expect("node runs");
    assert!(
        done.status.success(),
        "{}{}",
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr)
    );
}
