//! Shared options and combined results for batch publishes. `publisher` sends the batches.

use std::fmt;

use qwerq_proto::{ErrorCode, numbered_key};

use crate::error::Error;
use crate::message::{Message, PublishOptions, Published};

/// The longest idempotency key that a broker takes.
pub(crate) const KEY_BYTES_MAX: usize = 1024;

/// The error detail with the zero-based position of an invalid message in its batch.
const INDEX: &str = "index";

/// The error detail of a valid message that was not sent: the position of the invalid one.
const CAUSED_BY: &str = "caused_by";

/// A typed message and its options, as one item of
/// [`Queue::publish_all`](crate::Queue::publish_all). Converts from `&M` and from
/// `(&M, PublishOptions)`.
#[derive(Debug, Clone)]
pub struct Outgoing<'m, M> {
    /// The message.
    pub message: &'m M,
    /// The message's headers, keys and delivery options.
    pub options: PublishOptions,
}

impl<'m, M> From<&'m M> for Outgoing<'m, M> {
    fn from(message: &'m M) -> Outgoing<'m, M> {
        Outgoing { message, options: PublishOptions::new() }
    }
}

impl<'m, M> From<(&'m M, PublishOptions)> for Outgoing<'m, M> {
    fn from((message, options): (&'m M, PublishOptions)) -> Outgoing<'m, M> {
        Outgoing { message, options }
    }
}

/// Not all messages of a batch were published.
#[derive(Debug, Clone)]
pub struct BatchError {
    results: Vec<Result<Published, Error>>,
}

impl BatchError {
    /// Returns one result for each message, in input order.
    pub fn results(&self) -> &[Result<Published, Error>] {
        &self.results
    }

    /// Consumes the error and returns the per-message results.
    #[must_use]
    pub fn into_results(self) -> Vec<Result<Published, Error>> {
        self.results
    }

    /// Returns the zero-based index and the error of the first failed message. It skips messages
    /// that were held back only because another one is invalid.
    #[must_use]
    pub fn first(&self) -> (usize, &Error) {
        let mut failed = self
            .results
            .iter()
            .enumerate()
            .filter_map(|(place, result)| Some((place, result.as_ref().err()?)));
        failed
            .find(|(_, error)| !is_held_back(error))
            .expect("a batch without a failure of its own is no error")
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = self.results.iter().filter(|result| result.is_err()).count();
        let (place, error) = self.first();
        if self.results.iter().any(|result| result.as_ref().is_err_and(is_held_back)) {
            return write!(f, "none of {failed} messages were published: {error}");
        }
        write!(
            f,
            "{failed} of {} messages were not published; the first is message {}: {error}",
            self.results.len(),
            place + 1
        )
    }
}

impl std::error::Error for BatchError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.first().1)
    }
}

/// Keeps only the first failure.
impl From<BatchError> for Error {
    fn from(error: BatchError) -> Error {
        error.first().1.clone()
    }
}

/// Collects the receipts, or returns a batch error if any publish failed.
pub(crate) fn all(results: Vec<Result<Published, Error>>) -> Result<Vec<Published>, BatchError> {
    match results.iter().any(Result::is_err) {
        true => Err(BatchError { results }),
        false => Ok(results.into_iter().flatten().collect()),
    }
}

/// Adds the position of an invalid message to its error, unless it is the only message.
pub(crate) fn at_index(mut error: Error, index: usize, count: usize) -> Error {
    if let Error::Refused(refusal) = &mut error
        && count > 1
    {
        refusal.message = format!("{} (message {} of {count})", refusal.message, index + 1);
        refusal.details.insert(INDEX.to_owned(), index.to_string());
    }
    error
}

/// Returns the messages if all were encoded, or else an error for each. A valid message then gets
/// the first invalid one's error, marked with [`CAUSED_BY`].
pub(crate) fn all_or_none(
    encoded: Vec<Result<Message, Error>>,
) -> Result<Vec<Message>, Vec<Result<Published, Error>>> {
    let first_invalid = encoded
        .iter()
        .enumerate()
        .find_map(|(index, message)| message.as_ref().err().map(|error| (index, error.clone())));
    let Some((index, mut held_back)) = first_invalid else {
        return Ok(encoded.into_iter().flatten().collect());
    };

    if let Error::Refused(refusal) = &mut held_back {
        refusal.message =
            format!("not sent, because another message is invalid: {}", refusal.message);
        refusal.details = [(CAUSED_BY.to_owned(), index.to_string())].into();
    }
    let results = encoded.into_iter().map(|message| message.and_then(|_| Err(held_back.clone())));
    Err(results.collect())
}

fn is_held_back(error: &Error) -> bool {
    error.refusal().is_some_and(|refusal| refusal.detail(CAUSED_BY).is_some())
}

/// Fills each message's unset options from `common`. If they cannot share those, returns an error
/// for every message.
pub(crate) fn with_options(
    messages: impl IntoIterator<Item = Message>,
    common: &PublishOptions,
) -> Result<Vec<Message>, Vec<Result<Published, Error>>> {
    let mut messages: Vec<Message> = messages.into_iter().collect();
    let refuse_all = |count: usize, text: String| {
        vec![Err(Error::local(ErrorCode::InvalidArgument, text)); count]
    };
    if let Some(option) = identifying_option(common).filter(|_| messages.len() > 1) {
        let text = format!(
            "`{option}` identifies one message, so a batch cannot share it; set it for each message"
        );
        return Err(refuse_all(messages.len(), text));
    }

    let mut too_long = None;
    for (place, message) in messages.iter_mut().enumerate() {
        // The broker validates a message's own key, and refuses only that message.
        let has_key = message.options.idempotency_key.is_some();
        fill_in(&mut message.options, common, place);
        let key = message
            .options
            .idempotency_key
            .as_ref()
            .filter(|key| !has_key && key.len() > KEY_BYTES_MAX);
        too_long = too_long.or(key.map(|_| place));
    }

    let Some(place) = too_long else {
        return Ok(messages);
    };
    let text = format!(
        "the idempotency key of message {} is longer than {KEY_BYTES_MAX} bytes; nothing was sent",
        place + 1
    );
    Err(refuse_all(messages.len(), text))
}

/// Returns the name of an option that is set, and that only one message can have.
fn identifying_option(options: &PublishOptions) -> Option<&'static str> {
    let is_set = |key: Option<&str>| key.is_some_and(|key| !key.is_empty());
    if is_set(options.get_delay_key()) {
        Some("delay_key")
    } else if is_set(options.get_unique_key()) {
        Some("unique_key")
    } else {
        options.id.map(|_| "id")
    }
}

fn fill_in(own: &mut PublishOptions, common: &PublishOptions, place: usize) {
    for (name, value) in common.headers.iter() {
        if own.headers.get(name).is_none() {
            own.headers.push(name, value);
        }
    }

    if own.idempotency_key.is_none() {
        // Messages with identical keys would be deduplicated.
        own.idempotency_key =
            common.idempotency_key.as_ref().map(|key| numbered_key(key, place as u64));
    }

    if own.ordering_key.is_none() {
        own.ordering_key.clone_from(&common.ordering_key);
    }
    if let Some(common) = common.flow() {
        own.flow_mut().fill_in(common);
    }

    if own.delay.is_none() && own.deliver_at.is_none() {
        (own.delay, own.deliver_at) = (common.delay, common.deliver_at);
    }
    own.ttl = own.ttl.or(common.ttl);
    own.id = own.id.or(common.id);
}
