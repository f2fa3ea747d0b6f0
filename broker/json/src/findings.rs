//! Merges the FIND replies of several queues: the messages in publish order, and notes on what the
//! search did not cover.

use qwerq_proto::{name, wire};

/// Queues that the notes of a search without a hit name one by one.
const NAMED_MAX: usize = 10;

/// What a search in several queues has found so far.
#[derive(Debug, Default)]
pub struct Findings {
    /// Each message with its queue.
    messages: Vec<(String, wire::Tracked)>,
    /// Notes that count in any case.
    notes: Vec<String>,
    /// The notes of each queue that has records and no hit.
    reaches: Vec<Vec<String>>,
    /// The queues in which a finished message leaves no trace.
    without_records: Vec<String>,
    /// The queues that were searched by a field instead of the ordering key, each with that field.
    by_field: Vec<(String, String)>,
}

impl Findings {
    /// Whether a search of all queues asks this one. It finds the dead letters in `QUEUE.dlq`
    /// through `QUEUE`, if that `is_listed`.
    pub fn searches(queue: &str, is_listed: impl FnOnce(&str) -> bool) -> bool {
        !queue.strip_suffix(name::DLQ_SUFFIX).is_some_and(is_listed)
    }

    /// How to switch on the records of a queue.
    #[must_use]
    pub fn advice(queue: &str) -> String {
        format!(
            "`qwer-q queue update {queue} --keep-finished 7d` keeps a record of each message that \
             finishes from now on"
        )
    }

    /// The same for a queue that may be a stream or hold dead letters. These refuse the option, so
    /// it says why they have no records.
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

    /// How many messages it has, each counted once for each group.
    #[must_use]
    pub fn count(&self) -> usize {
        self.messages.len()
    }

    /// The messages with their queues, the oldest publish first, and sentences for people. Without
    /// a message they say how far back the records reach, or how to switch them on, and which
    /// ordering keys were not searched.
    #[must_use]
    pub fn end(self) -> (Vec<(String, wire::Tracked)>, Vec<String>) {
        let Findings { mut messages, mut notes, reaches, without_records, by_field } = self;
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
