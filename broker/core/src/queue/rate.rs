//! [`Rate`]: a rate limit, expressed as deliveries per time span.
//!
//! This is only the setting. Dispatch counts deliveries and enforces it.

use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::format::Format;

/// The longest interval between deliveries that versions before 0.1.4 accept.
const OLD_INTERVAL_MS_MAX: u64 = 60_000;

/// At most `count` deliveries in any period of `span_ms`. Both are above 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// The number of deliveries.
    pub count: u32,
    /// The period, in milliseconds.
    pub span_ms: u64,
}

impl Rate {
    /// Returns the oldest format that can store a rate limit.
    ///
    /// An older version could decode a slower rate than it accepts. However, it validates all of a
    /// group's options whenever one changes, so it would then refuse unrelated changes.
    pub(crate) fn format(rate: Option<Rate>) -> Format {
        match rate {
            Some(rate) if rate.span_ms > u64::from(rate.count) * OLD_INTERVAL_MS_MAX => {
                Format::V0_1_4
            }
            _ => Format::FLOW_CONTROL,
        }
    }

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
