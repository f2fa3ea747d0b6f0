//! The history of the offset between the wall clock and the logical clock. Users search for older
//! messages by wall-clock time.

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::Millis;

const VERSION: u8 = 1;

/// The most changes of the offset that are kept. The oldest are dropped.
const STEPS_MAX: usize = 1_000;

/// The steps of the wall clock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WallClock {
    /// Each change: its logical time, and the new offset in milliseconds.
    steps: Vec<(Millis, i64)>,
}

impl WallClock {
    pub(crate) fn steps(&self) -> &[(Millis, i64)] {
        &self.steps
    }

    pub(crate) fn stepped(&mut self, now: Millis, ahead_ms: i64) {
        if self.steps.len() == STEPS_MAX {
            self.steps.remove(0);
        }
        self.steps.push((now, ahead_ms));
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        for (since, ahead_ms) in &self.steps {
            put_varint(out, *since);
            out.extend_from_slice(&ahead_ms.to_le_bytes());
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<WallClock, DecodeError> {
        from.version("wall clock version", VERSION)?;
        let mut steps = Vec::new();
        while !from.is_empty() {
            steps.push((from.varint()?, i64::from_le_bytes(from.array()?)));
        }
        Ok(WallClock { steps })
    }
}
