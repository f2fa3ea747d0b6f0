//! The states of a node, and what it may do in each. Votes, campaigns, answers to leaders,
//! `/readyz`, `cluster status` and docs/operations/clustering.md follow this table.

use std::sync::atomic::Ordering;

use super::link::NodeFlags;
use super::raft::lease::Lease;
use super::raft::log::Log;
use super::raft::moment::Moment;
use crate::files::Files;

/// The state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It was elected, and holds the lease.
    Leading,
    /// It has just started, and has had no contact with a leader yet. A leader's lease may still
    /// depend on it; see `raft/lease.rs`.
    Starting,
    /// It is in contact with a leader.
    Following,
    /// It has lost its files, and is catching up: `membership/healing.rs`.
    Filling,
    /// It has also lost its vote, and does not know the current term yet: `membership/rejoin.rs`.
    Empty,
    /// It has no contact with a leader.
    CutOff,
    /// It was elected, and its lease has expired.
    Deposed,
}

/// What a member may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "it is a row of a table")]
pub(crate) struct Capabilities {
    /// Vote for a node whose log is at least as new as its own.
    pub(crate) votes: bool,
    /// Start an election, after a successful pre-vote.
    pub(crate) campaigns: bool,
    /// Count toward the quorum for commits and for the leader's lease.
    pub(crate) counts: bool,
    /// Serve clients, including reads and deliveries.
    pub(crate) serves: bool,
}

impl State {
    /// The current state of a node.
    pub(crate) fn of<F: Files>(log: &Log<F>, flags: &NodeFlags, lease: &Lease) -> State {
        let led = flags.led.load(Ordering::Acquire);
        if log.has_no_promises() {
            State::Empty
        } else if log.is_healing() {
            State::Filling
        } else if led > 0 {
            if lease.holds(led, Moment::now()) { State::Leading } else { State::Deposed }
        } else if flags.promise.has_recent_leader() {
            State::Following
        } else if flags.promise.is_starting() {
            State::Starting
        } else {
            State::CutOff
        }
    }

    /// Returns what a node may do in this state.
    pub(crate) const fn capabilities(self) -> Capabilities {
        let (votes, campaigns, counts, serves) = match self {
            State::Leading => (false, false, true, true),
            State::Following => (false, false, true, false),
            State::Filling => (false, false, true, false),
            State::Empty => (false, false, false, false),
            State::CutOff => (true, true, true, false),
            State::Deposed => (true, false, true, false),
            State::Starting => (false, false, true, false),
        };
        Capabilities { votes, campaigns, counts, serves }
    }

    /// Returns the name that users see.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            State::Leading => "leading",
            State::Starting => "starting",
            State::Following => "following",
            State::Filling => "being filled",
            State::Empty => "empty",
            State::CutOff => "cut off",
            State::Deposed => "deposed",
        }
    }
}
