//! Reads JSON samples from a queue or from text. They are validated later.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::Path;

use bytes::Bytes;
use qwerq::Client;
use serde_json::value::RawValue;

use crate::broker;
use crate::failure::Failure;
use crate::input::text::Lines;
use crate::output;

/// Reading stops at this many bytes, or at the sample limit.
const BYTES_MAX: usize = 64 << 20;
const SAMPLES_MAX: usize = 1_000_000;

/// Messages per request.
const PAGE: u32 = 256;

#[derive(Debug)]
pub(super) struct Samples {
    pub(super) texts: Vec<Bytes>,
    /// Each sample's position in the queue, or the line on which it begins.
    numbers: Vec<u64>,
    /// `line`, or `position`.
    unit: &'static str,
    /// The queue or the file.
    source: String,
}

impl Samples {
    /// Where a sample is from: `line 7 of orders.jsonl`.
    pub(super) fn place(&self, at: usize) -> String {
        format!("{} {} of {}", self.unit, self.numbers[at], self.source)
    }

    pub(super) async fn of_queue(
        client: &Client,
        queue: &str,
        count: Option<usize>,
    ) -> Result<Samples, Failure> {
        let mut samples = Samples {
            texts: Vec::new(),
            numbers: Vec::new(),
            unit: "position",
            source: queue.to_owned(),
        };
        let mut bytes = 0;
        let mut from_seq = 0;
        'pages: loop {
            let page = client
                .peek(queue, from_seq, PAGE)
                .await
                .map_err(|error| broker::failure(error, Some(queue)))?;
            let Some(last) = page.last() else { break };
            from_seq = last.seq + 1;
            for message in page {
                if Some(samples.texts.len()) == count {
                    break 'pages;
                }
                if bytes > BYTES_MAX || samples.texts.len() == SAMPLES_MAX {
                    samples.warn_of_limit();
                    break 'pages;
                }

                if message.schema_version != 0 {
                    return Err(Failure::failed(format!(
                        "the message at position {} of {queue} is protobuf encoded under a \
                         contract, not JSON",
                        message.seq
                    ))
                    .next_step(format!(
                        "`qwer-q contract get {queue}` prints the contract; -n {} samples only \
                         the messages before it",
                        samples.texts.len()
                    )));
                }

                bytes += message.payload.len();
                // A copy, because the payload keeps its whole page in memory.
                samples.texts.push(Bytes::copy_from_slice(&message.payload));
                samples.numbers.push(message.seq);
            }
        }
        samples.or_none("publish some, or give a file of JSON lines")
    }

    /// Reads samples from a file, or from stdin if `file` is `None`.
    pub(super) fn of_file(file: Option<&Path>, count: Option<usize>) -> Result<Samples, Failure> {
        const HOW: &str = "give a file with one JSON object on each line, or a queue with -q";
        let source =
            file.map_or_else(|| "standard input".to_owned(), |file| file.display().to_string());
        let lines = match file.map(File::open) {
            Some(Ok(file)) => Lines::new(file, BYTES_MAX),
            Some(Err(error)) => {
                return Err(
                    Failure::failed(format!("cannot read {source}: {error}")).next_step(HOW)
                );
            }
            None if io::stdin().is_terminal() => {
                return Err(Failure::usage("no samples were provided").next_step(HOW));
            }
            None => Lines::new(io::stdin(), BYTES_MAX),
        };
        let mut text = String::new();
        let mut is_cut = false;
        for (number, line) in (1..).zip(lines) {
            is_cut = text.len() > BYTES_MAX;
            if is_cut {
                break;
            }
            text += &line.map_err(|error| {
                Failure::failed(format!("cannot read line {number} of {source}: {error}"))
                    .next_step(HOW)
            })?;
            text.push('\n');
        }

        let text = Bytes::from(text);
        let mut values = values(&text, is_cut);
        // An export is often one array of all objects.
        if let [all] = values[..]
            && let Ok(elements) = serde_json::from_slice::<Vec<&RawValue>>(all)
            && elements.iter().all(|element| element.get().starts_with('{'))
        {
            values = elements.iter().map(|element| element.get().as_bytes()).collect();
        }

        let wanted = count.unwrap_or(usize::MAX);
        let is_limited =
            values.len().min(SAMPLES_MAX) < wanted && (is_cut || values.len() > SAMPLES_MAX);
        values.truncate(wanted.min(SAMPLES_MAX));
        let texts = values.iter().map(|value| text.slice_ref(value)).collect();
        let samples =
            Samples { texts, numbers: line_numbers(&text, &values), unit: "line", source };
        let samples = samples.or_none(if is_cut {
            "write one JSON object on each line, as `jq -c '.[]'` does"
        } else {
            HOW
        })?;
        if is_limited {
            samples.warn_of_limit();
        }
        Ok(samples)
    }

    fn or_none(self, next_step: &str) -> Result<Samples, Failure> {
        match self.texts.is_empty() {
            true => {
                Err(Failure::failed(format!("{} has no samples", self.source)).next_step(next_step))
            }
            false => Ok(self),
        }
    }

    fn warn_of_limit(&self) {
        let count = self.texts.len();
        let source = &self.source;
        let most = BYTES_MAX >> 20;
        output::note(format!(
            "warning: only the first {count} samples of {source} are used; the limits are {most} \
             MiB and {SAMPLES_MAX} samples"
        ));
    }
}

/// Splits newline-terminated text into JSON values, which may span lines. If a line does not start
/// a valid value, the rest of it becomes a sample. If the text `is_cut`, an incomplete last value
/// is dropped.
fn values(text: &[u8], is_cut: bool) -> Vec<&[u8]> {
    let mut values = Vec::new();
    let mut rest = text.trim_ascii_start();
    // After an error, treat each line up to it as its own sample. Otherwise every line of a
    // malformed value could be parsed up to that error again.
    let mut alone_until = text.len() + 1;
    while !rest.is_empty() && values.len() <= SAMPLES_MAX {
        let line = || rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
        let length = match (rest.len() < alone_until)
            .then(|| serde_json::Deserializer::from_slice(rest).into_iter::<&RawValue>().next())
            .flatten()
        {
            Some(Ok(value)) => value.get().len(),
            Some(Err(error)) if error.is_eof() && is_cut => break,
            Some(Err(error)) => {
                let before: usize = rest
                    .split_inclusive(|byte| *byte == b'\n')
                    .take(error.line().saturating_sub(1))
                    .map(<[u8]>::len)
                    .sum();
                alone_until = rest.len() - before + 1;
                line()
            }
            None => line(),
        };
        values.push(&rest[..length]);
        rest = rest[length..].trim_ascii_start();
    }
    values
}

/// Returns the line on which each value begins. `values` must be slices of `text`, in order.
fn line_numbers(text: &[u8], values: &[&[u8]]) -> Vec<u64> {
    let mut line = 1;
    let mut counted = 0;
    let number = |value: &&[u8]| {
        let start = value.as_ptr().addr() - text.as_ptr().addr();
        line += text[counted..start].iter().filter(|byte| **byte == b'\n').count() as u64;
        counted = start;
        line
    };
    values.iter().map(number).collect()
}
