//! Converts a row to a message: parses its options, and encodes its JSON body with the queue's
//! contract.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use qwerq::{Bytes, Client, ErrorCode, Message, MessageId, PublishOptions};
use qwerq_broker::timestamp;
use qwerq_cli_support::broker::contract::JsonContract;
use serde::Deserialize;

use super::keys;
use super::rows::{Claimed, Refused};

/// A version of a contract, by its content.
pub(super) type Fingerprint = [u8; 32];

/// A row that can be published.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) id: i64,
    pub(super) sent_as: String,
    pub(super) contract: Option<Fingerprint>,
    pub(super) message: Message,
}

/// The version of a queue's contract by which bodies are converted.
#[derive(Debug)]
pub(super) struct Active {
    fingerprint: Fingerprint,
    json: JsonContract,
}

impl Active {
    /// Makes `known` the active version, or `None` if the queue has no contract. It fetches the
    /// descriptors only if they have changed.
    pub(super) async fn refresh(
        known: &mut Option<Active>,
        broker: &Client,
        queue: &str,
    ) -> Result<(), qwerq::Error> {
        let versions = match broker.schema_versions(queue).await {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::SchemaNotFound | ErrorCode::QueueNotFound)
                ) =>
            {
                Vec::new()
            }
            versions => versions?,
        };
        let Some(version) = versions.into_iter().find(|version| version.active) else {
            *known = None;
            return Ok(());
        };
        if known.as_ref().is_none_or(|known| known.fingerprint[..] != version.fingerprint[..]) {
            let schema = broker.schema_by_fingerprint(queue, &version.fingerprint).await?;
            let unreadable = |why: String| {
                qwerq::Error::from(
                    ErrorCode::SchemaInvalid.with(format!("cannot read the contract: {why}")),
                )
            };
            let fingerprint = Fingerprint::try_from(&version.fingerprint[..])
                .map_err(|error| unreadable(error.to_string()))?;
            *known = Some(Active {
                fingerprint,
                json: JsonContract::new(&schema.descriptor_set, &version.message_type)
                    .map_err(unreadable)?,
            });
        }
        Ok(())
    }
}

/// The column `options`. The names are those of REST.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Options {
    headers: Option<BTreeMap<String, String>>,
    ordering_key: Option<String>,
    idempotency_key: Option<String>,
    lane: Option<String>,
    priority: Option<u8>,
    delay_key: Option<String>,
    unique_key: Option<String>,
    delay_ms: Option<u64>,
    max_delay_ms: Option<u64>,
    ttl_ms: Option<u64>,
    deliver_at: Option<String>,
    deliver_at_ms: Option<u64>,
}

/// Converts a row. `active` is the queue's contract.
pub(super) fn of_row(row: Claimed, active: Option<&Active>) -> Result<Outgoing, Refused> {
    let id = row.id;
    let refused =
        |code: ErrorCode, error: String| Refused { id, code: code.name().to_owned(), error };
    let invalid = |error: &str| refused(ErrorCode::InvalidArgument, error.to_owned());
    let mut options = options(row.options.as_deref().unwrap_or("null"))
        .map_err(|why| invalid(&format!("options: {why}")))?;
    options.id = MessageId::from_slice(&row.message_id);
    options.idempotency_key.get_or_insert_with(|| keys::idempotency_key(&row.sent_as));
    let contract =
        row.contract.filter(|contract| !contract.is_empty()).map(Fingerprint::try_from).transpose();
    let contract = contract.map_err(|_| {
        invalid("`contract` is not a fingerprint of 32 bytes; correct it, or set it to null")
    })?;
    let (payload, contract) = match (row.body, active) {
        (None, _) => (row.payload.unwrap_or_default(), contract),
        (Some(_), _) if contract.is_some() => {
            return Err(invalid(
                "`contract` applies only to a `payload`; set it to null when using `body`",
            ));
        }
        (Some(body), None) => (body.into_bytes(), None),
        (Some(body), Some(active)) => {
            let hint = if body.trim_start().starts_with("\"{") { TWICE } else { "" };
            let payload = active.json.encode(&body).map_err(|why| {
                refused(ErrorCode::SchemaViolation, format!("`body` is {why}{hint}"))
            })?;
            (payload, Some(active.fingerprint))
        }
    };
    Ok(Outgoing {
        id,
        sent_as: row.sent_as,
        contract,
        message: Message::new(Bytes::from(payload)).with(options),
    })
}

/// Follows an error about a JSON string that has an object in it.
const TWICE: &str =
    "; the driver has encoded the JSON twice, so pass it as cast(cast($1 as text) as json)";

fn options(text: &str) -> Result<PublishOptions, String> {
    let given: Options = match text.trim() {
        "null" => Options::default(),
        object if object.starts_with('{') => {
            serde_json::from_str(object).map_err(|error| error.to_string())?
        }
        other => {
            return Err(format!(
                "this is not a JSON object{}",
                if other.starts_with("\"{") { TWICE } else { "" }
            ));
        }
    };
    let deliver_at_ms = match (given.deliver_at, given.deliver_at_ms) {
        (Some(_), Some(_)) => return Err("give deliver_at or deliver_at_ms, not both".to_owned()),
        (Some(time), None) => Some(timestamp::parse_ms(&time)?),
        (None, ms) => ms,
    };
    let deliver_at = deliver_at_ms.map(|ms| {
        UNIX_EPOCH.checked_add(Duration::from_millis(ms)).ok_or("deliver_at_ms is too late")
    });
    let mut options = PublishOptions {
        headers: given.headers.unwrap_or_default().into_iter().collect(),
        ordering_key: given.ordering_key,
        idempotency_key: given.idempotency_key.filter(|key| !key.is_empty()),
        delay: given.delay_ms.map(Duration::from_millis),
        deliver_at: deliver_at.transpose()?,
        ttl: given.ttl_ms.map(Duration::from_millis),
        id: None,
    };
    options = given.lane.into_iter().fold(options, PublishOptions::lane);
    options = given.priority.into_iter().fold(options, PublishOptions::priority);
    options = given.delay_key.into_iter().fold(options, PublishOptions::delay_key);
    options = given.unique_key.into_iter().fold(options, PublishOptions::unique_key);
    Ok(given
        .max_delay_ms
        .map(Duration::from_millis)
        .into_iter()
        .fold(options, PublishOptions::max_delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(options: &str) -> Result<PublishOptions, String> {
        let (sent_as, options) = ("abcdefgh70000.65535".to_owned(), Some(options.to_owned()));
        let row = Claimed {
            id: 1,
            sent_as,
            message_id: vec![7; 16],
            payload: Some(Vec::new()),
            contract: None,
            body: None,
            options,
        };
        of_row(row, None).map(|outgoing| outgoing.message.options).map_err(|refused| refused.error)
    }

    #[test]
    fn a_row_has_its_numbered_key_unless_it_brings_one() {
        for options in [
            "null",
            " {}",
            r#"{"idempotency_key": ""}"#,
            r#"{"idempotency_key": null, "headers": null}"#,
        ] {
            assert_eq!(
                convert(options).unwrap().idempotency_key.as_deref(),
                Some("\u{1}abcdefgh70000.65535"),
                "{options}"
            );
        }
        let own = convert(r#"{"idempotency_key": "order-1"}"#).unwrap();
        assert_eq!(
            (own.idempotency_key.as_deref(), own.id),
            (Some("order-1"), Some(MessageId([7; 16])))
        );
    }

    #[test]
    fn options_that_cannot_be_followed_are_refused() {
        for (options, part) in [
            (
                r#"{"orderingKey": "a"}"#,
                "unknown field `orderingKey`, expected one of `headers`, `ordering_key`",
            ),
            (r#"{"delay_ms": -1}"#, "-1"),
            (r#"{"lane": "a", "lane": "b"}"#, "duplicate"),
            (r#"{"deliver_at": "tomorrow"}"#, "is not a time"),
            (r#"{"deliver_at": "2026-12-01T11:48:03Z", "deliver_at_ms": 1}"#, "not both"),
            (r#""{\"lane\": \"a\"}""#, "twice"),
            ("[]", "not a JSON object"),
        ] {
            let why = convert(options).unwrap_err();
            assert!(why.contains(part), "{options}: {why}");
        }
    }
}
