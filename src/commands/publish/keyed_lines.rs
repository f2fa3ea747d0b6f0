//! Derives an idempotency key for each message of stdin from `--idempotency-key`.
//!
//! A single message gets the key itself, as it would as an argument. Each of several messages gets a
//! key that depends on its text and not on its position, so a corrected input loses no line. The
//! parts of a fan-in are identified by their index, so their keys are numbered instead.

use std::collections::HashMap;

use qwerq_proto::numbered_key;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;

use crate::input::reading::{Line, ReadAheadPermit};

/// The first bytes of the hash of a line.
type LineHash = [u8; 16];

pub(super) struct KeyedLines<'a> {
    lines: mpsc::Receiver<Line>,
    key: Option<&'a str>,
    are_parts: bool,
    /// The number of lines returned.
    count: u64,
    /// The second line, which is read before the first one is returned.
    second: Option<Line>,
    /// How often each line has occurred. Equal lines are separate messages.
    occurrences: HashMap<LineHash, u32>,
}

impl<'a> KeyedLines<'a> {
    pub(super) fn new(lines: mpsc::Receiver<Line>, key: Option<&'a str>, are_parts: bool) -> Self {
        KeyedLines { lines, key, are_parts, count: 0, second: None, occurrences: HashMap::new() }
    }

    /// Returns the next line with its key. With a key, the first line waits for the second one or
    /// for the end of the input.
    pub(super) async fn next(&mut self) -> Option<(Line, Option<String>)> {
        let mut line = match self.second.take() {
            Some(line) => line,
            None => self.lines.recv().await?,
        };
        let index = self.count;
        self.count += 1;

        let Some(key) = self.key else { return Some((line, None)) };
        if self.are_parts {
            return Some((line, Some(numbered_key(key, index))));
        }
        if index == 0 {
            // Otherwise a large first line would keep the second one from being read.
            line.permit = ReadAheadPermit::default();
            self.second = self.lines.recv().await;
            if self.second.is_none() {
                return Some((line, Some(key.to_owned())));
            }
        }

        let own_key = line.text.as_ref().ok().map(|text| self.key_of(key, text));
        Some((line, own_key))
    }

    fn key_of(&mut self, key: &str, text: &str) -> String {
        let hash: LineHash = Sha256::digest(text)[..16].try_into().expect("the slice has 16 bytes");
        let occurrence = self.occurrences.entry(hash).or_default();
        *occurrence += 1;
        format!("{key}#{}#{occurrence}", hex::encode(hash))
    }
}
