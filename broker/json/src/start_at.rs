//! Parses the start position of a consumer group or reader, for the CLI and REST.

use qwerq_proto::wire::start_at::At;
use qwerq_text::timestamp;

/// Reads `beginning`, `end`, `offset=N` or `time=2026-12-01T11:48:03Z`.
///
/// # Errors
/// A sentence for the user.
pub fn parse(text: &str) -> Result<At, String> {
    match text.split_once('=') {
        None if text == "beginning" => Ok(At::Beginning(true)),
        None if text == "end" => Ok(At::End(true)),
        Some(("offset", number)) => number
            .parse()
            .map(At::Offset)
            .map_err(|_| format!("{number:?} is not an offset; offsets are whole numbers from 0")),
        Some(("time", time)) => timestamp::parse_ms(time).map(At::TimeMs),
        _ => Err(format!(
            "{text:?} is not one of beginning, end, offset=N and time=2026-12-01T11:48:03Z"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_start_positions_are_parsed_and_others_are_refused() {
        for (text, at) in [
            ("beginning", At::Beginning(true)),
            ("end", At::End(true)),
            ("offset=7", At::Offset(7)),
            ("time=1970-01-01T00:00:01Z", At::TimeMs(1_000)),
        ] {
            assert_eq!(parse(text), Ok(at));
        }
        for text in ["", "start", "offset=", "offset=-1", "time=now", "7", "beginning=1"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
