//! Formats options and schedules as qwerq.toml keys, for the plan of `apply` and the output of
//! `export`. `commands/apply/wanted.rs` parses them.

use qwerq_proto::queue_option::{Value as OptionValue, ValueKind, given};
use qwerq_proto::{PRIORITY_DEFAULT, duration, wire};
use qwerq_sqs::declared::Declared;
use toml::Value;

use crate::broker::contract::JsonContract;
use crate::input::setting::Setting;

/// TOML key-value pairs, in order.
pub(super) type Keys = Vec<(String, Value)>;

/// Returns the options that are set, as TOML keys. `longest_wait_ms` is used for a backoff that has
/// no maximum.
pub(super) fn of_options(options: &wire::QueueOptions, longest_wait_ms: u64) -> Keys {
    let with_flag = given(options).into_iter().filter(|(option, _)| option.flag.is_some());
    let value = |kind: ValueKind, value: &OptionValue| match (kind, value) {
        (ValueKind::Backoff, OptionValue::Number(first)) => {
            match options.retry_backoff_max_ms.unwrap_or(longest_wait_ms) {
                longest if *first == 0 && longest == longest_wait_ms => "none".into(),
                longest if *first > longest && longest == longest_wait_ms && *first <= 60_000 => {
                    duration::format_ms(*first).into()
                }
                // Cap the initial delay at the maximum, because a descending range is invalid.
                longest => format!(
                    "{}..{}",
                    duration::format_ms(longest.min(*first)),
                    duration::format_ms(longest)
                )
                .into(),
            }
        }
        // `auto` stays a number, which scripts can read.
        (
            ValueKind::Count | ValueKind::CountOrNone | ValueKind::CountOrAuto,
            OptionValue::Number(count @ 1..),
        ) => i64::try_from(*count).map_or_else(|_| count.to_string().into(), Value::from),
        _ => kind.written(value).into(),
    };
    with_flag.map(|(option, of)| (option.key(), value(option.kind, &of))).collect()
}

/// Returns the SQS attributes and tags as TOML tables, omitting empty ones.
pub(super) fn of_sqs(sqs: &Declared) -> Keys {
    let tables = [("sqs_attributes", &sqs.attributes), ("sqs_tags", &sqs.tags)]
        .into_iter()
        .filter(|(_, table)| !table.is_empty());
    tables.map(|(key, table)| (key.to_owned(), table.clone().into())).collect()
}

/// Like [`of_sqs`], but with a dotted key for each attribute and tag.
pub(super) fn of_each_in_sqs(sqs: &Declared) -> Keys {
    let tables = [("sqs_attributes", &sqs.attributes), ("sqs_tags", &sqs.tags)].into_iter();
    tables
        .flat_map(|(key, table)| {
            table.iter().map(move |(name, value)| {
                (format!("{key}.{}", key_of(name)), value.as_str().into())
            })
        })
        .collect()
}

/// Returns a schedule's fields, except its name, as TOML keys. Every field of `set` must be
/// populated.
pub(super) fn of_schedule(set: &wire::ScheduleSet, contract: Option<&JsonContract>) -> Keys {
    let headers: toml::Table = set
        .headers
        .iter()
        .map(|header| (header.name.clone(), header.value.as_str().into()))
        .collect();
    let (message_key, message) = message(set.payload(), contract);
    let keys = [
        ("cron", set.cron.as_deref().map(Value::from)),
        ("every", set.every_ms.map(|ms| duration::format_ms(ms).into())),
        ("tz", Some(set.tz().into())),
        ("missed", Some(set.missed().into())),
        ("jitter", set.jitter_ms.filter(|ms| *ms > 0).map(|ms| duration::format_ms(ms).into())),
        (message_key, Some(message)),
        ("headers", Some(headers.into())),
        ("key", Some(set.ordering_key().into())),
        ("lane", Some(set.lane().into())),
        ("priority", Some(i64::from(set.priority()).into())),
        ("ttl", set.ttl_ms.map(|ms| duration::format_ms(ms).into())),
    ];
    keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// Like [`of_schedule`], but omits default values.
pub(super) fn of_new_schedule(set: &wire::ScheduleSet, contract: Option<&JsonContract>) -> Keys {
    let is_default = |key: &str| match key {
        "tz" => set.tz() == "UTC",
        "missed" => set.missed() == "last",
        "body" | "hex" => set.payload().is_empty(),
        "headers" => set.headers.is_empty(),
        "key" => set.ordering_key() == set.name,
        "lane" => set.lane().is_empty(),
        "priority" => set.priority() == u32::from(PRIORITY_DEFAULT),
        _ => false,
    };
    of_schedule(set, contract).into_iter().filter(|(key, _)| !is_default(key)).collect()
}

/// Returns the most readable representation that round-trips to this payload.
fn message(payload: &[u8], contract: Option<&JsonContract>) -> (&'static str, Value) {
    let body = match contract {
        None => str::from_utf8(payload).ok().filter(|text| !text.contains('\0')).map(Value::from),
        Some(contract) => contract.decode(payload).ok().and_then(|json| {
            let gives_payload =
                |text: &String| contract.encode(text).is_ok_and(|again| again == payload);
            // TOML has no null, and the keys of a table are sorted.
            let table = serde_json::to_string(&json)
                .ok()
                .and_then(|text| serde_json::from_str::<toml::Table>(&text).ok());
            let table = table.filter(|table| {
                serde_json::to_string(table).is_ok_and(|text| gives_payload(&text))
            });
            table.map(Value::from).or_else(|| {
                serde_json::to_string(&json).ok().filter(gives_payload).map(Value::from)
            })
        }),
    };
    body.map_or_else(|| ("hex", hex::encode(payload).into()), |body| ("body", body))
}

/// Formats a value as one line of TOML. Control characters are escaped, so it is safe to print and
/// unaffected by line-ending conversion.
pub(super) fn written(value: &Value) -> String {
    let field = |(key, value): (&String, &Value)| format!("{} = {}", key_of(key), written(value));
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(written).collect::<Vec<_>>().join(", "))
        }
        Value::Table(table) if table.is_empty() => "{}".to_owned(),
        Value::Table(table) => {
            format!("{{ {} }}", table.iter().map(field).collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

fn key_of(name: &str) -> String {
    let is_bare = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if is_bare { name.to_owned() } else { quoted(name) }
}

fn quoted(text: &str) -> String {
    let is_odd = |character: char| {
        qwerq_proto::printable::is_control(character)
            || character.is_control()
            || character == '\u{feff}'
    };
    if text.contains(['"', '\\']) && !text.contains('\'') && !text.contains(is_odd) {
        return format!("'{text}'");
    }

    let escaped = text.chars().map(|character| match character {
        '"' | '\\' => format!("\\{character}"),
        '\n' => "\\n".to_owned(),
        '\t' => "\\t".to_owned(),
        '\u{10000}'.. if is_odd(character) => format!("\\U{:08X}", u32::from(character)),
        _ if is_odd(character) => format!("\\u{:04X}", u32::from(character)),
        _ => character.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
