//! Parses the input of `queue load` on its own thread, while the previous messages are published.

use std::collections::BTreeSet;
use std::fs::File;

use tokio::sync::mpsc;

use super::dump_file::{Read, Reader};
use crate::failure::Failure;
use crate::input::text;

/// Maximum messages per chunk.
pub(super) const MESSAGES_MAX: usize = 1_000;

/// Maximum bytes of input per chunk, unless it is a single message.
const BYTES_MAX: usize = 2 << 20;

/// Maximum number of omitted header names that are collected.
const HEADER_NAMES_MAX: usize = 16;

/// Consecutive lines of the input, whose messages fit into one publish.
#[derive(Default)]
pub(super) struct Chunk {
    /// Nothing follows an error, such as a missing end mark.
    pub(super) lines: Vec<Result<Read, Failure>>,
    /// The `qwerq-` headers that were left out of this chunk and the earlier ones.
    pub(super) broker_headers: BTreeSet<String>,
    /// Whether the input has ended after a complete dump.
    pub(super) is_last: bool,
}

/// Parses `input` until it ends, has an error, or the receiver is dropped.
pub(super) fn parse_ahead(input: File, reader: Reader) -> mpsc::Receiver<Chunk> {
    let (sender, chunks) = mpsc::channel(1);
    std::thread::spawn(move || parse(input, reader, &sender));
    chunks
}

/// Returns `None` if the receiver is gone.
fn parse(input: File, mut reader: Reader, sender: &mpsc::Sender<Chunk>) -> Option<()> {
    let send = |chunk: &mut Chunk| {
        let next = Chunk { broker_headers: chunk.broker_headers.clone(), ..Chunk::default() };
        sender.blocking_send(std::mem::replace(chunk, next)).ok()
    };
    let mut chunk = Chunk::default();
    let mut bytes = 0;
    for (number, line) in (1..).zip(text::Lines::new(input, text::JSON_BYTES_MAX)) {
        if line.as_ref().is_ok_and(|line| line.trim().is_empty()) {
            continue;
        }
        let length = line.as_ref().map_or(0, String::len);
        if chunk.lines.len() == MESSAGES_MAX || bytes + length > BYTES_MAX {
            send(&mut chunk)?;
            bytes = 0;
        }

        let read = reader.read(number, line, &mut |name| keeps(name, &mut chunk.broker_headers));
        let is_error = read.is_err();
        let is_message = matches!(read, Ok(Read::Message(_)));
        chunk.lines.push(read);
        bytes += length;
        if is_error {
            return send(&mut chunk);
        }
        if !is_message {
            send(&mut chunk)?;
            bytes = 0;
        }
    }

    match reader.finish() {
        Ok(()) => chunk.is_last = true,
        Err(failure) => chunk.lines.push(Err(failure)),
    }
    send(&mut chunk)
}

/// Returns whether a loaded message keeps a header. Otherwise it adds the name to `omitted`.
fn keeps(name: &str, omitted: &mut BTreeSet<String>) -> bool {
    let is_reserved = name.starts_with("qwerq-");
    if is_reserved && omitted.len() < HEADER_NAMES_MAX {
        omitted.insert(qwerq_proto::excerpt(name).to_string());
    }
    !is_reserved
}
