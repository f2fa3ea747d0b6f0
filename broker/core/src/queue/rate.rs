//! [`Rate`]: a rate limit, expressed as deliveries per time span.
//!
//! This is only the setting. Dispatch counts deliveries and enforces it.

use crate::encoding::codec::{DecodeError, Decoder};

/// At most `count` deliveries in any period of `span_ms`. Both are above 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// The number of deliveries.
    pub count: u32,
    /// The period, in milliseconds.
    pub span_ms: u64,
}

impl Rate {
    /// Returns the two numbers that are stored, or zeros if there is no limit.
    pub(crate) fn numbers(rate: Option<Rate>) -> [u64; 2] {
        rate.map_or([0, 0], |rate| [u64::from(rate.count), rate.span_ms])
    }

    /// Decodes the two numbers of [`Rate::numbers`].
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Option<Rate>, DecodeError> {
        let count = from.u32("rate")?;
        let span_ms = from.varint()?;
        Ok((count != 0 && span_ms != 0).then_some(Rate { count, span_ms }))
    }
}
