//! `qwer-q outbox relay` as a process, with its log in a file.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::Signal;
use tempfile::NamedTempFile;

use super::broker::{address_in, binary};
use super::child::Finish;
use super::http::ask;
use super::patience::{TimeoutReader, Wait, timed_out};
use super::signal::signal;

/// Builds a `qwer-q outbox` command for a database, ignoring the PostgreSQL settings of the current
/// user.
pub fn outbox_command(url: &str, args: &[&str]) -> Command {
    let mut command = Command::new(binary());
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG"))
    {
        command.env_remove(name);
    }
    // Keeps ~/.pgpass and ~/.postgresql out of the tests.
    command.env("HOME", "/nonexistent").env_remove("QWERQ_DATABASE_SCHEMA");
    command.arg("outbox").args(args).env("QWERQ_DATABASE_URL", url).env_remove("QWERQ_AUTH_TOKEN");
    command
}

/// A running relay, which is killed on drop.
pub struct Relay {
    child: Child,
    log: NamedTempFile,
    /// The address of /metrics and /readyz.
    pub http: SocketAddr,
}

impl Relay {
    /// Starts a relay with extra flags. It may not have connected yet.
    pub fn start(url: &str, broker: &str, flags: &[&str]) -> Relay {
        Relay::start_via(outbox_command(url, &["relay", "--broker", broker]).args(flags))
    }

    /// Starts a relay from a command that the test has built.
    pub fn start_via(command: &mut Command) -> Relay {
        let log = NamedTempFile::new().expect("a temporary file");
        command
            .env("QWERQ_METRICS_PORT", "0")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log.reopen().expect("it is there"));
        let mut child = command.spawn().expect("the binary starts");
        let mut line = String::new();
        let stdout = TimeoutReader::new(
            "the relay has started",
            child.stdout.take().expect("stdout is piped"),
        );
        BufReader::new(stdout).read_line(&mut line).expect("stdout is text");
        let mut relay = Relay { child, log, http: ([127, 0, 0, 1], 0).into() };
        relay.http = address_in(&line, "http")
            .unwrap_or_else(|| panic!("the relay does not start: {}", relay.log()));
        relay
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.log.path()).expect("the log is text")
    }

    /// Waits until `condition` holds. On timeout, the failure includes the relay's log.
    #[track_caller]
    pub fn until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let mut wait = Wait::default();
        while !condition() {
            if !wait.keep_waiting(0) {
                timed_out(&format!("{what}; the relay has said: {}", self.log()));
            }
        }
    }

    /// Waits until the log contains `words`.
    #[track_caller]
    pub fn until_logged(&self, words: &str) {
        self.until(&format!("the relay says {words:?}"), || self.log().contains(words));
    }

    /// Sends a GET request. Returns the status and the body.
    pub fn get(&self, path: &str) -> (u16, String) {
        let answer = ask(self.http, "GET", path, &[], b"");
        (answer.status, answer.text().to_owned())
    }

    /// Returns the value of a sample in /metrics. `name` omits the prefix `qwerq_relay_`.
    pub fn metric(&self, name: &str) -> f64 {
        let body = self.get("/metrics").1;
        let start = format!("qwerq_relay_{name} ");
        body.lines()
            .find_map(|line| line.strip_prefix(&start)?.parse().ok())
            .unwrap_or_else(|| panic!("{name} is in {body}"))
    }

    pub fn signal(&self, kind: Signal) {
        signal(&self.child, kind);
    }

    /// Sends SIGTERM and returns the exit status.
    #[track_caller]
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.child.finish().status
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
