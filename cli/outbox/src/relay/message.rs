//! Converts a row to a message: parses its options, and encodes its JSON body with the queue's
//! contract.

use qwerq::{Bytes, ErrorCode, Message, MessageId};

use super::contracts::{Contracts, Fingerprint};
use super::rows::{Claimed, Refused};
use super::{keys, options};

/// A row that can be published.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) id: i64,
    pub(super) sent_as: String,
    pub(super) contract: Option<Fingerprint>,
    pub(super) message: Message,
}

/// Converts a row for which `contracts` has been prepared.
pub(super) fn of_row(row: Claimed, contracts: &Contracts) -> Result<Outgoing, Refused> {
    let id = row.id;
    let refused =
        |code: ErrorCode, error: String| Refused { id, code: code.name().to_owned(), error };
    let invalid = |error: &str| refused(ErrorCode::InvalidArgument, error.to_owned());
    let json = row.options.as_deref().unwrap_or("null");
    let mut options =
        options::parse(json).map_err(|why| invalid(&format!("options: {why}{}", hint(json))))?;
    options.id = MessageId::from_slice(&row.message_id);
    options.idempotency_key.get_or_insert_with(|| keys::idempotency_key(&row.sent_as));
    let contract =
        row.contract.filter(|contract| !contract.is_empty()).map(Fingerprint::try_from).transpose();
    let contract = contract.map_err(|_| {
        invalid("`contract` is not a fingerprint of 32 bytes; correct it, or set it to null")
    })?;
    let (payload, contract) = match row.body {
        None => (row.payload.unwrap_or_default(), contract),
        Some(_) if contract.is_some() => {
            return Err(invalid(
                "`contract` applies only to a `payload`; set it to null when using `body`",
            ));
        }
        Some(body) => contracts.encode(&body, row.created_at_ms).map_err(|why| {
            refused(ErrorCode::SchemaViolation, format!("`body` is {why}{}", hint(&body)))
        })?,
    };
    Ok(Outgoing {
        id,
        sent_as: row.sent_as,
        contract,
        message: Message::new(Bytes::from(payload)).with(options),
    })
}

/// Returns advice to append to an error if `json` is a string that contains an object.
fn hint(json: &str) -> &'static str {
    if json.trim_start().starts_with("\"{") {
        "; the driver has encoded the JSON twice, so pass it as cast(cast($1 as text) as json)"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use qwerq::PublishOptions;

    use super::*;

    fn convert(options: &str) -> Result<PublishOptions, String> {
        let sent_as = "abcdefgh70000.65535".to_owned();
        let options = Some(options.to_owned());
        let row = Claimed {
            id: 1,
            sent_as,
            message_id: vec![7; 16],
            payload: Some(Vec::new()),
            contract: None,
            body: None,
            options,
            created_at_ms: 0,
        };
        of_row(row, &Contracts::default())
            .map(|outgoing| outgoing.message.options)
            .map_err(|refused| refused.error)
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
    fn invalid_options_are_refused() {
        for (options, part) in [
            (
                r#"{"orderingKey": "a"}"#,
                "unknown field `orderingKey`, expected one of `headers`, `ordering_key`",
            ),
            (r#"{"ttl_ms": -1}"#, "-1"),
            (r#"{"delay_ms": "NaN"}"#, "use milliseconds"),
            (r#"{"delay_ms": "1 mon"}"#, "use milliseconds"),
            (r#"{"priority": 1.5}"#, "use 0 to 9"),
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
