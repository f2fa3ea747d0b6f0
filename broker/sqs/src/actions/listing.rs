//! ListQueues and ListDeadLetterSourceQueues. They list only queues on which the caller has a
//! permission, sorted by name.

use qwerq_broker::front_end::QueueNames;
use qwerq_proto::name::{DLQ_SUFFIX, NAME_BYTES_MAX};
use serde::{Deserialize, Serialize};

use super::Call;
use crate::error::Error;
use crate::parameter::{Integer, invalid, within};
use crate::settings::Settings;

const PAGE_MAX: u32 = 1_000;

/// A pagination token is this prefix followed by the last name on the page.
const TOKEN_PREFIX: &str = "after:";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_url: Option<String>,
    queue_name_prefix: Option<String>,
    max_results: Option<Integer>,
    next_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Queues {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    queue_urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

/// SQS starts this list's name with a lowercase letter, and includes it even when it is empty.
#[derive(Serialize)]
pub(super) struct Sources {
    #[serde(rename = "queueUrls")]
    queue_urls: Vec<String>,
    #[serde(rename = "NextToken", skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

pub(super) async fn queues(call: &Call<'_>, mut request: Request) -> Result<Queues, Error> {
    let prefix = request.queue_name_prefix.take().unwrap_or_default();
    page(call, &request, QueueNames { prefix, ..QueueNames::default() }).await
}

pub(super) async fn sources(call: &Call<'_>, request: Request) -> Result<Sources, Error> {
    let (name, _) = call.to_read(request.queue_url.as_deref()).await?;
    if let Some(source) = name.queue.strip_suffix(DLQ_SUFFIX) {
        let view = call
            .find(source)
            .await?
            .filter(|view| Settings(view).dead_letter_queue().as_ref() == Some(&name.queue));
        let known = view.filter(|_| call.session.caller().principal.knows(source));
        return Ok(Sources {
            queue_urls: known.map(|_| call.location().url(source)).into_iter().collect(),
            next_token: None,
        });
    }
    let wanted = QueueNames { dead_letter_queue: Some(name.queue), ..QueueNames::default() };
    let Queues { queue_urls, next_token } = page(call, &request, wanted).await?;
    Ok(Sources { queue_urls, next_token })
}

async fn page(call: &Call<'_>, request: &Request, wanted: QueueNames) -> Result<Queues, Error> {
    let max_results = within("MaxResults", request.max_results, 1..=PAGE_MAX)?;
    let after = match request.next_token.as_deref().unwrap_or_default() {
        "" => "",
        token => {
            let after =
                token.strip_prefix(TOKEN_PREFIX).filter(|after| after.len() <= 2 * NAME_BYTES_MAX);
            after.ok_or_else(|| {
                invalid("NextToken", token, "Use the NextToken from the previous page.")
            })?
        }
    };
    let limit = max_results.unwrap_or(PAGE_MAX) as usize;
    let wanted = QueueNames { after: after.to_owned(), limit: limit + 1, ..wanted };
    let mut names = call.endpoint.broker.queue_names(call.session.caller(), wanted).await;

    // As in SQS, only a request with MaxResults gets a token.
    let has_more = max_results.is_some() && names.len() > limit;
    names.truncate(limit);
    let next_token = names.last().filter(|_| has_more).map(|last| format!("{TOKEN_PREFIX}{last}"));
    Ok(Queues {
        queue_urls: names.iter().map(|name| call.location().url(name)).collect(),
        next_token,
    })
}
