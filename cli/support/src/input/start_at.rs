//! Parses `--from`, the start position of a consumer group or reader.

use qwerq::StartAt;
use qwerq_proto::wire::start_at::At;

use crate::input::time;

/// The accepted forms of `--from`, as shown in the help.
pub const FORMS: &str = "beginning|end|offset=N|time=T";

/// Reads `beginning`, `end`, `offset=N` or `time=2026-12-01T11:48:03Z`; the error is a sentence for
/// the user.
pub fn parse(text: &str) -> Result<StartAt, String> {
    Ok(match qwerq_json::start_at::parse(text)? {
        At::Beginning(_) => StartAt::Beginning,
        At::End(_) => StartAt::End,
        At::Offset(offset) => StartAt::Offset(offset),
        At::TimeMs(ms) => StartAt::Time(time::at_ms(ms)),
    })
}
