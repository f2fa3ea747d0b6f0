//! Runs each client's own tests with the test runner of its language.

use std::path::Path;

use crate::areas::{GO, Need, PYTHON, TYPESCRIPT};
use crate::step::{Step, target_dir};
use crate::{go, python, typescript};

/// A client library with tests.
pub(crate) struct Client {
    /// Its folder, relative to the repository.
    pub(crate) folder: &'static str,
    need: Option<Need>,
    /// Makes the command, given the names of the tests to leave out.
    command: fn(&[&str]) -> Step,
}

/// The Rust client. Today's tests are part of the workspace's build, so this is only needed for
/// those of the last release.
pub(crate) const RUST: Client =
    Client { folder: "sdk-templates/rust/runtime", need: None, command: cargo_test };

/// The clients that cargo does not test.
pub(crate) const OTHER_LANGUAGES: [Client; 4] = [
    Client { folder: typescript::RUNTIME, need: Some(TYPESCRIPT), command: node_test },
    Client {
        folder: go::RUNTIME,
        need: Some(GO),
        command: |excluded| go_test("go client", excluded),
    },
    Client { folder: go::OTEL, need: Some(GO), command: |excluded| go_test("go hooks", excluded) },
    Client { folder: python::RUNTIME, need: Some(PYTHON), command: pytest },
];

impl Client {
    /// The step that runs the client's tests in `repository`, except for those named in `excluded`.
    ///
    /// The step is skipped if the client's packages are among the `unavailable` needs.
    pub(crate) fn step(
        &self,
        repository: &Path,
        excluded: &[&str],
        unavailable: &[String],
    ) -> Step {
        let missing =
            self.need.as_ref().filter(|need| unavailable.iter().any(|name| name == need.name));
        let reason = missing.map(|need| format!("the {} could not be installed", need.name));
        (self.command)(excluded)
            .env("QWERQ_BINARY", target_dir().join("debug/qwer-q"))
            .directory(&repository.join(self.folder))
            .blocked_by(reason)
    }
}

/// Runs in a copy of the workspace, but reuses the dependencies that the original has compiled.
///
/// Cargo would confuse the copy's own crates with the originals. It stores them separately if they
/// are compiled through a wrapper, and `env` is a wrapper that changes nothing.
fn cargo_test(excluded: &[&str]) -> Step {
    let step = Step::cargo("rust client", &["test", "--workspace", "--no-fail-fast"])
        .args(["--test", "client", "--test", "signals", "--test", "close_on_signals"])
        .env("CARGO_TARGET_DIR", target_dir())
        .env("RUSTC_WORKSPACE_WRAPPER", "env");
    step.args(["--"]).args(excluded.iter().flat_map(|name| ["--skip", name]))
}

fn node_test(excluded: &[&str]) -> Step {
    if excluded.is_empty() {
        return Step::new("typescript client", "npm", &["test", "--silent"]);
    }
    // Node 20 has no flag to skip tests, and takes a name pattern only before the files, where
    // `npm test` cannot put it.
    let names: Vec<String> =
        excluded.iter().map(|name| name.replace(|c: char| c.is_ascii_punctuation(), ".")).collect();
    let script = r#"tsc --project . && node --experimental-websocket --test --test-name-pattern "$PATTERN" build/test/*.test.js"#;
    Step::new("typescript client", "npm", &["exec", "--call", script])
        .env("PATTERN", format!("^(?!<root>|{})", names.join("|")))
}

/// `-race`, because most of these tests are about concurrency. `-v` prints the line for each test
/// that is counted.
fn go_test(name: &str, excluded: &[&str]) -> Step {
    Step::new(
        name,
        "go",
        &["test", "-race", "-v", "-skip", &format!("^({})$", excluded.join("|")), "./..."],
    )
}

fn pytest(excluded: &[&str]) -> Step {
    let conditions: Vec<String> = excluded.iter().map(|name| format!("not {name}")).collect();
    Step::new(
        "python client",
        &python::tool("pytest").to_string_lossy(),
        &["--quiet", "-k", &conditions.join(" and ")],
    )
}
