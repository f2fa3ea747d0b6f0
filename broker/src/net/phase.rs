//! The broker's lifecycle phase, which determines whether it accepts requests. `serve` advances the
//! phase, and front ends read it.

use std::sync::atomic::{AtomicU8, Ordering};

/// Where the broker is between its start and its stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It reads its stored data.
    Starting,
    /// Recovery is done, and the port of the binary protocol accepts connections.
    Ready,
    /// It finishes what is in progress, and takes nothing new.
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

    pub(crate) fn phase(&self) -> Phase {
        [Phase::Starting, Phase::Ready, Phase::Draining]
            [usize::from(self.0.load(Ordering::Acquire))]
    }
}
