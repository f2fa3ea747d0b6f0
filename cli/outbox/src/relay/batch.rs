//! Publishes the claimed rows of one queue in their order, and returns the outcome of each. It does
//! not access the database.
//!
//! Publishes are atomic and go one at a time. Otherwise a nearly full queue could refuse a large
//! message and take the next one of its key.

use std::collections::VecDeque;
use std::time::Duration;

use qwerq::{Client, Error, ErrorCode, Message, Published};
use tokio::time::{Instant, timeout};

use super::contracts::Contracts;
use super::message::{self, Outgoing};
use super::rows::{Claimed, Refused};

/// How long to wait for the broker's reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// The broker, and the deadline for publishing to it.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) broker: &'a Client,
    /// The end of the lease. No publish begins after it.
    pub(super) until: Instant,
}

/// The outcome of a batch. Rows that are not listed stay in the outbox.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The ids and keys of the rows that the broker has stored.
    pub(super) sent: Vec<(i64, String)>,
    pub(super) refused: Vec<Refused>,
    /// Why the remaining rows were not sent.
    pub(super) stop: Option<Stop>,
}

#[derive(Debug)]
pub(super) enum Stop {
    /// The queue does not accept messages at the moment, for this reason.
    Held(String),
    /// The lease has expired, so another relay may be far ahead.
    Late,
    /// The connection is no longer usable.
    Lost(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        let is_about_connection = matches!(
            error.code(),
            Some(ErrorCode::NotLeader | ErrorCode::Draining | ErrorCode::Unauthorized)
        );
        match error.refusal() {
            Some(refusal) if !is_about_connection => {
                Stop::Held(format!("{}: {}", refusal.name, refusal.message))
            }
            _ => Stop::Lost(error),
        }
    }
}

/// Converts and publishes the rows.
pub(super) async fn send(
    target: Destination<'_>,
    queue: &str,
    rows: Vec<Claimed>,
    contracts: &mut Contracts,
) -> Outcome {
    let Destination { broker, until } = target;
    let mut outcome = Outcome::default();
    if let Err(error) = with_timeout(contracts.prepare(broker, queue, &rows)).await {
        return Outcome { stop: Some(error.into()), ..outcome };
    }

    let mut ready = Vec::with_capacity(rows.len());
    for row in rows {
        match message::of_row(row, contracts) {
            Ok(outgoing) => ready.push(outgoing),
            Err(refused) => outcome.refused.push(refused),
        }
    }

    let mut runs: VecDeque<&[Outgoing]> = VecDeque::new();
    if !ready.is_empty() {
        runs.push_back(&ready);
    }
    while let Some(run) = runs.pop_front() {
        if until <= Instant::now() {
            outcome.stop = Some(Stop::Late);
            break;
        }
        let results = with_timeout(publish(broker, queue, run))
            .await
            .unwrap_or_else(|error| vec![Err(error); run.len()]);
        let mut verdicts: Vec<Verdict> = results
            .into_iter()
            .zip(run)
            .map(|(result, row)| verdict(result, row, run.len()))
            .collect();
        if verdicts.iter().all(|verdict| matches!(verdict, Verdict::Stored)) {
            outcome.sent.extend(run.iter().map(|row| (row.id, row.sent_as.clone())));
            continue;
        }

        // Nothing may overtake a row that has to wait.
        if let Some(at) = verdicts.iter().position(|verdict| matches!(verdict, Verdict::Waits(_))) {
            runs.clear();
            if let Some(Verdict::Waits(error)) = verdicts.drain(at..).next() {
                outcome.stop = Some(error.into());
            }
        }

        match (run, &verdicts[..]) {
            ([row], [Verdict::Refused(error)]) => outcome.refused.push(refused(row, error)),
            _ => {
                for part in parts(run, &verdicts).into_iter().rev() {
                    runs.push_front(part);
                }
            }
        }
    }
    outcome
}

async fn with_timeout<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(REPLY_TIMEOUT, request).await.unwrap_or(Err(Error::Disconnected { maybe_stored: true }))
}

async fn publish(
    broker: &Client,
    queue: &str,
    run: &[Outgoing],
) -> Result<Vec<Result<Published, Error>>, Error> {
    let is_mixed = run.iter().any(|row| row.contract != run[0].contract);
    let publisher = broker.publisher_under(queue, run[0].contract.filter(|_| !is_mixed));
    let message = |row: &Outgoing| {
        let mut message = row.message.clone();
        if let Some(fingerprint) = row.contract.filter(|_| is_mixed) {
            message.options = message.options.contract(fingerprint);
        }
        message
    };
    match run {
        // Only a publish that is not atomic follows the queue's `on_invalid`.
        [row] => Ok(vec![publisher.publish(message(row)).await]),
        _ => Ok(publisher.submit_atomic(run.iter().map(message)).await?.await),
    }
}

/// The classification of the broker's response to one row.
#[derive(Debug)]
enum Verdict {
    /// The message is in the queue, or in its dead letter queue.
    Stored,
    /// The row was refused only because of other rows in the same atomic publish.
    NotAtFault,
    /// The same row would be refused again.
    Refused(Error),
    Waits(Error),
}

/// Classifies a result by the protocol's error table. An unknown code makes the row wait.
fn verdict(result: Result<Published, Error>, row: &Outgoing, rows: usize) -> Verdict {
    let Err(error) = result else { return Verdict::Stored };
    match error.code() {
        Some(ErrorCode::AtomicRefused) if rows > 1 => Verdict::NotAtFault,
        Some(code) if code.is_permanent() => Verdict::Refused(error),
        Some(ErrorCode::QueueFull) if never_fits(&row.message, &error) => Verdict::Refused(error),
        _ => Verdict::Waits(error),
    }
}

/// Whether the message alone is above the `max_bytes` of its queue.
fn never_fits(message: &Message, error: &Error) -> bool {
    let limit = error.refusal().filter(|refusal| refusal.detail("limit") == Some("max_bytes"));
    let bytes = message.payload.len()
        + message
            .options
            .headers
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum::<usize>();
    limit
        .and_then(|refusal| refusal.detail("value")?.parse::<usize>().ok())
        .is_some_and(|max_bytes| bytes > max_bytes)
}

fn refused(row: &Outgoing, error: &Error) -> Refused {
    let refusal = error.refusal().expect("it has a code");
    Refused { id: row.id, code: refusal.name.clone(), error: refusal.message.clone() }
}

/// Splits the rows that have a verdict into smaller publishes. Adjacent rows that are not at fault
/// stay together, and every other row is published alone.
fn parts<'a, T>(run: &'a [T], verdicts: &[Verdict]) -> Vec<&'a [T]> {
    let is_not_at_fault = |verdict: &Verdict| matches!(verdict, Verdict::NotAtFault);
    // If the reply blames no row, split anyway, so that the same publish is not repeated forever.
    let blames_none = verdicts.len() == run.len() && verdicts.iter().all(is_not_at_fault);
    let mut rest = run;
    let lengths = verdicts
        .chunk_by(|a, b| is_not_at_fault(a) && is_not_at_fault(b) && !blames_none)
        .map(<[Verdict]>::len);
    lengths.filter_map(|length| rest.split_off(..length)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_publish_is_split_around_the_rows_that_are_to_blame() {
        let split = |marks: &str| {
            let verdict = |mark| {
                if mark == '.' { Verdict::NotAtFault } else { Verdict::Refused(Error::Closed) }
            };
            let verdicts: Vec<Verdict> = marks.chars().map(verdict).collect();
            parts(b"abcde", &verdicts)
                .iter()
                .map(|part| String::from_utf8_lossy(part))
                .collect::<Vec<_>>()
                .join(" ")
        };
        for (marks, expected) in [
            ("..x..", "ab c de"),
            ("xx...", "a b cde"),
            ("...", "abc"),
            ("", ""),
            (".....", "a b c d e"),
        ] {
            assert_eq!(split(marks), expected, "{marks}");
        }
    }
}
