//! The broker's lifecycle phase, which determines whether it accepts requests. `serve` advances the
//! phase, and front ends read it.

use std::sync::atomic::{AtomicU8, Ordering};

/// A phase of the broker's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The broker is loading its stored data.
    Starting,
    /// Recovery is done, and the port of the binary protocol accepts connections.
    Ready,
    /// The broker is finishing the work in progress, and accepts nothing new.
    Draining,
}

/// The current phase. It never goes back.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle(AtomicU8);

impl Lifecycle {
    /// Does nothing if the broker is in a later phase already.
    pub(crate) fn advance_to(&self, phase: Phase) {
        self.0.fetch_max(phase as u8, Ordering::Release);
    }

    /// Returns the current phase.
    pub(crate) fn phase(&self) -> Phase {
        [Phase::Starting, Phase::Ready, Phase::Draining]
            [usize::from(self.0.load(Ordering::Acquire))]
    }
}
