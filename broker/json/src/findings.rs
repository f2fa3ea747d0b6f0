//! Merges the FIND replies of several queues: the messages in publish order, and notes on what the
//! search did not cover.

use std::cmp::Reverse;

use qwerq_proto::{name, wire};

/// Maximum number of queues that the notes list individually when a search finds nothing.
const NAMED_MAX: usize = 10;

/// The accumulated results of a search across several queues.
#[derive(Debug, Default)]
pub struct Findings {
    /// Each message with its queue.
    messages: Vec<(String, wire::Tracked)>,
    /// Notes that are always shown.
    notes: Vec<String>,
    /// For each queue with records but no match, notes on how far back its records reach.
    reaches: Vec<Vec<String>>,
    /// The queues that keep no records of finished messages.
    without_records: Vec<String>,
    /// The queues that were searched by a field instead of the ordering key, each with that field.
    by_field: Vec<(String, String)>,
    /// The queues without a match, each with its number of messages and records.
    unread: Vec<(u64, String)>,
}

impl Findings {
    /// Returns whether a search of all queues should query `queue`. It skips `QUEUE.dlq` if
    /// `is_listed(QUEUE)`, because searching `QUEUE` already finds those dead letters.
    pub fn searches(queue: &str, is_listed: impl FnOnce(&str) -> bool) -> bool {
        !queue.strip_suffix(name::DLQ_SUFFIX).is_some_and(is_listed)
    }

    /// Returns a hint on how to enable records for a queue.
    #[must_use]
    pub fn advice(queue: &str) -> String {
        format!(
            "`qwer-q queue update {queue} --keep-finished 7d` keeps a record of each message that \
             finishes from now on"
        )
    }

    /// Like [`Findings::advice`], but streams and dead letter queues refuse the option, so for them
    /// it explains why there are no records.
    #[must_use]
    pub fn advice_for(queue: &wire::QueueInfo) -> String {
        match queue.name.strip_suffix(name::DLQ_SUFFIX) {
            Some(source) => format!(
                "`{}` holds dead letters, and only `{source}` can keep records of them",
                queue.name
            ),
            None if is_stream(queue) => {
                format!("`{}` is a stream, which keeps its messages after an ack", queue.name)
            }
            None => Findings::advice(&queue.name),
        }
    }

    /// Adds the reply of one queue.
    pub fn add(&mut self, queue: &wire::QueueInfo, found: wire::Found) {
        if !found.find_by.is_empty() {
            self.by_field.push((queue.name.clone(), found.find_by));
        }
        if found.messages.is_empty() {
            let records = queue.records.map_or(0, |records| records.count);
            self.unread.push((queue.depth + records, queue.name.clone()));
        }
        if !found.messages.is_empty() {
            self.notes.extend(found.notes);
        } else if found.records.is_some() {
            self.reaches.push(found.notes);
        } else if !is_stream(queue) && !name::is_dlq(&queue.name) {
            self.without_records.push(queue.name.clone());
        }

        if found.more {
            self.notes.push(format!(
                "queue `{}` has more matches; these are the newest {}",
                queue.name,
                found.messages.len()
            ));
        }
        self.messages
            .extend(found.messages.into_iter().map(|tracked| (queue.name.clone(), tracked)));
    }

    /// Returns the number of messages found, counting a message once per group.
    #[must_use]
    pub fn count(&self) -> usize {
        self.messages.len()
    }

    /// Returns the queues in which a payload may still hold the value, because only ids and keys
    /// were compared. The largest come first. [`Findings::end`] then has no note about them.
    pub fn take_unread(&mut self) -> Vec<String> {
        let mut unread = std::mem::take(&mut self.unread);
        // An id is unique. Otherwise even an empty queue may have dead letters, which matters only
        // while nothing is found.
        let is_id = self.messages.iter().any(|(_, tracked)| tracked.matched == "id");
        unread.retain(|(size, _)| !is_id && (*size > 0 || self.messages.is_empty()));
        unread.sort_by_key(|(size, _)| Reverse(*size));
        unread.into_iter().map(|(_, queue)| queue).collect()
    }

    /// Returns the messages with their queues, oldest first, and human-readable notes.
    ///
    /// If nothing was found, the notes explain how far back the records reach or how to enable
    /// them, and which ordering keys were not searched.
    #[must_use]
    pub fn end(mut self) -> (Vec<(String, wire::Tracked)>, Vec<String>) {
        let unread = self.take_unread();
        let Findings { mut messages, mut notes, reaches, without_records, by_field, .. } = self;
        messages.sort_by_key(|(_, tracked)| {
            tracked.message.as_ref().map(|message| message.published_at_ms)
        });
        if messages.is_empty() {
            let others = reaches.len().saturating_sub(NAMED_MAX);
            notes.extend(reaches.into_iter().take(NAMED_MAX).flatten());
            notes.extend((others > 0).then(|| {
                format!(
                    "`qwer-q queue info QUEUE` shows how far back the records of {others} more \
                     reach"
                )
            }));
            notes.extend(no_records(&without_records));
            notes.extend(unsearched_keys(&by_field));
            notes.extend(unread_payloads(&unread));
        }
        (messages, notes)
    }
}

fn is_stream(queue: &wire::QueueInfo) -> bool {
    queue.options.as_ref().is_some_and(|options| options.mode() == "stream")
}

fn no_records(queues: &[String]) -> Option<String> {
    let (subject, example) = match queues {
        [] => return None,
        [only] => (format!("queue `{only}` keeps"), only.as_str()),
        _ if queues.len() <= NAMED_MAX => {
            (format!("the queues {} keep", queues.join(", ")), "QUEUE")
        }
        _ => (format!("{} queues keep", queues.len()), "QUEUE"),
    };
    Some(format!("{subject} no records of finished messages; {}", Findings::advice(example)))
}

fn unread_payloads(queues: &[String]) -> Option<String> {
    let (named, others) = queues.split_at(queues.len().min(NAMED_MAX));
    let example = named.first()?;
    let others =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!(
        "only ids and keys were compared in {}{others}; `qwer-q peek {example} --where \
         EXPRESSION`, or the queue's page in the dashboard, searches the payloads",
        named.join(", ")
    ))
}

fn unsearched_keys(by_field: &[(String, String)]) -> Option<String> {
    let (searched, example) = match by_field {
        [] => return None,
        [(queue, field)] => (
            format!("queue `{queue}` was searched by message id and by the field `{field}`"),
            queue.as_str(),
        ),
        _ => (
            format!(
                "{} queues were searched by message id and by their `find_by` field",
                by_field.len()
            ),
            "QUEUE",
        ),
    };
    Some(format!(
        "{searched}, and by ordering key only where that field is empty; `qwer-q explain \
         {example} --key KEY` looks up an ordering key"
    ))
}
