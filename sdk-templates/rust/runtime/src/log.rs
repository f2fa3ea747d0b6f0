//! Client warnings, emitted as `tracing` events and on stderr if the program has no subscriber.
//!
//! A line is written at once. Its repeats are counted, and the count is written at most every 10 s.
//! Callers pass no payload and no token.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::io::Write;
use std::time::Duration;

use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

use crate::codec::delivery_decoder::Arrival;
use crate::id::MessageId;
use crate::sync::unpoisoned::Unpoisoned;

/// How long the repeats of a line are counted.
const FOLD: Duration = Duration::from_secs(10);

/// The maximum number of distinct lines per interval. Further lines share one counter.
const LINES_MAX: usize = 128;

/// A lower limit for handler failures, so that they cannot crowd out other warnings.
const FAILURES_MAX: usize = 64;

/// The placeholder for lines over the limit.
const LEFT_OUT: &str = "there are too many different warnings; some are left out";

/// The longest line in bytes, before control characters are escaped.
const LINE_BYTES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Log {
    to_stderr: bool,
    lines: Unpoisoned<HashMap<String, Repeats>>,
    /// The lines that are written only once.
    written: Unpoisoned<HashSet<String>>,
}

#[derive(Debug)]
struct Repeats {
    since: Instant,
    count: u64,
}

/// The delivery attempt that a warning is about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LoggedAttempt<'a> {
    pub(crate) queue: &'a str,
    pub(crate) id: MessageId,
    pub(crate) seq: u64,
    pub(crate) attempt: u32,
}

impl Log {
    pub(crate) fn new(to_stderr: bool) -> Log {
        Log { to_stderr, lines: Unpoisoned::default(), written: Unpoisoned::default() }
    }

    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        if let Some(line) = self.unless_repeated(text, LINES_MAX) {
            self.write(&line, None);
        }
    }

    /// Logs each distinct line once. Beyond [`LINES_MAX`] lines, further ones are folded instead.
    pub(crate) fn warn_once(&self, text: fmt::Arguments<'_>) {
        let line = one_line(&text.to_string());
        let mut written = self.written.lock();
        if written.contains(&line) {
            return;
        }
        let is_tracked = written.len() < LINES_MAX && written.insert(line.clone());
        drop(written);

        if is_tracked {
            self.write(&line, None);
        } else {
            self.warn(text);
        }
    }

    /// Logs the gaps before deliveries, and the broker's warnings about them.
    pub(crate) fn deliveries(&self, queue: &str, arrivals: &[Arrival]) {
        for arrival in arrivals {
            if arrival.skipped > 0 {
                self.gap(queue, arrival.skipped, arrival.seq);
            }
            self.broker_warning(queue, &arrival.warning);
        }
    }

    /// Logs a warning from the broker once, unless it is empty.
    pub(crate) fn broker_warning(&self, queue: &str, warning: &str) {
        if !warning.is_empty() {
            self.warn_once(format_args!("queue {queue}: {warning}"));
        }
    }

    /// Logs a gap. Another gap in the same stream counts as a repeat.
    fn gap(&self, queue: &str, skipped: u64, offset: u64) {
        let text = format_args!(
            "queue {queue}: the stream deleted messages before this consumer read them"
        );
        if let Some(line) = self.unless_repeated(text, LINES_MAX) {
            let remedy = "raise its retention limits, or consume faster";
            self.write(
                &format!("{line}: skipped {skipped} before offset {offset}; {remedy}"),
                None,
            );
        }
    }

    /// Like [`Log::warn`], for an attempt. The same text for another message counts as a repeat.
    pub(crate) fn warn_about(&self, text: fmt::Arguments<'_>, about: LoggedAttempt<'_>) {
        if let Some(line) = self.unless_repeated(text, LINES_MAX) {
            self.write(&line, Some(about));
        }
    }

    /// Like [`Log::warn_about`], under the lower limit for failures.
    pub(crate) fn attempt_failed(&self, text: fmt::Arguments<'_>, about: LoggedAttempt<'_>) {
        if let Some(line) = self.unless_repeated(text, FAILURES_MAX) {
            self.write(&line, Some(about));
        }
    }

    /// Like [`Log::warn_about`], but writes repeats too.
    pub(crate) fn warn_always(&self, text: &str, about: LoggedAttempt<'_>) {
        self.write(&one_line(text), Some(about));
    }

    /// Logs a failed call handler.
    pub(crate) fn call_failed(&self, queue: &str, reason: &str) {
        if let Some(line) = self
            .unless_repeated(format_args!("a call of queue {queue} failed: {reason}"), FAILURES_MAX)
        {
            self.write(&line, None);
        }
    }

    pub(crate) fn contract_unknown(&self, queue: &str) {
        self.warn_once(format_args!(
            "the broker does not know the contract of queue {queue} that this program was built \
             with, so messages are not validated against it; register it with `qwer-q apply`, or \
             regenerate the code with `qwer-q gen`"
        ));
    }

    /// Writes the counts that are due, and forgets the lines that were not repeated.
    pub(crate) fn flush(&self) {
        self.flush_older_than(FOLD);
    }

    /// Writes all counts, because the client ends.
    pub(crate) fn finish(&self) {
        self.flush_older_than(Duration::ZERO);
    }

    fn flush_older_than(&self, age: Duration) {
        let now = Instant::now();
        let mut counts = Vec::new();
        self.lines.lock().retain(|line, repeats| {
            if now.duration_since(repeats.since) < age {
                return true;
            }
            let count = std::mem::replace(repeats, Repeats { since: now, count: 0 }).count;
            if count > 0 {
                counts.push(format!("{line} ({count} more)"));
            }
            count > 0
        });
        // Not under the lock: a subscriber may use the client.
        for line in &counts {
            self.write(line, None);
        }
    }

    fn unless_repeated(&self, text: fmt::Arguments<'_>, lines_max: usize) -> Option<String> {
        self.flush();
        let mut line = one_line(&text.to_string());
        let mut lines = self.lines.lock();
        if lines.len() >= lines_max && !lines.contains_key(&line) {
            LEFT_OUT.clone_into(&mut line);
        }
        if let Some(repeats) = lines.get_mut(&line) {
            repeats.count += 1;
            return None;
        }
        lines.insert(line.clone(), Repeats { since: Instant::now(), count: 0 });
        Some(line)
    }

    fn write(&self, line: &str, about: Option<LoggedAttempt<'_>>) {
        let id = about.map(|about| tracing::field::display(about.id));
        tracing::warn!(
            queue = about.map(|about| about.queue),
            id,
            seq = about.map(|about| about.seq),
            attempt = about.map(|about| about.attempt),
            "{line}"
        );
        if self.to_stderr
            && tracing::dispatcher::get_default(|dispatch| dispatch.is::<NoSubscriber>())
        {
            let message = about
                .map(|about| format!(" (message {}, attempt {})", about.id, about.attempt))
                .unwrap_or_default();
            // `eprintln` would panic when nobody reads stderr any more.
            let _ = std::io::stderr().write_all(format!("qwerq: {line}{message}\n").as_bytes());
        }
    }
}

/// Escapes line ends and other control characters, so that text from outside cannot forge a line.
fn one_line(text: &str) -> String {
    qwerq_proto::printable::line(&text[..text.floor_char_boundary(LINE_BYTES_MAX)]).into_owned()
}
