//! What a member is, and what it may do then. This is the one table of it: votes, campaigns, answers to leaders, `/readyz` and
//! `cluster status` follow it, and so does docs/clustering.md.

use std::sync::atomic::Ordering;

use super::link::Standing;
use super::raft::election;
use super::raft::lease::Lease;
use super::raft::log::Log;
use super::raft::moment::Moment;
use crate::files::Files;

/// What a member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It was elected, and a majority has answered it of late.
    Leading,
    /// It started a moment ago, and hears no leader yet. It keeps the promise that it may have given one before: `lease.rs`.
    Starting,
    /// It hears a leader.
    Following,
    /// It has lost its files, and copies what the others have: `healing.rs`.
    Filling,
    /// Its votes are gone too, and it does not know yet which leaders it may follow: `promises.rs`.
    Empty,
    /// It hears no leader.
    CutOff,
    /// It was elected, and no majority answers it any more.
    Deposed,
}

/// What a member may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "it is a row of a table")]
pub(crate) struct Rights {
    /// Vote for another node, if that has no less than it.
    pub(crate) votes: bool,
    /// Ask for votes, if a majority would give them.
    pub(crate) stands: bool,
    /// Count for what is committed, and for the leader's lease.
    pub(crate) counts: bool,
    /// Answer clients: reads, deliveries, everything.
    pub(crate) serves: bool,
}

impl State {
    /// What a member is at this moment.
    pub(crate) fn of<F: Files>(log: &Log<F>, standing: &Standing, lease: &Lease) -> State {
        let led = standing.led.load(Ordering::Acquire);
        if log.has_no_promises() {
            State::Empty
        } else if log.is_healing() {
            State::Filling
        } else if led > 0 {
            if lease.holds(led, Moment::now()) { State::Leading } else { State::Deposed }
        } else if election::hears(standing) {
            State::Following
        } else if standing.is_starting() {
            State::Starting
        } else {
            State::CutOff
        }
    }

    /// What it may do then.
    pub(crate) const fn rights(self) -> Rights {
        let (votes, stands, counts, serves) = match self {
            State::Leading => (false, false, true, true),
            State::Following => (false, false, true, false),
            State::Filling => (false, false, true, false),
            State::Empty => (false, false, false, false),
            State::CutOff => (true, true, true, false),
            State::Deposed => (true, false, true, false),
            State::Starting => (false, false, true, false),
        };
        Rights { votes, stands, counts, serves }
    }

    /// As users read it.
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
