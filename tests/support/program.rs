//! A program that talks to a broker and says line by line what it does.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};

use rustix::process::Signal;

use super::broker::Broker;
use super::child::Finish;
use super::patience::TimeoutReader;
use super::signal::signal;

/// A program that runs; killed when dropped.
pub struct Program {
    child: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
}

impl Program {
    /// Starts it with a broker's address.
    pub fn start(command: &mut Command, broker: &Broker) -> Program {
        Program::start_with(command, &broker.broker())
    }

    /// Starts it with the addresses of one or several brokers.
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

    /// What it says until it ends by itself, which it does well.
    pub fn rest(mut self) -> Vec<String> {
        let lines = self.lines.by_ref().map(|line| line.expect("stdout is text")).collect();
        assert!(self.child.finish().status.success());
        lines
    }

    /// Ctrl-C.
    pub fn interrupt(&self) {
        signal(&self.child, Signal::INT);
    }

    /// What an orchestrator does first.
    pub fn terminate(&self) {
        signal(&self.child, Signal::TERM);
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
