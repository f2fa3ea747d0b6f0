//! The distinct stack traces of a queue's failed attempts. Thousands of messages usually fail at
//! the same line, so each trace is stored once, and `failed_attempts.rs` refers to it by id.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};

/// The maximum number of traces kept per queue.
const TRACES_MAX: usize = 128;

/// The approximate size of a trace without its text.
const TRACE_BYTES: usize = 64;

/// Identifies a trace by the hash of its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TraceId(u64);

/// The most recently reported traces.
#[derive(Debug, Default)]
pub(super) struct StackTraces {
    /// The trace that was reported last is at the back.
    traces: VecDeque<(TraceId, Box<str>)>,
    bytes: usize,
}

impl StackTraces {
    /// Stores a trace, unless it is empty or stored already.
    pub(super) fn add(&mut self, text: &str) -> Option<TraceId> {
        if text.is_empty() {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(text.as_bytes());
        let id = TraceId(hasher.finish());

        let position = self.traces.iter().rposition(|(known, _)| *known == id);
        if let Some(trace) = position.and_then(|position| self.traces.remove(position)) {
            self.traces.push_back(trace);
            return Some(id);
        }

        if self.traces.len() == TRACES_MAX {
            self.drop_oldest();
        }
        self.traces.push_back((id, text.into()));
        self.bytes += TRACE_BYTES + text.len();
        Some(id)
    }

    /// Returns the text of a trace, or `None` if newer ones have replaced it.
    pub(super) fn get(&self, id: TraceId) -> Option<&str> {
        self.traces.iter().rfind(|(known, _)| *known == id).map(|(_, text)| &**text)
    }

    /// Drops the trace that has gone unreported for the longest time.
    pub(super) fn drop_oldest(&mut self) {
        if let Some((_, text)) = self.traces.pop_front() {
            self.bytes -= TRACE_BYTES + text.len();
        }
    }

    /// Returns the approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recurring_trace_is_stored_once_and_outlives_rare_ones() {
        let mut traces = StackTraces::default();
        let recurring = traces.add("at tax.js:41").unwrap();
        let rare = traces.add("at mail.js:7").unwrap();
        for line in 0..1_000 {
            traces.add(&format!("at generated.js:{line}"));
            assert_eq!(traces.add("at tax.js:41"), Some(recurring));
        }

        assert_eq!((traces.get(recurring), traces.get(rare)), (Some("at tax.js:41"), None));
        assert_eq!(traces.traces.len(), TRACES_MAX);
        assert_eq!(traces.add(""), None);
    }
}
