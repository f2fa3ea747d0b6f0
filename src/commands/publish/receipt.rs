//! Formats publish results as text and JSON.
//!
//! The parent module does the publishing.

use qwerq::Published;
use qwerq_json::{self as json, NestedError, durability_word};

/// Returns the JSON object for a published message.
pub(crate) fn object(published: &Published, has_delay_key: bool) -> json::Published {
    json::Published {
        id: published.id.to_string(),
        seq: published.seq,
        duplicate: published.duplicate,
        replaced: has_delay_key.then_some(published.replaced),
        late: published.late.then_some(true),
        durability: durability_word(published.durability),
        version: Some(published.schema_version).filter(|version| *version > 0),
        dead_lettered: published
            .dead_lettered
            .as_ref()
            .map(|violation| NestedError::Text(violation.message.clone())),
    }
}

/// Describes the result of one publish. `known_by` names the key that identifies duplicates.
pub(crate) fn words(published: &Published, known_by: &str) -> String {
    let durability = durability_word(published.durability);
    if let Some(violation) = &published.dead_lettered {
        return format!(
            "{} went to the dead letter queue ({durability}): {}",
            published.id, violation.message
        );
    }

    let place = match published.seq {
        Some(seq) => format!("position {seq}"),
        None => "delayed".to_owned(),
    };
    match published.duplicate {
        true => format!(
            "{} was published before ({place}, {durability}): {known_by} is known",
            published.id
        ),
        false if published.replaced => {
            format!(
                "published {} ({place}, {durability}); it replaced the message with the same \
                 delay key",
                published.id
            )
        }
        false => format!("published {} ({place}, {durability})", published.id),
    }
}

/// Summary counts for many published messages.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Number of messages that the broker accepted.
    pub(crate) published: u64,
    duplicates: u64,
    replaced: u64,
    dead_lettered: u64,
}

impl Tally {
    pub(crate) fn count(&mut self, published: &Published) {
        self.published += 1;
        self.duplicates += u64::from(published.duplicate);
        self.replaced += u64::from(published.replaced);
        self.dead_lettered += u64::from(published.dead_lettered.is_some());
    }

    pub(crate) fn words(&self, known_by: &str) -> String {
        let noun = if self.published == 1 { "message" } else { "messages" };
        let mut words = format!("published {} {noun}", self.published);
        for (count, what) in [
            (self.duplicates, format!("known by {known_by}").as_str()),
            (self.replaced, "in place of a delayed message"),
            (self.dead_lettered, "to the dead letter queue"),
        ] {
            if count > 0 {
                words.push_str(&format!(", {count} of them {what}"));
            }
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::Tally;

    #[test]
    fn the_summary_omits_zero_counts() {
        for (published, duplicates, dead_lettered, words) in [
            (1, 0, 0, "published 1 message"),
            (3, 1, 0, "published 3 messages, 1 of them known by the idempotency key"),
            (
                9,
                2,
                3,
                "published 9 messages, 2 of them known by the idempotency key, 3 of them to the \
                 dead letter queue",
            ),
        ] {
            assert_eq!(
                Tally { published, duplicates, replaced: 0, dead_lettered }
                    .words("the idempotency key"),
                words
            );
        }
    }
}
