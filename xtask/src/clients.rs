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
    /// The subfolder with its tests, if their runner can run single files.
    pub(crate) test_folder: Option<&'static str>,
    command: fn(&Selection) -> Step,
}

/// The tests of a client that are run. The default is all of them.
#[derive(Default)]
pub(crate) struct Selection<'a> {
    /// The names of the tests to leave out.
    pub(crate) excluded: Vec<&'a str>,
    /// The files of [`Client::test_folder`] to run, or `None` for all.
    pub(crate) files: Option<&'a [String]>,
}

/// The Rust client. Today's tests are part of the workspace's build, so this is only needed for
/// those of the last release.
pub(crate) const RUST: Client = Client {
    folder: "sdk-templates/rust/runtime",
    need: None,
    test_folder: None,
    command: cargo_test,
};

/// The clients that cargo does not test.
pub(crate) const OTHER_LANGUAGES: [Client; 4] = [
    Client {
        folder: typescript::RUNTIME,
        need: Some(TYPESCRIPT),
        test_folder: Some("test"),
        command: node_test,
    },
    Client {
        folder: go::RUNTIME,
        need: Some(GO),
        test_folder: None,
        command: |selection| go_test("go client", &selection.excluded),
    },
    Client {
        folder: go::OTEL,
        need: Some(GO),
        test_folder: None,
        command: |selection| go_test("go hooks", &selection.excluded),
    },
    Client {
        folder: python::RUNTIME,
        need: Some(PYTHON),
        test_folder: Some("tests"),
        command: pytest,
    },
];

impl Client {
    /// The step that runs the selected tests of the client in `repository`.
    ///
    /// The step is skipped if the client's packages are among the `unavailable` needs.
    pub(crate) fn step(
        &self,
        repository: &Path,
        selection: &Selection,
        unavailable: &[String],
    ) -> Step {
        let missing =
            self.need.as_ref().filter(|need| unavailable.iter().any(|name| name == need.name));
        let reason = missing.map(|need| format!("the {} could not be installed", need.name));
        (self.command)(selection)
            .env("QWERQ_BINARY", target_dir().join("debug/qwer-q"))
            .directory(&repository.join(self.folder))
            .blocked_by(reason)
    }
}

/// Runs in a copy of the workspace, but reuses the dependencies that the original has compiled.
///
/// Cargo would confuse the copy's own crates with the originals. It stores them separately if they
/// are compiled through a wrapper, and `env` is a wrapper that changes nothing.
fn cargo_test(selection: &Selection) -> Step {
    let step = Step::cargo("rust client", &["test", "--workspace", "--no-fail-fast"])
        .args(["--test", "client", "--test", "signals", "--test", "close_on_signals"])
        .env("CARGO_TARGET_DIR", target_dir())
        .env("RUSTC_WORKSPACE_WRAPPER", "env");
    step.args(["--"]).args(selection.excluded.iter().flat_map(|name| ["--skip", name]))
}

fn node_test(selection: &Selection) -> Step {
    // Today's tests check the declarations of the libraries, so a selection need not.
    let is_whole = selection.excluded.is_empty() && selection.files.is_none();
    let mut script = format!("tsc --project . --skipLibCheck {} && node --test", !is_whole);

    // `Tally` reads the reasons for skipped tests from TAP.
    script.push_str(" --test-reporter tap");
    for name in &selection.excluded {
        let pattern = name.replace(|c: char| c.is_ascii_punctuation(), ".");
        script.push_str(&format!(" --test-skip-pattern '^{pattern}'"));
    }
    for file in selection.files.unwrap_or(&["*.test.ts".to_owned()]) {
        script.push_str(&format!(" build/test/{}.js", file.trim_end_matches(".ts")));
    }
    Step::new("typescript client", "npm", &["exec", "--call", &script])
}

/// `-race`, because most of these tests are about concurrency. `-v` prints the line for each test
/// that is counted. `cargo xtask check` runs `go vet`, which here would analyse every dependency
/// again.
///
/// The tests run alone, because their scripted brokers accept whichever connection comes next. A
/// client of another suite may still be dialling a closed port that one of them has since reused.
fn go_test(name: &str, excluded: &[&str]) -> Step {
    let skipped = format!("^({})$", excluded.join("|"));
    Step::new(name, "go", &["test", "-race", "-v", "-vet=off", "-skip", &skipped, "./..."]).serial()
}

fn pytest(selection: &Selection) -> Step {
    let conditions: Vec<String> =
        selection.excluded.iter().map(|name| format!("not {name}")).collect();
    Step::new(
        "python client",
        &python::tool("pytest").to_string_lossy(),
        &["--quiet", "-k", &conditions.join(" and ")],
    )
    .args(selection.files.unwrap_or_default().iter().map(|file| format!("tests/{file}")))
}
