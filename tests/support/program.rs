//! Runs a client program, and reads its output line by line.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};

use rustix::process::Signal;

use super::broker::Broker;
use super::child::Finish;
use super::patience::TimeoutReader;
use super::signal::signal;

/// A running program, which is killed on drop.
pub struct Program {
    child: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
}

impl Program {
    /// Starts the program with the address of `broker`.
    pub fn start(command: &mut Command, broker: &Broker) -> Program {
        Program::start_with(command, &broker.broker())
    }

    /// Starts the program with a comma-separated list of broker addresses.
    pub fn start_with(command: &mut Command, brokers: &str) -> Program {
        command.env("QWERQ_BROKER", brokers).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = TimeoutReader::new(
            "the program says something",
            child.stdout.take().expect("stdout is piped"),
        );
        Program { child, lines: BufReader::new(stdout).lines() }
    }

    pub fn line(&mut self) -> String {
        self.lines.next().expect("the program says more").expect("stdout is text")
    }

    /// Returns the remaining lines, and asserts that the program exits successfully.
    pub fn rest(mut self) -> Vec<String> {
        let lines = self.lines.by_ref().map(|line| line.expect("stdout is text")).collect();
        assert!(self.child.finish().status.success());
        lines
    }

    /// Waits for the exit, and returns its code, or `None` if a signal ended the program.
    pub fn exit_code(mut self) -> Option<i32> {
        self.child.finish().status.code()
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        signal(&self.child, Signal::INT);
    }

    /// Sends SIGTERM, as an orchestrator does.
    pub fn terminate(&self) {
        signal(&self.child, Signal::TERM);
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
