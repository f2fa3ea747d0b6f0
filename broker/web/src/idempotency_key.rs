//! The header `Idempotency-Key`, which makes a publish safe to repeat.

use axum::http::{HeaderMap, HeaderName};
use qwerq_proto::{ErrorCode, numbered_key, wire};

const HEADER: HeaderName = HeaderName::from_static("idempotency-key");

/// The key of a whole request, if it has one.
#[derive(Debug)]
pub struct IdempotencyKey<'a>(Option<&'a str>);

impl IdempotencyKey<'_> {
    /// Reads the header, with or without the quotes that its IETF draft requires.
    ///
    /// # Errors
    /// Fails if the header is repeated, is not UTF-8, or is empty, which would protect nothing.
    pub fn of(headers: &HeaderMap) -> Result<IdempotencyKey<'_>, wire::Error> {
        let mut values = headers.get_all(HEADER).iter();
        let Some(value) = values.next() else { return Ok(IdempotencyKey(None)) };
        match str::from_utf8(value.as_bytes()).map(unquoted) {
            Ok(key) if !key.is_empty() && values.next().is_none() => Ok(IdempotencyKey(Some(key))),
            _ => Err(ErrorCode::InvalidArgument.with(
                "the header Idempotency-Key must appear once, with a non-empty value in UTF-8",
            )),
        }
    }

    /// Refuses the header in a request that stores a message but cannot remember a key, because its
    /// sender would take the request for safe to repeat.
    ///
    /// # Errors
    /// Fails if the request has the header.
    pub fn refuse(headers: &HeaderMap) -> Result<(), wire::Error> {
        if !headers.contains_key(HEADER) {
            return Ok(());
        }
        Err(ErrorCode::InvalidArgument.with(
            "this request publishes a message each time, and takes no Idempotency-Key; remove the \
             header, or publish the message to the queue with it",
        ))
    }

    /// Gives the message at `index` of the request its key, unless it has one of its own.
    pub fn add_to(&self, item: &mut wire::PublishItem, index: usize) {
        if let Some(key) = self.0
            && item.idempotency_key.is_empty()
        {
            item.idempotency_key = numbered_key(key, index as u64);
        }
    }
}

/// Removes a pair of double quotes. Escapes stay, since a key is only compared with others.
fn unquoted(value: &str) -> &str {
    value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value)
}
