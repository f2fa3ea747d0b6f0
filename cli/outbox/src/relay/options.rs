//! Parses the column `options`. The row is already committed, so values are converted wherever
//! their meaning is clear.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use qwerq::PublishOptions;
use qwerq_proto::excerpt;
use qwerq_text::timestamp;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::coercion;

/// The column `options`. Its field names match the REST API.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Options {
    headers: Option<BTreeMap<String, Option<Text>>>,
    ordering_key: Option<Text>,
    idempotency_key: Option<Text>,
    lane: Option<Text>,
    priority: Option<Text>,
    delay_key: Option<Text>,
    unique_key: Option<Text>,
    delay_ms: Option<Text>,
    max_delay_ms: Option<Text>,
    ttl_ms: Option<Text>,
    deliver_at: Option<Text>,
    deliver_at_ms: Option<Text>,
}

/// Any JSON value, as text.
#[derive(Debug)]
struct Text(String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        <&RawValue>::deserialize(deserializer).map(|value| Text(coercion::text(value)))
    }
}

/// Parses the column's JSON text.
pub(super) fn parse(json: &str) -> Result<PublishOptions, String> {
    let given: Options = match json.trim() {
        "null" => Options::default(),
        object if object.starts_with('{') => {
            serde_json::from_str(object).map_err(|error| error.to_string())?
        }
        _ => return Err("this is not a JSON object".to_owned()),
    };

    let headers = given.headers.into_iter().flatten();
    let mut options = PublishOptions {
        headers: headers.filter_map(|(name, value)| Some((name, value?.0))).collect(),
        ordering_key: given.ordering_key.map(|key| key.0),
        idempotency_key: given.idempotency_key.map(|key| key.0).filter(|key| !key.is_empty()),
        delay: given.delay_ms.map(|ms| duration("delay_ms", &ms.0)).transpose()?,
        deliver_at: deliver_at(given.deliver_at, given.deliver_at_ms)?,
        ttl: given.ttl_ms.map(|ms| ttl(&ms.0)).transpose()?,
        ..PublishOptions::new()
    };
    if let Some(Text(lane)) = given.lane {
        options = options.lane(lane);
    }

    if let Some(Text(text)) = given.priority {
        options = options.priority(priority(&text)?);
    }
    if let Some(Text(key)) = given.delay_key {
        options = options.delay_key(key);
    }

    if let Some(Text(key)) = given.unique_key {
        options = options.unique_key(key);
    }
    if let Some(Text(ms)) = given.max_delay_ms {
        options = options.max_delay(duration("max_delay_ms", &ms)?);
    }
    Ok(options)
}

/// Parses milliseconds or an `interval`, rounding up. A negative delay is overdue, and becomes 0.
fn duration(name: &str, text: &str) -> Result<Duration, String> {
    let ms = text.parse().ok().or_else(|| Some(coercion::interval_micros(text)? as f64 / 1e3));
    let ms = ms
        .filter(|ms: &f64| ms.is_finite())
        .ok_or_else(|| format!("{name} is `{}`; use milliseconds", excerpt(text)))?;
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, also at 0")]
    Ok(Duration::from_millis(ms.ceil() as u64))
}

fn ttl(text: &str) -> Result<Duration, String> {
    if text.starts_with('-') {
        return Err(format!("ttl_ms is {}, so the message has already expired", excerpt(text)));
    }
    duration("ttl_ms", text)
}

fn priority(text: &str) -> Result<u8, String> {
    // A `numeric` prints its scale, as in `5.00`.
    let whole = text.trim_end_matches('0').strip_suffix('.').unwrap_or(text);
    whole.parse().map_err(|_| format!("priority is `{}`; use 0 to 9", excerpt(text)))
}

fn deliver_at(time: Option<Text>, ms: Option<Text>) -> Result<Option<SystemTime>, String> {
    let since_epoch = match (time, ms) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => return Err("give deliver_at or deliver_at_ms, not both".to_owned()),
        (Some(time), None) => Duration::from_millis(timestamp::parse_ms(&coercion::time(&time.0))?),
        (None, Some(ms)) => duration("deliver_at_ms", &ms.0)?,
    };
    Ok(Some(UNIX_EPOCH.checked_add(since_epoch).ok_or("deliver_at_ms is too late")?))
}
