//! The encoding of [`Controls`] in a row, and of a [`Control`] in an entry.

use super::{Control, Controls, GroupOptions, LaneException, OwnLimits, Pause};
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::format::{self, Format};
use crate::queue::rate::Rate;
use crate::stored::key_hash;

/// Appends a presence byte, followed by the numbers if there are any.
fn put_option<const N: usize>(out: &mut Vec<u8>, numbers: Option<[u64; N]>) {
    out.push(u8::from(numbers.is_some()));
    numbers.into_iter().flatten().for_each(|number| put_varint(out, number));
}

fn option<'a, T>(
    from: &mut Decoder<'a>,
    read: impl FnOnce(&mut Decoder<'a>) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    (from.byte()? != 0).then(|| read(from)).transpose()
}

/// A flag in the first byte of [`OwnLimits`]: a burst follows that byte.
const HAS_BURST: u8 = 2;

impl OwnLimits {
    fn encode(self, out: &mut Vec<u8>) {
        out.push(
            u8::from(self.max_in_flight.is_some())
                | if self.burst.is_some() { HAS_BURST } else { 0 },
        );
        self.burst
            .map(u64::from)
            .into_iter()
            .chain(self.max_in_flight)
            .for_each(|number| put_varint(out, number));
        put_option(out, self.rate.map(Rate::numbers));
    }

    fn decode(from: &mut Decoder<'_>) -> Result<OwnLimits, DecodeError> {
        let flags = from.byte()?;
        Ok(OwnLimits {
            burst: (flags & HAS_BURST != 0).then(|| from.u32("burst")).transpose()?,
            max_in_flight: (flags & 1 != 0).then(|| from.varint()).transpose()?,
            rate: option(from, Rate::decode)?,
        })
    }
}

impl GroupOptions {
    fn encode(self, out: &mut Vec<u8>) {
        let GroupOptions {
            limits,
            lane_limits,
            max_deliveries,
            retry_backoff_ms,
            visibility_timeout_ms,
        } = self;
        limits.encode(out);
        lane_limits.encode(out);
        put_option(out, max_deliveries.map(|max| [u64::from(max)]));
        put_option(out, retry_backoff_ms.map(<[u64; 2]>::from));
        put_option(out, visibility_timeout_ms.map(|timeout| [timeout]));
    }

    fn decode(from: &mut Decoder<'_>) -> Result<GroupOptions, DecodeError> {
        Ok(GroupOptions {
            limits: OwnLimits::decode(from)?,
            lane_limits: OwnLimits::decode(from)?,
            max_deliveries: option(from, |from| from.u32("max_deliveries"))?,
            retry_backoff_ms: option(from, |from| Ok((from.varint()?, from.varint()?)))?,
            visibility_timeout_ms: option(from, Decoder::varint)?,
        })
    }
}

impl LaneException {
    fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.name.as_bytes());
        self.limits.encode(out);
        put_varint(out, self.pause.0);
    }

    fn decode(from: &mut Decoder<'_>) -> Result<LaneException, DecodeError> {
        Ok(LaneException {
            name: from.text()?.to_owned(),
            limits: OwnLimits::decode(from)?,
            pause: Pause(from.varint()?),
        })
    }
}

impl Control {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Control::Pause(pause) => {
                out.push(1);
                put_varint(out, pause.0);
            }
            Control::Options(options) => {
                out.push(2);
                options.encode(out);
            }
            Control::Lane(lane) => {
                out.push(3);
                lane.encode(out);
            }
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Control, DecodeError> {
        Ok(match from.byte()? {
            1 => Control::Pause(Pause(from.varint()?)),
            2 => Control::Options(GroupOptions::decode(from)?),
            3 => Control::Lane(LaneException::decode(from)?),
            other => return Err(DecodeError::Newer { what: "control", number: u64::from(other) }),
        })
    }
}

impl Controls {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(Format::PREVIOUS.0);
        put_varint(out, self.pause.0);
        self.options.encode(out);
        put_varint(out, self.lanes.len() as u64);
        self.lanes.values().for_each(|lane| lane.encode(out));
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Controls, DecodeError> {
        format::format(from, "controls version")?;
        let pause = Pause(from.varint()?);
        let options = GroupOptions::decode(from)?;
        let lanes = (0..from.count("lanes")?)
            .map(|_| LaneException::decode(from).map(|lane| (key_hash(&lane.name), lane)));
        Ok(Controls { pause, options, lanes: lanes.collect::<Result<_, _>>()? })
    }
}
