//! [`Rate`]: a rate limit, expressed as deliveries per time span.
//!
//! This is only the setting. Dispatch counts deliveries and enforces it.

use crate::encoding::codec::{DecodeError, Decoder};

/// At most `count` deliveries in any span of `span_ms`. Both are above 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// How many deliveries.
    pub count: u32,
    /// In how many milliseconds.
    pub span_ms: u64,
}

impl Rate {
    /// The two numbers that are stored. Zeros: there is no limit.
    pub(crate) fn numbers(rate: Option<Rate>) -> [u64; 2] {
        rate.map_or([0, 0], |rate| [u64::from(rate.count), rate.span_ms])
    }

    /// Reads what [`Rate::numbers`] gave.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Option<Rate>, DecodeError> {
        let count = from.u32("rate")?;
        let span_ms = from.varint()?;
        Ok((count != 0 && span_ms != 0).then_some(Rate { count, span_ms }))
    }
}
