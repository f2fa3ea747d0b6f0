//! TagQueue, UntagQueue and ListQueueTags. Each tag is a label of the queue.

use std::collections::BTreeMap;

use qwerq_broker::front_end::{QueueChange, QueueView};
use serde::{Deserialize, Serialize};

use super::{Call, OfQueue};
use crate::error::{Error, Kind};
use crate::parameter::{Map, invalid, is_text, missing};

const COUNT_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

/// A tag is stored as a label whose name is this prefix followed by the tag's key.
pub(crate) const PREFIX: &str = "sqs.tag.";

type Tags = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_url: Option<String>,
    tags: Option<Map<String>>,
    tag_keys: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Found {
    #[serde(skip_serializing_if = "Tags::is_empty")]
    tags: Tags,
}

pub(super) async fn add(call: &Call<'_>, request: Request) -> Result<(), Error> {
    let view = call.to_update(request.queue_url.as_deref()).await?;
    let tags = request
        .tags
        .map(|tags| tags.0)
        .filter(|tags| !tags.is_empty())
        .ok_or_else(|| missing("Tags"))?;
    let change = QueueChange {
        name: view.name.to_string(),
        labels: labels(tags, Some(&view))?,
        ..QueueChange::default()
    };
    Ok(call.session.update_queue(change).await?)
}

pub(super) async fn remove(call: &Call<'_>, request: Request) -> Result<(), Error> {
    let view = call.to_update(request.queue_url.as_deref()).await?;
    let keys =
        request.tag_keys.filter(|keys| !keys.is_empty()).ok_or_else(|| missing("TagKeys"))?;
    let labels = tags_of(&view)
        .into_keys()
        .filter(|key| keys.contains(key))
        .map(|key| (format!("{PREFIX}{key}"), None))
        .collect();
    Ok(call
        .session
        .update_queue(QueueChange { name: view.name.to_string(), labels, ..QueueChange::default() })
        .await?)
}

pub(super) async fn list(call: &Call<'_>, request: OfQueue) -> Result<Found, Error> {
    let (_, view) = call.to_read(request.queue_url.as_deref()).await?;
    Ok(Found { tags: tags_of(&view) })
}

fn tags_of(view: &QueueView) -> Tags {
    view.labels
        .iter()
        .filter_map(|(label, value)| Some((label.strip_prefix(PREFIX)?.to_owned(), value.clone())))
        .collect()
}

/// Validates tags for an existing queue, or for a new one if `queue` is `None`. Returns the labels
/// to set.
pub(crate) fn labels(
    tags: Tags,
    queue: Option<&QueueView>,
) -> Result<Vec<(String, Option<String>)>, Error> {
    let count = tags.len()
        + queue.map_or(0, |queue| {
            tags_of(queue).keys().filter(|key| !tags.contains_key(*key)).count()
        });
    if count > COUNT_MAX {
        return Err(Kind::InvalidParameterValue
            .with(format!("The queue would have {count} tags. Keep at most {COUNT_MAX}.")));
    }

    let label = |(key, value): (String, String)| {
        if !(1..=KEY_CHARS_MAX).contains(&key.chars().count())
            || !is_text(&key)
            || key.to_ascii_lowercase().starts_with("aws:")
        {
            return Err(invalid(
                "Tags",
                &key,
                &format!(
                    "A key has 1 to {KEY_CHARS_MAX} characters, and does not begin with aws:."
                ),
            ));
        }
        if value.chars().count() > VALUE_CHARS_MAX || !is_text(&value) {
            return Err(invalid(
                "Tags",
                &value,
                &format!("A value is text of at most {VALUE_CHARS_MAX} characters."),
            ));
        }
        Ok((format!("{PREFIX}{key}"), Some(value)))
    };
    tags.into_iter().map(label).collect()
}
