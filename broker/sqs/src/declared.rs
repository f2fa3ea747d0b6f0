//! A queue's SQS attributes and tags as declared in `qwerq.toml`, and the labels that store them.
//!
//! An attribute that maps to a queue option is declared as that option. `settings.rs` validates the
//! values.

use std::collections::BTreeMap;

use qwerq_broker::front_end::{Labels, QueueChange};
use qwerq_proto::{excerpt, queue_option, wire};

use crate::actions::tags;
use crate::names::{FIFO, queue_of_arn};
use crate::settings::{
    self, DELAY, FIFO_QUEUE, REDRIVE_POLICY, RETENTION, SIZE, STORED, VISIBILITY, Wanted,
};

/// The only field of a `RedrivePolicy` that has no matching queue option.
const TARGET_ARN: &str = "deadLetterTargetArn";

/// Attributes and tags, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Declared {
    /// The attributes that do not map to queue options.
    pub attributes: BTreeMap<String, String>,
    /// The tags.
    pub tags: BTreeMap<String, String>,
}

impl Declared {
    /// Reads the attributes and tags from a queue's labels and options, omitting defaults.
    #[must_use]
    pub fn of(labels: &Labels, options: &wire::QueueOptions) -> Declared {
        let stored = |name: &str| labels.get(&settings::label(name));
        let is_visible_at_once =
            stored(VISIBILITY).is_some_and(|ms| ms.parse() == Ok(options.visibility_timeout_ms()));
        let arn = stored(REDRIVE_POLICY)
            .filter(|arn| is_target(arn, options))
            .map(|arn| (TARGET_ARN, arn.as_str()));
        let attributes =
            STORED.iter().filter_map(|(name, _)| Some((*name, stored(name)?.as_str())));
        let attributes =
            attributes.chain(is_visible_at_once.then_some((VISIBILITY, "0"))).chain(arn);
        Declared {
            attributes: attributes
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            tags: labels
                .iter()
                .filter_map(|(label, value)| {
                    Some((label.strip_prefix(tags::PREFIX)?.to_owned(), value.clone()))
                })
                .collect(),
        }
    }

    /// Returns the labels that store this declaration on a queue with these options. Values are
    /// validated as in CreateQueue.
    ///
    /// # Errors
    /// Returns a message that names the invalid attribute or tag and its allowed values.
    pub fn labels(&self, queue: &str, options: &wire::QueueOptions) -> Result<Labels, String> {
        let mut attributes = self.attributes.clone();
        let arn = attributes.remove(TARGET_ARN);
        if arn.as_ref().is_some_and(|arn| !is_target(arn, options)) {
            return Err(format!(
                "{TARGET_ARN} must be the ARN of the queue that `dead_letter_queue` names; \
                 correct or remove it"
            ));
        }

        for (name, value) in &attributes {
            check_name(name, value)?;
        }
        let labels = tags::labels(self.tags.clone(), None).map_err(|error| error.message)?;
        let mut change = QueueChange { name: queue.to_owned(), options: options.clone(), labels };
        let applied = Wanted::check(attributes, queue.ends_with(FIFO))
            .and_then(|wanted| wanted.apply(&mut change, None, 0));
        applied.map_err(|error| error.message)?;
        let labels = change.labels.into_iter().chain([(settings::label(REDRIVE_POLICY), arn)]);
        Ok(labels.filter_map(|(name, value)| Some((name, value?))).collect())
    }
}

fn is_target(arn: &str, options: &wire::QueueOptions) -> bool {
    queue_of_arn(arn)
        .is_some_and(|queue| Some(queue.as_str()) == queue_option::dead_letter_queue(options))
}

/// Refuses an attribute that is unknown or must be declared as a queue option.
fn check_name(name: &str, value: &str) -> Result<(), String> {
    let keys = match name {
        VISIBILITY if value != "0" => "`visibility_timeout`",
        DELAY => "`delay`",
        SIZE => "`max_message_bytes`",
        RETENTION => "`message_ttl`",
        REDRIVE_POLICY => "`dead_letter_queue` and `max_deliveries`",
        _ if settings::is_known(name) => return Ok(()),
        _ => {
            let names = STORED.map(|(name, _)| name).join(", ");
            return Err(format!(
                "`{}` is not an SQS attribute; use one of {names}, {FIFO_QUEUE}",
                excerpt(name)
            ));
        }
    };
    Err(format!("{name} is an option of the queue; set {keys} instead"))
}
